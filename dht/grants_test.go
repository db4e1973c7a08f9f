package dht

import (
	"context"
	"fmt"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A crowdedSet has less free space than min-free-disk.
type crowdedSet struct{ xlator.Xlator }

func (s crowdedSet) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	r, err := s.Xlator.Statfs(ctx, q)
	if err == nil {
		r.Blocks, r.Bavail = 1000, 50
	}
	return r, err
}

// A buffered file avoids a nearly full subvolume only for one that has granted space, and a buffered directory gets a
// range there only if that has.
func TestBufferedChangesStayWithTheirGrants(t *testing.T) {
	subs := newSubs(t, 2)
	subs[0] = crowdedSet{subs[0]}
	d, root, n := newDHT(t, subs), fop.RootGFID, 0
	grantedOn := func(sets fop.Sets) fop.Req { return fop.Req{Caller: &fop.Caller{Granted: true, GrantedOn: sets}} }
	_, err := d.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: root})
	must(t, err)
	d.vol.AskSpace(ctx, new(req()))
	for sets, want := range map[fop.Sets]int{fop.OneSet(0): 0, fop.OneSet(0).With(fop.OneSet(1)): 1} {
		var name string
		for hashed := fop.AllSets; hashed != fop.OneSet(0); n++ {
			name = fmt.Sprint("f", n)
			hashed, _, _ = d.Place(root, name)
		}
		if _, data, _ := d.Place(root, name); data != fop.OneSet(1) {
			t.Errorf("a new file is expected on %v", data)
		}
		g := fop.NewGFID()
		r, err := d.Create(ctx, &fop.CreateReq{Req: grantedOn(sets), Parent: root, Name: name, GFID: g, Mode: 0o644})
		must(t, err)
		if r.File.Close(); d.vol.Inodes.Get(g).Cached != want {
			t.Errorf("with grants from %v, the file is not on subvolume %d", sets, want)
		}
	}
	for _, sets := range []fop.Sets{fop.OneSet(1), fop.AllSets} {
		g := fop.NewGFID()
		_, err := d.Mkdir(ctx, &fop.MkdirReq{Req: grantedOn(sets), Parent: root, Name: g.String(), GFID: g})
		must(t, err)
		if ranged, _, _ := d.Place(g, ""); ranged != sets {
			t.Errorf("with grants from %v, the directory has ranges on %v", sets, ranged)
		}
	}
}

// A small subvolume may be far from cluster.min-free-disk, and still too full to take changes without a grant.
func TestBufferedMkdirAvoidsSmallSubvolume(t *testing.T) {
	d, g := newDHT(t, newSmallSubs(t, "8MB", "8MB")), fop.NewGFID()
	_, err := d.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: fop.RootGFID})
	must(t, err)
	d.vol.AskSpace(ctx, new(req()))
	granted := fop.Req{Caller: &fop.Caller{Granted: true, GrantedOn: fop.OneSet(1)}}
	_, err = d.Mkdir(ctx, &fop.MkdirReq{Req: granted, Parent: fop.RootGFID, Name: "d", GFID: g})
	must(t, err)
	if ranged, _, _ := d.Place(g, ""); ranged != fop.OneSet(1) {
		t.Errorf("the directory has ranges on %v", ranged)
	}
}
