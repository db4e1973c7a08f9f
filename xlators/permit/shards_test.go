package permit

import (
	"errors"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// Even with the most generous modes and a known GFID, a shard is no way around the permissions of its file.
func TestShardsAreForUnrestrictedClients(t *testing.T) {
	for _, c := range []struct {
		rights      Rights
		read, write bool
	}{
		{Rights{}, true, true},
		{Rights{ReadOnly: true}, true, false},
		{Rights{Squash: SquashRoot, AnonUID: 5}, false, false},
		{Rights{Squash: SquashAll, AnonUID: 5}, false, false},
		{Rights{Dirs: []string{"/d"}}, false, false},
	} {
		x, ctx, shard, dir := memBrick(t), t.Context(), fop.NewGFID(), fop.NewGFID()
		mknod := func(parent, g fop.GFID, name string, xs ...fop.Xattr) *fop.MknodReq {
			return &fop.MknodReq{Req: own, Parent: parent, Name: name, GFID: g, Type: fop.TypeReg, Mode: 0o666,
				Xattrs: xs}
		}
		mkdir := func(name string, g fop.GFID) error {
			return errOf(x.Mkdir(ctx, &fop.MkdirReq{Req: own, Parent: fop.RootGFID, Name: name, GFID: g, Mode: 0o777}))
		}
		if err := errors.Join(mkdir(fop.ShardDirName, fop.ShardDir), mkdir("d", dir),
			errOf(x.Setattr(ctx, &fop.SetattrReq{Req: own, GFID: fop.RootGFID, Valid: fop.SetMode, Mode: 0o777})),
			errOf(x.Mknod(ctx, mknod(fop.ShardDir, shard, "s.1")))); err != nil {
			t.Fatal(err)
		}
		v := Over(x, x, c.rights)
		check := func(what string, allowed bool, err error) {
			if allowed != (err == nil) {
				t.Errorf("%+v: %s: %v", c.rights, what, err)
			}
		}
		check("lookup", c.read, errOf(v.Lookup(ctx, &fop.LookupReq{Req: own, Parent: fop.ShardDir, Name: "s.1"})))
		check("list", c.read, errOf(v.Opendir(ctx, &fop.OpendirReq{Req: own, GFID: fop.ShardDir})))
		check("read", c.read, errOf(v.Open(ctx, &fop.OpenReq{Req: own, GFID: shard})))
		check("write", c.write, errOf(v.Open(ctx, &fop.OpenReq{Req: own, GFID: shard, Flags: syscall.O_WRONLY})))
		check("link", c.write, errOf(v.Link(ctx, &fop.LinkReq{Req: own, GFID: shard, Parent: dir, Name: "l"})))
		check("fill a hole", c.write, errOf(v.Mknod(ctx, mknod(fop.ShardDir, fop.NewGFID(), "s.2"))))
		check("create a sharded file", c.write,
			errOf(v.Mknod(ctx, mknod(dir, fop.NewGFID(), "f", fop.Xattr{Name: fop.ShardXattr}))))
		check("unlink", c.write, errOf(v.Unlink(ctx, &fop.UnlinkReq{Req: own, Parent: fop.ShardDir, Name: "s.1"})))
		check("rename /.shard", c.write, errOf(v.Rename(ctx, &fop.RenameReq{Req: own, OldParent: fop.RootGFID,
			OldName: fop.ShardDirName, NewParent: fop.RootGFID, NewName: "mine"})))
	}
}
