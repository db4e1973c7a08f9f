package dht

import (
	"context"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Bricks can copy only between the files of one subvolume. So a copy goes to the subvolume of its original, and a
// linkto file leads there from its name:
//
//   - A creator that knows the original says so (fop.CreateReq.Beside).
//   - cp creates its file first. That is still empty at the first CopyFileRange, so a server can move it quickly.
//
// Both are ordinary placements, as for a full subvolume. If they fail, the caller copies by reading and writing. A copy
// that shares blocks with its original is a clone. It is marked, because a rebalance would turn it into a full copy.

const (
	// worthMoving is how many bytes of data an original must have for a mover to be quicker than the client's copying.
	worthMoving = 16 << 20
	// worthMarking is the same for a clone to be worth another request.
	worthMarking = 1 << 20
	// moverPatience is how long a copy waits for a mover, which it can do without.
	moverPatience = 10 * time.Second
)

// placeOfCopy returns the subvolume for a new copy of the file original, or -1 if it has no special place.
func (d *distribute) placeOfCopy(ctx context.Context, q *fop.Req, original fop.GFID) int {
	if !d.placesCopies {
		return -1
	}
	sub, err := d.finder.DataOf(ctx, q, original)
	if err != nil || sub < 0 || !d.vol.Takes(sub, d.vol.SpaceFor(ctx, q, sub), 0) {
		return -1
	}
	return sub
}

// CopyFileRange copies on the bricks if both files are on one subvolume, or can be brought together.
func (f *openFile) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply,
	error) {
	d, ok := dst.(*openFile)
	if !ok {
		return nil, syscall.EXDEV
	}
	from := f.use()
	defer f.release(from)
	if q.Off == q.DstOff { // as in a copy of the whole file
		d.moveBeside(ctx, f.gfid, from.sub)
	}
	to := d.use()
	defer d.release(to)
	if from.sub != to.sub {
		return nil, syscall.EXDEV
	}
	r, err := from.CopyFileRange(ctx, q, to.File)
	if fop.IsMoved(err) || isLost(err) || fop.IsFull(err) {
		return nil, syscall.EXDEV // the caller falls back to reads and writes, which handle these errors
	} else if err == nil && r.Shared > 0 && subvols.Occupied(&r.Post) >= worthMarking {
		d.markAsClone(ctx, to.sub, f.gfid)
	} else if err == nil {
		f.d.noteGrowth(&r.Pre, &r.Post)
	}
	return r, err
}

// moveBeside has the file moved to the subvolume sub of its original, if that pays. It tries only once.
func (f *openFile) moveBeside(ctx context.Context, original fop.GFID, sub int) {
	d, at := f.d, f.use()
	defer f.release(at)
	if at.sub == sub || !d.placesCopies || d.askMover == nil || xlator.IsAnswered(ctx) || f.fetched.Swap(true) {
		return
	}
	own := subvols.Unnoticed()
	from, err := d.vol.Subs[sub].Stat(ctx, &fop.StatReq{Req: own, GFID: original})
	if err != nil || subvols.Occupied(&from.Iatt) < worthMoving {
		return
	}
	to, err := d.vol.Subs[at.sub].Stat(ctx, &fop.StatReq{Req: own, GFID: f.gfid})
	if err != nil || !d.moves.MayJoin(ctx, &to.Iatt, &from.Iatt, sub) {
		return
	}
	soon, cancel := context.WithTimeout(ctx, moverPatience)
	defer cancel()
	if err := d.askMover(soon, migration.Request{GFID: f.gfid, Beside: original}); err != nil {
		d.vol.Log.Info("copying a file through this client, since its copy cannot be moved to the same subvolume",
			"gfid", original, "error", err)
	} else if !f.stays(ctx, at.sub) {
		f.follow(ctx, at) // if this fails, the next write reports why
	}
}

// markAsClone notes the original of the file, which is on subvolume sub. Without the mark it is merely moved sooner.
func (f *openFile) markAsClone(ctx context.Context, sub int, original fop.GFID) {
	if f.d.placesCopies && !f.marked.Swap(true) {
		f.d.vol.Subs[sub].Setxattr(ctx, &fop.SetxattrReq{Req: subvols.Unnoticed(), GFID: f.gfid, Internal: true,
			Xattrs: []fop.Xattr{{Name: layout.OriginalXattr, Value: original[:]}}})
	}
}
