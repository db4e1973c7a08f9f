package fragment

import (
	"context"
	"maps"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// commit makes the newest version of each inode its only one, and returns an error for each. They must be locked, and
// their logs durable. They share the two syncs. After an error the newest version can still be read.
func (x *store) commit(ctx context.Context, inodes ...*inode) []error {
	errs := make([]error, len(inodes))
	each := func(step func(*inode) error) {
		for k, in := range inodes {
			if errs[k] == nil && len(in.records) > 0 {
				errs[k] = step(in)
			}
		}
	}
	sync := func(needs func(*inode) bool) {
		q := &fop.ReleaseReq{Req: own(), Sync: true}
		each(func(in *inode) error {
			if needs(in) {
				q.Items = append(q.Items, fop.ReleaseItem{GFID: in.gfid, NoUnlock: true})
			}
			return nil
		})
		if len(q.Items) > 0 {
			_, err := x.Child.Release(ctx, q)
			each(func(*inode) error { return err })
		}
	}
	each(func(in *inode) error {
		if _, err := in.stat(ctx); err != nil {
			return err
		} else if in.damaged {
			return fop.ErrVersion
		}
		v, _ := in.newest()
		in.committing = true
		return in.storeVersion(ctx, v)
	})
	sync((*inode).overwrites)
	each(func(in *inode) error { return in.apply(ctx) })
	sync(func(*inode) bool { return true })
	each(func(in *inode) error {
		v, _ := in.newest()
		in.state = state{base: v}
		return in.trimLog()
	})
	return errs
}

// overwrites reports whether the log has anything that is not in the fragment yet.
func (in *inode) overwrites() bool {
	return slices.ContainsFunc(in.records, func(r *record) bool {
		return slices.ContainsFunc(r.extents, func(e extent) bool { return e.kind != inPlace })
	})
}

// storeVersion sets the xattrs. The size must never be on disk without its version while the fragment counts as
// complete and has no log to correct it, so the version comes first, unless it ends a rebuild.
func (in *inode) storeVersion(ctx context.Context, v fop.Version) error {
	a, err := in.lookup(ctx, fop.FragmentVersionXattr)
	if err != nil {
		return err
	}
	xs := append([]fop.Xattr{in.x.Config()}, v.Xattrs(fop.PairOf(a.Xattrs, fop.FragmentVersionXattr).Metadata)...)
	if !in.following {
		slices.Reverse(xs)
	}
	return in.setXattrs(ctx, xs...)
}

func (in *inode) setXattrs(ctx context.Context, xs ...fop.Xattr) error {
	_, err := in.x.Child.Xattrop(ctx, &fop.XattropReq{Req: own(), GFID: in.gfid, Op: fop.XattropSet, Deltas: xs})
	return err
}

// apply copies the log into the fragment. Repeating that is harmless.
func (in *inode) apply(ctx context.Context) error {
	v, _ := in.newest()
	length := in.x.Length(v.Size)
	a, err := in.lookup(ctx)
	if err != nil || !in.overwrites() && int64(a.Iatt.Size) == length {
		return err
	}
	return in.modify(ctx, func(f xlator.File) error {
		if int64(a.Iatt.Size) != length {
			if err := in.resize(ctx, length); err != nil {
				return err
			}
		}
		var buf []byte
		for _, r := range in.records {
			buf = slices.Grow(buf[:0], int(r.end-r.start))[:r.end-r.start]
			if in.x.logs.ReadAt(in.gfid, buf, r.start) != nil || decode(buf, in.x.MaxSize()) == nil {
				in.condemn(ctx, "its redo log cannot be read")
				_ = in.storeVersion(ctx, fop.Version{Number: fop.Rebuilding}) // so that a restart does not forget it
				return syscall.EIO
			}
			for _, e := range r.extents {
				var err error
				switch e.End = min(e.End, length); {
				case e.Off >= e.End || e.kind == inPlace:
				case e.kind == logged:
					_, err = xlator.WriteAll(ctx, f,
						&fop.WritevReq{Req: own(), Off: e.Off, Data: buf[e.at-r.start:][:e.End-e.Off]})
				default:
					err = erase(ctx, f, e)
				}
				if err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// sync makes the inodes that q names durable, or all if it names none, together with their logs.
func (x *store) sync(ctx context.Context, q *fop.ReleaseReq) error {
	only := *q
	only.Items = nil
	var logs []fop.GFID
	x.mu.Lock()
	for _, it := range q.Items {
		only.Items = append(only.Items, fop.ReleaseItem{GFID: it.GFID, Entry: it.Entry, NoUnlock: true})
		logs = append(logs, it.GFID)
	}
	if len(q.Items) == 0 {
		logs = slices.Collect(maps.Keys(x.inodes))
	}
	logs = slices.DeleteFunc(logs, func(g fop.GFID) bool { return x.inodes[g] == nil || !x.inodes[g].logged.Load() })
	x.mu.Unlock()
	_, err := x.Child.Release(ctx, &only)
	if err == nil && len(logs) > 0 {
		err = x.logs.Sync(logs)
	}
	return x.synced(err)
}

// synced notes the result of a sync, and returns it.
func (x *store) synced(err error) error {
	if fop.MayHaveChanged(err) && fop.Errno(err) != syscall.EINTR {
		x.suspect.Store(true)
	}
	return err
}

// Release commits the files whose last dirty mark it clears. A file whose commit fails keeps its marks.
func (x *store) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if q.Sync {
		if err := x.sync(ctx, q); err != nil {
			return nil, err
		}
	}
	undone := map[fop.GFID]uint32{}
	for _, it := range q.Items {
		if len(it.Undo) > 0 {
			undone[it.GFID] -= dirtyData(it.Undo)
		}
	}
	inodes, failed := map[fop.GFID]*inode{}, map[fop.GFID]error{}
	var due []*inode
	for _, g := range slices.SortedFunc(maps.Keys(undone), fop.GFID.Compare) {
		in, release := x.acquire(g, exclusive)
		defer release()
		if inodes[g] = in; !in.logged.Load() || undone[g] == 0 {
			continue
		}
		n, err := in.dirty(ctx)
		if err == nil && n == undone[g] {
			if err = in.load(ctx); err == nil {
				due = append(due, in)
			}
		}
		failed[g] = err
	}
	for k, err := range x.commit(ctx, due...) {
		failed[due[k].gfid] = err
	}
	rest := *q
	rest.Sync, rest.Items = false, slices.Clone(q.Items)
	for k := range rest.Items {
		if err := failed[rest.Items[k].GFID]; err != nil && !fop.IsGone(err) {
			rest.Items[k].Undo = nil
		}
	}
	reply, err := x.Child.Release(ctx, &rest)
	if err != nil {
		return nil, err
	}
	for k, it := range rest.Items {
		if err := failed[it.GFID]; err != nil {
			reply.Errnos[k] = uint32(fop.Errno(err))
		} else if len(it.Undo) > 0 {
			inodes[it.GFID].tidy(ctx, it.Undo)
		}
	}
	return reply, nil
}

// tidy removes the counters that have returned to zero. GlusterFS does not know them on a dispersed volume, and would
// take them for a user's xattrs that differ between the bricks. Errors only leave them in place.
func (in *inode) tidy(ctx context.Context, changed []fop.Xattr) {
	want := []string{freshXattr, fop.DirtyXattr}
	for _, c := range changed {
		if strings.HasPrefix(c.Name, fop.MarkPrefix) && c.Name != fop.DirtyXattr {
			want = append(want, c.Name)
		}
	}
	a, err := in.lookup(ctx, want...)
	if err != nil {
		return
	}
	var spent []string
	for _, x := range a.Xattrs {
		if c, err := changes.Parse(x.Value); err == nil && c.IsZero() ||
			x.Name == freshXattr && dirtyData(a.Xattrs) == 0 {
			spent = append(spent, x.Name)
		}
	}
	if len(spent) > 0 {
		_ = in.removeXattrs(ctx, spent...)
	}
}

// Xattrop takes the inode's lock, so that neither a commit nor tidy acts on counters that have changed.
func (x *store) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	in, release := x.acquire(q.GFID, shared)
	defer release()
	if hasDispute(q.Deltas) {
		in.disputed.Store(true)
	}
	return x.Child.Xattrop(ctx, q)
}
