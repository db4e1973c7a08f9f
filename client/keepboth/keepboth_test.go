package keepboth

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/tests/memvolume"
	"github.com/gofs/gofs/xlators/fop"
)

func TestKeepBothCopies(t *testing.T) {
	ok := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	vol := memvolume.New(t)
	link := vol.NewLink()
	v, err := gofs.Dial(t.Context(), link.URL, &gofs.Options{Credential: t.TempDir() + "/key"})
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
	acl := fop.ACL{{Tag: fop.ACLUserObj, Perm: 7}, {Tag: fop.ACLUser, Perm: 5, ID: 9}, {Tag: fop.ACLGroupObj},
		{Tag: fop.ACLMask, Perm: 5}, {Tag: fop.ACLOther}}.Bytes()
	mtime := time.Unix(1e9, 5)
	ok(v.SetXattr("f", fop.ACLAccess, acl), v.SetXattr("f", "user.a", []byte("b")), v.Chtimes("f", mtime, mtime))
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
	if !info.ModTime().Equal(mtime) {
		t.Errorf("the copy's mtime is %v", info.ModTime())
	}
	for _, attr := range []string{fop.ACLAccess, "user.a"} {
		want, err := v.GetXattr("f", attr)
		ok(err)
		if got, err := v.GetXattr("copy", attr); !bytes.Equal(got, want) {
			t.Errorf("the copy's %s is %q, %v", attr, got, err)
		}
	}

	heir, err := v.Create("heir") // bricks in memory do not apply default ACLs
	ok(err)
	ok(v.RemoveXattr("f", fop.ACLAccess), heir.SetXattr(fop.ACLAccess, acl), s.copyTo(heir), heir.Close())
	if _, err := v.GetXattr("heir", fop.ACLAccess); !errors.Is(err, syscall.ENODATA) {
		t.Errorf("the copy has inherited an ACL: %v", err)
	}

	out, err := v.Create("unsynced")
	ok(err)
	defer out.Close()
	_, err = out.WriteAt(content[:1], 0) // the power fails when the copy has begun
	ok(err)
	restore := link.Cut()
	vol.LosePower()
	restore()
	if err := s.copyTo(out); !errors.Is(err, syscall.EIO) {
		t.Errorf("copying while the bricks lose power: %v, want EIO", err)
	}
}

func TestKeepBothShortensNames(t *testing.T) {
	for base, want := range map[string]string{"f\xff": "f\xff", strings.Repeat("a", 250): strings.Repeat("a", 244),
		strings.Repeat("€", 85): strings.Repeat("€", 81)} {
		if got := keptName(base, "v-client-1"); got != want+".v-client-1" {
			t.Errorf("%q is kept as %q", base, got)
		}
	}
}

func TestKeepBothRefusesShards(t *testing.T) {
	v, err := gofs.Dial(t.Context(), memvolume.New(t).NewLink().URL, &gofs.Options{Credential: t.TempDir() + "/key"})
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	if err := errors.Join(v.WriteFile("f", nil, 0o600), v.WriteFile("other", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	info, err := v.Stat("f")
	if err != nil {
		t.Fatal(err)
	}
	var g fop.GFID
	binary.BigEndian.PutUint64(g[8:], info.Sys().(*syscall.Stat_t).Ino)
	shard := shardDir + g.String() + ".1"
	for name, want := range map[string]string{"f": shardAdvice, shard: shardAdvice, "other": "not in split-brain"} {
		_, err := Resolve(v, name, "v-client-0", []string{shard})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}
