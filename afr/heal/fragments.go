package heal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/ec"
	"github.com/gofs/gofs/ec/code"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A rebuild heals the data of a file in a dispersed set. There it is versions, not counters, that say which fragments
// are right. The sinks are decoded from the sources, and meanwhile follow the clients' changes (docs/dispersal.md).
type rebuild struct {
	transfer
	codec      *ec.Codec
	preference ec.Preference
	l          *lock   // on the whole inode
	c          *copies // as of the last look
	states     *ec.States
	version    fop.Version
	sources    set      // the bricks that have version
	corrupt    set      // those whose bytes contradict the others
	suspects   evidence // where they do, by offsets in the fragments
}

// fragments is job.data for a dispersed set.
func (j *job) fragments(ctx context.Context, l *lock, c *copies, done repair) error {
	r := &rebuild{transfer: transfer{j: j}, codec: j.h.Codec, l: l, c: c}
	defer r.close()
	defer l.Release(ctx)
	if !j.full && !c.m.Marked(changes.Data) || !r.choose(ctx, l) {
		j.recordAndUnlock(ctx, l, done)
		return nil
	}
	if (j.full || isTorn(c)) && r.sources.Len() > r.codec.Data && r.openAll(ctx) {
		if ok, err := r.traverse(ctx, &done, r.verify); !ok {
			return err
		}
	} else if r.isUnsettled() {
		j.out.Note(healing.SplitBrain, "the fragments contradict each other, and too few are online to check again")
		j.recordAndUnlock(ctx, l, done)
		return nil
	}
	if !r.keepSuspects(ctx) {
		j.recordAndUnlock(ctx, l, done)
		return nil
	}
	if r.to = r.states.Answered &^ r.sources; r.to != 0 && r.begin(ctx) {
		if ok, err := r.traverse(ctx, &done, r.fill); !ok {
			return err
		}
	}
	done.merge(r.conclude(ctx))
	j.recordAndUnlock(ctx, l, done)
	return ctx.Err()
}

// choose determines the current version and its sources under l, and reports whether there are enough.
func (r *rebuild) choose(ctx context.Context, l *lock) bool {
	if r.c.isLost() && r.j.source < 0 {
		r.j.out.Note(healing.SplitBrain, "its latest data was lost with a disk")
		return false
	}
	r.states = ec.Query(r.codec.Geometry, r.c.m.Replied|r.c.missing, func(i int,
		step fop.FragmentStep) (*fop.FragmentState, error) {
		return r.step(ctx, l, i, step, fop.Version{})
	})
	good := r.c.m.Readable(changes.Data)
	_, certain := r.states.Choose(good)
	if certain == 0 && r.isUnlinked() {
		// A brick drops such a file when its client disconnects. The program must get an error, not older data.
		r.j.out.Note(healing.Partly, "too few fragments of a deleted file are left")
		return false
	}
	r.version, r.sources = r.states.Salvage(good)
	earlier, decodable := r.states.Decodable()
	if r.sources == 0 && r.j.source >= 0 {
		r.version, r.sources = earlier, decodable
	}
	givenUp := r.c.m.ChangesLost() && r.states.Complete()
	if r.sources == 0 && (givenUp || r.states.NeverWritten()) && r.j.h.Quorum.Met(r.states.Answered) && l == r.l {
		r.sources = r.makeEmpty(ctx)
	}
	suspect := r.states.Where(func(s *fop.FragmentState) bool { return s.Suspect }) &^ good
	if r.sources &^= r.corrupt; r.j.h.Quorum.Met(r.sources &^ suspect) {
		r.sources &^= suspect
	}
	if lost := r.to &^ r.states.Following(r.version); lost != 0 {
		r.to &^= lost
		r.j.out.Note(healing.Partly, "a brick missed changes while it was being healed")
	}
	switch {
	case r.j.h.Quorum.Met(r.sources):
		r.size, r.from = r.version.Size, r.sources.Lowest()
		for _, best := range []set{good, good & r.states.NotBeyond(r.version), good &^ r.c.m.Blamed(changes.Metadata)} {
			if best &= r.sources; best != 0 && !best.Has(r.from) { // its times are followed
				r.from = best.Lowest()
			}
		}
		return true
	case r.sources == 0 && decodable != 0:
		r.j.out.Finding = "too many fragments of the latest changes are lost; bring back the lost bricks, or accept " +
			"earlier contents with gofs volume heal VOL split-brain latest-mtime FILE"
		r.j.out.Note(healing.Failed, r.j.out.Finding)
	case r.states.Complete():
		r.j.out.Finding = fmt.Sprintf("fewer than %d bricks have matching fragments, so the file cannot be read; "+
			"bring back the lost bricks or restore it from a backup", r.codec.Data)
		r.j.out.Note(healing.Failed, r.j.out.Finding)
	default:
		r.j.out.Note(healing.Partly, "the missing fragments may be on an offline brick")
	}
	return false
}

// isUnlinked reports whether some brick keeps the file only because it is open.
func (r *rebuild) isUnlinked() bool {
	for i := range r.c.m.Replied.Each {
		if r.c.iatt[i].Nlink == 0 {
			return true
		}
	}
	return false
}

// makeEmpty completes an interrupted creation as an empty file, and returns the bricks that have that. It takes one
// brick at a time, and those with data last, so that what is left after a crash still shows the creation.
func (r *rebuild) makeEmpty(ctx context.Context) (empty set) {
	blank := r.states.Where(func(s *fop.FragmentState) bool { return len(s.Versions) == 0 })
	for _, some := range []set{blank, r.states.Answered &^ blank} {
		for i := range some.Each {
			if slices.Contains(r.states.Of[i].Versions, fop.Version{}) ||
				r.tell(ctx, r.tell(ctx, only(i), fop.FragmentBegin), fop.FragmentFinish) != 0 {
				empty |= only(i)
			}
		}
	}
	return empty
}

func (r *rebuild) step(ctx context.Context, l *lock, i int, step fop.FragmentStep,
	v fop.Version) (*fop.FragmentState, error) {
	return r.j.h.children[i].Brick().Fragment(ctx,
		&fop.FragmentReq{Req: l.Req(i), GFID: r.j.gfid, Step: step, Version: v})
}

// tell sends a step for the current version, and returns the bricks that have taken it.
func (r *rebuild) tell(ctx context.Context, to set, step fop.FragmentStep) set {
	for i, a := range on(to, func(i int) (*fop.FragmentState, error) { return r.step(ctx, r.l, i, step, r.version) }) {
		if a.Err != nil {
			to &^= only(i)
			r.j.refused(i, "updating a fragment", a.Err)
		}
	}
	return to
}

// openAll opens the sources and the sinks, and reports whether enough sources are open.
func (r *rebuild) openAll(ctx context.Context) bool {
	r.close()
	r.files, r.peers = [quorum.MaxBricks]xlator.File{}, r.sources
	return r.open(ctx, r.l) && r.j.h.Quorum.Met(r.peers)
}

// begin prepares the sinks, and reports whether there are any left. They lose their old versions, so the current one
// has to be durable first. They must also be blamed, or clients would count them towards a quorum.
func (r *rebuild) begin(ctx context.Context) bool {
	damaged := r.to & (r.corrupt | r.states.Where(func(s *fop.FragmentState) bool { return s.Damaged }))
	unexplained := damaged
	for i := range r.to.Each {
		for source := range r.sources.Each {
			if !r.c.blamedBy(i, only(source), changes.Data) {
				unexplained |= only(i)
			}
		}
	}
	if r.regions = r.lag(ctx); r.regions == nil && unexplained == 0 {
		r.regions = r.j.dirtyRegions(ctx, r.l, r.c, &r.transfer)
	}
	var err error
	if unexplained != 0 {
		err = r.l.addMarks(ctx, r.j.gfid, r.sources, r.j.h.blameDeltas(changes.One(changes.Data), unexplained))
		r.c = r.j.h.look(ctx, r.l, r.j.gfid)
	}
	if err != nil || !r.j.h.Quorum.Met(r.l.Sync(ctx, r.sources)) || !r.openAll(ctx) {
		r.j.out.Note(healing.Partly, "the good fragments could not be prepared for a rebuild")
		r.to = 0
	}
	r.to = r.tell(ctx, r.to, fop.FragmentBegin)
	return r.to != 0
}

// lag returns what the sinks lack if the source's log still has all of it, as after an interrupted write, or else nil.
func (r *rebuild) lag(ctx context.Context) *fop.Spans {
	all := &fop.Spans{}
	for i := range r.to.Each {
		s := r.states.Of[i]
		if len(s.Versions) == 0 || s.Suspect || r.corrupt.Has(i) {
			return nil
		}
		since, err := r.step(ctx, r.l, r.from, fop.FragmentChanges, s.Versions[len(s.Versions)-1])
		if err != nil {
			return nil
		}
		for _, span := range since.Changed.All() {
			all.Add(span)
		}
	}
	return all
}

// traverse calls visit for the parts of the file that matter, until that returns false. For a large file it records
// done, and locks one stretch at a time, so that applications can keep writing. If it succeeds, the whole inode is
// locked again and the version is current.
func (r *rebuild) traverse(ctx context.Context, done *repair,
	visit func(context.Context, *lock, fop.Span) bool) (bool, error) {
	j, end := r.j, r.size
	if end <= j.h.Short {
		ok := visit(ctx, r.l, fop.Span{End: end})
		if r.sources &^= r.corrupt; !ok {
			j.recordAndUnlock(ctx, r.l, *done)
		}
		return ok, nil
	}
	j.recordAndUnlock(ctx, r.l, *done)
	*done = repair{}
	relock := func(l *lock) (bool, error) {
		if err := j.turn.Wait(ctx, l.Lock); err != nil {
			return false, err
		}
		r.c = j.h.look(ctx, l, j.gfid)
		return r.choose(ctx, l), nil
	}
	for s := r.next(r.pastHoles(ctx, 0)); s.Off < min(s.End, end); s = r.next(r.pastHoles(ctx, s.End)) {
		j.turn.Next(ctx)
		j.turn.Windows((min(s.End-s.Off, stretch) + window - 1) / window)
		part, began := j.h.newLock(j.gfid), time.Now()
		part.Start, part.N = s.Off, s.End-s.Off
		ok, err := relock(part)
		ok = ok && visit(ctx, part, s)
		if part.Release(ctx); !ok {
			return false, err
		}
		r.took = time.Since(began)
	}
	r.syncFiles(ctx)
	return relock(r.l)
}

// fill rebuilds a span on the sinks, and reports whether the sources could be read.
func (r *rebuild) fill(ctx context.Context, l *lock, s fop.Span) bool {
	reader := &ec.Reader{Codec: r.codec, Preference: &r.preference, GFID: r.j.gfid, From: r.sources & r.peers,
		Version: &r.version, Readv: func(ctx context.Context, i int, q *fop.ReadvReq) (*fop.ReadvReply, error) {
			return r.files[i].Readv(ctx, fop.With(q, l.Req(i)))
		}}
	for some := range slices.Chunk(slices.Collect(r.windows(s.Off, min(s.End, r.size)-s.Off)), atOnce) {
		to := r.to
		if to == 0 {
			return l == r.l // there is no point in locking further stretches
		}
		for k, w := range xlator.Each(len(some), func(k int) (*filling, error) {
			f := &filling{rebuild: r, l: l, reader: reader}
			return f, f.span(ctx, some[k])
		}) {
			if w.Err == ec.ErrContradiction {
				r.contradicted(ctx, l, some[k])
				return false
			} else if w.Err != nil {
				r.j.out.Note(healing.Partly, w.Err.Error())
				return false
			}
			r.j.out.BytesWritten += w.Reply.written
			for i := range to.Each {
				if err := w.Reply.errs[i]; err != nil && r.to.Has(i) {
					r.lose(i, "writing a fragment", err)
				}
			}
		}
	}
	return true
}

// A filling rebuilds one window, in parallel with others.
type filling struct {
	*rebuild
	l       *lock
	reader  *ec.Reader
	written int64
	errs    [quorum.MaxBricks]error // of the sinks
}

// span rebuilds s, in halves if too many sources have corrupt blocks in it. A single block that cannot be decoded is
// listed as corrupt on the sinks too, so that the rest of the file still gets its redundancy back.
func (f *filling) span(ctx context.Context, s fop.Span) error {
	u, err := f.reader.Rebuild(ctx, s, f.to)
	if err == nil {
		f.write(ctx, u)
		return nil
	}
	short, _ := errors.AsType[*ec.Shortfall](err)
	if short == nil || !slices.ContainsFunc(short.Errs, fop.IsRotten) || slices.ContainsFunc(short.Errs, fop.IsDown) {
		return err
	}
	unit := fop.ChecksumBlock * int64(f.codec.Data)
	first, end := s.Off/unit, (s.End+unit-1)/unit
	if end-first > 1 {
		middle := (first + end) / 2 * unit
		if err := f.span(ctx, fop.Span{Off: s.Off, End: middle}); err != nil {
			return err
		}
		return f.span(ctx, fop.Span{Off: middle, End: s.End})
	}
	for i := range f.to.Each {
		f.errs[i] = cmp.Or(f.errs[i], f.j.condemn(ctx, f.l, i, first*fop.ChecksumBlock))
	}
	return nil
}

func (f *filling) write(ctx context.Context, u *ec.Update) {
	defer u.Free()
	if !f.c.iatt[f.from].HasHoles() {
		u.Allocate = u.Zero
	}
	got := on(f.to, func(i int) (*fop.WritevReply, error) {
		return f.files[i].Writev(ctx, &fop.WritevReq{Req: f.l.Req(i), Change: &u.Change, Data: u.Fragments[i]})
	})
	for i := range f.to.Each {
		if f.errs[i] = cmp.Or(f.errs[i], got[i].Err); got[i].Err == nil {
			f.written += int64(got[i].Reply.N)
		}
	}
}

// verify checks that the sources' fragments of a span fit together, which they may not after bit rot or a write that
// GlusterFS did not finish. It reports whether healing may go on.
func (r *rebuild) verify(ctx context.Context, l *lock, s fop.Span) bool {
	for w := range r.windows(s.Off, min(s.End, r.size)-s.Off) {
		var fragments code.Fragments
		share := fop.Span{Off: r.codec.Length(r.codec.Down(w.Off)), End: r.codec.Length(w.End)}
		among, ok := r.readShares(ctx, l, share, &fragments)
		if !ok {
			return false
		}
		r.j.out.BytesCompared += w.End - w.Off
		if among.Len() <= r.codec.Data && !r.isUnsettled() ||
			among.Len() > r.codec.Data && r.codec.Consistent(&fragments, among) {
			continue
		}
		wrong := r.outvoted(&fragments, among)
		if wrong == 0 || !r.j.h.Quorum.Met(r.sources&^r.corrupt&^wrong) {
			r.contradicted(ctx, l, w)
			return false
		}
		r.corrupt |= wrong
		for i := range wrong.Each {
			r.suspects[i].Add(share)
			r.j.out.Finding = "the fragment on " + r.j.h.Names[i] + " contradicts the others and will be rebuilt; " +
				"check that disk, which keeps the old bytes in " + evidenceDir
		}
	}
	return true
}

// readShares reads a range of the fragments, and returns the bricks that have supplied it. That includes those that
// are corrupt elsewhere. It returns false if healing cannot go on.
func (r *rebuild) readShares(ctx context.Context, l *lock, share fop.Span, into *code.Fragments) (set, bool) {
	among := (r.sources | r.corrupt) & r.peers
	for i, a := range on(among, func(i int) (*fop.ReadvReply, error) {
		into[i] = make([]byte, share.End-share.Off)
		return r.files[i].Readv(ctx, &fop.ReadvReq{Req: l.Req(i), Off: share.Off, Buf: into[i], Version: &r.version})
	}) {
		if a.Err == nil {
			continue
		}
		// Blocks that fail their checksums are repaired one by one (rot.go), which may need the rest of this fragment.
		if among &^= only(i); fop.IsRotten(a.Err) || r.corrupt.Has(i) {
			continue
		}
		r.j.out.Finding = "the fragment on " + r.j.h.Names[i] + " cannot be read: " + a.Err.Error()
		if fop.IsDown(a.Err) || !r.j.h.Quorum.Met(r.sources&r.peers&^r.corrupt&^only(i)) {
			r.j.refused(i, "comparing data", a.Err)
			return 0, false
		}
		r.corrupt |= only(i)
	}
	return among, true
}

// outvoted returns the fragments that are to be rebuilt so that the rest fit together, or none if that would be a
// guess. An administrator who resolves the file accepts a guess.
func (r *rebuild) outvoted(fragments *code.Fragments, among set) set {
	if i := r.codec.Outlier(fragments, among); i >= 0 {
		return only(i)
	} else if r.j.source < 0 {
		return 0
	}
	return among &^ r.codec.Enough(r.j.gfid, among&^r.corrupt)
}

// contradicted reports fragments that do not fit together, when nothing says which are wrong. They are all kept, and
// their bricks stop serving them. The file is in split-brain, and is verified again by each heal, until it has been
// overwritten, deleted or resolved.
func (r *rebuild) contradicted(ctx context.Context, l *lock, s fop.Span) {
	r.j.out.Finding = fmt.Sprintf("the fragments contradict each other between bytes %d and %d, so the file cannot "+
		"be read; restore it from a backup, or see gofs doctor", s.Off, s.End)
	r.j.out.Note(healing.SplitBrain, r.j.out.Finding)
	r.dispute(ctx, l, r.sources|r.corrupt)
}

// keepSuspects has the outvoted fragments keep their old bytes as evidence, and reports whether they may be rebuilt. If
// not, they are disputed until then. Blame would not do, since readers use any fragment that has the current version.
func (r *rebuild) keepSuspects(ctx context.Context) bool {
	// A disputed fragment that has become stale cannot be compared any more, so any part of it may be wrong.
	for i := range (disputed(r.c) & r.states.Answered &^ r.sources &^ r.corrupt).Each {
		r.corrupt |= only(i)
		if len(r.states.Of[i].Versions) > 0 { // otherwise its rebuild has begun
			r.suspects[i].Add(fop.Span{End: r.codec.Length(int64(r.c.iatt[i].Size))})
		}
	}
	for i := range r.corrupt.Each {
		if err := r.j.keepEvidence(ctx, r.l, i, r.suspects[i].All()...); err != nil {
			r.j.refused(i, "rebuilding an outvoted fragment", err)
			r.dispute(ctx, r.l, r.corrupt)
			return false
		}
	}
	return true
}

// dispute has the bricks in s stop serving their fragments, and each later heal verify them.
func (r *rebuild) dispute(ctx context.Context, l *lock, s set) {
	unmarked := s & r.c.m.Replied &^ disputed(r.c)
	mark := fop.Xattr{Name: changelog.DirtyKey, Value: changes.Counters{changes.Data: fop.Disputed + torn}.Bytes()}
	if err := l.addMarks(ctx, r.j.gfid, unmarked, []fop.Xattr{mark}); err != nil {
		r.j.refused(r.from, "marking a damaged file", err)
	}
	l.Sync(ctx, unmarked)
}

// isUnsettled reports whether the fragments were found to contradict each other, and nobody has accepted that.
func (r *rebuild) isUnsettled() bool { return disputed(r.c)&r.sources != 0 && r.j.source < 0 }

// disputed returns the bricks that have the mark fop.Disputed.
func disputed(c *copies) (s set) {
	for i := range c.m.Replied.Each {
		if int32(c.m.Dirty[i][changes.Data]) >= fop.Disputed {
			s |= only(i)
		}
	}
	return s
}

// torn is the dirty count that asks for a file's fragments to be verified, even though their versions agree.
const torn = 1 << 20

func isTorn(c *copies) bool {
	return slices.ContainsFunc(c.m.Dirty[:], func(d changes.Counters) bool { return int32(d[changes.Data]) >= torn })
}

// conclude commits the version on the sources and completes the sinks. It returns how the marks change.
func (r *rebuild) conclude(ctx context.Context) repair {
	if r.to == 0 && !r.c.m.Marked(changes.Data) {
		return repair{}
	}
	durable := r.l.Sync(ctx, r.sources)
	if !r.j.h.Quorum.Met(durable) || !r.c.m.Replied.Has(r.from) {
		r.j.out.Note(healing.Failed, "the good fragments could not be synced to disk")
		return repair{}
	}
	source := &r.c.iatt[r.from]
	r.copyReceipts(ctx, r.l, r.c)
	r.restoreCapabilities(ctx, r.l, source)
	equal := r.tell(ctx, durable, fop.FragmentCommit) | r.tell(ctx, r.to, fop.FragmentFinish)
	if equal = r.j.times(ctx, r.l, equal, source) & r.c.m.Replied; !r.j.h.Quorum.Met(equal) {
		return repair{}
	}
	return r.j.h.marksAfter(r.c, equal, r.sources, changes.Data)
}

// decode gets a small file's content from the fragments that came with its lookups, if these all have one version.
func (n *missingFile) decode(c *ec.Codec) {
	var agreeing set
	n.content, agreeing = c.Whole(n.looks[:])
	n.out = agreeing != n.c.m.Replied
	v := n.c.m.Versions.Of[n.from]
	n.xattrs = append(n.xattrs, fop.Version{Number: v.Data, Size: int64(len(n.content))}.Xattrs(v.Metadata)...)
}
