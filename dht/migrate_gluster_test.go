package dht

import (
	"slices"
	"syscall"
	"testing"

	"github.com/gofs/gofs/dht/guard"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// TestGlusterFSMigrationInterrupted: a file that GlusterFS was moving when it died is there, once, with its content and
// mode, and can migrate. Each state is one that GlusterFS 10.3 leaves on the bricks.
func TestGlusterFSMigrationInterrupted(t *testing.T) {
	const mode, both = 0o640, syscall.S_ISVTX | syscall.S_ISGID
	for _, c := range []struct {
		name             string
		oldMode, newMode uint32
		old, new         string // contents
		leadsBack        bool   // the new copy names the old one
	}{
		{"it is being copied", mode | both, syscall.S_ISVTX, "content", "con", true},
		{"the copy is complete", mode | both, mode, "content", "content", true},
		{"the old copy is empty", syscall.S_ISVTX, mode, "", "content", true},
		{"the old copy is about to go", syscall.S_ISVTX, mode, "", "content", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			subs := newSubs(t, 2)
			d := newDHT(t, subs)
			dir, g := dirs(t, d, fop.RootGFID, "dir"), fop.NewGFID()
			make1(t, d, dir, "a", g, false)
			from := holder(t, subs, g)[0]
			name := elsewhere(d, dir, from, "b")
			if err := move1(d, dir, "a", name); err != nil { // leaves a linkto file on the new subvolume
				t.Fatal(err)
			}
			copies := []struct {
				sub     int
				mode    uint32
				content string
				leads   bool
			}{{from, c.oldMode, c.old, true}, {1 - from, c.newMode, c.new, c.leadsBack}}
			own := subvols.OwnRequest(&fop.Req{})
			for _, k := range copies {
				brick := subs[k.sub].(*guard.Guard).Child // GlusterFS's bricks refuse nothing
				o, err := brick.Open(ctx, &fop.OpenReq{Req: own, GFID: g, Flags: syscall.O_RDWR})
				if err != nil {
					t.Fatal(err)
				}
				_, err = o.File.Writev(ctx, &fop.WritevReq{Req: own, Data: []byte(k.content)})
				o.File.Close()
				if err == nil && k.leads {
					_, err = brick.Setxattr(ctx, &fop.SetxattrReq{Req: own, GFID: g, Internal: true,
						Xattrs: []fop.Xattr{d.vol.LinktoXattr(1 - k.sub)}})
				} else if err == nil {
					_, err = brick.Removexattr(ctx, &fop.RemovexattrReq{Req: own, GFID: g, Internal: true,
						Names: []string{layout.LinktoXattr}})
				}
				if err == nil {
					_, err = brick.Setattr(ctx, &fop.SetattrReq{Req: own, GFID: g, Valid: fop.SetMode, Mode: k.mode})
				}
				if err != nil {
					t.Fatal(err)
				}
			}

			after := newDHT(t, subs)
			if listed := list(t, after, dir); len(listed) != 1 {
				t.Errorf("%v is listed", listed)
			}
			for _, when := range []string{"before", "after"} {
				r, err := after.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
				if err != nil || r.Iatt.Mode&07777 != mode {
					t.Fatalf("%s it migrates: %+v, %v", when, r, err)
				}
				f := open(t, after, g)
				if got := content(t, f); got != "content" {
					t.Errorf("%s it migrates it has %q", when, got)
				}
				f.Close()
				if _, _, err := after.Migrate(ctx, dir, name, nil); err != nil {
					t.Errorf("it cannot migrate: %v", err)
				}
			}
			if at := holder(t, subs, g); !slices.Equal(at, []int{1 - from}) {
				t.Errorf("it is on subvolumes %v in the end, not on %d", at, 1-from)
			}
		})
	}
}
