package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// A rotting is a volume with checksums, whose bricks a test corrupts. The heal daemon is off at first.
type rotting struct{ *twinned }

func startRotting(t *testing.T, lay layout, script string) rotting {
	c := rotting{startTwinned(t, lay)}
	c.waitOnline()
	c.Must("volume", "set", "v", "features.bitrot", "off")
	c.WaitFor(time.Minute, func() error { // until the bricks have applied it
		_, err := gofsd.Shell(time.Minute, "! ls %s/d*/b/.glusterfs/unlink/gofs-checksums", c.Dir)
		return err
	})
	c.both("cp $R older") // it gets its checksums from the first scrub
	c.Must("volume", "bitrot", "v", "enable")
	c.both(script)
	c.awaitScrub()
	c.WaitFor(2*time.Minute, c.unclean)
	if lay.set > 1 {
		c.Must("volume", "heal", "v", "disable")
	}
	return c
}

// rot returns the status, and the sum of what the bricks report.
func (c rotting) rot() (status mgmt.BitrotStatus, sum mgmt.Rot) {
	text := c.Must("volume", "bitrot", "v", "scrub", "status", "--json")
	if err := json.Unmarshal([]byte(text), &struct{ Result any }{&status}); err != nil {
		c.T.Fatal(err)
	}
	for _, b := range status.Nodes[0].Bricks {
		sum.Off = sum.Off || b.Error != ""
		sum.Corrupt, sum.Lost, sum.FoundBlocks = sum.Corrupt+b.Corrupt, sum.Lost+b.Lost, sum.FoundBlocks+b.FoundBlocks
	}
	return status, sum
}

func (c rotting) awaitScrub() {
	c.T.Helper()
	c.WaitFor(3*time.Minute, func() error {
		time.Sleep(300 * time.Millisecond)
		if s, _ := c.rot(); s.Scrub == nil || s.Scrub.State != mgmt.JobCompleted || s.Scrub.Total.Skipped > 0 {
			return fmt.Errorf("the scrub is %+v", s.Scrub)
		}
		return nil
	})
}

func (c rotting) scrub() {
	c.T.Helper()
	c.Must("volume", "bitrot", "v", "scrub", "ondemand")
	c.awaitScrub()
}

// awaitRepairs waits until nothing is corrupt but so many copies that are lost.
func (c rotting) awaitRepairs(lost int) {
	c.T.Helper()
	c.WaitFor(3*time.Minute, func() error {
		time.Sleep(300 * time.Millisecond)
		if s, sum := c.rot(); sum.Off || sum.Corrupt != lost || sum.Lost != lost {
			return fmt.Errorf("the bricks report %+v", s.Nodes)
		}
		return nil
	})
}

// flip inverts a byte of a file on a brick.
func (c rotting) flip(brick int, name string, off int) {
	c.T.Helper()
	f, err := os.OpenFile(filepath.Join(c.bricks[brick], name), os.O_RDWR, 0)
	b := []byte{0}
	_, unread := f.ReadAt(b, int64(off))
	_, unwritten := f.WriteAt([]byte{^b[0]}, int64(off))
	if err := errors.Join(err, unread, unwritten, f.Close()); err != nil {
		c.T.Fatal(err)
	}
}

// flipMany corrupts so many bytes at random, and each block on at most spare of the first copies bricks. It returns a
// check that the bricks have their old bytes again.
func (c rotting) flipMany(flips, copies, spare int, names ...string) (restored func()) {
	type place struct {
		name  string
		block int
	}
	before, r := map[string][]byte{}, rand.New(rand.NewPCG(59, 3))
	var places []place
	for _, name := range names {
		for _, brick := range c.bricks[:copies] {
			before[brick+"/"+name], _ = os.ReadFile(brick + "/" + name)
		}
		for block := range (len(before[c.bricks[0]+"/"+name]) + 4095) / 4096 {
			places = append(places, place{name, block})
		}
	}
	for _, k := range append([]int{-1}, r.Perm(len(places)-1)...) { // always the first
		p := places[k+1]
		for _, brick := range r.Perm(copies)[:min(1+r.IntN(spare), flips)] {
			c.flip(brick, p.name, p.block*4096+r.IntN(min(4096, len(before[c.bricks[0]+"/"+p.name])-p.block*4096)))
			flips--
		}
	}
	if flips > 0 {
		c.T.Fatalf("the files are too small for %d more flips", flips)
	}
	return func() {
		for path, want := range before {
			if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
				c.T.Errorf("%s has not been repaired: %v", path, err)
			}
		}
	}
}

func (c rotting) compare() {
	c.T.Helper()
	c.m.remount()
	c.Sh("diff -r %s/twin %s", c.Dir, c.m.dir)
}

// No wrong byte reaches a program even though every copy is corrupt in many places, and one scrub repairs them all.
func TestThousandFlippedBytes(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, lay layout, copies, spare int) {
		c := startRotting(t, lay, "echo small >small; head -c 50000 $R >medium; cat $R $R $R >large")
		restored := c.flipMany(1000, copies, spare, "small", "medium", "large", "older")
		c.compare()
		c.both("cp older copied") // by copy_file_range
		c.Must("volume", "heal", "v", "enable")
		c.scrub()
		c.awaitRepairs(0)
		restored()
		if _, sum := c.rot(); sum.FoundBlocks != 1000 {
			t.Errorf("%d blocks were reported as corrupt", sum.FoundBlocks)
		}
		c.WaitFor(2*time.Minute, c.unclean)
		c.compare()
	}
	t.Run("arbiter", func(t *testing.T) { test(t, arbiter, 2, 1) })
	t.Run("replica 3", func(t *testing.T) { tier.All(t); test(t, replica3, 3, 2) })
	t.Run("4+2", func(t *testing.T) { test(t, dispersed6, 6, 2) })
}

// Writes into corrupt blocks are kept. Where the redundancy is exceeded, only that block fails, and doctor names it.
func TestRotBeyondRedundancy(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, lay layout, copies int) {
		c := startRotting(t, lay, "mkdir d; cp $R d/lost")
		for brick := range copies {
			c.flip(brick, "d/lost", brick)
		}
		if copies > 1 {
			c.flip(0, "older", 3000)
			c.flip(1, "older", 700000)
			c.both("echo new | dd of=older conv=notrunc")
			c.compareFile("older", 0)
			c.Must("volume", "heal", "v", "enable")
		}
		c.scrub()
		c.awaitRepairs(copies)
		c.compareFile("older", 0)
		c.compareFile("d/lost", 8192)
		if _, err := readAll(c.m.path("d/lost")); !errors.Is(err, syscall.EIO) {
			t.Errorf("reading the lost block: %v", err)
		}
		c.WaitFor(time.Minute, func() error {
			if out, _ := c.Try("doctor"); !strings.Contains(out, `"/d/lost"`) {
				return errors.New(out)
			}
			return nil
		})
		c.both("cat $R >d/lost")
		c.awaitRepairs(0)
		c.WaitFor(2*time.Minute, c.unclean)
		if c.compare(); copies > 1 {
			c.compareWithout(1)
		}
	}
	t.Run("2+1", func(t *testing.T) { test(t, dispersed3, 2) })
	t.Run("arbiter", func(t *testing.T) { tier.All(t); test(t, arbiter, 2) })
	t.Run("one copy", func(t *testing.T) { tier.All(t); test(t, layout{bricks: 1, set: 1}, 1) })
}

// replace gives a brick a new, empty directory.
func (c rotting) replace(brick int) error { return c.rebuild(brick, c.bricks[brick]+"new") }

// awaitDoctor waits until the output of gofs doctor matches a regular expression.
func (c rotting) awaitDoctor(pattern string) {
	c.T.Helper()
	c.WaitFor(2*time.Minute, func() error {
		time.Sleep(300 * time.Millisecond)
		if out, _ := c.Try("doctor"); !regexp.MustCompile(pattern).MatchString(out) {
			return errors.New(out)
		}
		return nil
	})
}

// A block that no surviving brick can supply is listed as lost on the new brick too, and the rest is rebuilt.
func TestRebuildPassesLostBlock(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, lay layout) {
		c := startRotting(t, lay, "cat $R $R $R >large; head -c 10001 $R >small")
		c.flip(0, "large", 100)
		c.flip(0, "small", map[bool]int{true: 5000, false: 10000}[lay.redundancy > 0]) // in the last block
		if err := c.replace(1); err != nil {
			t.Fatal(err)
		}
		c.Must("volume", "heal", "v", "enable")
		c.WaitFor(time.Minute, c.unclean)
		c.awaitDoctor(`CRITICAL: .*"/large"`)
		c.m.remount()
		release := c.hold(0)
		c.Sh("cmp -i 8192 %s/twin/large %s", c.Dir, c.m.path("large"))
		c.Sh("dd if=%s iflag=direct bs=8k count=1 | cmp -n 8192 %s/twin/small", c.m.path("small"), c.Dir)
		release()
		c.waitOnline()
		c.awaitRepairs(4)
		for _, name := range []string{"large", "small"} {
			if _, err := readAll(c.m.path(name)); !errors.Is(err, syscall.EIO) {
				t.Errorf("reading the lost block of %s: %v", name, err)
			}
		}
	}
	t.Run("arbiter", func(t *testing.T) { test(t, arbiter) })
	t.Run("2+1", func(t *testing.T) { test(t, dispersed3) })
}

// A brick stays until it has repaired what the others are known to need from it.
func TestLastIntactCopyIsNotReplaced(t *testing.T) {
	t.Parallel()
	c := startRotting(t, arbiter, "cp $R large")
	c.flip(0, "large", 100)
	c.Must("volume", "bitrot", "v", "scrub", "ondemand")
	c.WaitFor(time.Minute, func() error {
		if s, sum := c.rot(); sum.Corrupt != 1 {
			return fmt.Errorf("the bricks report %+v", s.Nodes)
		}
		return nil
	})
	if err := c.replace(1); err == nil || !strings.Contains(err.Error(), "corrupt blocks") {
		t.Errorf("replacing the brick with the intact copy: %v", err)
	}
}

// Without checksums, nothing says which of K+1 fragments is the corrupt one. The file is then neither served nor
// rebuilt, and no further brick may be given up, until somebody has decided.
func TestContradictingFragments(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, lay layout, notice func(rotting)) {
		lay.options = []string{"features.bitrot", "off"}
		c := rotting{startTwinned(t, lay)}
		c.both("cp $R large; head -c 3000 $R >small")
		c.WaitFor(time.Minute, c.unclean)
		c.flip(0, "large", 100)
		c.flip(0, "small", 100)
		notice(c)
		c.awaitDoctor(`CRITICAL: .* 2 entries in split-brain.*"/large"`)
		c.m.remount()
		for _, name := range []string{"large", "small"} {
			if _, err := readAll(c.m.path(name)); !errors.Is(err, syscall.EIO) {
				t.Errorf("reading %s: %v, want EIO", name, err)
			}
		}
		if err := c.replace(2); err == nil || !strings.Contains(err.Error(), "only good copy") {
			t.Errorf("replacing another brick: %v", err)
		}
		c.both("cp $R large")
		c.WaitFor(time.Minute, func() error {
			_, err := c.Try("volume", "heal", "v", "split-brain", "latest-mtime", "/small")
			return err
		})
		c.Sh("ls %s/d*/b*/.glusterfs/gofs-evidence/* && cat %s", c.Dir, c.m.path("small"))
		c.Must("volume", "heal", "v")
		c.WaitFor(2*time.Minute, c.unclean)
		c.compareFile("large", 0)
	}
	t.Run("2+1, full heal", func(t *testing.T) {
		test(t, dispersed3, func(c rotting) {
			c.Must("volume", "heal", "v", "enable")
			c.Must("volume", "heal", "v", "full")
		})
	})
	t.Run("4+2, rebuild", func(t *testing.T) {
		test(t, dispersed6, func(c rotting) {
			if err := c.replace(1); err != nil {
				t.Fatal(err)
			}
			c.Must("volume", "heal", "v", "enable")
		})
	})
}

// Without checksums a snapshot cannot be repaired, so it is read from the bricks whose copies were not outvoted.
func TestSnapshotOfOutvotedCopies(t *testing.T) {
	t.Parallel()
	lay := replica3
	lay.options = []string{"features.bitrot", "off"}
	h := startHistory(t, lay)
	c := rotting{h.twinned}
	c.both("for i in 0 1 2 3 4 5 6 7 8; do echo good >f$i; done; sync -f .")
	c.WaitFor(time.Minute, c.unclean)
	h.run("snapshot create s v no-timestamp")
	for i := range 9 {
		c.flip(i%3, fmt.Sprint("f", i), 0)
	}
	h.run("volume heal v enable")
	c.WaitFor(2*time.Minute, func() error {
		_, err := gofsd.Shell(time.Minute, "for f in %s/d*/b/f?; do grep good $f || exit; done", c.Dir)
		if err != nil {
			c.Try("volume", "heal", "v", "full") // refused until the heal daemon has connected
			time.Sleep(time.Second)
		}
		return err
	})
	h.Sh("for f in %s/f?; do grep good $f || exit; done", h.mountOther("snaps/s/v").dir)
}

// A scrub finds rot in versions that only a snapshot has, and they are repaired in place.
func TestOldVersionsAreScrubbed(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, lay layout, copies int) {
		c := startRotting(t, lay, "cp $R deleted; head -c 9000 $R >small")
		c.Must("snapshot", "create", "s", "v")
		c.both("rm deleted; echo new >small; sync -f .")
		c.WaitFor(time.Minute, c.unclean) // until then, fragments have the change only in their logs
		saved := strings.Fields(c.Sh("cd %s; ls .glusterfs/gofs-snapshots/*/data/*", c.bricks[0]))
		for i, name := range saved {
			c.Sh("cp %s/%s %s/saved%d", c.bricks[i%copies], name, c.Dir, i)
			c.flip(i%copies, name, 4100)
		}
		c.scrub()
		c.awaitDoctor(`(?s)/deleted.*/small|/small.*/deleted`)
		c.Must("volume", "heal", "v", "enable")
		for i, name := range saved {
			c.WaitFor(2*time.Minute, func() error {
				_, err := gofsd.Shell(time.Minute, "cmp %s/%s %s/saved%d", c.bricks[i%copies], name, c.Dir, i)
				return err
			})
		}
		c.awaitDoctor("which were repaired")
	}
	t.Run("arbiter", func(t *testing.T) { test(t, arbiter, 2) })
	t.Run("2+1", func(t *testing.T) { test(t, dispersed3, 3) })
}

func (c rotting) compareFile(name string, from int) {
	c.T.Helper()
	c.m.remount()
	c.Sh("cmp -i %d %s/twin/%s %s", from, c.Dir, name, c.m.path(name))
}

// A read waits for the brick that has the block intact, as it would for a quorum.
func TestIntactCopyIsOffline(t *testing.T) {
	tier.All(t)
	t.Parallel()
	c := startRotting(t, arbiter, "true")
	c.m.remount()
	release, done := c.hold(1), make(chan error, 1)
	c.flip(0, "older", 500000)
	go func() {
		_, err := gofsd.Shell(3*time.Minute, "cmp %s/twin/older %s", c.Dir, c.m.path("older"))
		done <- err
	}()
	c.WaitFor(time.Minute, func() error {
		_, err := gofsd.Shell(time.Minute, "ls %s/.glusterfs/gofs-rotten/*", c.bricks[0])
		return err
	})
	release()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// The only up-to-date copy is corrupt where the stale one is still right, and each has to supply the other.
func TestHealingSpreadsNoRot(t *testing.T) {
	tier.All(t)
	t.Parallel()
	c := startRotting(t, arbiter, "head -c 900000 $R >f")
	release := c.hold(1)
	c.both("echo new | dd of=f conv=notrunc")
	c.flip(0, "f", 500000)
	release()
	c.waitOnline()
	c.Must("volume", "heal", "v", "enable")
	c.WaitFor(3*time.Minute, c.unclean)
	c.Sh("cmp %s/twin/f %s/f", c.Dir, c.bricks[1])
}

// Shards are drained from a set whose copies are both corrupt, while a scrub runs beside the drain.
func TestRebalanceSpreadsNoRot(t *testing.T) {
	tier.All(t)
	t.Parallel()
	lay := twoArbiters
	lay.options = []string{"features.shard", "on", "features.shard-block-size", "4MB"}
	c := startRotting(t, lay, "for i in $(seq 12); do cat $R $R >f$i; head -c 20000 $R >s$i; done; "+
		"for i in $(seq 24); do head -c 300000 $R >cut$i; done")
	for i := range 24 {
		c.Sh("f=%s/cut%d; [ ! -e $f ] || %s $f", c.bricks[i%2], i+1,
			[]string{"truncate -s 0", "truncate -s 8K", "fallocate -p -o 64K -l 128K"}[i%3])
	}
	c.flipMany(300, 2, 1, strings.Fields(c.Sh("cd %s; find [fso]* .shard -type f -size +1", c.bricks[0]))...)
	remove := append([]string{"--mode=script", "volume", "remove-brick", "v"}, c.brickNames()[:3]...)
	c.Must(append(remove, "start")...)
	c.scrub()
	c.Must("volume", "rebalance", "v", "watch")
	c.WaitFor(time.Minute, func() error { _, err := c.Try(append(remove, "commit")...); return err })
	c.compare()
}

// An image that is never closed is protected, and neither a power failure nor a killed brick is taken for rot.
func TestOpenImageAndCrashes(t *testing.T) {
	tier.All(t)
	t.Parallel()
	c := startRotting(t, replica3, "cat $R $R $R $R >image")
	c.Must("volume", "heal", "v", "enable")
	f, err := os.OpenFile(c.m.path("image"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for round, crash := range []func(){func() { c.cutPower(nil, 0)() }, func() { c.kill(1) }} {
		c.WaitFor(time.Minute, func() error {
			_, err := gofsd.Shell(time.Minute, "getfattr -n trusted.glusterfs.gofs-crc.stime %s/image", c.bricks[round])
			return err
		})
		for i := range int64(200) {
			if _, err := f.WriteAt(rubbish(i+1000*int64(round), 5000), i*50001); err != nil {
				t.Fatal(err)
			}
			if i == 100 {
				f.Sync()
				crash()
			}
		}
		c.waitOnline()
		f.Sync()
		c.WaitFor(3*time.Minute, c.unclean)
		c.scrub()
		if s, sum := c.rot(); sum.FoundBlocks > 0 {
			t.Fatalf("a crash was taken for rot: %+v", s.Nodes)
		}
	}
	restored := c.flipMany(50, 3, 2, "image")
	c.scrub()
	c.awaitRepairs(0)
	restored()
}

// Rot that a snapshot has saved reaches no program, and is repaired in a clone and after a restore.
func TestRotInSnapshots(t *testing.T) {
	tier.All(t)
	t.Parallel()
	test := func(t *testing.T, lay layout, copies int) {
		lay.options = []string{"features.uss", "on"}
		c := startRotting(t, lay, "cp $R deleted; cp $R kept")
		c.Must("volume", "heal", "v", "enable")
		h := &history{c.twinned, map[string]map[string]string{}}
		h.run("snapshot activate %s", h.take())
		h.awaitRebuilt()
		c.Must("volume", "heal", "v", "disable")
		restored := c.flipMany(100, copies, 1, "older", "deleted", "kept")
		c.Sh("cd %s && rm deleted && echo new >older && sync older", c.m.dir)
		h.expectAll()
		if out, _ := h.Try("doctor"); !strings.Contains(out, "/deleted") {
			t.Errorf("doctor says:\n%s", out)
		}
		h.run("snapshot clone w s0")
		h.run("volume start w")
		h.expect("s0", h.mountOther("w").dir)
		h.m.umount()
		h.run("volume stop v")
		h.run("snapshot restore s0")
		h.run("volume start v")
		h.run("volume heal v enable")
		c.waitOnline()
		c.scrub()
		c.awaitRepairs(0)
		restored()
	}
	t.Run("arbiter", func(t *testing.T) { test(t, arbiter, 2) })
	t.Run("2+1", func(t *testing.T) { test(t, dispersed3, 3) })
}
