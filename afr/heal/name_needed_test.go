package heal_test

import (
	"sync"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// A directory that a client renames while the healer asks whether its name is right is not taken
// for one that was removed: nothing below it goes. If the client has let go of the new parent by then, the healer moves
// the directory there at once, with the ctime of that last rename.
func TestRenamedWhileLookedFor(t *testing.T) {
	t.Run("the client stays", func(t *testing.T) { renameWhileLookedFor(t, func(*rig) {}) })
	t.Run("the client leaves", func(t *testing.T) { renameWhileLookedFor(t, (*rig).remount) })
}

func renameWhileLookedFor(t *testing.T, afterRename func(*rig)) {
	r := newRig(t, 2, false, nil)
	a, b := mkdir(t, r.client, fop.RootGFID, "a"), mkdir(t, r.client, fop.RootGFID, "b")
	d := mkdir(t, r.client, fop.RootGFID, "d")
	create(t, r.client, d, "f", "content")
	r.remount()
	r.links[0].SetDown(true)
	rename(t, r.client, fop.RootGFID, "d", a, "d")

	var once sync.Once
	r.hlinks[1].SetRule(func(op fop.Fop, q any) faults.Action {
		if l, ok := q.(*fop.LookupReq); ok && l.Parent == a && l.Name == "d" {
			once.Do(func() {
				rename(t, r.client, a, "d", b, "d")
				afterRename(r)
			})
		}
		return faults.Action{}
	})
	r.hlinks[0].SetRule(func(op fop.Fop, q any) faults.Action {
		if op == fop.OpRmdir {
			return faults.Action{Err: syscall.ENOSPC}
		}
		return faults.Action{}
	})
	if _, err := r.healer.Inode(ctx, fop.RootGFID); err != nil {
		t.Fatal(err)
	}
	if _, err := r.bricks[0].Lookup(ctx, &fop.LookupReq{Req: req(), Parent: d, Name: "f"}); err != nil {
		t.Errorf("a name in the directory on the brick that missed the renames: %v", err)
	}
	for _, l := range r.hlinks {
		l.SetRule(nil)
	}
	r.healAll()
	r.wantEqual()
}
