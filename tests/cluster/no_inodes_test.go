package cluster

import (
	"fmt"
	"os"
	"testing"
	"time"
)

// TestNoInodes: the bricks have space, but hardly any inodes. Each file that a program has made is there.
func TestNoInodes(t *testing.T) {
	c := start(t, replica3)
	m := c.mount("")
	for _, d := range c.disks {
		c.Sh("xfs_growfs -m 1 %s; mkdir %[1]s/o; cd %[1]s/o; n=$(stat -f -c %%d .); seq $((n-200)) | xargs touch", d)
	}
	made := 0
	for ; made < 2000 && os.WriteFile(m.path(fmt.Sprint("f", made)), []byte("data"), 0o644) == nil; made++ {
		time.Sleep(time.Millisecond)
	}
	if names, err := os.ReadDir(m.dir); len(names) < made {
		t.Errorf("%d files were written and closed without an error, %d are there: %v", made, len(names), err)
	}
}

// TestOneSetWithoutInodes: names that hash to it go to the others, in old directories and in new ones.
func TestOneSetWithoutInodes(t *testing.T) {
	t.Parallel()
	c := start(t, layout{words: "replica 2", bricks: 4, set: 2})
	m := c.mount("")
	c.Sh("cd %s && mkdir old && cd old && seq 10 | xargs touch", m.dir)
	m.umount()
	for _, d := range c.disks[2:] {
		c.Sh("xfs_growfs -m 1 %s; mkdir %[1]s/o; cd %[1]s/o; "+
			"seq $(stat -f -c %%d .) | xargs touch 2>/dev/null; true", d)
	}
	c.Sh("cd %s && for i in $(seq 20); do touch old/f$i && mkdir old/d$i && touch old/d$i/f || exit; done",
		c.mount("").dir)
	c.Sh("test $(find %s/old -type f -size 0 | wc -l) = 50", c.mount("").dir)
}
