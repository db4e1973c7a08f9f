package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// TestLostRights: what a mount does when it loses a lock, falls silent, or is killed with changes that it has not sent.
func TestLostRights(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	m := c.mount("outage-timeout=42")
	t.Run("eviction", func(t *testing.T) { evictHolders(t, m) })
	t.Run("snapshot", func(t *testing.T) { snapshotWithSilentMount(t, m) })
	t.Run("shutdown", func(t *testing.T) { shutDownInOutage(t, m) })
}

// evictHolders takes a lock in each of the ways that scripts do, and has an administrator clear it.
func evictHolders(t *testing.T, m *mounted) {
	c := m.c
	const work = `touch $OUT.locked; until test -e $OUT.lost; do sleep 0.1; done
		for change in "echo x >>old" "echo x >new" "mkdir dir" "mv old moved" "rm old" "chmod 0 old" "sync old"; do
			sh -c "$change" 2>/dev/null && echo "$change"
		done >$OUT.tmp; mv $OUT.tmp $OUT.done`
	for way, script := range map[string]string{
		"command": `flock lock sh -c "$WORK"`,
		"shell":   `exec 9>lock; flock 9; eval "$WORK"`,
		"daemon":  `exec 9>lock; flock 9; setsid sh -c "sleep 1.5; $WORK" & exit`,
	} {
		out := c.Dir + "/" + way
		await := func(suffix string) {
			c.WaitFor(30*time.Second, func() error { _, err := os.Stat(out + suffix); return err })
		}
		c.Sh(`mkdir %s && cd %[1]s && echo old >old && touch lock
			WORK='%s' OUT=%s setsid -f sh -c '%s' >/dev/null 2>&1`, m.path(way), work, out, script)
		await(".locked")
		c.Must("volume", "clear-locks", c.vol, "/"+way+"/lock", "kind", "granted", "posix")
		c.Sh("cd %s && echo bystander >other && sync other && touch %s.lost", m.path(way), out)
		await(".done")
		if succeeded := c.Sh("cat %s.done", out); succeeded != "" {
			t.Errorf("%s: after the loss of the lock, these succeed:\n%s", way, succeeded)
		}
		left := strings.Fields(c.Sh("cd %s && ls && cat old", m.path(way)))
		if fmt.Sprint(left) != "[lock old other old]" {
			t.Errorf("%s: the directory has %v", way, left)
		}
		if log := c.Sh("cat %s/log/m0.log", c.Dir); !strings.Contains(log, "locked-file=/"+way+"/lock") {
			t.Errorf("%s: the log does not explain the errors:\n%s", way, log)
		}
	}
}

// snapshotWithSilentMount freezes a mount that has a write delegation.
func snapshotWithSilentMount(t *testing.T, m *mounted) {
	c := m.c
	c.Sh("exec >%s; for i in $(seq 50); do sleep 0.01; echo $i; done; exec >&2; kill -STOP %d", m.path("f"), m.pid)
	out, err := c.Try("snapshot", "create", "lacking", c.vol, "no-timestamp")
	if syscall.Kill(m.pid, syscall.SIGCONT); err == nil || !strings.Contains(out, "A mount has stopped responding") {
		t.Errorf("snapshot create with a silent mount: %v: %s", err, out)
	}
	c.Must("snapshot", "create", "whole", c.vol, "no-timestamp")
	c.Must("snapshot", "activate", "whole")
	c.Sh("mkdir %s/whole && %s mount -o log-file=%[1]s/whole.log %[3]s:/snaps/whole/%s %[1]s/whole",
		c.Dir, gofs, c.Addr, c.vol)
	defer c.Sh("umount %s/whole", c.Dir)
	c.Sh("seq 50 | cmp - %s/whole/f", c.Dir)

	// Without buffered changes it may still be in the middle of a call. It is slow at the second attempt too, which
	// comes after 10 s and is the last.
	syscall.Kill(m.pid, syscall.SIGSTOP)
	defer syscall.Kill(m.pid, syscall.SIGCONT)
	began := time.Now()
	for at, signal := range map[time.Duration]syscall.Signal{4 * time.Second: syscall.SIGCONT,
		9 * time.Second: syscall.SIGSTOP, 13 * time.Second: syscall.SIGCONT} {
		defer time.AfterFunc(at, func() { syscall.Kill(m.pid, signal) }).Stop()
	}
	c.Must("snapshot", "create", "patient", c.vol, "no-timestamp")
	if time.Since(began) < 13*time.Second {
		t.Error("a snapshot has not waited for a mount to pause")
	}
}

// shutDownInOutage ends a mount as systemd does when it has waited long enough.
func shutDownInOutage(t *testing.T, m *mounted) {
	c := m.c
	c.Must("snapshot", "delete", "all")
	bricks := []int{c.pid(0), c.pid(1)}
	thaw, verify := m.bufferInOutage()
	if err := syscall.Unmount(m.dir, syscall.MNT_FORCE); err != nil {
		t.Fatal(err)
	}
	var saved string
	c.WaitFor(30*time.Second, func() error {
		_, rest, _ := strings.Cut(c.Sh("grep 'unmounted, but' %s/log/m0.log; true", c.Dir), " file=")
		saved = strings.TrimSpace(rest)
		_, err := os.Stat(saved)
		return err
	})
	defer os.RemoveAll(filepath.Dir(saved))
	m.kill()
	gofsd.Kill(bricks...) // with what the mount has left in their sockets
	thaw()
	c.waitOnline()
	verify()
	if _, err := os.Stat(saved); err == nil {
		t.Errorf("%s is left", saved)
	}
}
