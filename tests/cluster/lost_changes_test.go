package cluster

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/xlators/fop"
)

// In these tests the disk of brick 0 dies with changes that brick 1 has missed. It is replaced only with the
// administrator's consent. The intact files then get their redundancy back, and the others give EIO until they are
// deleted or rolled back.

func TestLostChanges(t *testing.T) {
	t.Parallel()
	lay := arbiter
	lay.options = []string{"features.uss", "on"}
	c := start(t, lay)
	c.loseDisk("mkdir a b && : >a/empty && for f in a/intact a/f a/g b/intact b/f b/saved; do echo old >$f; done",
		"mkdir c && for f in a/empty a/f a/g b/f b/created b/tmp c/f; do echo new >>$f; done && mv b/tmp b/saved")
	c.replaceLostDisk(0, "reset-brick")
	if out, err := c.Try("snapshot", "create", "early", "v"); err == nil || !strings.Contains(out, "up to date") {
		t.Errorf("a snapshot while only the arbiter has some names: %v: %s", err, out)
	}
	lost := []string{"a/empty", "a/f", "a/g", "b/f", "b/created", "b/saved", "c/f"}
	m := c.awaitLost(len(lost))
	m.wantEIO("", lost...)
	m.wantContent("old\n", "a/intact", "b/intact")
	c.Sh("echo old >%s && sync -f %[1]s", m.path("b/later"))

	c.Must("snapshot", "create", "s", "v", "no-timestamp")
	c.Try("snapshot", "activate", "s") // it may be active already
	c.WaitFor(time.Minute, func() error { _, err := os.Stat(m.path(".snaps/s/b/intact")); return err })
	m.wantEIO(".snaps/s/", lost...)

	fresh, survivor := c.brickNames()[0], c.brickNames()[1]
	c.wantUnresolved("another brick has an older version", "source-brick", fresh, "/a/f", "force")
	c.wantUnresolved("none of its data is left", "source-brick", survivor, "/b/created")
	c.wantUnresolved("no brick has a version to keep", "keep-both", survivor, "/b/created")
	c.resolveLost("source-brick", survivor, "/a/f")
	c.resolveLost("source-brick", survivor, "/b/saved")
	c.resolveLost("keep-both", survivor, "/b/f")
	c.Sh("! ls %s/b/f.*", c.bricks[1]) // the new disk's empty copy is not another version
	c.resolveLost("source-brick", survivor, "/b/created", "force")
	m.wantContent("old\n", "a/f", "b/f", "b/saved")
	m.wantContent("", "b/created")

	release := c.hold(2)
	got, err := os.ReadFile(m.path("a/g"))
	if release(); err == nil {
		t.Errorf("without the arbiter, a lost file reads as %q", got)
	}
	c.waitOnline()
	m.remount()
	c.Sh("cd %s && rm -r a/empty a/g c && sync -f .", m.dir)
	c.awaitLost(0)
}

func TestLostFragments(t *testing.T) {
	t.Parallel()
	c := start(t, dispersed3)
	c.loseDisk(": >empty && for f in intact f g; do echo old >$f; done",
		"for f in empty f g created; do echo new >>$f; done")
	c.replaceLostDisk(0, "replace-brick")
	m := c.awaitLost(4)
	m.wantEIO("", "empty", "f", "g", "created")
	m.wantContent("old\n", "intact")
	c.wantUnresolved("none of its data is left", "latest-mtime", "/created")
	c.resolveLost("latest-mtime", "/created", "force")
	c.resolveLost("latest-mtime", "/empty", "force")
	m.wantContent("", "created", "empty")
	c.Sh("cd %s && rm f g && sync -f .", m.dir)
	c.awaitLost(0)
}

// A disk dies before the rebuild of another has begun, so that no file is pending yet.
func TestLostDuringRebuild(t *testing.T) {
	t.Parallel()
	c := start(t, dispersed3)
	m := c.mount("")
	c.Sh("cd %s && mkdir d && echo old | tee d/f >d/g && sync -f .", m.dir)
	m.umount()
	c.WaitFor(time.Minute, c.unclean)
	c.mustRebuild(1, c.bricks[1]+"new")
	c.waitOnline()
	c.killDisk(0)
	c.replaceLostDisk(0, "replace-brick")
	m = c.awaitLost(2)
	m.wantEIO("d/", "f", "g")
	c.resolveLost("latest-mtime", "/d/f", "force")
	m.wantContent("", "d/f")
}

// Lost files can be settled only with all bricks, so they must not keep a dead arbiter from being replaced.
func TestLostFileOutlivesArbiter(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	c.loseDisk("echo old >f", "echo new >>f")
	c.replaceLostDisk(0, "replace-brick")
	c.awaitLost(1).umount()
	c.killDisk(2)
	c.replaceLostDisk(2, "replace-brick")
	c.awaitLost(1).wantEIO("", "f")
}

func TestLostShards(t *testing.T) {
	t.Parallel()
	lay := arbiter
	lay.options = []string{"features.shard", "on", "features.shard-block-size", "4MB"}
	c := start(t, lay)
	const write = "echo data | dd of=%s bs=4M seek=%d conv=notrunc"
	c.loseDisk(fmt.Sprintf(write+" && "+write, "image", 2, "other", 2)+" && : >empty",
		fmt.Sprintf(write+" && "+write, "image", 1, "other", 2)+" && echo new | tee empty >created")
	// Its new size had not yet been recorded.
	c.Sh("setfattr -n %s -v 0x%064d %s/empty", fop.ShardSizeXattr, 0, c.bricks[2])
	c.replaceLostDisk(0, "replace-brick")
	m := c.awaitLost(4)
	m.wantEIO("", "image", "other", "empty", "created")
	c.Sh("cd %s && rm empty created && sync -f .", m.dir)
	c.awaitLost(2)
	c.awaitDoctor(`.1" (part of "/image")`, "lost with a disk")
	if out := c.Must("volume", "heal", "v", "info", "split-brain"); !strings.Contains(out, `.2 (part of "/other")`) {
		t.Errorf("heal info does not name the file:\n%s", out)
	}
	survivor := c.brickNames()[1]
	c.wantUnresolved("part of a sharded file", "source-brick", survivor)
	c.Sh("rm %s && sync -f %s", m.path("other"), m.dir)
	c.awaitLost(1)
	c.resolveLost("source-brick", survivor, "force")
	m.wantContent(strings.Repeat("\x00", 8<<20)+"data\n", "image")
	c.awaitLost(0)
}

// A migration that copied the empty remains of a lost file would leave its mark behind.
func TestLostFileDoesNotMigrate(t *testing.T) {
	t.Parallel()
	c := start(t, arbiter)
	c.loseDisk("true", "echo new >f && echo new >g")
	c.replaceLostDisk(0, "replace-brick")
	m, b := c.awaitLost(2), c.brickNames()
	c.Must("volume", "add-brick", "v", b[0]+"more", b[1]+"more", b[2]+"more", "force")
	c.WaitFor(time.Minute, func() error { // refused until the new bricks have joined
		_, err := c.Try("volume", "remove-brick", "v", b[0], b[1], b[2], "start")
		return err
	})
	c.WaitFor(time.Minute, func() error {
		time.Sleep(300 * time.Millisecond)
		out, _ := c.Try("volume", "remove-brick", "v", b[0], b[1], b[2], "status", "--xml")
		if !strings.Contains(out, "<failures>2<") {
			return fmt.Errorf("want two failures:\n%s", out)
		}
		return nil
	})
	m.remount()
	m.wantEIO("", "f", "g")
}

// Nothing says whether the last of three replicas is stale, so doctor asks for consent, once for both disks. Every file
// is then an error until its loss is accepted.
func TestTwoLostDisks(t *testing.T) {
	t.Parallel()
	c := start(t, replica3)
	m := c.mount("")
	c.Sh("echo old >%s && sync %[1]s", m.path("f"))
	m.umount()
	c.WaitFor(time.Minute, c.unclean)
	dead := c.brickNames()[:2]
	c.killDisk(0)
	c.killDisk(1)
	both := strings.Join(dead, ",")
	c.awaitDoctor("all files of the set count as affected", "volume set v user.lose-changes '"+both+"'")
	c.Must("volume", "set", "v", "user.lose-changes", both)
	for _, brick := range dead {
		c.Must("volume", "reset-brick", "v", brick, "start")
		c.Must("volume", "reset-brick", "v", brick, brick, "commit", "force")
	}
	c.awaitLost(1).wantEIO("", "f")
	c.Must("volume", "heal", "v", "split-brain", "source-brick", c.brickNames()[2])
	c.awaitLost(0).wantContent("old\n", "f")
	c.Sh("grep old %s/f && grep old %s/f", c.bricks[0], c.bricks[1])
}

// loseDisk runs one script on a mount with all bricks, and another without brick 1. Then brick 0 loses its disk.
func (c *cluster) loseDisk(before, missed string) {
	m := c.mount("")
	c.Sh("cd %s && %s && sync -f .", m.dir, before)
	m.remount()
	c.WaitFor(time.Minute, c.unclean)
	pid := c.pid(0)
	release := c.hold(1)
	c.Sh("cd %s && %s && sync -f .", m.dir, missed)
	m.umount()
	gofsd.Kill(pid)
	c.Sh("rm -rf %s", c.bricks[0])
	release()
	c.WaitFor(time.Minute, func() error {
		if s := c.status(); s[0].Online || !s[1].Online || !ours(s[1].Pid) {
			return fmt.Errorf("the bricks are %+v", s)
		}
		return nil
	})
}

// killDisk takes a brick's directory away, and ends its process.
func (c *cluster) killDisk(i int) {
	pid := c.pid(i)
	c.Sh("mv %s %[1]s.dead", c.bricks[i])
	gofsd.Kill(pid)
}

// replaceLostDisk gives brick i an empty directory, with the consent that the refusal asks for.
func (c *cluster) replaceLostDisk(i int, command string) {
	dead := c.brickNames()[i]
	words := []string{"volume", command, "v", dead, "start"}
	if command == "replace-brick" {
		c.bricks[i] += "new"
		words = append(words[:4], c.brickNames()[i], "commit", "force")
	}
	consent := "volume set v user.lose-changes " + dead
	if out, err := c.Try(words...); err == nil || !strings.Contains(out, consent) {
		c.T.Fatalf("without consent: %v: %s", err, out)
	}
	c.awaitDoctor("do not discard", `including "/`, consent)
	c.Must(strings.Fields(consent)...)
	c.Must(words...)
	if command == "reset-brick" {
		c.Must("volume", command, "v", dead, dead, "commit")
	}
	c.waitOnline()
}

// awaitLost heals until nothing but n entries in split-brain are left on each brick, and returns a new mount.
func (c *cluster) awaitLost(n int) *mounted {
	c.T.Helper()
	c.Must("volume", "heal", "v", "enable")
	c.WaitFor(time.Minute, func() error {
		time.Sleep(300 * time.Millisecond)
		c.Try("volume", "heal", "v") // refused until the heal daemon runs
		out, _ := c.Try("volume", "heal", "v", "info")
		if strings.Count(out, fmt.Sprintf("Number of entries: %d\n", n)) != len(c.bricks) ||
			strings.Count(out, "Is in split-brain") != n*len(c.bricks) {
			return fmt.Errorf("want %d entries in split-brain:\n%s", n, out)
		}
		return nil
	})
	return c.mount("")
}

// awaitDoctor waits until doctor's report has all these texts.
func (c *cluster) awaitDoctor(texts ...string) {
	c.T.Helper()
	c.WaitFor(time.Minute, func() error {
		out, _ := c.Try("doctor") // it fails if it finds problems
		for _, text := range texts {
			if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
				return fmt.Errorf("doctor does not say %q:\n%s", text, out)
			}
		}
		return nil
	})
}

// resolveLost runs a split-brain command, again if the heal daemon happens to be looking at the file.
func (c *cluster) resolveLost(words ...string) {
	c.T.Helper()
	c.WaitFor(time.Minute, func() error {
		_, err := c.Try(append([]string{"volume", "heal", "v", "split-brain"}, words...)...)
		return err
	})
}

func (c *cluster) wantUnresolved(why string, words ...string) {
	c.T.Helper()
	out, err := c.Try(append([]string{"volume", "heal", "v", "split-brain"}, words...)...)
	if err == nil || !strings.Contains(out, why) {
		c.T.Errorf("%v: %v: %s", words, err, out)
	}
}

func (m *mounted) wantEIO(dir string, names ...string) {
	m.c.T.Helper()
	for _, name := range names {
		if got, err := os.ReadFile(m.path(dir + name)); !errors.Is(err, syscall.EIO) {
			m.c.T.Errorf("%s%s has lost changes, but reads as %.20q, %v", dir, name, got, err)
		}
		if st, err := os.Stat(m.path(dir + name)); err == nil && st.Size() == 0 {
			m.c.T.Errorf("%s%s looks empty, so tar would archive it without reading it", dir, name)
		}
	}
}

// wantContent waits out errors, which the mount may remember for a moment, but no wrong bytes.
func (m *mounted) wantContent(want string, names ...string) {
	m.c.T.Helper()
	for _, name := range names {
		m.c.WaitFor(time.Minute, func() error {
			got, err := os.ReadFile(m.path(name))
			if err == nil && string(got) != want {
				m.c.T.Errorf("%s has %.20q", name, got)
			}
			return err
		})
	}
}
