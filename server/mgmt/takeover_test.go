package mgmt

import (
	"bytes"
	"errors"
	"fmt"
	"os"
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
func TestTakeoverRefusesMissingFeatures(t *testing.T) {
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

func TestTakeoverKeepsVolumeID(t *testing.T) {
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
