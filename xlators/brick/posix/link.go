package posix

import (
	"context"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// Link implements xlator.Entries. EPERM: the inode is a directory.
func (b *brick) Link(_ context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	p, err := b.getDir(q.Parent)
	if err != nil {
		return nil, err
	}
	defer b.put(p)
	if err := checkEntry(q.Parent, q.Name, q.Caller); err != nil {
		return nil, err
	}
	in, err := b.get(q.GFID)
	if err != nil {
		return nil, err
	}
	defer b.put(in)
	return b.link(in, p, q.Name, q.Caller)
}

// link gives in another name, also if its last one is gone and a File keeps it.
func (b *brick) link(in, p *inode, name string, c *fop.Caller) (*fop.EntryReply, error) {
	if in.typ == fop.TypeDir {
		return nil, syscall.EPERM
	}
	pre, err := b.before(p)
	if err != nil {
		return nil, err
	}
	if err := b.linkName(in, p, name); err != nil {
		return nil, staleDir(p, err)
	}
	t := now(c)
	return &fop.EntryReply{Iatt: b.after(in, timeC, t), PreDir: pre, PostDir: b.after(p, timeC|timeM, t)}, nil
}

func (b *brick) linkName(in, p *inode, name string) error {
	unlockName := b.names.lock(b.names.ofName(p.gfid, name))
	defer unlockName()
	unlock := b.gfids.lock(b.gfids.of(in.gfid))
	defer unlock()
	b.quota.track(in)
	defer b.quota.relinked(in)
	if in.gone.Load() { // as in openFile
		return syscall.ESTALE
	}
	var st unix.Statx_t
	if err := b.stat(in, &st); err != nil {
		return err
	}
	if in.parked.Load() && b.isSuperseded(in, &st) {
		return syscall.ESTALE
	}
	if b.exists(p, name) {
		return syscall.EEXIST
	}
	var err error
	if st.Nlink <= fop.MostLinks+1 {
		err = b.addPath(in, p.gfid, name)
	} else if key, _ := gfid2path(p.gfid, name); b.gfid2path {
		err = b.addOverflow(in.gfid, p.gfid, key)
	}
	if err != nil {
		return err
	}
	if err := unix.Linkat(b.dot, in.rel(), p.fd, name, 0); err != nil {
		b.delPath(in, p.gfid, name)
		return err
	}
	if in.parked.Load() {
		if err := unix.Renameat(b.parkDir, in.gfid.String(), b.dot, in.path[in.relAt:]); err != nil {
			return err
		}
		in.parked.Store(false)
	}
	return nil
}

// isSuperseded reports whether another inode with the GFID of a parked one has taken its place: in the table, at its
// handle, or among the parked, which st describes (TestLinkOfSupersededFile). in's stripe is held.
func (b *brick) isSuperseded(in *inode, st *unix.Statx_t) bool {
	var handle unix.Statx_t
	return !b.table.has(in) || identOf(st) != in.id ||
		statAt(b.dot, in.path[in.relAt:], &handle) == nil && handle.Nlink > 1 && identOf(&handle) != in.id
}

// addPath records a name that in is about to get. Healing and quotas go by these records, and nothing adds a missing
// one later. So on a full or failing disk the operation has to fail, which gets the brick blamed and healed. An inode
// that could never hold the record, such as one with many names on ext4, goes without (overflow.go).
func (b *brick) addPath(in *inode, parent fop.GFID, name string) error {
	if !b.gfid2path {
		return nil
	}
	k, v := gfid2path(parent, name)
	err := b.setx(in, k, v, 0)
	if err == nil || err == syscall.EIO || fop.IsFull(err) && !b.hasFreeBlocks() {
		return err
	}
	b.log.Warn("cannot record a name in gfid2path", "gfid", in.gfid, "parent", parent, "name", name, "error", err)
	return b.addOverflow(in.gfid, parent, k)
}

// fewPaths is how many recorded names of an inode are never dropped to free space.
const fewPaths = 4

// setxInPlaceOfPaths sets an xattr that did not fit, by dropping recorded names. On ext4 all xattrs of an inode share
// one block. Filled by names, it would have no space for marks, and the file could be neither changed nor healed. If
// that does not help, the records stay.
func (b *brick) setxInPlaceOfPaths(in *inode, name string, v []byte, flags int) error {
	var err error = syscall.ENOSPC
	var fs unix.Statfs_t
	if unix.Fstatfs(b.dot, &fs) != nil || fs.Type != unix.EXT4_SUPER_MAGIC {
		return err
	}
	names, _ := b.listx(in)
	paths := slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, fop.PathXattrPrefix) })
	var dropped []fop.Xattr
	for ; len(paths) > fewPaths && err == syscall.ENOSPC; paths = paths[1:] {
		if was, e := b.getx(in, paths[0], make([]byte, 512)); e == nil && b.removex(in, paths[0]) == nil {
			dropped = append(dropped, fop.Xattr{Name: paths[0], Value: was})
			err = b.setxOnce(in, name, v, flags)
		}
	}
	for _, x := range dropped {
		if err != nil {
			b.setxOnce(in, x.Name, x.Value, 0)
		} else if parent, _, ok := parsePath(x.Value); ok {
			_ = b.addOverflow(in.gfid, parent, x.Name) // the mark matters more
		}
	}
	return err
}

// delPath forgets a name of in.
func (b *brick) delPath(in *inode, parent fop.GFID, name string) {
	if b.gfid2path {
		k, _ := gfid2path(parent, name)
		if b.removex(in, k) != nil {
			b.delOverflow(in.gfid, parent, k)
		}
	}
}
