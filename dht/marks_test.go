package dht

import (
	"sync"
	"testing"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// TestMarksGo: a change of mode that a subvolume missed is noted, and the note goes when that subvolume has the change.
func TestMarksGo(t *testing.T) {
	subs := newSubs(t, 3)
	m := newMortal(t, subs, 7, 1000)
	dir := dirs(t, m, fop.RootGFID, nameOn(m.distribute, fop.RootGFID, 0, "dir"))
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
	if n := behind(); n != 1 {
		t.Errorf("%d copies note that one is behind, want the primary", n)
	}
	m.links[1].SetDown(false)
	attributesOf(t, m, dir)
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

// Clients whose clocks run backwards change a directory while they reach different subvolumes. The last acknowledged
// change stays, and is served even while the primary copy is offline.
func TestAttributesIgnoreClocks(t *testing.T) {
	subs := newSubs(t, 3)
	_, g := placeEntry(t, newDHT(t, subs), "d", "1d")
	chmod := func(mode uint32, sec int64, offline ...int) error {
		_, err := connect(t, subs, uint64(mode), offline...).Setattr(ctx,
			&fop.SetattrReq{Req: reqAt(sec), GFID: g, Valid: fop.SetMode, Mode: mode})
		return err
	}
	must(t, chmod(0o701, 4e9, 2))
	must(t, chmod(0o702, 3e9, 0))
	if err := chmod(0o703, 5e9, 1, 2); !fop.IsDown(err) {
		t.Errorf("chmod without the primary copy: %v, want ENOTCONN", err)
	}
	for _, offline := range [][]int{{1}, nil, {1, 2}} {
		if mode := attributesOf(t, connect(t, subs, 1, offline...), g).Mode; mode != 0o702 {
			t.Errorf("without subvolumes %v the mode is %o, want 702", offline, mode)
		}
	}
}
