package dht

import (
	"context"
	"fmt"
	"syscall"
	"testing"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// newArriving returns a client for which the last subvolume arrives.
func newArriving(t *testing.T, subs []xlator.Xlator) *distribute {
	last := fmt.Sprint("v-dht-client-", len(subs)-1)
	x, err := New(xlator.Env{Name: "v-dht"}, xlator.Options{"decommissioned-bricks": last, "arriving-subvolumes": last},
		subs)
	must(t, err)
	t.Cleanup(func() { x.Close() })
	return x.(*distribute)
}

// A client with the new list uses a directory, and one with the old list removes it. It does not come back.
func TestDirectoryRemovedDuringArrival(t *testing.T) {
	root := fop.RootGFID
	for how, use := range map[string]func(t *testing.T, old, d *distribute){
		"lookup": func(t *testing.T, old, d *distribute) {
			dirs(t, old, root, "d")
			look(t, d, root, "d")
		},
		"mkdir": func(t *testing.T, _, d *distribute) { dirs(t, d, root, "d") },
		"rename": func(t *testing.T, old, d *distribute) {
			dirs(t, old, root, "e")
			must(t, move1(d, root, "e", "d"))
		},
		"chmod": func(t *testing.T, old, d *distribute) {
			_, err := d.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: dirs(t, old, root, "d"), Valid: fop.SetMode,
				Mode: 0o700})
			must(t, err)
			look(t, d, root, "d")
		},
		"names in it, and a hole": func(t *testing.T, old, d *distribute) {
			dir := dirs(t, old, root, "d")
			name := nameOn(old, dir, 1, "sub")
			_, err := d.vol.Subs[1].Setxattr(ctx, &fop.SetxattrReq{Req: subvols.Unnoticed(), GFID: dir, Internal: true,
				Xattrs: []fop.Xattr{{Name: layout.Xattr, Value: layout.Entry{}.Bytes()}}})
			must(t, err)
			dirs(t, d, dir, name)
			_, err = d.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: dir, Name: name})
			must(t, err)
		},
	} {
		t.Run(how, func(t *testing.T) {
			subs := newSubs(t, 3)
			old := newDHT(t, subs[:2])
			look(t, old, root, "d")
			use(t, old, newArriving(t, subs))
			_, err := old.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: root, Name: "d"})
			must(t, err)
			settled := newDHT(t, subs)
			must(t, settled.tree.FixLayout(ctx, root))
			_, err = settled.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: root, Name: "d"})
			if fop.Errno(err) != syscall.ENOENT {
				t.Errorf("its lookup gives %v", err)
			}
		})
	}
}

// Another client uses the new subvolume already. This one renames what needs a directory's copy there.
func TestArrivalEndsForOthersFirst(t *testing.T) {
	root := fop.RootGFID
	for _, inRoot := range []bool{false, true} {
		subs := newSubs(t, 3)
		d := newArriving(t, subs)
		without := dirs(t, d, root, "without")
		dirs(t, d, root, "moves")
		settled := newDHT(t, subs) // as the first client it would give the new subvolume a range of the root
		if !d.vol.Arriving.Any() {
			t.Fatal("the arrival has ended too early")
		}
		with := root
		if inRoot {
			must(t, settled.tree.FixLayout(ctx, root))
		} else {
			with = dirs(t, settled, root, "with")
		}
		file, dir := nameOn(settled, with, 2, "f"), nameOn(settled, with, 2, "d")
		make1(t, settled, with, file, fop.NewGFID(), false)
		for _, q := range []*fop.RenameReq{
			{Req: req(), OldParent: root, OldName: "moves", NewParent: with, NewName: dir},
			{Req: req(), OldParent: with, OldName: file, NewParent: without, NewName: "f"},
		} {
			_, err := d.Rename(ctx, q)
			must(t, err)
			if len(look(t, settled, q.NewParent, q.NewName)) != 1 {
				t.Errorf("%s is not found under its new name", q.OldName)
			}
		}
	}
}

// halfRenames answers as a replica set does, whose first rename comes to some bricks only.
type halfRenames struct {
	xlator.Xlator
	failed *bool
}

func (h halfRenames) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	r, err := h.Xlator.Rename(ctx, q)
	if err == nil && !*h.failed {
		*h.failed = true
		return nil, &fop.HalfDone{Why: syscall.EREMCHG}
	}
	return r, err
}

func (h halfRenames) Decide(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	if q.What != fop.DecideNames {
		return h.Xlator.Decide(ctx, q)
	}
	_, err := h.Lookup(ctx, &fop.LookupReq{Req: q.Req, GFID: q.GFID})
	return &fop.Answer{}, err
}

// A rename is tried again in a directory of which the arriving subvolume has no copy. It succeeds.
func TestRenameRepeatedDuringArrival(t *testing.T) {
	subs, failed := newSubs(t, 3), new(bool)
	for i := range subs {
		subs[i] = halfRenames{subs[i], failed}
	}
	d := newArriving(t, subs)
	dir := dirs(t, d, fop.RootGFID, "d")
	from, to := nameOn(d, dir, 0, "from"), nameOn(d, dir, 0, "to")
	make1(t, d, dir, from, fop.NewGFID(), false)
	must(t, move1(d, dir, from, to))
}
