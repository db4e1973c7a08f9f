package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/brickdiff"
)

var replica2 = layout{words: "replica 2", bricks: 2, set: 2}

// split makes, on the bricks themselves, what old data may contain: two copies of a file that blame each other and
// differ. An arbiter blames both.
func (c *cluster) split(name string, contents [2]string) {
	c.T.Helper()
	c.Must("volume", "set", c.vol, "features.bitrot", "off") // or the new contents would count as rot
	for i, b := range c.bricks {
		p := filepath.Join(b, name)
		if _, err := os.Lstat(p); err != nil {
			continue // another replica set has the file
		}
		first, data := i/c.layout.set*c.layout.set, c.layout.data == nil || c.layout.data(i)
		if data {
			if err := os.WriteFile(p, []byte(contents[i-first]), 0o644); err != nil {
				c.T.Fatal(err)
			}
		}
		blame := []byte{0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0}
		for k := first; k < first+2; k++ {
			if k == i {
				continue
			}
			if err := unix.Setxattr(p, fmt.Sprintf("trusted.afr.%s-client-%d", c.vol, k), blame, 0); err != nil {
				c.T.Fatal(err)
			}
		}
		g := fmt.Sprintf("%x", brickdiff.Xattr(p, "trusted.gfid"))
		g = strings.Join([]string{g[:8], g[8:12], g[12:16], g[16:20], g[20:]}, "-")
		if err := os.WriteFile(filepath.Join(b, ".glusterfs/indices/xattrop", g), nil, 0); err != nil {
			c.T.Fatal(err)
		}
	}
}

// A split-brain is shown and ended from a mount, by GlusterFS's attributes, and from the command line, with both
// versions kept.
func TestSplitBrain(t *testing.T) {
	t.Parallel()
	c := start(t, replica2)
	m := c.mount("")
	for _, name := range []string{"f", "g"} {
		if err := os.WriteFile(m.path(name), []byte("before"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	m.umount()
	c.Must("volume", "stop", c.vol)
	c.split("f", [2]string{"first's version", "second's"})
	gap := strings.Repeat("\x00", 2<<20-len("the other"))
	other := "the other" + gap + "continued" + gap
	c.split("g", [2]string{"one", other})
	c.Must("volume", "start", c.vol)
	c.waitOnline()
	m.attach("")

	// An administrator that heals by hand sees what is pending, although the heal daemon is off.
	for what, want := range map[string]string{"": "/f - Is in split-brain\n",
		"split-brain": "Number of entries in split-brain: 2\n",
		"summary": "Total Number of entries: 2\nNumber of entries in heal pending: 0\nNumber of entries in " +
			"split-brain: 2\n"} {
		c.WaitFor(20*time.Second, func() error {
			if out := c.Must(append([]string{"volume", "heal", c.vol, "info"},
				strings.Fields(what)...)...); strings.Count(out, want) != 2 {
				return fmt.Errorf("heal info %s: %s", what, out)
			}
			return nil
		})
	}
	if out, _ := c.Try("--json", "doctor"); strings.Contains(out, "to heal") ||
		!strings.Contains(strings.Join(strings.Fields(out), ""), `"pending":0,"split":2`) {
		t.Errorf("doctor should count two split-brains and nothing to heal: %s", out)
	}
	if out, err := c.Try("volume", "heal", c.vol); err == nil || !strings.Contains(out,
		"Self-heal-daemon is disabled") {
		t.Errorf("heal with the daemon off: %v %s", err, out)
	}

	f := m.path("f")
	status := func() string {
		b := make([]byte, 256)
		n, err := unix.Getxattr(f, "replica.split-brain-status", b)
		if err != nil {
			return err.Error()
		}
		return string(b[:n])
	}
	choose := func(what, value string) error { return unix.Setxattr(f, "replica.split-brain-"+what, []byte(value), 0) }
	if got := status(); got != "data-split-brain:yes    metadata-split-brain:no    Choices:v-client-0,v-client-1" {
		t.Errorf("status: %s", got)
	}
	if got, err := os.ReadFile(f); !errors.Is(err, syscall.EIO) {
		t.Errorf("reading: %q, %v, want an I/O error", got, err)
	}
	for i, want := range []string{"first's version", "second's"} {
		if err := choose("choice", fmt.Sprint("v-client-", i)); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(f); string(got) != want || err != nil {
			t.Errorf("with choice %d: %q, %v", i, got, err)
		}
	}
	if err := os.WriteFile(f, []byte("x"), 0o644); !errors.Is(err, syscall.EIO) {
		t.Errorf("writing: %v, want an I/O error", err)
	}
	if err := choose("choice", "v-client-7"); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("choosing a brick that there is not: %v", err)
	}
	if err := choose("choice", "none"); err != nil {
		t.Error(err)
	}
	if _, err := os.ReadFile(f); !errors.Is(err, syscall.EIO) {
		t.Errorf("reading without a choice: %v", err)
	}
	if err := choose("heal-finalize", "v-client-1"); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(f); string(got) != "second's" || err != nil {
		t.Errorf("when it is ended: %q, %v", got, err)
	}
	if got := status(); got != "The file is not under data or metadata split-brain" {
		t.Errorf("status when it is ended: %s", got)
	}

	out := c.Must("volume", "heal", c.vol, "split-brain", "keep-both", c.brickNames()[0], "/g")
	if !strings.Contains(out, "g.v-client-1") {
		t.Errorf("keep-both says %s", out)
	}
	sameContent(t, m.path("g"), []byte("one"))
	sameContent(t, m.path("g.v-client-1"), []byte(other))
	var st unix.Stat_t
	if err := unix.Stat(filepath.Join(c.bricks[0], "g.v-client-1"), &st); err != nil || st.Blocks*512 > st.Size/2 {
		t.Errorf("the saved version has no holes: %d blocks, %v", st.Blocks, err)
	}
	if out, err := c.Try("volume", "heal", c.vol, "split-brain", "keep-both", c.brickNames()[0], "/g"); err == nil ||
		!strings.Contains(out, "not in split-brain") {
		t.Errorf("keep-both again: %v %s", err, out)
	}
	c.checkClean()
}

// TestSplitBrainWithArbiters: the arbiter of a replica set, which no brick blames, is no copy to read. Programs get an
// I/O error, as without an arbiter, and the split-brain is ended from the mount.
func TestSplitBrainWithArbiters(t *testing.T) {
	t.Parallel()
	c := start(t, twoArbiters)
	m := c.mount("")
	names := []string{"a", "b", "c", "d", "e", "f"} // on both sets
	for _, name := range names {
		if err := os.WriteFile(m.path(name), []byte("before"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	m.umount()
	c.Must("volume", "stop", c.vol)
	for _, name := range names {
		c.split(name, [2]string{"first's version", "second's"})
	}
	c.Must("volume", "start", c.vol)
	c.waitOnline()
	m.attach("")

	if all, err := os.ReadDir(m.dir); err != nil || len(all) != len(names) {
		t.Errorf("%d files are listed, %v", len(all), err)
	}
	for _, name := range names {
		f := m.path(name)
		if _, err := os.Stat(f); err != nil {
			t.Error(err)
		}
		if got, err := os.ReadFile(f); !errors.Is(err, syscall.EIO) {
			t.Errorf("reading: %q, %v, want an I/O error", got, err)
		}
		if err := os.WriteFile(f, []byte("x"), 0o644); !errors.Is(err, syscall.EIO) {
			t.Errorf("writing: %v, want an I/O error", err)
		}
		c.WaitFor(10*time.Second, func() error {
			if lines := c.logged("m0.log", "path=/"+name+" "); len(lines) != 1 ||
				!strings.Contains(lines[0], "gofs volume heal v info split-brain") {
				return fmt.Errorf("the log of the mount does not say once why %s cannot be read: %q", name, lines)
			}
			return nil
		})
		b := make([]byte, 256)
		n, err := unix.Getxattr(f, "replica.split-brain-status", b)
		if err != nil {
			t.Fatal(err)
		}
		_, choices, _ := strings.Cut(string(b[:n]), "Choices:")
		second := strings.Split(choices, ",")[1]
		if err := unix.Setxattr(f, "replica.split-brain-choice", []byte(second), 0); err != nil {
			t.Fatal(err)
		}
		sameContent(t, f, []byte("second's"))
		if err := unix.Setxattr(f, "replica.split-brain-heal-finalize", []byte(second), 0); err != nil {
			t.Fatal(err)
		}
		sameContent(t, f, []byte("second's"))
	}
	c.checkClean()
}
