package sim

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// wantLock checks the answer to a program of c that opens g, and wants to lock it.
func (s *sim) wantLock(c *client, g fop.GFID, want syscall.Errno) {
	s.t.Helper()
	r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
	if err != nil {
		s.t.Fatal(err)
	}
	defer r.File.Close()
	if err := lockAll(r.File, 2, fop.LkSet, fop.LkWrite); fop.Errno(err) != want {
		s.t.Errorf("the second program's lock: %v, want errno %d", err, want)
	}
}

// A file has migrated without brick 0, which grants a lock on the old copy. A program that finds the file at its new
// place must not get the lock, too.
func TestLockOnCopyThatMissedMigration(t *testing.T) {
	for _, finished := range []bool{false, true} {
		t.Run(fmt.Sprint("finished ", finished), func(t *testing.T) {
			script(t, kind("rebalanced replica 2"), func(s *sim) {
				c, other := s.connect(0), s.connect(1)
				defer c.Close()
				defer other.Close()
				f := s.openOnFirstSet(c, syscall.O_RDWR)
				defer f.Close()
				if finished {
					mover, m := s.moverFrom(0)
					mover.links[0].hold()
					if moved, _, err := m.Migrate(ctx, fop.RootGFID, f.name, nil); !moved {
						s.t.Fatal(err)
					}
					mover.Close()
				} else {
					s.migrateWithoutFirst(f.name)
				}
				if err := lockAll(f, 1, fop.LkSet, fop.LkWrite); err != nil {
					s.t.Fatal(err)
				}
				s.wantLock(other, f.gfid, syscall.EAGAIN)
			})
		})
	}
}
