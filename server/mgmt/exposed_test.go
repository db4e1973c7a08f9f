package mgmt

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/mgmt"
)

// finds reports whether gofs doctor on n has a finding of this kind about a node.
func (n *testNode) finds(check string, about *testNode) bool {
	n.t.Helper()
	h := mustCall(n, mgmt.PoolHealth, &mgmt.HealthReq{Fresh: true})
	return slices.ContainsFunc(h.Findings, func(f mgmt.Finding) bool {
		return f.Check == check && f.Node == about.host
	})
}

func TestDoctorFindsExposedBricks(t *testing.T) {
	a := testNodes(t, 120, 1)[0]
	dir, err := os.MkdirTemp("/var/tmp", "gofs-test-") // TMPDIR may be private
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if fs := new(unix.Statfs_t); unix.Statfs(dir, fs) != nil || fs.Flags&unix.ST_NOSUID != 0 {
		t.Skip("needs a filesystem that honors setuid")
	}
	if err := a.create("v", 1, a.host+":"+dir+"/v"); err != nil {
		t.Fatal(err)
	}
	mustCall(a, mgmt.VolumeStart, &mgmt.VolumeReq{Name: "v"})
	for mode, want := range map[os.FileMode]bool{0o700: false, 0o711: true} {
		if err := os.Chmod(dir, mode); err != nil || a.finds("brick-exposed", a) != want {
			t.Errorf("below a directory with mode %o: want exposed = %v (%v)", mode, want, err)
		}
	}
}

// A device's directory becomes private, unless that would lock users out of their own files.
func TestDevicesArePrivate(t *testing.T) {
	disks := t.TempDir() // before the daemon, which writes to its devices until it is stopped
	a := testNodes(t, 121, 1)[0]
	for content, want := range map[string]os.FileMode{"lost+found": 0o700, "home": 0o755} {
		dir := filepath.Join(disks, "with-"+strings.TrimSuffix(content, "+found"))
		if err := errors.Join(os.MkdirAll(filepath.Join(dir, content), 0o755), os.Chmod(dir, 0o755)); err != nil {
			t.Fatal(err)
		}
		mustCall(a, mgmt.DeviceAdd, &mgmt.DeviceAddReq{Device: a.host + ":" + dir, Force: true})
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != want {
			t.Errorf("a device that contains %s does not have mode %o (%v)", content, want, err)
		}
	}
}
