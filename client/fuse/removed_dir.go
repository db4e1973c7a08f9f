package fuse

import (
	"slices"
	"sync"
	"syscall"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// A removedDir is what is left of a directory that this mount has removed while a program had it open: its attributes.
// The bricks cannot keep it as they keep a file, since only one brick of each set has a directory open. Nothing can
// give it a name again, so the mount's memory is enough.
type removedDir struct {
	mu     sync.Mutex // guards the rest
	iatt   fop.Iatt
	xattrs []fop.Xattr
}

// keepIfOpen is called before a name is removed or replaced. The caller passes the outcome to done.
func (b *Bridge) keepIfOpen(h *gofuse.InHeader, at entry) (done func(error)) {
	n := b.names.nodeAt(at)
	isOfNode := func(h *dirHandle) bool { return h.node == n }
	if n == nil || n.Newest().Type != fop.TypeDir || b.dirs.find(isOfNode) == nil {
		return func(error) {}
	}
	d := &removedDir{iatt: n.Newest()}
	d.iatt.Nlink, d.iatt.Ctime = 0, b.req(h).Caller.Time
	if !n.hasNoXattrs() {
		x, err := b.top.Getxattr(background, &fop.GetxattrReq{Req: b.req(h), GFID: n.gfid})
		if err != nil {
			return func(error) {}
		}
		d.xattrs = x.Xattrs
	}
	return func(err error) {
		if err == nil {
			n.removed.Store(d)
		}
	}
}

// removedDir returns what answers for n, or nil if the bricks do. They have the last word, since another client may
// have given the name to another directory just before, and a power failure may have undone the removal.
func (b *Bridge) removedDir(h *gofuse.InHeader, n *node) *removedDir {
	d := n.removed.Load()
	if d == nil {
		return nil
	}
	r, err := b.top.Stat(background, &fop.StatReq{Req: b.req(h), GFID: n.gfid})
	if fop.IsGone(err) || err == nil && r.Iatt.Nlink == 0 {
		return d
	}
	return nil
}

// setattr makes the changes in q, if any, and returns the attributes.
func (d *removedDir) setattr(q *fop.SetattrReq) *fop.Iatt {
	d.mu.Lock()
	defer d.mu.Unlock()
	if q.Valid != 0 {
		q.Apply(&d.iatt)
		d.iatt.Ctime = q.Caller.Time
	}
	return new(d.iatt)
}

func (d *removedDir) getxattrs() []fop.Xattr {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.xattrs)
}

// setxattr takes the flags of setxattr(2). It keeps value, and removes the xattr if that is nil.
func (d *removedDir) setxattr(name string, value []byte, flags uint32) gofuse.Status {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, has := fop.XattrOf(d.xattrs, name); has && flags&unix.XATTR_CREATE != 0 {
		return gofuse.Status(syscall.EEXIST)
	} else if !has && flags&unix.XATTR_REPLACE != 0 {
		return gofuse.ENODATA
	}
	d.xattrs = slices.DeleteFunc(d.xattrs, func(x fop.Xattr) bool { return x.Name == name })
	if value != nil {
		d.xattrs = append(d.xattrs, fop.Xattr{Name: name, Value: value})
	}
	return gofuse.OK
}

// getxattr reads one xattr of a node, or all of them if name is empty.
func (b *Bridge) getxattr(h *gofuse.InHeader, n *node, name string) (*fop.GetxattrReply, error) {
	if d := b.removedDir(h, n); d != nil {
		return &fop.GetxattrReply{Xattrs: d.getxattrs()}, nil
	}
	header, err := b.xattrReq(h, name)
	if err != nil {
		return nil, err
	}
	return b.top.Getxattr(background, &fop.GetxattrReq{Req: header, GFID: n.gfid, Name: name})
}
