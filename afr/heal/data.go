package heal

import (
	"cmp"
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// window is the unit in which data is compared and copied.
	window = 1 << 20
	// stretch is how much is healed under one range lock, which bounds how long writers wait.
	stretch = 8 * window
)

// A transfer is the copying of one file's data.
type transfer struct {
	j     *job
	from  int   // the source
	to    set   // the sinks that have not failed; constant during copyRange
	size  int64 // of the source
	equal set   // copies that are right already, and the arbiter
	peers set   // all sources that are open, if it takes several to read
	// trusted are the copies whose blame the sinks inherit: the sources and the arbiter.
	trusted set
	old     [quorum.MaxBricks]int64 // the sinks' sizes before
	files   [quorum.MaxBricks]xlator.File
	session [quorum.MaxBricks]uint64 // under which it began
	regions *fop.Spans               // what is to be compared; nil: all. See dirtyRegions
	waited  time.Duration            // for the lock of the last stretch
	// keeping are the copies that were outvoted, and have to keep as evidence what is overwritten or cut off.
	keeping set
}

// data heals a regular file's data and times, and releases l, which locks the whole inode. done is what has already
// been healed under l.
func (j *job) data(ctx context.Context, l *lock, c *copies, done repair) error {
	t := j.plan(ctx, l, c)
	if t == nil { // there is nothing to do, or no source
		j.recordAndUnlock(ctx, l, done)
		return nil
	}
	if t.to == 0 { // the copies are equal, so just clear the marks
		done.merge(t.marksAfter(c))
		j.recordAndUnlock(ctx, l, done)
		return nil
	}
	defer t.close()
	if !t.open(ctx, l) {
		j.recordAndUnlock(ctx, l, done)
		return nil
	}
	t.prepareReceipts(ctx, l, c)
	if t.size <= j.h.Short {
		return t.copySmall(ctx, l, c, done)
	}
	return t.copyLarge(ctx, l, c, done)
}

// copySmall heals a small file entirely under l, and releases it.
func (t *transfer) copySmall(ctx context.Context, l *lock, c *copies, done repair) error {
	t.keepWhole(ctx, l)
	t.copyRange(ctx, l, 0, t.size)
	done.changed |= t.finish(ctx, l, c)
	done.merge(t.marksAfter(c))
	t.j.recordAndUnlock(ctx, l, done)
	return ctx.Err()
}

// keepWhole has each small copy that was outvoted saved in one piece. It may be another version of the file, which
// nobody would recognize if it were cut at the source's size.
func (t *transfer) keepWhole(ctx context.Context, l *lock) {
	for i := range (t.keeping & t.to).Each {
		if t.old[i] <= t.size || t.old[i] > window {
			continue
		}
		if err := t.j.keepEvidence(ctx, l, i, fop.Span{End: t.old[i]}); err != nil {
			t.lose(i, "saving an outvoted copy", err)
		}
		t.keeping &^= only(i)
	}
}

// marksAfter returns what to add to the marks when the sinks that are left are equal to the source.
func (t *transfer) marksAfter(c *copies) repair {
	return t.j.h.marksAfter(c, t.to|t.equal, t.trusted, changes.Data)
}

// copyLarge heals a large file while applications keep writing. It releases l, which locks the whole inode.
func (t *transfer) copyLarge(ctx context.Context, l *lock, c *copies, done repair) error {
	// 1. With the whole file locked, give all copies the same size, so that clients' changes affect them alike.
	t.regions = t.j.dirtyRegions(ctx, l, c, t)
	t.tails(ctx, l, c)
	for i := range t.to.Each {
		if err := t.resize(ctx, l, i, uint64(t.size)); err != nil {
			t.lose(i, "truncating", err)
		}
	}
	t.j.recordAndUnlock(ctx, l, done)

	// 2. Copy one stretch at a time under a range lock. Applications can write in between.
	for off := int64(0); t.to != 0 && ctx.Err() == nil; {
		next := t.next(t.pastHoles(ctx, off))
		if next.Off >= next.End {
			break
		}
		if err := t.copyStretch(ctx, c, next.Off, next.End-next.Off); err != nil {
			return err
		}
		off = next.End
	}
	if t.to == 0 || ctx.Err() != nil {
		return ctx.Err()
	}

	// 3. Sync without a lock, to keep the last step short.
	t.syncFiles(ctx)

	// 4. Lock the whole file again, set the times and clear the marks.
	return t.conclude(ctx, c)
}

// plan chooses the source and the sinks. It returns nil if there is nothing to do, or no source.
func (j *job) plan(ctx context.Context, l *lock, c *copies) *transfer {
	d := c.m.Direct(changes.Data)
	stored := c.m.Replied & j.h.stores()
	if !c.m.Marked(changes.Data) {
		return nil
	}
	t := &transfer{j: j, trusted: d.Sources, keeping: c.outvoted()}
	if d.Sources != 0 {
		// As a sink, the arbiter would inherit the blame again on every heal (marksAfter).
		t.trusted |= c.m.Replied &^ j.h.stores() &^ c.m.Blamed(changes.Data)
	}
	switch {
	case d.Doubt == changelog.SplitBrain:
		if t.from = j.splitBrainSource(ctx, l, c, stored); t.from < 0 {
			j.doubt(d, changes.Data)
			return nil
		}
		d.Sources = quorum.Of(t.from)
	case d.Sources == 0:
		j.doubt(d, changes.Data)
		return nil
	default:
		switch dirty := c.m.Replied &^ c.m.NotDirty(changes.Data); {
		case d.Differ && 2*dirty.Len() > c.m.N && d.Sources&dirty != 0:
			// GlusterFS acknowledges a write on a majority before it blames the rest, so a clean copy may be stale.
			d.Sources &= dirty
		case d.Differ && d.Sources&^dirty != 0:
			d.Sources, d.Differ = d.Sources&^dirty, false // the dirty ones may have more, which was never acknowledged
		}
		t.from = largest(c, d.Sources)
		if d.Differ {
			d.Sources = quorum.Of(t.from)
		}
	}
	t.to = stored &^ d.Sources
	t.equal = c.m.Replied &^ t.to
	if t.to != 0 && c.iatt[largest(c, t.to)].Size == 0 { // as on a new brick
		t.from = spread(j.gfid, c, d.Sources, t.from)
	}
	t.size = int64(c.iatt[t.from].Size)
	for i := range t.to.Each {
		t.old[i] = int64(c.iatt[i].Size)
	}
	return t
}

// largest picks the largest copy, or in a tie the latest.
func largest(c *copies, among set) int {
	best := -1
	for i := range among.Each {
		if best < 0 || c.iatt[i].Size > c.iatt[best].Size ||
			c.iatt[i].Size == c.iatt[best].Size && c.iatt[best].Mtime.Before(c.iatt[i].Mtime) {
			best = i
		}
	}
	return best
}

// spread picks by the GFID among the sources that have the size and mtime of source like. So a brick that is being
// filled is read from all good copies, and not only from the first.
func spread(g fop.GFID, c *copies, sources set, like int) int {
	equivalent := slices.DeleteFunc(slices.Collect(sources.Each), func(i int) bool {
		return c.iatt[i].Size != c.iatt[like].Size || c.iatt[i].Mtime != c.iatt[like].Mtime
	})
	return equivalent[int(g[15])%len(equivalent)]
}

// splitBrainSource picks the source in a split-brain: any copy if all are identical, otherwise the choice of the user
// or the policy, or -1.
func (j *job) splitBrainSource(ctx context.Context, l *lock, c *copies, stored set) int {
	if j.source < 0 && c.isLost() { // copies that agree are no less stale
		return -1
	}
	if j.identical(ctx, l, c, stored) {
		return stored.Lowest()
	}
	if j.source >= 0 {
		return (only(j.source) & stored).Lowest()
	}
	return j.h.preferred(j.h.Policy, c, stored)
}

// identical reports whether all copies have the same content.
func (j *job) identical(ctx context.Context, l *lock, c *copies, stored set) bool {
	first := stored.Lowest()
	for i := range stored.Each {
		if c.iatt[i].Size != c.iatt[first].Size {
			return false
		}
	}
	if c.iatt[first].Size == 0 {
		return true
	}
	t := &transfer{j: j, from: first, to: stored &^ quorum.Of(first)}
	defer t.close()
	if !t.open(ctx, l) || t.to != stored&^quorum.Of(first) {
		return false
	}
	for off := int64(0); off < int64(c.iatt[first].Size) && ctx.Err() == nil; off += window {
		_, differ := t.differing(ctx, l, t.to, off, min(window, int64(c.iatt[first].Size)-off))
		if differ != 0 {
			return false
		}
	}
	return ctx.Err() == nil
}

// dirtyRegions returns the ranges that the sinks have missed, or nil if the whole file must be compared. The whole
// inode is locked. Outside these ranges the sinks equal the source, because:
//
//   - A client whose change a sink missed or may have lost has blamed it on a quorum of good copies, one of which has
//     answered.
//   - Each blaming copy knows the ranges behind all its counters (xlators/brick/regions).
//   - No other change was in progress, since only sinks are dirty. A dirty sink dropped out during a change, so either
//     it is blamed for all of it or the others are dirty too. A healer that clears such marks blames offline sinks for
//     the whole file.
//   - The blaming copies have not lost such marks in a blackout, since a lease has found each dirty sink clean after
//     they started.
func (j *job) dirtyRegions(ctx context.Context, l *lock, c *copies, t *transfer) *fop.Spans {
	d := c.m.Direct(changes.Data)
	if j.full || j.source >= 0 || d.Doubt != changelog.Certain || d.Differ || c.m.Unread != 0 {
		return nil
	}
	all, dirtySinks := &fop.Spans{}, t.to&^c.m.NotDirty(changes.Data)
	for i := range c.m.Replied.Each {
		blames := false
		for k := range len(j.h.children) {
			blames = blames || c.m.Pending[i][k][changes.Data] != 0
		}
		switch {
		case t.to.Has(i) && blames, !t.to.Has(i) && c.m.Dirty[i][changes.Data] != 0:
			return nil
		case !blames:
			continue
		}
		known := j.askRegions(ctx, l, i)
		for k := range len(j.h.children) {
			key, pending := j.h.Keys[k], c.m.Pending[i][k][changes.Data]
			if known.Covered[key] != pending {
				return nil
			}
			if pending != 0 && dirtySinks.Has(k) && !slices.Contains(known.FoundClean, key) {
				return nil
			}
		}
		for _, s := range known.Spans.All() {
			all.Add(s)
		}
	}
	for k := range t.to.Each {
		if c.m.Pending[t.from][k][changes.Data] == 0 {
			return nil
		}
	}
	j.h.Log.Debug("healing only the changed regions", "gfid", j.gfid, "to", t.to, "spans", len(all.All()))
	return all
}

// askRegions asks child i which ranges others have missed. The result is empty on error.
func (j *job) askRegions(ctx context.Context, l *lock, i int) fop.Regions {
	r, err := j.h.children[i].Brick().Regions(ctx, &fop.InodeReq{Req: l.Req(i), GFID: j.gfid})
	if err != nil {
		return fop.Regions{}
	}
	return *r
}

// open opens the source and the sinks, and reports whether the source is open.
func (t *transfer) open(ctx context.Context, l *lock) bool {
	got := on(t.to|t.peers|quorum.Of(t.from), func(i int) (*xlator.OpenReply, error) {
		flags := uint32(syscall.O_RDWR)
		if !t.to.Has(i) {
			flags = syscall.O_RDONLY
		}
		return t.j.h.children[i].Open(ctx, &fop.OpenReq{Req: l.Req(i), GFID: t.j.gfid, Flags: flags})
	})
	t.session = l.Session
	for i := range (t.to | t.peers | quorum.Of(t.from)).Each {
		if got[i].Err != nil {
			t.lose(i, "opening", got[i].Err)
			continue
		}
		t.files[i] = got[i].Reply.File
	}
	return t.files[t.from] != nil
}

func (t *transfer) close() {
	for _, f := range t.files {
		if f != nil {
			_ = f.Close() // the data is synced separately
		}
	}
}

// lose drops a failed child from the transfer, so it stays blamed. Losing the source drops all sinks.
//
// The arbiter then no longer counts as equal. Together with the failing source it would be a quorum, and blame the only
// readable copy (marksAfter).
func (t *transfer) lose(i int, what string, err error) {
	if i == t.from {
		t.to, t.equal = 0, t.equal&t.j.h.stores()
	}
	t.to &^= quorum.Of(i)
	t.peers &^= quorum.Of(i)
	t.j.refused(i, what, err)
}

// tails extends the sinks that could be taken for good copies by appending real data, one window at a time, starting
// with the window that holds their end. Truncating them to full size would expose zeros that nobody wrote, and an
// interrupted heal could expose half of the write that extended the source (TestHealedWhileRead,
// TestSourceBreaksWhileHealed).
func (t *transfer) tails(ctx context.Context, l *lock, c *copies) {
	taken, where := c.m.PossibleSources(changes.Data), t.regions
	others := t.to &^ taken
	t.to, t.regions = t.to&taken, nil
	end := t.size
	for i := range t.to.Each {
		end = min(end, t.old[i])
	}
	if end < t.size {
		end -= end % window
	}
	for ; end < t.size && t.to != 0 && ctx.Err() == nil; end += window {
		if end = t.pastHoles(ctx, end); end < t.size && !t.copyRange(ctx, l, end, min(window, t.size-end)) {
			return
		}
	}
	t.to, t.regions = t.to|others, where
}

const (
	// scattered limits the number of regions under one range lock, and afield the bytes that they span.
	scattered = 64
	afield    = 16 * stretch
)

// pastHoles returns the first offset from off at which any copy may have data, since reading terabytes of holes would
// take hours. It needs no lock, because a concurrent write reaches all copies or leaves a mark. For the last afield
// bytes it does not bother to ask.
func (t *transfer) pastHoles(ctx context.Context, off int64) int64 {
	if t.size-off <= afield {
		return off
	}
	all := t.to | cmp.Or(t.peers, quorum.Of(t.from))
	got := on(all, func(i int) (*fop.SeekReply, error) {
		return t.files[i].Seek(ctx, &fop.SeekReq{Req: fop.Req{Caller: healing.Caller()}, Off: off, Whence: seekData})
	})
	data := t.size
	for i := range all.Each {
		if err := got[i].Err; err == nil {
			data = min(data, got[i].Reply.Off)
		} else if fop.Errno(err) != syscall.ENXIO {
			return off
		}
	}
	return max(off, data-data%window)
}

// lockPerWindow is how long a wait for a range lock is worth one more window. Each lock makes a writer sync the file
// and release its lease, so with single windows a busy machine would spend much of its time locking.
const lockPerWindow = 40 * time.Millisecond

// next returns the next range to heal under one lock, which is empty at the end.
func (t *transfer) next(off int64) fop.Span {
	much := int64(t.j.turn.Much(min(1+int(t.waited/lockPerWindow), atOnce)*window, stretch))
	if t.regions == nil {
		return fop.Span{Off: off, End: min(off+much, t.size)}
	}
	out := fop.Span{Off: t.size, End: t.size}
	pieces, sum := 0, int64(0)
	for s := range t.regions.Within(fop.Span{Off: off, End: t.size}) {
		if pieces == 0 {
			out.Off = s.Off
		}
		if pieces == scattered || pieces > 0 && s.End-out.Off > afield {
			break
		}
		pieces++
		sum += s.End - s.Off
		out.End = s.End
		if sum >= much {
			out.End -= sum - much
			break
		}
	}
	return out
}

// copyStretch heals a stretch under a range lock, if the source is still good.
func (t *transfer) copyStretch(ctx context.Context, c *copies, off, n int64) error {
	if t.nextPiece(ctx); t.to == 0 {
		return nil
	}
	l := t.j.h.newLock(t.j.gfid)
	l.Start, l.N = off, n
	if err := t.j.turn.Wait(ctx, l.Lock); err != nil {
		return err
	}
	defer l.Release(ctx)
	t.waited = t.j.turn.Waited()
	now := t.j.h.look(ctx, l, t.j.gfid)
	if !t.stillRight(l, c, now) {
		return nil
	}
	// A failed write may have extended only a sink. Copying would undo the first part of that write, and the sink could
	// become the next source.
	t.dropOtherSizes(now, now.m.PossibleSources(changes.Data))
	t.copyRange(ctx, l, off, n)
	return nil
}

// nextPiece rests before a stretch, without a lock. Beside applications it first syncs the sinks, which would otherwise
// write the last stretch during the rest, and drops those that fail.
func (t *transfer) nextPiece(ctx context.Context) {
	if t.j.turn.Beside() {
		t.syncFiles(ctx)
	}
	t.j.turn.Next(ctx)
}

// stillRight reports whether the source has missed nothing since c, and a sink is left. It drops sinks that are
// unreachable or have reconnected: they have lost the healers' lock, and may have lost the healed data in a power
// failure.
func (t *transfer) stillRight(l *lock, c, now *copies) bool {
	var same set
	for i := range now.m.Replied.Each {
		if l.Session[i] == t.session[i] {
			same |= quorum.Of(i)
		}
	}
	ok := same.Has(t.from) && t.j.h.Quorum.Met(now.m.Replied)
	for i := range now.m.Replied.Each {
		ok = ok && now.m.Pending[i][t.from][changes.Data] == c.m.Pending[i][t.from][changes.Data]
	}
	if gone := t.to &^ same; ok && gone != 0 {
		t.to &^= gone
		t.j.out.Note(healing.Partly, "a brick went offline")
	}
	if !ok {
		t.to = 0
		t.j.out.Note(healing.Partly, "the source went offline or missed changes itself")
	}
	return ok && t.to != 0
}

// dropOtherSizes drops the sinks in among whose size differs from the source's. Clients write to sinks too, so a change
// has reached only one of the two, and has left a mark.
func (t *transfer) dropOtherSizes(now *copies, among set) {
	for i := range (t.to & among).Each {
		if now.iatt[i].Size != now.iatt[t.from].Size {
			t.to &^= quorum.Of(i)
			t.j.out.Note(healing.Partly, "a brick missed changes while it was being healed")
		}
	}
}

// syncFiles syncs the sinks without blocking writers, so that the final lock is held only briefly.
func (t *transfer) syncFiles(ctx context.Context) {
	got := on(t.to, func(i int) (*fop.InodeReply, error) {
		return t.files[i].Fsync(ctx, &fop.FsyncReq{Req: fop.Req{Caller: healing.Caller()}})
	})
	for i := range t.to.Each {
		if got[i].Err != nil {
			t.lose(i, "syncing to disk", got[i].Err)
		}
	}
}

// conclude ends a long transfer. It locks the whole file and, if the source is still good, subtracts the marks seen at
// the start.
func (t *transfer) conclude(ctx context.Context, c *copies) error {
	l := t.j.h.newLock(t.j.gfid)
	if err := t.j.turn.Wait(ctx, l.Lock); err != nil {
		return err
	}
	now := t.j.h.look(ctx, l, t.j.gfid)
	if !t.stillRight(l, c, now) {
		l.Release(ctx)
		return nil
	}
	t.dropOtherSizes(now, t.to)
	done := repair{changed: t.finish(ctx, l, now)}
	done.merge(t.marksAfter(c))
	t.j.recordAndUnlock(ctx, l, done)
	return nil
}

// finish gives the sinks the source's size, receipts and times, and returns the sinks that it left equal. l covers the
// whole file, and c was read under it.
func (t *transfer) finish(ctx context.Context, l *lock, c *copies) set {
	r, err := t.j.h.children[t.from].Stat(ctx, &fop.StatReq{Req: l.Req(t.from), GFID: t.j.gfid})
	if err != nil {
		t.lose(t.from, "reading attributes", err)
		return 0
	}
	for i := range t.to.Each {
		if err := t.resize(ctx, l, i, r.Iatt.Size); err != nil {
			t.lose(i, "truncating", err)
		}
	}
	t.copyReceipts(ctx, l, c)
	t.reserve(ctx, l, &r.Iatt)
	t.restoreCapabilities(ctx, l, &r.Iatt)
	ok := t.j.times(ctx, l, t.to, &r.Iatt)
	t.to = ok
	return ok
}

// reserve preallocates the sinks if the source is fully allocated, since space from fallocate looks like a hole. A sink
// that lacks the space is healed anyway.
func (t *transfer) reserve(ctx context.Context, l *lock, source *fop.Iatt) {
	if source.Size == 0 || source.Blocks*512 < source.Size {
		return
	}
	for i := range t.to.Each {
		r, err := t.j.h.children[i].Stat(ctx, &fop.StatReq{Req: l.Req(i), GFID: t.j.gfid})
		if err == nil && r.Iatt.Blocks*512 < source.Size && t.files[i] != nil {
			t.files[i].Fallocate(ctx, &fop.FallocateReq{Req: l.Req(i), Len: int64(source.Size)})
		}
	}
}

// capability is the xattr that a write or truncate removes.
const capability = "security.capability"

// restoreCapabilities restores the xattr that writing to the sinks has removed. The source's attributes are already
// healed.
func (t *transfer) restoreCapabilities(ctx context.Context, l *lock, source *fop.Iatt) {
	if source.Flags&fop.IattNoXattrs != 0 {
		return
	}
	r, err := t.j.h.children[t.from].Getxattr(ctx, &fop.GetxattrReq{Req: l.Req(t.from), GFID: t.j.gfid,
		Name: capability})
	if fop.Errno(err) == syscall.ENODATA {
		return
	}
	for i := range t.to.Each {
		failed := err
		if err == nil {
			_, failed = t.j.h.children[i].Setxattr(ctx, &fop.SetxattrReq{Req: l.Req(i), GFID: t.j.gfid,
				Xattrs: r.Xattrs, Internal: true})
		}
		if failed != nil {
			t.lose(i, "restoring capabilities", failed)
		}
	}
}

// resize makes sink i as long as the source is.
func (t *transfer) resize(ctx context.Context, l *lock, i int, size uint64) error {
	x := t.j.h.children[i]
	r, err := x.Stat(ctx, &fop.StatReq{Req: l.Req(i), GFID: t.j.gfid})
	if err == nil && t.keeping.Has(i) {
		err = t.j.keepEvidence(ctx, l, i, fop.Span{Off: int64(size), End: int64(r.Iatt.Size)})
	}
	if err == nil && r.Iatt.Size != size {
		_, err = x.Truncate(ctx, &fop.TruncateReq{Req: l.Req(i), GFID: t.j.gfid, Size: size})
	}
	return err
}
