package heal_test

import (
	"slices"
	"syscall"
	"testing"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// Brick 0 has missed the move of a directory. Brick 2 fails to look at the new parent, and has the only good copy of
// the old one. It is not blamed there: no copy would be left (rebalanced replica 3, seed 655).
func TestOnlyGoodCopyOfOldParent(t *testing.T) {
	r := newRig(t, 3, false, nil)
	from, to := mkdir(t, r.client, fop.RootGFID, "from"), mkdir(t, r.client, fop.RootGFID, "to")
	mkdir(t, r.client, from, "d")
	r.without(0, func() { rename(t, r.client, from, "d", to, "d") })
	r.unmount()
	one, f := changes.One(changes.Entry), fop.NewGFID()
	for _, i := range []int{0, 2} { // brick 1 has missed a name in the old parent
		ok[*fop.EntryReply](t)(r.bricks[i].Mknod(ctx, &fop.MknodReq{Req: req(), Parent: from, Name: "f", GFID: f,
			Type: fop.TypeReg, Mode: 0o644}))
	}
	for i := range r.bricks {
		r.mark(i, from, changelog.DirtyKey, one)
		r.mark(i, to, changelog.DirtyKey, one)
		if i != 1 {
			r.mark(i, from, "trusted.afr.v-client-1", one, "f")
		}
	}
	r.hlinks[2].SetRule(func(_ fop.Fop, q any) (a faults.Action) {
		if look, ok := q.(*fop.LookupReq); ok && look.GFID == to {
			a.Err = syscall.EIO
		}
		return a
	})
	r.healer.Urgent = true // as in a mount
	r.healer.Inode(ctx, to)
	for i := range r.bricks {
		if slices.Contains(r.blamedFor(changes.Entry, i, from), 2) {
			t.Errorf("brick %d blames the only good copy of the old parent", i)
		}
	}
	r.hlinks[2].SetRule(nil)
	r.healAll()
	r.wantEqual()
	old, moved := r.list(from), r.list(to)
	if !slices.Equal(old, []string{"f"}) || !slices.Equal(moved, []string{"d"}) {
		t.Errorf("the old parent has %q, the new one %q", old, moved)
	}
}
