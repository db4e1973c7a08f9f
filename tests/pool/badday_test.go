package pool

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/brickdiff"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

var (
	badDaySeed = flag.Uint64("baddayseed", 0, "seed of TestBadDay; 0: a new one")
	badDayTime = flag.Duration("baddaytime", time.Minute, "how long TestBadDay causes faults")
)

// TestBadDay: programs cp and mv files into a volume with the default options, over a slow link, while everyday faults
// happen one after another. Commands may fail for lack of space or after a long outage, but each one that exits 0 must
// have left its whole file, and in the end all copies must be equal. The seed chooses the faults, not their timing.
//
//	go test ./tests/pool -run TestBadDay -v -timeout 30m -baddaytime 20m
func TestBadDay(t *testing.T) {
	seed := cmp.Or(*badDaySeed, rand.Uint64())
	t.Logf("-baddayseed %d", seed)
	for name, sets := range map[string][]string{"one set": {"vol"}, "two sets": {"vol", "second"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := &badDay{pool: newPool(t, 3), sets: sets, r: rand.New(rand.NewPCG(seed, uint64(len(sets))))}
			d.setUp()
			d.run()
			d.check()
		})
	}
}

func TestDispersedBadDay(t *testing.T) {
	testBadDayOf(t, &badDay{sets: []string{"vol"}, dispersed: true})
}

func TestShardedBadDay(t *testing.T) {
	testBadDayOf(t, &badDay{sets: []string{"vol", "second"}, sharded: true})
}

func testBadDayOf(t *testing.T, d *badDay) {
	tier.All(t)
	t.Parallel()
	seed := cmp.Or(*badDaySeed, rand.Uint64())
	t.Logf("-baddayseed %d", seed)
	d.pool, d.r = newPool(t, 3), rand.New(rand.NewPCG(seed, 0))
	d.setUp()
	d.run()
	d.check()
}

type badDay struct {
	*pool
	dispersed bool
	sharded   bool
	sets      []string // the brick directory of each replica set
	r         *rand.Rand
	other     string // the mount point of another client
	// mounted is held shared by each command, and exclusively while the client restarts.
	mounted sync.RWMutex
	// succeeded has, for each of badDayPrograms, the numbers of the files for which it exited 0.
	succeeded [len(badDayPrograms)][]int
}

var badDayPrograms = [...]string{"cp", "mv"}

// file returns the content of file number i. Most are small.
func (d *badDay) file(i int) []byte {
	if d.sharded && i%7 == 1 {
		return bytes.Repeat(fmt.Appendf(nil, "%9d\n", i), 480000) // two shards
	}
	return bytes.Repeat(fmt.Appendf(nil, "%9d\n", i), []int{1, 400, 400, 400, 9000, 400, 50000}[i%7])
}

func (d *badDay) setUp() {
	for _, n := range d.nodes {
		n.ownDisk("2G")
	}
	d.probeAll()
	if d.dispersed {
		d.createAs("vol", "disperse 3 redundancy 1")
	} else {
		d.create("vol")
	}
	for _, dir := range d.sets[1:] {
		d.nodes[0].addSet(dir, d.nodes...)
	}
	if d.sharded {
		d.nodes[0].must("volume", "set", "vol", "features.shard", "on", "features.shard-block-size", "4MB")
	}
	d.sh("tc -n %s-100 qdisc add dev eth0 root tbf rate 20mbit burst 64kb latency 200ms", d.name)
	d.mountAsUnderSystemd()
	d.sh("cd %s && mkdir cp mv", d.mnt)
	d.other = d.mountOther("vol")
}

// run causes each fault once, in random order, and goes on like that until the time is up.
func (d *badDay) run() {
	var programs sync.WaitGroup
	defer programs.Wait()
	ctx, stop := context.WithCancel(d.t.Context())
	defer stop()
	for k, program := range badDayPrograms {
		programs.Go(func() { d.succeeded[k] = d.repeat(ctx, program) })
	}
	faults := []func(){d.cutLink, d.takeSpace, d.fillDisks,
		func() { d.reboot(d.nodes[d.r.IntN(3)]) }, func() { d.reboot(d.nodes...) },
		func() { d.switchOffAfter("umount -c") }, func() { d.switchOffAfter("sync -f") }}
	var left []func()
	for i, end := 0, time.Now().Add(*badDayTime); i < len(faults) || time.Now().Before(end); i++ {
		time.Sleep(3*time.Second + time.Duration(d.r.IntN(3000))*time.Millisecond)
		draw(d.r, &left, faults)()
	}
}

// repeat runs the program on one new file after another until ctx ends, and returns those for which it succeeded.
func (d *badDay) repeat(ctx context.Context, program string) (succeeded []int) {
	source, i := filepath.Join(d.dir, program), 0
	failures := map[string]int{}
	for ; ctx.Err() == nil; i++ {
		if err := os.WriteFile(source, d.file(i), 0o644); err != nil {
			d.t.Error(err)
		}
		d.mounted.RLock()
		out, err := exec.Command(program, source, fmt.Sprint(d.mnt, "/", program, "/", i)).CombinedOutput()
		if err == nil {
			succeeded = append(succeeded, i)
		} else {
			failures[string(bytes.TrimSpace(out[bytes.LastIndexByte(out, ':')+1:]))]++
		}
		d.mounted.RUnlock()
		time.Sleep(100 * time.Millisecond)
	}
	d.t.Logf("%s succeeded %d times out of %d; failures: %v", program, len(succeeded), i, failures)
	return succeeded
}

func (d *badDay) cutLink() {
	seconds := 2 + d.r.IntN(min(59, 1+int(badDayTime.Seconds())/4))
	d.t.Logf("the client's link is down for %d s", seconds)
	d.sh("%s", d.cutClientFor(seconds))
}

// takeSpace has another client allocate all the space that it can get, for a while.
func (d *badDay) takeSpace() {
	d.t.Log("another client takes the space")
	d.sh(`mkdir %s/filler && cd %[1]s/filler || exit
		for size in 512M 64M 8M 1M 128K; do for i in $(seq 16); do fallocate -l $size $size.$i; done; done
		sleep 3; cd .. && rm -r filler`, d.other)
}

// fillDisks fills the data bricks' disks for a while, behind the back of gofs.
func (d *badDay) fillDisks() {
	d.t.Log("the disks are full")
	for _, n := range d.nodes[:2] {
		n.fill()
	}
	time.Sleep(3 * time.Second)
	d.sh("rm %s/*/bricks/filler", d.dir)
}

// reboot kills all processes of the nodes and starts them again. As in a clean reboot, their disks lose nothing.
func (d *badDay) reboot(nodes ...*node) {
	d.t.Logf("%d servers reboot, beginning with number %d", len(nodes), nodes[0].number)
	for _, n := range nodes {
		n.end()
	}
	time.Sleep(2 * time.Second)
	for _, n := range nodes {
		n.start()
	}
	d.connected()
}

// switchOffAfter runs a command on the mount point, kills the client's processes right after it, and mounts again.
func (d *badDay) switchOffAfter(command string) {
	d.t.Logf("the client is switched off after %s", command)
	d.mounted.Lock()
	defer d.mounted.Unlock()
	if command += " " + d.mnt; strings.HasPrefix(command, "sync") {
		// After an outage, a full disk can refuse the buffered writes of an open file. Its program fails, and so does
		// the next syncfs, once. check would notice if a program had succeeded.
		command = fmt.Sprintf("{ %s || %[1]s; }", command)
	}
	d.restartClientAfter(command)
}

func (d *badDay) check() {
	if err := gofsd.Eventually(3*time.Minute, func() (err error) {
		for _, dir := range d.sets {
			copies := d.copies(dir)
			copies[2].Arbiter = !d.dispersed
			err = errors.Join(err, brickdiff.Differ(copies, !d.dispersed)) // fragments differ in content
		}
		return err
	}); err != nil {
		d.t.Errorf("the copies do not become equal: %v", err)
	}
	d.switchOffAfter("umount -c")
	for k, program := range badDayPrograms {
		if len(d.succeeded[k]) == 0 {
			d.t.Errorf("%s never succeeded", program)
		}
		for _, i := range d.succeeded[k] {
			got, err := os.ReadFile(fmt.Sprint(d.mnt, "/", program, "/", i))
			if want := d.file(i); !bytes.Equal(got, want) {
				d.t.Errorf("%s exited 0, but %d is wrong: %d of %d bytes, %v", program, i, len(got), len(want), err)
			}
		}
	}
}
