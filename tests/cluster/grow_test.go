package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// TestVolumeGrowsAndShrinks adds a brick to a distributed volume, rebalances it, and drains a brick, while programs
// change files. The daemon and the process that moves files are killed meanwhile. No program gets an error. Nothing is
// lost, and the drained brick has no files. A program that has files locked all the time, as virtual machines have
// their images, keeps its locks.
func TestVolumeGrowsAndShrinks(t *testing.T) {
	t.Parallel()
	pair, one := plain3, arbiter
	pair.bricks, one.heals = 2, true
	for name, lay := range map[string]layout{"bricks": pair, "replica sets": one} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if name == "bricks" {
				tier.All(t)
			}
			growAndShrink(t, lay)
		})
	}
}

func growAndShrink(t *testing.T, lay layout) {
	c := start(t, lay)
	m := c.mount("")
	old := map[string]string{}
	for i := range 200 {
		path := fmt.Sprintf("old/%d/%d", i%9, i)
		old[path] = strings.Repeat(path, 100+i*i%5000)
		if err := os.MkdirAll(filepath.Dir(m.path(path)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(m.path(path), []byte(old[path]), 0o640); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("0/0", m.path("old/link")); err != nil {
		t.Fatal(err)
	}
	images := newImages(t, m, c.mount(""))
	w := newWorkers(t, m.path("."), 3)
	from := time.Now()
	check := func(what string) {
		t.Helper()
		t.Logf("%s: %v", what, time.Since(from).Round(time.Millisecond))
		w.await(10)
		w.readAll(func() {})
		for path, want := range old {
			if got, err := os.ReadFile(m.path(path)); string(got) != want {
				t.Errorf("%s: %s has %d bytes, not %d: %v", what, path, len(got), len(want), err)
			}
		}
		if got, err := os.Readlink(m.path("old/link")); got != "0/0" {
			t.Errorf("%s: the symbolic link is %q, %v", what, got, err)
		}
		images.check(what)
		if t.Failed() {
			t.FailNow()
		}
		from = time.Now()
	}

	for i := range lay.set {
		c.addDisk(lay.bricks+i, "2G")
	}
	names := c.brickNames()
	c.Must(slices.Concat([]string{"volume", "add-brick", "v"}, names[lay.bricks:], []string{"force"})...)
	check("add-brick")
	c.Must("volume", "rebalance", "v", "start")
	c.Must("volume", "rebalance", "v", "throttle", "lazy", "200KB")
	c.WaitFor(20*time.Second, c.killMover)
	c.KillDaemon()
	c.Start()
	c.Must("volume", "rebalance", "v", "throttle", "normal")
	c.WaitFor(2*time.Minute, func() error { return ended(c.Must("volume", "rebalance", "v", "status")) })
	check("rebalance")
	if n := files(t, c.bricks[lay.bricks]); n < 20 {
		t.Errorf("the new brick got %d files of more than 200", n)
	}

	remove := func(what string) string {
		return c.Must(slices.Concat([]string{"volume", "remove-brick", "v"}, names[:lay.set], []string{what})...)
	}
	remove("start")
	c.WaitFor(2*time.Minute, func() error { return ended(remove("status")) })
	remove("commit")
	check("remove-brick")
	for _, b := range c.bricks[:lay.set] {
		if n := files(t, b); n > 0 {
			t.Errorf("the drained brick %s has %d files", b, n)
		}
	}
	w.stop()
}

// images are files that a program has open and locked all the time, and uses rarely.
type images struct {
	t     *testing.T
	open  []*os.File
	other *mounted // another machine's
	says  int      // how often check was called
}

// imageLock is what the program has locked of each file.
var imageLock = unix.Flock_t{Type: unix.F_WRLCK, Start: 100, Len: 100}

func newImages(t *testing.T, m, other *mounted) *images {
	x := &images{t: t, other: other}
	for i := range 12 {
		f, err := os.Create(m.path(fmt.Sprint("image", i)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		if err := errors.Join(f.Truncate(3<<20), unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &imageLock),
			unix.Flock(int(f.Fd()), unix.LOCK_SH)); err != nil {
			t.Fatal(err)
		}
		x.open = append(x.open, f)
	}
	return x
}

// check asks for the locks on the other machine, and then uses the files.
func (x *images) check(what string) {
	x.t.Helper()
	x.says++
	for i, f := range x.open {
		g, err := os.OpenFile(x.other.path(fmt.Sprint("image", i)), os.O_RDWR, 0)
		if err != nil {
			x.t.Fatal(err)
		}
		posix, flock := unix.FcntlFlock(g.Fd(), unix.F_OFD_SETLK, &imageLock), unix.Flock(int(g.Fd()),
			unix.LOCK_EX|unix.LOCK_NB)
		if posix != unix.EAGAIN || flock != unix.EAGAIN {
			x.t.Errorf("%s: another machine asks for the locks of image %d: %v, %v", what, i, posix, flock)
		}
		if _, err := f.WriteAt([]byte{byte(x.says)}, int64(x.says)); err != nil {
			x.t.Errorf("%s: writing to image %d: %v", what, i, err)
		}
		was := make([]byte, x.says+1)
		if _, err := f.ReadAt(was, 0); err != nil || int(was[x.says]) != x.says || int(was[x.says-1]) != x.says-1 {
			x.t.Errorf("%s: image %d has %v: %v", what, i, was, err)
		}
		g.Close()
	}
}

// killMover kills the process that moves files. An earlier one may have left its pid file.
func (c *cluster) killMover() error {
	if pids := gofsd.Running(c.Dir + "/run/vols/v/rebalance-*.pid"); len(pids) > 0 {
		return syscall.Kill(pids[0], syscall.SIGKILL)
	}
	return errors.New("no process moves files")
}

// ended returns an error for as long as the table shows a job that has not completed.
func ended(table string) error {
	if strings.Contains(table, "completed") && !strings.Contains(table, "in progress") {
		return nil
	}
	return fmt.Errorf("it goes on:\n%s", table)
}

// files counts what is on a brick besides directories and linkto files.
func files(t *testing.T, brick string) (n int) {
	t.Helper()
	err := filepath.WalkDir(brick, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			if d != nil && d.Name() == ".glusterfs" {
				return fs.SkipDir
			}
			return err
		}
		if info, err := d.Info(); err != nil || info.Mode() != fs.ModeSticky {
			n++
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	return n
}
