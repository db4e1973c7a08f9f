package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestBricksLeaveWhileOneIsSilent removes drained bricks while another one does not answer, and ends. A brick that is
// killed does so for seconds if it has much to write. Programs go on, on the old list of bricks or on the new one.
func TestBricksLeaveWhileOneIsSilent(t *testing.T) {
	t.Parallel()
	c := start(t, twoArbiters)
	m := c.mount("")
	var files []*os.File
	for i := range 20 {
		f, err := os.OpenFile(m.path(fmt.Sprint("f", i)), os.O_CREATE|os.O_RDWR, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		files = append(files, f)
	}
	remove := func(what string) string {
		return c.Must(slices.Concat([]string{"volume", "remove-brick", "v"}, c.brickNames()[:3], []string{what})...)
	}
	remove("start")
	c.WaitFor(2*time.Minute, func() error { return ended(remove("status")) })
	pid := c.pid(5)
	syscall.Kill(pid, syscall.SIGSTOP)
	defer syscall.Kill(pid, syscall.SIGCONT)
	time.AfterFunc(4*time.Second, func() { syscall.Kill(pid, syscall.SIGKILL) })
	committed, over := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(over)
		for going := true; going && !t.Failed(); {
			select {
			case <-committed:
				going = false // after one more round
			default:
			}
			for i, f := range files {
				if _, err := f.WriteAt([]byte("written"), int64(i)*5000); err != nil {
					t.Error(err)
				}
				name := m.path(fmt.Sprint("n", i))
				if err := errors.Join(os.WriteFile(name, []byte("new"), 0o644), os.Remove(name)); err != nil {
					t.Error(err)
				}
			}
		}
	}()
	remove("commit")
	time.Sleep(2 * time.Second) // the clients use the new list
	close(committed)
	<-over
}

// TestCommitWaitsForHealing: a brick misses a whole drain, and so keeps its files. The commit is refused, with the
// advice to wait for healing, and works after that.
func TestCommitWaitsForHealing(t *testing.T) {
	t.Parallel()
	c := start(t, twoArbiters)
	m := c.mount("")
	c.Sh("cd %s && for i in $(seq 20); do echo $i > f$i; done && sync .", m.dir)
	remove := func(what string) []string {
		return slices.Concat([]string{"volume", "remove-brick", "v"}, c.brickNames()[:3], []string{what})
	}
	// The drain begins when the mount knows of it. By then the brick is dead, and cannot start without its directory.
	syscall.Kill(m.pid, syscall.SIGSTOP)
	defer syscall.Kill(m.pid, syscall.SIGCONT)
	c.Must(remove("start")...)
	release := c.hold(1)
	c.Sh("mv %[1]s %[1]s.away", c.bricks[1])
	release()
	syscall.Kill(m.pid, syscall.SIGCONT)
	c.WaitFor(2*time.Minute, func() error { return ended(c.Must(remove("status")...)) })
	c.Sh("mv %[1]s.away %[1]s", c.bricks[1])
	c.Must("volume", "start", "v", "force")
	c.waitOnline()

	if _, err := c.Try(remove("commit")...); err == nil || !strings.Contains(err.Error(), "not all bricks are healed") {
		t.Fatalf("commit before healing: %v", err)
	}
	c.Must("volume", "set", "v", "cluster.self-heal-daemon", "on")
	c.WaitFor(2*time.Minute, func() error {
		_, err := c.Try(remove("commit")...)
		return err
	})
	if n := files(t, c.bricks[1]); n > 0 {
		t.Errorf("the drained brick has %d files", n)
	}
	c.Sh("cd %s && for i in $(seq 20); do test $(cat f$i) = $i || exit 1; done", m.dir)
}

// A drain waits for deleted files that are still open, and names their holder. Open files that have a name migrate, and
// do not hold it up.
func TestDrainWaitsForUnlinkedFiles(t *testing.T) {
	t.Parallel()
	for _, lay := range []layout{twoArbiters, plain3} {
		c := start(t, lay)
		m := c.mount("")
		var files []*os.File // on the bricks that will leave
		for i := 0; len(files) < 2; i++ {
			name := fmt.Sprint("f", i)
			c.Sh("cd %s && printf before > %s && sync %[2]s", m.dir, name)
			if _, err := os.Stat(c.bricks[0] + "/" + name); err != nil {
				continue
			}
			f, err := os.OpenFile(m.path(name), os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			files = append(files, f)
		}
		unlinked, named := files[0], files[1]
		c.Sh("rm %s && sync %s", unlinked.Name(), m.dir)
		remove := func(what string) []string {
			return slices.Concat([]string{"volume", "remove-brick", "v"}, c.brickNames()[:lay.set], []string{what})
		}
		works := func(f *os.File) {
			_, err := f.WriteAt([]byte(", after"), 6)
			got, readErr := io.ReadAll(f)
			if err := errors.Join(err, readErr, f.Sync()); err != nil || string(got) != "before, after" {
				t.Errorf("%s has %q, %v", f.Name(), got, err)
			}
		}
		holder := regexp.MustCompile(fmt.Sprintf(`moved: /%s \(by \S+-%d\S*\)\. Close`,
			filepath.Base(unlinked.Name()), m.pid))
		c.Must(remove("start")...)
		c.WaitFor(time.Minute, func() error {
			if status := c.Must(append(remove("status"), "--json")...); !holder.MatchString(status) {
				return errors.New(status)
			}
			return nil
		})
		if status := c.Must(remove("status")...); ended(status) == nil {
			t.Errorf("the drain does not wait:\n%s", status)
		}
		if _, err := c.Try(remove("commit")...); err == nil || !holder.MatchString(err.Error()) {
			t.Fatalf("commit while the file is open: %v", err)
		}
		works(unlinked)
		unlinked.Close()
		c.WaitFor(time.Minute, func() error { return ended(c.Must(remove("status")...)) })
		c.Must(remove("commit")...)
		works(named)
	}
}
