package dht

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A file that outgrows its subvolume moves to another one that has room. The client whose program makes it larger
// moves it, in the steps of migrate.go, and does the fop again. So the program notices a delay, and no error. The
// file's names stay where they belong: linkto files lead to the new subvolume.
//
// A program gets ENOSPC if no other subvolume has room, or if the file has no name any more.

const (
	// growTries is how often a fop is tried again that found its subvolume full.
	growTries = 5
	// growPause is how long a change of the file's names may take, before it is tried again to move the file.
	growPause = 100 * time.Millisecond
	// leastGrowth is the part of a file's size for which its new subvolume must have room, besides the file. Else a
	// program that appends a little each time would have it moved again and again.
	leastGrowth = 8
)

// errLocked: a program has locked a file that is to migrate, and its client does not bring the lock.
var errLocked = errors.New("an application has locked the file, and its machine is not responding")

// growing does a fop that makes file g larger by need bytes at most. If the file's subvolume is full, the file moves.
func growing[R any](ctx context.Context, d *distribute, g fop.GFID, need int64, do func() (R, error)) (R, error) {
	for try := 0; ; try++ {
		r, err := do()
		if fop.IsHalfDone(err) || !fop.IsFull(err) || d.vol.Single() || try == growTries ||
			!d.makeRoom(ctx, g, uint64(max(need, 0))) {
			return r, err
		}
	}
}

// makeRoom moves a file to a subvolume that has room for it, and for need bytes more. It reports whether to try again
// what has failed.
func (d *distribute) makeRoom(ctx context.Context, g fop.GFID, need uint64) bool {
	// One at a time: what the first file leaves behind may be room enough for the others.
	select {
	case d.growth <- struct{}{}:
		defer func() { <-d.growth }()
	case <-ctx.Done():
		return false
	}
	own := subvols.Unnoticed()
	r, err := d.finder.LookupGFID(ctx, &fop.LookupReq{Req: own, GFID: g, Want: subvols.LookupWant})
	if err != nil {
		return false
	}
	from, err := d.finder.DataOf(ctx, &own, g)
	if err != nil {
		return false
	}
	stats := d.vol.AskRoom(ctx, &own)
	if stats[from] != nil && subvols.Available(stats[from]) > need {
		return true // there is room by now, or another client has moved the file, or the disk is broken and not full
	}
	size := subvols.Occupied(&r.Iatt)
	to := d.vol.Roomiest(stats, from, size+need+size/leastGrowth)
	if to < 0 {
		return false
	}
	m := &migration{d: d, own: own, gfid: g, from: from, to: to, file: r.Iatt, outgrown: true}
	err = m.run(ctx)
	d.recall(g) // it may have moved in spite of an error
	switch {
	case err == nil:
		d.vol.Log.Info("moved a file that outgrew its subvolume", "gfid", g, "from", d.vol.Names[from], "to",
			d.vol.Names[to])
		return true
	case errors.Is(err, errLocked), errors.Is(err, errStays):
		return false
	case fop.IsFull(err) || fop.IsDown(err): // others have taken the room, or a subvolume was lost
		return true
	case fop.Errno(err) == syscall.EAGAIN: // another client has moved it, or changes its names
		return sleep(ctx, growPause)
	case fop.IsMoved(err):
		for _, l := range m.links { // the layout of one has changed
			d.tree.Outdate(l.Parent)
		}
		return true
	}
	d.vol.Log.Warn("cannot move a file that has outgrown its subvolume", "gfid", g, "from", d.vol.Names[from],
		"to", d.vol.Names[to], "op_errno", fop.Errno(err))
	return false
}

// recall has the translators above forget a file that this client has moved. Else they would keep it for ever: the old
// bricks call only other clients back, and the new ones have promised nothing.
func (d *distribute) recall(g fop.GFID) {
	d.w.Tell(xlator.Event{Kind: xlator.Recall, GFID: g})
}

// sleep reports whether ctx has not ended meanwhile.
func sleep(ctx context.Context, pause time.Duration) bool {
	t := time.NewTimer(pause)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
