package snapshots

import (
	"cmp"
	"context"
	"slices"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/ec"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A reader compares two snapshots in one set.
type reader struct {
	ss       *Snapshots
	v        *store.Volume
	set      []store.Brick
	from, to fop.SnapshotID // from is 0 if the set was added after the older snapshot
	holders  quorum.Set     // the data bricks that have both snapshots, whether or not they are online
	sources  quorum.Set     // one replica, or all fragments that are available
}

// newReader finds bricks that are online and hold both snapshots.
func (ss *Snapshots) newReader(ctx context.Context, v *store.Volume, set []store.Brick, from,
	to *store.Snapshot) (*reader, error) {
	if v.Redundancy > 0 {
		return ss.readerOf(ctx, v, set, from, to, len(set))
	}
	return ss.readerOf(ctx, v, set, from, to, 1)
}

// readerOf is newReader with a limit on the number of sources.
func (ss *Snapshots) readerOf(ctx context.Context, v *store.Volume, set []store.Brick, from, to *store.Snapshot,
	most int) (*reader, error) {
	r := &reader{ss: ss, v: v, set: set, to: to.ID}
	if from.Covers(set) {
		r.from = from.ID
	}
	for i, b := range set[:len(set)-v.Arbiter] {
		if !to.Holds(b) || r.from != 0 && !from.Holds(b) {
			continue
		}
		if r.holders |= quorum.Of(i); r.sources.Len() < most {
			st, _ := ask(ctx, ss, v, b, snap.GetStatus, snap.Step{})
			if slices.Contains(st.Has, r.to) && slices.Contains(st.Has, cmp.Or(r.from, r.to)) {
				r.sources |= quorum.Of(i)
			}
		}
	}
	if r.sources.Len() < v.DataBricks() {
		return nil, mgmt.Errorf("Too few bricks in the set of %s are online and have both snapshots; see gofs "+
			"snapshot status", set[0].Name())
	}
	return r, nil
}

func query[R any](ctx context.Context, r *reader, i int, m snap.Method[snap.Query, R], q snap.Query) (R, error) {
	q.From, q.To = r.from, r.to
	return ask(ctx, r.ss, r.v, r.set[i], m, q)
}

// changes returns a page of the inodes that may differ.
func (r *reader) changes(ctx context.Context, after fop.GFID) ([]fop.GFID, error) {
	return query(ctx, r, r.sources.Lowest(), snap.Changes, snap.Query{Inode: after})
}

// A difference is a snap.Difference for a whole set.
type difference struct {
	old, new setInode
	ranges   fop.Spans // in the file, or in each of its fragments
}

// A setInode is an inode as the clients of a set see it.
type setInode struct {
	fop.InodeState // of one brick
	// In a dispersed set, version is that of a regular file, and on are the bricks that have it, if enough do.
	version fop.Version
	on      quorum.Set
}

// compareOn repeats snap.Compare until it has answers for all inodes.
func (r *reader) compareOn(ctx context.Context, b store.Brick, q snap.Query) (all []snap.Difference, _ error) {
	for len(q.Inodes) > 0 {
		page, err := ask(ctx, r.ss, r.v, b, snap.Compare, q)
		if err != nil {
			return nil, err
		}
		all, q.Inodes = append(all, page...), q.Inodes[len(page):]
	}
	return all, nil
}

// compare describes inodes. A changed stripe can leave some fragments as they were, but never enough to decode it, so
// the ranges of all sources are joined.
func (r *reader) compare(ctx context.Context, inodes []fop.GFID) ([]difference, error) {
	answers, errs := make([][]snap.Difference, len(r.set)), make([]error, len(r.set))
	inParallel(slices.Collect(r.sources.Each), func(_, i int) {
		answers[i], errs[i] = r.compareOn(ctx, r.set[i], snap.Query{From: r.from, To: r.to, Inodes: inodes})
	})
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}
	list := make([]difference, len(inodes))
	for k := range list {
		d := &list[k]
		d.old = r.combine(func(i int) snap.Inode { return answers[i][k].Old })
		d.new = r.combine(func(i int) snap.Inode { return answers[i][k].New })
		for i := range r.sources.Each {
			for _, span := range answers[i][k].Ranges {
				d.ranges.Add(span)
			}
		}
	}
	return list, nil
}

func (r *reader) geometry() fop.Geometry {
	return fop.Geometry{Bricks: r.v.Replica, Data: r.v.DataBricks()}
}

func (r *reader) combine(on func(i int) snap.Inode) setInode {
	in := setInode{InodeState: on(r.sources.Lowest()).InodeState}
	if r.v.Redundancy > 0 && in.Type == fop.TypeReg {
		states := ec.Query(r.geometry(), r.sources, func(i int, _ fop.FragmentStep) (*fop.FragmentState, error) {
			return &fop.FragmentState{Versions: on(i).Versions}, nil
		})
		in.version, in.on = states.Choose(r.sources)
	}
	return in
}
