package dht

import (
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// Files that are made together keep away from a full subvolume as others do. Removed together, they leave nothing.
func TestFilesTogether(t *testing.T) {
	subs := newSmallSubs(t, "100KB", "10MB")
	first := newDHT(t, subs)
	dir := dirs(t, first, fop.RootGFID, "d")
	_, _, large := fileOn(t, first, fop.RootGFID, 0, "large", 0)
	if err := write(large, 0, strings.Repeat("x", 95<<10)); err != nil {
		t.Fatal(err)
	}
	d := newDHT(t, subs) // one that has not seen the free space yet
	var makes []*fop.MknodReq
	var removes []*fop.UnlinkReq
	for k, prefix := range []string{"a", "b", "c", "d"} {
		name, g := nameOn(d, dir, k%2, prefix), fop.NewGFID()
		makes = append(makes, &fop.MknodReq{Req: req(), Parent: dir, Name: name, GFID: g, Type: fop.TypeReg,
			Mode: 0o644, Copy: &fop.Copy{Content: []byte(name)}})
		removes = append(removes, &fop.UnlinkReq{Req: req(), Parent: dir, Name: name, GFID: g})
	}
	for k, r := range d.MakeFiles(ctx, makes) {
		q := makes[k]
		if r.Err != nil || r.Reply.Iatt.GFID != q.GFID || look(t, first, dir, q.Name)[q.Name] != q.GFID {
			t.Fatalf("%s is not made: %v", q.Name, r.Err)
		}
		if at := holder(t, subs, q.GFID); !slices.Equal(at, []int{1}) {
			t.Errorf("%s is on subvolumes %v, and the first one is full", q.Name, at)
		}
	}
	for k, r := range d.RemoveFiles(ctx, removes) {
		if r.Err != nil {
			t.Errorf("%s is not removed: %v", removes[k].Name, r.Err)
		}
	}
	for i, sub := range subs {
		if left := list(t, sub, dir); len(left) > 0 {
			t.Errorf("subvolume %d still has %v", i, left)
		}
	}
}
