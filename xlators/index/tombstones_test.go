package index

import (
	"os"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// removed makes a file with one mark, and removes it.
func removed(t *testing.T, x *Index, mark string) fop.GFID {
	t.Helper()
	g := mknod(t, x, "f", fop.Xattr{Name: mark, Value: one})
	if _, err := x.Unlink(t.Context(), &fop.UnlinkReq{Parent: fop.RootGFID, Name: "f"}); err != nil {
		t.Fatal(err)
	}
	return g
}

func purge(t *testing.T, x *Index, g fop.GFID) {
	t.Helper()
	if err := x.Purge(g); err != nil {
		t.Fatal(err)
	}
}

func wantTombstone(t *testing.T, x *Index, g fop.GFID, want bool) {
	t.Helper()
	if r, err := x.Brick().Tombstone(t.Context(), &fop.TombstoneReq{GFID: g}); err != nil || r.Yes != want {
		t.Errorf("a tombstone: %+v, %v; want %v", r, err, want)
	}
}

func TestTombstoneOutlivesPurgeAndProcess(t *testing.T) {
	dir := t.TempDir()
	x := over(t, dir)
	g := removed(t, x, blame)
	wantTombstone(t, x, g, true)
	purge(t, x, g)
	wantLinks(t, dir, "xattrop")
	wantTombstone(t, restarted(t, dir), g, true)
}

// restarted returns the index in dir as another process finds it.
func restarted(t *testing.T, dir string) *Index {
	t.Helper()
	empty, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return overChild(t, dir, empty)
}

func TestNoTombstoneWithoutBlame(t *testing.T) {
	x := over(t, t.TempDir())
	g := removed(t, x, dirty)
	purge(t, x, g)
	wantTombstone(t, x, g, false)
}

// A file that migrates away and back keeps its GFID.
func TestTombstoneGoesWhenInodeIsMadeAgain(t *testing.T) {
	dir := t.TempDir()
	x := over(t, dir)
	g := removed(t, x, blame)
	purge(t, x, g)
	q := &fop.MknodReq{Parent: fop.RootGFID, Name: "f", GFID: g, Type: fop.TypeReg}
	if _, err := x.Mknod(t.Context(), q); err != nil {
		t.Fatal(err)
	}
	wantTombstone(t, x, g, false)
	wantLinks(t, dir, "gofs-removed")
}

func TestTombstoneThatTheDiskRefuses(t *testing.T) {
	dir := t.TempDir()
	x := over(t, dir)
	if err := os.WriteFile(x.tombstones.dir.path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	g := removed(t, x, blame)
	purge(t, x, g)
	wantLinks(t, dir, "xattrop")
	wantTombstone(t, x, g, true)
}

// Two clients at once blame a brick for an inode that this one never had.
func TestNoTombstoneOfWhatWasNeverThere(t *testing.T) {
	x, g := over(t, t.TempDir()), fop.NewGFID()
	for range 2 {
		if err := x.sets[Pending].begin(g, []fop.Xattr{{Name: blame, Value: one}}); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		x.sets[Pending].abandon(g)
		purge(t, x, g)
	}
	wantTombstone(t, x, g, false)
}
