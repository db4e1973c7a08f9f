package posix

import (
	"context"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestAskLinks asks for the names of inodes, of a disk and of memory alike.
func TestAskLinks(t *testing.T) {
	tier.Root(t)
	ctx := context.Background()
	disk, err := New(xlator.Env{}, xlator.Options{"directory": t.TempDir(), "health-check-interval": "0"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer disk.Close()
	memory, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	q := fop.Req{Caller: &fop.Caller{}}
	for _, b := range []xlator.Xlator{disk, memory} {
		d, f := fop.NewGFID(), fop.NewGFID()
		want := func(g fop.GFID, want ...fop.Link) {
			t.Helper()
			r, err := b.Links(ctx, &fop.LinksReq{Req: q, GFID: g})
			if err != nil {
				t.Fatal(err)
			}
			got := r.Links
			slices.SortFunc(got, func(a, b fop.Link) int { return slices.Compare([]byte(a.Name), []byte(b.Name)) })
			if !slices.Equal(got, want) {
				t.Errorf("links of %v: %v; want %v", g, got, want)
			}
		}
		if _, err := b.Mkdir(ctx, &fop.MkdirReq{Req: q, Parent: fop.RootGFID, Name: "d", GFID: d,
			Mode: 0o755}); err != nil {
			t.Fatal(err)
		}
		if _, err := b.Mknod(ctx, &fop.MknodReq{Req: q, Parent: d, Name: "f", GFID: f, Type: fop.TypeReg}); err != nil {
			t.Fatal(err)
		}
		if _, err := b.Link(ctx, &fop.LinkReq{Req: q, GFID: f, Parent: fop.RootGFID, Name: "g"}); err != nil {
			t.Fatal(err)
		}
		want(fop.RootGFID)
		want(d, fop.Link{Parent: fop.RootGFID, Name: "d"})
		want(f, fop.Link{Parent: d, Name: "f"}, fop.Link{Parent: fop.RootGFID, Name: "g"})
		if _, err := b.Rename(ctx, &fop.RenameReq{Req: q, OldParent: fop.RootGFID, OldName: "d",
			NewParent: fop.RootGFID, NewName: "e"}); err != nil {
			t.Fatal(err)
		}
		want(d, fop.Link{Parent: fop.RootGFID, Name: "e"})
	}
}

// On a full disk, a link or rename either records the new name or fails. Healing and quotas go by those records.
func TestFullDiskKeepsRecordsOfNames(t *testing.T) {
	ctx := t.Context()
	_, mnt := loopDisk(t, "ext4", "-I", "512") // an inode then has space for the record of a short name only
	b, long := serve(t, mnt+"/b"), strings.Repeat("x", 250)
	files := map[string]fop.GFID{"linked": fop.NewGFID(), "renamed": fop.NewGFID()}
	for name, g := range files {
		sure(b.Mknod(ctx, &fop.MknodReq{Req: asRoot(), Parent: fop.RootGFID, Name: name, GFID: g, Type: fop.TypeReg}))
	}
	filler := sure(os.Create(mnt + "/filler"))
	defer filler.Close()
	for size := int64(64 << 20); size >= 4096; {
		if syscall.Fallocate(int(filler.Fd()), 0, sure(filler.Stat()).Size(), size) != nil {
			size /= 2
		}
	}

	_, linkErr := b.Link(ctx, &fop.LinkReq{Req: asRoot(), GFID: files["linked"], Parent: fop.RootGFID, Name: long})
	_, renameErr := b.Rename(ctx, &fop.RenameReq{Req: asRoot(), OldParent: fop.RootGFID, OldName: "renamed",
		NewParent: fop.RootGFID, NewName: long + "2"})
	if linkErr != syscall.ENOSPC || renameErr != syscall.ENOSPC {
		t.Errorf("link: %v, rename: %v; want ENOSPC", linkErr, renameErr)
	}
	for name, g := range files {
		got := sure(b.Links(ctx, &fop.LinksReq{Req: asRoot(), GFID: g})).Links
		if !slices.Equal(got, []fop.Link{{Parent: fop.RootGFID, Name: name}}) {
			t.Errorf("the recorded names of %s are %v", name, got)
		}
	}
}
