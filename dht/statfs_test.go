package dht

import (
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// Two bricks on one disk make a volume as large as that disk.
func TestDiskCountsOnce(t *testing.T) {
	subs := diskSubs(t, nil)
	q := &fop.StatfsReq{Req: req(), GFID: fop.RootGFID}
	disk, err := subs[0].Statfs(ctx, q)
	must(t, err)
	volume, err := newDHT(t, subs).Statfs(ctx, q)
	must(t, err)
	if volume.Blocks/2 != disk.Blocks/2 { // each half is rounded down
		t.Errorf("the volume has %d blocks, its disk %d", volume.Blocks, disk.Blocks)
	}
}

func TestSumStatfs(t *testing.T) {
	type stats = []*fop.StatfsReply
	on := func(disk, blocks uint64) *fop.StatfsReply {
		return &fop.StatfsReply{Disk: disk, Frsize: 1, Blocks: blocks, Bavail: blocks}
	}
	set := func(copies ...*fop.StatfsReply) *fop.StatfsReply { return &fop.StatfsReply{Copies: copies} }
	for name, c := range map[string]struct {
		subvolumes stats
		want       uint64
	}{
		"disks of their own":       {stats{on(1, 100), on(2, 60)}, 160},
		"bricks with a size":       {stats{on(0, 100), on(0, 100)}, 200},
		"two of three on one disk": {stats{on(1, 100), on(2, 60), on(1, 100)}, 160},
		"three sets on three disks": {stats{set(on(1, 8), on(2, 8)),
			set(on(2, 8), on(3, 8)), set(on(3, 8), on(1, 8))}, 12},
		"a large disk is shared":  {stats{set(on(1, 10), on(3, 100)), set(on(2, 10), on(3, 100))}, 20},
		"the larger is too small": {stats{set(on(1, 80), on(3, 100)), set(on(2, 80), on(3, 100))}, 100},
	} {
		if got := sumStatfs(c.subvolumes); got.Blocks != c.want || got.Bavail != c.want {
			t.Errorf("%s: %d blocks, %d available, want %d", name, got.Blocks, got.Bavail, c.want)
		}
	}
}

// Each subvolume grants for itself.
func TestGrantIsBySubvolume(t *testing.T) {
	small, err := mem.New(xlator.Env{}, xlator.Options{"size": "1MB"}, nil)
	must(t, err)
	d, want := newDHT(t, append(newSubs(t, 1), brickOver(t, small))), fop.Space{Bytes: 2 << 20, Inodes: 1}
	for set, grants := range []bool{true, false} {
		r, err := d.Grant(ctx, &fop.GrantReq{Req: req(), Want: want, Set: set})
		if got := err == nil && *r == want; got != grants {
			t.Errorf("subvolume %d grants %+v, %v", set, r, err)
		}
	}
}
