package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// TestServerIsLate: an entry of fstab is mounted although the server comes up after the
// mount was asked for; what cannot be is refused at once.
func TestServerIsLate(t *testing.T) {
	c := start(t, replica3)
	c.reboot(func(done <-chan error) {
		select {
		case err := <-done:
			t.Fatalf("mounted without a server: %v", err)
		case <-time.After(3 * time.Second):
		}
	})
	c.mounts[0].umount()
	for _, f := range []struct {
		source, opts, want string
		least              time.Duration
	}{
		{c.Addr + ":/nosuch", "_netdev", "Volume nosuch does not exist", 0},
		{"127.0.0.1:/v", "defaults", "127.0.0.1 is not responding", 0},
		{"127.0.0.1:/v", "_netdev,retry=2", "127.0.0.1 is not responding", 2 * time.Second},
	} {
		c.refused(f.source, f.opts, f.want, f.least)
	}
	c.Must("volume", "stop", c.vol)
	c.refused(c.Addr+":/"+c.vol, "_netdev", "Volume v is not started", 0)
	c.Must("volume", "start", c.vol)
}

// reboot ends all processes of the server and asks for a mount as mount(8) does at boot. It starts the server when late
// returns, and waits for the mount.
func (c *cluster) reboot(late func(done <-chan error)) {
	c.T.Helper()
	var pids []int
	for i := range c.bricks {
		pids = append(pids, c.pid(i))
	}
	c.KillDaemon()
	for _, pid := range pids {
		syscall.Kill(pid, syscall.SIGKILL)
	}
	m := &mounted{c: c, dir: c.Dir + "/boot", opts: "_netdev"}
	if err := os.Mkdir(m.dir, 0o755); err != nil {
		c.T.Fatal(err)
	}
	c.mounts = append(c.mounts, m)
	done := make(chan error, 1)
	go func() {
		out, err := exec.Command(gofs, "mount", "-o", "rw,_netdev,log-file="+c.Dir+"/log/boot.log", c.Addr+":/"+c.vol,
			m.dir).CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		done <- err
	}()
	late(done)
	c.Start()
	if err := <-done; err != nil {
		c.T.Fatal(err)
	}
	m.findPid()
	if err := os.WriteFile(m.dir+"/f", []byte("x"), 0o644); err != nil {
		c.T.Error(err)
	}
}

// refused asks for a mount that must fail with a sentence, after trying for at least a certain time. One that
// keeps trying, as at boot, is killed before it can say so.
func (c *cluster) refused(source, opts, want string, least time.Duration) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), 45*time.Second)
	defer cancel()
	begin := time.Now()
	out, err := exec.CommandContext(ctx, gofs, "mount", source, c.Dir+"/boot", "-o",
		opts+",log-file="+c.Dir+"/log/refused.log").CombinedOutput()
	took := time.Since(begin)
	if err == nil || !strings.Contains(string(out), want) || took < least {
		c.T.Errorf("mounting %s with %s: %v after %v: %s", source, opts, err, took, out)
	}
}

// TestStopBricks: the script that systemd runs at shutdown ends all bricks. A daemon that still runs starts them again.
func TestStopBricks(t *testing.T) {
	c := start(t, replica3)
	var before []int
	for i := range c.bricks {
		before = append(before, c.pid(i))
	}
	stop := func() { c.Sh("../../dist/stop-bricks %s/run", c.Dir) }
	c.Freeze()
	stop()
	if left := gofsd.Running(c.Dir + "/run/vols/*/*.pid"); len(left) > 0 {
		t.Errorf("the processes %v still serve", left)
	}
	for _, pid := range before { // a brick unlocks its pid file just before it exits
		c.WaitFor(10*time.Second, func() error { return alive(pid) })
	}
	stop() // the files of dead bricks name no process to end
	c.Thaw()
	c.waitOnline()
}
