package georep

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A volume has the ways of reading that senders and receivers share.
type volume struct{ xlator.Xlator }

// newCache returns a set of the inodes that were added last.
func newCache() *lru.Cache[fop.GFID, bool] {
	c, _ := lru.New[fop.GFID, bool](1 << 15) // fails only for a size below 1
	return c
}

func asRoot() fop.Req { return fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}} }

// named returns the inode that has a name, or the zero Iatt.
func (v volume) named(ctx context.Context, at fop.Link) (fop.Iatt, error) {
	return v.find(ctx, &fop.LookupReq{Req: asRoot(), Parent: at.Parent, Name: at.Name})
}

// inode returns the inode with a GFID, or the zero Iatt.
func (v volume) inode(ctx context.Context, g fop.GFID) (fop.Iatt, error) {
	return v.find(ctx, &fop.LookupReq{Req: asRoot(), GFID: g})
}

func (v volume) find(ctx context.Context, q *fop.LookupReq) (fop.Iatt, error) {
	r, err := v.Lookup(ctx, q)
	if fop.IsGone(err) {
		return fop.Iatt{}, nil
	} else if err != nil {
		return fop.Iatt{}, err
	}
	return r.Iatt, nil
}

// nameOf returns one of an inode's names, or ENOENT.
func (v volume) nameOf(ctx context.Context, g fop.GFID) (fop.Link, error) {
	links, err := xlator.AskLinks(ctx, v, asRoot().Caller, g)
	for _, at := range links {
		if a, err := v.named(ctx, at); err != nil || a.GFID == g {
			return at, err
		}
	}
	return fop.Link{}, cmp.Or[error](err, syscall.ENOENT)
}

// deepest bounds the depth of a tree. Sets that disagree about a rename could together form a cycle.
const deepest = 1 << 14

// path returns a quoted path for messages. Without a Name, it is that of at.Parent.
func (v volume) path(ctx context.Context, at fop.Link) string {
	path := strings.TrimSuffix("/"+at.Name, "/")
	for at.Parent != fop.RootGFID {
		up, err := v.nameOf(ctx, at.Parent)
		if err != nil || len(path) > unix.PathMax {
			path = fmt.Sprintf("<gfid:%s>%s", at.Parent, path)
			break
		}
		at, path = up, "/"+up.Name+path
	}
	return fmt.Sprintf("%q", cmp.Or(path, "/"))
}

// list calls f with the entries of a directory from an offset on, a page at a time. It never leaves any out silently.
func (v volume) list(ctx context.Context, dir fop.GFID, off uint64, f func([]fop.Dirent) error) error {
	o, err := v.Opendir(ctx, &fop.OpendirReq{Req: asRoot(), GFID: dir})
	if err != nil {
		return err
	}
	defer o.Dir.Close()
	q := fop.ReaddirpReq{Req: asRoot(), Off: off, Size: 64 << 10, Plus: true}
	return xlator.ListAll(ctx, o.Dir, q, func(page []fop.Dirent) (err error) {
		for i := range page {
			// This includes the entry that stands for those of an offline set, whose lookup fails.
			if e := &page[i]; e.Iatt.Nlink == 0 {
				if e.Iatt, err = v.named(ctx, fop.Link{Parent: dir, Name: e.Name}); err != nil {
					return err
				}
			}
		}
		return f(slices.DeleteFunc(page, func(e fop.Dirent) bool { return !e.Iatt.Known() }))
	})
}

// isReplicated reports whether an xattr belongs to applications.
func isReplicated(name string) bool {
	switch space, _, _ := strings.Cut(name, "."); space {
	case "user", "security", "trusted":
		return name == fop.Label || !fop.XattrIs(name, fop.XattrInternal)
	}
	return name == fop.ACLAccess || name == fop.ACLDefault
}

// describe reads what a is lacking.
func (v volume) describe(ctx context.Context, a *fop.Iatt) (geo.Inode, error) {
	in := geo.Inode{GFID: a.GFID, Type: a.Type, Mode: a.Mode, UID: a.UID, GID: a.GID, Atime: a.Atime, Mtime: a.Mtime}
	switch a.Type {
	case fop.TypeReg:
		in.Size = int64(a.Size)
	case fop.TypeChr, fop.TypeBlk:
		in.Rdev = a.Rdev
	case fop.TypeLink:
		r, err := v.Readlink(ctx, &fop.ReadlinkReq{Req: asRoot(), GFID: a.GFID})
		if err != nil {
			return in, err
		}
		in.Target = r.Target
	}
	if a.Flags&fop.IattNoXattrs == 0 {
		r, err := v.Getxattr(ctx, &fop.GetxattrReq{Req: asRoot(), GFID: a.GFID})
		if err != nil {
			return in, err
		}
		in.Xattrs = slices.DeleteFunc(r.Xattrs, func(x fop.Xattr) bool { return !isReplicated(x.Name) })
		slices.SortFunc(in.Xattrs, func(x, y fop.Xattr) int { return cmp.Compare(x.Name, y.Name) })
	}
	return in, nil
}

// difference names the first thing in which two inodes differ, or returns "". Access times do not count.
func difference(a, b *geo.Inode) string {
	switch {
	case a.GFID != b.GFID || a.Type != b.Type || a.Rdev != b.Rdev || a.Target != b.Target:
		return "is another file"
	case a.Size != b.Size:
		return "has another size"
	case a.UID != b.UID || a.GID != b.GID:
		return "has another owner"
	case a.Mode != b.Mode:
		return "has another mode"
	case !slices.EqualFunc(a.Xattrs, b.Xattrs,
		func(x, y fop.Xattr) bool { return x.Name == y.Name && bytes.Equal(x.Value, y.Value) }):
		return "has other xattrs or ACLs"
	case a.Mtime != b.Mtime:
		return "has another mtime"
	}
	return ""
}

// A file is an open one.
type file struct{ xlator.File }

func (v volume) open(ctx context.Context, g fop.GFID, flags uint32) (file, error) {
	o, err := v.Open(ctx, &fop.OpenReq{Req: asRoot(), GFID: g, Flags: flags})
	if err != nil {
		return file{}, err
	}
	return file{o.File}, nil
}

// read reads all of a span.
func (f file) read(ctx context.Context, s fop.Span) ([]byte, error) {
	data := make([]byte, s.End-s.Off)
	r, err := f.Readv(ctx, &fop.ReadvReq{Req: asRoot(), Off: s.Off, Buf: data})
	if err == nil && r.N < len(data) {
		err = io.ErrUnexpectedEOF
	}
	return data, err
}

func (f file) write(ctx context.Context, off int64, data []byte) error {
	_, err := xlator.WriteAll(ctx, f.File, &fop.WritevReq{Req: asRoot(), Off: off, Data: data})
	return err
}

// scan divides a span into holes and chunks of data, and visits them in order.
func (f file) scan(ctx context.Context, s fop.Span, visit func(part fop.Span, isData bool) error) error {
	for isData, stuck := false, 0; s.Off < s.End; isData = !isData {
		q, end := &fop.SeekReq{Req: asRoot(), Off: s.Off, Whence: unix.SEEK_DATA}, s.End
		if isData {
			q.Whence = unix.SEEK_HOLE
		}
		if r, err := f.Seek(ctx, q); err == nil {
			end = min(r.Off, end)
		} else if fop.Errno(err) != syscall.ENXIO {
			return err
		}
		if stuck++; stuck > 2 && isData { // replicas need not have the same holes
			end = min(s.Off+geo.Block, s.End)
		}
		for s.Off < end {
			part := fop.Span{Off: s.Off, End: end}
			if isData {
				part.End = s.Off + min(end-s.Off, geo.Chunk-s.Off%geo.Chunk)
			}
			if err := visit(part, isData); err != nil {
				return err
			}
			s.Off, stuck = part.End, 0
		}
	}
	return nil
}
