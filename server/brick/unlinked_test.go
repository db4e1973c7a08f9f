package brick

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
)

// A file without a name that the last process has left blames its brick by the key that clients know. That key stays
// when the brick is replaced or reset.
func TestUnlinkedBlamesItself(t *testing.T) {
	for _, disk := range []uint64{0, 1} {
		cfg := newConfig(t, nil)
		writeVolfile(t, cfg, volgen.BrickGraph(&volgen.Volume{Name: "v", Level: feature.Oldest, ID: volumeID,
			Replica: 2,
			Bricks:  []volgen.Brick{{ID: "v-client-0", Path: cfg.Path, Disk: disk}, {ID: "v-client-1"}}}, 0))
		g := fop.NewGFID()
		t.Run("first process", func(t *testing.T) { run(t, cfg) })
		left := filepath.Join(cfg.Path, ".glusterfs", "unlink", g.String())
		if err := os.WriteFile(left, []byte("old"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := unix.Setxattr(left, "trusted.gfid", g[:], 0); err != nil {
			t.Fatal(err)
		}
		f, err := os.Open(left) // to see it after timeouts.Reopen, too
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		run(t, cfg)
		mark := make([]byte, 12)
		_, err = unix.Fgetxattr(int(f.Fd()), changelog.KeyPrefix+"v-client-0", mark)
		if n, _ := changes.Parse(mark); err != nil || n.IsZero() {
			names := make([]byte, 256)
			size, _ := unix.Flistxattr(int(f.Fd()), names)
			t.Errorf("disk %d: the copy looks good: %v; it has %q", disk, err, names[:max(size, 0)])
		}
	}
}
