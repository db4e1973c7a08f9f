package cluster

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/tier"
)

// takeAllSpace allocates all the space that is left below dir.
func takeAllSpace(dir string) {
	for i := range 6 { // so that every set gets a file
		f, err := os.Create(fmt.Sprint(dir, "/", i))
		if err != nil {
			continue
		}
		for off, n := int64(0), int64(1<<30); n >= 4096; n /= 2 {
			if syscall.Fallocate(int(f.Fd()), 0, off, n) == nil {
				off += n
			}
		}
		f.Close()
	}
}

// TestBufferedChangesHaveSpace: a client with full write-back creates files and directories while somebody else takes
// all the space or all the inodes. Each file is whole, or its writer was told.
func TestBufferedChangesHaveSpace(t *testing.T) {
	byClient := func(_ *cluster, other *mounted) { takeAllSpace(other.path("hog")) }
	fewInodes := arbiter
	fewInodes.before = func(c *cluster) {
		for _, disk := range c.disks[:2] {
			c.Sh("img=$(losetup -nO BACK-FILE $(findmnt -no SOURCE %s)) && umount %[1]s && rm $img && "+
				"truncate -s 1G $img && mkfs.ext4 -q -N 7000 $img && mount -o loop $img %[1]s", disk)
		}
	}
	for _, k := range []struct {
		name    string
		lay     layout
		exhaust func(c *cluster, other *mounted)
	}{
		{"another client", arbiter, byClient},
		{"two sets", twoArbiters, byClient},
		{"subtrees", together(twoArbiters), byClient},
		{"a local process", arbiter, func(c *cluster, _ *mounted) {
			takeAllSpace(c.disks[0])
			takeAllSpace(c.disks[1])
		}},
		{"inodes", fewInodes, func(_ *cluster, other *mounted) {
			for i := 0; os.Mkdir(other.path(fmt.Sprint("hog/", i)), 0o755) == nil; i++ {
			}
		}},
	} {
		t.Run(k.name, func(t *testing.T) {
			if k.name != "another client" {
				tier.All(t)
			}
			t.Parallel()
			c := start(t, k.lay)
			m, other, data := c.mount(""), c.mount(""), rubbish(1, 60_000)
			c.Sh("mkdir %s/d %s/hog", m.dir, other.dir)
			var hog sync.WaitGroup
			var written []string
			var err error
			for i := 0; err == nil && i < 10_000; i++ {
				if i == 100 {
					hog.Go(func() { k.exhaust(c, other) })
				}
				dir := m.path(fmt.Sprint("d/", i/20))
				path := fmt.Sprint(dir, "/", i)
				if i%20 == 0 {
					err = os.Mkdir(dir, 0o755)
				} else if err = os.WriteFile(path, data, 0o644); err == nil {
					written = append(written, path)
				}
			}
			if hog.Wait(); !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("after %d files: %v, want ENOSPC", len(written), err)
			}
			m.remount()
			for _, path := range written {
				sameContent(t, path, data)
			}
		})
	}
}
