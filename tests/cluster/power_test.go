package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/server/mgmt/diskcopy"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/tests/gofsd"
)

// awaitCopies waits until the disks' copies of the configuration have the last change, which is the start unless
// option names one that was set since. A copy that came later would commit the journal, with what is to be lost.
func (c *cluster) awaitCopies(option string) {
	c.T.Helper()
	for _, brick := range c.bricks {
		c.WaitFor(time.Minute, func() error {
			_, packed, err := diskcopy.InBrick(brick).Read()
			if err != nil {
				return err
			}
			s, err := diskcopy.Unpack(packed)
			if err != nil {
				return err
			}
			v := s.Volumes[c.vol]
			if _, isSet := v.Option(option); v.Status != store.Started || option != "" && !isSet {
				return fmt.Errorf("%s has an old copy", brick)
			}
			return nil
		})
	}
}

// cutPower takes the power from bricks and mounts at the same moment: all that is not on the disks is lost. Then it
// mounts the disks again. The daemon would start the bricks, so it is frozen until restore is called.
func (c *cluster) cutPower(mounts []*mounted, is ...int) (restore func()) {
	c.T.Helper()
	var pids []int
	for _, m := range mounts {
		pids = append(pids, m.supervisor, m.pid)
	}
	for _, i := range is {
		pids = append(pids, c.pid(i))
	}
	c.Freeze()
	for _, pid := range pids {
		syscall.Kill(pid, syscall.SIGSTOP) // so that it does not see the others end
	}
	for _, i := range is {
		c.Sh("xfs_io -x -c shutdown %s", c.disks[i]) // without writing the log
	}
	for _, pid := range pids {
		syscall.Kill(pid, syscall.SIGKILL)
	}
	for _, pid := range pids {
		c.WaitFor(10*time.Second, func() error { return alive(pid) })
	}
	for _, m := range mounts {
		m.end()
	}
	for _, i := range is {
		// A process whose first thread has ended may have others that still have files open.
		c.WaitFor(10*time.Second, func() error { return syscall.Unmount(c.disks[i], 0) })
		c.Sh("mount -o loop,noatime,discard /dev/shm/%s-%d.img %s", filepath.Base(c.Dir), i, c.disks[i])
	}
	return func() { c.Thaw() }
}

// logged returns the lines of logs that contain a text.
func (c *cluster) logged(log, text string) (lines []string) {
	c.T.Helper()
	files, _ := filepath.Glob(c.Dir + "/log/" + log)
	for _, f := range files {
		all, err := os.ReadFile(f)
		if err != nil {
			c.T.Fatal(err)
		}
		for line := range strings.Lines(string(all)) {
			if strings.Contains(line, text) {
				lines = append(lines, strings.TrimSpace(line))
			}
		}
	}
	return lines
}

// writeSynced makes a file, and makes it durable.
func writeSynced(path string, text []byte) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Sync(), f.Close())
}

// TestPowerLoss: a brick and a mount lose power together. No client is left that could blame the brick for what it
// forgot. A healer confirms it before clients come to it, and heals it. A new mount has all changes that programs were
// told are done, whether they had synced them or not.
func TestPowerLoss(t *testing.T) {
	for _, k := range []struct {
		name  string
		lay   layout
		brick int
	}{{"replica 3", replica3, 0}, {"arbiter", arbiter, 1}, {"the arbiter", arbiter, 2}} {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			k.lay.heals = true
			c := start(t, k.lay)
			c.awaitCopies("")
			m := c.mount("")
			before := bytes.Repeat([]byte("before"), 20000)
			after := bytes.Repeat([]byte("after "), 20000)
			do := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			for _, name := range []string{"changed", "moved", "removed"} {
				do(writeSynced(m.path(name), before))
			}
			do(os.WriteFile(m.path("changed"), after, 0o644))
			do(os.Mkdir(m.path("dir"), 0o755))
			do(os.WriteFile(m.path("dir/new"), after, 0o600))
			do(os.Rename(m.path("moved"), m.path("dir/moved")))
			do(os.Remove(m.path("removed")))
			restore := c.cutPower([]*mounted{m}, k.brick)
			if _, err := os.Stat(filepath.Join(c.bricks[k.brick], "dir/new")); err == nil {
				t.Error("the brick has forgotten nothing: the test shows nothing")
			}
			restore()
			c.waitOnline()
			m = c.mount("")
			for name, want := range map[string][]byte{"changed": after, "dir/new": after, "dir/moved": before} {
				if got, err := readAll(m.path(name)); err != nil || !bytes.Equal(got, want) {
					t.Errorf("%s: %d bytes that begin with %.6q, %v; want %.6q", name, len(got), got, err, want)
				}
			}
			for _, name := range []string{"moved", "removed"} {
				if _, err := os.Stat(m.path(name)); !os.IsNotExist(err) {
					t.Errorf("%s is there again: %v", name, err)
				}
			}
			c.WaitFor(30*time.Second, c.unclean)
			if got := c.logged("heald.log", "is confirmed"); len(got) != 1 {
				t.Errorf("confirmed: %q", got)
			}
			if got := c.logged("bricks/*.log", "no heal daemon has confirmed"); len(got) != 0 {
				t.Errorf("let clients in by itself: %q", got)
			}
		})
	}
}

// TestJournalWithoutData: a brick loses power when its filesystem's journal has some new small files, but their data is
// not on its disk. The empty copies are healed, whether or not the client survives.
func TestJournalWithoutData(t *testing.T) {
	for _, client := range []string{"survives", "dies"} {
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			lay := replica3
			lay.heals = true
			c := start(t, lay)
			c.Must("volume", "set", "v", "cluster.post-op-delay-secs", "5") // no sync before the power fails
			m, data := c.mount(""), rubbish(1, 4096)
			c.Sh("mkdir %s/d", m.dir)
			const files = 100
			for i := range files {
				if err := os.WriteFile(m.path(fmt.Sprint("d/", i)), data, 0o644); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Millisecond)
			}
			c.Sh("ls %s/d && touch %s/x && sync %[2]s/x", m.dir, c.disks[0]) // writes the log, but not their data
			var dying []*mounted
			if client == "dies" {
				dying = append(dying, m)
			}
			restore := c.cutPower(dying, 0)
			if c.Sh("find %s/d -type f -empty", c.bricks[0]) == "" {
				t.Error("the brick has lost no data, so the test shows nothing")
			}
			restore()
			c.waitOnline()
			c.WaitFor(time.Minute, c.unclean)
			for i := range files {
				sameContent(t, fmt.Sprint(c.bricks[0], "/d/", i), data)
			}
		})
	}
}

// TestAllLosePower: bricks that lose power together do not wait for each other, and have what
// was synced.
func TestAllLosePower(t *testing.T) {
	t.Parallel()
	lay := replica3
	lay.heals = true
	c := start(t, lay)
	m := c.mount("")
	if err := writeSynced(m.path("synced"), []byte("synced")); err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		if err := os.WriteFile(m.path(fmt.Sprint("f", i)), []byte("not synced"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	c.cutPower([]*mounted{m}, 0, 1, 2)()
	c.waitOnline()
	m = c.mount("")
	c.WaitFor(20*time.Second, func() error {
		got, err := readAll(m.path("synced"))
		if err == nil && string(got) != "synced" {
			t.Fatalf("what was synced says %q", got)
		}
		return err
	})
	if err := os.WriteFile(m.path("after"), []byte("after"), 0o644); err != nil {
		t.Error(err)
	}
	c.WaitFor(30*time.Second, func() error {
		// No brick is blamed. An inode that is only dirty, and was in use when the healer came by, is looked at again
		// after cluster.heal-timeout, or now.
		if _, err := c.Try("volume", "heal", c.vol); err != nil {
			return err
		}
		return c.unclean()
	})
	if got := c.logged("bricks/*.log", "no heal daemon has confirmed"); len(got) != 0 {
		t.Errorf("waited to be confirmed: %q", got)
	}
}

// What a program has done before sync -f survives a power failure, also on mounts where close waits. If the kernel does
// not pass sync on to the mount, the program's calls have had to wait for the disks.
func TestSyncWhereCloseWaits(t *testing.T) {
	t.Parallel()
	lay := replica3
	lay.heals = true
	c := start(t, lay)
	c.mountDefaults = ""
	for i, test := range []struct{ options, work, check string }{
		{"write-back=never", "echo text >f", "grep text f"},
		{"subtype=glusterfs", "echo text >f", "grep text f"},
		{"subtype=glusterfs", "echo text >tmp && mv tmp f", "grep text f && ! test -e tmp"},
	} {
		m := c.mount(test.options)
		c.Sh("mkdir %s/%d && cd %[1]s/%[2]d && sync .. . && %s && sync -f .", m.dir, i, test.work)
		c.cutPower([]*mounted{m}, 0, 1, 2)()
		c.waitOnline()
		for _, brick := range c.bricks {
			c.Sh("cd %s/%d && %s", brick, i, test.check)
		}
	}
}

// TestPowerLossWithoutHealing: with healing off, a brick that lost power is still confirmed, and what it forgot is
// never read. A brick that was only killed never waits.
func TestPowerLossWithoutHealing(t *testing.T) {
	t.Parallel()
	c := start(t, replica3)
	c.kill(1)
	c.waitOnline()
	if got := c.logged("bricks/*.log", "lost power"); len(got) != 0 {
		t.Errorf("a brick that was killed: %q", got)
	}
	m := c.mount("")
	if err := os.WriteFile(m.path("f"), []byte("not synced"), 0o644); err != nil {
		t.Fatal(err)
	}
	c.cutPower([]*mounted{m}, 1)()
	c.waitOnline()
	m = c.mount("")
	c.WaitFor(15*time.Second, func() error {
		if why := c.reason(1); why != "" {
			return fmt.Errorf("%s", why)
		}
		return nil
	})
	if got, err := readAll(m.path("f")); err != nil || string(got) != "not synced" {
		t.Errorf("the file says %q, %v", got, err)
	}
	if got := c.logged("bricks/*.log", "no heal daemon has confirmed"); len(got) != 0 {
		t.Errorf("let clients in by itself: %q", got)
	}
}

// TestPowerLossWithoutHealer: without a healer that confirms it, the brick serves only once its loss is accepted.
func TestPowerLossWithoutHealer(t *testing.T) {
	t.Parallel()
	c := start(t, replica3)
	c.freezeHealer()
	c.cutPower(nil, 1)()
	c.waitOnline()
	if why := c.reason(1); !strings.Contains(why, "lost power") {
		t.Errorf("volume status says %q", why)
	}
	c.Must("volume", "set", "v", "user.lose-changes", c.brickNames()[1])
	c.WaitFor(50*time.Second, func() error {
		if why := c.reason(1); why != "" {
			return fmt.Errorf("%s", why)
		}
		return nil
	})
	if got := c.logged("bricks/*.log", "no heal daemon has confirmed"); len(got) != 1 {
		t.Errorf("the log says %q", got)
	}
}

// reason is why brick i admits no clients, as volume status shows it; "": it does.
func (c *cluster) reason(i int) string {
	c.T.Helper()
	return c.status()[i].Reason
}

// mountForBlackout mounts the volume so that only a program's fsync, or the test, makes changes durable.
func (c *cluster) mountForBlackout() *mounted {
	c.T.Helper()
	c.Must("volume", "set", c.vol, "cluster.post-op-delay-secs", "600")
	c.Must("volume", "set", c.vol, "performance.write-behind", "off")
	c.awaitCopies("performance.write-behind")
	return c.mount("")
}

// TestBlackoutOfASet: all bricks lose power, and each has kept another one of three renames. A synced file has one name
// afterwards. A vote on each name would leave it none.
func TestBlackoutOfASet(t *testing.T) {
	for name, lay := range map[string]layout{"replica 3": replica3, "arbiter": arbiter} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			lay.heals = true
			c := start(t, lay)
			m := c.mountForBlackout()
			c.Sh("cd %s && mkdir d0 d1 d2 d3 && echo synced >d0/f && sync d0/f", m.dir)
			for i, disk := range c.disks {
				c.Sh("cd %s && mv d%d/f d%d/f && sync -f %s", m.dir, i, i+1, disk)
			}
			restore := c.cutPower([]*mounted{m}, 0, 1, 2)
			for i, brick := range c.bricks {
				if _, err := os.Stat(fmt.Sprintf("%s/d%d/f", brick, i+1)); err != nil {
					t.Errorf("brick %d is not at its own moment, so the test shows nothing: %v", i, err)
				}
			}
			restore()
			c.waitOnline()
			m = c.mount("")
			c.WaitFor(20*time.Second, func() error {
				got, err := gofsd.Shell(time.Minute, "cat %s/d?/f", m.dir)
				if err == nil && strings.TrimSpace(got) != "synced" {
					t.Fatalf("the names of the file have %q", got)
				}
				return err
			})
			c.WaitFor(30*time.Second, func() error {
				c.Try("volume", "heal", c.vol)
				return c.unclean()
			})
		})
	}
}

// TestBlackoutWithLateBricks: after a blackout the first brick is alone for longer than a quarantine lasts, and the
// third one does not come. The first two are confirmed among themselves, and serve.
func TestBlackoutWithLateBricks(t *testing.T) {
	t.Parallel()
	c := start(t, replica3)
	m := c.mountForBlackout()
	c.Sh("cd %s && echo synced >f && sync f", m.dir)
	restore := c.cutPower([]*mounted{m}, 0, 1, 2)
	c.Sh("mv %[1]s %[1]s.late && mv %[2]s %[2]s.late", c.bricks[1], c.bricks[2])
	restore()
	c.WaitFor(30*time.Second, func() error {
		if len(c.logged("heald.log", "too few bricks")) == 0 {
			return errors.New("the heal daemon has not found the first brick alone")
		}
		return nil
	})
	time.Sleep(35 * time.Second)
	c.Sh("mv %[1]s.late %[1]s", c.bricks[1])
	c.Try("volume", "start", c.vol, "force") // it fails for the third brick
	c.WaitFor(2*time.Minute, func() error {
		if len(c.logged("heald.log", "is confirmed")) == 0 {
			return errors.New("no brick is confirmed")
		}
		return nil
	})
	if got := c.logged("bricks/*.log", "no heal daemon has confirmed"); len(got) != 0 {
		t.Errorf("let clients in by itself: %q", got)
	}
	if got, err := readAll(c.mount("").path("f")); err != nil || string(got) != "synced\n" {
		t.Errorf("what was synced says %q, %v", got, err)
	}
}

// TestBlackoutOfSubvolumes: synced files and their directories are renamed, and only the first subvolume keeps all of
// that. Each file is found by its old name or its new one, without a listing.
func TestBlackoutOfSubvolumes(t *testing.T) {
	t.Parallel()
	const files = 12
	c := start(t, plain3)
	m := c.mountForBlackout()
	c.Sh("cd %s && for i in $(seq %d); do echo $i >f$i; mkdir d$i; echo $i >d$i/f; done; sync -f %s", m.dir, files,
		strings.Join(c.disks, " "))
	c.Sh("cd %s && for i in $(seq %d); do mv d$i e$i; mv f$i g$i; done; sync -f %s", m.dir, files, c.disks[0])
	c.cutPower([]*mounted{m}, 0, 1, 2)()
	c.waitOnline()
	m = c.mount("")
	for i := 1; i <= files; i++ {
		for _, forms := range [][2]string{{"f%d", "g%d"}, {"d%d/f", "e%d/f"}} {
			before, after := fmt.Sprintf(forms[0], i), fmt.Sprintf(forms[1], i)
			got, err := readAll(m.path(after))
			if err != nil {
				got, err = readAll(m.path(before))
			}
			if err != nil || string(got) != fmt.Sprintln(i) {
				t.Errorf("%s or %s: %q, %v", before, after, got, err)
			}
		}
	}
}

// TestBlackoutAfterOverwrite: data that is written over may be on a disk before anything is synced. The dirty mark is
// there by then, or copies that differ would never be healed.
func TestBlackoutAfterOverwrite(t *testing.T) {
	t.Parallel()
	c := start(t, replica3)
	m := c.mountForBlackout()
	c.Sh("dd if=/dev/zero of=%s bs=4k count=1 status=none", m.path("f"))
	m.remount() // the lease ends, and its mark goes
	c.Sh("sync -f %s", strings.Join(c.disks, " "))
	c.Sh("dd if=/dev/urandom of=%s bs=4k count=1 oflag=direct conv=notrunc status=none", m.path("f"))
	defer c.cutPower([]*mounted{m}, 0, 1, 2)()
	for i := range c.bricks {
		if marks := c.dirty(i, "f"); marks[0] == 0 {
			t.Errorf("brick %d has the dirty mark %+v", i, marks)
		}
	}
}
