package locate

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/intent"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A directory is arranged when every name has its file or a linkto file on its hashed subvolume. New directories are,
// but not those whose layout has changed or that predate the volume. There a name could be anywhere, so no name can be
// created while any subvolume is offline.
//
// Clients therefore arrange such a directory when they come across it, and then stamp its layout with the volume's
// commit hash. After a crash the stamp is missing, and another client starts again.

const (
	// arrangePatience is how long a lookup waits before it leaves the work to the background.
	arrangePatience = 200 * time.Millisecond
	// arrangeAgain is the pause after a failure.
	arrangeAgain = time.Minute
	// rearrangeAgain is the minimum interval at which listings trigger it.
	rearrangeAgain = 100 * time.Millisecond
	// ArrangedAtOnce is the largest number of names that a mover has to wait for.
	ArrangedAtOnce = 1000
)

// arrangeSoon arranges a healthy directory if it needs that, unless a recent attempt failed.
func (f *Finder) arrangeSoon(ctx context.Context, a *fop.Iatt) {
	c := f.vol.Inodes.Get(a.GFID)
	if c != nil && c.IsDir() && !f.tree.Arranged(c.Layout) && time.Since(c.Tried) >= arrangeAgain {
		f.arrangeNow(ctx, a, c)
	}
}

// NoteMisplaced arranges a directory again, because a listing found a file without its linkto file. It may have been
// put directly on a brick.
func (f *Finder) NoteMisplaced(ctx context.Context, g fop.GFID) {
	c := f.vol.Inodes.Get(g)
	if c == nil || !c.IsDir() || time.Since(c.Tried) < rearrangeAgain {
		return
	}
	r, err := f.LookupGFID(ctx, &fop.LookupReq{Req: subvols.OwnRequest(&fop.Req{}), GFID: g, Want: subvols.LookupWant})
	if c = f.vol.Inodes.Get(g); err == nil && c != nil {
		f.arrangeNow(ctx, &r.Iatt, c)
	}
}

func (f *Finder) arrangeNow(ctx context.Context, a *fop.Iatt, c *subvols.Inode) {
	g := a.GFID
	if !f.tree.Optimize || !c.Layout.Whole() || !f.vol.AllUp() || f.vol.Arriving.Any() {
		return
	}
	tried := *c
	tried.Tried = time.Now()
	f.vol.Inodes.Set(g, &tried)
	done := make(chan struct{})
	f.vol.Work.Go(func() {
		defer close(done)
		if err := f.ArrangeBy(f.vol.Life, g, c.Layout); err != nil && err != errOthers && f.vol.Life.Err() == nil {
			f.vol.Log.Info("cannot fix the layout of a directory; will retry", "gfid", g, "op_errno", fop.Errno(err))
		}
	})
	wait := time.NewTimer(arrangePatience)
	defer wait.Stop()
	select {
	case <-done:
	case <-wait.C:
	case <-ctx.Done():
	}
}

// ArrangeDomain is the lock domain for arranging, on the first subvolume. Movers hold the lock shared.
const ArrangeDomain = "gofs.dht.arrange"

// errOthers means that another client is arranging the directory or moving its files.
var errOthers = errors.New("other clients are modifying the directory")

// LockArrange locks a directory exclusively for arranging, or shared for moving files.
func (f *Finder) LockArrange(ctx context.Context, g fop.GFID, cmd fop.LockCmd,
	typ fop.LkType) (*subvols.InodeLock, error) {
	return f.vol.LockInode(ctx, 0, subvols.Unnoticed().Caller, g, ArrangeDomain, cmd, typ)
}

// BeginMoves keeps clients from arranging dir until end is called, since its files are about to move anyway. It
// does nothing for a sole directory, which needs no arranging.
func (f *Finder) BeginMoves(ctx context.Context, dir fop.GFID) (end func(), err error) {
	if f.vol.Single() {
		return func() {}, nil
	}
	if lay, err := f.tree.LayoutOf(ctx, new(subvols.Unnoticed()), dir); err != nil || lay.Sole() >= 0 {
		return func() {}, err
	}
	l, err := f.LockArrange(ctx, dir, fop.LockWait, fop.LkRead)
	if err != nil {
		return nil, err
	}
	return func() { l.Unlock(ctx) }, nil
}

// ArrangeBy arranges a directory that has the layout lay. A large one takes minutes, so it is done in parts, between
// which a mover can get the lock. A final pass lists it again and writes the commit hash under one lock.
func (f *Finder) ArrangeBy(ctx context.Context, g fop.GFID, lay layout.Layout) error {
	tooMany, err := f.arrangeUpTo(ctx, g, lay, ArrangedAtOnce)
	if tooMany == nil {
		return err
	}
	for part := range slices.Chunk(tooMany, ArrangedAtOnce) {
		alone, err := f.lockAlone(ctx, g)
		if err == nil {
			err = f.putAllInPlace(ctx, new(subvols.Unnoticed()), g, lay, part)
			alone.Unlock(ctx)
		}
		if err != nil {
			return err
		}
	}
	_, err = f.arrangeUpTo(ctx, g, lay, math.MaxInt)
	return err
}

// lockAlone locks a directory for this client to arrange it, or returns errOthers.
func (f *Finder) lockAlone(ctx context.Context, g fop.GFID) (*subvols.InodeLock, error) {
	alone, err := f.LockArrange(ctx, g, fop.LockTry, fop.LkWrite)
	if fop.Errno(err) == syscall.EAGAIN {
		return nil, errOthers
	}
	return alone, err
}

// arrangeUpTo arranges a directory under one lock. If the misplaced names exceed the limit most, it only returns them.
func (f *Finder) arrangeUpTo(ctx context.Context, g fop.GFID, lay layout.Layout, most int) (tooMany []string,
	err error) {
	q := subvols.Unnoticed()
	alone, err := f.lockAlone(ctx, g)
	if err != nil {
		return nil, err
	}
	defer alone.Unlock(ctx)
	held := subvols.HeldLocks{&alone.HeldLock}
	commit := f.tree.Commit.Load()
	if err := f.vol.DecideNames(ctx, &q, g, ""); err != nil {
		return nil, err
	}
	names, needless, err := f.misplaced(ctx, &q, g, lay)
	if err != nil {
		return nil, err
	} else if len(names) > most {
		return names, nil
	}
	if err := f.putAllInPlace(ctx, &q, g, lay, names); err != nil {
		return nil, err
	}
	if err := f.dropNeedless(ctx, &q, held, g, needless); err != nil {
		return nil, err
	}
	return nil, f.tree.NoteArranged(ctx, q, held, g, lay, commit)
}

// batchMax is the number of requests in one message; it must not exceed wire.MaxBatch.
const batchMax = 1000

// dropNeedless removes linkto files whose names hash elsewhere. It skips a subvolume where the directory is open,
// because a listing in progress needs them to notice files that have migrated.
func (f *Finder) dropNeedless(ctx context.Context, q *fop.Req, held subvols.HeldLocks, g fop.GFID,
	needless []map[string]fop.GFID) error {
	return subvols.OnEach(f.vol.InLockOrder(), func(i int) error {
		if len(needless[i]) == 0 {
			return nil
		}
		r, err := f.vol.Subs[i].InUse(ctx, &fop.InodeReq{Req: *q, GFID: g})
		if err != nil || r.Yes {
			return err
		}
		var qs []any
		for _, name := range slices.Sorted(maps.Keys(needless[i])) {
			link := needless[i][name]
			own := *q
			own.Hash = f.vol.HashOf(name) // the layout may have changed since
			qs = append(qs, &fop.UnlinkReq{Req: own, Parent: g, Name: name, GFID: link, OnlyLinkto: true})
		}
		for some := range slices.Chunk(qs, batchMax) {
			if err := held.Check(); err != nil { // a mover may need them by now
				return err
			}
			for _, a := range xlator.Batch(ctx, f.vol.Subs[i], some) {
				if a.Err != nil && !fop.IsGone(a.Err) && !fop.IsMoved(a.Err) && fop.Errno(a.Err) != syscall.EBUSY {
					return a.Err
				}
			}
		}
		return nil
	})
}

// misplaced lists the names in directory g that need a repair before the hashed subvolume can answer for them. It also
// returns the linkto files that each subvolume has for names that hash elsewhere.
func (f *Finder) misplaced(ctx context.Context, q *fop.Req, g fop.GFID,
	lay layout.Layout) (out []string, needless []map[string]fop.GFID, err error) {
	n := len(f.vol.Subs)
	// By subvolume: the linkto files and directories that hash there, and the entries that belong elsewhere.
	here, elsewhere := make([]map[string]fop.GFID, n), make([]map[string]fop.GFID, n)
	needless = make([]map[string]fop.GFID, n)
	hidden := make([][]string, n)
	err = subvols.OnEach(f.vol.InLockOrder(), func(i int) error {
		here[i], elsewhere[i], needless[i] = map[string]fop.GFID{}, map[string]fop.GFID{}, map[string]fop.GFID{}
		return f.vol.EachEntry(ctx, q, i, g, func(e *fop.Dirent) {
			link := subvols.IsLinkto(e)
			switch at := lay.Search(f.vol.Munger.Hash(e.Name)); {
			case subvols.Hidden(e.Name):
				hidden[i] = append(hidden[i], e.Name)
			case e.Iatt.GFID.IsZero() || at != i && !f.vol.IsSurelyLinkto(ctx, q, i, g, e):
				// A lookup assigns a missing GFID. A file that has just arrived still has the linkto xattr.
				elsewhere[i][e.Name] = e.Iatt.GFID
			case at != i:
				needless[i][e.Name] = e.Iatt.GFID
			case link || e.Iatt.IsDir():
				here[i][e.Name] = e.Iatt.GFID
			}
		})
	})
	parked := slices.Concat(hidden...)
	for i := range n {
		for name, file := range elsewhere[i] {
			if led, known := here[lay.Search(f.vol.Munger.Hash(name))][name]; !known || led != file {
				out = append(out, name)
			}
		}
		for name, id := range needless[i] {
			if slices.Contains(parked, intent.ParkedName(id, name)) {
				out = append(out, name)
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out), needless, err
}

// putAllInPlace is putInPlace for several names, until one fails.
func (f *Finder) putAllInPlace(ctx context.Context, q *fop.Req, g fop.GFID, lay layout.Layout,
	names []string) error {
	for _, name := range names {
		if err := f.putInPlace(ctx, q, g, lay, name); err != nil {
			return err
		}
	}
	return nil
}

// putInPlace looks a name up on all subvolumes, which creates its linkto file, and checks the result.
func (f *Finder) putInPlace(ctx context.Context, q *fop.Req, g fop.GFID, lay layout.Layout, name string) error {
	look := &fop.LookupReq{Req: *q, Parent: g, Name: name, Want: subvols.LookupWant}
	hashed := lay.Search(f.vol.Munger.Hash(name))
	if _, err := UntilSettled(ctx, f, q, nil, func(int) (*fop.LookupReply, error) {
		return f.findEverywhere(ctx, look, subvols.Operation{Changing: true}, hashed, nil)
	}); fop.Errno(err) == syscall.ENOENT {
		return nil // it was removed
	} else if err != nil {
		return err
	}
	_, err := f.vol.Subs[hashed].Lookup(ctx, look)
	return err
}

// Arrange arranges dir if it needs that. If other movers are still working there, it leaves that to the last one.
func (f *Finder) Arrange(ctx context.Context, dir fop.GFID) error {
	return f.arrangeUnless(ctx, dir, f.tree.Arranged)
}

// Rearrange is Arrange even for an arranged directory, to remove linkto files that had to stay the first time.
func (f *Finder) Rearrange(ctx context.Context, dir fop.GFID) error {
	return f.arrangeUnless(ctx, dir, func(layout.Layout) bool { return false })
}

// arrangeUnless arranges dir unless done accepts its layout.
func (f *Finder) arrangeUnless(ctx context.Context, dir fop.GFID, done func(layout.Layout) bool) error {
	if f.vol.Single() || !f.tree.Optimize {
		return nil
	}
	own := subvols.Unnoticed()
	if _, err := f.LookupGFID(ctx, &fop.LookupReq{Req: own, GFID: dir, Want: subvols.LookupWant}); err != nil {
		return err
	}
	lay, err := f.tree.LayoutOf(ctx, &own, dir)
	if err != nil || done(lay) {
		return err
	}
	if !lay.Whole() || !f.vol.AllUp() {
		return syscall.ENOTCONN
	}
	if err := f.ArrangeBy(ctx, dir, lay); err != errOthers {
		return err
	}
	return nil
}
