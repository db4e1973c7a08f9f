package cluster

import (
	"cmp"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// A directory that a program has open keeps its attributes after its removal, as a file does.
func TestRemovedOpenDirectory(t *testing.T) {
	t.Parallel()
	replace := func(path string) error {
		return cmp.Or(os.Mkdir(path+".new", 0o755), unix.Rename(path+".new", path))
	}
	for _, l := range []layout{arbiter, twoArbiters} {
		t.Run(fmt.Sprint(l.bricks, " bricks"), func(t *testing.T) {
			m := start(t, l).mount("")
			for how, remove := range map[string]func(string) error{"rmdir": unix.Rmdir, "rename": replace} {
				path := m.path(how)
				os.Mkdir(path, 0o755)
				unix.Setxattr(path, "user.before", []byte("1"), 0)
				fd, err := unix.Open(path, unix.O_DIRECTORY, 0)
				if err != nil {
					t.Fatal(err)
				}
				defer unix.Close(fd)
				var st unix.Stat_t
				value := make([]byte, 2)
				get := func(name string, into []byte) error { _, err := unix.Fgetxattr(fd, name, into); return err }
				errs := []error{remove(path), unix.Fchmod(fd, 0o700), unix.Fsetxattr(fd, "user.after", []byte("2"), 0),
					unix.Fstat(fd, &st), get("user.before", value[:1]), get("user.after", value[1:]), unix.Fsync(fd)}
				got := fmt.Sprintf("%v %o %d %s", errs, st.Mode, st.Nlink, value)
				if want := fmt.Sprintf("%v 40700 0 12", make([]error, len(errs))); got != want {
					t.Errorf("after %s: %s, want %s", how, got, want)
				}
			}
		})
	}
}
