package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/client/trash"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// These steps are about gofs's jobs. GlusterFS has nothing to compare: it starts an interrupted job from the beginning.

// job returns the volume's rebalance or drain, or else its scrub.
func (g *grown) job() (mgmt.Job, error) {
	var reply struct{ Result []mgmt.Job }
	text, err := exec.Command("bash", "-c", g.cli()+" --json job list").Output()
	if err == nil {
		err = json.Unmarshal(text, &reply)
	}
	for _, j := range reply.Result {
		if j.Volume == "g" && j.ID != "" {
			return j, nil
		}
	}
	return mgmt.Job{}, cmp.Or(err, fmt.Errorf("the volume has no job: %s", text))
}

// awaitMoved waits until that job has moved more than so many files.
func (g *grown) awaitMoved(files uint64) (mgmt.Job, error) {
	for begin := time.Now(); time.Since(begin) < enoughMoving; time.Sleep(100 * time.Millisecond) {
		if j, err := g.job(); err != nil || j.Total.Files > files {
			return j, err
		} else if j.State != mgmt.JobRuns && j.Waiting == "" && time.Since(begin) > 5*time.Second {
			return j, fmt.Errorf("the job is %q after %d files", j.State, j.Total.Files)
		}
	}
	return mgmt.Job{}, fmt.Errorf("no more than %d files have moved in %v", files, enoughMoving)
}

func fillSmall(dir string) error { return makeFiles(dir, grownDirs, nil) }

// fillLarge makes so many MiB in large files.
func fillLarge(size int) func(dir string) error {
	return func(dir string) error {
		return sh("mkdir %[1]s && cd %[1]s && for i in {1..%[2]d}; do head -c %[3]dM /dev/urandom >f$i; done", dir,
			largeFiles, size/largeFiles)
	}
}

// besideRebalance measures how fast files are created while others move, against before and after. fill makes those
// that move. The volume has the same bricks in all three times.
func besideRebalance(fill func(dir string) error) func(replicated, func(string, float64, string)) error {
	return func(s replicated, row func(string, float64, string)) error {
		if s.name() != "gofs" {
			return nil
		}
		g, err := newGrown(s, copies, 1)
		if err != nil {
			return err
		}
		defer g.remove()
		if err := fill(g.dir() + "/old"); err != nil {
			return err
		}
		if err := sh("%s volume add-brick g %s force && %[1]s volume rebalance g fix-layout start && "+
			"%[1]s volume rebalance g watch", g.cli(), g.nextSet()); err != nil {
			return err
		}
		alone, err := creates(g.dir()+"/alone", nil)
		if err != nil {
			return err
		}
		if err := sh("%s volume rebalance g start /old", g.cli()); err != nil {
			return err
		}
		before, err := g.awaitMoved(0)
		if err != nil {
			return err
		}
		meanwhile, err := creates(g.dir()+"/meanwhile", nil)
		if err != nil {
			return err
		}
		now, err := g.job()
		if err != nil || now.State != mgmt.JobRuns {
			return cmp.Or(err, errors.New("the rebalance has ended before the programs did"))
		}
		if err := sh("%s volume rebalance g watch", g.cli()); err != nil {
			return err
		}
		after, err := creates(g.dir()+"/after", nil)
		row("moved meanwhile", float64(now.Total.Files-before.Total.Files)/foreground.Seconds(), "files/s")
		row("speed kept", 2*meanwhile/(alone+after), "")
		return err
	}
}

// drainMany drains a brick with ten times so many files, a tenth of them in one directory. The mover is killed there,
// where going on takes longest: the next one lists that directory again.
func drainMany(names int) func(replicated, func(string, float64, string)) error {
	return func(s replicated, row func(string, float64, string)) error {
		if s.name() != "gofs" {
			return nil
		}
		g, err := newGrown(s, "", 1)
		if err != nil {
			return err
		}
		defer g.remove()
		if err := eventually("umount %s", g.dir()); err != nil {
			return err
		}
		if err := sh("%s volume stop g", g.cli()); err != nil {
			return err
		}
		brick := work + "/b0/set0"
		if err := fillBricks(liveFiles, oneLargeDirectory(names), brick); err != nil {
			return err
		}
		drain := fmt.Sprintf("remove-brick g %s:%s", address, brick)
		if err := sh("%s volume start g && %[1]s volume add-brick g %s force && %[1]s volume %[3]s start", g.cli(),
			g.nextSet(), drain); err != nil {
			return err
		}
		begin := time.Now()
		before, err := g.awaitMoved(uint64(names / 20))
		if err != nil {
			return err
		}
		row("", float64(before.Total.Files)/time.Since(begin).Seconds(), "moved/s")
		mover := pidWith(g, g.mover())
		if mover == 0 {
			return errors.New("the mover is gone")
		}
		peak := peakMemory(mover)
		if err := syscall.Kill(mover, syscall.SIGKILL); err != nil {
			return err
		}
		begin = time.Now()
		if _, err := g.awaitMoved(before.Total.Files + 1000); err != nil {
			return err
		}
		row("1,000 more are counted after a kill", time.Since(begin).Seconds(), "s")
		if _, err := g.awaitMoved(uint64(names / 5)); err != nil {
			return err
		}
		row("mover's peak memory", max(peak, peakMemory(pidWith(g, g.mover()))), "MiB")
		return sh("%s volume %s stop", g.cli(), drain)
	}
}

// oneLargeDirectory returns the sizes of directories with ten times so many files, a tenth of them in the first.
func oneLargeDirectory(names int) []int {
	return append([]int{names}, slices.Repeat([]int{1000}, 9*names/1000)...)
}

// A filling says where fillBricks puts its directories, and what the files' names end with.
type filling struct {
	inTrash bool
	suffix  string
}

var liveFiles, expiredFiles = filling{}, filling{true, "_2001-02-03_040506.000000"}

// fillBricks distributes directories with so many empty files each over bricks that are not running. Through a mount a
// million would take much longer. A walk comes to the first directory first.
func fillBricks(f filling, files []int, dirs ...string) error {
	var disks []xlator.Xlator
	for _, dir := range dirs {
		disk, err := posix.New(xlator.Env{}, xlator.Options{"directory": dir, "health-check-interval": "0"}, nil)
		if err == nil {
			disk, err = locks.New(xlator.Env{}, nil, []xlator.Xlator{disk})
		}
		if err != nil {
			return err
		}
		disks = append(disks, disk)
	}
	brick, err := dht.New(xlator.Env{Name: "g-dht"}, nil, disks)
	if err != nil {
		return err
	}
	defer brick.Close()
	ctx, req := context.Background(), fop.Req{Caller: &fop.Caller{}}
	if _, err := brick.Lookup(ctx, &fop.LookupReq{Req: req, GFID: fop.RootGFID}); err != nil {
		return err
	}
	top := fop.RootGFID
	if f.inTrash {
		can, err := trash.EnsureCan(ctx, brick, req, top)
		if top = can.GFID; err != nil {
			return err
		}
	}
	for d, n := range files {
		parent := fop.NewGFID()
		_, err := brick.Mkdir(ctx, &fop.MkdirReq{Req: req, Parent: top, Name: fmt.Sprint(d), GFID: parent,
			Mode: 0o755})
		for i := 0; i < n && err == nil; i++ {
			_, err = brick.Mknod(ctx, &fop.MknodReq{Req: req, Parent: parent, Name: fmt.Sprint("name", i, f.suffix),
				GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: 0o644})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
