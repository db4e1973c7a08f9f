package posix

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

// Two files without a name are open when the process stops in order. The next one keeps that which a client opens
// again, until it is closed. A third file's removal was interrupted: it keeps its name.
func TestUnlinkedFilesOutlastProcess(t *testing.T) {
	tier.Root(t)
	b := serve(t, filepath.Join(t.TempDir(), "b"))
	wanted, forgotten := mkfile(t, b, fop.RootGFID, "wanted", "data"), mkfile(t, b, fop.RootGFID, "forgotten", "data")
	named := mkfile(t, b, fop.RootGFID, "named", "data")
	var closes []func() error
	for name, g := range map[string]fop.GFID{"wanted": wanted, "forgotten": forgotten} {
		r, err := b.Open(ctx, &fop.OpenReq{GFID: g})
		must(t, err)
		closes = append(closes, r.File.Close)
		_, err = b.Unlink(ctx, &fop.UnlinkReq{Parent: fop.RootGFID, Name: name})
		must(t, err)
	}
	BeginStop(b)
	for _, f := range closes {
		must(t, f())
	}
	b.Close()
	must(t, os.Rename(handlePath(b, named), b.dotPath+"/unlink/"+named.String()))

	b = serve(t, b.dir, "keep-unlinked", "on")
	r, err := b.Open(ctx, &fop.OpenReq{GFID: wanted})
	must(t, err)
	if gone := ReleaseUnlinked(b); !slices.Equal(gone, []fop.GFID{forgotten}) {
		t.Errorf("%v have gone, want %v", gone, forgotten)
	}
	if a, err := b.Stat(ctx, &fop.StatReq{GFID: wanted}); err != nil || a.Iatt.Size != 4 || a.Iatt.Nlink != 0 {
		t.Errorf("the file that is open again: %+v, %v", a, err)
	}
	if a, err := lookup(b, fop.RootGFID, "named"); err != nil || a.Nlink != 1 {
		t.Errorf("the file with a name: %+v, %v", a, err)
	}
	must(t, r.File.Close())
	if _, err := b.Stat(ctx, &fop.StatReq{GFID: wanted}); fop.Errno(err) != syscall.ESTALE {
		t.Errorf("after its close: %v, want ESTALE", err)
	}
	if left, err := os.ReadDir(b.dotPath + "/unlink"); err != nil || len(left) > 0 {
		t.Errorf("unlink/ has %v, %v", left, err)
	}
}

// A file without a name is open, and a creation with its GFID fails. The file is still found.
func TestRefusedCreationLeavesUnlinkedFile(t *testing.T) {
	tier.Root(t)
	b := serve(t, filepath.Join(t.TempDir(), "b"))
	g := mkfile(t, b, fop.RootGFID, "f", "data")
	defer sure(b.Open(ctx, &fop.OpenReq{GFID: g})).File.Close()
	sure(b.Unlink(ctx, &fop.UnlinkReq{Parent: fop.RootGFID, Name: "f"}))
	mkfile(t, b, fop.RootGFID, "f", "other")
	_, err := b.Mknod(ctx, &fop.MknodReq{Parent: fop.RootGFID, Name: "f", GFID: g, Type: fop.TypeReg})
	if err != syscall.EEXIST {
		t.Fatalf("Mknod: %v, want EEXIST", err)
	}
	if r, err := b.Stat(ctx, &fop.StatReq{GFID: g}); err != nil || r.Iatt.Size != 4 {
		t.Errorf("the open file: %+v, %v", r, err)
	}
}
