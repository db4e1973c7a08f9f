package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestFullFrees: programs on a full volume get ENOSPC and no other error. All that frees space works, and the space can
// be used at once.
func TestFullFrees(t *testing.T) {
	t.Parallel()
	c := start(t, layout{words: "replica 2 arbiter 1", bricks: 3, set: 3, data: arbiter.data, size: "320M",
		heals: true})
	m := c.mount("")
	c.Sh("touch %s/empty", m.dir)
	name := strings.Repeat("long", 50) // its xattrs need a block of their own
	f, err := os.Create(m.path(name))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	fill := func() {
		t.Helper()
		for _, size := range []int{1 << 20, 4096} {
			for data := make([]byte, size); ; {
				if _, err := f.Write(data); err != nil {
					if !isErrno(err, syscall.ENOSPC) {
						t.Errorf("a write to a full volume: %v, want ENOSPC", err)
					}
					break
				}
			}
		}
	}
	again := func(after string, err error) {
		t.Helper()
		if err != nil {
			t.Errorf("%s on a full volume: %v", after, err)
		}
		if err := os.WriteFile(m.path("new"), make([]byte, 10<<20), 0o644); err != nil {
			t.Errorf("a write after %s: %v", after, err)
		}
		os.Remove(m.path("new"))
	}
	fill()
	for _, disk := range c.disks { // other programs take the space that the bricks keep for marks
		c.Sh("cd %s; dd if=/dev/zero of=others bs=4k; for i in $(seq 3000); do echo x >other$i || break; done; true",
			disk)
	}
	again("punching a hole", unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 30<<20))
	fill()
	st, _ := f.Stat()
	again("truncation", f.Truncate(st.Size()-30<<20))
	fill()
	f.Close()
	if err := os.Rename(m.path("empty"), m.path(name)); err != nil {
		t.Errorf("a rename over a file on a full volume: %v", err)
	}
	c.WaitFor(30*time.Second, func() error { // the kernel tells of a close when it likes
		defer os.Remove(m.path("new"))
		return os.WriteFile(m.path("new"), make([]byte, 10<<20), 0o644)
	})
}

func isErrno(err error, want syscall.Errno) bool {
	e, ok := err.(*os.PathError)
	return ok && e.Err == want
}

// TestOutgrowBrick: one brick's disk is nearly full, and the other has space. Files that grow move there. No program
// gets an error, whether it appends, writes to a mapping, reserves space, or makes more files.
func TestOutgrowBrick(t *testing.T) {
	t.Parallel()
	lay := plain3
	lay.bricks, lay.size = 2, "320M"
	lay.before = func(c *cluster) {
		var s unix.Statfs_t
		if err := unix.Statfs(c.disks[0], &s); err != nil {
			t.Fatal(err)
		}
		c.Sh("fallocate -l %d %s/others", int64(s.Bavail)*s.Frsize-20<<20, c.disks[0])
	}
	c := start(t, lay)
	c.Must("volume", "set", "v", "cluster.min-free-disk", "0") // else it gets no new files
	m, other := c.mount(""), c.mount("")
	on := func(i int, name string) bool {
		s, err := os.Stat(c.bricks[i] + "/" + name)
		return err == nil && s.Mode()&os.ModeSticky == 0
	}
	made := 0
	fileOnFull := func() (name string) {
		for name = ""; name == "" || !on(0, name); made++ {
			name = fmt.Sprint("f", made)
			if err := os.WriteFile(m.path(name), nil, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		return name
	}
	want := bytes.Repeat(rubbish(11, 1<<20), 40)
	for _, way := range []struct {
		name  string
		flags int
		write func(f *os.File) error
	}{
		{"appending", os.O_APPEND, func(f *os.File) error {
			for piece := range slices.Chunk(want, 1<<20) {
				if _, err := f.Write(piece); err != nil {
					return err
				}
			}
			return nil
		}},
		{"writing to a mapping", 0, func(f *os.File) error {
			if err := f.Truncate(int64(len(want))); err != nil {
				return err
			}
			mem, err := unix.Mmap(int(f.Fd()), 0, len(want), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			if err != nil {
				return err
			}
			copy(mem, want)
			return errors.Join(unix.Msync(mem, unix.MS_SYNC), unix.Munmap(mem))
		}},
		{"reserving room", 0, func(f *os.File) error {
			if err := unix.Fallocate(int(f.Fd()), 0, 0, int64(len(want))); err != nil {
				return err
			}
			_, err := f.WriteAt(want, 0)
			return err
		}},
	} {
		name := fileOnFull()
		f, err := os.OpenFile(m.path(name), os.O_RDWR|way.flags, 0)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(way.write(f), f.Close()); err != nil {
			t.Errorf("%s: %v", way.name, err)
		}
		sameContent(t, other.path(name), want)
		if on(0, name) || !on(1, name) {
			t.Errorf("%s: the file is not on the other brick", way.name)
		}
	}
	for i := range 100 {
		if err := os.WriteFile(m.path(fmt.Sprint("new", i)), want[:1<<20/(1+i/50*20)], 0o644); err != nil {
			t.Errorf("a new file: %v", err)
		}
	}
}

// XFS allocates ahead of a growing file, and statfs counts that as used.
func TestFreeSpaceCanBeUsed(t *testing.T) {
	t.Parallel()
	c := start(t, layout{bricks: 1, set: 1, size: "400M"})
	c.Sh("cd %s && fallocate -l $(($(df --output=avail . | tail -1) - 38000))K filler", c.disks[0])
	c.Sh("dd if=/dev/zero of=%s/fits bs=1M count=28 conv=fsync", c.mount("").dir)
}
