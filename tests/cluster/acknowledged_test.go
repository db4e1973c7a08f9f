package cluster

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/brickdiff"
)

// TestClientCrashLosesNothingClosed: when close waits, whatever has returned survives a crash of the client in
// the next instant, without any sync. That covers a shutdown or a power failure after sync or umount, too.
func TestClientCrashLosesNothingClosed(t *testing.T) {
	for name, lay := range map[string]layout{"one set": arbiter, "two sets": twoArbiters} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t, lay)
			c.mountDefaults = "write-back=never,"
			local := c.disks[0] + "/local"
			c.Sh("mkdir %s", local)
			for _, op := range []func(path string) error{
				func(p string) error { return os.WriteFile(p, rubbish(1, 4096), 0o644) },
				func(p string) error { return os.WriteFile(p, rubbish(2, 500_000), 0o644) },
				func(p string) error { return os.Chmod(p, 0o600) },
				func(p string) error { return os.Rename(p, p+".renamed") },
				func(p string) error { return os.Remove(p + ".renamed") },
				func(p string) error { return os.Mkdir(p, 0o755) },
			} {
				m := c.mount("")
				for _, dir := range []string{local, m.dir} {
					for i := range 30 {
						if err := op(fmt.Sprint(dir, "/", i)); err != nil {
							t.Fatal(err)
						}
					}
				}
				m.kill()
				witness := c.mount("")
				if d := brickdiff.Differences(snapshot(t, local), snapshot(t, witness.dir)); d != "" {
					t.Fatalf("after the client crashed: %s", d)
				}
				witness.umount()
			}
		})
	}
}

// TestSpaceTakenWhileWriting: a client that has seen plenty of free space goes on writing after it is all gone. Each
// file is whole, or its writer was told.
func TestSpaceTakenWhileWriting(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	c.mountDefaults = ""
	m, data := c.mount(""), rubbish(1, 60_000)
	c.Sh("mkdir %s/d", m.dir)
	var written []string
	for i := 0; ; i++ {
		if i == 300 {
			for _, disk := range c.disks[:2] {
				c.Sh("fallocate -l $(($(df -B1 --output=avail %s | tail -1) - 1000000)) %[1]s/others", disk)
			}
		}
		path := m.path(fmt.Sprint("d/", i))
		err := os.WriteFile(path, data, 0o644)
		if errors.Is(err, syscall.ENOSPC) {
			break
		}
		if err != nil || i > 5000 {
			t.Fatalf("file %d: %v, want ENOSPC", i, err)
		}
		written = append(written, path)
	}
	m.remount()
	for _, path := range written {
		sameContent(t, path, data)
	}
}

// TestWriteBackOption: the volume's option reaches running mounts, and a mount's own option overrides it.
func TestWriteBackOption(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	c.mountDefaults = ""
	c.Must("volume", "set", "v", "performance.write-back", "never")
	c.mount("")
	c.mount("write-back=never")
	reports := func(mount int, want string) {
		t.Helper()
		c.WaitFor(30*time.Second, func() error {
			got := c.Sh("grep -o 'close-waits=.*' %s/log/m%d.log | cut -d= -f2 | xargs", c.Dir, mount)
			if got != want+"\n" {
				return fmt.Errorf("mount %d has logged close-waits as %q, want %q", mount, got, want)
			}
			return nil
		})
	}
	c.Must("volume", "set", "v", "performance.write-back", "always")
	reports(0, "true false")
	reports(1, "true true")
	c.Must("volume", "reset", "v", "performance.write-back")
	promised := strings.Contains(c.Sh("cat %s/log/m0.log", c.Dir), "barriers=true systemd-scope=true")
	reports(0, fmt.Sprint("true false ", !promised))
}

// TestCloseReportsUnsentWrites: the writes to a new file are buffered even when close waits. Close fails if they
// cannot be sent in time, and they still arrive afterwards.
func TestCloseReportsUnsentWrites(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	c.mountDefaults = "write-back=never,outage-timeout=0,"
	m, attempt := c.mount(""), 0
	c.WaitFor(time.Minute, func() error { // a delegation is never guaranteed, so it may take several files
		attempt++
		c.waitOnline()
		pids := []int{c.pid(0), c.pid(1)}
		signal := func(s syscall.Signal) { syscall.Kill(pids[0], s); syscall.Kill(pids[1], s) }
		f, err := os.OpenFile(m.path(fmt.Sprint(attempt)), os.O_CREATE|os.O_WRONLY, 0o644)
		if err != nil {
			return err
		}
		for range 20 {
			f.WriteString("warming up\n")
			time.Sleep(5 * time.Millisecond)
		}
		signal(syscall.SIGSTOP)
		time.Sleep(200 * time.Millisecond)
		thaw := time.AfterFunc(2*time.Second, func() { signal(syscall.SIGCONT) })
		_, err = f.WriteString("late\n")
		if buffered := thaw.Stop(); !buffered || err != nil {
			signal(syscall.SIGCONT)
			f.Close()
			return fmt.Errorf("the write was not buffered: %v", err)
		}
		if err := f.Close(); !errors.Is(err, syscall.ENOTCONN) {
			t.Errorf("close with both data bricks frozen: %v, want ENOTCONN", err)
		}
		signal(syscall.SIGCONT)
		return nil
	})
	m.remount()
	sameContent(t, m.path(fmt.Sprint(attempt)), []byte(strings.Repeat("warming up\n", 20)+"late\n"))
}

// TestKilledInOwnNamespace: the processes of a mount are the last ones in a mount namespace, as in a container. When
// they are killed they exit, instead of waiting for their own reply to the unmount.
func TestKilledInOwnNamespace(t *testing.T) {
	t.Parallel()
	inBothWays(t, killInOwnNamespace)
}

func killInOwnNamespace(t *testing.T, options string) {
	c := start(t, arbiter)
	m := &mounted{c: c, dir: c.Dir + "/private"}
	// The namespace must not keep the filesystems of other tests busy.
	c.Sh(`mkdir %s && unshare -m --propagation slave %s mount -o %s,log-file=%[1]s.log %[4]s:/v %[1]s`,
		m.dir, gofs, options, c.Addr)
	if err := m.findPid(); err != nil {
		t.Fatal(err)
	}
	m.kill()
	c.WaitFor(time.Minute, func() error {
		if out := c.Sh("cat /proc/{%d,%d}/task/*/status 2>/dev/null | grep '^State:.[^ZX]'; true", m.pid,
			m.supervisor); out != "" {
			return fmt.Errorf("threads are left: %s", out)
		}
		return nil
	})
}

// bufferInOutage freezes the servers, and has m acknowledge a write and a close that it cannot send. verify checks that
// a new mount has that write.
func (m *mounted) bufferInOutage() (thaw, verify func()) {
	c := m.c
	c.T.Helper()
	pids := []int{c.DaemonPID(), c.pid(0), c.pid(1)}
	signal := func(s syscall.Signal) {
		for _, pid := range pids {
			syscall.Kill(pid, s)
		}
	}
	thaw = func() { signal(syscall.SIGCONT) }
	c.T.Cleanup(thaw)
	var name string
	c.WaitFor(2*time.Minute, func() error { // a delegation is never guaranteed, so it may take several files
		name = rand.Text()
		f, err := os.OpenFile(m.path(name), os.O_CREATE|os.O_WRONLY, 0o644)
		if err != nil {
			return err
		}
		for range 20 {
			f.WriteString("warming up\n")
			time.Sleep(5 * time.Millisecond)
		}
		signal(syscall.SIGSTOP)
		time.Sleep(200 * time.Millisecond)
		giveUp := time.AfterFunc(2*time.Second, thaw)
		_, err = f.WriteString("late\n")
		if err = errors.Join(err, f.Close()); !giveUp.Stop() || err != nil {
			thaw()
			return fmt.Errorf("the write was not buffered: %v", err)
		}
		return nil
	})
	return thaw, func() {
		c.T.Helper()
		sameContent(c.T, c.mount("").path(name), []byte(strings.Repeat("warming up\n", 20)+"late\n"))
	}
}

// killServing kills the process that serves m, and waits for the next one.
func (m *mounted) killServing() {
	m.c.T.Helper()
	old := m.pid
	syscall.Kill(old, syscall.SIGKILL)
	m.c.WaitFor(30*time.Second, func() error {
		if err := m.findPid(); err != nil || m.pid != old {
			return err
		}
		return fmt.Errorf("process %d still serves the mount", old)
	})
}

// TestForcedUnmountAndCrash: during an outage, a mount's process dies before and after an umount -f. What it has
// acknowledged still arrives.
func TestForcedUnmountAndCrash(t *testing.T) {
	t.Parallel()
	inBothWays(t, func(t *testing.T, options string) {
		c := start(t, arbiter)
		m := c.mount(options)
		thaw, verify := m.bufferInOutage()
		m.killServing()
		if err := syscall.Unmount(m.dir, syscall.MNT_FORCE); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second) // in which the process notices
		m.killServing()
		thaw()
		c.WaitFor(2*time.Minute, func() error { return errors.Join(alive(m.pid), alive(m.supervisor)) })
		verify()
	})
}
