package sim

import (
	"fmt"
	"syscall"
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

// An interrupted mkdir has reached two bricks of three, and nobody is blamed. The client heals the parent itself, which
// gives the third brick a copy without xattrs, and blames that. No brick tells a client of its own blame, and yet it
// must stop taking that brick's word. A directory would otherwise seem to lack its layout and its sole mark.
func TestOwnHealEndsSoundness(t *testing.T) {
	eachOrder(t, func(s *sim, first, second, third int) {
		c, root, g := s.connect(0), fop.RootGFID, fop.NewGFID()
		defer c.Close()
		for range 10 { // the client learns that all bricks are sound
			c.Stat(ctx, &fop.StatReq{Req: req(), GFID: root})
			time.Sleep(100 * time.Millisecond)
		}
		s.leaveDirty(root)
		for _, i := range []int{first, second} {
			if _, err := s.clinks[i].Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: root, Name: "x", GFID: g, Mode: 0o755,
				Xattrs: []fop.Xattr{{Name: "user.a", Value: []byte("1")}}}); err != nil {
				s.t.Fatal(err)
			}
		}
		_, err := c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: root, Name: "x", GFID: fop.NewGFID(),
			Type: fop.TypeReg})
		if fop.Errno(err) != syscall.EEXIST || s.copyOf(third, g) == nil {
			s.t.Fatalf("another creation of the name was to heal the parent, and returns %v", err)
		}
		r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: root, Name: "x", Want: []string{"user.a"}})
		if err != nil {
			s.t.Fatal(err)
		} else if _, has := fop.XattrOf(r.Xattrs, "user.a"); !has {
			s.t.Errorf("the lookup shows the xattrs %v", r.Xattrs)
		}
	})
}
