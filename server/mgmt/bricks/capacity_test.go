package bricks

import (
	"encoding/binary"
	"os"
	"testing"

	"github.com/gofs/gofs/server/mgmt/store"
)

func TestCapacityShowsLimit(t *testing.T) {
	const limit = 1 << 20
	dir := t.TempDir()
	v := &store.Volume{Provision: &store.Provision{},
		Replica: 3, Arbiter: 1, Bricks: []store.Brick{{ID: "limited", Path: dir, Size: limit},
			{ID: "plain", Path: dir}, {ID: "arbiter", Path: dir, Size: limit}}}
	for used, free := range map[uint64]uint64{0: limit, 4096: limit - 4096, 2 * limit: 0} {
		if d := Capacity(v, "limited", used); d.Total != limit || d.Free != free {
			t.Errorf("with %d bytes used, %d of %d are free; want %d of %d", used, d.Free, d.Total, free, limit)
		}
	}
	saved := binary.BigEndian.AppendUint64(make([]byte, 255*8), 8192)
	os.Mkdir(dir+"/.glusterfs", 0o700)
	os.WriteFile(dir+"/.glusterfs/gofs-usage", saved, 0o600)
	if d := Capacity(v, "limited", 0); d.Free != limit-8192 {
		t.Errorf("an offline brick has %d bytes free, want %d", d.Free, limit-8192)
	}
	for _, id := range []string{"plain", "arbiter"} {
		if d := Capacity(v, id, 0); d.Total != DiskOf(dir).Total {
			t.Errorf("the %s brick has %d bytes, want the size of its disk", id, d.Total)
		}
	}
}
