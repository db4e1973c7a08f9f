package cluster

import (
	"fmt"
	"os"
	"testing"
	"time"
)

// TestNoInodes: the bricks have room, but hardly any inodes. Each file that a program has made is there.
func TestNoInodes(t *testing.T) {
	c := start(t, replica3)
	m := c.mount("")
	for _, d := range c.disks {
		c.sh("xfs_growfs -m 1 %s; mkdir %[1]s/o; cd %[1]s/o; n=$(stat -f -c %%d .); seq $((n-200)) | xargs touch", d)
	}
	made := 0
	for ; made < 2000 && os.WriteFile(m.path(fmt.Sprint("f", made)), []byte("data"), 0o644) == nil; made++ {
		time.Sleep(time.Millisecond)
	}
	if names, err := os.ReadDir(m.dir); len(names) < made {
		t.Errorf("%d files were written and closed without an error, %d are there: %v", made, len(names), err)
	}
}
