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
	write := func(f xlator.File) error {
		_, err := f.Writev(background, &fop.WritevReq{Req: at(now), Data: []byte("x"), Flags: syscall.O_DSYNC})
		return err
	}
	allocate := func(f xlator.File) error {
		_, err := f.Fallocate(background, &fop.FallocateReq{Req: at(now), Len: 1})
		return err
	}
	for name, c := range map[string]struct {
		change         func(xlator.File) error
		syncer         uint32 // the flags of another open, which calls fsync
		lost, restored bool
	}{
		"a write":       {write, syscall.O_RDWR, false, true},
		"an allocation": {allocate, syscall.O_RDWR, false, true},
		"a reader":      {write, syscall.O_RDONLY, false, false},
		"a lost write":  {write, syscall.O_RDWR, true, false},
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
			x, g := NewTranslator(losesTimes{brick}, Options{}), fop.NewGFID()
			defer x.Close()
			first, err := x.Create(background, &fop.CreateReq{Req: at(now.Add(-time.Hour)), Parent: fop.RootGFID,
				Name: "f", GFID: g, Mode: 0o644, Flags: syscall.O_RDWR})
			check(err)
			defer first.File.Close()
			check(c.change(first.File))
			if c.lost {
				x.(*translator).c.losses.add(g, syscall.EIO)
				if _, err := first.File.Fsync(background, &fop.FsyncReq{Req: at(now)}); err == nil {
					t.Fatal("the writer does not hear of the loss")
				}
			}
			other, err := x.Open(background, &fop.OpenReq{Req: at(now), GFID: g, Flags: c.syncer})
			check(err)
			defer other.File.Close()
			_, err = other.File.Fsync(background, &fop.FsyncReq{Req: at(now)})
			check(err)
			r, err := brick.Stat(background, &fop.StatReq{Req: at(now), GFID: g})
			if check(err); r.Iatt.Mtime.Before(fop.TimeOf(now)) == c.restored {
				t.Errorf("after fsync the mtime is %v, and the change was at %v", r.Iatt.Mtime, fop.TimeOf(now))
			}
		})
	}
}
