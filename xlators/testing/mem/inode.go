package mem

import (
	"context"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func (b *brick) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in, err := b.inode(q.GFID)
	if err != nil {
		return nil, err
	}
	return &fop.StatReply{Iatt: in.stat()}, nil
}

// change runs f on an inode between its pre- and post-attributes.
func (b *brick) change(g fop.GFID, f func(*inode) error) (*fop.InodeReply, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in, err := b.inode(g)
	if err != nil {
		return nil, err
	}
	r := &fop.InodeReply{Pre: in.stat()}
	if err := f(in); err != nil {
		return nil, err
	}
	r.Post = in.stat()
	return r, nil
}

func (b *brick) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return b.change(q.GFID, func(in *inode) error {
		a := &in.iatt
		q.Apply(a)
		if q.Valid&fop.Accessed == 0 {
			in.touchBy(&q.Req, false)
		}
		if q.Valid&fop.SetCtime != 0 {
			a.Ctime = q.Ctime
		}
		if q.CopiesTimes() {
			a.Writer = q.Writer
		}
		return nil
	})
}

func (b *brick) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return b.change(q.GFID, func(in *inode) error {
		if in.iatt.Type == fop.TypeDir {
			return syscall.EISDIR
		}
		if in.iatt.Type != fop.TypeReg || q.Size > math.MaxInt64 {
			return syscall.EINVAL
		}
		in.data.resize(int64(q.Size))
		in.touchBy(&q.Req, true)
		return nil
	})
}

func (b *brick) Readlink(ctx context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in, err := b.inode(q.GFID)
	if err != nil {
		return nil, err
	}
	if in.iatt.Type != fop.TypeLink {
		return nil, syscall.EINVAL
	}
	return &fop.ReadlinkReply{Target: in.target, Iatt: in.stat()}, nil
}

func (b *brick) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	free := b.blocks / 2
	if b.full {
		b.mu.Lock()
		defer b.mu.Unlock()
		free = b.free()
	}
	return &fop.StatfsReply{Bsize: chunkSize, Frsize: chunkSize, Blocks: b.blocks, Bfree: free, Bavail: free,
		Files: 1 << 20, Ffree: 1 << 19, Favail: 1 << 19, Namemax: 255}, nil
}

// free is how many chunks there is room for; mu is held.
func (b *brick) free() uint64 {
	free := b.blocks
	for _, in := range b.inodes {
		free -= min(free, uint64(len(in.data.chunks)))
	}
	return free
}

// room returns how much of a write between off and end fits on the brick; mu is held.
func (b *brick) room(in *inode, off, end int64) int64 {
	if !b.full {
		return end
	}
	free := b.free()
	for k := off / chunkSize; k*chunkSize < end; k++ {
		if in.data.chunks[k] != nil {
			continue
		}
		if free == 0 {
			return max(off, k*chunkSize)
		}
		free--
	}
	return end
}

func (b *brick) Find(ctx context.Context, q *fop.FindReq) (*fop.FindReply, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := &fop.FindReply{}
	for g := range b.inodes {
		if q.Matches(g) {
			r.GFIDs = append(r.GFIDs, g)
		}
	}
	return r, nil
}

func (b *brick) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in, err := b.inode(q.GFID)
	if err != nil {
		return nil, err
	}
	r := &fop.GetxattrReply{}
	if q.Name == "glusterfs.gfid.string" {
		r.Xattrs = []fop.Xattr{{Name: q.Name, Value: []byte(q.GFID.String())}}
		return r, nil
	}
	for _, x := range in.xattrs.list {
		if (q.Name == "" || q.Name == x.Name) && (q.Internal || !internalXattr(x.Name)) {
			r.Xattrs = append(r.Xattrs, fop.Xattr{Name: x.Name, Value: slices.Clone(x.Value)})
		}
	}
	if q.Name != "" && len(r.Xattrs) == 0 {
		return nil, syscall.ENODATA
	}
	return r, nil
}

// Links implements xlator.Inodes.
func (b *brick) Links(_ context.Context, q *fop.LinksReq) (*fop.LinksReply, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in, err := b.inode(q.GFID)
	if err != nil {
		return nil, err
	}
	if in.iatt.Nlink == 0 { // a disk keeps that record, and tests would miss what it leads to
		return &fop.LinksReply{Links: []fop.Link{in.lost}}, nil
	}
	ls := slices.Clone(in.links)
	slices.SortFunc(ls, func(a, b fop.Link) int {
		return strings.Compare(a.Name+string(a.Parent[:]), b.Name+string(b.Parent[:]))
	})
	return &fop.LinksReply{Links: ls}, nil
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

// Rot accepts fop.RotKeep, although nobody could look at evidence in memory.
func (c control) Rot(ctx context.Context, q *fop.RotReq) (*fop.RotReply, error) {
	if q.Step == fop.RotKeep {
		return &fop.RotReply{}, nil
	}
	return c.Brick.Rot(ctx, q)
}

func (c control) Grant(_ context.Context, q *fop.GrantReq) (*fop.Space, error) {
	if c.b.full {
		return nil, syscall.ENODATA
	}
	return new(q.Want), nil // a brick that never runs out has nothing to set aside
}

// refusal is the error for a program that sets an internal xattr.
func refusal(name string) error {
	if strings.HasPrefix(name, fop.PathXattrPrefix) {
		return syscall.EOPNOTSUPP
	}
	return syscall.EPERM
}

func (b *brick) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return b.change(q.GFID, func(in *inode) error {
		for _, x := range q.Xattrs {
			_, there := in.xattrs.get(x.Name)
			switch {
			case internalXattr(x.Name) && !q.Internal:
				return refusal(x.Name)
			case there && q.Flags == 1:
				return syscall.EEXIST
			case !there && q.Flags == 2:
				return syscall.ENODATA
			}
		}
		for _, x := range q.Xattrs {
			in.xattrs.set(x.Name, x.Value)
		}
		in.touchBy(&q.Req, q.Modifies)
		return nil
	})
}

func (b *brick) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return b.change(q.GFID, func(in *inode) error {
		for _, n := range q.Names {
			if internalXattr(n) && !q.Internal {
				return refusal(n)
			}
			if _, ok := in.xattrs.get(n); !ok && !q.Internal {
				return syscall.ENODATA
			}
		}
		for _, n := range q.Names {
			in.xattrs.remove(n)
		}
		in.touchBy(&q.Req, false)
		return nil
	})
}

func add64(old, delta []byte) ([]byte, error) {
	if len(delta)%8 != 0 || old != nil && len(old) != len(delta) {
		return nil, syscall.EINVAL
	}
	out := make([]byte, len(delta))
	copy(out, old)
	for i := 0; i < len(out); i += 8 {
		binary.BigEndian.PutUint64(out[i:], binary.BigEndian.Uint64(out[i:])+binary.BigEndian.Uint64(delta[i:]))
	}
	return out, nil
}

func (b *brick) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in, err := b.inode(q.GFID)
	if err != nil {
		return nil, err
	}
	r := &fop.XattropReply{}
	for _, d := range q.Deltas {
		v, err := in.xattrop(q.Op, d)
		if err != nil {
			return nil, err
		}
		r.Values = append(r.Values, fop.Xattr{Name: d.Name, Value: v})
	}
	return r, nil
}

func (in *inode) xattrop(op fop.XattropOp, d fop.Xattr) ([]byte, error) {
	old, there := in.xattrs.get(d.Name)
	var v []byte
	var err error
	switch op {
	case fop.XattropAdd32:
		v = fop.Sum32(old, d.Value)
	case fop.XattropWrap32:
		v = fop.Wrap32(old, d.Value)
	case fop.XattropAdd64:
		v, err = add64(old, d.Value)
	case fop.XattropSet:
		v = append([]byte{}, d.Value...) // not nil, which is none
	default:
		err = syscall.EINVAL
	}
	if err != nil {
		return nil, err
	}
	zero := !slices.ContainsFunc(d.Value, func(c byte) bool { return c != 0 })
	if there || !zero || op == fop.XattropSet {
		in.xattrs.set(d.Name, v)
	}
	return v, nil
}

func (b *brick) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	return nil, syscall.EOPNOTSUPP
}

func (b *brick) Entrylk(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	return nil, syscall.EOPNOTSUPP
}

func (b *brick) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	r := &fop.ReleaseReply{Errnos: make([]uint32, len(q.Items))}
	for i, it := range q.Items {
		if len(it.Undo) > 0 {
			_, err := b.Xattrop(ctx, &fop.XattropReq{Req: q.Req, GFID: it.GFID, Op: fop.XattropAdd32, Deltas: it.Undo})
			r.Errnos[i] = uint32(fop.Errno(err))
		}
	}
	return r, nil
}

func (b *brick) Forget(ctx context.Context, q *fop.ForgetReq) (*fop.Empty, error) {
	return &fop.Empty{}, nil
}

func (b *brick) Disconnect(ctx context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	return &fop.Empty{}, nil
}

func (b *brick) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in, err := b.inode(q.GFID)
	if err != nil {
		return nil, err
	}
	switch in.iatt.Type {
	case fop.TypeReg:
	case fop.TypeDir:
		return nil, syscall.EISDIR
	case fop.TypeLink:
		return nil, syscall.ELOOP
	default:
		return nil, syscall.EINVAL
	}
	if q.Flags&syscall.O_TRUNC != 0 {
		in.data.resize(0)
		in.touchBy(&q.Req, true)
	}
	r := &xlator.OpenReply{File: b.openFile(in, q.Flags)}
	r.Iatt = in.stat()
	r.Xattrs = in.xattrs.wanted(q.Want)
	if q.Content > 0 {
		r.Content = make([]byte, min(in.data.size, int64(q.Content)))
		in.data.readAt(r.Content, 0)
	}
	return r, nil
}
