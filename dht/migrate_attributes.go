package dht

import (
	"context"
	"slices"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// copyAttributes gives the new inode the file's owner, times and xattrs. The owner comes first: its change would take
// the file's capabilities away.
func (m *migration) copyAttributes(ctx context.Context) error {
	a := &m.file
	if _, err := m.d.vol.Subs[m.to].Setattr(ctx, &fop.SetattrReq{Req: m.on(m.to), GFID: m.gfid,
		Valid: fop.SetUID | fop.SetGID | fop.SetAtime | fop.SetMtime | fop.SetCtime, UID: a.UID, GID: a.GID,
		Atime: a.Atime, Mtime: a.Mtime, Ctime: a.Ctime}); err != nil {
		return err
	}
	return m.copyXattrs(ctx)
}

// copyXattrs gives the new inode the programs' xattrs, and takes away what an earlier try has left.
func (m *migration) copyXattrs(ctx context.Context) error {
	want, err := m.xattrsOn(ctx, m.from)
	if err != nil {
		return err
	}
	there, err := m.xattrsOn(ctx, m.to)
	if err != nil {
		return err
	}
	var left []string
	for _, x := range there {
		if _, keep := fop.XattrOf(want, x.Name); !keep {
			left = append(left, x.Name)
		}
	}
	if len(left) > 0 {
		if err := m.removeXattrs(ctx, m.to, left...); err != nil {
			return err
		}
	}
	if len(want) == 0 {
		return nil
	}
	_, err = m.d.vol.Subs[m.to].Setxattr(ctx, &fop.SetxattrReq{Req: m.on(m.to), GFID: m.gfid, Xattrs: want,
		Internal: true})
	return err
}

// largeXattrs is from how many bytes on a file's xattrs may be why it cannot migrate: half a block of ext4.
const largeXattrs = 2048

// xattrsTooLarge reports whether the file's xattrs explain an ENOSPC: they are large, and the new subvolume has room.
// On ext4 all xattrs of an inode share one block, and what does not fit is refused as if the disk were full.
func (m *migration) xattrsTooLarge(ctx context.Context) bool {
	xs, _ := m.xattrsOn(ctx, m.from) // after an error there are none
	size := 0
	for _, x := range xs {
		size += len(x.Name) + len(x.Value) + xattrEntry
	}
	if size < largeXattrs {
		return false
	}
	room := m.d.vol.AskRoom(ctx, &m.own)[m.to]
	return room != nil && !m.d.vol.FullWith(room, subvols.Occupied(&m.file))
}

// xattrEntry is what ext4 needs for an xattr besides its name and value.
const xattrEntry = 16

// xattrsOn returns what migratingXattrs makes of the xattrs that the file has on subvolume i.
func (m *migration) xattrsOn(ctx context.Context, i int) ([]fop.Xattr, error) {
	r, err := m.d.vol.Subs[i].Getxattr(ctx, &fop.GetxattrReq{Req: m.own, GFID: m.gfid, Internal: true})
	if err != nil {
		return nil, err
	}
	return migratingXattrs(r.Xattrs), nil
}

// migratingXattrs returns what the new inode gets of a file's xattrs, as a brick stores them.
func migratingXattrs(stored []fop.Xattr) (out []fop.Xattr) {
	for _, x := range stored {
		if x.Name == fop.ACLAccess {
			x.Value = withoutMode(x.Value)
		}
		// The label that programs see has another name on the disk. The other one is from the old brick's kernel.
		if x.Name == fop.StoredLabel || directory.IsProgramXattr(x.Name) && x.Name != fop.Label {
			out = append(out, x)
		}
	}
	return out
}

// withoutMode returns an ACL without the permissions that are also the file's mode. Setting them would change the mode
// of the linkto file, and so make it the file before it is whole. They come back with the mode.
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
