package read

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Lookup asks all online bricks and answers from a good copy. If some are sound, those or the directory's lease
// are enough. It returns ENOTCONN without a quorum.
func (r *Reader) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	v := r.group.View()
	if !r.group.Usable(v.Up) {
		return nil, members.ErrDown
	}
	where := q.GFID
	if q.Name != "" {
		where = q.Parent
	}
	began := r.group.Clean.Moment()
	// A disk can lose a file without leaving a mark. On one brick's word, a shard would then read as a hole, or survive
	// its removal.
	isShard := q.Name != "" && q.Parent == fop.ShardDir
	if sound := r.Leases.SoundFor(where, v); sound != 0 && !isShard {
		// Internal requests see more names than applications do.
		if q.Name != "" && q.Caller != nil && q.Caller.Role == fop.Program && r.Leases.Lacks(q.Parent, q.Name, v) {
			return nil, syscall.ENOENT
		}
		reply, err := r.lookupSound(ctx, q, r.group.Prefer(where, sound), sound)
		if fop.Errno(err) == syscall.ENOENT && q.Name != "" {
			r.Leases.LookedInVain(q.Parent, v)
		}
		if err == nil && isUnlinked(&reply.Iatt) {
			err = syscall.ESTALE
		}
		if began.Outdated() {
			v = r.group.View()
		} else if !members.TryAnother(err) || fop.Errno(err) == syscall.ENOENT {
			return reply, err
		}
	}
	maySpread := q.ByProgram() && !xlator.IsAnswered(ctx) // the healer would wait for that write-back
	for tries := 0; ; tries++ {
		s, err := r.Survey(ctx, q, v)
		if err == nil && s.barelyNamed && maySpread {
			// The program will rely on the name, which would vanish if one of its bricks went offline. It is reported
			// even if this heal fails, as on a full disk.
			assert.Reached("found-name-is-spread")
			maySpread = false
			r.heal(ctx, &members.Unhealed{GFID: s.Iatt.GFID})
			v = r.group.View()
			s, err = r.Survey(ctx, q, v)
		}
		if err != nil && r.Healed(ctx, err, tries) {
			v = r.group.View()
			continue
		}
		if err != nil {
			return nil, err
		}
		reply, err := r.Answer(ctx, q, s)
		// If the inode was removed since, another one may have its name now.
		if q.Name == "" || !fop.IsGone(err) || tries == 3 {
			return reply, err
		}
		v = r.group.View()
	}
}

// lookupSound returns the answer of child i, which is one of the sound ones.
//
// An interrupted creation leaves a name on some bricks without any blame. While a brick is missing, the healer may be
// unable to settle that. So unless the set is clean we ask the other sound bricks too, and return ErrDown if they
// differ (TestNodeDiesWithMover).
func (r *Reader) lookupSound(ctx context.Context, q *fop.LookupReq, i int, sound set) (*fop.LookupReply, error) {
	if sound == r.group.All() {
		return r.lookupOn(ctx, i, *q)
	}
	answers := members.Ask(sound, func(k int) (*fop.LookupReply, error) { return r.lookupOn(ctx, k, *q) })
	reply, err := answers.Of(i), answers.Errs()[i]
	for _, a := range answers.Each {
		if fop.Errno(a.Err) != fop.Errno(err) || err == nil && a.Reply.Iatt.GFID != reply.Iatt.GFID {
			return nil, members.ErrDown
		}
	}
	return reply, err
}

// lookupOn asks child i, once it has caught up with any interrupted namespace operations.
func (r *Reader) lookupOn(ctx context.Context, i int, q fop.LookupReq) (*fop.LookupReply, error) {
	q.Recovers = true
	return names.Retry(ctx, r.group.Recovery, i, func() (*fop.LookupReply, error) {
		return r.group.Children[i].Lookup(ctx, &q)
	})
}

// isUnlinked reports whether an inode is unlinked but open. One brick alone cannot tell whether the set still has such
// an inode, even if the set is clean.
func isUnlinked(a *fop.Iatt) bool { return a.Nlink == 0 }

// A Survey is what the replicas say about one inode.
type Survey struct {
	Replies [quorum.MaxBricks]*fop.LookupReply // of the children in Present
	Present set                                // children that have it, and whose answer counts
	Clean   bool                               // all online bricks were sound when they were asked
	Marks   changelog.Matrix
	Iatt    *fop.Iatt // of some child in Present: GFID and type are right

	partlyRemoved bool // some copies are unlinked, and therefore count as stale
	barelyNamed   bool // a good copy of the directory lacks the name, and those with it are only just a quorum
}

// A stage of a lookup tells whether other clients may be changing what is looked up.
type stage int

const (
	// moving means that a change may be in flight. If replicas disagree, we freeze the name and look again.
	moving stage = iota
	// frozen means that the caller holds the name's lease or has waited for it, so a disagreement is real.
	frozen
)

// Survey asks all online children about a name or an inode. The error is Unhealed if healing may help.
func (r *Reader) Survey(ctx context.Context, q *fop.LookupReq, v *members.View) (*Survey, error) {
	return r.survey(ctx, q, v, moving)
}

// SurveyFrozen is Survey for a caller that holds the lease on the name or inode.
func (r *Reader) SurveyFrozen(ctx context.Context, q *fop.LookupReq) (*Survey, error) {
	return r.survey(ctx, q, r.group.View(), frozen)
}

func (r *Reader) survey(ctx context.Context, q *fop.LookupReq, v *members.View, at stage) (*Survey, error) {
	if q.Name != "" {
		return r.surveyName(ctx, q, v, at)
	}
	return r.surveyGFID(ctx, q, v, at)
}

// A poll is the part of the bricks' answers to a lookup that a Survey does not keep.
type poll struct {
	answers members.Answers[*fop.LookupReply]
	// answered are the children that gave a definite answer. Acknowledged changes and their blame are on a quorum, so
	// fewer copies than that could all be stale without showing it.
	answered set
	missing  set   // the children that lack the name or inode
	moved    error // a brick lacks the name, and cannot say whether another subvolume has it
}

// askOnline sends a lookup to all online children, and asks for the marks too.
func (r *Reader) askOnline(ctx context.Context, q *fop.LookupReq, v *members.View) (s *Survey, p poll) {
	with := *q
	with.Want, with.WatchMarks = slices.Concat(q.Want, r.group.Marks), true
	p.answers = members.Ask(v.Up, func(i int) (*fop.LookupReply, error) { return r.lookupOn(ctx, i, with) })
	s = &Survey{}
	for i, a := range p.answers.Each {
		switch {
		case a.Err == nil:
			s.Replies[i] = a.Reply
			s.Present |= quorum.Of(i)
		case fop.IsGone(a.Err):
			p.missing |= quorum.Of(i)
		case fop.IsMoved(a.Err) && q.Name != "":
			p.missing |= quorum.Of(i)
			p.moved = a.Err
		}
		if !fop.MayHaveChanged(a.Err) {
			p.answered |= quorum.Of(i)
		}
	}
	return s, p
}

// enterMarks decodes the marks in the replies, and leaves out the copies that they show to be superseded.
func (r *Reader) enterMarks(s *Survey) {
	s.Marks = r.group.Matrix()
	for i := range s.Present.Each {
		r.group.EnterMarks(&s.Marks, i, s.Replies[i].Xattrs)
	}
	s.Present &^= s.Marks.Superseded
	s.Iatt = &s.Replies[s.Present.Lowest()].Iatt
}

// surveyName decides which inode a name leads to, and surveys that.
func (r *Reader) surveyName(ctx context.Context, q *fop.LookupReq, v *members.View, at stage) (*Survey, error) {
	look, rule := r.group.BeginLook(v), r.group.Quorum
	s, p := r.askOnline(ctx, q, v)
	if !rule.Entitles(p.answered) || s.Present == 0 {
		errs := p.answers.Errs()
		return nil, r.group.Explained(r.group.Verdict(r.group.All(), errs), q.Parent, q.Name, errs)
	}
	if p.missing != 0 || s.differ() {
		switch disputed, err := r.decideName(ctx, q, s, p.missing, at); {
		case fop.Errno(err) == syscall.ENOENT && p.moved != nil:
			return nil, p.moved
		case err != nil:
			return nil, err
		case disputed:
			return r.freezeAndSurvey(ctx, q)
		case rule.Dispersed && at == moving && q.ByProgram() && p.missing != 0 &&
			s.Replies[s.Present.Lowest()].Iatt.Type == fop.TypeReg && !rule.Met(s.Present):
			// After a blackout, healing may yet follow the bricks that have renamed the file (heal.followRename).
			return nil, &members.Unhealed{GFID: q.Parent, Whole: true, Why: members.ErrDown}
		}
	}
	if s.Present != v.Up {
		return r.surveyInode(ctx, q, s, v, at)
	}
	r.enterMarks(s)
	r.Remember(s.Iatt.GFID, &s.Marks, look)
	return s, nil
}

// surveyGFID surveys an inode. If only some copies have been removed, a client may be in the middle of the last unlink,
// so it waits for that client and asks again.
func (r *Reader) surveyGFID(ctx context.Context, q *fop.LookupReq, v *members.View, at stage) (*Survey, error) {
	for rule := r.group.Quorum; ; v, at = r.group.View(), frozen {
		look := r.group.BeginLook(v)
		s, p := r.askOnline(ctx, q, v)
		if !rule.Entitles(p.answered) || s.Present == 0 || !rule.Met(s.Present) {
			errs := p.answers.Errs()
			why := r.group.Explained(r.group.Verdict(r.group.All(), errs), q.GFID, "", errs)
			switch {
			case at == moving && s.Present != 0 && p.missing != 0:
				r.AwaitRemovers(ctx, &q.Req, q.GFID, s.Present)
				continue
			case rule.Entitles(p.missing|s.Present) && s.unlinked():
				return nil, syscall.ESTALE
			}
			return nil, members.LackedBy(q.GFID, s.Present, p.missing, why)
		}
		r.enterMarks(s)
		if s.partlyRemoved = s.preferNamed(rule); s.partlyRemoved && at == moving {
			r.AwaitRemovers(ctx, &q.Req, q.GFID, s.Present)
			continue
		}
		if err := r.CheckNotRemoved(ctx, q.GFID, &s.Marks, p.missing); err != nil {
			return nil, err
		}
		r.Remember(s.Iatt.GFID, &s.Marks, look)
		return s, nil
	}
}

// surveyInode asks all bricks about the inode that a name leads to. Those that lack the name may have the inode all
// the same, and know which copies are bad.
func (r *Reader) surveyInode(ctx context.Context, q *fop.LookupReq, name *Survey, v *members.View, at stage) (*Survey,
	error) {
	found := name.Replies[name.Present.Lowest()]
	s, err := r.surveyGFID(ctx, &fop.LookupReq{Req: q.Req, GFID: found.Iatt.GFID, Want: q.Want}, v, at)
	switch {
	case fop.Errno(err) == syscall.ESTALE && at == moving:
		return r.freezeAndSurvey(ctx, q) // it was removed since, but another may have its name now
	case fop.Errno(err) == syscall.ESTALE: // all good copies have the name, but few have the inode
		return nil, &members.Unhealed{GFID: found.Iatt.GFID, Why: members.ErrDown}
	case err != nil:
		return nil, err
	}
	for i := range s.Present.Each {
		s.Replies[i].Parent = found.Parent
	}
	s.barelyNamed = name.barelyNamed
	return s, nil
}

// differ reports whether the replicas disagree about what the name is.
func (s *Survey) differ() bool {
	first := &s.Replies[s.Present.Lowest()].Iatt
	for i := range s.Present.Each {
		if a := &s.Replies[i].Iatt; a.GFID != first.GFID || a.Type != first.Type {
			return true
		}
	}
	return false
}

// unlinked reports whether all copies are unlinked but open.
func (s *Survey) unlinked() bool {
	for i := range s.Present.Each {
		if !isUnlinked(&s.Replies[i].Iatt) {
			return false
		}
	}
	return s.Present != 0
}

// preferNamed treats unlinked copies as stale if another one has a name and is readable, and reports whether there were
// any. The other bricks may have lost their blame of such a copy together with their own. If a quorum has no name for
// the inode, it was removed, and all copies are equally good.
func (s *Survey) preferNamed(q quorum.Rule) bool {
	var named, unlinked set
	for i := range s.Present.Each {
		if isUnlinked(&s.Replies[i].Iatt) {
			unlinked |= quorum.Of(i)
		} else {
			named |= quorum.Of(i)
		}
	}
	good := s.Marks.Readable(changes.Data) & s.Marks.Readable(changes.Metadata)
	if unlinked == 0 || q.Met(unlinked) || named&good == 0 {
		return false
	}
	for j := range unlinked.Each {
		s.Marks.Pending[named.Lowest()][j] = changes.One(changes.Data, changes.Metadata, changes.Entry)
	}
	return true
}

// freezeAndSurvey looks a name up while no client can be changing it.
func (r *Reader) freezeAndSurvey(ctx context.Context, q *fop.LookupReq) (*Survey, error) {
	thaw, err := r.Leases.Freeze(ctx, &q.Req, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	defer thaw()
	return r.SurveyFrozen(ctx, q)
}
