package dht

import (
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// A mover has given a directory another home, and has not arranged it yet. A client that knows only the old layout
// moves a file into a sole subdirectory, and so has to lock that one's name on the new home.
func TestDistributeAfterParentHasMoved(t *testing.T) {
	subs := newSubs(t, 3)
	c, mover := connectSole(t, subs, 1), connectSole(t, subs, 2)
	parent, _ := soleTree(t, c.distribute, 0, "parent")
	far, _ := soleTree(t, c.distribute, 2, "far")
	dir, file := dirs(t, c.distribute, parent, "dir"), newFile(t, c, far, "file")
	must(t, c.tree.Distribute(ctx, parent))
	must(t, mover.tree.Rehome(ctx, parent, 1))
	wantSole(t, subs, true, dir)

	must(t, move(c, far, "file", dir, "file"))
	wantSole(t, subs, false, dir)
	if r, err := mover.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: "file"}); err != nil ||
		r.Iatt.GFID != file {
		t.Errorf("the lookup of the new name returns %+v, %v", r, err)
	}
}
