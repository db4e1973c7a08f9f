package cluster

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/slowdisk"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

// A syncedWork is something that a program does again and again to a file of 64 KiB, and that ends with a sync.
type syncedWork struct {
	name  string
	flags int
	do    func(f *os.File) error
}

func overwrite(f *os.File) error {
	_, err := f.WriteAt(make([]byte, 4096), 8192)
	return err
}

func fdatasync(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }

func syncDirOf(f *os.File) error {
	dir, err := os.Open(filepath.Dir(f.Name()))
	if err != nil {
		return err
	}
	return cmp.Or(dir.Sync(), dir.Close())
}

// commit makes the calls of a commit of SQLite with a rollback journal.
func commit(db *os.File) error {
	journal, err := os.Create(db.Name() + "-journal")
	if err != nil {
		return err
	}
	return cmp.Or(overwrite(journal), fdatasync(journal), syncDirOf(journal), overwrite(journal), fdatasync(journal),
		overwrite(db), fdatasync(db), journal.Close(), os.Remove(journal.Name()))
}

func syncedWorks() []syncedWork {
	return []syncedWork{
		{"fdatasync", 0, func(f *os.File) error { return cmp.Or(overwrite(f), fdatasync(f)) }},
		{"O_DSYNC", syscall.O_DSYNC, overwrite},
		{"fsync", 0, func(f *os.File) error { return cmp.Or(overwrite(f), f.Sync()) }},
		{"O_SYNC", syscall.O_SYNC, overwrite},
		{"O_DSYNC and O_APPEND", syscall.O_DSYNC | syscall.O_APPEND, func(f *os.File) error {
			_, err := f.Write(make([]byte, 100))
			return err
		}},
		{"a commit", 0, commit},
	}
}

// flushes does some work n times in a directory, and returns how many flushes each of the disks has got meanwhile.
func (w syncedWork) flushes(t *testing.T, n int, dir string, disks ...string) (counts []int) {
	t.Helper()
	if err := writeSynced(dir+"/"+w.name, make([]byte, 64<<10)); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(dir+"/"+w.name, os.O_WRONLY|w.flags, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, disk := range disks {
		counts = append(counts, -slowdisk.Flushes(t, disk))
	}
	for range n {
		if err := w.do(f); err != nil {
			t.Fatal(err)
		}
	}
	for i, disk := range disks {
		counts[i] += slowdisk.Flushes(t, disk)
	}
	return counts
}

// TestFlushesPerSync: a sync costs each data brick the flushes that it costs on the bare filesystem, and the arbiter
// none. The margin is for what happens each second, such as the release of leases, and so grows on a busy machine.
//
// Locally, an fsync needs its second flush only if the inode's times have changed. Older kernels count those in ticks,
// which are longer than a sync of these disks. So two are allowed where the times count.
func TestFlushesPerSync(t *testing.T) {
	const n = 200
	for name, options := range map[string][]string{"plain": nil, "sharded": {"features.shard", "on"}} {
		t.Run(name, func(t *testing.T) {
			if options != nil {
				tier.All(t)
			}
			t.Parallel()
			lay := arbiter
			lay.options = options
			c := start(t, lay)
			c.awaitCopies("")
			m := c.mount("")
			for _, w := range syncedWorks() {
				local := w.flushes(t, n, c.disks[0], c.disks[0])[0]
				if w.name == "fsync" || w.name == "O_SYNC" {
					local = max(local, 2*n)
				}
				began := time.Now()
				got := w.flushes(t, n, m.dir, c.disks...)
				took := time.Since(began)
				t.Logf("%s: %d times take %d flushes locally, and %d on the bricks, in %v", w.name, n, local, got, took)
				margin := n/2 + int(5*took.Seconds())
				if max(got[0], got[1]) > local+margin || min(got[0], got[1]) < n || got[2] > margin {
					t.Errorf("%s takes too many flushes, or none", w.name)
				}
			}
		})
	}
}

// The kernel asks for no fsync after copy_file_range and fallocate, whatever the file was opened with.
func TestCopyToSyncedFile(t *testing.T) {
	t.Parallel()
	for name, work := range map[string]struct{ command, check string }{
		"copy":     {"copy_range from", "cmp from to"},
		"allocate": {"falloc 0 1m", "test $(stat -c %s to) = 1048576"},
	} {
		t.Run(name, func(t *testing.T) { // each has its own blackout, since one's sync would commit the other's too
			c := start(t, arbiter)
			m := c.mountForBlackout()
			c.Sh("cd %s && head -c 1M /dev/urandom >from && touch to && sync -f . && xfs_io -s -c '%s' to", m.dir,
				work.command)
			defer c.cutPower([]*mounted{m}, 0)()
			c.Sh("cd %s && %s", c.bricks[0], work.check)
		})
	}
}

// TestArbiterLosesSyncedNames: the arbiter has no part in the fsync of a directory. The names survive a blackout all
// the same, and it gets them back.
func TestArbiterLosesSyncedNames(t *testing.T) {
	t.Parallel()
	lay := arbiter
	lay.heals = true
	c := start(t, lay)
	m := c.mountForBlackout()
	c.Sh("cd %s && mkdir d && echo old >d/removed && echo synced >d/moved && sync -f .", m.dir)
	c.WaitFor(20*time.Second, func() error { // for the mount to find the set clean
		before := slowdisk.Flushes(t, c.disks[2])
		if c.Sh("cd %s && touch d/probe && rm d/probe && sync d", m.dir); slowdisk.Flushes(t, c.disks[2]) != before {
			return errors.New("the arbiter syncs")
		}
		return nil
	})
	c.Sh("cd %s && rm d/removed && mv d/moved d/new && sync d", m.dir)
	c.cutPower([]*mounted{m}, 0, 1, 2)()
	c.waitOnline()
	m = c.mount("")
	c.WaitFor(30*time.Second, func() error {
		c.Try("volume", "heal", c.vol)
		return c.unclean()
	})
	if got := c.Sh("cd %s/d && echo * $(cat new)", m.dir); strings.TrimSpace(got) != "new synced" {
		t.Errorf("the directory and its file have %q", got)
	}
}

// TestTimesAfterFdatasync: fdatasync leaves the times in a brick's memory. A brick that loses them is healed.
func TestTimesAfterFdatasync(t *testing.T) {
	t.Parallel()
	lay := replica3
	lay.heals = true
	c := start(t, lay)
	m := c.mount("")
	syncedWorks()[0].flushes(t, 20, m.dir)
	c.kill(0)
	c.waitOnline()
	m.remount()
	c.WaitFor(30*time.Second, func() error {
		c.Try("volume", "heal", c.vol)
		return c.unclean()
	})
	var times [3][64]byte
	for i, brick := range c.bricks {
		if _, err := syscall.Getxattr(brick+"/fdatasync", fop.TimesXattr, times[i][:]); err != nil {
			t.Fatal(err)
		}
	}
	if times[0] != times[1] || times[1] != times[2] {
		t.Errorf("the copies have the times %x", times)
	}
}
