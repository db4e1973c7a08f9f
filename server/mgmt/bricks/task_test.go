package bricks

import (
	"fmt"
	"os"
	"testing"

	"github.com/gofs/gofs/server/mgmt/store"
)

func TestCountFilesCountsOnlyHandles(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"00/00/a", "00/ff/b", "ff/00/c", "indices/xattrop/d"} {
		if err := os.MkdirAll(fmt.Sprint(dir, "/.glusterfs/", name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if n := CountFiles(store.Brick{Path: dir}); n != 3 {
		t.Errorf("%d files", n)
	}
}
