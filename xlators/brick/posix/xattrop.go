package posix

import (
	"bytes"
	"context"
	"encoding/binary"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// Xattrop implements xlator.Cluster. It is atomic against every other change of the inode's xattrs. EntryCreate and
// EntryDelete are for features/index.
func (b *brick) Xattrop(_ context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	for _, d := range q.Deltas {
		if err := checkDelta(q.Op, d); err != nil {
			return nil, err
		}
	}
	in, err := b.get(q.GFID)
	if err != nil {
		return nil, err
	}
	defer b.put(in)
	defer b.syncs.order.Changed()
	if q.Op == fop.XattropSet {
		b.quota.begin(in)
		defer b.quota.end(in, -1)
	}
	r := &fop.XattropReply{Values: make([]fop.Xattr, 0, len(q.Deltas))}
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.gone.Load() {
		return nil, syscall.ESTALE
	}
	if b.load(in); !in.loaded {
		return nil, b.whyNotLoaded(in)
	}
	size := 0
	for _, d := range q.Deltas {
		v, err := b.combine(in, q.Op, d)
		if err != nil {
			return nil, err
		}
		if size += xattrSize(d.Name, v); size > maxNamedXattrs {
			return nil, syscall.EMSGSIZE
		}
		r.Values = append(r.Values, fop.Xattr{Name: d.Name, Value: v})
	}
	return r, nil
}

// whyNotLoaded is the error that made load give up.
func (b *brick) whyNotLoaded(in *inode) error {
	var st unix.Statx_t
	if err := b.stat(in, &st); err != nil {
		return err
	}
	return syscall.EIO
}

func checkDelta(op fop.XattropOp, d fop.Xattr) error {
	unit := map[fop.XattropOp]int{fop.XattropAdd32: 4, fop.XattropWrap32: 4, fop.XattropAdd64: 8,
		fop.XattropSet: 1}[op]
	if unit == 0 || len(d.Value)%unit != 0 || len(d.Value) > 64<<10 {
		return syscall.EINVAL
	}
	return maySet(d.Name, true)
}

// combine changes one counter and returns its new value. in.mu is held.
func (b *brick) combine(in *inode, op fop.XattropOp, d fop.Xattr) ([]byte, error) {
	old, there, err := b.counter(in, d.Name)
	if err != nil {
		return nil, err
	}
	sum := combined(op, old, d.Value)
	if there && bytes.Equal(sum, old) || !there && op != fop.XattropSet && zero(d.Value) {
		return sum, nil
	}
	if err := b.setx(in, d.Name, sum, 0); err != nil {
		return nil, err
	}
	in.cacheSet(d.Name, sum)
	if fop.XattrIs(d.Name, fop.XattrDirty) && !countsData(old) && countsData(sum) {
		b.syncs.order.Changed() // first, or a sync could count the mark without its link in the index
		in.marks.set.Add(1)
	}
	return sum, nil
}

// counter returns the stored value of name.
func (b *brick) counter(in *inode, name string) (v []byte, there bool, err error) {
	if in.loaded && fop.XattrIs(name, fop.XattrCached) {
		v, there = fop.XattrOf(in.xs, name)
		if !there || v != nil {
			return v, there, nil
		}
	}
	v, err = b.getx(in, name, nil)
	if err == syscall.ENODATA {
		return nil, false, nil
	}
	return v, err == nil, err
}

// combined returns the new value of an xattrop; old is nil if there is none.
func combined(op fop.XattropOp, old, delta []byte) []byte {
	switch {
	case op == fop.XattropSet:
		return append([]byte{}, delta...)
	case op == fop.XattropAdd32:
		return fop.Sum32(old, delta)
	case op == fop.XattropWrap32:
		return fop.Wrap32(old, delta)
	case old != nil && len(old) != len(delta):
		return append([]byte{}, old...)
	}
	sum := make([]byte, len(delta))
	copy(sum, old)
	for i := 0; i+8 <= len(delta); i += 8 {
		binary.BigEndian.PutUint64(sum[i:], binary.BigEndian.Uint64(sum[i:])+binary.BigEndian.Uint64(delta[i:]))
	}
	return sum
}

// smallBatch is the largest number of inodes that are synced one by one. For more, it is cheaper to sync the whole
// filesystem.
const smallBatch = 2

// Release implements xlator.Cluster, without the unlocking. With Sync, the inodes of the
// items and what was changed in them is on the disk before a mark is undone.
func (b *brick) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if b.down.Load() {
		return nil, syscall.ENOTCONN
	}
	if q.Sync {
		if err := b.sync(q); err != nil {
			return nil, err
		}
	}
	r := &fop.ReleaseReply{Errnos: make([]uint32, len(q.Items))}
	for i := range q.Items {
		it := &q.Items[i]
		if len(it.Undo) == 0 {
			continue
		}
		_, err := b.Xattrop(ctx, &fop.XattropReq{Req: q.Req, GFID: it.GFID, Op: fop.XattropAdd32, Deltas: it.Undo})
		r.Errnos[i] = uint32(fop.Errno(err))
	}
	return r, nil
}
