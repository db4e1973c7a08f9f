package dht

import (
	"bytes"
	"syscall"
	"testing"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// A client dies when only the primary copy has a directory's new xattr.
func TestInterruptedXattrReachesAllCopies(t *testing.T) {
	for _, name := range []string{fop.ACLDefault, "user.a"} {
		subs, root := newSubs(t, 3), fop.RootGFID
		d := newDHT(t, subs)
		dir, g := placeEntry(t, d, "dir", "1d")
		value := someACL()
		_, err := subs[1].Setxattr(ctx,
			&fop.SetxattrReq{Req: req(), GFID: g, Xattrs: []fop.Xattr{{Name: name, Value: value}}})
		must(t, err)
		read := &fop.GetxattrReq{Req: req(), GFID: g, Name: name}
		if look(t, d, root, dir); name != fop.ACLDefault { // which acts on new files without being read
			_, err = d.Getxattr(ctx, read)
			must(t, err)
		}
		for i, sub := range subs {
			if r, err := sub.Getxattr(ctx, read); err != nil || !bytes.Equal(r.Xattrs[0].Value, value) {
				t.Errorf("%s on subvolume %d: %v, %v", name, i, r, err)
			}
		}
	}
}

// A directory is created without a copy on one subvolume, which then gets the range for its name.
func TestDirectoryWithoutHashedCopyIsListed(t *testing.T) {
	for lacking := range 2 {
		subs, other := newSubs(t, 2), 1-lacking
		d := newDHT(t, subs)
		dir, g := dirs(t, d, fop.RootGFID, "dir"), fop.NewGFID()
		name := nameOn(d, dir, other, "new")
		make1(t, connect(t, subs, 1, lacking), dir, name, g, true)
		lay := d.vol.Inodes.Get(dir).Layout.WithCommit(layout.NoCommit)
		for i, sub := range subs {
			_, err := sub.Setxattr(ctx, &fop.SetxattrReq{Req: subvols.Unnoticed(), GFID: dir, Internal: true,
				Xattrs: []fop.Xattr{{Name: layout.Xattr, Value: lay[1-i].Bytes()}}})
			must(t, err)
		}
		reader := ruled(t, subs, 2, func(_ int, _ fop.Fop, q any) (a faults.Action) {
			if l, is := q.(*fop.InodelkReq); is && l.GFID == dir { // a mover keeps it from arranging the directory
				a.Err = syscall.EAGAIN
			}
			return a
		})
		if seen := list(t, reader, dir); seen[name] != g {
			t.Errorf("subvolume %d lacks %s, and the listing has %v", lacking, name, seen)
		}
	}
}
