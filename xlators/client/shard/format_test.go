package shard

import (
	"fmt"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// These values are from a brick of GlusterFS 10.3, for a file of 10 MiB with shards of 4 MiB.
func TestFormat(t *testing.T) {
	xs := record{blockSize: 4 << 20, size: 10 << 20, blocks: 0x5000}.xattrs()
	got := fmt.Sprintf("%x %x %v %v", xs[0].Value, xs[1].Value, fop.ShardDir, fop.ShardQueue)
	if want := "0000000000400000 0000000000a00000000000000000000000000000000050000000000000000000 " +
		"be318638-e8a0-4c6d-977d-7a937aa84806 77dd5a45-dbf5-4592-b31b-b440382302e9"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func FuzzRecord(f *testing.F) {
	for _, r := range []record{{4 << 20, 10, 8, 1, 2}, {size: 1}, {blockSize: 4 << 20, size: -1},
		{maxBlockSize, maxSize, -1, 0, 0}} {
		f.Add(fop.ShardingOf(r.xattrs()))
	}
	f.Fuzz(func(t *testing.T, sharding string) {
		r, ok := parseRecord(sharding)
		again, _ := parseRecord(fop.ShardingOf(r.xattrs()))
		if ok && (again != r || r.size < 0 || r.shardsUpTo(r.size)*r.blockSize < r.size) {
			t.Errorf("%x is accepted as %+v", sharding, r)
		}
	})
}

func FuzzName(f *testing.F) {
	for _, suffix := range []string{".1", ".0", ".01", ".-1", ".1.2", ".99999999999999999999", ""} {
		f.Add(fop.ShardDir.String() + suffix)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if g, n, ok := parseName(name); ok && (n < 1 || name != fmt.Sprintf("%v.%d", g, n)) {
			t.Errorf("%q is taken for shard %d of %v", name, n, g)
		}
	})
}
