package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// inBothWays runs a test with the kernel's own SYNCFS, if it has that, and with the sync page of older kernels. The
// options are those for a mount with write-back.
func inBothWays(t *testing.T, test func(t *testing.T, options string)) {
	for _, page := range []string{"no", "yes"} {
		t.Run("sync-page="+page, func(t *testing.T) {
			t.Parallel()
			test(t, "write-back=always,sync-page="+page)
		})
	}
}

// mountWithFullSync is mount for a test that would pass for the wrong reason without a full sync.
func (c *cluster) mountWithFullSync(options string) *mounted {
	c.T.Helper()
	m := c.mount(options)
	if log, _ := os.ReadFile(fmt.Sprintf("%s/log/m%d.log", c.Dir, len(c.mounts)-1)); !bytes.Contains(log,
		[]byte("barriers=true")) {
		c.T.Fatalf("the mount has no full sync:\n%s", log)
	}
	if strings.Contains(options, "sync-page=yes") && c.Sh("blockdev --getsz %s", m.loopDevice()) == "0\n" {
		c.T.Fatal("the mount has no sync page")
	}
	return m
}

// A call is a system call that is expected to wait.
type call struct {
	t      *testing.T
	result chan error
}

func (c *cluster) begin(do func() error) call {
	k := call{c.T, make(chan error, 1)}
	go func() { k.result <- do() }()
	return k
}

// waits fails the test if the call returns within some seconds.
func (k call) waits(seconds time.Duration) {
	k.t.Helper()
	select {
	case err := <-k.result:
		k.t.Fatalf("the call has returned %v although the bricks lack a change", err)
	case <-time.After(seconds * time.Second):
	}
}

func (k call) ends() error {
	k.t.Helper()
	select {
	case err := <-k.result:
		return err
	case <-time.After(2 * time.Minute):
		k.t.Fatal("the call is still waiting")
		return nil
	}
}

// syncer opens the mount's top, and returns a function that calls syncfs and closes it.
func (m *mounted) syncer() func() error {
	top, err := os.Open(m.dir)
	if err != nil {
		m.c.T.Fatal(err)
	}
	return func() error { return errors.Join(unix.Syncfs(int(top.Fd())), top.Close()) }
}

// unmountUndisturbed is umount(2) with all signals blocked. After the outage timeout any signal ends the wait
// (docs/reference/durability.md), and a test's threads get SIGCHLD and SIGURG at any time.
func (m *mounted) unmountUndisturbed() error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var all, before unix.Sigset_t
	for i := range all.Val {
		all.Val[i]--
	}
	if err := unix.PthreadSigmask(unix.SIG_SETMASK, &all, &before); err != nil {
		return err
	}
	defer unix.PthreadSigmask(unix.SIG_SETMASK, &before, nil)
	return syscall.Unmount(m.dir, 0)
}

// loopDevice returns the block device of a mount with full sync.
func (m *mounted) loopDevice() string {
	return "/dev/" + strings.TrimSpace(m.c.Sh("basename $(realpath /sys/dev/block/$(mountpoint -d %s))", m.dir))
}

// TestFullSyncWaitsThroughOutage: syncfs and umount return only when the bricks have a buffered write, even if the
// outage is longer than its timeout and the mount's process dies in it.
func TestFullSyncWaitsThroughOutage(t *testing.T) {
	t.Parallel()
	inBothWays(t, func(t *testing.T, options string) {
		c := start(t, arbiter)
		for _, how := range []string{"syncfs", "umount"} {
			m := c.mountWithFullSync(options + ",outage-timeout=1")
			fullSync := m.unmountUndisturbed
			if how == "syncfs" {
				fullSync = m.syncer()
			}
			thaw, verify := m.bufferInOutage()
			k := c.begin(fullSync)
			k.waits(8)
			m.killServing()
			k.waits(2)
			thaw()
			if err := k.ends(); err != nil {
				t.Fatalf("%s: %v", how, err)
			}
			m.kill()
			verify()
		}
	})
}

// TestFullSyncAfterCrash: the same for two calls that come after the crash, beside a program that reads the loop device
// as blkid does.
func TestFullSyncAfterCrash(t *testing.T) {
	t.Parallel()
	inBothWays(t, func(t *testing.T, options string) {
		c := start(t, arbiter)
		m := c.mountWithFullSync(options)
		first, second, loop := m.syncer(), m.syncer(), m.loopDevice()
		thaw, verify := m.bufferInOutage()
		m.killServing()
		one := c.begin(first)
		one.waits(1)
		two := c.begin(second)
		two.waits(1)
		read := c.begin(func() error { _, err := os.ReadFile(loop); return err })
		m.killServing()
		two.waits(1)
		thaw()
		if err := errors.Join(one.ends(), two.ends(), read.ends()); err != nil {
			t.Fatal(err)
		}
		m.kill()
		verify()
	})
}

// TestSyncPageStaysInMemory: no reader of the loop device has to wait for the mount, which may be waiting for it.
func TestSyncPageStaysInMemory(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	m := c.mountWithFullSync("sync-page=yes")
	loop := m.loopDevice()
	reads := func() string { return strings.Fields(c.Sh("cat /sys/block/$(basename %s)/stat", loop))[0] }
	m.killServing()
	before := reads()
	c.Sh("sync -f %s && dd if=%s iflag=nocache count=0 && cat %[2]s >/dev/null", m.dir, loop)
	if after := reads(); after != before {
		t.Errorf("the device has had %s reads, and now %s", before, after)
	}
}

// TestKilledDuringSync: a sync that waits for unreachable bricks fails when the mount's processes are killed or it is
// unmounted by force. No process is left hanging in the kernel.
func TestKilledDuringSync(t *testing.T) {
	t.Parallel()
	inBothWays(t, func(t *testing.T, options string) {
		c := start(t, arbiter)
		for _, end := range []func(*mounted){
			(*mounted).kill,
			func(m *mounted) { syscall.Unmount(m.dir, syscall.MNT_FORCE) },
		} {
			m := c.mountWithFullSync(options)
			syncfs := m.syncer()
			thaw, _ := m.bufferInOutage()
			k := c.begin(syncfs)
			k.waits(1)
			end(m)
			if k.ends() == nil {
				t.Error("syncfs has succeeded")
			}
			m.kill()
			c.WaitFor(time.Minute, func() error { return errors.Join(alive(m.pid), alive(m.supervisor)) })
			thaw()
		}
	})
}
