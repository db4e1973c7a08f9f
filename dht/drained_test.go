package dht

import (
	"maps"
	"syscall"
	"testing"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// hasMDS reports whether a subvolume's copy of a directory has the mds xattr.
func hasMDS(t *testing.T, sub xlator.Xlator, g fop.GFID) bool {
	r, err := sub.Lookup(ctx, &fop.LookupReq{Req: subvols.Unnoticed(), GFID: g, Want: []string{layout.MDSXattr}})
	must(t, err)
	_, has := directory.MdsOf(r.Xattrs)
	return has
}

// refusingModes returns the subvolumes as a client sees them for which the last one refuses each chmod.
func refusingModes(t *testing.T, subs []xlator.Xlator) (seen []xlator.Xlator) {
	return childrenOf(ruled(t, subs, 1, func(i int, op fop.Fop, _ any) (a faults.Action) {
		if op == fop.OpSetattr && i == len(subs)-1 {
			a.Err = syscall.EIO
		}
		return a
	}))
}

// A drain does not pass a directory whose copies differ, and whose mds xattr is still on the subvolume that leaves.
func TestDrainWaitsForEqualCopies(t *testing.T) {
	subs := newSubs(t, 2)
	d := newDHT(t, subs)
	g := dirs(t, d, fop.RootGFID, nameOn(d, fop.RootGFID, 0, "d"))
	refusing := refusingModes(t, subs)
	_, err := newDHT(t, refusing).Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o700})
	must(t, err)
	if err := drainer(t, refusing, "v-dht-client-0").tree.FixLayout(ctx, g); fop.Errno(err) != syscall.EAGAIN {
		t.Errorf("while the copies differ: %v, want EAGAIN", err)
	}
	must(t, drainer(t, subs, "v-dht-client-0").tree.FixLayout(ctx, g))
	if mode := attributesOf(t, subs[1], g).Mode; hasMDS(t, subs[0], g) || !hasMDS(t, subs[1], g) || mode != 0o700 {
		t.Errorf("the copy that stays has the mode %o, or is not the only one with the mds xattr", mode)
	}
}

// A copy misses a chmod after the drain has passed. The mds xattr does not go back to the subvolume that leaves.
func TestMissedChangeAfterDrain(t *testing.T) {
	subs := newSubs(t, 3)
	d := newDHT(t, subs)
	g := dirs(t, d, fop.RootGFID, nameOn(d, fop.RootGFID, 0, "d"))
	must(t, drainer(t, subs, "v-dht-client-0").tree.FixLayout(ctx, g))
	d = drainer(t, refusingModes(t, subs), "v-dht-client-0")
	_, err := d.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o700})
	must(t, err)
	attributesOf(t, drainer(t, subs, "v-dht-client-0"), g)
	if hasMDS(t, subs[0], g) || !hasMDS(t, subs[1], g) {
		t.Error("the mds xattr is not on the first copy that stays")
	}
}

// The mds xattr moves away from a copy, and back to it during a chmod by a client that knew of neither move. The chmod
// stays.
func TestChmodWhileMDSMovesBack(t *testing.T) {
	subs := newSubs(t, 2)
	var g fop.GFID
	var back *distribute // the second mover, until it has done its work
	d := newDHT(t, childrenOf(ruled(t, subs, 1, func(i int, op fop.Fop, _ any) (none faults.Action) {
		if op == fop.OpSetattr && i == 1 && back != nil {
			if err := back.tree.FixLayout(ctx, g); err != nil {
				t.Error(err)
			}
			back = nil
		}
		return none
	})))
	g = dirs(t, d, fop.RootGFID, nameOn(d, fop.RootGFID, 0, "d"))
	attributesOf(t, d, g)
	must(t, drainer(t, subs, "v-dht-client-0").tree.FixLayout(ctx, g))
	back = drainer(t, subs, "v-dht-client-1")
	_, err := d.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o700})
	must(t, err)
	if mode := attributesOf(t, newDHT(t, subs), g).Mode; mode != 0o700 {
		t.Errorf("after chmod 700 the mode is %o", mode)
	}
}

// After a drain one client still knows the subvolume, and another one does not. The first brings no directory back.
func TestRemovedSubvolumeBringsNothingBack(t *testing.T) {
	root := fop.RootGFID
	for _, optimize := range []string{"on", "off"} {
		for on := range 3 {
			subs := newSubs(t, 3)
			d, m := newDHT(t, subs), drainer(t, subs, "v-dht-client-2")
			gone, moved := nameOn(d, root, on, "gone"), nameOn(d, root, on, "moved")
			all := []fop.GFID{root, dirs(t, d, root, gone), dirs(t, d, root, moved)}
			for _, g := range all {
				must(t, m.tree.FixLayout(ctx, g))
				must(t, m.finder.Arrange(ctx, g))
			}
			late, err := New(xlator.Env{Name: "v-dht"},
				xlator.Options{"decommissioned-bricks": "v-dht-client-2", "lookup-optimize": optimize}, subs)
			must(t, err)
			defer late.Close()
			look(t, late, root, gone, moved)
			early := newDHT(t, subs[:2])
			if rmdir(early, root, gone) != 0 || move1(early, root, moved, "new") != nil {
				t.Fatal("the directories cannot be changed")
			}
			late.Stat(ctx, &fop.StatReq{Req: req(), GFID: all[1]})
			seen, want := look(t, late, root, gone, moved, "new"), tree{"new": all[2]}
			if left := list(t, early, root); !maps.Equal(seen, want) || !maps.Equal(left, want) {
				t.Errorf("lookup-optimize %s, made on %d: found %v, listed %v, want %v", optimize, on, seen, left, want)
			}
		}
	}
}

// A mkdir is interrupted in a directory that the drain has not reached. Its only copy, on the leaving subvolume,
// counts.
func TestMkdirInterruptedOnLeavingSubvolume(t *testing.T) {
	subs := newSubs(t, 2)
	name, g := nameOn(newDHT(t, subs), fop.RootGFID, 1, "d"), fop.NewGFID()
	_, err := subs[1].Mkdir(ctx, directory.CopyRequest(&fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: name,
		GFID: g},
		layout.Entry{}, true))
	must(t, err)
	if look(t, drainer(t, subs, "v-dht-client-1"), fop.RootGFID, name)[name] != g {
		t.Error("it is not found")
	}
}

// TestOnlyCopyOnLeavingSubvolume: a directory's only copy is on a subvolume that leaves, and looks drained. The mover
// gives it back to the others. Else what is in it would be out of reach, and the drain would never end.
func TestOnlyCopyOnLeavingSubvolume(t *testing.T) {
	subs, root := newSubs(t, 2), fop.RootGFID
	name, g := nameOn(newDHT(t, subs), root, 0, "d"), fop.NewGFID()
	_, err := subs[1].Mkdir(ctx, directory.CopyRequest(&fop.MkdirReq{Req: req(), Parent: root, Name: name, GFID: g},
		layout.Entry{}, false))
	must(t, err)
	m := drainer(t, subs, "v-dht-client-1")
	m.tree.IsMover = true
	must(t, m.tree.FixLayout(ctx, root))
	must(t, m.finder.Arrange(ctx, root))
	if err := m.tree.FixLayout(ctx, g); err != nil {
		t.Errorf("the mover cannot go into the directory: %v", err)
	}
}

func childrenOf(d *distribute) (out []xlator.Xlator) {
	for _, sub := range d.vol.Subs {
		out = append(out, sub)
	}
	return out
}
