package dht

import (
	"context"
	"fmt"
	"reflect"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestListedFilesAreNotRemembered: listings leave no contexts behind, with or without attributes, since no
// Forget would come for them. A file that was listed is used without being looked for.
func TestListedFilesAreNotRemembered(t *testing.T) {
	subs := newSubs(t, 2)
	for i := range subs {
		subs[i] = &counted{Xlator: subs[i]}
	}
	d := newDHT(t, subs)
	var made []fop.GFID
	for i := range 20 {
		g := fop.NewGFID()
		make1(t, d, fop.RootGFID, fmt.Sprint(i), g, false)
		made = append(made, g)
	}
	d.Forget(ctx, &fop.ForgetReq{Req: req(), GFIDs: made})
	o, err := d.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: fop.RootGFID})
	if err != nil {
		t.Fatal(err)
	}
	defer o.Dir.Close()
	for _, plus := range []bool{false, true} {
		if r, err := o.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Size: 1 << 20, Plus: plus}); err != nil ||
			len(r.Entries) != 20 {
			t.Fatalf("listing: %+v, %v", r, err)
		}
		for _, g := range made {
			if d.vol.Inodes.Get(g) != nil {
				t.Errorf("%v is remembered after a listing (with attributes: %v)", g, plus)
			}
		}
	}
	before := subs[0].(*counted).lookups.Load() + subs[1].(*counted).lookups.Load()
	for _, g := range made {
		if _, err := d.Stat(ctx, &fop.StatReq{Req: req(), GFID: g}); err != nil {
			t.Errorf("stat of a listed file: %v", err)
		}
	}
	if n := subs[0].(*counted).lookups.Load() + subs[1].(*counted).lookups.Load() - before; n != 0 {
		t.Errorf("%d lookups to find files that had just been listed", n)
	}
}

// A mover has died right after the decisive request. A listing leaves the file to a lookup, which ends the migration.
func TestArrivedFileIsListedWithoutAttributes(t *testing.T) {
	subs := newSubs(t, 2)
	d, g := newDHT(t, subs), fop.NewGFID()
	here := d.vol.Inodes.Get(fop.RootGFID).Layout.Search(d.vol.Munger.Hash("f"))
	if _, err := subs[here].Mknod(ctx, &fop.MknodReq{Req: subvols.Unnoticed(), Parent: fop.RootGFID, Name: "f", GFID: g,
		Type: fop.TypeReg, Mode: 0o644,
		Xattrs: []fop.Xattr{d.vol.LinktoXattr(1 - here), d.vol.ArrivedXattr(1 - here)}}); err != nil {
		t.Fatal(err)
	}
	wantOnlyEntry(t, d, fop.Iatt{GFID: g, Type: fop.TypeReg})
}

// A symlink that has migrated has no xattr of a linkto file. Nor has a file in the last steps of its migration.
func TestArrivedSymlinkIsListedWithoutAttributes(t *testing.T) {
	subs := newSubs(t, 2)
	d, g := newDHT(t, subs), fop.NewGFID()
	here := d.vol.Inodes.Get(fop.RootGFID).Layout.Search(d.vol.Munger.Hash("f"))
	if _, err := subs[here].Symlink(ctx, &fop.SymlinkReq{Req: subvols.Unnoticed(), Parent: fop.RootGFID, Name: "f",
		GFID:   g,
		Target: "t", Xattrs: []fop.Xattr{d.vol.ArrivedXattr(1 - here)}}); err != nil {
		t.Fatal(err)
	}
	wantOnlyEntry(t, d, fop.Iatt{GFID: g, Type: fop.TypeLink})
}

// A file has kept the linkto xattr of its arrival from a subvolume that was removed since. It is listed also while a
// replica set tells no attributes. TestEndurance has found that.
func TestArrivedFromRemovedSubvolumeIsListed(t *testing.T) {
	subs := newSubs(t, 2)
	d, g := newDHT(t, []xlator.Xlator{unsure{subs[0]}, unsure{subs[1]}}), fop.NewGFID()
	here := d.vol.Inodes.Get(fop.RootGFID).Layout.Search(d.vol.Munger.Hash("f"))
	removed := []byte("removed\x00")
	if _, err := subs[here].Mknod(ctx, &fop.MknodReq{Req: subvols.Unnoticed(), Parent: fop.RootGFID, Name: "f", GFID: g,
		Type: fop.TypeReg, Mode: 0o644, Xattrs: []fop.Xattr{{Name: layout.LinktoXattr, Value: removed}}}); err != nil {
		t.Fatal(err)
	}
	wantOnlyEntry(t, d, fop.Iatt{GFID: g, Type: fop.TypeReg})
}

// A file with a dead mover's xattrs is among those that have to move, also while a replica set tells no attributes.
// A linkto file is not.
func TestContentsTellFileFromLinktoWithoutAttributes(t *testing.T) {
	subs := newSubs(t, 2)
	d := newDHT(t, []xlator.Xlator{unsure{subs[0]}, unsure{subs[1]}})
	file, linkto := elsewhere(d, fop.RootGFID, 0, "file"), elsewhere(d, fop.RootGFID, 0, "linkto")
	for name, mode := range map[string]uint32{file: 0o644, linkto: syscall.S_ISVTX} {
		if _, err := subs[0].Mknod(ctx, &fop.MknodReq{Req: subvols.Unnoticed(), Parent: fop.RootGFID, Name: name,
			GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: mode,
			Xattrs: []fop.Xattr{{Name: layout.LinktoXattr, Value: []byte("removed\x00")}}}); err != nil {
			t.Fatal(err)
		}
	}
	in, err := d.Contents(ctx, fop.RootGFID, d.vol.Names[:1])
	want := []migrate.Group{{From: 0, To: 1, Names: []string{file}}}
	if err != nil || !reflect.DeepEqual(in.Misplaced, want) {
		t.Errorf("contents: %+v, %v; want to move %v", in, err, want)
	}
}

// unsure lists without attributes, as a replica set does while its copies may differ.
type unsure struct{ xlator.Xlator }

func (u unsure) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	r, err := u.Xlator.Opendir(ctx, q)
	if err == nil {
		r.Dir = unsureDir{r.Dir}
	}
	return r, err
}

type unsureDir struct{ xlator.Dir }

func (u unsureDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	r, err := u.Dir.Readdirp(ctx, q)
	for i := 0; err == nil && i < len(r.Entries); i++ {
		a := &r.Entries[i].Iatt
		*a = fop.Iatt{GFID: a.GFID, Type: a.Type}
	}
	return r, err
}

// A dry run tells the bytes that would move also if a subvolume lists no sizes.
func TestPlanWithoutSizes(t *testing.T) {
	subs := newSubs(t, 2)
	_, _, f := fileOn(t, newDHT(t, subs), fop.RootGFID, 0, "f", syscall.O_RDWR)
	must(t, write(f, 0, "seven b"))
	f.Close()
	d := drainer(t, []xlator.Xlator{unsure{subs[0]}, subs[1]}, "v-dht-client-0")
	if in, _, err := d.mover().Plan(ctx, fop.RootGFID, "", d.vol.Names[:1]); err != nil || in.Bytes != 7 {
		t.Errorf("the plan is %+v, %v; want 7 bytes", in, err)
	}
}

// wantOnlyEntry checks that the root is listed with one entry, which has just these attributes.
func wantOnlyEntry(t *testing.T, d *distribute, want fop.Iatt) {
	t.Helper()
	o, err := d.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: fop.RootGFID})
	if err != nil {
		t.Fatal(err)
	}
	defer o.Dir.Close()
	r, err := o.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Size: 1 << 20, Plus: true})
	if err != nil || len(r.Entries) != 1 || r.Entries[0].Iatt != want {
		t.Errorf("listing: %+v, %v", r, err)
	}
}

// counted counts lookups.
type counted struct {
	xlator.Xlator
	lookups atomic.Int64
}

func (c *counted) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	c.lookups.Add(1)
	return c.Xlator.Lookup(ctx, q)
}

// TestListedIsBounded: however many files are listed, only the latest are known.
func TestListedIsBounded(t *testing.T) {
	l := &new(locate.Finder).Listed
	var last fop.GFID
	for i := range 5 * subvols.ListedAtOnce {
		last = fop.NewGFID()
		l.Remember(last, i%3)
	}
	if n := l.Len(); n > 2*subvols.ListedAtOnce {
		t.Errorf("%d files are remembered", n)
	}
	if sub, ok := l.Take(last); !ok || sub != (5*subvols.ListedAtOnce-1)%3 {
		t.Errorf("the last one is said to be on %d, %v", sub, ok)
	}
	if _, ok := l.Take(last); ok {
		t.Error("it is taken twice")
	}
}

// TestListedAnew: files that are not where their names hash to, and were removed and made again, are in the next
// listing of the same open directory.
func TestListedAnew(t *testing.T) {
	d := newDHT(t, newSubs(t, 3))
	o, err := d.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: fop.RootGFID})
	if err != nil {
		t.Fatal(err)
	}
	defer o.Dir.Close()
	const files = 10
	for round := range 2 {
		for i := range files {
			make1(t, d, fop.RootGFID, fmt.Sprint("a", i), fop.NewGFID(), false)
			if err := move1(d, fop.RootGFID, fmt.Sprint("a", i), fmt.Sprint("b", i)); err != nil {
				t.Fatal(err)
			}
		}
		names := 0
		err := xlator.ListAll(ctx, o.Dir, fop.ReaddirpReq{Req: req(), Size: 1 << 20}, func(es []fop.Dirent) error {
			names += len(es)
			return nil
		})
		if err != nil || names != files {
			t.Fatalf("listing %d has %d of %d names, %v", round, names, files, err)
		}
		for i := range files {
			if _, err := d.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID,
				Name: fmt.Sprint("b", i)}); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// A listing goes on at an offset in a directory that was opened anew, as after the death of a mount's process. Files
// that were listed before do not come again because of their linkto files.
func TestListingGoesOnInAnotherHandle(t *testing.T) {
	d := newDHT(t, newSubs(t, 2))
	dir := dirs(t, d, fop.RootGFID, "dir")
	first, name := nameOn(d, dir, 0, "a"), nameOn(d, dir, 1, "b")
	make1(t, d, dir, first, fop.NewGFID(), false)
	if err := move1(d, dir, first, name); err != nil {
		t.Fatal(err)
	}
	listFrom := func(off uint64) []fop.Dirent {
		o, err := d.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: dir})
		if err != nil {
			t.Fatal(err)
		}
		defer o.Dir.Close()
		r, err := o.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Off: off, Size: 4096})
		if err != nil {
			t.Fatal(err)
		}
		return r.Entries
	}
	for _, off := range []uint64{listFrom(0)[0].Off, beforeLate + 1} {
		if rest := listFrom(off); len(rest) != 0 {
			t.Errorf("after offset %x comes %s", off, rest[0].Name)
		}
	}
}

// A listing goes on through another handle at each entry, while a replica set tells no attributes. A file with a dead
// mover's xattrs comes once.
func TestArrivedFileIsListedThroughAnotherHandle(t *testing.T) {
	subs := newSubs(t, 2)
	d := newDHT(t, []xlator.Xlator{unsure{subs[0]}, unsure{subs[1]}})
	first, arrived, last := nameOn(d, fop.RootGFID, 0, "a"), nameOn(d, fop.RootGFID, 0, "b"),
		nameOn(d, fop.RootGFID, 1, "c")
	make1(t, d, fop.RootGFID, first, fop.NewGFID(), false)
	makeArrived(t, subs[0], fop.RootGFID, arrived, fop.NewGFID())
	make1(t, d, fop.RootGFID, last, fop.NewGFID(), false)
	var names []string
	for off := uint64(0); ; {
		o, err := d.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: fop.RootGFID})
		must(t, err)
		r, err := o.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Off: off, Size: 4096})
		must(t, err)
		o.Dir.Close()
		if len(r.Entries) == 0 {
			break
		}
		names, off = append(names, r.Entries[0].Name), r.Entries[0].Off
	}
	if want := []string{first, arrived, last}; !reflect.DeepEqual(names, want) {
		t.Errorf("%v is listed, want %v", names, want)
	}
}

// A directory is opened while a subvolume lacks its copy. A listing that begins after that has come has its names.
func TestListedAnewWithNewCopy(t *testing.T) {
	subs := newSubs(t, 2)
	d := newDHT(t, subs)
	name := nameOn(d, fop.RootGFID, 0, "dir")
	dir := dirs(t, d, fop.RootGFID, name)
	if _, err := subs[1].Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: name}); err != nil {
		t.Fatal(err)
	}
	o, err := d.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer o.Dir.Close()
	other := newDHT(t, subs)
	look(t, other, fop.RootGFID, name)
	if err := other.tree.FixLayout(ctx, dir); err != nil {
		t.Fatal(err)
	}
	const files = 10
	for i := range files {
		make1(t, other, dir, fmt.Sprint("f", i), fop.NewGFID(), false)
	}
	names := 0
	err = xlator.ListAll(ctx, o.Dir, fop.ReaddirpReq{Req: req(), Size: 1 << 20}, func(es []fop.Dirent) error {
		names += len(es)
		return nil
	})
	if err != nil || names != files {
		t.Errorf("the listing has %d of %d names, %v", names, files, err)
	}
}
