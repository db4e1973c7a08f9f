package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// One client renames a file, and keeps the lease on its linkto file. Another one renames it twice, so that the linkto
// file goes and comes under that lease. Nothing has failed, so no mark is left for a healer.
func TestLinktoComesBackUnderLease(t *testing.T) {
	script(t, kind("distributed replica 3"), func(s *sim) {
		first, second := s.connect(0), s.connect(1)
		defer first.Close()
		defer second.Close()
		g, renames := s.create(first, "f0", "text"), 0
		for range 20 {
			for _, c := range []*client{first, second, second} {
				if _, err := c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, NewParent: fop.RootGFID,
					OldName: fmt.Sprint("f", renames), NewName: fmt.Sprint("f", renames+1)}); err != nil {
					s.t.Fatal(err)
				}
				renames++
			}
			time.Sleep(time.Minute) // the leases end
			for i := range s.bricks {
				if c := s.copyOf(i, g); c != nil && !c.dirty.IsZero() {
					s.t.Fatalf("after %d renames brick %d has the dirty mark %v", renames, i, c.dirty)
				}
			}
		}
	})
}

// wantNoDirtyMark waits until the leases have ended, and checks that they have left no mark on g.
func (s *sim) wantNoDirtyMark(g fop.GFID) {
	s.t.Helper()
	time.Sleep(time.Minute)
	for i := range s.bricks {
		if c := s.copyOf(i, g); c != nil && !c.dirty.IsZero() {
			s.t.Errorf("brick %d has the dirty mark %v", i, c.dirty)
		}
	}
}

// A mover's lease on a file's old copy began with a change of attributes, and has got the mark for data later. A
// program renames the file at once, so that a linkto file comes in the place of that copy.
func TestLinktoUnderLeaseOfMover(t *testing.T) {
	script(t, kind("rebalanced replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir d")
		name, g := s.createOnFirstSet(c, "text")
		time.Sleep(time.Minute) // the leases end
		mover, m := s.moverFrom(0)
		defer mover.Close()
		if moved, _, err := m.Migrate(ctx, fop.RootGFID, name, nil); !moved {
			s.t.Fatal(err)
		}
		for i := 0; s.copyOf(0, g) == nil; i++ {
			s.do(c, fmt.Sprint("mv ", name, " d/", i))
			name = fmt.Sprint("d/", i)
		}
		s.wantNoDirtyMark(g)
	})
}

// The lease has come with the file's creation. Another client removes the file, and makes an inode with its GFID.
func TestInodeComesBackUnderFirstLease(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		first, second := s.connect(0), s.connect(1)
		defer first.Close()
		defer second.Close()
		g := s.create(first, "f", "text")
		s.do(second, "rm f")
		if _, err := second.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "again", GFID: g,
			Type: fop.TypeReg, Mode: 0o644}); err != nil {
			s.t.Fatal(err)
		}
		s.wantNoDirtyMark(g)
	})
}
