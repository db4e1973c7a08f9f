package posix

import (
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/tests/slowdisk"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A flushingDisk does one flush at a time, which serves the syncs that have come by the moment at which it begins. Its
// time is that of a synctest bubble.
type flushingDisk struct {
	syncGroups
	flush time.Duration

	mu      sync.Mutex
	last    time.Time // when the latest flush begins
	flushes int
}

func (d *flushingDisk) sync() error {
	d.mu.Lock()
	if now := time.Now(); d.last.Before(now) {
		if d.flushes, d.last = d.flushes+1, d.last.Add(d.flush); d.last.Before(now) {
			d.last = now
		}
	}
	end := d.last.Add(d.flush)
	d.mu.Unlock()
	time.Sleep(time.Until(end))
	return nil
}

func noData() error { return nil }

// run has programs sync n times each, with a pause in between. It returns how long all have waited for their groups.
func (d *flushingDisk) run(programs, n int, pause func(program, i int) time.Duration) (waited time.Duration) {
	for _, r := range xlator.Each(programs, func(p int) (waited time.Duration, _ error) {
		for i := range n {
			time.Sleep(pause(p, i))
			asked := time.Now()
			d.do(noData, func() error { waited += time.Since(asked); return d.sync() })
		}
		return waited, nil
	}) {
		waited += r.Reply
	}
	return waited
}

func staggered(program, _ int) time.Duration { return time.Duration(1+program) * time.Millisecond }

func TestProgramsShareFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &flushingDisk{flush: 20 * time.Millisecond}
		if d.run(4, 100, staggered); d.flushes > 110 {
			t.Errorf("%d flushes for 100 syncs of each of 4 programs", d.flushes)
		}
	})
}

func TestSyncsThatDoNotWait(t *testing.T) {
	for name, c := range map[string]struct {
		flush    time.Duration
		programs int
	}{"alone": {20 * time.Millisecond, 1}, "on a fast disk": {slowSync / 4, 4}} {
		synctest.Test(t, func(t *testing.T) {
			d := &flushingDisk{flush: c.flush}
			if waited := d.run(c.programs, 100, staggered); waited != 0 {
				t.Errorf("%s: waited for %v", name, waited)
			}
		})
	}
}

// Two programs meet in each round, but the first does not come back in time for the second.
func TestGatheringInVainBecomesRare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, vain := &flushingDisk{flush: 20 * time.Millisecond}, 0
		for range 200 {
			if d.run(2, 1, staggered) > d.flush {
				vain++
			}
			time.Sleep(time.Second)
		}
		if vain > 10 {
			t.Errorf("%d of 200 rounds have waited in vain", vain)
		}
	})
}

// A large file may take long in either step. Neither that nor its error concerns the others.
func TestLongSyncIsOvertaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, end := &flushingDisk{flush: 20 * time.Millisecond}, make(chan struct{})
		d.run(2, 20, staggered)
		long := func() error { <-end; return syscall.EIO }
		var wg sync.WaitGroup
		for _, steps := range [][2]func() error{{long, d.sync}, {noData, long}} {
			wg.Go(func() {
				if err := d.do(steps[0], steps[1]); err != syscall.EIO {
					t.Errorf("the long sync has returned %v", err)
				}
			})
		}
		synctest.Wait()
		d.run(2, 20, staggered)
		close(end)
		wg.Wait()
	})
}

// Eight programs append to their files and sync them, on a hard disk. Alone, each sync would take two flushes.
func TestSyncsShareFlushesOfADisk(t *testing.T) {
	tier.Root(t)
	const programs, rounds = 8, 15
	img, mnt := t.TempDir()+"/img", t.TempDir()
	command(t, "sh", "-ec", "truncate -s 304M $0; mkfs.xfs -q $0", img)
	command(t, "mount", slowdisk.New(t, img, slowdisk.HardDisk()), mnt)
	t.Cleanup(func() { command(t, "umount", mnt) })
	b := serve(t, mnt+"/b", "bitrot", "on")
	var files []xlator.File
	for i := range programs {
		g := mkfile(t, b, fop.RootGFID, fmt.Sprint(i), "")
		files = append(files, sure(b.Open(t.Context(), &fop.OpenReq{GFID: g, Flags: syscall.O_RDWR})).File)
		defer files[i].Close()
	}
	before, data := slowdisk.Flushes(t, mnt), []byte(strings.Repeat("x", 4096))
	xlator.Each(programs, func(i int) (struct{}, error) {
		for k := range int64(rounds) {
			sure(files[i].Writev(t.Context(), &fop.WritevReq{Req: asRoot(), Off: 4096 * k, Data: data}))
			sure(files[i].Fsync(t.Context(), &fop.FsyncReq{Req: asRoot()}))
		}
		return struct{}{}, nil
	})
	n := slowdisk.Flushes(t, mnt) - before
	if t.Logf("%d flushes for %d syncs", n, programs*rounds); n > programs*rounds {
		t.Error("they have not even shared one with another")
	}
}
