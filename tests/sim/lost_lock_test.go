package sim

import (
	"context"
	"math"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// openLocked opens a file and locks all of it.
func (s *sim) openLocked(c *client, g fop.GFID) xlator.File {
	r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
	if err == nil {
		_, err = r.File.Lk(ctx, &fop.LkReq{Req: req(), Cmd: fop.LkSet, Type: fop.LkWrite, Owner: 1, End: math.MaxInt64})
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return r.File
}

// takeLockFrom cuts a client off while another one locks and unlocks the file.
func (s *sim) takeLockFrom(c *client, g fop.GFID) {
	for _, l := range c.links {
		l.hold()
		defer l.release()
	}
	rival := s.connect(1)
	defer rival.Close()
	s.openLocked(rival, g).Close()
}

// The lock is still valid when ftruncate begins, and is lost while that is paused.
func TestPausedTruncationNeedsItsLock(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		c.Xlator = recovery.NewTranslator(c.Xlator, recovery.Options{Hard: true})
		defer c.Close()
		g := s.create(c, "f", "text")
		f, done := s.openLocked(c, g), make(chan error)
		defer f.Close()
		go func() {
			_, err := c.Truncate(recovery.UnderLocks(ctx, f), &fop.TruncateReq{Req: req(), GFID: g})
			done <- err
		}()
		time.Sleep(time.Nanosecond)
		s.takeLockFrom(c, g)
		if err := <-done; fop.Errno(err) != syscall.EBADFD {
			t.Errorf("the truncation returned %v, want EBADFD", err)
		}
	})
}

// The first request after a reconnect asks the bricks about the locks, on behalf of all later ones.
func TestInterruptedRequestHidesNoLostLock(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "text")
		f := s.openLocked(c, g)
		defer f.Close()
		s.takeLockFrom(c, g)
		interrupted, cancel := context.WithCancel(ctx)
		cancel()
		xlator.CheckLocks(interrupted, f)
		if err := xlator.CheckLocks(ctx, f); fop.Errno(err) != syscall.EBADFD {
			t.Errorf("the check returned %v, want EBADFD", err)
		}
	})
}

// That a file has migrated vouches for the locks on it only if a quorum says so. The other bricks may have given them
// away.
func TestOneBrickDoesNotVouchForLocks(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "text")
		from, to := s.openLocked(c, g), s.openLocked(c, s.create(c, "target", "text"))
		defer from.Close()
		defer to.Close()
		for i, errno := range []syscall.Errno{syscall.EREMCHG, syscall.ENOTCONN, syscall.ENOTCONN} {
			c.links[i].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
				if l, is := q.(*fop.LkReq); is && l.Cmd == fop.LkGet {
					a.Err = errno
				}
				return a
			})
		}
		if err := xlator.CopyLocks(ctx, from, to, []fop.LkReq{{Type: fop.LkWrite, Owner: 1, End: 9}}); err == nil {
			t.Error("the locks count as copied without a gap")
		}
	})
}
