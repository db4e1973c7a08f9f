package heal

import (
	"context"
	"iter"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Transfer is what the healer offers to Format.Heal. The healer does the locking, throttling and counting of marks,
// while the Format decides which shares are right and moves the bytes:
//
//  1. It names a source and the sinks (SetSource, SetSinks), and opens the file (Open).
//  2. It fills the sinks (Traverse), and drops those that fail (Lose).
//  3. It declares which shares are up to date (Conclude). Without that, the marks for the data stay.
//
// Only Condemn and the methods that change nothing may be called concurrently.
type Transfer struct {
	File
	Names     []string      // of the bricks, for messages
	Lock      *healing.Lock // on the whole inode; held except during Traverse, and after that has failed
	Out       *healing.Outcome
	Full      bool // the shares are to be compared even without marks
	Resolving bool // the administrator accepts a loss of data, or a guess

	transfer
	whole    *lock  // Lock
	done     repair // what has been healed under it
	recorded bool   // done is on the bricks
}

// contents has the Format heal a regular file's data, and releases l, which locks the whole inode. done is what has
// already been healed under l.
func (j *job) contents(ctx context.Context, l *lock, c *copies, done repair) error {
	t := &Transfer{File: j.h.file(j.gfid, c), Names: j.h.Names, Lock: l.Lock, Out: &j.out, Full: j.full,
		Resolving: j.source >= 0, transfer: transfer{j: j}, whole: l, done: done}
	defer t.close()
	defer l.Release(ctx)
	err := j.h.Format.Heal(ctx, t)
	if !t.recorded {
		j.recordAndUnlock(ctx, l, t.done)
	}
	return err
}

// look updates t.File under l.
func (t *Transfer) look(ctx context.Context, l *lock) {
	t.File = t.h.file(t.GFID, t.h.look(ctx, l, t.GFID))
}

// SetSource names the brick whose times and capabilities the others get, and the file's size in bytes.
func (t *Transfer) SetSource(i int, size int64) { t.from, t.size = i, size }

// Source returns the brick named by SetSource.
func (t *Transfer) Source() int { return t.from }

// SetSinks names the bricks to fill.
func (t *Transfer) SetSinks(s quorum.Set) { t.to = s }

// Sinks returns those of them that have not failed.
func (t *Transfer) Sinks() quorum.Set { return t.to }

// Open opens the file afresh, on the sinks for writing and on sources for reading, and reports whether Source is open.
// The healer closes the files.
func (t *Transfer) Open(ctx context.Context, sources quorum.Set) bool {
	t.close()
	t.files, t.peers = [quorum.MaxBricks]xlator.File{}, sources
	return t.open(ctx, t.whole)
}

// OpenSources returns the sources that are open and have not failed.
func (t *Transfer) OpenSources() quorum.Set { return t.peers }

// On returns the open file of brick i.
func (t *Transfer) On(i int) xlator.File { return t.files[i] }

// Refused notes in Out that brick i has returned err for what, such as "comparing data".
func (t *Transfer) Refused(i int, what string, err error) { t.j.refused(i, what, err) }

// Lose is Refused, and also drops the brick, so that it stays blamed. Losing Source drops all sinks.
func (t *Transfer) Lose(i int, what string, err error) { t.lose(i, what, err) }

// DirtyRegions returns the ranges behind the sinks' blame, or nil if the bricks do not know them all.
func (t *Transfer) DirtyRegions(ctx context.Context) *fop.Spans {
	return t.j.dirtyRegions(ctx, t.whole, t.c, &t.transfer)
}

// Limit restricts Traverse and Windows to some ranges of the file. nil stands for all of it.
func (t *Transfer) Limit(regions *fop.Spans) { t.regions = regions }

// Windows divides a span into the pieces, of at most 1 MiB, that have to be healed.
func (t *Transfer) Windows(s fop.Span) iter.Seq[fop.Span] {
	return t.windows(s.Off, min(s.End, t.size)-s.Off)
}

// Traverse calls visit for the parts of the file that matter, each under a lock. A large file is locked one stretch at
// a time, so that applications can keep writing. With each new lock, Traverse updates t.File and calls recheck.
//
// It returns false as soon as either function does, or with the error of a lock. Heal must then return at once.
func (t *Transfer) Traverse(ctx context.Context, recheck func(context.Context, *healing.Lock) bool,
	visit func(context.Context, *healing.Lock, fop.Span) bool) (bool, error) {
	j, end := t.j, t.size
	if end <= j.h.Short {
		return visit(ctx, t.Lock, fop.Span{End: end}), nil
	}
	j.recordAndUnlock(ctx, t.whole, t.done)
	t.done, t.recorded = repair{}, true
	relock := func(l *lock) (bool, error) {
		if err := j.turn.Wait(ctx, l.Lock); err != nil {
			return false, err
		}
		t.look(ctx, l)
		return recheck(ctx, l.Lock), nil
	}
	for s := t.next(t.pastHoles(ctx, 0)); s.Off < min(s.End, end); s = t.next(t.pastHoles(ctx, s.End)) {
		t.nextPiece(ctx)
		part := j.h.newLock(j.gfid)
		part.Start, part.N = s.Off, s.End-s.Off
		ok, err := relock(part)
		ok = ok && visit(ctx, part.Lock, s)
		if part.Release(ctx); !ok {
			return false, err
		}
		t.waited = j.turn.Waited()
	}
	t.syncFiles(ctx)
	ok, err := relock(t.whole)
	t.recorded = !ok
	return ok, err
}

// Blame has the blamers blame the stale bricks for the data, and updates t.File. After an error, some may have done so.
func (t *Transfer) Blame(ctx context.Context, blamers, stale quorum.Set) error {
	err := t.whole.addMarks(ctx, t.GFID, blamers, t.h.blameDeltas(changes.One(changes.Data), stale))
	t.look(ctx, t.whole)
	return err
}

// Condemn has sink i list the block at offset off of its share as corrupt.
func (t *Transfer) Condemn(ctx context.Context, l *healing.Lock, i int, off int64) error {
	return t.j.condemn(ctx, &lock{l, t.h}, i, off)
}

// KeepEvidence has brick i save spans of its share in EvidenceDir, before they are overwritten.
func (t *Transfer) KeepEvidence(ctx context.Context, i int, spans []fop.Span) error {
	return t.j.keepEvidence(ctx, t.whole, i, spans...)
}

// Dispute has the bricks in s stop serving their shares, and makes IsTorn true for later heals.
func (t *Transfer) Dispute(ctx context.Context, l *healing.Lock, s quorum.Set) {
	unmarked := s & t.Marks.Replied &^ t.Disputed()
	mark := fop.Xattr{Name: changelog.DirtyKey, Value: changes.Counters{changes.Data: fop.Disputed + torn}.Bytes()}
	if err := (&lock{l, t.h}).addMarks(ctx, t.GFID, unmarked, []fop.Xattr{mark}); err != nil {
		t.Refused(t.from, "marking a damaged file", err)
	}
	l.Sync(ctx, unmarked)
}

// Disputed returns the bricks that do not serve their shares because of a Dispute.
func (f File) Disputed() quorum.Set { return f.c.disputed() }

// torn is the dirty count behind IsTorn.
const torn = 1 << 20

// IsTorn reports whether the shares have to be verified, even if their versions agree.
func (f File) IsTorn() bool {
	return slices.ContainsFunc(f.Marks.Dirty[:],
		func(d changes.Counters) bool { return int32(d[changes.Data]) >= torn })
}

// Conclude ends a transfer from sources. It restores the sinks' receipts and capabilities, and calls finish, which
// returns all bricks that are now up to date. These get the times of Source. If they are a quorum, their marks are
// cleared when Heal returns.
func (t *Transfer) Conclude(ctx context.Context, sources quorum.Set, finish func() quorum.Set) {
	source := &t.Iatt[t.from]
	t.copyReceipts(ctx, t.whole, t.c)
	t.restoreCapabilities(ctx, t.whole, source)
	if equal := t.j.times(ctx, t.whole, finish(), source) & t.Marks.Replied; t.h.Quorum.Met(equal) {
		t.done.merge(t.h.marksAfter(t.c, equal, sources, changes.Data))
	}
}
