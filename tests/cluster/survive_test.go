package cluster

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestMountSurvives kills the process that serves a mount again and again: programs notice a pause, and nothing else.
// Files stay open and locked, and what was under way is done once.
func TestMountSurvives(t *testing.T) {
	t.Parallel()
	t.Run("one replica set", func(t *testing.T) { mountSurvives(t, arbiter) })
	t.Run("two replica sets", func(t *testing.T) { mountSurvives(t, twoArbiters) })
	t.Run("distributed", func(t *testing.T) { mountSurvives(t, plain3) })
	t.Run("without a brick", func(t *testing.T) { mountSurvives(t, replica3, 1) })
}

// busyPrograms is how many programs work while the process is killed. With three, few requests were interrupted between
// two bricks, and faults showed in one run of hundreds.
const busyPrograms = 40

// mountSurvives is one case of TestMountSurvives. away are the bricks that do not run.
func mountSurvives(t *testing.T, lay layout, away ...int) {
	c := start(t, lay)
	for _, i := range away {
		c.Must("volume", "reset-brick", c.vol, c.brickNames()[i], "start")
	}
	m, other := c.mount(""), c.mount("")
	c.Sh("cd %s && mkdir dir && for i in $(seq 100); do echo $i >dir/$i; done && echo locked >locked && echo text "+
		">gone", m.dir)
	open := func(name string, flags int) *os.File {
		f, err := os.OpenFile(m.path(name), flags, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		return f
	}
	locked, reader := open("locked", os.O_RDWR), open("dir/7", os.O_RDONLY)
	if err := unix.Flock(int(locked.Fd()), unix.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	posix := unix.Flock_t{Type: unix.F_WRLCK, Start: 3, Len: 4}
	if err := unix.FcntlFlock(locked.Fd(), unix.F_OFD_SETLK, &posix); err != nil {
		t.Fatal(err)
	}
	listed := open("dir", os.O_RDONLY)

	var end atomic.Bool
	var programs sync.WaitGroup
	for p := range busyPrograms {
		programs.Go(func() {
			b := busyProgram{dir: m.path(fmt.Sprint("p", p)), exchanges: lay.bricks == lay.set}
			if err := b.run(&end); err != nil {
				t.Error(err)
			}
		})
	}
	for i := range 6 {
		time.Sleep(300 * time.Millisecond)
		old := m.pid
		how := syscall.SIGKILL
		if i%3 == 2 {
			how = syscall.SIGUSR2 // to the supervisor: take a new version
			syscall.Kill(m.supervisor, how)
		} else {
			syscall.Kill(m.pid, how)
		}
		c.WaitFor(20*time.Second, func() error {
			if err := m.findPid(); err != nil || m.pid != old {
				return err
			}
			return fmt.Errorf("process %d still serves the mount", old)
		})
		if data := make([]byte, 10); true {
			if n, err := reader.ReadAt(data, 0); string(data[:n]) != "7\n" {
				t.Errorf("an open file has %q, %v", data[:n], err)
			}
		}
		f, err := os.OpenFile(other.path("locked"), os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		c.WaitFor(10*time.Second, func() error { // the locks are taken again
			if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
				unix.Flock(int(f.Fd()), unix.LOCK_UN)
				return fmt.Errorf("flock got in after kill %d", i)
			}
			test := unix.Flock_t{Type: unix.F_RDLCK, Start: 5, Len: 1}
			if unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &test); test.Type == unix.F_UNLCK {
				return fmt.Errorf("fcntl got in after kill %d", i)
			}
			return nil
		})
		f.Close()
	}
	end.Store(true)
	programs.Wait()
	if _, err := locked.WriteAt([]byte("LOCKED"), 0); err != nil {
		t.Errorf("writing to a locked file: %v", err)
	}
	if names, err := listed.Readdirnames(-1); len(names) != 100 {
		t.Errorf("an open directory has %d names, %v", len(names), err)
	}
	locked.Close()
	c.Sh("flock -w 5 %s/locked true", other.dir)
	c.Sh("cd %s && rm -r p* && ls dir | wc -l", other.dir)
	// Both processes are gone: the mount point is dead until it is mounted again.
	m.kill()
	c.WaitFor(5*time.Second, func() error { return alive(m.pid) })
	m.attach("")
	c.Sh("cat %s/dir/1", m.dir)
}

// TestMountSurvivesTrouble: the process of a mount dies while a brick is offline, and again after the volume's graph
// was replaced under a lock. Files are open and locked as before when all is back. Then it dies while there are no
// servers, and the filesystem is unmounted.
func TestMountSurvivesTrouble(t *testing.T) {
	t.Parallel()
	c := start(t, plain3)
	m, other := c.mount(""), c.mount("")
	var files []*os.File
	for i := range 12 { // some on each brick
		f, err := os.OpenFile(m.path(fmt.Sprint(i)), os.O_CREATE|os.O_RDWR, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	check := func(when string) {
		t.Helper()
		for i, f := range files {
			c.WaitFor(20*time.Second, func() error {
				_, err := f.WriteAt([]byte(when), 0)
				if err == syscall.EBADFD {
					t.Fatalf("file %d is lost %s", i, when)
				}
				return err
			})
			var g *os.File
			c.WaitFor(20*time.Second, func() (err error) {
				g, err = os.Open(other.path(fmt.Sprint(i)))
				return err
			})
			if unix.Flock(int(g.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
				t.Errorf("file %d is not locked %s", i, when)
			}
			g.Close()
		}
	}
	c.Must("volume", "set", c.vol, "performance.io-thread-count", "8")
	c.Must("volume", "set", c.vol, "diagnostics.client-log-level", "WARNING")
	time.Sleep(time.Second)
	m.killServing()
	check("after a change of the graph")
	c.kill(0)
	m.killServing()
	c.Must("volume", "start", c.vol, "force")
	c.waitOnline()
	check("after a brick was away")

	// A process that waits for servers that do not come ends with the mount.
	for _, f := range files {
		f.Close()
	}
	other.umount()
	c.KillDaemon()
	m.killServing()
	// umount(8) asks for attributes first, and waits with the others
	if err := syscall.Unmount(m.dir, syscall.MNT_DETACH); err != nil {
		t.Fatal(err)
	}
	c.WaitFor(10*time.Second, func() error { return errors.Join(alive(m.pid), alive(m.supervisor)) })
}
