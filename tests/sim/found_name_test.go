package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// An interrupted creation has reached two bricks of three. A program finds the name and uses it. It must not vanish
// when one of the two goes offline.
func TestFoundNameOutlastsBrick(t *testing.T) {
	for _, isDir := range []bool{true, false} {
		t.Run(fmt.Sprint("directory=", isDir), func(t *testing.T) {
			eachOrder(t, func(s *sim, _, stays, leaves int) {
				c, g := s.connect(0), fop.NewGFID()
				defer c.Close()
				s.leaveDirty(fop.RootGFID)
				for _, i := range []int{stays, leaves} {
					create := sending(s.clinks[i].Mknod, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "x",
						GFID: g, Type: fop.TypeReg, Mode: 0o644})
					if isDir {
						create = sending(s.clinks[i].Mkdir, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "x",
							GFID: g, Mode: 0o755})
					}
					if err := create(); err != nil {
						s.t.Fatal(err)
					}
				}
				time.Sleep(time.Minute) // the client learns that the set is not clean
				s.setMtime(c, s.path(c, "x"), 77)
				s.whileOffline(c, leaves, func() {
					_, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "x"})
					dataIsOffline := !isDir && s.conf.arbiter && stays == 2
					if err != nil && !(dataIsOffline && fop.IsDown(err)) {
						s.t.Errorf("the second lookup returns %v", err)
					}
				})
			})
		})
	}
}
