package afr

import (
	"context"
	"errors"
	"slices"
	"syscall"

	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func (r *namespace) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	// The healer would wait for this very write-back, and a write delegation implies a quorum of good copies.
	if q.TestsMetadata() && !xlator.IsAnswered(ctx) {
		r.healMetadata(ctx, q.GFID)
	}
	for tries := 0; ; tries++ {
		reply, err := r.unlink(ctx, q)
		if err == nil || !r.reader.Healed(ctx, err, tries) {
			return reply, err
		}
	}
}

// healMetadata heals an inode, if that is possible now, before an unlink that depends on its metadata. A stale copy
// could otherwise decide differently from the good ones.
func (r *namespace) healMetadata(ctx context.Context, g fop.GFID) {
	for tries := 0; ; tries++ {
		good, err := r.reader.GoodCopies(ctx, g, changes.Metadata)
		if err == nil && good&r.group.View().Up != r.group.View().Up {
			err = &members.Unhealed{GFID: g, Whole: true, Why: members.ErrDown}
		}
		if err == nil || !r.reader.Healed(ctx, err, tries) {
			return
		}
	}
}

// unlink is Unlink without healing.
func (r *namespace) unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	held, file, err := r.holdToDelete(ctx, &q.Req, q.IfUnchanged, place{q.Parent, []string{q.Name}})
	if err != nil {
		return nil, err
	}
	defer r.letGo(file)
	defer r.letGo(held)
	r.openNamed(ctx, &q.Req, q.Parent, q.Name, held[0].lease)
	for tries := 0; ; tries++ {
		target, err := r.planRemoval(ctx, held[0].lease, fop.Link{Parent: q.Parent, Name: q.Name})
		if err != nil {
			return nil, err
		}
		t := r.changeNames(held[0])
		target.applyTo(t)
		send := sending(t, q, xlator.Xlator.Unlink, func(_ int, q *fop.UnlinkReq) {
			q.NotLast = target.notLast || q.NotLast
		})
		reply, err := run(ctx, t, &q.Req, recorded(t, send, noAttributes[fop.RemoveReply]))
		// Another client may have removed the other names meanwhile, or may just have been adding one.
		again := target.notLast && (fop.Errno(err) == syscall.EBUSY || t.targets == 0 && fop.IsDown(err))
		if !again || tries == 2 {
			if err == nil {
				r.allowWriteBack(held[0].lease, &q.Req, &reply.PostDir)
			}
			if again && !q.NotLast && fop.Errno(err) == syscall.EBUSY { // the caller has not asked for that refusal
				err = members.ErrDown
			}
			r.afterRemoval(err)
			return reply, err
		}
	}
}

// afterRemoval renews all leases if a removal may have reached only some copies, since an open file may have lost its
// last name there.
func (r *namespace) afterRemoval(err error) {
	if err != nil && (fop.MayHaveChanged(err) || fop.IsHalfDone(err)) {
		r.leases.RenewAll()
	}
}

// Rmdir also leases the directory being removed, so that no client can create entries in it.
func (r *namespace) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	for tries := 0; ; tries++ {
		reply, err := r.rmdir(ctx, q)
		if err == nil || !r.reader.Healed(ctx, err, tries) {
			return reply, err
		}
	}
}

// rmdir is Rmdir without healing.
func (r *namespace) rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	dir := q.GFID
	if dir.IsZero() {
		found, err := r.reader.Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: q.Parent,
			Name: q.Name})
		if fop.IsUndecided(err) { // after ENOENT, healing could bring the directory back
			return nil, &members.Unhealed{GFID: q.Parent, Whole: true, Why: err}
		}
		if err != nil {
			return nil, err
		}
		if !found.Iatt.IsDir() {
			return nil, syscall.ENOTDIR
		}
		dir = found.Iatt.GFID
	}
	held, err := r.hold(ctx, &q.Req, place{q.Parent, []string{q.Name}}, place{dir: dir})
	if err != nil {
		return nil, err
	}
	defer r.letGo(held)
	if err := r.checkKnowsMarks(&q.Req, held[0]); err != nil {
		return nil, err
	}
	if err := r.checkEmpty(ctx, &q.Req, held[1]); err != nil {
		return nil, err
	}
	t := r.changeNames(held[0])
	t.removes(held[1])
	send := sending(t, q, xlator.Xlator.Rmdir, func(_ int, q *fop.RmdirReq) { q.GFID = dir })
	reply, err := run(ctx, t, &q.Req, recorded(t, send, noAttributes[fop.RemoveReply]))
	if err == nil {
		r.allowWriteBack(held[0].lease, &q.Req, &reply.PostDir)
	}
	return reply, err
}

// removes prepares the removal of a directory. Stale copies of it take no part, since they may not be empty.
func (t *transaction) removes(dir heldPlace) {
	t.excluded |= t.r.group.All() &^ t.r.goodCopies(dir)
	t.irreversible = !dir.lease.Identical(t.r.group.View())
}

// checkEmpty checks that the good copies of a directory are empty before it is removed. That is needed if a copy is
// stale, and so may be empty only because it missed entries, or if an operation was interrupted. It returns Unhealed if
// the good copies disagree and the empty ones are not a quorum.
//
// Where one brick is a quorum they must all agree. A copy with a name left by a dead client would otherwise refuse the
// removal, and be blamed for no fault of its own.
func (r *namespace) checkEmpty(ctx context.Context, q *fop.Req, h heldPlace) error {
	good, divides := r.goodCopies(h), r.group.Quorum.Divides()
	if good == r.group.All() && !h.lease.Undecided(changes.Entry) {
		return nil
	}
	answers := members.Ask(good, func(i int) (bool, error) { return r.isEmpty(ctx, q, i, h.dir) })
	var empty set
	for i, a := range answers.Each {
		if a.Err == nil && a.Reply {
			empty |= quorum.Of(i)
		}
	}
	switch {
	case answers.OK() == 0:
		return answers.Worst()
	case empty == 0:
		return syscall.ENOTEMPTY
	case empty == answers.OK() || !divides && r.group.Quorum.Met(empty):
		return nil
	}
	return &members.Unhealed{GFID: h.dir, Whole: true, Why: members.ErrDown}
}

// isEmpty reports whether child i's copy of a directory has no names.
func (r *namespace) isEmpty(ctx context.Context, q *fop.Req, i int, dir fop.GFID) (bool, error) {
	d, err := r.group.Children[i].Opendir(ctx, &fop.OpendirReq{Req: fop.Req{Caller: q.Caller}, GFID: dir})
	if err != nil {
		return false, err
	}
	defer d.Dir.Close()
	l, err := d.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: fop.Req{Caller: q.Caller}, Size: 1})
	return err == nil && len(l.Entries) == 0, err
}

// A removal describes how to take a name away from a file without losing the file.
//
// A brick that has missed a link has fewer names for the file than the others, so the removal could delete its copy
// although the file lives on, and that may be the only good copy of the content. Such a brick is left out. The healer
// later gives it the missing name before it removes this one.
type removal struct {
	excluded               set  // the bricks that are left out
	stale                  set  // see transaction
	irreversible, soleCopy bool // likewise
	notLast                bool // the bricks must refuse if it has become the last name after all
}

func (p removal) applyTo(t *transaction) {
	t.excluded, t.stale, t.irreversible, t.soleCopy = p.excluded, p.stale, p.irreversible, p.soleCopy
}

// planRemoval examines the file that has a name, which is locked by l.
func (r *namespace) planRemoval(ctx context.Context, l *lease.Lease, at fop.Link) (removal, error) {
	g := r.group
	if g.Clean.Now() {
		return removal{}, nil // all copies are good, and have the same names
	}
	asked := l.Good(changes.Entry) & l.Members(g.View())
	answers := members.AskFop(ctx, g.Group, asked, xlator.Xlator.Lookup, func(int) *fop.LookupReq {
		return r.lookupWithMarks(at)
	})
	return r.planFrom(ctx, at, asked, answers)
}

// planRemovals is planRemoval for several names, with one message per brick. It fails unless they all have the same
// plan, which leaves no brick out and puts no condition on the unlinks.
func (r *namespace) planRemovals(ctx context.Context, l *lease.Lease, names []string) (common removal, _ error) {
	g := r.group
	if g.Clean.Now() {
		return removal{}, nil
	}
	asked := l.Good(changes.Entry) & l.Members(g.View())
	batches := members.Ask(asked, func(i int) ([]xlator.Result[any], error) {
		looks := make([]any, len(names))
		for k, name := range names {
			looks[k] = r.lookupWithMarks(fop.Link{Parent: l.GFID(), Name: name})
		}
		return xlator.Batch(ctx, g.Children[i], looks), nil
	})
	for k, name := range names {
		answers := members.Answers[*fop.LookupReply]{Children: members.List(asked)}
		for _, batch := range batches.Each {
			reply, _ := batch.Reply[k].Reply.(*fop.LookupReply)
			one := xlator.Result[*fop.LookupReply]{Reply: reply, Err: batch.Reply[k].Err}
			answers.Results = append(answers.Results, one)
		}
		plan, err := r.planFrom(ctx, fop.Link{Parent: l.GFID(), Name: name}, asked, answers)
		if err != nil || plan.excluded != 0 || plan.notLast || k > 0 && plan != common {
			return removal{}, members.ErrDown
		}
		common = plan
	}
	return common, nil
}

func (r *namespace) lookupWithMarks(at fop.Link) *fop.LookupReq {
	return &fop.LookupReq{Req: fop.Req{Caller: members.Internal}, Parent: at.Parent, Name: at.Name, Want: r.group.Marks}
}

// nameFacts is what is known about a name that is to be removed.
type nameFacts struct {
	asked            set // the good copies of the directory
	present, missing set // of asked: those that have the name, and those that lack it
	right            set // of present: those in which it leads to the inode of the majority
	linked           set // of right: those in which the file has other names too
	file             fop.GFID
	isRegular        bool
	stale, staleData set // the children that are blamed for the file's data or metadata, and for its data

	// These are known only if some of right have other names and some have not.
	unlisted  set   // of linked: those that have not listed the names
	lacksName error // an Unhealed for the directory of a valid other name; nil if there is no such name
}

// planFrom makes the plan for a name from the lookups on the good copies of its directory, which are those in asked.
func (r *namespace) planFrom(ctx context.Context, at fop.Link, asked set,
	answers members.Answers[*fop.LookupReply]) (removal, error) {
	facts, err := r.factsFrom(at, asked, answers)
	if err != nil {
		return removal{}, err
	}
	if r.isNewerOnStaleBrick(ctx, &facts) {
		return removal{}, &members.Unhealed{GFID: at.Parent, Whole: true, Why: members.ErrDown}
	}
	if facts.linked != 0 && facts.linked != facts.right {
		facts.unlisted, facts.lacksName = r.findOtherName(ctx, at, facts.file, facts.linked)
	}
	plan, err := facts.plan(r.group, at.Parent)
	if err == nil && !plan.notLast {
		plan.excluded |= r.blameLastCopies(ctx, &facts)
	}
	return plan, err
}

// blameLastCopies has the stale copies of a file blame themselves before it loses its last name, where one brick is a
// quorum. A program may keep it open for longer than the good copy lasts, which has the only other evidence. It returns
// the children that have failed to, whose names are then left to the healer.
func (r *namespace) blameLastCopies(ctx context.Context, f *nameFacts) (failed set) {
	stale := f.right & f.staleData
	if stale == 0 || stale == r.group.All() || !f.isRegular || !r.group.Quorum.Divides() {
		return 0
	}
	assert.Reached("stale-copy-blames-itself-before-unlink")
	return stale &^ members.Ask(stale, func(i int) (*fop.XattropReply, error) {
		return r.group.Children[i].Xattrop(ctx, &fop.XattropReq{Req: fop.Req{Caller: members.Internal}, GFID: f.file,
			Op: fop.XattropAdd32, Deltas: r.group.Blame(changes.One(changes.Data), quorum.Of(i))})
	}).OK()
}

// factsFrom sorts the answers to the lookups. It fails if they name several inodes, none of which has a majority.
func (r *namespace) factsFrom(at fop.Link, asked set, answers members.Answers[*fop.LookupReply]) (nameFacts, error) {
	f := nameFacts{asked: asked, present: answers.OK(), right: answers.OK()}
	holders, marks := map[fop.GFID]set{}, r.group.Matrix()
	for i, a := range answers.Each {
		if fop.IsGone(a.Err) {
			f.missing |= quorum.Of(i)
		} else if a.Err == nil {
			holders[a.Reply.Iatt.GFID] |= quorum.Of(i)
			r.group.EnterMarks(&marks, i, a.Reply.Xattrs)
			if a.Reply.Iatt.Nlink > 1 && !a.Reply.Iatt.IsDir() {
				f.linked |= quorum.Of(i)
			}
		}
	}
	if len(holders) > 1 { // after interrupted creations, or changes behind the volume's back
		var err error
		if f.right, err = r.reader.Majority(holders, f.missing); err != nil {
			return f, r.group.Disagreed(at.Parent, at.Name, holders)
		}
	}
	if f.linked &= f.right; f.right != 0 {
		a := &answers.Of(f.right.Lowest()).Iatt
		f.file, f.isRegular = a.GFID, a.Type == fop.TypeReg
	}
	f.stale, f.staleData = marks.Blamed(changes.Data, changes.Metadata), marks.Blamed(changes.Data)
	return f, nil
}

// isNewerOnStaleBrick reports whether the file's latest changes may be on a brick that is left out, because its copy of
// the directory is stale. The healer would then restore the removed file (heal.keepModified).
func (r *namespace) isNewerOnStaleBrick(ctx context.Context, f *nameFacts) bool {
	if r.group.View().Up&^f.asked == 0 || f.right == 0 || !r.group.Quorum.Divides() {
		return false
	}
	s, err := r.reader.SurveyFrozen(ctx, &fop.LookupReq{Req: fop.Req{Caller: members.Internal}, GFID: f.file})
	return err == nil && s.Marks.Blamed(changes.Data, changes.Metadata)&f.right != 0
}

// findOtherName asks the children in linked for a valid name of file other than at. See nameFacts for the results.
func (r *namespace) findOtherName(ctx context.Context, at fop.Link, file fop.GFID, linked set) (unlisted set,
	lacksName error) {
	links, listed := r.linksOf(ctx, file, linked)
	for _, other := range slices.DeleteFunc(links, func(l fop.Link) bool { return l == at }) {
		lacking, good, err := r.reader.WithoutName(ctx, other, file)
		if lacking != 0 && (lacking == good || r.group.Quorum.Met(lacking)) {
			continue // a stale name
		}
		if _, unhealed := errors.AsType[*members.Unhealed](err); !unhealed {
			err = &members.Unhealed{GFID: other.Parent, Whole: true, Why: members.ErrDown}
		}
		return linked &^ listed, err
	}
	return linked &^ listed, nil
}

// plan decides how to remove the name from dir. It does no I/O, and uses only g's configuration.
func (f *nameFacts) plan(g *replicas.Group, dir fop.GFID) (removal, error) {
	plan := removal{excluded: f.present &^ f.right}
	if g.WORM {
		plan.stale = f.right & f.stale
	}
	heard := (f.present | f.missing) &^ f.unlisted
	switch {
	case f.linked != 0 && f.linked == f.right, f.lacksName != nil && g.Quorum.Met(f.linked): // the file lives on
		plan.excluded, plan.notLast = f.present&^f.linked, true
		return plan, nil
	case f.lacksName != nil: // the bricks without the other name are needed for a quorum, so they have to get it first
		return removal{}, f.lacksName
	case f.right != 0 && heard != f.asked && !g.Quorum.Met(heard):
		// Only a quorum is sure to know of every link (TestEachRequestOfChangeFails).
		return removal{}, &members.Unhealed{GFID: dir, Whole: true, Why: members.ErrDown}
	}
	plan.irreversible = f.missing != f.asked && (f.right != g.All() || f.stale != 0)
	plan.soleCopy = (g.Storing()&^f.staleData).Len() == 1 || g.Format.Needed() > 1 && plan.irreversible
	return plan, nil
}
