package bricks

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/gofs/gofs/server/mgmt/store"
)

func TestEstimateCountsOnlyTheBrick(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"00/00/a", "00/ff/b", "ff/00/c", "indices/xattrop/d"} {
		file := filepath.Join(dir, ".glusterfs", name)
		err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("12345"), 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}
	v := &store.Volume{Replica: 1, Bricks: []store.Brick{{Path: dir}}}
	if files, bytes := Estimate(v, v.Bricks[0]); files != 3 || bytes != 15 {
		t.Errorf("%d files with %d bytes", files, bytes)
	}
}
