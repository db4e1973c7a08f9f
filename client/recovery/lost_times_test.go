package recovery

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// losesTimes is a brick that has crashed after each write, and kept only the data.
type losesTimes struct{ xlator.Xlator }

func (l losesTimes) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	r, err := l.Xlator.Create(ctx, q)
	if err == nil {
		r.File = timelessFile{r.File, r.Iatt.Ctime}
	}
	return r, err
}

type timelessFile struct {
	xlator.File
	created fop.Time
}

func (f timelessFile) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	r, err := f.File.Writev(ctx, fop.With(q, fop.Req{Caller: &fop.Caller{Time: f.created}}))
	if err == nil {
		r.Post.Mtime, r.Post.Ctime = q.Caller.Time, q.Caller.Time
	}
	return r, err
}

func (f timelessFile) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	r, err := f.File.Fallocate(ctx, fop.With(q, fop.Req{Caller: &fop.Caller{Time: f.created}}))
	if err == nil {
		r.Post.Mtime, r.Post.Ctime = q.Caller.Time, q.Caller.Time
	}
	return r, err
}

func TestFsyncRestoresLostTimes(t *testing.T) {
	at := func(t time.Time) fop.Req { return fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(t)}} }
	now := time.Now()
	for name, change := range map[string]func(xlator.File) error{
		"a write": func(f xlator.File) error {
			_, err := f.Writev(background, &fop.WritevReq{Req: at(now), Data: []byte("x"), Flags: syscall.O_DSYNC})
			return err
		},
		"an allocation": func(f xlator.File) error {
			_, err := f.Fallocate(background, &fop.FallocateReq{Req: at(now), Len: 1})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			brick, err := mem.New(xlator.Env{}, nil, nil)
			check(err)
			x := NewTranslator(losesTimes{brick}, Options{})
			defer x.Close()
			c, err := x.Create(background, &fop.CreateReq{Req: at(now.Add(-time.Hour)), Parent: fop.RootGFID, Name: "f",
				GFID: fop.NewGFID(), Mode: 0o644, Flags: syscall.O_RDWR})
			check(err)
			defer c.File.Close()
			check(change(c.File))
			other, err := x.Open(background, &fop.OpenReq{Req: at(now), GFID: c.Iatt.GFID, Flags: syscall.O_RDWR})
			check(err)
			defer other.File.Close()
			_, err = other.File.Fsync(background, &fop.FsyncReq{Req: at(now)})
			check(err)
			r, err := brick.Stat(background, &fop.StatReq{Req: at(now), GFID: c.Iatt.GFID})
			if check(err); r.Iatt.Mtime.Before(fop.TimeOf(now)) {
				t.Errorf("after fsync the mtime is %v, and the change was at %v", r.Iatt.Mtime, fop.TimeOf(now))
			}
		})
	}
}
