package fuse

import (
	"context"
	"math"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// lateLocks is a brick with locks. It calls asked before it looks at a lock request, and answered afterwards.
type lateLocks struct {
	xlator.Xlator
	asked, answered func(*fop.LkReq)
}

func (l *lateLocks) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := l.Xlator.Open(ctx, q)
	if err == nil {
		r.File = lateLocksFile{r.File, l}
	}
	return r, err
}

type lateLocksFile struct {
	xlator.File
	l *lateLocks
}

func (f lateLocksFile) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	f.l.asked(q)
	defer f.l.answered(q)
	return f.File.Lk(ctx, q)
}

// lockSite is a site with a file that is open three times, with the numbers 1 to 3.
type lockSite struct {
	*site
	lateLocks
	n *node
}

func newLockSite(t *testing.T) *lockSite {
	s := &lockSite{site: newSite(t)}
	brick, err := locks.New(xlator.Env{Name: "l"}, xlator.Options{}, []xlator.Xlator{s.top})
	if err != nil {
		t.Fatal(err)
	}
	s.lateLocks = lateLocks{brick, func(*fop.LkReq) {}, func(*fop.LkReq) {}}
	s.b.graph().Child, s.n = &s.lateLocks, s.file(s.a, "f")
	for fh := range uint64(3) {
		in := &gofuse.OpenIn{InHeader: gofuse.InHeader{NodeId: s.n.id, Unique: fh + 1}, Flags: syscall.O_RDWR}
		s.ok(s.b.Open(nil, in, &gofuse.OpenOut{}))
	}
	return s
}

func (s *lockSite) flock(fh, owner uint64) gofuse.Status {
	return s.b.SetLk(nil, &gofuse.LkIn{InHeader: header(s.n), Fh: fh, Owner: owner, LkFlags: gofuse.LK_FLOCK,
		Lk: gofuse.FileLock{Typ: syscall.F_WRLCK, End: math.MaxInt64}})
}

func (s *lockSite) release(fh, owner uint64) {
	s.b.Release(nil, &gofuse.ReleaseIn{InHeader: header(s.n), Fh: fh, LockOwner: owner,
		ReleaseFlags: releaseFlockUnlock})
}

// TestFlockAfterClose: a program closes a file with a flock, and takes one through another file. The kernel does not
// wait for the release, and may give the other file the same owner. The program gets the lock, and keeps it.
func TestFlockAfterClose(t *testing.T) {
	const old, third = 7, 9
	alone := func(s *lockSite) {
		s.t.Helper()
		if st := s.flock(3, third); st != gofuse.EAGAIN {
			s.t.Errorf("a second program asks for the lock: %v", st)
		}
	}
	t.Run("release comes late", func(t *testing.T) {
		s := newLockSite(t)
		s.ok(s.flock(1, old))
		s.ok(s.flock(2, old))
		s.release(1, old)
		alone(s)
	})
	t.Run("release begins late", func(t *testing.T) {
		s := newLockSite(t)
		s.ok(s.flock(1, old))
		s.answered = func(*fop.LkReq) {
			s.answered = func(*fop.LkReq) {}
			s.release(1, old)
		}
		s.ok(s.flock(2, old+1))
		alone(s)
	})
	for name, owner := range map[string]uint64{"same owner": old, "other owner": old + 1} {
		t.Run("release takes long, "+name, func(t *testing.T) {
			s := newLockSite(t)
			s.ok(s.flock(1, old))
			begun, ended := make(chan struct{}), make(chan struct{})
			s.asked = func(q *fop.LkReq) {
				if q.Type == fop.LkUnlock {
					close(begun)
					time.Sleep(100 * time.Millisecond)
				}
			}
			go func() { s.release(1, old); close(ended) }()
			<-begun
			st := s.flock(2, owner)
			<-ended
			s.ok(st)
			alone(s)
		})
	}
}
