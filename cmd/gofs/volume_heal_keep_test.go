package main

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"syscall"
	"testing"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/tests/memvolume"
)

func TestKeepBothCopies(t *testing.T) {
	ok := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	v, err := gofs.Dial(t.Context(), memvolume.New(t).NewLink().URL, &gofs.Options{Credential: t.TempDir() + "/key"})
	ok(err)
	defer v.Close()
	s, content := &splitFile{dir: v, base: "f"}, bytes.Repeat([]byte("abc"), 100_000)
	if s.copyBeside("copy") == nil { // and it must leave the name free
		t.Fatal("a file that does not exist has been copied")
	}
	uid, gid := os.Geteuid(), os.Getegid()
	if uid == 0 {
		uid, gid = 7, 8
	}
	ok(v.WriteFile("f", content, 0o600), v.Chown("f", uid, gid), v.Chmod("f", 0o750|fs.ModeSetuid))
	ok(s.copyBeside("copy"))
	if err := s.copyBeside("copy"); !errors.Is(err, fs.ErrExist) {
		t.Errorf("copying to a name that exists: %v", err)
	}
	got, err := v.ReadFile("copy")
	ok(err)
	info, err := v.Stat("copy")
	ok(err)
	st := info.Sys().(*syscall.Stat_t)
	if int(st.Uid) != uid || int(st.Gid) != gid || info.Mode() != 0o750 || !bytes.Equal(got, content) {
		t.Errorf("the copy differs: %+v", st)
	}
}
