package dht

import (
	"context"
	"slices"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Files that need only their hashed subvolume are created or removed in batches, with one message to each subvolume.
// The others, and those that a subvolume refuses, are handled individually.

// MakeFiles implements xlator.FileMaker.
func (d *distribute) MakeFiles(ctx context.Context, qs []*fop.MknodReq) []xlator.Result[*fop.EntryReply] {
	if slices.ContainsFunc(qs, func(q *fop.MknodReq) bool { return fop.IsReserved(q.Name) }) {
		return xlator.Each(len(qs), func(k int) (*fop.EntryReply, error) { return d.Mknod(ctx, qs[k]) })
	}
	if d.vol.Single() || len(qs) == 0 {
		made := d.vol.Subs[0].MakeFiles(ctx, qs)
		for k := range made {
			made[k].Reply, made[k].Err = d.entryReply(made[k].Reply, 0, made[k].Err)
		}
		return made
	}
	lay := d.tree.ArrangedLayout(qs[0].Parent)
	space := d.vol.SpaceFor(ctx, &qs[0].Req, lay.Home())
	var b batches[*fop.MknodReq, *fop.EntryReply]
	for _, q := range qs {
		d.vol.AwaitFinish(q.Parent, q.Name)
		sub, h := d.atHashed(lay, q.Req, q.Name)
		if sub >= 0 && d.tree.PlaceFile(ctx, q.Parent, q.GFID, sub, space) != sub {
			sub = -1
		}
		b.add(sub, fop.With(q, h))
	}
	made := b.send(ctx, d, xlator.FileMaker.MakeFiles)
	for k, sub := range b.subs {
		if sub >= 0 && made[k].Err == nil {
			d.vol.Inodes.Set(qs[k].GFID, &subvols.Inode{Cached: sub})
			d.entryReply(made[k].Reply, onlyIf(b.qs[k].Hash, sub), nil)
		}
	}
	return b.finish(made, func(k int) (*fop.EntryReply, error) { return d.Mknod(ctx, qs[k]) })
}

// RemoveFiles implements xlator.FileMaker.
func (d *distribute) RemoveFiles(ctx context.Context, qs []*fop.UnlinkReq) []xlator.Result[*fop.RemoveReply] {
	if d.vol.Single() || len(qs) == 0 {
		removed := d.vol.Subs[0].RemoveFiles(ctx, qs)
		for k := range removed {
			removed[k].Reply, removed[k].Err = d.removeReply(removed[k].Reply, 0, removed[k].Err)
		}
		return removed
	}
	lay := d.tree.ArrangedLayout(qs[0].Parent)
	var b batches[*fop.UnlinkReq, *fop.RemoveReply]
	elsewhere := slices.Repeat([]int{-1}, len(qs)) // for unlinking.expected
	for k, q := range qs {
		sub, h := d.atHashed(lay, q.Req, q.Name)
		if data := d.takePlace(q.GFID); data < 0 || data != sub {
			sub, elsewhere[k] = -1, data
		} else {
			d.keepOpen(ctx, sub, q.GFID)
		}
		b.add(sub, fop.With(q, h))
	}
	removed := b.send(ctx, d, xlator.FileMaker.RemoveFiles)
	for k, sub := range b.subs {
		if sub >= 0 && removed[k].Err == nil {
			d.removeReply(removed[k].Reply, onlyIf(b.qs[k].Hash, sub), nil)
		}
	}
	return b.finish(removed, func(k int) (*fop.RemoveReply, error) {
		u := &unlinking{d: d, q: *qs[k], begunOn: b.subs[k], expected: elsewhere[k]}
		return u.run(ctx)
	})
}

// takePlace returns the subvolume with the data of a file that is about to lose a name, or -1 if that is not cached.
func (d *distribute) takePlace(g fop.GFID) int {
	if c := d.vol.Inodes.Get(g); c != nil && !c.IsDir() {
		return c.Cached
	} else if sub, listed := d.finder.Listed.Take(g); listed {
		return sub
	}
	return -1
}

// atHashed returns the subvolume that decides about a name by itself, or -1, and a header that it refuses if the layout
// has changed. lay comes from ArrangedLayout.
func (d *distribute) atHashed(lay layout.Layout, h fop.Req, name string) (int, fop.Req) {
	if lay == nil || fop.IsReserved(name) {
		return -1, h
	}
	h.Hash = d.vol.HashOf(name)
	sub := lay.Search(h.Hash.Sum)
	h.Hash = lay[sub].Expect(h.Hash.Sum)
	return sub, h
}

// batches holds requests, each with its subvolume or -1. R is the type of a reply.
type batches[Q, R any] struct {
	subs []int
	qs   []Q
}

func (b *batches[Q, R]) add(sub int, q Q) { b.subs, b.qs = append(b.subs, sub), append(b.qs, q) }

// send gives all subvolumes their requests at once. The results are in the order of add.
func (b *batches[Q, R]) send(ctx context.Context, d *distribute,
	do func(xlator.FileMaker, context.Context, []Q) []xlator.Result[R]) []xlator.Result[R] {
	qs := make([][]Q, len(d.vol.Subs))
	var asked []int
	for k, sub := range b.subs {
		if sub < 0 {
			continue
		}
		if qs[sub] = append(qs[sub], b.qs[k]); len(qs[sub]) == 1 {
			asked = append(asked, sub)
		}
	}
	got := xlator.EachOf(len(d.vol.Subs), slices.Values(asked), func(i int) ([]xlator.Result[R], error) {
		return do(d.vol.Subs[i], ctx, qs[i]), nil
	})
	out := make([]xlator.Result[R], len(b.qs))
	for k, sub := range b.subs {
		if sub >= 0 {
			out[k], got[sub].Reply = got[sub].Reply[0], got[sub].Reply[1:]
		}
	}
	return out
}

// finish completes the results of send by calling alone for each request that was not sent or has failed.
func (b *batches[Q, R]) finish(out []xlator.Result[R], alone func(k int) (R, error)) []xlator.Result[R] {
	var left []int
	for k, sub := range b.subs {
		if sub < 0 || out[k].Err != nil {
			left = append(left, k)
		}
	}
	for n, r := range xlator.Each(len(left), func(n int) (R, error) { return alone(left[n]) }) {
		out[left[n]] = r
	}
	return out
}
