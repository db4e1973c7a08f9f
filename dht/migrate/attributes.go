package migrate

import (
	"context"
	"slices"
	"strings"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// copyAttributes gives the target's inode the file's owner, times and xattrs, and the arrival record. The owner comes
// first, because a chown clears a file's capabilities.
func (j *job) copyAttributes(ctx context.Context, f *migration.File) error {
	target := j.Vol.Subs[j.To]
	if _, err := target.Setattr(ctx, &fop.SetattrReq{Req: f.On(j.To), GFID: f.GFID,
		Valid: fop.SetUID | fop.SetGID | fop.SetAtime | fop.SetMtime | fop.SetCtime, UID: f.UID, GID: f.GID,
		Atime: f.Atime, Mtime: f.Mtime, Ctime: f.Ctime, Writer: f.Writer}); err != nil {
		return err
	}
	want, err := j.xattrsOn(ctx, j.From, f)
	if err != nil {
		return err
	}
	has, err := j.xattrsOn(ctx, j.To, f)
	if err != nil {
		return err
	}
	stale := &fop.RemovexattrReq{Req: f.On(j.To), GFID: f.GFID, Internal: true}
	if _, ok := fop.XattrOf(has, layout.MigratingXattr); ok { // from the last time that the file left this subvolume
		stale.Names = []string{layout.MigratingXattr}
	}
	if _, ok := fop.XattrOf(has, layout.OriginalXattr); ok { // likewise
		stale.Names = append(stale.Names, layout.OriginalXattr)
	}
	for _, x := range migratingXattrs(has) {
		if _, keep := fop.XattrOf(want, x.Name); !keep {
			stale.Names = append(stale.Names, x.Name)
		}
	}
	if len(stale.Names) > 0 {
		if _, err := target.Removexattr(ctx, stale); err != nil {
			return err
		}
	}
	_, err = target.Setxattr(ctx, &fop.SetxattrReq{Req: f.AllQuorums(j.To), GFID: f.GFID, Internal: true,
		Xattrs: append(slices.Concat(migratingXattrs(want), f.Receipts), j.Arrival(f))})
	return err
}

// xattrsTooLarge reports whether a file's xattrs explain an ENOSPC from a target that has space. On ext4 all xattrs of
// an inode have to fit into one block.
func (j *job) xattrsTooLarge(ctx context.Context, f *migration.File) bool {
	const halfBlock, entryHeader = 2048, 16
	xs, _ := j.xattrsOn(ctx, j.From, f)
	size := 0
	for _, x := range xs {
		size += len(x.Name) + len(x.Value) + entryHeader
	}
	space := j.Vol.AskSpace(ctx, &j.own)[j.To]
	return size >= halfBlock && space != nil && !j.Vol.FullWith(space, subvols.Occupied(&f.Iatt))
}

func (j *job) xattrsOn(ctx context.Context, sub int, f *migration.File) ([]fop.Xattr, error) {
	r, err := j.Vol.Subs[sub].Getxattr(ctx, &fop.GetxattrReq{Req: j.own, GFID: f.GFID, Internal: true})
	if err != nil {
		return nil, err
	}
	return r.Xattrs, nil
}

// migratingXattrs selects the xattrs that move with a file from those that its brick stores.
func migratingXattrs(stored []fop.Xattr) (out []fop.Xattr) {
	for _, x := range stored {
		if x.Name == fop.ACLAccess {
			x.Value = withoutMode(x.Value)
		}
		// Applications' SELinux labels are stored under another name. fop.Label itself is from the brick's kernel.
		if x.Name == fop.StoredLabel || directory.IsProgramXattr(x.Name) && x.Name != fop.Label ||
			strings.HasPrefix(x.Name, fop.ShardPrefix) || x.Name == fop.DeleterXattr {
			out = append(out, x)
		}
	}
	return out
}

// withoutMode clears the permissions of an ACL that are also mode bits. Setting them would change the mode of the
// linkto file, and so commit the migration too early. The real commit restores them.
func withoutMode(value []byte) []byte {
	acl, ok := fop.ParseACL(value)
	if !ok {
		return value
	}
	group := uint16(fop.ACLGroupObj)
	if slices.ContainsFunc(acl, func(e fop.ACLEntry) bool { return e.Tag == fop.ACLMask }) {
		group = fop.ACLMask
	}
	for i := range acl {
		if e := &acl[i]; e.Tag == fop.ACLUserObj || e.Tag == group || e.Tag == fop.ACLOther {
			e.Perm = 0
		}
	}
	return acl.Bytes()
}
