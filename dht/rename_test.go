package dht

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// An exchange that would take steps on two subvolumes is refused: that of directories, or of files that are apart.
func TestExchangeAcrossSubvolumes(t *testing.T) {
	subs, h := newSubs(t, 2), fop.Req{Caller: &fop.Caller{PID: 9}}
	d := newDHT(t, subs)
	exchange := func(a, b string) error {
		_, err := d.Rename(ctx, &fop.RenameReq{Req: h, OldParent: fop.RootGFID, OldName: a, NewParent: fop.RootGFID,
			NewName: b, Flags: fop.RenameExchange})
		return err
	}
	var namesOn [2][]string
	for i := 0; len(namesOn[0]) < 2 || len(namesOn[1]) < 1; i++ {
		name, g := fmt.Sprint("f", i), fop.NewGFID()
		if _, err := d.Mknod(ctx, &fop.MknodReq{Req: h, Parent: fop.RootGFID, Name: name, GFID: g, Type: fop.TypeReg,
			Mode: 0o644}); err != nil {
			t.Fatal(err)
		}
		for k, sub := range subs {
			if _, err := sub.Stat(ctx, &fop.StatReq{Req: h, GFID: g}); err == nil {
				namesOn[k] = append(namesOn[k], name)
			}
		}
	}
	if _, err := d.Mkdir(ctx, &fop.MkdirReq{Req: h, Parent: fop.RootGFID, Name: "d", GFID: fop.NewGFID(),
		Mode: 0o755}); err != nil {
		t.Fatal(err)
	}
	for _, other := range []string{"d", namesOn[1][0]} {
		if err := exchange(namesOn[0][0], other); fop.Errno(err) != syscall.EINVAL {
			t.Errorf("exchange with %s: %v, want EINVAL", other, err)
		}
	}
	if err := exchange(namesOn[0][0], namesOn[0][1]); err != nil {
		t.Errorf("exchange on one subvolume: %v", err)
	}
}

// A copy has missed a chmod, and does not answer just while the copies are reconciled. A rename over the directory must
// not begin: if it failed there, the copy with the old mode would be the only one.
func TestDirectoryWithCopyLeftOutIsNotReplaced(t *testing.T) {
	c := connect(t, newSubs(t, 2), 1)
	name := nameOn(c.distribute, fop.RootGFID, 0, "new")
	dirs(t, c, fop.RootGFID, "old")
	g := dirs(t, c, fop.RootGFID, name)
	c.links[1].SetRule(func(op fop.Fop, q any) (a faults.Action) {
		look, _ := q.(*fop.LookupReq)
		if op == fop.OpSetattr || op == fop.OpRename || look != nil && look.GFID == g {
			a.Err = syscall.EIO
		}
		return a
	})
	_, err := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o711})
	must(t, err)
	if _, err := c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "old",
		NewParent: fop.RootGFID, NewName: name}); err == nil {
		t.Fatal("the rename has succeeded")
	}
	c.links[1].SetRule(nil)
	r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: name})
	must(t, err)
	if r.Iatt.Mode != 0o711 {
		t.Errorf("the mode is %o, want 711", r.Iatt.Mode)
	}
}

// A rename over a file with two names was interrupted: the name's linkto file is still the replaced file's. That file
// migrates to the linkto file's subvolume. The name is still found.
func TestMigrationKeepsLinktoOfRenamedFile(t *testing.T) {
	subs, h := newSubs(t, 2), subvols.OwnRequest(new(req()))
	d, replaced, renamed := newDHT(t, subs), fop.NewGFID(), fop.NewGFID()
	dir, other := dirs(t, d, fop.RootGFID, "dir"), dirs(t, d, fop.RootGFID, "other")
	name, old, second := nameOn(d, dir, 0, "f"), nameOn(d, dir, 1, "old"), nameOn(d, other, 1, "second")
	make1(t, d, dir, old, renamed, false)
	make1(t, d, other, second, replaced, false)
	_, err := d.Link(ctx, &fop.LinkReq{Req: req(), GFID: replaced, Parent: dir, Name: name})
	must(t, err)
	_, err = subs[1].Rename(ctx, &fop.RenameReq{Req: h, OldParent: dir, OldName: old, NewParent: dir, NewName: name})
	must(t, err)

	mover := drainer(t, subs, "v-dht-client-1")
	must(t, mover.tree.FixLayout(ctx, other))
	if moved, _, err := mover.Migrate(ctx, other, second, nil); !moved {
		t.Fatalf("the replaced file stays: %v", err)
	}
	if got := look(t, newDHT(t, subs), dir, name)[name]; got != renamed {
		t.Errorf("the name is %v, want %v", got, renamed)
	}
}
