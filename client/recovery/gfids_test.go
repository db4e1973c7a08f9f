package recovery

import (
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

func TestGFIDsShareHandleDirectories(t *testing.T) {
	const each = 1000
	inodes, dirs := map[uint64]bool{}, map[[2]byte]bool{}
	for _, next := range []func() fop.GFID{NewGFIDSource(), NewGFIDSource()} {
		for range each {
			g := next()
			inodes[g.Ino()], dirs[[2]byte(g[:])] = true, true
		}
	}
	if len(inodes) != 2*each || len(dirs) < 4 || len(dirs) > 16 {
		t.Errorf("%d GFIDs have %d inode numbers and %d directories", 2*each, len(inodes), len(dirs))
	}
}
