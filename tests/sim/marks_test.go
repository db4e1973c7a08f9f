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
