package cluster

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
)

// sharded returns the layout with sharding, and the smallest shards that can be configured.
func sharded(lay layout) layout {
	lay.words, lay.options = "stripe 2 "+lay.words, []string{"features.shard-block-size", "4MB"}
	return lay
}

// awaitNoShards waits until the servers have deleted all shards, and emptied the queue.
func (c *cluster) awaitNoShards() {
	c.T.Helper()
	c.WaitFor(3*time.Minute, func() error {
		for _, b := range c.bricks {
			for _, pattern := range []string{"/.shard/*-*", "/.shard/.remove_me/*"} {
				if left, _ := filepath.Glob(b + pattern); len(left) > 0 {
					return fmt.Errorf("%s is left", left[0])
				}
			}
		}
		return nil
	})
}

// TestShardedFiles follows sharded files through turning the option on and off, a full volume, and their deletion.
func TestShardedFiles(t *testing.T) {
	t.Parallel()
	lay := plain3
	lay.size = "320M"
	c := start(t, lay)
	a, want := c.mount(""), c.Dir+"/want"
	c.Sh("head -c 18M /dev/urandom >%s && cp %[1]s %s/plain", want, a.dir)
	c.Must("volume", "set", "v", "features.shard", "enable", "features.shard-block-size", "4MB")
	b := c.mount("")
	c.Sh("touch %s/f", b.dir)
	c.WaitFor(time.Minute, func() error { _, err := os.Stat(a.path("f")); return err }) // a has the new graph
	c.Sh("dd if=%s of=%s/f bs=1M conv=notrunc & dd if=%[1]s of=%[3]s/f bs=1M conv=notrunc && wait $!",
		want, a.dir, b.dir)
	c.Sh("cd %s && cmp %s f && cmp f plain && test $(du -m f | cut -f1) = 18 && test $(ls -A | wc -l) = 2", b.dir, want)
	c.Sh("cd %s && ! mkdir .shard && ! ls .shard", b.dir)

	c.Sh("cd %s && fallocate -l 400M larger-than-a-brick && ! fallocate -l 1T larger-than-the-volume", b.dir)
	c.Sh("cd %s && rm larger-* && truncate -s 100T sparse", b.dir)
	c.WaitFor(3*time.Minute, func() error {
		_, err := gofsd.Shell(time.Minute, "echo end >>%s/sparse", b.dir)
		return err
	})
	c.Sh("cd %s && tail -c 4 sparse | grep -qx end && truncate -s 50T sparse", b.dir)

	c.Must("volume", "reset", "v", "features.shard")
	a.remount()
	c.Sh("exec 3<%s/f && rm %s/f %[2]s/sparse && cmp %s - <&3", a.dir, b.dir, want)
	c.awaitNoShards()
}

// The shards of a set that was removed by force are errors, until root accepts zeros for that file.
func TestShardsOfLostSet(t *testing.T) {
	t.Parallel()
	c := start(t, sharded(plain3))
	m := c.mount("outage-timeout=60") // calls pause until the mount has heard of the removal
	c.Sh("cd %s && for i in $(seq 30); do echo $i >f$i; done", m.dir)
	c.Sh("cd %s && for i in $(seq 0 39); do echo $i | dd of=image bs=4M seek=$i conv=notrunc; done && sync -f .", m.dir)
	lost := 0
	if _, err := os.Stat(c.bricks[0] + "/image"); err == nil {
		lost = 1
	}
	c.killDisk(lost)
	if out := c.Must("volume", "remove-brick", "v", c.brickNames()[lost], "force"); !strings.Contains(out, accept) {
		t.Errorf("remove-brick says: %s", out)
	}
	c.Sh(`set -ex; cd %s; refused() { "$@" 2>&1 >/dev/null | grep -q "Input/output error"; }
		refused cat image; refused cp --sparse=always image %s/copy
		refused sh -c 'for i in $(seq 0 39); do echo | dd of=image bs=4M seek=$i conv=notrunc,fsync; done'
		refused cat image
		for f in new $(ls f* | head -1); do echo end | dd of=$f bs=4M seek=2 conv=notrunc; cat $f >/dev/null; done
		`+accept+` image new; test $(cat image | wc -c) = $((39 * 4194304 + 3))`, m.dir, c.Dir)
	c.Sh("cat %s >/dev/null", c.mount("").path("image"))
}

const accept = "setfattr -n " + fop.AcceptLossXattr

// The last brick of a set has never got some shards of a file on another set.
func TestShardsOfStaleSurvivor(t *testing.T) {
	t.Parallel()
	c := start(t, sharded(layout{words: "replica 3", bricks: 6, set: 3}))
	m := c.mount("")
	c.Sh("cd %s && head -c 5M /dev/zero >first && touch image && sync -f . && rm first && sync -f .", m.dir)
	stale := 2
	if _, err := os.Stat(c.bricks[0] + "/image"); err == nil {
		stale = 5
	}
	c.awaitNoShards()
	c.WaitFor(time.Minute, c.unclean)
	pids := []int{c.pid(stale - 2), c.pid(stale - 1)}
	release := c.hold(stale)
	c.Sh("cd %s && for i in $(seq 0 29); do echo $i | dd of=image bs=4M seek=$i conv=notrunc; done && sync -f .", m.dir)
	m.umount()
	dead := c.brickNames()[stale-2 : stale]
	gofsd.Kill(pids...)
	c.Sh("rm -rf %s %s", c.bricks[stale-2], c.bricks[stale-1])
	release()
	c.WaitFor(time.Minute, func() error {
		if s := c.status(); s[stale-2].Online || s[stale-1].Online || !s[stale].Online {
			return fmt.Errorf("the bricks are %+v", s)
		}
		return nil
	})
	c.Must("volume", "set", "v", "user.lose-changes", strings.Join(dead, ","))
	for _, brick := range dead {
		c.Must("volume", "reset-brick", "v", brick, "start")
		c.Must("volume", "reset-brick", "v", brick, brick, "commit", "force")
	}
	m = c.awaitLost(0)
	m.wantEIO("", "image")
	c.awaitDoctor("may have lost shards", accept)
	c.Sh("cd %s && "+accept+" image && cat image >/dev/null", m.dir)
}

// A squashed client is refused the shards of other clients' files, and its own large files are not sharded.
func TestShardsAndSquashing(t *testing.T) {
	t.Parallel()
	c := start(t, sharded(plain3))
	m := c.mount("")
	c.Sh("cd %s && head -c 5M /dev/urandom >large && echo a >small && chmod 777 . large small", m.dir)
	m.umount()
	c.Must("volume", "stop", "v")
	c.Must("volume", "set", "v", "server.root-squash", "on")
	c.Must("volume", "start", "v")
	m = c.mount("")
	c.Sh("cd %s && ! cat large >/dev/null && echo b >>small && test $(wc -c <small) = 4 && rm small", m.dir)
	c.Sh("cd %s && head -c 5M /dev/zero >own && cmp -n 5M own /dev/zero && rm own", m.dir)
}

// TestShardedImage has fio write and verify an image while a replica set is added and rebalanced, and another is
// drained. Meanwhile bricks, the mover and the daemon are killed.
func TestShardedImage(t *testing.T) {
	tier.All(t)
	tier.Needs(t, "fio")
	t.Parallel()
	lay := sharded(arbiter)
	lay.heals, lay.size = true, "2G"
	lay.options = append(lay.options, "cluster.rebal-throttle", "aggressive", "cluster.heal-timeout", "5")
	c := start(t, lay)
	m := c.mount("outage-timeout=120")
	fio := func(m *mounted, pass int, more string) error {
		out, err := gofsd.Shell(10*time.Minute,
			"fio --name=image --filename=%s/image --size=48M --bs=48k --rw=randwrite "+
				"--ioengine=libaio --iodepth=4 --direct=%d --fallocate=none --fsync=200 --verify=pattern "+
				"--verify_pattern=0x%04x%%o --verify_fatal=1 --verify_state_save=0 %s", m.dir, pass%2, pass, more)
		if err != nil {
			t.Errorf("pass %d: %v\n%s", pass, err, out)
		}
		return err
	}
	var stop atomic.Bool
	var running sync.WaitGroup
	end := func() { stop.Store(true); running.Wait() }
	defer end()
	pass := 1
	fio(m, pass, "")
	running.Go(func() {
		for pass++; fio(m, pass, "--rate=,6m") == nil && !stop.Load(); {
			pass++
		}
	})
	e := &endurance{cluster: c, faults: rand.New(rand.NewPCG(rand.Uint64(), 1))}
	e.grow(e.hurtUntilEnded)
	e.shrink(e.hurtUntilEnded)
	end()
	e.whole()
	fio(c.mount(""), pass, "--verify_only")
	c.WaitFor(time.Minute, c.unclean)
	c.Sh("rm %s/image", m.dir)
	c.awaitNoShards()
}
