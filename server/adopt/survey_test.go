package adopt

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

func TestUnfitFilesystemIsReported(t *testing.T) {
	tier.Root(t)
	dir := t.TempDir()
	if err := unix.Mount("none", dir, "ramfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	if err := os.Mkdir(filepath.Join(dir, fop.HiddenDir), 0o700); err != nil {
		t.Fatal(err)
	}
	bricks := []store.Brick{{Node: "this", Host: "s1", Path: dir}, {Node: "other", Host: "s2", Path: dir}}
	s := &store.State{Volumes: map[string]*store.Volume{"v": {Name: "v", Bricks: bricks}}}
	got, err := (&agent{uuid: "this"}).unfit(t.Context(), s)
	if err != nil || len(got) != 1 || !strings.Contains(got[0], "s1:"+dir) ||
		!strings.Contains(got[0], "cannot store extended") {
		t.Errorf("got %q, %v", got, err)
	}
}
