package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

func (c *cluster) quota(words string) string {
	c.T.Helper()
	return c.Must(append([]string{"volume", "quota", c.vol}, strings.Fields(words)...)...)
}

// awaitQuotaCounts waits until quota list agrees with a walk through the mount, for so many limits.
func (c *cluster) awaitQuotaCounts(m *mounted, limits int) {
	c.T.Helper()
	c.WaitFor(3*time.Minute, func() error {
		var answer struct{ Result mgmt.Quotas }
		out := c.quota("list --json")
		if json.Unmarshal([]byte(out), &answer) != nil || len(answer.Result.Limits) != limits { // or it has warnings
			return errors.New(out)
		}
		for _, q := range answer.Result.Limits {
			want, err := walkUsage(m.path(q.Path))
			if err != nil || want != [3]int64{q.Bytes.Used, q.Inodes.Used, q.Dirs} {
				time.Sleep(500 * time.Millisecond)
				return fmt.Errorf("listed %+v, but a walk finds %v, %v", q, want, err)
			}
		}
		return nil
	})
}

// A file keeps counting when it has only a name left that its bricks had no room to record. On ext4 that happens soon.
func TestQuotaOutlastsManyLinks(t *testing.T) {
	t.Parallel()
	c := start(t, layout{words: "replica 2 arbiter 1", bricks: 3, set: 3, data: arbiter.data, before: func(c *cluster) {
		for _, disk := range c.disks {
			c.Sh("umount %s && truncate -s 200M %[1]s.img && mkfs.ext4 -q -b 4096 %[1]s.img && "+
				"mount -o loop %[1]s.img %[1]s", disk)
		}
	}})
	m := c.mount("")
	c.Sh("mkdir %s", m.path("d"))
	c.quota("enable")
	c.quota("limit-usage /d 1MB")
	c.Sh(`set -e; cd %s; long=$(printf %%0240d 0); touch f; for i in $(seq 30); do ln f $long$i; done
		mv ${long}30 ${long}last; rm f $long? $long??; sync -f .`, m.path("d"))
	out, err := gofsd.Shell(time.Minute, "cd %s; head -c 8M /dev/zero 2>&1 >$(echo *last)", c.mount("").path("d"))
	if err == nil || !strings.Contains(out, "quota exceeded") {
		t.Errorf("writing 8 MiB under a limit of 1 MiB: %v: %s", err, out)
	}
	c.awaitQuotaCounts(m, 1)
}

// The mount is frozen while quotas are enabled, and finds no daemon afterwards.
func TestQuotaWithoutDaemon(t *testing.T) {
	t.Parallel()
	c := start(t, plain3)
	m := c.mount("")
	c.Sh("mkdir %s && sync -f %[1]s", m.path("d"))
	c.pidSignal(m.pid, syscall.SIGSTOP)
	c.quota("enable")
	c.quota("limit-usage /d 1MB")
	c.KillDaemon()
	c.pidSignal(m.pid, syscall.SIGCONT)
	defer c.Start()
	c.WaitFor(30*time.Second, func() error {
		out, err := gofsd.Shell(time.Minute, "cd %s; rm -f f; truncate -s 2M f 2>&1", m.path("d"))
		if err == nil || !strings.Contains(out, "quota exceeded") {
			return fmt.Errorf("a file of 2 MiB under a limit of 1 MiB: %v: %s", err, out)
		}
		return nil
	})
}

// walkUsage returns the bytes, inodes and directories of a tree.
func walkUsage(dir string) (u [3]int64, err error) {
	seen := map[uint64]bool{}
	err = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err != nil || seen[info.Sys().(*syscall.Stat_t).Ino] {
			return err
		}
		seen[info.Sys().(*syscall.Stat_t).Ino] = true
		if u[1]++; info.IsDir() {
			u[2]++
		} else if info.Mode().IsRegular() {
			u[0] += (info.Size() + 4095) / 4096 * 4096
		}
		return nil
	})
	return u, err
}

// fillQuota writes to a new file until EDQUOT, and checks that exactly the acknowledged writes were kept.
func fillQuota(t *testing.T, path string) (written int64) {
	f, err := os.Create(path)
	for chunk := make([]byte, 64<<10); err == nil && written < 100<<20; {
		var n int
		n, err = f.Write(chunk)
		written += int64(n)
	}
	if !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("%s after %d bytes: %v", path, written, err)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		t.Errorf("an acknowledged write has failed: %v", err)
	}
	if info, err := os.Stat(path); err != nil || info.Size() != written {
		t.Errorf("%s should have %d bytes: %+v, %v", path, written, info, err)
	}
	return written
}

// eachQuotaLayout runs a test on every kind of volume, or outside test-all only on the usual ones.
func eachQuotaLayout(t *testing.T, test func(*testing.T, layout), usual ...string) {
	t.Parallel()
	for name, lay := range map[string]layout{"arbiter": arbiter, "dispersed": dispersed3, "sharded": sharded(plain3),
		"sharded-arbiter": sharded(arbiter), "distributed": plain3, "subtrees": together(plain3),
		"dispersed-3+2": {words: "disperse 5 redundancy 2", bricks: 5, set: 5, redundancy: 2}} {
		t.Run(name, func(t *testing.T) {
			if !slices.Contains(usual, name) {
				tier.All(t)
			}
			t.Parallel()
			test(t, lay)
		})
	}
}

func TestQuotaLimits(t *testing.T) {
	eachQuotaLayout(t, func(t *testing.T, lay layout) {
		lay.heals = true
		c := start(t, lay)
		m := c.mount("outage-timeout=120")
		run := func(script string) {
			t.Helper()
			c.Sh(`set -e; cd %s; refused() { "$@" 2>&1 | grep -q "quota exceeded"; }; set -x; %s`, m.dir, script)
		}
		fill := func(name string, want int64) {
			t.Helper()
			if got := fillQuota(t, m.path(name)); got != want {
				t.Fatalf("%s took %d bytes instead of %d", name, got, want)
			}
		}
		run("mkdir -p d/inner free/tree; head -c 1M /dev/zero >d/old; truncate -s 5M free/tree/f")
		c.quota("enable")
		c.quota("limit-usage /d 12MB")
		c.quota("limit-usage /d/inner 2MB")
		c.quota("limit-objects /d/inner 4")
		c.WaitFor(time.Minute, func() error { // until the mount has its new graph
			_, err := gofsd.Shell(time.Minute, `df -m --output=size,used,avail %s/d | grep -E '12 +1 +11'`, m.dir)
			return err
		})
		fill("d/inner/f", 2<<20)
		fill("d/f", 9<<20)
		c.awaitQuotaCounts(m, 2)
		run(`dd if=/dev/urandom of=d/f bs=64k count=1 seek=80 conv=notrunc,fsync
			refused truncate -s 20M d/f; refused fallocate -l 20M d/f; refused mv free/tree d; refused ln free/tree/f d/l
			ln d/f d/same; mkdir d/inner/a; touch d/inner/b; refused mkdir d/inner/c; refused ln -s x d/inner/c`)
		run(`cmp -n 1M d/old /dev/zero
			refused dd if=/dev/urandom bs=80k count=1 seek=12 conv=notrunc of=d/old; cmp -n 1M d/old /dev/zero`)
		c.WaitFor(time.Minute, c.unclean) // the bricks have seen no refusal, and a stale one would still count d/f
		fill("d/f", 9<<20)
		run("rm d/f d/same; mv free/tree d")
		run(`exec 3>d/deleted; rm d/deleted; head -c 3M /dev/zero >&3; sync -f .; refused truncate -s 2M d/tree/g`)
		fill("d/tree/g", 4<<20)
		run(`refused setfattr -n user.a -v $(printf %02000d) d/old; setfattr -n user.a -v small d/old`)
		run("mv d/inner free; echo more >>d/old; refused truncate -s 3M free/inner/f")
		c.awaitQuotaCounts(m, 2)

		if out := c.quota("limit-usage /d 1MB"); !strings.Contains(out, "already uses") {
			t.Errorf("a limit below the usage: %s", out)
		}
		run("refused truncate -s 2M d/old; rm d/tree/g")
		c.quota("remove /d")
		run("truncate -s 1G d/old")
	}, "arbiter", "dispersed", "sharded")
}

// Eight writers on three mounts and three subvolumes together get exactly the limit.
func TestQuotaIsShared(t *testing.T) {
	t.Parallel()
	c := start(t, tier.Size(plain3, layout{words: "replica 2", bricks: 6, set: 2}))
	c.quota("enable")
	c.quota("limit-usage / 24MB")
	mounts := []*mounted{c.mount("outage-timeout=120"), c.mount("outage-timeout=120"), c.mount("outage-timeout=120")}
	var total atomic.Int64
	var writers sync.WaitGroup
	for i := range 8 {
		writers.Go(func() { total.Add(fillQuota(t, mounts[i%3].path(fmt.Sprint("f", i)))) })
	}
	if writers.Wait(); total.Load() != 24<<20 {
		t.Errorf("they wrote %d bytes", total.Load())
	}
}

// shuffleTree makes a random change below top. Many fail, for lack of a name or of quota.
func shuffleTree(top string) {
	dir := func() string {
		return filepath.Join(top, []string{"a", "a/inner", "b", "free"}[rand.N(4)],
			[]string{"", "", "x", "x/x"}[rand.N(4)])
	}
	file := func() string { return fmt.Sprint(dir(), "/f", rand.N(5)) }
	switch rand.N(12) {
	case 0:
		os.Mkdir(dir()+"/x", 0o755)
	case 1:
		syscall.Rename(dir()+"/x", dir()+"/x")
	case 2:
		os.Remove(file())
		os.Remove(dir() + "/x")
	case 3, 4:
		os.Rename(file(), file())
	case 5:
		os.Link(file(), file())
	case 6:
		os.Truncate(file(), rand.N[int64](1<<20))
	case 7:
		if f, err := os.OpenFile(file(), os.O_WRONLY, 0); err == nil {
			f.WriteAt([]byte("end"), rand.N[int64](6<<20))
			f.Close()
		}
	case 8:
		os.Symlink("/nowhere/at/all", file())
	default:
		os.WriteFile(file(), make([]byte, rand.N(20000)), 0o644)
	}
}

// After random changes, crashes, healing and a rebalance, quota list equals a fresh count.
func TestQuotaCounts(t *testing.T) {
	eachQuotaLayout(t, func(t *testing.T, lay layout) {
		lay.heals, lay.options = true, append(lay.options, "cluster.heal-timeout", "5")
		c := start(t, lay)
		c.quota("enable")
		m := c.mount("outage-timeout=120")
		c.Sh("cd %s && mkdir -p a/inner b free", m.dir)
		for _, limit := range []string{"/ 1TB", "/a 1GB", "/a/inner 1GB", "/b 8MB"} {
			c.quota("limit-usage " + limit)
		}
		during := func(fault func()) {
			var changes sync.WaitGroup
			defer changes.Wait()
			for range 2 {
				changes.Go(func() {
					for range tier.Size(100, 150) {
						shuffleTree(m.dir)
					}
				})
			}
			fault()
		}
		during(func() { c.quota("recount") })
		c.awaitQuotaCounts(m, 4)
		during(func() { c.kill(0); c.waitOnline() })
		during(func() { gofsd.Kill(m.pid) })
		c.WaitFor(time.Minute, m.findPid)
		c.awaitQuotaCounts(m, 4)

		for i := range lay.set {
			c.addDisk(lay.bricks+i, "2G")
		}
		c.Must(slices.Concat([]string{"volume", "add-brick", "v"}, c.brickNames()[lay.bricks:], []string{"force"})...)
		c.WaitFor(time.Minute, func() error {
			_, err := c.Try("volume", "rebalance", "v", "start", "force")
			return err
		})
		during(func() {})
		c.WaitFor(3*time.Minute, func() error { return ended(c.Must("volume", "rebalance", "v", "status")) })
		c.awaitQuotaCounts(m, 4)
		c.quota("recount")
		c.awaitQuotaCounts(m, 4)
	}, "arbiter")
}
