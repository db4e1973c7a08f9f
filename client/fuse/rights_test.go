package fuse

import (
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// TestCreateOfAnothersFile: another client makes a file between the kernel's lookup and its create. The kernel takes
// the file for the program's own, and checks no rights. ESTALE makes it look again.
func TestCreateOfAnothersFile(t *testing.T) {
	const owner, group, stale = 1000, 2000, gofuse.Status(syscall.ESTALE)
	for _, c := range []struct {
		mode, uid, gid, flags uint32
		want                  gofuse.Status
	}{
		{0o600, 1, 1, syscall.O_RDONLY, stale},
		{0o664, 1, 1, syscall.O_WRONLY | syscall.O_TRUNC, stale},
		{0o664, 1, 1, syscall.O_RDONLY | syscall.O_TRUNC, stale},
		{0o606, 1, group, syscall.O_RDWR, stale},
		{0o466, owner, 1, syscall.O_RDWR, stale},
		{0o664, 1, 1, syscall.O_RDONLY, gofuse.OK},
		{0o660, 1, group, syscall.O_RDWR, gofuse.OK},
		{0o600, owner, 1, syscall.O_RDWR, gofuse.OK},
		{0o000, 0, 0, syscall.O_RDWR, gofuse.OK},
	} {
		s := newSite(t)
		n := s.file(s.a, "f")
		s.another(n, "secret")
		if _, err := s.top.Setattr(background, &fop.SetattrReq{Req: anyone(), GFID: n.gfid,
			Valid: fop.SetMode | fop.SetUID | fop.SetGID, Mode: c.mode, UID: owner, GID: group}); err != nil {
			t.Fatal(err)
		}
		in := &gofuse.CreateIn{InHeader: header(s.a), Flags: c.flags | syscall.O_CREAT, Mode: 0o666}
		in.Uid, in.Gid = c.uid, c.gid
		if st := s.b.Create(nil, in, "f", &gofuse.CreateOut{}); st != c.want {
			t.Errorf("mode %o, user %d:%d, flags %o: %v, want %v", c.mode, c.uid, c.gid, c.flags, st, c.want)
		}
		if r, err := s.top.Stat(background, &fop.StatReq{Req: anyone(), GFID: n.gfid}); err != nil || r.Iatt.Size == 0 {
			t.Errorf("mode %o, user %d:%d, flags %o: truncated, or %v", c.mode, c.uid, c.gid, c.flags, err)
		}
	}
}
