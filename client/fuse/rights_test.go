package fuse

import (
	"context"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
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
		in.Uid, in.Gid, in.Pid = c.uid, c.gid, uint32(unix.Getpid())
		if st := s.b.Create(nil, in, "f", &gofuse.CreateOut{}); st != c.want {
			t.Errorf("mode %o, user %d:%d, flags %o: %v, want %v", c.mode, c.uid, c.gid, c.flags, st, c.want)
		}
		if r, err := s.top.Stat(background, &fop.StatReq{Req: anyone(), GFID: n.gfid}); err != nil || r.Iatt.Size == 0 {
			t.Errorf("mode %o, user %d:%d, flags %o: truncated, or %v", c.mode, c.uid, c.gid, c.flags, err)
		}
	}
}

// stranger returns the header of a request about n by this thread, which is no longer root for files.
func stranger(t *testing.T, n *node) gofuse.InHeader {
	runtime.LockOSThread() // the thread ends with the test
	if unix.Getuid() == 0 {
		unix.Setfsuid(4711)
		t.Cleanup(func() { unix.Setfsuid(0) })
	}
	h := header(n)
	h.Pid = uint32(unix.Gettid())
	return h
}

// shutOut has another client set an ACL that denies all to the user of h. The mode bits allow all. The mount's kernel
// checks no ACLs, and asks for the attributes afterwards.
func (s *site) shutOut(h gofuse.InHeader, q fop.Req) {
	s.b.opts.ACL = false
	user, _ := userOf(h.Pid)
	acl := fop.ACL{{Tag: fop.ACLUserObj, Perm: 6}, {Tag: fop.ACLUser, ID: user.UID}, {Tag: fop.ACLGroupObj, Perm: 6},
		{Tag: fop.ACLMask, Perm: 6}, {Tag: fop.ACLOther, Perm: 6}}
	if _, err := s.top.Setxattr(background, &fop.SetxattrReq{Req: q, GFID: s.b.nodes.get(h.NodeId).gfid,
		Xattrs: []fop.Xattr{{Name: fop.ACLAccess, Value: acl.Bytes()}}}); err != nil {
		s.t.Fatal(err)
	}
	s.ok(s.b.GetAttr(nil, &gofuse.GetAttrIn{InHeader: h}, &gofuse.AttrOut{}))
}

// An ACL guards the xattrs of users as it guards the content. The kernel goes by the mode bits.
func TestACLGuardsXattrs(t *testing.T) {
	s := newSite(t)
	h := stranger(t, s.file(s.a, "f"))
	s.ok(s.b.SetXAttr(nil, &gofuse.SetXAttrIn{InHeader: h}, "user.a", []byte("secret")))
	s.shutOut(h, anyone())
	_, get := s.b.GetXAttr(nil, &h, "user.a", make([]byte, 10))
	for what, st := range map[string]gofuse.Status{
		"open":        s.b.Open(nil, &gofuse.OpenIn{InHeader: h}, &gofuse.OpenOut{}),
		"getxattr":    get,
		"setxattr":    s.b.SetXAttr(nil, &gofuse.SetXAttrIn{InHeader: h}, "user.a", []byte("b")),
		"removexattr": s.b.RemoveXAttr(nil, &h, "user.a"),
	} {
		if st != gofuse.EACCES {
			t.Errorf("%s: %v", what, st)
		}
	}
}

// The bridge cannot tell who a process in another PID namespace is, so an ACL shuts it out.
func TestACLOfUnseenProcess(t *testing.T) {
	s := newSite(t)
	h := stranger(t, s.file(s.a, "f"))
	s.shutOut(h, anyone())
	h.Pid = 0
	if st := s.b.Open(nil, &gofuse.OpenIn{InHeader: h}, &gofuse.OpenOut{}); st != gofuse.EACCES {
		t.Errorf("open: %v", st)
	}
}

// Nor can it tell whether that process is in a file's group, and may keep its set-group-id bit.
func TestSetgidOfUnseenProcess(t *testing.T) {
	s := newSite(t)
	n := s.file(s.a, "f")
	s.top.Setattr(background, &fop.SetattrReq{Req: anyone(), GFID: n.gfid, Valid: fop.SetMode, Mode: 0o2700})
	in := &gofuse.SetXAttrIn{InHeader: header(n)}
	in.Uid, in.Gid = noID, noID
	acl := fop.ACL{{Tag: fop.ACLUserObj, Perm: 7}, {Tag: fop.ACLGroupObj, Perm: 5}, {Tag: fop.ACLOther, Perm: 5}}
	if st := s.b.SetXAttr(nil, in, fop.ACLAccess, acl.Bytes()); st != gofuse.Status(syscall.EOPNOTSUPP) {
		t.Errorf("setfacl: %v", st)
	}
}

// Bricks that squash root check a request only if it names a process. They must for one that may be root's.
func TestUnseenRootIsSquashed(t *testing.T) {
	s := newSite(t)
	s.b.opts.Squashes = new(atomic.Bool)
	s.b.opts.Squashes.Store(true)
	for uid, want := range map[uint32]bool{0: true, noID: true, 1000: false} {
		h := gofuse.InHeader{Opcode: opOpen}
		h.Uid = uid
		if c := s.b.caller(&h); (c.Check && c.PID != 0 && c.UID == 0) != want {
			t.Errorf("user %d is sent as %+v", uid, c)
		}
	}
}

// Bricks move no time back. So an ACL from a machine whose clock is behind leaves the file's ctime as it is.
func TestACLWithoutNewCtime(t *testing.T) {
	s := newSite(t)
	h := stranger(t, s.file(s.a, "f"))
	s.shutOut(h, fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now().Add(-time.Minute))}})
	if st := s.b.Open(nil, &gofuse.OpenIn{InHeader: h}, &gofuse.OpenOut{}); st != gofuse.EACCES {
		t.Errorf("open: %v", st)
	}
}

// failsOnce fails the next question for an xattr.
type failsOnce struct {
	xlator.Xlator
	with error
}

func (f *failsOnce) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if err := f.with; err != nil {
		f.with = nil
		return nil, err
	}
	return f.Xlator.Getxattr(ctx, q)
}

// An ACL that cannot be read lets no stranger in, then or later.
func TestACLThatCannotBeRead(t *testing.T) {
	for _, failure := range []syscall.Errno{syscall.ENOTCONN, syscall.EIO} {
		s := newSite(t)
		h := stranger(t, s.file(s.a, "f"))
		s.shutOut(h, anyone())
		s.b.graph().Child = &failsOnce{s.b.graph().Child, failure}
		for _, want := range []syscall.Errno{failure, syscall.EACCES} {
			if st := s.b.Open(nil, &gofuse.OpenIn{InHeader: h}, &gofuse.OpenOut{}); st != gofuse.Status(want) {
				t.Errorf("open: %v, want %v", st, want)
			}
		}
	}
}

// A user whom an ACL shuts out cannot touch the file.
func TestACLGuardsTimes(t *testing.T) {
	s := newSite(t)
	in := &gofuse.SetAttrIn{}
	in.InHeader = stranger(t, s.file(s.a, "f"))
	in.Valid = gofuse.FATTR_ATIME | gofuse.FATTR_ATIME_NOW | gofuse.FATTR_MTIME | gofuse.FATTR_MTIME_NOW
	s.shutOut(in.InHeader, anyone())
	if st := s.b.SetAttr(nil, in, &gofuse.AttrOut{}); st != gofuse.EACCES {
		t.Errorf("touch: %v", st)
	}
}

// Another client changes the mode of a set-user-id program that a user has open. The user's write does not undo that.
func TestWriteKeepsAnothersMode(t *testing.T) {
	for theirs, want := range map[uint32]uint32{0o700: 0o700, 0o4700: 0o700} {
		s := newSite(t)
		n := s.file(s.a, "f")
		chmod := func(mode uint32) {
			_, err := s.top.Setattr(background,
				&fop.SetattrReq{Req: anyone(), GFID: n.gfid, Valid: fop.SetMode, Mode: mode})
			s.ok(status(err))
		}
		chmod(0o4777)
		s.stat(n)
		fh := s.openAs(n, syscall.O_WRONLY|syscall.O_APPEND, 2)
		chmod(theirs)
		_, st := s.b.Write(nil, &gofuse.WriteIn{InHeader: header(n), Fh: fh, WriteFlags: gofuse.WRITE_KILL_SUIDGID},
			[]byte("data"))
		s.ok(st)
		if got := n.Newest().Mode; got != want {
			t.Errorf("after chmod %o and a write the mode is %o, want %o", theirs, got, want)
		}
	}
}
