package index

import (
	"fmt"
	"slices"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

const conflict = ".gofs-conflict-0123abcd"

func TestConflicts(t *testing.T) {
	ctx, dir, root := t.Context(), t.TempDir(), fop.RootGFID
	x := over(t, dir)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	expect := func(names ...string) {
		t.Helper()
		var want []fop.Link
		for _, name := range names {
			want = append(want, fop.Link{Parent: root, Name: name + conflict})
		}
		if got, more := x.Conflicts(ctx, 10); !slices.Equal(got, want) || more {
			t.Fatalf("got %v (more: %v), want %v", got, more, want)
		}
	}
	rename := func(from, to string) {
		t.Helper()
		must(x.Rename(ctx, &fop.RenameReq{OldParent: root, OldName: from, NewParent: root, NewName: to}))
	}
	created, err := x.Create(ctx, &fop.CreateReq{Parent: root, Name: "create" + conflict, GFID: fop.NewGFID()})
	must(nil, err)
	created.File.Close()
	must(x.Link(ctx, &fop.LinkReq{Parent: root, Name: "link" + conflict, GFID: mknod(t, x, "plain")}))
	must(x.Mkdir(ctx, &fop.MkdirReq{Parent: root, Name: "mkdir" + conflict, GFID: fop.NewGFID()}))
	file := mknod(t, x, "mknod\xff"+conflict)
	rename("plain", "rename"+conflict)
	must(x.Symlink(ctx, &fop.SymlinkReq{Parent: root, Name: "symlink" + conflict, Target: "x", GFID: fop.NewGFID()}))
	// Operations that fail neither add nor remove a record.
	for name, parent := range map[string]fop.GFID{"create": root, "../out": root, "a": fop.NewGFID(), "b": file} {
		_, err := x.Mkdir(ctx, &fop.MkdirReq{Parent: parent, Name: name + conflict, GFID: fop.NewGFID()})
		if err == nil {
			t.Fatalf("%s was created", name)
		}
	}
	x.conflicts = newConflictSet(dir+"/.glusterfs/indices", x.Child, x.log) // as after a restart
	expect("create", "link", "mkdir", "mknod\xff", "rename", "symlink")

	for _, name := range []string{"link", "mknod\xff", "symlink"} { // behind the index's back
		must(x.Child.Unlink(ctx, &fop.UnlinkReq{Parent: root, Name: name + conflict}))
	}
	expect("create", "mkdir", "rename")

	must(x.Unlink(ctx, &fop.UnlinkReq{Parent: root, Name: "create" + conflict}))
	must(x.Rmdir(ctx, &fop.RmdirReq{Parent: root, Name: "mkdir" + conflict}))
	rename("rename"+conflict, "resolved")
	if left := links(t, dir, "gofs-conflicts"); left != nil {
		t.Errorf("the index still has %q", left)
	}

	done := x.conflicts.creating(ctx, root, "slow"+conflict)
	expect() // must not drop the record of a name that is being created
	mknod(t, x.Child, "slow"+conflict)
	done()
	expect("slow")
}

func TestConflictsAreBounded(t *testing.T) {
	dir := t.TempDir()
	x := over(t, dir)
	for i := range maxConflicts + 1 {
		mknod(t, x, fmt.Sprint(i, conflict))
	}
	if n := len(links(t, dir, "gofs-conflicts/"+fop.RootGFID.String())); n != maxConflicts {
		t.Errorf("%d records, want %d", n, maxConflicts)
	}
	if found, more := x.Conflicts(t.Context(), 3); len(found) != 3 || !more {
		t.Errorf("got %v (more: %v), want 3 and more", found, more)
	}
}
