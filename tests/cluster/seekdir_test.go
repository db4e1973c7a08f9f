package cluster

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"golang.org/x/sys/unix"
)

// TestSeekDir: telldir(3) and seekdir(3) use offsets of the directory's descriptor. As on a local filesystem, they lead
// back to the entry they were taken at, however much was read since.
func TestSeekDir(t *testing.T) {
	t.Parallel()
	for _, lay := range []layout{arbiter, plain3} {
		c := start(t, lay)
		m := c.mount("")
		const entries = 300
		c.Sh("mkdir %s/d && cd %[1]s/d && seq -f file%%g %d | xargs touch", m.dir, entries)
		// Files that are not where their names say, too.
		c.Sh("cd %s/d && for i in $(seq 1 30); do mv file$i moved$i; done", m.dir)
		fd, err := unix.Open(m.path("d"), unix.O_RDONLY|unix.O_DIRECTORY, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(fd)
		type at struct {
			off  int64  // of the directory's descriptor
			next string // the entry that follows
		}
		var all []at
		off := int64(0)
		list := func(size int, f func(name string, next int64) bool) {
			t.Helper()
			for buf := make([]byte, size); ; {
				n, err := unix.Getdents(fd, buf)
				if err != nil {
					t.Fatal(err)
				}
				if n == 0 {
					return
				}
				for b := buf[:n]; len(b) > 0; {
					length := binary.LittleEndian.Uint16(b[16:])
					if !f(unix.ByteSliceToString(b[19:length]), int64(binary.LittleEndian.Uint64(b[8:]))) {
						return
					}
					b = b[length:]
				}
			}
		}
		names := map[string]bool{}
		list(32<<10, func(name string, next int64) bool {
			all = append(all, at{off, name})
			names[name] = true
			off = next
			return true
		})
		if len(names) != entries+2 || len(all) != len(names) {
			t.Errorf("%s: listed %d entries with %d names, want %d", c.layout.words, len(all), len(names), entries+2)
		}
		r := rand.New(rand.NewPCG(1, 2))
		for range 200 {
			want := all[r.IntN(len(all))]
			if got, err := unix.Seek(fd, want.off, unix.SEEK_SET); err != nil || got != want.off {
				t.Fatalf("seek to %d: %d, %v", want.off, got, err)
			}
			got := "the end"
			left := r.IntN(2) * r.IntN(2*entries)
			list(1<<(8+r.IntN(8)), func(name string, _ int64) bool {
				if got == "the end" {
					got = name
				}
				left--
				return left > 0
			})
			if got != want.next {
				t.Errorf("%s: at offset %d is %s, want %s", fmt.Sprint(c.layout.words, lay.bricks), want.off, got,
					want.next)
				break
			}
		}
		// Offsets that telldir never returned: an error or the end, but no hang and no crash.
		for _, off := range []int64{1, 12345, 1<<63 - 1, 1 << 62} {
			if _, err := unix.Seek(fd, off, unix.SEEK_SET); err == nil {
				unix.Getdents(fd, make([]byte, 4096))
			}
		}
		if _, err := unix.Seek(fd, 0, unix.SEEK_SET); err != nil {
			t.Error(err)
		}
		n := 0
		list(32<<10, func(string, int64) bool { n++; return true })
		if n != entries+2 {
			t.Errorf("after offsets that were made up: %d entries", n)
		}
	}
}
