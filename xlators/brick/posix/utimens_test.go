package posix

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// Times beyond 2038 are kept, on processors of 32 bits too.
func TestUtimensat(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	at, mt := fop.Time{Sec: 1 << 33, Nsec: 5}, fop.Time{Sec: 7, Nsec: 8}
	for _, ts := range [][2]timespec{{timespecOf(at), timespecOf(mt)}, {keepTime, keepTime}} {
		if err := utimensat(unix.AT_FDCWD, path, &ts, 0); err != nil {
			t.Fatal(err)
		}
		var st unix.Statx_t
		if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BASIC_STATS, &st); err != nil {
			t.Fatal(err)
		}
		if st.Atime.Sec != at.Sec || st.Atime.Nsec != at.Nsec || st.Mtime.Sec != mt.Sec || st.Mtime.Nsec != mt.Nsec {
			t.Errorf("times are %+v and %+v, want %+v and %+v", st.Atime, st.Mtime, at, mt)
		}
	}
}
