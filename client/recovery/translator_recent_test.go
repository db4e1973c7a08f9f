package recovery

import (
	"context"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// spy notes what it is told to forget. Its files have lost their locks whenever somebody checks.
type spy struct {
	xlator.Xlator
	forgotten []fop.GFID
}

func (x *spy) Forget(_ context.Context, q *fop.ForgetReq) (*fop.Empty, error) {
	x.forgotten = append(x.forgotten, q.GFIDs...)
	return &fop.Empty{}, nil
}

func (x *spy) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := x.Xlator.Open(ctx, q)
	if err == nil {
		r.File = lostLockFile{r.File}
	}
	return r, err
}

type lostLockFile struct{ xlator.File }

func (lostLockFile) Lk(_ context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	if q.Check {
		return nil, syscall.EBADFD
	}
	return &fop.LkReply{}, nil
}

// with replaces the site's translator.
func (s *linkedSite) with(opts Options) *spy {
	s.x.Close()
	below := &spy{Xlator: s.link}
	s.x = NewTranslator(below, opts)
	return below
}

func (s *linkedSite) write(f xlator.File, q fop.Req) {
	_, err := f.Writev(background, &fop.WritevReq{Req: q, Data: []byte("x")})
	s.ok(err)
}

func TestOnlyUnusedInodesAreForgotten(t *testing.T) {
	s := newLinkedSite(t, 0)
	below := s.with(Options{})
	s.open(0)
	s.x.Stat(background, &fop.StatReq{Req: anyone(), GFID: s.z.gfid})
	for range recentInodes {
		s.x.(*translator).touch(fop.NewGFID())
	}
	if !slices.Equal(below.forgotten, []fop.GFID{s.z.gfid}) {
		t.Errorf("forgotten: %v, want only %v", below.forgotten, s.z.gfid)
	}
}

func TestWriteUnderLostLockGoesAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLinkedSite(t, 0)
		s.with(Options{Hard: true})
		s.link.buffers = true
		s.x.Lookup(background, &fop.LookupReq{Req: anyone(), Parent: s.a.gfid, Name: "f"})
		f := s.open(0)
		_, err := f.Lk(background, &fop.LkReq{Req: anyone(), Cmd: fop.LkSet, Type: fop.LkWrite})
		s.ok(err)
		s.write(f, anyone())
		_, err = f.Lk(background, &fop.LkReq{Req: anyone(), Cmd: fop.LkSet, Type: fop.LkUnlock})
		files := s.tree(s.a.gfid, "")
		if err != syscall.EIO || s.contentOf(s.a, "f") != "1" || !slices.ContainsFunc(files,
			func(f string) bool { return strings.HasPrefix(f, "f") && strings.HasSuffix(f, "=x") }) {
			t.Errorf("unlock: %v; the directory has %q", err, files)
		}
	})
}

func TestSlowClockStillChangesMtime(t *testing.T) {
	s := newLinkedSite(t, 0)
	s.link.cut = false
	mtime := func() fop.Time {
		r, err := s.top.Stat(background, &fop.StatReq{Req: anyone(), GFID: s.f.gfid})
		s.ok(err)
		return r.Iatt.Mtime
	}
	before, slow := mtime(), &fop.Caller{PID: 1, Time: fop.TimeOf(time.Now().Add(-time.Hour))}
	if s.write(s.open(0), fop.Req{Caller: slow}); !before.Before(mtime()) {
		t.Error("the mtime has not advanced")
	}
}

func TestFullBufferDelaysWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLinkedSite(t, 0)
		s.with(Options{BufferBytes: 1})
		s.link.cut, s.link.buffers = false, true
		f := s.open(syscall.O_APPEND)
		s.write(f, anyone())
		if s.write(f, anyone()); s.contentOf(s.a, "f") != "1x" {
			t.Errorf("after the second write, the brick has %q", s.contentOf(s.a, "f"))
		}
		s.ok(xlator.SyncFS(background, s.x, anyone()))
	})
}

func TestSyncGivesUpAndKeepsChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLinkedSite(t, 0)
		s.with(Options{SyncGivesUp: true, OutageTimeout: outage / 2})
		s.link.buffers = true
		s.write(s.open(0), anyone())
		during := xlator.SyncFS(background, s.x, anyone())
		time.Sleep(outage)
		if s.ok(xlator.SyncFS(background, s.x, anyone())); !fop.IsDown(during) || s.contentOf(s.a, "f") != "x" {
			t.Errorf("sync in the outage: %v; the file has %q", during, s.contentOf(s.a, "f"))
		}
	})
}
