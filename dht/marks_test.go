package dht

import (
	"sync"
	"syscall"
	"testing"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/faults"
	"github.com/gofs/gofs/xlators/fop"
)

// TestMarksGo: a change of mode that a subvolume missed is noted, and the note goes when that subvolume has the change.
func TestMarksGo(t *testing.T) {
	subs := newSubs(t, 3)
	m := newMortal(t, subs, 7, 1000)
	dir := dirs(t, m, fop.RootGFID, "dir")
	mode := func(mode uint32) {
		t.Helper()
		if _, err := m.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: dir, Valid: fop.SetMode,
			Mode: mode}); err != nil {
			t.Fatal(err)
		}
	}
	behind := func() (n int) {
		t.Helper()
		for _, s := range subs {
			r, err := s.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: dir, Want: subvols.LookupWant})
			if err != nil {
				t.Fatal(err)
			}
			if count, ok := directory.MdsOf(r.Xattrs); ok && count < 0 {
				n++
			}
		}
		return n
	}
	m.links[1].SetDown(true)
	mode(0o700)
	if n := behind(); n != 2 {
		t.Errorf("%d copies note that one is behind, want 2", n)
	}
	m.links[1].SetDown(false)
	look(t, m, fop.RootGFID, "dir")
	if n := behind(); n != 0 {
		t.Errorf("%d copies still note it", n)
	}
}

// A program's chmod is not undone by a client that clears marks of a migration at that moment.
func TestClearedMarksKeepTheMode(t *testing.T) {
	subs := newSubs(t, 3)
	program, m, g := newDHT(t, subs), newMortal(t, subs, 7, 1000), fop.NewGFID()
	make1(t, program, fop.RootGFID, "f", g, false)
	chmod := sync.OnceFunc(func() {
		if _, err := program.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode,
			Mode: 0o600}); err != nil {
			t.Error(err)
		}
	})
	for _, l := range m.links {
		l.SetRule(func(op fop.Fop, _ any) faults.Action {
			if op == fop.OpSetattr || op == fop.OpRemovexattr {
				chmod()
			}
			return faults.Action{}
		})
	}
	m.moves.ClearMarks(ctx, g)
	if r, err := program.Stat(ctx, &fop.StatReq{Req: req(), GFID: g}); err != nil || r.Iatt.Mode != 0o600 {
		t.Errorf("after chmod 600 the file is %+v, %v", r, err)
	}
}

// A chmod cannot reach the mds, and then loses the first copy that it has changed. Another client evens all copies out
// before the chmod has left its mark. The chmod stays (rebalanced, seed 100047695).
func TestChmodEvenedOutBeforeItsMark(t *testing.T) {
	subs := newSubs(t, 3)
	m, other := newMortal(t, subs, 7, 1000), newDHT(t, subs)
	g := dirs(t, m, fop.RootGFID, nameOn(other, fop.RootGFID, 1, "d"))
	m.links[1].SetDown(true)
	changed, lost := false, false
	m.links[0].SetRule(func(op fop.Fop, _ any) (a faults.Action) {
		changed = changed || op == fop.OpSetattr
		if changed && !lost && op == fop.OpEntrylk {
			lost = true
			q := req()
			must(t, other.tree.EvenOut(ctx, &q, g))
		}
		if lost {
			a.Err = syscall.ENOTCONN
		}
		return a
	})
	_, err := m.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o700})
	must(t, err)
	if mode := attributesOf(t, newDHT(t, subs), g).Mode; mode != 0o700 || !lost {
		t.Errorf("after chmod 700 the mode is %o; the copies were evened out: %t", mode, lost)
	}
}
