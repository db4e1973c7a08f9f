package dht

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/placement"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// A client that adds to a narrow directory counts it now and then, and widens it if it has outgrown its subvolume. That
// happens in the background. The operation may be a buffered one that a recall is waiting for, so it must not wait for
// the locks of a layout change; nor must it fail with one.

const (
	// mostChecks is how many checks run at once. One that is dropped is made up for by a later one.
	mostChecks = 16
	// checkPatience bounds a check until its layout change begins, which is not interrupted. Close waits for checks,
	// or a short-lived client would never widen anything.
	checkPatience = 30 * time.Second
)

// checks are the inodes whose directories are being counted or widened. The zero value is ready to use.
type checks struct {
	smallBytes atomic.Uint64 // by which small files have grown

	mu sync.Mutex
	// again is guarded by mu. It has the checks that are running, and whether each has been asked for again since.
	again map[fop.GFID]bool
}

// noteName follows the creation of the inode a. dir is the copy of the directory in which that happened.
func (d *distribute) noteName(a, dir *fop.Iatt) {
	if !d.tree.PlacesSubtrees() || !dir.Known() || !a.Known() {
		return
	}
	isNewFile := !a.IsDir() && a.Nlink == 1
	if d.tree.Limits.NameIsDue(directory.Lot(a.GFID), dir.Size) || isNewFile && d.growthIsDue(a.GFID, 0, a.Size) {
		d.checkDirectory(dir.GFID)
	}
}

// notePlace follows the creation of the file g in dir, on subvolume sub.
func (d *distribute) notePlace(dir, g fop.GFID, hashed, sub int) {
	if sub != hashed && d.tree.PlacesSubtrees() && placement.DisplacedIsDue(directory.Lot(g)) {
		d.checkDirectory(dir)
	}
}

// noteGrowth follows a change of a file's size.
func (d *distribute) noteGrowth(pre, post *fop.Iatt) {
	if !d.tree.PlacesSubtrees() || !pre.Known() || !d.growthIsDue(post.GFID, pre.Size, post.Size) {
		return
	}
	g := post.GFID
	d.check(g, func(ctx context.Context) {
		if r, err := d.Links(ctx, &fop.LinksReq{Req: subvols.Unnoticed(), GFID: g}); err == nil && len(r.Links) > 0 {
			d.checkDirectory(r.Links[0].Parent)
		}
	})
}

// resized passes on the result of an operation that may have changed a file's size.
func (d *distribute) resized(r *fop.InodeReply, err error) (*fop.InodeReply, error) {
	if err == nil {
		d.noteGrowth(&r.Pre, &r.Post)
	}
	return r, err
}

// growthIsDue reports whether to count the directory of the file g, whose size has changed.
func (d *distribute) growthIsDue(g fop.GFID, from, to uint64) bool {
	if to <= from {
		return false
	} else if !d.tree.Limits.IsSmall(to) {
		return d.tree.Limits.GrowthIsDue(directory.Lot(g), from, to)
	}
	sum := d.checks.smallBytes.Add(to - from)
	return d.tree.Limits.SumIsDue(sum-(to-from), sum)
}

// checkDirectory widens a directory if it is narrow, and that is due.
func (d *distribute) checkDirectory(dir fop.GFID) {
	if c := d.vol.Inodes.Get(dir); directory.AlwaysWide(dir) || c != nil && c.IsDir() && c.Layout.Home() < 0 {
		return
	}
	d.widenIf(dir, d.tree.WidenIfDue)
}

// widenSoon widens a directory if it is narrow, however little it has.
func (d *distribute) widenSoon(dir fop.GFID) {
	if !d.tree.PlacesSubtrees() || d.tree.ArrangedLayout(dir).Home() < 0 {
		return
	}
	d.widenIf(dir, func(ctx context.Context, dir fop.GFID) (bool, error) {
		err := d.tree.Widen(ctx, dir, 0, nil)
		return err == nil, err
	})
}

// widenIf calls widen in the background, and arranges the directory if that reports a change.
func (d *distribute) widenIf(dir fop.GFID, widen func(context.Context, fop.GFID) (bool, error)) {
	d.check(dir, func(ctx context.Context) {
		widened, err := widen(ctx, dir)
		if widened {
			err = d.finder.Arrange(d.vol.Life, dir) // or else the next client to come across it does
		}
		if err != nil && !fop.IsGone(err) && d.vol.Life.Err() == nil {
			d.vol.Log.Info("cannot spread a directory over all subvolumes; will retry", "gfid", dir, "error", err)
		}
	})
}

// check runs do in the background, after any earlier check of the inode g.
func (d *distribute) check(g fop.GFID, do func(context.Context)) {
	if !d.checks.begin(g) {
		return
	}
	d.vol.Work.Go(func() {
		for again := true; again; again = d.checks.end(g) {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(d.vol.Life), checkPatience)
			do(ctx)
			cancel()
		}
	})
}

// begin reports whether the caller is to check g.
func (cs *checks) begin(g fop.GFID) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	_, running := cs.again[g]
	if !running && len(cs.again) >= mostChecks {
		return false
	} else if cs.again == nil {
		cs.again = map[fop.GFID]bool{}
	}
	cs.again[g] = running
	return !running
}

// end follows a check of g, and reports whether the caller is to repeat it.
func (cs *checks) end(g fop.GFID) (again bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if again = cs.again[g]; again {
		cs.again[g] = false
	} else {
		delete(cs.again, g)
	}
	return again
}
