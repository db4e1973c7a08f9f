package devices

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

const ours, theirs = "11111111-1111-4111-8111-111111111111", "22222222-2222-4222-8222-222222222222"

func newBrick(t *testing.T, volumeID, script string) string {
	tier.Root(t)
	dir := t.TempDir() + "/brick"
	if err := makeRoot(store.Brick{Path: dir}, volumeID, 0); err != nil {
		t.Fatal(err)
	}
	sh(t, dir, script)
	return dir
}

func sh(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("bash", "-exc", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestRemoveNeedsProof(t *testing.T) {
	const served, unmarked = "mkdir -p .glusterfs/staging; touch f", "setfattr -x " + fop.VolumeIDXattr + " ."
	for name, c := range map[string]struct {
		id, script   string
		unused, kept bool
	}{
		"deleted volume":           {ours, served, false, false},
		"half a clone":             {ours, served + " .glusterfs/" + snap.CloningMarker, true, false},
		"made and not marked":      {ours, unmarked, true, false},
		"another volume's":         {theirs, served, false, true},
		"no brick":                 {ours, unmarked + "; touch f", false, true},
		"in use, the state is old": {ours, served, true, true},
	} {
		dir := newBrick(t, c.id, c.script)
		err := remove(&store.Discard{Brick: store.Brick{Path: dir}, VolumeID: ours, Unused: c.unused})
		if _, missing := os.Stat(dir); (missing == nil) != c.kept || errors.Is(err, errForeign) != c.kept {
			t.Errorf("%s: %v, %v", name, err, missing)
		}
	}
}

func mountTmpfs(t *testing.T, dir string) {
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Unmount(dir, 0) })
}

// Most of the time goes into .glusterfs, which has the last link of each file. A mount point stands for a crash there.
func TestInterruptedRemovalIsResumed(t *testing.T) {
	dir := newBrick(t, ours, "mkdir -p .glusterfs/{00,staging,"+snap.CloningMarker+"}")
	x := &store.Discard{Brick: store.Brick{Path: dir}, VolumeID: ours, Unused: true}
	mountTmpfs(t, dir+"/.glusterfs/staging")
	if remove(x) == nil {
		t.Error("the first attempt reports success")
	}
	syscall.Unmount(dir+"/.glusterfs/staging", 0)
	if err := remove(x); err != nil {
		t.Error(err)
	}
	sh(t, "/", "test ! -e "+dir)
}

func TestMountPointKeepsLostAndFound(t *testing.T) {
	dir := newBrick(t, ours, "true")
	mountTmpfs(t, dir)
	sh(t, dir, "mkdir .glusterfs lost+found; touch lost+found/recovered")
	if err := remove(&store.Discard{Brick: store.Brick{Path: dir}, VolumeID: ours, Unused: true}); err != nil {
		t.Error(err)
	}
	sh(t, dir, "test -e lost+found/recovered -a ! -e .glusterfs")
}
