package fragment

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// control adds this translator's part of xlator.Brick to its child's.
type control struct {
	xlator.Brick
	x *store
}

func (x *store) Brick() xlator.Brick { return control{x.Child.Brick(), x} }

func (c control) Fragment(ctx context.Context, q *fop.FragmentReq) (*fop.FragmentState, error) {
	if q.Step == fop.FragmentAdopt {
		return &fop.FragmentState{}, c.x.adopt(ctx, q)
	}
	return with(ctx, c.x, q.GFID, exclusive, func(in *inode) (*fop.FragmentState, error) {
		a, err := in.stat(ctx, freshXattr)
		if err != nil {
			return nil, err
		}
		s := &fop.FragmentState{}
		switch q.Step {
		case fop.FragmentQuery, fop.FragmentNewest:
			s = in.query(q.Step)
			s.Fresh = len(a.Xattrs) > 0
		case fop.FragmentChanges:
			err = in.changesSince(q.Version, &s.Changed)
		case fop.FragmentRewind, fop.FragmentCommit:
			err = in.settle(ctx, q, &a.Iatt)
		case fop.FragmentBegin:
			err = in.begin(ctx, q.Version, &a.Iatt)
		case fop.FragmentFinish:
			err = in.finish(ctx, q.Version)
		default:
			err = syscall.EINVAL
		}
		return s, err
	})
}

// Rot lets data overrule the checksums only if it is of the version that the file on the disk holds.
func (c control) Rot(ctx context.Context, q *fop.RotReq) (*fop.RotReply, error) {
	if q.Step != fop.RotRepair {
		return c.Brick.Rot(ctx, q)
	}
	return with(ctx, c.x, q.GFID, exclusive, func(in *inode) (*fop.RotReply, error) {
		offer := *q
		offer.Current = q.Current && len(in.records) == 0 && in.oldest() == 0 && in.base.Number == q.Version
		return c.Brick.Rot(ctx, &offer)
	})
}

func (in *inode) query(step fop.FragmentStep) *fop.FragmentState {
	s := &fop.FragmentState{Damaged: in.damaged, Suspect: in.x.suspect.Load()}
	n := in.oldest()
	if step == fop.FragmentNewest {
		n = max(n, len(in.records))
	}
	for ; n <= len(in.records); n++ {
		v, _ := in.versionAt(n)
		s.Versions = append(s.Versions, v)
	}
	if in.following {
		s.Following = new(in.base)
	}
	return s
}

func (in *inode) changesSince(v fop.Version, changed *fop.Spans) error {
	n, err := in.find(v.Number)
	for _, r := range in.records[n:] {
		for _, e := range r.extents {
			changed.Add(fop.Span{Off: e.Off * int64(in.x.Data), End: e.End * int64(in.x.Data)})
		}
	}
	return err
}

// settle rewinds to a version, and commits it if q says so.
func (in *inode) settle(ctx context.Context, q *fop.FragmentReq, disk *fop.Iatt) error {
	n, err := in.find(q.Version.Number)
	if err == nil && in.hasMoreThan(n, disk) {
		if err = in.rewind(ctx, n); err == nil && q.Step == fop.FragmentCommit {
			err = in.sync(ctx) // or discarded data could come back as part of the committed version
		}
	}
	if err != nil || q.Step == fop.FragmentRewind {
		return err
	}
	return in.x.commit(ctx, in)[0]
}

func (in *inode) sync(ctx context.Context) error { return in.x.sync(ctx, fop.SyncOf(own(), in.gfid)) }

// begin marks the fragment as incomplete, durably, before anything in it is overwritten. It keeps the contents of its
// newest version, because the healer may fill in only what has changed since.
func (in *inode) begin(ctx context.Context, v fop.Version, disk *fop.Iatt) error {
	if v.Number >= fop.Rebuilding || v.Size < 0 || v.Size > in.x.MaxSize() {
		return syscall.EINVAL
	}
	if !in.damaged && !in.rebuilding {
		newest, _ := in.newest()
		err := in.sync(ctx)
		if err == nil {
			err = in.settle(ctx, &fop.FragmentReq{Step: fop.FragmentCommit, Version: newest}, disk)
		}
		if err != nil {
			return err
		}
	}
	in.loaded.Store(false)
	in.state = state{base: v, rebuilding: true}
	err := in.storeVersion(ctx, fop.Version{Number: fop.Rebuilding, Size: v.Size})
	if err == nil {
		err = in.sync(ctx)
	}
	if err == nil {
		err = in.trimLog()
	}
	if err == nil {
		err = in.resize(ctx, in.x.Length(v.Size))
	}
	in.following = err == nil
	in.loaded.Store(err == nil)
	return err
}

// finish gives a rebuilt fragment its version, once its data is durable.
func (in *inode) finish(ctx context.Context, v fop.Version) error {
	if !in.following || in.base != v {
		return fop.ErrVersion
	}
	err := in.sync(ctx)
	if err == nil {
		err = in.storeVersion(ctx, v)
	}
	in.following = false
	in.loaded.Store(false)
	return err
}

func (x *store) adopt(ctx context.Context, q *fop.FragmentReq) error {
	in, release := x.acquire(q.GFID, exclusive)
	defer release()
	a, err := in.lookup(ctx, fop.FragmentVersionXattr, fop.FragmentDirtyXattr)
	if err != nil {
		return err
	}
	versions := q.Adopted
	if a.Iatt.Type == fop.TypeReg {
		versions.Data = fop.PairOf(a.Xattrs, fop.FragmentVersionXattr).Data
	}
	xs := []fop.Xattr{versions.Xattr(fop.FragmentVersionXattr)}
	if fop.PairOf(a.Xattrs, fop.FragmentDirtyXattr) != (fop.Pair{}) {
		xs = append(xs, fop.Pair{}.Xattr(fop.FragmentDirtyXattr))
	}
	return in.setXattrs(ctx, xs...)
}
