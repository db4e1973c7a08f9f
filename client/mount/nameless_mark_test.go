package mount

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestProgramsLeaveHalfMarkAlone: with that mark a file would keep the old graph, or be copied over itself. Another
// file's mark means nothing, and may be restored from a backup.
func TestProgramsLeaveHalfMarkAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		brick := newBrick(t)
		old := on(brick)
		s := newGraphSwitch(old, quiet())
		defer s.Close()
		f, g := create(t, s, "f")
		defer f.Close()
		for name, want := range map[string]error{halfMark(g): syscall.EPERM, halfMark(fop.NewGFID()): nil} {
			_, err := s.Removexattr(t.Context(), &fop.RemovexattrReq{Req: asRoot, GFID: g, Names: []string{name}})
			if (err == syscall.EPERM) != (want != nil) {
				t.Errorf("removing %s: %v", name, err)
			}
			if _, err := s.Setxattr(t.Context(), &fop.SetxattrReq{Req: asRoot, GFID: g,
				Xattrs: []fop.Xattr{{Name: "user.a"}, {Name: name}}}); err != want {
				t.Errorf("setting %s: %v, want %v", name, err, want)
			}
		}
		s.install(on(brick))
		time.Sleep(time.Minute)
		if !old.closed.Load() {
			t.Error("the old graph is kept")
		}
	})
}

// noXattrs is a graph that answers Getxattr with an error.
type noXattrs struct {
	xlator.Pass
	err error
}

func (g *noXattrs) Getxattr(context.Context, *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	return nil, g.err
}

// TestFailureIsNotWhole: a file does not move to a copy whose mark could not be read.
func TestFailureIsNotWhole(t *testing.T) {
	for errno, whole := range map[syscall.Errno]bool{syscall.ENODATA: true, syscall.EACCES: true,
		syscall.EOPNOTSUPP: true, syscall.EIO: false, syscall.EINTR: false, syscall.ENOTCONN: false} {
		if err := checkWhole(t.Context(), &noXattrs{err: errno}, fop.NewGFID()); (err == nil) != whole {
			t.Errorf("after %v: %v", errno, err)
		}
	}
}

const accessACL = "system.posix_acl_access"

// withACLs is a graph with the rights of a file's owner. Any access ACL stands for mode 0444.
type withACLs struct{ xlator.Pass }

func (g *withACLs) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	if _, err := g.Child.Setxattr(ctx, q); err != nil {
		return nil, err
	}
	set := &fop.SetattrReq{Req: asRoot, GFID: q.GFID, Mode: 0o444}
	if _, acl := fop.XattrOf(q.Xattrs, accessACL); acl {
		set.Valid = fop.SetMode
	}
	return g.Child.Setattr(ctx, set)
}

func (g *withACLs) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	r, err := g.Child.Stat(ctx, &fop.StatReq{Req: asRoot, GFID: q.GFID})
	if err != nil || r.Iatt.Mode&syscall.S_IWUSR == 0 {
		return nil, syscall.EACCES
	}
	return g.Child.Removexattr(ctx, q)
}

// TestNamelessWithReadOnlyACL: the copy's ACL takes the owner's right to write away, and the mark has yet to go.
func TestNamelessWithReadOnlyACL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGraphSwitch(&withACLs{xlator.Pass{Child: newBrick(t)}}, quiet())
		defer s.Close()
		f := nameless(t, s)
		defer f.Close()
		g := f.(*openFile).gfid
		acl := "\x02\x00\x00\x00" + "\x01\x00\x04\x00\xff\xff\xff\xff" + "\x02\x00\x04\x00\x07\x00\x00\x00" +
			"\x04\x00\x04\x00\xff\xff\xff\xff" + "\x10\x00\x04\x00\xff\xff\xff\xff" + "\x20\x00\x04\x00\xff\xff\xff\xff"
		_, err := s.Setxattr(t.Context(), &fop.SetxattrReq{Req: asRoot, GFID: g,
			Xattrs: []fop.Xattr{{Name: accessACL, Value: []byte(acl)}}})
		must(t, err)
		s.install(&withACLs{xlator.Pass{Child: newBrick(t)}})
		time.Sleep(time.Minute)
		r, err := s.Stat(t.Context(), &fop.StatReq{Req: asRoot, GFID: g})
		if err != nil || r.Iatt.Mode != 0o444 || s.older.Load() != 0 {
			t.Errorf("the file is %+v, %v; %d old graphs are kept", r, err, s.older.Load())
		}
	})
}
