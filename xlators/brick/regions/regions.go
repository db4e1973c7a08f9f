// Package regions remembers, in the memory of a brick's process, which parts of large files other bricks may lack. So
// healing needs to compare no others.
//
// A client that gives up its lease tells how many counters of data it has added against other bricks. It also tells
// where it has changed data under the lease (fop.ReleaseItem.Covers, Missed). If as many counters are covered as are
// pending against a brick, the regions are all that it lacks.
//
// The client also tells which of those bricks it has found clean (FoundClean). Their dirty marks are then younger than
// this process, so they cannot stand for a write that this brick has lost in a power failure.
//
// Other counters are never covered, and then the whole file is compared. Examples: those of GlusterFS, of a healer, of
// a client that died before it could tell, and those from before this process of the brick.
//
// Invariant: at most as many counters are covered as are pending that came with regions, and the regions of all of
// these are known.
//
// This shares only fop.Spans with the TrackWrites of dht/guard, which records the writes to this brick since a mover
// last asked. One tracker would need both sources and both lifetimes.
//
// Intercepts: Release, Xattrop, Setxattr and Removexattr for counters that are covered or taken back; Mknod and Create,
// since a file that is made again begins with other counters; Brick.Regions.
//
// Volfile: none; the brick process puts it over its graph.
package regions

import (
	"context"
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"sync"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// Large is the smallest size of a file that is tracked: smaller files are compared quickly.
	Large = 1 << 20
	// maxFiles and maxSpans bound what is remembered, to about 30 MiB. Beyond that some files are forgotten.
	maxFiles = 1 << 16
	maxSpans = 1 << 20
)

// Tracker is the translator. Its methods are safe for concurrent use.
type Tracker struct {
	xlator.Pass
	least int64

	mu    sync.Mutex
	files map[fop.GFID]*fop.Regions // guarded by mu, with what is in them
	spans int                       // guarded by mu; of all files
}

// Over creates the translator over child, for files of at least least bytes. That is Large, but 0 over an arbiter,
// which does not know how large files are.
func Over(child xlator.Xlator, least int64) *Tracker {
	return &Tracker{Pass: xlator.Pass{Child: child}, least: least, files: map[fop.GFID]*fop.Regions{}}
}

// Release notes the regions that the request tells before the child undoes its marks. Afterwards the marks would
// contradict them.
func (x *Tracker) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	for i := range q.Items {
		it := &q.Items[i]
		x.takeBack(it.GFID, it.Undo)
		if len(it.Covers) == 0 {
			x.addMissed(it)
			continue
		}
		look := &fop.LookupReq{Req: q.Req, GFID: it.GFID}
		for _, c := range it.Covers {
			look.Want = append(look.Want, c.Name)
		}
		if r, err := x.Child.Lookup(ctx, look); err == nil && int64(r.Iatt.Size) >= x.least {
			x.cover(it, r.Xattrs)
		} else {
			x.forgetFile(it.GFID)
		}
	}
	return x.Child.Release(ctx, q)
}

// addMissed adds the spans of an item that covers nothing, if regions of its file are known.
func (x *Tracker) addMissed(it *fop.ReleaseItem) {
	if len(it.Missed) == 0 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if r := x.files[it.GFID]; r != nil {
		x.widen(r, it.Missed)
	}
}

// widen adds spans to a record; mu is held.
func (x *Tracker) widen(r *fop.Regions, spans []fop.Span) {
	x.spans -= len(r.Spans.All())
	for _, s := range spans {
		r.Spans.Add(s)
	}
	x.spans += len(r.Spans.All())
}

// cover notes the counters and regions of an item. pending are the counters as they are now. If more would be covered
// than are there, they were set to other values meanwhile, and what is there now stands for other changes.
func (x *Tracker) cover(it *fop.ReleaseItem, pending []fop.Xattr) {
	x.mu.Lock()
	defer x.mu.Unlock()
	r := x.files[it.GFID]
	if r == nil {
		r = &fop.Regions{Covered: map[string]uint32{}}
		x.files[it.GFID] = r
	}
	for _, c := range it.Covers {
		if n := dataDelta(c.Value); n > 0 {
			r.Covered[c.Name] += uint32(n)
		}
		if slices.Contains(it.FoundClean, c.Name) && !slices.Contains(r.FoundClean, c.Name) {
			r.FoundClean = append(r.FoundClean, c.Name)
		}
	}
	x.widen(r, it.Missed)
	for _, c := range it.Covers {
		if now, _ := fop.XattrOf(pending, c.Name); len(now) < 4 || r.Covered[c.Name] > binary.BigEndian.Uint32(now) {
			x.forget(it.GFID)
			return
		}
	}
	for g := range x.files {
		if len(x.files) <= maxFiles && x.spans <= maxSpans {
			break
		}
		x.forget(g)
	}
}

// forgetFile forgets a file.
func (x *Tracker) forgetFile(g fop.GFID) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.forget(g)
}

// Mknod implements xlator.Entries.
func (x *Tracker) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	x.forgetFile(q.GFID)
	return x.Child.Mknod(ctx, q)
}

// Create implements xlator.Entries.
func (x *Tracker) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	x.forgetFile(q.GFID)
	return x.Child.Create(ctx, q)
}

// forget forgets a file; mu is held.
func (x *Tracker) forget(g fop.GFID) {
	if r := x.files[g]; r != nil {
		x.spans -= len(r.Spans.All())
		delete(x.files, g)
	}
}

// Xattrop implements xlator.Cluster.
func (x *Tracker) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	if q.Op == fop.XattropAdd32 {
		x.takeBack(q.GFID, q.Deltas)
	} else {
		x.forgetIfReset(q.GFID, names(q.Deltas))
	}
	return x.Child.Xattrop(ctx, q)
}

// takeBack notes that counters are about to be taken back. A healer takes back what it saw, which may be more than is
// covered. What came since stays covered.
func (x *Tracker) takeBack(g fop.GFID, deltas []fop.Xattr) {
	x.mu.Lock()
	defer x.mu.Unlock()
	r := x.files[g]
	if r == nil {
		return
	}
	for _, d := range deltas {
		n, was := dataDelta(d.Value), r.Covered[d.Name]
		switch {
		case n >= 0 || was == 0:
		case -n >= int64(was):
			delete(r.Covered, d.Name)
		default:
			r.Covered[d.Name] = was - uint32(-n)
		}
	}
	if len(r.Covered) == 0 {
		x.forget(g)
	}
}

// dataDelta is what a delta adds to the counter of data, its first 4 bytes. From 2^31 on it takes away (fop.Sum32).
func dataDelta(delta []byte) int64 {
	if len(delta) < 4 {
		return 0
	}
	return int64(int32(binary.BigEndian.Uint32(delta)))
}

// Setxattr implements xlator.Inodes.
func (x *Tracker) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	x.forgetIfReset(q.GFID, names(q.Xattrs))
	return x.Child.Setxattr(ctx, q)
}

// Removexattr implements xlator.Inodes.
func (x *Tracker) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	x.forgetIfReset(q.GFID, slices.Values(q.Names))
	return x.Child.Removexattr(ctx, q)
}

func names(xs []fop.Xattr) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := range xs {
			if !yield(xs[i].Name) {
				return
			}
		}
	}
}

// forgetIfReset forgets a file if one of its covered counters is about to be set to another value.
func (x *Tracker) forgetIfReset(g fop.GFID, keys iter.Seq[string]) {
	x.mu.Lock()
	defer x.mu.Unlock()
	r := x.files[g]
	if r == nil {
		return
	}
	for key := range keys {
		if _, ok := r.Covered[key]; ok {
			x.forget(g)
			return
		}
	}
}

// control adds this translator's part of xlator.Brick to its child's.
type control struct {
	xlator.Brick
	x *Tracker
}

// Brick implements xlator.Xlator.
func (x *Tracker) Brick() xlator.Brick { return control{x.Child.Brick(), x} }

func (c control) Regions(_ context.Context, q *fop.InodeReq) (*fop.Regions, error) {
	c.x.mu.Lock()
	defer c.x.mu.Unlock()
	r := c.x.files[q.GFID]
	if r == nil {
		return nil, syscall.ENODATA
	}
	return &fop.Regions{Covered: maps.Clone(r.Covered), Spans: r.Spans.Clone(),
		FoundClean: slices.Clone(r.FoundClean)}, nil
}
