package cluster

import (
	"encoding/binary"
	"testing"

	"golang.org/x/sys/unix"
)

// TestDirectoryEntries: the inode number and type in each entry of a listing, "." and ".." included, are those that
// lstat reports.
func TestDirectoryEntries(t *testing.T) {
	t.Parallel()
	c := start(t, twoArbiters)
	first := c.mount("")
	c.Sh("cd %s && mkdir -p a/b/sub z && cd a/b && touch file && ln -s file link && mkfifo fifo", first.dir)
	checkEntries(t, first.path("a/b"))
	c.Sh("cd %s && mv a/b z/b", first.dir)
	for _, m := range []*mounted{first, c.mount(""), c.mount("use-readdirp=no"), c.mount("enable-ino32,acl")} {
		checkEntries(t, m.path("z"))
		checkEntries(t, m.path("z/b"))
	}
	checkEntries(t, c.mount("subdir-mount=/z").path("b"))
}

func checkEntries(t *testing.T, dir string) {
	t.Helper()
	fd, err := unix.Open(dir, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	buf := make([]byte, 4096)
	for n := -1; n != 0; {
		if n, err = unix.Getdents(fd, buf); err != nil {
			t.Fatal(err)
		}
		for e := buf[:n]; len(e) > 0; e = e[binary.NativeEndian.Uint16(e[16:]):] { // struct linux_dirent64
			ino, typ, name := binary.NativeEndian.Uint64(e), uint32(e[18]), unix.ByteSliceToString(e[19:])
			var st unix.Stat_t
			if err := unix.Lstat(dir+"/"+name, &st); err != nil || ino != st.Ino || typ != st.Mode>>12 {
				t.Errorf("%s/%s is listed with inode %d and type %d, but has %d and %d (%v)", dir, name, ino, typ,
					st.Ino, st.Mode>>12, err)
			}
		}
	}
}
