package heal

import (
	"context"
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
	// window is how much is compared with one checksum at first.
	window = 1 << 20
	// stretch is how much is healed under one lock of a range: writers wait for no more.
	stretch = 8 * window
)

// A transfer is the copying of one file's data.
type transfer struct {
	j     *job
	from  int   // the source
	to    set   // the sinks, but for those that failed; it stays the same while copyRange is at work
	size  int64 // of the source
	equal set   // copies that are right already, and the arbiter
	// trusted are copies whose blame of others is taken over: the sources by the marks, and the arbiter.
	trusted set
	old     [quorum.MaxBricks]int64 // the sinks' sizes before
	files   [quorum.MaxBricks]xlator.File
	session [quorum.MaxBricks]uint64 // under which it began
	regions *fop.Spans               // what is to be compared; nil: all. See dirtyRegions
	took    time.Duration            // by the last stretch, with the wait for its lock
}

// data heals a regular file's data and times. The whole inode's lock is held, and given up here. done is what was
// healed under it before.
func (j *job) data(ctx context.Context, l *lock, c *copies, done repair) error {
	t := j.plan(ctx, l, c)
	if t == nil { // there is nothing to do, or no source
		j.recordAndUnlock(ctx, l, done)
		return nil
	}
	if t.to == 0 { // all copies are equal, and only their marks are not
		done.merge(t.marksAfter(c))
		j.recordAndUnlock(ctx, l, done)
		return nil
	}
	defer t.close()
	if !t.open(ctx, l) {
		j.recordAndUnlock(ctx, l, done)
		return nil
	}
	if t.size <= j.h.Short {
		return t.copySmall(ctx, l, c, done)
	}
	return t.copyLarge(ctx, l, c, done)
}

// copySmall heals the data of a small file under the whole inode's lock, which is given up here.
func (t *transfer) copySmall(ctx context.Context, l *lock, c *copies, done repair) error {
	t.copyRange(ctx, l, 0, t.size)
	done.changed |= t.finish(ctx, l)
	done.merge(t.marksAfter(c))
	t.j.recordAndUnlock(ctx, l, done)
	return ctx.Err()
}

// marksAfter returns what to add to the marks when the sinks that are left are equal to the source.
func (t *transfer) marksAfter(c *copies) repair {
	return t.j.h.marksAfter(c, t.to|t.equal, t.trusted, changes.Data)
}

// copyLarge heals the data of a large file, while programs go on. The whole inode's lock is held, and given up here.
func (t *transfer) copyLarge(ctx context.Context, l *lock, c *copies, done repair) error {
	// 1. Under the lock of the whole file: make all copies equally long. Then clients' changes go to all alike.
	t.regions = t.j.dirtyRegions(ctx, l, c, t)
	t.tails(ctx, l, c)
	for i := range t.to.Each {
		if err := t.resize(ctx, l, i, uint64(t.size)); err != nil {
			t.lose(i, "truncating", err)
		}
	}
	t.j.recordAndUnlock(ctx, l, done)

	// 2. Copy stretch by stretch, each under a lock of its range. Between them programs write.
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

	// 3. Make most of it durable while programs write on, so that the last lock is short.
	t.syncFiles(ctx)

	// 4. Under the lock of the whole file: times, and the marks.
	return t.conclude(ctx, c)
}

// plan decides which copy is the source, and which are sinks. nil: there is nothing to do about the data, or no source.
func (j *job) plan(ctx context.Context, l *lock, c *copies) *transfer {
	d := c.m.Direct(changes.Data)
	stored := c.m.Replied & j.h.stores()
	if !c.m.Marked(changes.Data) {
		return nil
	}
	t := &transfer{j: j, trusted: d.Sources}
	if d.Sources != 0 {
		// The arbiter is no sink, which would take over blame each time (marksAfter).
		t.trusted |= c.m.Replied &^ j.h.stores() &^ c.m.Blamed(changes.Data)
	}
	switch {
	case d.Doubt == changelog.Split:
		if t.from = j.splitSource(ctx, l, c, stored); t.from < 0 {
			j.doubt(d, changes.Data)
			return nil
		}
		d.Sources = quorum.Of(t.from)
	case d.Sources == 0:
		j.doubt(d, changes.Data)
		return nil
	default:
		if clean := d.Sources & c.m.NotDirty(changes.Data); d.Differ && clean != 0 {
			d.Sources, d.Differ = clean, false // the dirty ones may have more, which was never acknowledged
		}
		t.from = largest(c, d.Sources)
		if d.Differ {
			d.Sources = quorum.Of(t.from)
		}
	}
	t.to = stored &^ d.Sources
	t.equal = c.m.Replied &^ t.to
	t.size = int64(c.iatt[t.from].Size)
	for i := range t.to.Each {
		t.old[i] = int64(c.iatt[i].Size)
	}
	return t
}

// largest picks the largest file; of several, that which was changed last.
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

// splitSource picks a copy although all are blamed: any if all are the same, else what
// the user or the policy says. -1: neither says anything.
func (j *job) splitSource(ctx context.Context, l *lock, c *copies, stored set) int {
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

// dirtyRegions asks the copies that blame the sinks which bytes these have missed. nil: they cannot tell, and the whole
// file is to be compared. The whole inode's lock is held. Outside the regions the sinks are equal to the source,
// because
//
//   - a client whose change a sink missed, or may have forgotten, blamed the sink on a quorum of good copies. One of
//     these has answered;
//   - each copy that blames a sink knows which bytes each of its counters stands for (xlators/regions);
//   - no other change was under way: no copy but the sinks is dirty. A sink that is dirty was lost in the middle of a
//     change. Then it is blamed for all of that, or the others are dirty, too. A healer that subtracts such marks
//     blames the sinks that are away with counters that stand for the whole file.
func (j *job) dirtyRegions(ctx context.Context, l *lock, c *copies, t *transfer) *fop.Spans {
	d := c.m.Direct(changes.Data)
	if j.full || j.source >= 0 || d.Doubt != changelog.Certain || d.Differ || c.m.Unread != 0 {
		return nil
	}
	all := &fop.Spans{}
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
			if known.Covered[j.h.Keys[k]] != c.m.Pending[i][k][changes.Data] {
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

// askRegions asks child i which bytes others have missed. It has no regions if it does not say.
func (j *job) askRegions(ctx context.Context, l *lock, i int) fop.Regions {
	r, err := j.h.children[i].Brick().Regions(ctx, &fop.InodeReq{Req: l.Req(i), GFID: j.gfid})
	if err != nil {
		return fop.Regions{}
	}
	return *r
}

// open opens the file on the source and the sinks. false: it cannot be copied.
func (t *transfer) open(ctx context.Context, l *lock) bool {
	got := on(t.to|quorum.Of(t.from), func(i int) (*xlator.OpenReply, error) {
		flags := uint32(syscall.O_RDWR)
		if i == t.from {
			flags = syscall.O_RDONLY
		}
		return t.j.h.children[i].Open(ctx, &fop.OpenReq{Req: l.Req(i), GFID: t.j.gfid, Flags: flags})
	})
	t.session = l.Session
	for i := range (t.to | quorum.Of(t.from)).Each {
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
			_ = f.Close() // what was written is made durable by name
		}
	}
}

// lose takes a child out: its copy stays as wrong as it was, and blamed. If it is the source, all sinks are out.
//
// A source that fails and the arbiter would be a quorum, and blame the one copy that can be read (marksAfter). So the
// arbiter does not count as equal then (rebalanced arbiter, seed 405).
func (t *transfer) lose(i int, what string, err error) {
	if i == t.from {
		t.to, t.equal = 0, t.equal&t.j.h.stores()
	}
	t.to &^= quorum.Of(i)
	t.j.refused(i, what, err)
}

// tails gives the sinks that clients or healers may take for a right copy what lies beyond their end, and the window in
// which that is. Made as long as the source at once, they would show zeros that no program wrote. And if healing ended
// there, they could show half of the write that made the source longer. So they grow from the front to the back, by
// windows (TestHealedWhileRead, TestSourceBreaksWhileHealed).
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
	// scattered is how many pieces, and afield how many bytes from the first to the last, are
	// healed under one lock of a range.
	scattered = 64
	afield    = 16 * stretch
)

// pastHoles returns where, from off on, the source or a sink may have data. Without it, all zeros of a sparse file
// would be read: hours for some terabytes. It needs no lock: what a client changes meanwhile comes to all copies, or
// leaves a mark. A rest of afield bytes is not worth asking.
func (t *transfer) pastHoles(ctx context.Context, off int64) int64 {
	if t.size-off <= afield {
		return off
	}
	all := t.to | quorum.Of(t.from)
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

// next returns what is to be healed next under one lock, from off on; empty: nothing is left.
func (t *transfer) next(off int64) fop.Span {
	much := int64(t.j.turn.Much(healing.WindowsAfter(t.took, atOnce)*window, stretch))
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

// copyStretch heals a stretch under a lock of its range, if the source still is one.
func (t *transfer) copyStretch(ctx context.Context, c *copies, off, n int64) error {
	t.j.turn.Next(ctx)
	t.j.turn.Windows((min(n, stretch) + window - 1) / window)
	l := t.j.h.newLock(t.j.gfid)
	l.Start, l.N = off, n
	began := time.Now()
	defer func() { t.took = time.Since(began) }()
	if err := t.j.turn.Wait(ctx, l.Lock); err != nil {
		return err
	}
	defer l.Release(ctx)
	now := t.j.h.look(ctx, l, t.j.gfid)
	if !t.stillRight(l, c, now) {
		return nil
	}
	// A write that failed may have made only a sink longer. Copying would undo the front of that write, and the sink
	// could be the next source (replica 3, seed 15004933).
	t.dropOtherSizes(now, now.m.PossibleSources(changes.Data))
	t.copyRange(ctx, l, off, n)
	return nil
}

// stillRight reports whether the source has missed nothing since c. Sinks that cannot be seen any more are out. So are
// those that were away meanwhile: the machine may have lost power, and with that what the sink got before; and the
// healers' lock went with the connection.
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

// dropOtherSizes takes the sinks in among out that are not as long as the source. Clients write to sinks, too: so a
// change has come to only one of the two, and has left a mark.
func (t *transfer) dropOtherSizes(now *copies, among set) {
	for i := range (t.to & among).Each {
		if now.iatt[i].Size != now.iatt[t.from].Size {
			t.to &^= quorum.Of(i)
			t.j.out.Note(healing.Partly, "a brick missed changes while it was being healed")
		}
	}
}

// syncFiles makes most of what was written durable while writers go on, so that the last
// lock is short.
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

// conclude ends a long transfer: if the source still is one, under the lock of the whole file, what was marked at the
// beginning is subtracted.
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
	done := repair{changed: t.finish(ctx, l)}
	done.merge(t.marksAfter(c))
	t.j.recordAndUnlock(ctx, l, done)
	return nil
}

// finish gives the sinks the source's size and times, under a lock that covers the whole
// file, and returns the sinks that it left equal.
func (t *transfer) finish(ctx context.Context, l *lock) set {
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
	t.reserve(ctx, l, &r.Iatt)
	t.restoreCapabilities(ctx, l, &r.Iatt)
	ok := t.j.times(ctx, l, t.to, &r.Iatt)
	t.to = ok
	return ok
}

// reserve gives the sinks all the file's room, if the source has that. What a program has reserved by fallocate looks
// like a hole. A sink without room for it is healed all the same.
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

// capability is the xattr that a write, or a truncation, takes from a file.
const capability = "security.capability"

// restoreCapabilities gives the sinks back what healing their data has taken. The source's attributes were healed
// before.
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
	if err == nil && r.Iatt.Size != size {
		_, err = x.Truncate(ctx, &fop.TruncateReq{Req: l.Req(i), GFID: t.j.gfid, Size: size})
	}
	return err
}
