package permit

import (
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A new file gets its directory's group, and keeps set-group-id if that group may not run it. An ACL must not make a
// program of it then: that would lend a group which its maker is not in.
func TestACLLendsNoGroup(t *testing.T) {
	tier.Root(t)
	x, err := posix.New(env, xlator.Options{"directory": t.TempDir()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer x.Close()
	ctx := t.Context()
	if _, err := x.Setattr(ctx, &fop.SetattrReq{Req: own, GFID: fop.RootGFID, Valid: fop.SetMode,
		Mode: 0o2777}); err != nil {
		t.Fatal(err)
	}
	v := Over(x, x, Rights{Squash: SquashRoot, AnonUID: 5, AnonGID: 5})
	q := fop.Req{Caller: &fop.Caller{UID: 7, GID: 7, PID: 1, Mount: 1, Check: true}}
	acl := []fop.Xattr{{Name: fop.ACLAccess, Value: fop.ACL{{Tag: fop.ACLUserObj, Perm: 7},
		{Tag: fop.ACLGroupObj, Perm: 5}, {Tag: fop.ACLOther, Perm: 5}}.Bytes()}}
	mknod := func(name string, g fop.GFID, xattrs []fop.Xattr) error {
		return errOf(v.Mknod(ctx, &fop.MknodReq{Req: q, Parent: fop.RootGFID, Name: name, GFID: g, Type: fop.TypeReg,
			Mode: 0o2644, Xattrs: xattrs}))
	}
	for way, do := range map[string]func(fop.GFID) error{
		"Mknod": func(g fop.GFID) error { return mknod("a", g, acl) },
		"Create": func(g fop.GFID) error {
			return errOf(v.Create(ctx, &fop.CreateReq{Req: q, Parent: fop.RootGFID, Name: "b", GFID: g, Mode: 0o2644,
				Xattrs: acl}))
		},
		"Setxattr": func(g fop.GFID) error {
			if err := mknod("c", g, nil); err != nil {
				t.Fatal(err)
			}
			return errOf(v.Setxattr(ctx, &fop.SetxattrReq{Req: q, GFID: g, Xattrs: acl}))
		},
	} {
		g := fop.NewGFID()
		if err := do(g); err != syscall.EPERM {
			t.Errorf("%s: %v, want EPERM", way, err)
		}
		if r, err := x.Stat(ctx, &fop.StatReq{Req: own, GFID: g}); err == nil && r.Iatt.Mode&0o010 != 0 {
			t.Errorf("%s has made a file of group %d with mode %o", way, r.Iatt.GID, r.Iatt.Mode)
		}
	}
}
