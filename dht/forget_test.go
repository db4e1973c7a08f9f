package dht

import (
	"context"
	"math"
	"testing"

	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// lookedUp does something whenever the name "new" was looked up.
type lookedUp struct {
	xlator.Xlator
	then func()
}

func (l *lookedUp) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	r, err := l.Xlator.Lookup(ctx, q)
	if q.Name == "new" && l.then != nil {
		l.then()
	}
	return r, err
}

// TestForgottenMeanwhile: the news that the kernel had forgotten a file comes when it is being renamed.
func TestForgottenMeanwhile(t *testing.T) {
	subs := newSubs(t, 2)
	g := fop.NewGFID()
	for i := range subs {
		subs[i] = &lookedUp{Xlator: subs[i]}
	}
	d := newDHT(t, subs)
	if _, err := d.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "old", GFID: g,
		Type: fop.TypeReg}); err != nil {
		t.Fatal(err)
	}
	for _, s := range subs {
		s.(*lookedUp).then = func() { d.Forget(ctx, &fop.ForgetReq{Req: req(), GFIDs: []fop.GFID{g}}) }
	}
	if _, err := d.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "old",
		NewParent: fop.RootGFID, NewName: "new"}); err != nil {
		t.Error(err)
	}
	if _, err := d.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "new"}); err != nil {
		t.Error(err)
	}
}

// A directory is forgotten right after it was looked up for its layout. That is no sign that it is a file.
func TestDirectoryForgottenMeanwhile(t *testing.T) {
	subs := newSubs(t, 2)
	dir := dirs(t, newDHT(t, subs), fop.RootGFID, "dir")
	// So the next lookup arranges it.
	if err := drainer(t, subs, "v-dht-client-1").tree.FixLayout(ctx, dir); err != nil {
		t.Fatal(err)
	}
	d := newMortal(t, subs, 1, math.MaxInt)
	d.links[0].SetRule(func(_ fop.Fop, q any) faults.Action {
		if l, is := q.(*fop.InodelkReq); is && l.Domain == locate.ArrangeDomain {
			d.vol.Inodes.Drop(dir)
		}
		return faults.Action{}
	})
	if _, err := d.tree.LayoutOf(ctx, new(req()), dir); err != nil {
		t.Error(err)
	}
}
