package permit

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The directory and the file of a twin.
var dirGFID, fileGFID = fop.GFID{1}, fop.GFID{2}

// A twin is a brick that shows a directory of this machine with its file f. It changes nothing, and says that it has.
type twin struct {
	xlator.Pass
	dir string
}

var errAllowed = errors.New("the request has come to the brick")

func (x *twin) Lookup(_ context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	path := map[fop.GFID]string{dirGFID: x.dir, fileGFID: x.dir + "/f"}[q.GFID]
	if q.Name != "" {
		path = x.dir + "/" + q.Name
	}
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return nil, err
	}
	r := &fop.LookupReply{Iatt: fop.Iatt{Type: fop.TypeOfMode(st.Mode), Mode: st.Mode & 0o7777, UID: st.Uid,
		GID: st.Gid, Nlink: 1}}
	acl := make([]byte, 256)
	if n, err := unix.Getxattr(path, fop.ACLAccess, acl); err == nil {
		r.Xattrs = []fop.Xattr{{Name: fop.ACLAccess, Value: acl[:n]}}
	}
	return r, nil
}

func (*twin) Links(context.Context, *fop.LinksReq) (*fop.LinksReply, error) {
	return &fop.LinksReply{Links: []fop.Link{{Parent: dirGFID, Name: "f"}}}, nil
}

func (*twin) Open(context.Context, *fop.OpenReq) (*xlator.OpenReply, error) { return nil, errAllowed }
func (*twin) Mkdir(context.Context, *fop.MkdirReq) (*fop.EntryReply, error) { return nil, errAllowed }
func (*twin) Unlink(context.Context, *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return nil, errAllowed
}
func (*twin) Rename(context.Context, *fop.RenameReq) (*fop.RenameReply, error) {
	return nil, errAllowed
}
func (*twin) Setattr(context.Context, *fop.SetattrReq) (*fop.InodeReply, error) {
	return nil, errAllowed
}
func (*twin) Setxattr(context.Context, *fop.SetxattrReq) (*fop.InodeReply, error) {
	return nil, errAllowed
}

func errOf[R any](_ R, err error) error { return err }

// asUser calls f in a thread with the ids of a user.
func asUser(c *fop.Caller, f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocked: the thread ends with the goroutine
		unix.Setgroups([]int{int(c.Groups[0])})
		unix.Setfsgid(int(c.GID))
		unix.Setfsuid(int(c.UID))
		done <- f()
	}()
	return <-done
}

// scramble gives an inode a random owner, mode and ACL. The permissions are among perms.
func scramble(t *testing.T, rng *rand.Rand, path string, perms uint16) {
	id := func() uint32 { return rng.Uint32N(4) }
	perm := func() uint16 { return uint16(rng.Uint32()|rng.Uint32()) & perms }
	acl := fop.ACL{{Tag: fop.ACLUserObj, Perm: perm()}, {Tag: fop.ACLUser, Perm: perm(), ID: id()},
		{Tag: fop.ACLGroupObj, Perm: perm()}, {Tag: fop.ACLGroup, Perm: perm(), ID: id()},
		{Tag: fop.ACLMask, Perm: perm()}, {Tag: fop.ACLOther, Perm: perm()}}
	if rng.IntN(2) == 0 {
		acl = fop.ACL{acl[0], acl[2], acl[5]} // mode bits only
	}
	if err := errors.Join(os.Chown(path, int(id()), int(id())), unix.Chmod(path, rng.Uint32()&unix.S_ISVTX),
		unix.Setxattr(path, fop.ACLAccess, acl.Bytes(), 0)); err != nil {
		t.Fatal(err)
	}
}

// For random users, owners, modes and ACLs, the brick says what this machine's kernel says. Files are not executable
// here: see user.mayRead.
func TestAsTheKernel(t *testing.T) {
	tier.Root(t)
	t.Chdir(t.TempDir())
	os.Chmod(".", 0o755)
	ctx, rng, x := t.Context(), rand.New(rand.NewPCG(1, 1)), &twin{dir: "d"}
	v, seen := Over(x, x, Rights{}), map[error]int{}
	for round := range 2000 {
		if err := errors.Join(os.RemoveAll("d"), os.Mkdir("d", 0), os.WriteFile("d/f", nil, 0)); err != nil {
			t.Fatal(err)
		}
		scramble(t, rng, "d", 7)
		scramble(t, rng, "d/f", 6)
		user := &fop.Caller{UID: rng.Uint32N(4), GID: rng.Uint32N(4), Groups: []uint32{rng.Uint32N(4)}, PID: 1}
		q, id, flags := fop.Req{Caller: user}, rng.Uint32N(4), rng.Uint32N(3)
		set := func(valid fop.SetattrValid, at fop.Time) error {
			return errOf(v.Setattr(ctx, &fop.SetattrReq{Req: q, GFID: fileGFID, Valid: valid, UID: id, GID: id,
				Mtime: at}))
		}
		ops := []struct {
			brick  error
			kernel func() error
		}{
			{errOf(v.Open(ctx, &fop.OpenReq{Req: q, GFID: fileGFID, Flags: flags})), func() error {
				fd, err := unix.Open("d/f", int(flags), 0)
				unix.Close(fd)
				return err
			}},
			{errOf(v.Mkdir(ctx, &fop.MkdirReq{Req: q, Parent: dirGFID, Name: "n"})),
				func() error { return unix.Mkdir("d/n", 0) }},
			{errOf(v.Unlink(ctx, &fop.UnlinkReq{Req: q, Parent: dirGFID, Name: "f"})),
				func() error { return unix.Unlink("d/f") }},
			{errOf(v.Rename(ctx, &fop.RenameReq{Req: q, OldParent: dirGFID, OldName: "f", NewParent: dirGFID,
				NewName: "n"})), func() error { return unix.Rename("d/f", "d/n") }},
			{errOf(v.Setxattr(ctx, &fop.SetxattrReq{Req: q, GFID: fileGFID, Xattrs: []fop.Xattr{{Name: "user.a"}}})),
				func() error { return unix.Setxattr("d/f", "user.a", nil, 0) }},
			{set(fop.SetMode, user.Time), func() error { return unix.Chmod("d/f", 0) }},
			{set(fop.SetUID, user.Time), func() error { return unix.Chown("d/f", int(id), -1) }},
			{set(fop.SetGID, user.Time), func() error { return unix.Chown("d/f", -1, int(id)) }},
			{set(fop.SetMtime, user.Time), func() error { return unix.Utimes("d/f", nil) }},
			{set(fop.SetMtime, fop.Time{Sec: 1}), func() error { return unix.Utimes("d/f", make([]unix.Timeval, 2)) }},
		}
		op := ops[round%len(ops)]
		got := cmp.Or(errOf(v.Lookup(ctx, &fop.LookupReq{Req: q, Parent: dirGFID, Name: "f"})), op.brick)
		if want := cmp.Or(asUser(user, op.kernel), errAllowed); got != want {
			t.Fatalf("round %d, user %+v: %v, and the kernel says %v", round, user, got, want)
		}
		seen[got]++
	}
	if min(seen[errAllowed], seen[syscall.EACCES], seen[syscall.EPERM]) < 100 {
		t.Errorf("the answers are too much alike: %v", seen)
	}
}
