package mgmt

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/pkg/xattr"

	"github.com/gofs/gofs/xlators/fop"
)

// glusterBrick creates a directory that looks like a brick of the GlusterFS volume with this ID, and holds one file.
func (n *testNode) glusterBrick(t *testing.T, name string, id fop.GFID, file string) string {
	dir := filepath.Join(n.dir, name)
	file = filepath.Join(dir, file)
	if err := errors.Join(os.MkdirAll(dir+"/.glusterfs/changelogs", 0o700), os.MkdirAll(filepath.Dir(file), 0o755),
		os.WriteFile(file, nil, 0o644), xattr.Set(dir, fop.VolumeIDXattr, id[:]),
		xattr.Set(dir, fop.GFIDXattr, fop.RootGFID[:])); err != nil {
		t.Fatal(err)
	}
	return dir
}

func hasVolumeID(dir string, id fop.GFID) bool {
	got, _ := xattr.Get(dir, fop.VolumeIDXattr)
	return bytes.Equal(got, id[:])
}

// The names in this test were observed on bricks of GlusterFS 10.3.
func TestUsedBricksWithMissingFeatures(t *testing.T) {
	n := testNodes(t, 171, 2)
	mustProbe(t, n[0], n[1])
	const listed = "70ed72b3-d982-404b-a7ba-d7262fff2c92" // in the index of corrupt files, where it may be stale
	for i, c := range []struct{ file, on, attr, refusal string }{
		{"d/f", "d/f", "trusted.ec.config", "dispersed"},
		{"f", "f", "trusted.worm_file", "WORM"},
		{"f", "f", "trusted.reten_state", "WORM"},
		{"f", "f", "trusted.bit-rot.bad-file", "bitrot"},
		{".glusterfs/70/ed/" + listed, ".glusterfs/70/ed/" + listed, "trusted.bit-rot.bad-file", "bitrot"},
		{".glusterfs/quarantine/stub-00000000-0000-0000-0000-000000000008", "", "user.a", ""},
		{".shard/f", ".shard/f", "trusted.bit-rot.signature", ""},
	} {
		name, id := fmt.Sprint("v", i), fop.NewGFID()
		t.Run(name, func(t *testing.T) {
			plain, dir := n[0].glusterBrick(t, name, id, "f"), n[1].glusterBrick(t, name, id, c.file)
			n[1].glusterBrick(t, name, id, ".glusterfs/quarantine/"+listed)
			if err := xattr.Set(filepath.Join(dir, c.on), c.attr, []byte("1")); err != nil {
				t.Fatal(err)
			}
			err := n[0].create(name, 2, n[0].brick(name), n[1].brick(name))
			if c.refusal == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}
			wantRefusal(t, err, c.refusal)
			if !hasVolumeID(plain, id) || !hasVolumeID(dir, id) {
				t.Error("the volume ID was changed")
			}
		})
	}
}

func TestUsedBricksKeepVolumeID(t *testing.T) {
	n := testNodes(t, 172, 2)
	mustProbe(t, n[0], n[1])
	id := fop.NewGFID()
	old := n[1].glusterBrick(t, "old", id, "f")
	n[0].glusterBrick(t, "other", fop.NewGFID(), "f")
	wantRefusal(t, n[0].create("v", 2, n[0].brick("other"), n[1].brick("old")), "different GlusterFS volumes")

	err := n[0].create("v", 1, n[0].brick("empty"), n[1].brick("old"))
	if err != nil || !hasVolumeID(old, id) || !hasVolumeID(filepath.Join(n[0].dir, "empty"), id) {
		t.Errorf("the volume ID was not kept: %v", err)
	}
	spare := n[0].glusterBrick(t, "spare", id, "f")
	if err := n[0].create("w", 1, n[0].brick("spare")); err != nil || hasVolumeID(spare, id) {
		t.Errorf("a second volume did not get an ID of its own: %v", err)
	}
}

func TestCreateComparesExistingFiles(t *testing.T) {
	n := testNodes(t, 169, 2)
	mustProbe(t, n[0], n[1])
	const common = "mkdir -p d/e; echo same >d/e/f; ln -s f d/link; echo same >$(printf 'd/\\377'); "
	for i, c := range []struct {
		name, first, second string
		replica             int
		refusal             string
	}{
		{"identical", common, common, 2, ""},
		{"further names", common + "touch d/1", common + "touch d/2", 2, ""},
		{"newer", common, common + "echo newer >d/e/f", 2, `"d/e/f" has different contents`},
		{"of the same size", common, common + "echo SAME >$(printf 'd/\\377')", 2, `"d/\xff" has different contents`},
		{"another target", common, common + "ln -sf g d/link", 2, `"d/link" has different contents`},
		{"another mode", common, common + "chmod 600 d/e/f", 2, "different type, mode or owner"},
		{"another type", "mkdir x", "touch x", 2, "different type, mode or owner"},
		{"sets with their own files", "mkdir d; touch d/1", "mkdir d; touch d/2", 1, ""},
		{"a file on two sets", common, common, 1, "not replicas of each other"},
	} {
		t.Run(c.name, func(t *testing.T) {
			name := fmt.Sprint("v", i)
			for k, script := range []string{c.first, c.second} {
				fill := exec.Command("sh", "-ec", `mkdir "$0"; cd "$0"; `+script, filepath.Join(n[k].dir, name))
				if out, err := fill.CombinedOutput(); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
			}
			err := n[0].create(name, c.replica, n[0].brick(name), n[1].brick(name))
			if c.refusal != "" {
				wantRefusal(t, err, c.refusal)
			} else if err != nil {
				t.Error(err)
			}
		})
	}
}
