package posix

import (
	"context"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// virtualGFID is computed, never stored.
const virtualGFID = "glusterfs.gfid.string"

// Bounds on the xattrs of one inode in a reply, in bytes. A request could otherwise name a value of 64 KiB a million
// times, and XFS lets an inode have thousands of such values.
const (
	maxNamedXattrs = 256 << 10 // those that a request names
	maxAllXattrs   = 16 << 20  // all of them; the network carries no larger reply
)

// xattrSize is roughly how many bytes of memory an xattr takes in a reply.
func xattrSize(name string, value []byte) int { return 40 + len(name) + len(value) }

// Getxattr implements xlator.Inodes.
func (b *brick) Getxattr(_ context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	in, err := b.get(q.GFID)
	if err != nil {
		return nil, err
	}
	defer b.put(in)
	if r, ok, err := b.virtual(in, q.Name); ok {
		return r, err
	}
	switch {
	case q.Name == "":
		return b.allXattrs(in, q.Internal)
	case q.Name == virtualGFID:
		return one(q.Name, []byte(in.gfid.String())), nil
	case q.Name == fop.PathsXattr:
		paths, err := b.paths(in)
		if err != nil {
			return nil, err
		}
		return one(q.Name, []byte(strings.Join(paths, ":"))), nil
	case strings.HasPrefix(q.Name, "glusterfs."):
		return nil, syscall.ENODATA
	case !q.Internal && fop.XattrIs(q.Name, fop.XattrInternal) && q.Name != fop.Label:
		return nil, getErr(q.Name)
	case len(q.Name) > 255:
		return nil, syscall.ERANGE
	}
	if clientName(q.Name) && b.isBare(in) {
		return nil, syscall.ENODATA
	}
	b.flushIf(in, q.Name)
	v, err := b.getx(in, onDisk(q.Name, q.Internal), nil)
	if err == syscall.ENODATA && !q.Internal && fop.MayBeUnlisted(q.Name) {
		if _, absent := b.getx(in, fop.UnlistedXattr, nil); absent == nil {
			return nil, syscall.E2BIG
		}
	}
	if err != nil {
		return nil, err
	}
	return one(q.Name, v), nil
}

// Links implements xlator.Inodes.
func (b *brick) Links(_ context.Context, q *fop.LinksReq) (*fop.LinksReply, error) {
	in, err := b.get(q.GFID)
	if err != nil {
		return nil, err
	}
	defer b.put(in)
	ls, err := b.links(in)
	return &fop.LinksReply{Links: ls}, err
}

// Decide has nothing to do, because a brick is a single copy.
func (*brick) Decide(context.Context, *fop.DecideReq) (*fop.Answer, error) {
	return &fop.Answer{}, nil
}

// control adds this translator's part of xlator.Brick.
type control struct {
	xlator.Brick
	b *brick
}

// Brick implements xlator.Xlator.
func (b *brick) Brick() xlator.Brick { return control{xlator.BareBrick{}, b} }

func (c control) Grant(_ context.Context, q *fop.GrantReq) (*fop.Space, error) {
	return new(c.b.grant(q)), nil
}

func (c control) ProbeDisk(context.Context, *fop.Req) (*fop.Empty, error) {
	if err := c.b.probe(); err != nil {
		return nil, syscall.EIO
	}
	return &fop.Empty{}, nil
}

func one(name string, v []byte) *fop.GetxattrReply {
	return &fop.GetxattrReply{Xattrs: []fop.Xattr{{Name: name, Value: v}}}
}

// flushIf writes the times to the disk if name is the xattr that holds them.
func (b *brick) flushIf(in *inode, name string) {
	if name == fop.TimesXattr {
		b.writeMdata(in)
	}
}

// allXattrs returns all xattrs with their values; internal ones too if internal.
func (b *brick) allXattrs(in *inode, internal bool) (*fop.GetxattrReply, error) {
	if internal {
		b.writeMdata(in)
	} else if b.isBare(in) {
		return &fop.GetxattrReply{}, nil
	}
	names, err := b.listx(in)
	if err != nil {
		return nil, err
	} else if !internal && slices.Contains(names, fop.UnlistedXattr) {
		return nil, syscall.E2BIG
	}
	r := &fop.GetxattrReply{}
	size, big := 0, false
	for _, n := range names {
		if !internal && !forClients(n) || n == fop.ChecksumXattr { // a copy of that would soon be wrong
			continue
		}
		v, err := b.getx(in, n, nil)
		if err == syscall.ENODATA {
			continue // removed meanwhile
		}
		if err != nil {
			return nil, err
		}
		if size += xattrSize(n, v); size > maxAllXattrs {
			return nil, syscall.EMSGSIZE
		}
		if size > maxNamedXattrs && !big {
			big = true
			b.bigXattrs.Lock()
			defer b.bigXattrs.Unlock()
		}
		if n == fop.StoredLabel && !internal {
			n = fop.Label
		}
		r.Xattrs = append(r.Xattrs, fop.Xattr{Name: n, Value: v})
	}
	return r, nil
}

func (b *brick) isBare(in *inode) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	b.load(in)
	return in.loaded && in.bare
}

// Setxattr implements xlator.Inodes. A GFID cannot be changed.
func (b *brick) Setxattr(_ context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	for _, x := range q.Xattrs {
		if err := maySet(x.Name, q.Internal); err != nil {
			return nil, err
		}
	}
	which := timeC
	if q.Modifies {
		which |= timeM
	} else if storesReceipts(q) {
		which = 0
	}
	return b.changeXattrs(q.GFID, q.Caller, which, func(in *inode) error {
		for _, x := range q.Xattrs {
			x.Name = onDisk(x.Name, q.Internal)
			if !q.Internal && q.ByProgram() && (b.crowdsOutCounters(in, x) || b.exceedsLimits(in, x)) {
				return syscall.E2BIG
			}
			err := b.setx(in, x.Name, x.Value, int(q.Flags))
			if err == syscall.ENOSPC && !q.Internal && q.ByProgram() && b.hasFreeBlocks() {
				return syscall.E2BIG
			}
			if err != nil {
				return err
			}
			if x.Name == fop.TimesXattr {
				if m, ok := decodeMdata(x.Value); ok {
					in.md, in.hasMd, in.dirty = m, true, false
				}
				continue
			}
			if strings.HasPrefix(x.Name, "system.") {
				in.loaded = false // the kernel may store an ACL as a mode, or not at all
			}
			if in.loaded {
				in.cacheSet(x.Name, x.Value)
			}
		}
		return nil
	})
}

// Limits on the xattrs that applications give one inode, in bytes. XFS stores any number, but Linux lists no more than
// 64 KiB of names, ours included. An inode whose xattrs cannot be listed, or do not fit into a message, can be neither
// healed, migrated, kept in a snapshot nor geo-replicated.
const (
	maxXattrNames  = 32 << 10
	maxXattrValues = 1 << 20
)

// exceedsLimits reports whether setting x would take an inode beyond maxXattrNames or maxXattrValues, or further so.
func (b *brick) exceedsLimits(in *inode, x fop.Xattr) bool {
	if in.loaded && in.bare {
		return false
	}
	all, err := b.listx(in)
	if err != nil {
		return err == syscall.E2BIG // setting x reports any other problem
	}
	names, values, replaced := len(x.Name)+1, len(x.Value), -1
	for _, name := range all {
		if !forClients(name) {
			continue
		}
		if old, _ := b.getx(in, name, nil); name == x.Name {
			replaced = len(old)
		} else {
			names, values = names+len(name)+1, values+len(old)
		}
	}
	return names > maxXattrNames && replaced < 0 || values > maxXattrValues && len(x.Value) > replaced
}

// crowdsOutCounters reports whether setting x would leave too little space for gofs's own xattrs. On ext4 all xattrs of
// an inode share one block, and a file that cannot store pending counters cannot be changed while a brick is offline.
func (b *brick) crowdsOutCounters(in *inode, x fop.Xattr) bool {
	var fs unix.Statfs_t
	if unix.Fstatfs(b.dot, &fs) != nil || fs.Type != unix.EXT4_SUPER_MAGIC {
		return false
	}
	block := int(fs.Bsize)
	cost := func(name string, value []byte) int {
		const header = 20       // with padding
		if len(value) > block { // ext4 refuses it, or stores it elsewhere (ea_inode)
			return header + len(name)
		}
		return header + len(name) + len(value)
	}
	used := cost(x.Name, x.Value)
	names, _ := b.listx(in) // setting x reports any problem with the inode
	for _, name := range names {
		if !forClients(name) {
			continue
		}
		old, err := b.getx(in, name, nil)
		if name != x.Name {
			used += cost(name, old)
		} else if err == nil && cost(name, old) >= cost(name, x.Value) {
			return false
		}
	}
	return used > block-min(1024, block/2)
}

// maySet reports why a client, or (internal) a translator, may not set name.
func maySet(name string, internal bool) error {
	switch {
	case name == "" || strings.IndexByte(name, 0) >= 0:
		return syscall.EINVAL
	case len(name) > 255:
		return syscall.ERANGE
	case name == fop.GFIDXattr, name == fop.ChecksumXattr:
		return syscall.EPERM
	case !internal && fop.XattrIs(name, fop.XattrInternal) && name != fop.Label:
		return setErr(name)
	}
	return nil
}

// Removexattr implements xlator.Inodes.
func (b *brick) Removexattr(_ context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	for _, n := range q.Names {
		if err := maySet(n, q.Internal); err != nil {
			return nil, err
		}
	}
	return b.changeXattrs(q.GFID, q.Caller, timeC, func(in *inode) error {
		in.loaded = in.loaded && len(q.Names) == 0 // whether it is bare now must be read anew
		for _, n := range q.Names {
			n = onDisk(n, q.Internal)
			if err := b.removex(in, n); err != nil && !(q.Internal && err == syscall.ENODATA) {
				return err
			}
			if n == fop.TimesXattr {
				in.hasMd, in.dirty = false, false
			}
		}
		return nil
	})
}

// changeXattrs calls f, with in.mu held, to change xattrs of g, and advances the given times.
func (b *brick) changeXattrs(g fop.GFID, c *fop.Caller, which times, f func(*inode) error) (*fop.InodeReply, error) {
	in, err := b.get(g)
	if err != nil {
		return nil, err
	}
	defer b.put(in)
	b.quota.begin(in)
	defer b.quota.end(in, -1)
	pre, err := b.before(in)
	if err != nil {
		return nil, err
	}
	in.mu.Lock()
	b.load(in)
	err = f(in)
	if in.dirty && in.hasMd && !in.loaded { // the disk's times are about to be read again
		in.dirty = false
		_ = b.setx(in, fop.TimesXattr, in.md.encode(), 0)
	}
	in.xattrsMeasured = false
	in.mu.Unlock()
	if err != nil {
		in.changed()
		return nil, err
	}
	if which == 0 {
		return &fop.InodeReply{Pre: pre, Post: pre}, nil
	}
	return &fop.InodeReply{Pre: pre, Post: b.afterChangeBy(in, which, c)}, nil
}

// hasFreeBlocks reports whether the disk is clearly not full. ext4 and btrfs also return ENOSPC for an xattr that they
// could never store, and a replica set has to tell the two apart: it may outvote a full disk, but not a limit.
func (b *brick) hasFreeBlocks() bool {
	var fs unix.Statfs_t
	return unix.Fstatfs(b.dot, &fs) == nil && fs.Bavail*uint64(fs.Bsize) > 4<<20
}
