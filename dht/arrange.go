package dht

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A directory is arranged when each of its names, or a linkto file for it, is on the name's hashed subvolume.
// Directories that gofs makes are so from the start. Others are not: those that were on the bricks before the volume,
// and those whose layout was changed. A name that is missing on its hashed subvolume may be on another one there. While
// that is away, no client could tell whether the name is free, and it could not be made.
//
// So each such directory is arranged once, while all subvolumes are up. The volume's commit hash in its layout says
// that it is.
//
// Crash point: before the layout is written, nothing says so, and another client does it again. Each part of the layout
// is written after the last name was put in its place.

const (
	// arrangePatience is how long a lookup waits for that; then it goes on without.
	arrangePatience = 200 * time.Millisecond
	// arrangeAgain is when it is tried again if it failed.
	arrangeAgain = time.Minute
	// rearrangeAgain is how often listings may ask for it.
	rearrangeAgain = 100 * time.Millisecond
	// arrangedAtOnce is for how many names a mover has to wait, at most.
	arrangedAtOnce = 1000
)

// hashedDecides reports whether a name that is missing on its hashed subvolume is on no other one.
//
// The hashed copy alone does not tell. In GlusterFS's rebalance a copy gets the commit hash when its own files have
// left, perhaps before others have come. So all ranges that are known must have it.
func (d *distribute) hashedDecides(lay layout.Layout, hashed int) bool {
	return d.optimize && hashed >= 0 && d.hasCommitHash(lay)
}

// arranged reports whether that holds for all names of a directory.
func (d *distribute) arranged(lay layout.Layout) bool {
	return lay.Whole() && d.hasCommitHash(lay)
}

// hasCommitHash reports whether all known ranges of a layout have the volume's commit hash.
func (d *distribute) hasCommitHash(lay layout.Layout) bool {
	c := lay.Commit()
	return c != layout.NoCommit && c == d.commit.Load()
}

// arrangeSoon arranges directory a, of which all copies were just seen, unless that failed a moment ago.
func (d *distribute) arrangeSoon(ctx context.Context, a *fop.Iatt) {
	c := d.inodes.get(a.GFID)
	if c != nil && c.isDir() && !d.arranged(c.layout) && time.Since(c.tried) >= arrangeAgain {
		d.arrangeNow(ctx, a, c)
	}
}

// rearrange arranges a directory again, since a listing has shown a name on another subvolume than its hashed one, and
// no linkto file for it. The file was put on a brick past the volume. Or it was there before, on too few bricks of its
// replica set to be seen.
func (d *distribute) rearrange(ctx context.Context, g fop.GFID) {
	c := d.inodes.get(g)
	if c == nil || !c.isDir() || time.Since(c.tried) < rearrangeAgain {
		return
	}
	r, err := d.lookupGFID(ctx, &fop.LookupReq{Req: ownRequest(&fop.Req{}), GFID: g, Want: lookupWant})
	if c = d.inodes.get(g); err == nil && c != nil {
		d.arrangeNow(ctx, &r.Iatt, c)
	}
}

func (d *distribute) arrangeNow(ctx context.Context, a *fop.Iatt, c *knownInode) {
	g := a.GFID
	if !d.optimize || !c.layout.Whole() || !d.allUp() || d.arriving.any() {
		return
	}
	tried := *c
	tried.tried = time.Now()
	d.inodes.set(g, &tried)
	done := make(chan struct{})
	d.work.Go(func() {
		defer close(done)
		if err := d.arrange(d.life, g, c.layout); err != nil && err != errOthers && d.life.Err() == nil {
			d.log.Info("cannot fix the layout of a directory; will retry", "gfid", g, "op_errno", fop.Errno(err))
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

// arrangeDomain is the lock domain of clients that arrange a directory, on the first subvolume. Movers share the lock.
const arrangeDomain = "gofs.dht.arrange"

// errOthers: other clients arrange the directory, or move its files.
var errOthers = errors.New("other clients are modifying the directory")

// lockArrange locks a directory for one client that arranges it, or for movers.
func (d *distribute) lockArrange(ctx context.Context, g fop.GFID, cmd fop.LockCmd, typ fop.LkType) (*inodeLock, error) {
	return d.lockInode(ctx, 0, unnoticed().Caller, g, arrangeDomain, cmd, typ)
}

// BeginMoves implements Migrator.
func (d *distribute) BeginMoves(ctx context.Context, dir fop.GFID) (end func(), err error) {
	if d.single() {
		return func() {}, nil
	}
	l, err := d.lockArrange(ctx, dir, fop.LockWait, fop.LkRead)
	if err != nil {
		return nil, err
	}
	return func() { l.unlock(ctx) }, nil
}

// distrust has clients look for names of directory g on all subvolumes, until it is arranged again. The caller keeps
// other clients from doing that (BeginMoves).
func (d *distribute) distrust(ctx context.Context, g fop.GFID) error {
	q := unnoticed()
	lock, err := d.lockLayout(ctx, &q, g)
	if err != nil {
		return err
	}
	defer lock.unlock(ctx)
	m, err := d.mergeAgain(ctx, &fop.LookupReq{Req: q, GFID: g, Want: lookupWant}, -1, g)
	if err != nil || !slices.ContainsFunc(m.layout, func(e layout.Entry) bool { return e.Commit != layout.NoCommit }) {
		return err
	}
	defer d.outdate(g)
	return d.writeLayout(ctx, q, heldLocks{&lock.heldLock}, g, m.layout.WithCommit(layout.NoCommit))
}

// arrange puts all names of a directory in their places, and notes that in the layout.
//
// In a large directory that takes minutes. A mover would wait for it, and then need none of the linkto files. So the
// names are put in place in parts, and the lock is given up after each. A mover may have worked in between. So a last
// pass lists the directory again, and writes the commit hash under the same lock.
func (d *distribute) arrange(ctx context.Context, g fop.GFID, lay layout.Layout) error {
	tooMany, err := d.arrangeUpTo(ctx, g, lay, arrangedAtOnce)
	if tooMany == nil {
		return err
	}
	for part := range slices.Chunk(tooMany, arrangedAtOnce) {
		if err := d.arrangePart(ctx, g, lay, part); err != nil {
			return err
		}
	}
	_, err = d.arrangeUpTo(ctx, g, lay, math.MaxInt)
	return err
}

// lockAlone locks a directory for this client to arrange it, or returns errOthers.
func (d *distribute) lockAlone(ctx context.Context, g fop.GFID) (*inodeLock, error) {
	alone, err := d.lockArrange(ctx, g, fop.LockTry, fop.LkWrite)
	if fop.Errno(err) == syscall.EAGAIN {
		return nil, errOthers
	}
	return alone, err
}

// arrangePart puts some names of a directory in their places.
func (d *distribute) arrangePart(ctx context.Context, g fop.GFID, lay layout.Layout, names []string) error {
	alone, err := d.lockAlone(ctx, g)
	if err != nil {
		return err
	}
	defer alone.unlock(ctx)
	return d.putAllInPlace(ctx, new(unnoticed()), g, lay, names)
}

// arrangeUpTo arranges a directory under one lock. If more than most names are misplaced, it only returns these.
func (d *distribute) arrangeUpTo(ctx context.Context, g fop.GFID, lay layout.Layout, most int) (tooMany []string,
	err error) {
	q := unnoticed()
	alone, err := d.lockAlone(ctx, g)
	if err != nil {
		return nil, err
	}
	defer alone.unlock(ctx)
	held := heldLocks{&alone.heldLock}
	commit := d.commit.Load()
	if err := d.decideNames(ctx, &q, g, ""); err != nil {
		return nil, err
	}
	names, needless, err := d.misplaced(ctx, &q, g, lay)
	if err != nil {
		return nil, err
	} else if len(names) > most {
		return names, nil
	}
	halfMoved, err := d.halfMoved(ctx, &q, g, lay, needless)
	if err != nil {
		return nil, err
	}
	if err := d.putAllInPlace(ctx, &q, g, lay, append(names, halfMoved...)); err != nil {
		return nil, err
	}
	if err := d.dropNeedless(ctx, &q, held, g, needless); err != nil {
		return nil, err
	}
	return nil, d.noteArranged(ctx, q, held, g, lay, commit)
}

// noteArranged writes a commit hash into a directory's layout, if that still has the ranges of lay.
func (d *distribute) noteArranged(ctx context.Context, q fop.Req, held heldLocks, g fop.GFID, lay layout.Layout,
	commit uint32) error {
	now := lay.WithCommit(commit)
	lock, err := d.lockLayout(ctx, &q, g)
	if err != nil {
		return err
	}
	defer lock.unlock(ctx)
	// Another client may have changed the layout. Its ranges would be taken back.
	m, err := d.mergeAgain(ctx, &fop.LookupReq{Req: q, GFID: g, Want: lookupWant}, -1, g)
	if err != nil {
		return err
	} else if !m.layout.SameRanges(lay) {
		d.outdate(g)
		return syscall.EAGAIN
	}
	if err := d.writeLayout(ctx, q, append(held, &lock.heldLock), g, now); err != nil {
		return err
	}
	if c := d.inodes.get(g); c != nil && slices.Equal(c.layout, lay) {
		known := *c
		known.layout = now
		d.inodes.set(g, &known)
	}
	return nil
}

// decideNames has the replicas of each subvolume agree on the names in directory g: what they list is believed.
// again is fop.StateReq.Again.
func (d *distribute) decideNames(ctx context.Context, q *fop.Req, g fop.GFID, again string) error {
	for _, a := range xlator.Each(len(d.subs), func(i int) (struct{}, error) {
		return struct{}{}, d.decideNamesOn(ctx, q, i, g, again)
	}) {
		if a.Err != nil {
			return a.Err
		}
	}
	return nil
}

// decideNamesOn is decideNames for one subvolume.
func (d *distribute) decideNamesOn(ctx context.Context, q *fop.Req, i int, g fop.GFID, again string) error {
	_, err := d.subs[i].State(ctx, &fop.StateReq{Req: *q, GFID: g, Ask: fop.TellDecideNames, Again: again})
	if fop.Errno(err) == syscall.ENODATA { // there is one copy only
		return nil
	}
	if fop.IsGone(err) && d.arriving.has(i) { // it gets no copy of the directory
		return nil
	}
	return err
}

// halfMoved returns the names of needless linkto files whose data is not on their hashed subvolume. A rename may have
// been cut short before the data had the name. Only the needless one may tell of it then (rebalanced, seed 9004385;
// rebalanced replica 3, seeds 50594 and 72060).
func (d *distribute) halfMoved(ctx context.Context, q *fop.Req, g fop.GFID, lay layout.Layout,
	needless []map[string]fop.GFID) (out []string, err error) {
	ask := make([][]any, len(d.subs))
	for _, links := range needless {
		for _, name := range slices.Sorted(maps.Keys(links)) {
			at := lay.Search(d.munger.Hash(name))
			ask[at] = append(ask[at], &fop.LookupReq{Req: *q, Parent: g, Name: name, Want: lookupWant})
		}
	}
	for i, qs := range ask {
		for some := range slices.Chunk(qs, batchMax) {
			for k, a := range xlator.Batch(ctx, d.subs[i], some) {
				name := some[k].(*fop.LookupReq).Name
				if fop.IsGone(a.Err) {
					out = append(out, name)
					continue
				} else if a.Err != nil {
					return nil, a.Err
				}
				if _, link := d.linkto(a.Reply.(*fop.LookupReply)); link {
					out = append(out, name)
				}
			}
		}
	}
	return out, nil
}

// batchMax is how many requests go in one message: wire.MaxBatch bounds them.
const batchMax = 1000

// dropNeedless removes linkto files from subvolumes that are not the hashed ones of their names. Migrations have left
// them for programs that were listing the directory (migration.leaveName). What a program is listing now stays, but
// does not say any more that a rename gives the file that name. Else the name could come back long after it has gone,
// when it belongs on that subvolume again (seed 24021 of rebalanced replica sets).
func (d *distribute) dropNeedless(ctx context.Context, q *fop.Req, held heldLocks, g fop.GFID,
	needless []map[string]fop.GFID) error {
	for _, a := range xlator.Each(len(d.subs), func(i int) (struct{}, error) {
		if len(needless[i]) == 0 {
			return struct{}{}, nil
		}
		r, err := d.subs[i].State(ctx, &fop.StateReq{Req: *q, GFID: g, Ask: fop.AskOpen})
		if err != nil {
			return struct{}{}, err
		}
		var qs []any
		for _, name := range slices.Sorted(maps.Keys(needless[i])) {
			link := needless[i][name]
			if r.Yes {
				qs = append(qs, &fop.RemovexattrReq{Req: *q, GFID: link, Names: []string{layout.Moving(g, name)},
					Internal: true})
				continue
			}
			own := *q
			own.Hash = d.hashOf(name) // the layout may have changed since
			qs = append(qs, &fop.UnlinkReq{Req: own, Parent: g, Name: name, GFID: link, OnlyLinkto: true})
		}
		for some := range slices.Chunk(qs, batchMax) {
			if err := held.check(ctx); err != nil { // a mover may be at work, and need them
				return struct{}{}, err
			}
			for _, a := range xlator.Batch(ctx, d.subs[i], some) {
				if a.Err != nil && !fop.IsGone(a.Err) && !fop.IsMoved(a.Err) && fop.Errno(a.Err) != syscall.EBUSY {
					return struct{}{}, a.Err
				}
			}
		}
		return struct{}{}, nil
	}) {
		if a.Err != nil {
			return a.Err
		}
	}
	return nil
}

// misplaced lists the names in directory g that their hashed subvolume does not have. needless are linkto files on
// other subvolumes than that, by subvolume.
func (d *distribute) misplaced(ctx context.Context, q *fop.Req, g fop.GFID, lay layout.Layout) (out []string,
	needless []map[string]fop.GFID, err error) {
	// Of one subvolume: here are linkto files and directories whose hashed subvolume it is, away are names that it has
	// for another.
	type names struct{ here, away map[string]fop.GFID }
	all := make([]names, len(d.subs))
	needless = make([]map[string]fop.GFID, len(d.subs))
	for _, a := range xlator.Each(len(d.subs), func(i int) (struct{}, error) {
		n := names{map[string]fop.GFID{}, map[string]fop.GFID{}}
		needless[i] = map[string]fop.GFID{}
		err := d.eachEntry(ctx, q, i, g, func(e *fop.Dirent) {
			link := isLinkto(e)
			switch at := lay.Search(d.munger.Hash(e.Name)); {
			case hidden(e.Name):
			case e.Iatt.GFID.IsZero():
				n.away[e.Name] = e.Iatt.GFID // looking it up gives it one
			case at != i && link:
				needless[i][e.Name] = e.Iatt.GFID
			case at != i:
				n.away[e.Name] = e.Iatt.GFID
			case at == i && (link || e.Iatt.IsDir()):
				n.here[e.Name] = e.Iatt.GFID
			}
		})
		all[i] = n
		return struct{}{}, err
	}) {
		if a.Err != nil {
			return nil, nil, a.Err
		}
	}
	found := map[string]struct{}{}
	for _, n := range all {
		for name, file := range n.away { // the linkto file may be of another file, which had the name before
			if led, known := all[lay.Search(d.munger.Hash(name))].here[name]; !known || led != file {
				found[name] = struct{}{}
			}
		}
	}
	for name := range found {
		out = append(out, name)
	}
	slices.Sort(out)
	return out, needless, nil
}

// putAllInPlace is putInPlace for several names, until one fails.
func (d *distribute) putAllInPlace(ctx context.Context, q *fop.Req, g fop.GFID, lay layout.Layout,
	names []string) error {
	for _, name := range names {
		if err := d.putInPlace(ctx, q, g, lay, name); err != nil {
			return err
		}
	}
	return nil
}

// putInPlace looks a name up on all subvolumes, which puts a linkto file on the hashed one, and checks that it is
// there.
func (d *distribute) putInPlace(ctx context.Context, q *fop.Req, g fop.GFID, lay layout.Layout, name string) error {
	look := &fop.LookupReq{Req: *q, Parent: g, Name: name, Want: append(slices.Clone(lookupWant),
		layout.Moving(g, name))}
	hashed := lay.Search(d.munger.Hash(name))
	if _, err := untilSettled(ctx, d, q, nil, func(int) (*fop.LookupReply, error) {
		return d.findEverywhere(ctx, look, operation{}, hashed, nil)
	}); fop.Errno(err) == syscall.ENOENT {
		return nil // it was removed
	} else if err != nil {
		return err
	}
	_, err := d.subs[hashed].Lookup(ctx, look)
	return err
}
