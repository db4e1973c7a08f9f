package disperse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/ec"
	"github.com/gofs/gofs/ec/code"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// atOnce is how many windows are rebuilt in parallel.
const atOnce = 4

// A rebuild heals the data of a file in a dispersed set. There it is versions, not counters, that say which fragments
// are right. The sinks are decoded from the sources, and meanwhile follow the clients' changes
// (docs/design/dispersal.md).
type rebuild struct {
	*heal.Transfer
	format
	quorum     quorum.Rule
	preference ec.Preference
	states     *ec.States
	version    fop.Version
	sources    set                         // the bricks that have version
	corrupt    set                         // those whose bytes contradict the others
	suspects   [quorum.MaxBricks]fop.Spans // where they do, by offsets in the fragments
}

// Heal chooses the version, verifies its fragments if they are in doubt, and rebuilds the others from them.
func (m format) Heal(ctx context.Context, t *heal.Transfer) error {
	r := &rebuild{Transfer: t, format: m, quorum: t.Marks.Quorum}
	if !r.Full && !r.Marks.Marked(changes.Data) || !r.choose(ctx, r.Lock) {
		return nil
	}
	if (r.Full || r.IsTorn()) && r.sources.Len() > r.codec.Data && r.openAll(ctx) {
		if ok, err := r.traverse(ctx, r.verify); !ok {
			return err
		}
	} else if r.isUnsettled() {
		r.Out.Note(healing.SplitBrain, "the fragments contradict each other, and too few are online to check again")
		return nil
	}
	if !r.keepSuspects(ctx) {
		return nil
	}
	r.SetSinks(r.states.Answered &^ r.sources)
	if r.Sinks() != 0 && r.begin(ctx) {
		if ok, err := r.traverse(ctx, r.fill); !ok {
			return err
		}
	}
	r.conclude(ctx)
	return ctx.Err()
}

// choose determines the current version and its sources under l, and reports whether there are enough.
func (r *rebuild) choose(ctx context.Context, l *healing.Lock) bool {
	if r.IsLost() && !r.Resolving {
		r.Out.Note(healing.SplitBrain, "its latest data was lost with a disk")
		return false
	}
	r.states = r.query(ctx, r.File, r.Marks.Replied|r.Missing, l.Req)
	good := r.Marks.Readable(changes.Data)
	_, certain := r.states.Choose(good)
	if certain == 0 && r.isUnlinked() {
		// A brick drops such a file when its client disconnects. The program must get an error, not older data.
		assert.Reached("deleted-file-keeps-its-version")
		r.Out.Note(healing.Partly, "too few fragments of a deleted file are left")
		return false
	}
	r.version, r.sources = r.states.Salvage(good)
	earlier, decodable := r.states.Decodable()
	if r.sources == 0 && r.Resolving {
		r.version, r.sources = earlier, decodable
	}
	givenUp := r.Marks.ChangesLost() && r.states.Complete()
	if r.sources == 0 && (givenUp || r.states.NeverWritten()) && r.quorum.Met(r.states.Answered) && l == r.Lock {
		r.sources = r.makeEmpty(ctx)
	}
	suspect := r.states.Where(func(s *fop.FragmentState) bool { return s.Suspect }) &^ good
	if r.sources &^= r.corrupt; r.quorum.Met(r.sources &^ suspect) {
		r.sources &^= suspect
	}
	if lost := r.Sinks() &^ r.states.Following(r.version); lost != 0 {
		r.SetSinks(r.Sinks() &^ lost)
		r.Out.Note(healing.Partly, "a brick missed changes while it was being healed")
	}
	switch {
	case r.quorum.Met(r.sources):
		from := r.sources.Lowest()
		withAttributes := good &^ r.Marks.Blamed(changes.Metadata)
		for _, best := range []set{good, good & r.states.NotBeyond(r.version), withAttributes} {
			if best &= r.sources; best != 0 && !best.Has(from) { // its times are followed
				from = best.Lowest()
			}
		}
		r.SetSource(from, r.version.Size)
		return true
	case r.sources == 0 && decodable != 0:
		r.Out.Finding = "too many fragments of the latest changes are lost; bring back the lost bricks, or accept " +
			"earlier contents with gofs volume heal VOL split-brain latest-mtime FILE"
		r.Out.Note(healing.Failed, r.Out.Finding)
	case r.states.Complete():
		r.Out.Finding = fmt.Sprintf("fewer than %d bricks have matching fragments, so the file cannot be read; "+
			"bring back the lost bricks or restore it from a backup", r.codec.Data)
		r.Out.Note(healing.Failed, r.Out.Finding)
	default:
		r.Out.Note(healing.Partly, "the missing fragments may be on an offline brick")
	}
	return false
}

// isUnlinked reports whether some brick keeps the file only because it is open.
func (r *rebuild) isUnlinked() bool {
	for i := range r.Marks.Replied.Each {
		if r.Iatt[i].Nlink == 0 {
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
				r.tell(ctx, r.tell(ctx, quorum.Of(i), fop.FragmentBegin), fop.FragmentFinish) != 0 {
				empty |= quorum.Of(i)
			}
		}
	}
	return empty
}

func (r *rebuild) step(ctx context.Context, i int, step fop.FragmentStep, v fop.Version) (*fop.FragmentState, error) {
	return r.Children[i].Brick().Fragment(ctx,
		&fop.FragmentReq{Req: r.Lock.Req(i), GFID: r.GFID, Step: step, Version: v})
}

// tell sends a step for the current version, and returns the bricks that have taken it.
func (r *rebuild) tell(ctx context.Context, to set, step fop.FragmentStep) set {
	for i, a := range on(to, func(i int) (*fop.FragmentState, error) { return r.step(ctx, i, step, r.version) }) {
		if a.Err != nil {
			to &^= quorum.Of(i)
			r.Refused(i, "updating a fragment", a.Err)
		}
	}
	return to
}

// openAll opens the sources and the sinks, and reports whether enough sources are open.
func (r *rebuild) openAll(ctx context.Context) bool {
	return r.Open(ctx, r.sources) && r.quorum.Met(r.OpenSources())
}

// begin prepares the sinks, and reports whether there are any left. They lose their old versions, so the current one
// has to be durable first. They must also be blamed, or clients would count them towards a quorum.
func (r *rebuild) begin(ctx context.Context) bool {
	damaged := r.Sinks() & (r.corrupt | r.states.Where(func(s *fop.FragmentState) bool { return s.Damaged }))
	unexplained := damaged
	for i := range r.Sinks().Each {
		for source := range r.sources.Each {
			if r.Marks.Pending[source][i][changes.Data] == 0 {
				unexplained |= quorum.Of(i)
			}
		}
	}
	regions := r.lag(ctx)
	if regions == nil && unexplained == 0 {
		regions = r.DirtyRegions(ctx)
	}
	r.Limit(regions)
	var err error
	if unexplained != 0 {
		err = r.Blame(ctx, r.sources, unexplained)
	}
	if err != nil || !r.quorum.Met(r.Lock.Sync(ctx, r.sources)) || !r.openAll(ctx) {
		r.Out.Note(healing.Partly, "the good fragments could not be prepared for a rebuild")
		r.SetSinks(0)
	}
	r.SetSinks(r.tell(ctx, r.Sinks(), fop.FragmentBegin))
	return r.Sinks() != 0
}

// lag returns what the sinks lack if the source's log still has all of it, as after an interrupted write, or else nil.
func (r *rebuild) lag(ctx context.Context) *fop.Spans {
	all := &fop.Spans{}
	for i := range r.Sinks().Each {
		s := r.states.Of[i]
		if len(s.Versions) == 0 || s.Suspect || r.corrupt.Has(i) {
			return nil
		}
		since, err := r.step(ctx, r.Source(), fop.FragmentChanges, s.Versions[len(s.Versions)-1])
		if err != nil {
			return nil
		}
		for _, span := range since.Changed.All() {
			all.Add(span)
		}
	}
	return all
}

// traverse is Traverse, with the version and its sources kept current.
func (r *rebuild) traverse(ctx context.Context,
	visit func(context.Context, *healing.Lock, fop.Span) bool) (bool, error) {
	ok, err := r.Traverse(ctx, r.choose, visit)
	r.sources &^= r.corrupt
	return ok, err
}

// fill rebuilds a span on the sinks, and reports whether the sources could be read.
func (r *rebuild) fill(ctx context.Context, l *healing.Lock, s fop.Span) bool {
	reader := &ec.Reader{Codec: r.codec, Preference: &r.preference, GFID: r.GFID,
		From: r.sources & r.OpenSources(), Version: &r.version,
		Readv: func(ctx context.Context, i int, q *fop.ReadvReq) (*fop.ReadvReply, error) {
			return r.On(i).Readv(ctx, fop.With(q, l.Req(i)))
		}}
	for some := range slices.Chunk(slices.Collect(r.Windows(s)), atOnce) {
		to := r.Sinks()
		if to == 0 {
			return l == r.Lock // there is no point in locking further stretches
		}
		for k, w := range xlator.Each(len(some), func(k int) (*filling, error) {
			f := &filling{rebuild: r, l: l, reader: reader}
			return f, f.span(ctx, some[k])
		}) {
			if w.Err == ec.ErrContradiction {
				r.contradicted(ctx, l, some[k])
				return false
			} else if w.Err != nil {
				r.Out.Note(healing.Partly, w.Err.Error())
				return false
			}
			r.Out.BytesWritten += w.Reply.written
			for i := range to.Each {
				if err := w.Reply.errs[i]; err != nil && r.Sinks().Has(i) {
					r.Lose(i, "writing a fragment", err)
				}
			}
		}
	}
	return true
}

// A filling rebuilds one window, in parallel with others.
type filling struct {
	*rebuild
	l       *healing.Lock
	reader  *ec.Reader
	written int64
	errs    [quorum.MaxBricks]error // of the sinks
}

// span rebuilds s, in halves if too many sources have corrupt blocks in it. A single block that cannot be decoded is
// listed as corrupt on the sinks too, so that the rest of the file still gets its redundancy back.
func (f *filling) span(ctx context.Context, s fop.Span) error {
	u, err := f.reader.Rebuild(ctx, s, f.Sinks())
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
	for i := range f.Sinks().Each {
		f.errs[i] = cmp.Or(f.errs[i], f.Condemn(ctx, f.l, i, first*fop.ChecksumBlock))
	}
	return nil
}

func (f *filling) write(ctx context.Context, u *ec.Update) {
	defer u.Free()
	if !f.Iatt[f.Source()].HasHoles() {
		u.Allocate = u.Zero
	}
	got := on(f.Sinks(), func(i int) (*fop.WritevReply, error) {
		return f.On(i).Writev(ctx, &fop.WritevReq{Req: f.l.Req(i), Change: &u.Change, Data: u.Fragments[i]})
	})
	for i := range f.Sinks().Each {
		if f.errs[i] = cmp.Or(f.errs[i], got[i].Err); got[i].Err == nil {
			f.written += int64(got[i].Reply.N)
		}
	}
}

// verify checks that the sources' fragments of a span fit together, which they may not after bit rot or a write that
// GlusterFS did not finish. It reports whether healing may go on.
func (r *rebuild) verify(ctx context.Context, l *healing.Lock, s fop.Span) bool {
	for w := range r.Windows(s) {
		var fragments code.Fragments
		share := fop.Span{Off: r.codec.Length(r.codec.Down(w.Off)), End: r.codec.Length(w.End)}
		among, ok := r.readShares(ctx, l, share, &fragments)
		if !ok {
			return false
		}
		r.Out.BytesCompared += w.End - w.Off
		if among.Len() <= r.codec.Data && !r.isUnsettled() ||
			among.Len() > r.codec.Data && r.codec.Consistent(&fragments, among) {
			continue
		}
		wrong := r.outvoted(&fragments, among)
		if wrong == 0 || !r.quorum.Met(r.sources&^r.corrupt&^wrong) {
			r.contradicted(ctx, l, w)
			return false
		}
		r.corrupt |= wrong
		for i := range wrong.Each {
			r.suspects[i].Add(share)
			r.Out.Finding = "the fragment on " + r.Names[i] + " contradicts the others and will be rebuilt; " +
				"check that disk, which keeps the old bytes in " + heal.EvidenceDir
		}
	}
	return true
}

// readShares reads a range of the fragments, and returns the bricks that have supplied it. That includes those that
// are corrupt elsewhere. It returns false if healing cannot go on.
func (r *rebuild) readShares(ctx context.Context, l *healing.Lock, share fop.Span, into *code.Fragments) (set, bool) {
	among := (r.sources | r.corrupt) & r.OpenSources()
	for i, a := range on(among, func(i int) (*fop.ReadvReply, error) {
		into[i] = make([]byte, share.End-share.Off)
		return r.On(i).Readv(ctx, &fop.ReadvReq{Req: l.Req(i), Off: share.Off, Buf: into[i], Version: &r.version})
	}) {
		if a.Err == nil {
			continue
		}
		// Blocks that fail their checksums are repaired one by one (Repairs), which may need the rest of this
		// fragment.
		if among &^= quorum.Of(i); fop.IsRotten(a.Err) || r.corrupt.Has(i) {
			continue
		}
		r.Out.Finding = "the fragment on " + r.Names[i] + " cannot be read: " + a.Err.Error()
		if fop.IsDown(a.Err) || !r.quorum.Met(r.sources&r.OpenSources()&^r.corrupt&^quorum.Of(i)) {
			r.Refused(i, "comparing data", a.Err)
			return 0, false
		}
		r.corrupt |= quorum.Of(i)
	}
	return among, true
}

// outvoted returns the fragments that are to be rebuilt so that the rest fit together, or none if that would be a
// guess. An administrator who resolves the file accepts a guess.
func (r *rebuild) outvoted(fragments *code.Fragments, among set) set {
	if i := r.codec.Outlier(fragments, among); i >= 0 {
		return quorum.Of(i)
	} else if !r.Resolving {
		return 0
	}
	return among &^ r.codec.Enough(r.GFID, among&^r.corrupt)
}

// contradicted reports fragments that do not fit together, when nothing says which are wrong. They are all kept, and
// their bricks stop serving them. The file is in split-brain, and is verified again by each heal, until it has been
// overwritten, deleted or resolved.
func (r *rebuild) contradicted(ctx context.Context, l *healing.Lock, s fop.Span) {
	r.Out.Finding = fmt.Sprintf("the fragments contradict each other between bytes %d and %d, so the file cannot "+
		"be read; restore it from a backup, or see gofs doctor", s.Off, s.End)
	r.Out.Note(healing.SplitBrain, r.Out.Finding)
	r.Dispute(ctx, l, r.sources|r.corrupt)
}

// keepSuspects has the outvoted fragments keep their old bytes as evidence, and reports whether they may be rebuilt. If
// not, they are disputed until then. Blame would not do, since readers use any fragment that has the current version.
func (r *rebuild) keepSuspects(ctx context.Context) bool {
	// A disputed fragment that has become stale cannot be compared any more, so any part of it may be wrong.
	for i := range (r.Disputed() & r.states.Answered &^ r.sources &^ r.corrupt).Each {
		r.corrupt |= quorum.Of(i)
		if len(r.states.Of[i].Versions) > 0 { // otherwise its rebuild has begun
			r.suspects[i].Add(fop.Span{End: r.codec.Length(int64(r.Iatt[i].Size))})
		}
	}
	for i := range r.corrupt.Each {
		if err := r.KeepEvidence(ctx, i, r.suspects[i].All()); err != nil {
			r.Refused(i, "rebuilding an outvoted fragment", err)
			r.Dispute(ctx, r.Lock, r.corrupt)
			return false
		}
	}
	return true
}

// isUnsettled reports whether the fragments were found to contradict each other, and nobody has accepted that.
func (r *rebuild) isUnsettled() bool { return r.Disputed()&r.sources != 0 && !r.Resolving }

// conclude commits the version on the sources and completes the sinks.
func (r *rebuild) conclude(ctx context.Context) {
	if r.Sinks() == 0 && !r.Marks.Marked(changes.Data) {
		return
	}
	durable := r.Lock.Sync(ctx, r.sources)
	if !r.quorum.Met(durable) || !r.Marks.Replied.Has(r.Source()) {
		r.Out.Note(healing.Failed, "the good fragments could not be synced to disk")
		return
	}
	r.Conclude(ctx, r.sources, func() set {
		return r.tell(ctx, durable, fop.FragmentCommit) | r.tell(ctx, r.Sinks(), fop.FragmentFinish)
	})
}

// on calls f for the bricks in s in parallel, and returns the results by brick.
func on[R any](s set, f func(i int) (R, error)) []xlator.Result[R] {
	return xlator.EachOf(quorum.MaxBricks, s.Each, f)
}
