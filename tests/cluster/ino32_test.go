package cluster

import (
	"encoding/binary"
	"math"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// TestListingFits32Bits: without large-file support, readdir fails at the first larger offset or inode number.
func TestListingFits32Bits(t *testing.T) {
	t.Parallel()
	c := start(t, plain3)
	m := c.mount("enable-ino32")
	c.Sh("cd %s && seq 300 | xargs touch", m.dir)
	dir, err := os.Open(m.dir)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	entries, buf := 0, make([]byte, 1024)
	for n := 1; n > 0; {
		if n, err = unix.Getdents(int(dir.Fd()), buf); err != nil {
			t.Fatal(err)
		}
		for b := buf[:n]; len(b) > 0; b, entries = b[binary.NativeEndian.Uint16(b[16:]):], entries+1 {
			ino, off := binary.NativeEndian.Uint64(b), binary.NativeEndian.Uint64(b[8:])
			if ino > math.MaxUint32 || off > math.MaxInt32 {
				t.Fatalf("entry %d has the inode number %#x and the offset %#x", entries, ino, off)
			}
		}
	}
	if entries != 302 {
		t.Errorf("%d entries are listed, want 302", entries)
	}
}
