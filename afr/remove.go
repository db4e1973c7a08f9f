package afr

import (
	"cmp"
	"context"
	"errors"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/lease"
	"github.com/gofs/gofs/afr/read"
	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func (r *replicate) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	// The healer would wait for a change that was answered early. All copies were alike then, and no file has migrated.
	if q.OnlyLinkto && !xlator.IsAnswered(ctx) {
		r.healLinkto(ctx, q.GFID)
	}
	var once staleNameHealing
	for tries := 0; ; tries++ {
		reply, err := r.unlink(ctx, q, &once)
		if err == nil || !r.reader.Healed(ctx, err, tries) {
			return reply, err
		}
	}
}

// healLinkto has a linkto file healed before it is removed, if that is possible now. A replica that has missed a change
// may not know that it is one, and refuse. If the others' disks then fail, healing could bring it back as an empty
// file, which hides the one to which it led (seed 113 of rebalanced replica sets).
func (r *replicate) healLinkto(ctx context.Context, g fop.GFID) {
	for tries := 0; ; tries++ {
		good, err := r.reader.GoodCopies(ctx, g, changelog.Metadata)
		if err == nil && good&r.group.View().Up != r.group.View().Up {
			err = &replicas.Unhealed{GFID: g, Whole: true, Why: replicas.ErrDown}
		}
		if err == nil || !r.reader.Healed(ctx, err, tries) {
			return
		}
	}
}

// unlink is Unlink with the copies as they are.
func (r *replicate) unlink(ctx context.Context, q *fop.UnlinkReq, once *staleNameHealing) (*fop.RemoveReply, error) {
	held, err := r.hold(ctx, &q.Req, place{q.Parent, []string{q.Name}})
	if err != nil {
		return nil, err
	}
	defer r.letGo(held)
	r.openNamed(ctx, &q.Req, q.Parent, q.Name, held[0].lease)
	for tries := 0; ; tries++ {
		target, err := r.findTarget(ctx, held[0].lease, q.Parent, q.Name)
		if err = cmp.Or(err, once.ask(ctx, target)); err != nil {
			return nil, err
		}
		t := r.changeNames(held[0])
		t.removesNames, t.excluded = true, target.excluded
		if err := t.prepareRemoval(ctx, target); err != nil {
			return nil, err
		}
		reply, err := run(ctx, t, &q.Req, sending(r, q, xlator.Xlator.Unlink, func(_ int, q *fop.UnlinkReq) {
			q.NotLast = target.notLast || q.NotLast
		}))
		again := target.notLast && fop.Errno(err) == syscall.EBUSY || // its other names went meanwhile
			target.notLast && t.targets == 0 && fop.IsDown(err) || // it was just getting one (seed 13023775)
			target.leftover && fop.IsDown(err) // the bricks that had it do not have it now
		if !again || tries == 2 {
			if err == nil {
				r.allowEarly(held[0].lease, &q.Req, &reply.PostDir)
			}
			if again && !q.NotLast && fop.Errno(err) == syscall.EBUSY { // the caller has not asked for that refusal
				err = replicas.ErrDown
			}
			r.afterRemoval(err)
			return reply, err
		}
	}
}

// afterRemoval has leases taken anew if a removal may have happened on some copies only: a file that is open may have
// lost its last name there.
func (r *replicate) afterRemoval(err error) {
	if err != nil && (replicas.MayHaveChanged(err) || fop.IsHalfDone(err)) {
		r.leases.RenewAll()
	}
}

// Rmdir holds all names of the directory that goes, too: no client may create in it.
func (r *replicate) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	for tries := 0; ; tries++ {
		reply, err := r.rmdir(ctx, q)
		if err == nil || !r.reader.Healed(ctx, err, tries) {
			return reply, err
		}
	}
}

// rmdir is Rmdir with the copies as they are.
func (r *replicate) rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	dir := q.GFID
	if dir.IsZero() {
		found, err := r.Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: q.Parent, Name: q.Name})
		if fop.IsUndecided(err) { // after ENOENT, healing could bring the directory back
			return nil, &replicas.Unhealed{GFID: q.Parent, Whole: true, Why: err}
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
	if err := r.checkEmpty(ctx, &q.Req, held[1]); err != nil {
		return nil, err
	}
	target, err := r.findTarget(ctx, held[0].lease, q.Parent, q.Name)
	if err != nil {
		return nil, err
	}
	t := r.changeNames(held[0])
	t.removesNames, t.excluded = true, target.excluded
	t.prepareRmdir(ctx, held[1])
	reply, err := run(ctx, t, &q.Req, sending(r, q, xlator.Xlator.Rmdir,
		func(_ int, q *fop.RmdirReq) { q.GFID = dir }))
	if err == nil {
		r.allowEarly(held[0].lease, &q.Req, &reply.PostDir)
	}
	return reply, err
}

// prepareRmdir prepares the removal of a directory, which may come to some copies only. The others must still tell its
// attributes then, or a chmod that was acknowledged could be lost (replica 3, seed 1000000853).
func (t *transaction) prepareRmdir(ctx context.Context, h heldPlace) {
	r := t.r
	t.excluded, t.removedDir = t.excluded|r.staleCopies(h), h.lease
	if r.group.Clean.Now() || h.lease.Alike(r.group) {
		return
	}
	if s, err := r.reader.SurveyFrozen(ctx, &fop.LookupReq{Req: fop.Req{Caller: replicas.Internal},
		GFID: h.dir}); err == nil {
		t.deferred = neededFor(s, changelog.Metadata, r.group.All())
	}
}

// staleCopies returns the children whose copy of a directory that is about to go has missed names. They take no part.
// Such a copy may not be empty, so that the fop would be done on a few good copies only, and fail. What these knew of
// the names, and their blame of others, would be lost with them.
func (r *replicate) staleCopies(h heldPlace) set { return r.group.All() &^ r.goodCopies(h) }

// checkEmpty looks into the good copies of a directory that is about to go, if a copy of it is stale. That copy may be
// empty only because it missed what others have, and would let the directory go. Unhealed: the good copies disagree,
// and the empty ones are no quorum.
//
// Where one brick is a quorum, a dead client may have left a name on one good copy only. That would keep the directory,
// and be blamed without a fault. So there the copies are looked into after a dead client, too, and have to agree.
func (r *replicate) checkEmpty(ctx context.Context, q *fop.Req, h heldPlace) error {
	good, divides := r.goodCopies(h), r.group.Quorum.Divides()
	if good == r.group.All() && !(divides && h.lease.Undecided(changelog.Entry)) {
		return nil
	}
	answers := replicas.Ask(good, func(i int) (bool, error) { return r.isEmpty(ctx, q, i, h.dir) })
	var empty set
	for i, a := range answers.Each {
		if a.Err == nil && a.Reply {
			empty |= changelog.Of(i)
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
	return &replicas.Unhealed{GFID: h.dir, Whole: true, Why: replicas.ErrDown}
}

// isEmpty reports whether child i's copy of a directory has no names.
func (r *replicate) isEmpty(ctx context.Context, q *fop.Req, i int, dir fop.GFID) (bool, error) {
	d, err := r.group.Children[i].Opendir(ctx, &fop.OpendirReq{Req: fop.Req{Caller: q.Caller}, GFID: dir})
	if err != nil {
		return false, err
	}
	defer d.Dir.Close()
	l, err := d.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: fop.Req{Caller: q.Caller}, Size: 1})
	return err == nil && len(l.Entries) == 0, err
}

// An unlinkTarget is the inode that loses a name.
//
// A copy may have missed names of a file in one directory. Then it has no other name of the file than the one that is
// removed in another. It is a good copy of the content, perhaps the only one, and would be lost although the file
// lives on. So it is excluded, and healed as a copy that missed the removal. The healer keeps what lives on under
// another name.
type unlinkTarget struct {
	excluded set // children that do not get the fop
	// notLast: the inode has other names on all children that get the fop. None may lose its last: a healer may be at
	// work.
	notLast bool
	// leftover: no quorum has the name. It is removed all the same, or the healer could bring it back.
	leftover bool
	// file is the inode, if it is no directory, and may have no other name. It has the name link on the children in
	// holders, whose other names of it were looked at.
	file    fop.GFID
	link    fop.Link
	holders set
	// staleIn is a directory in which a holder still has a name of the file, although this is its last right one.
	staleIn fop.GFID
}

// A staleNameHealing has a stale name of a file healed before the last right name goes, once for each fop.
//
// Afterwards the healer could not tell that this removal was acknowledged. It would keep the stale name while a brick
// is away (heal.blamesUnheard), and programs could not change that directory (TestRemovalOfFileWithStaleName).
type staleNameHealing struct{ asked bool }

// ask returns Unhealed the first time that a target has a stale name.
func (s *staleNameHealing) ask(ctx context.Context, target unlinkTarget) error {
	if s.asked || target.staleIn.IsZero() || xlator.IsAnswered(ctx) {
		return nil
	}
	s.asked = true
	return &replicas.Unhealed{GFID: target.staleIn, Whole: true, Optional: true, Why: replicas.ErrDown}
}

// findTarget finds out, before a name under the lease l is taken away, which inode that would take away where.
//
// A replica may have a name that the quorum lacks, left by an interrupted change. Its inode may be the only good copy
// of a file that has another name. So that replica is excluded.
func (r *replicate) findTarget(ctx context.Context, l *lease.Lease, parent fop.GFID, name string) (target unlinkTarget,
	err error) {
	g := r.group
	if g.Clean.Now() {
		return unlinkTarget{}, nil // all copies have the same names
	}
	asked := l.Good(changelog.Entry) & l.Members(g.View())
	answers := replicas.Ask(asked, func(i int) (*fop.LookupReply, error) {
		return g.Children[i].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: replicas.Internal}, Parent: parent,
			Name: name})
	})
	holders := map[fop.GFID]set{}
	var missing, lastName, otherNames set
	for i, a := range answers.Each {
		switch {
		case fop.IsGone(a.Err):
			missing |= changelog.Of(i)
			continue
		case a.Err != nil:
			continue
		case a.Reply.Iatt.Nlink > 1:
			otherNames |= changelog.Of(i)
		default:
			lastName |= changelog.Of(i)
		}
		holders[a.Reply.Iatt.GFID] |= changelog.Of(i)
	}
	if len(holders) == 0 {
		return unlinkTarget{}, nil // the bricks say why
	}
	right, err := r.reader.Majority(holders, missing)
	if err == syscall.ENOENT {
		return unlinkTarget{excluded: r.livesOn(ctx, holders, missing), leftover: true}, nil
	}
	if err != nil {
		return unlinkTarget{}, g.Disagreed(parent, name, holders)
	}
	target.excluded = answers.OK() &^ right
	inode := answers.Of(right.Lowest()).Iatt
	if !inode.IsDir() {
		target.file, target.link, target.holders = inode.GFID, fop.Link{Parent: parent, Name: name}, right
	}
	lastName, otherNames = lastName&right, otherNames&right
	switch {
	case inode.IsDir():
		return target, nil
	case lastName == 0:
		target.notLast = true
		return target, nil
	case otherNames == 0:
		return target, r.checkHeard(target, asked, answers.OK()|missing)
	}
	return r.spareLastNames(ctx, target, lastName, otherNames)
}

// checkHeard is called when no child has told of another name of the target. A child that has failed may know one. The
// last good copy could go, and that name would lead to old content (TestEachRequestOfChangeFails).
//
// So a quorum has to be heard. Unhealed: it was not, and a stale copy of the directory may have to stand in.
func (r *replicate) checkHeard(target unlinkTarget, asked, heard set) error {
	if heard != asked && !r.group.Quorum.Met(heard) {
		return &replicas.Unhealed{GFID: target.link.Parent, Whole: true, Why: replicas.ErrDown}
	}
	return nil
}

// spareLastNames is the end of findTarget if copies disagree about whether the file has other names. If one of these
// was acknowledged, the file lives on, and the children in lastName keep their copy.
func (r *replicate) spareLastNames(ctx context.Context, target unlinkTarget, lastName, otherNames set) (unlinkTarget,
	error) {
	g := r.group
	links, heard := r.linksOf(ctx, target.file, otherNames)
	other, found, unsure := r.acknowledgedName(ctx, target, links)
	if !found {
		target.staleIn = other.Parent
		return target, r.checkHeard(target, lastName|otherNames, lastName|heard)
	}
	if !g.Quorum.Met(otherNames) { // the excluded copies are needed, so they get the other name first
		return target, cmp.Or[error](unsure, &replicas.Unhealed{GFID: other.Parent, Whole: true, Why: replicas.ErrDown})
	}
	g.Log.Debug("a removed entry remains on one replica",
		"children", lastName, "gfid", target.file, "name", target.link,
		"other", other)
	return unlinkTarget{excluded: target.excluded | lastName, notLast: true}, nil
}

// acknowledgedName looks among links for another name of the target that may have been acknowledged: a good copy of its
// directory has it, and no quorum lacks it. unsure: a directory has to be healed before that is certain. If none is
// found, name is one of the stale names, or zero.
//
// Example: a rename over the name was cut short, and came to one brick of three. That brick may have the only good
// copy of the file under the name that is removed (tests/sim: arbiter, seed 1001338).
func (r *replicate) acknowledgedName(ctx context.Context, target unlinkTarget, links []fop.Link) (name fop.Link,
	found bool, unsure error) {
	for _, link := range links {
		if link == target.link {
			continue
		}
		lacking, good, err := r.reader.WithoutName(ctx, link, target.file)
		if _, can := errors.AsType[*replicas.Unhealed](err); can {
			unsure = err
		}
		switch {
		case lacking == 0:
			return link, true, unsure
		case lacking != good && !r.group.Quorum.Met(lacking): // good copies disagree (seed 86371)
			return link, true, &replicas.Unhealed{GFID: link.Parent, Whole: true, Why: replicas.ErrDown}
		}
		name = link
	}
	return name, false, unsure
}

// livesOn returns the children in holders if one of those in missing has the inode under another name.
func (r *replicate) livesOn(ctx context.Context, holders map[fop.GFID]set, missing set) set {
	for g, s := range holders {
		for i := range missing.Each {
			a, err := r.group.Children[i].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: replicas.Internal}, GFID: g})
			if err != nil && !fop.IsGone(err) || err == nil && a.Iatt.Nlink > 0 { // without a name it is open at most
				return s
			}
		}
	}
	return 0
}

// prepareRemoval prepares the removal of a file, which may come to some copies only. The others must still tell what is
// in the file then. It sets which children remove it last, or keep it. Unhealed: a directory has to be healed first.
func (t *transaction) prepareRemoval(ctx context.Context, target unlinkTarget) error {
	r := t.r
	if target.file.IsZero() {
		return nil
	}
	s, err := r.reader.SurveyFrozen(ctx, &fop.LookupReq{Req: fop.Req{Caller: replicas.Internal}, GFID: target.file})
	if err != nil {
		return nil // the bricks say why, if the removal fails, too
	}
	// The removal could come to the good copy alone. The stale one's old blame of it would then pass for a sign that it
	// never had the file, and healing would spread old content (rebalanced replica 3, seed 1000005028).
	if err := r.reader.CheckDecided(s); err != nil && !target.notLast {
		return err
	}
	if err := r.checkNamesOnStale(ctx, target, s); err != nil {
		return err
	}
	// Where each holder is needed, no order of them helps. Any one may go, and leave two copies that blame each other
	// (rebalanced replica 3, seed 1511). So blame of any child is shared then, else only of those that are away.
	needed, about := r.onlyKnowledge(s), r.group.All()&^s.Marks.Replied
	if target.holders&^needed == 0 {
		about = r.group.All()
	}
	t.deferred = cmp.Or(needed, r.shareBlame(ctx, target.file, &s.Marks, about))
	return nil
}

// checkNamesOnStale looks at the children that are stale in the directory, and keep their copy of the file. Healing
// could let the file live on there under an undecided name, after its good copies have gone. So such a name is decided
// first (TestUndecidedNameOnAStaleCopy).
func (r *replicate) checkNamesOnStale(ctx context.Context, target unlinkTarget, s *read.Survey) error {
	if target.notLast {
		return nil // no good copy goes
	}
	var linked set
	for i := range (s.Present &^ target.holders).Each {
		if s.Replies[i].Iatt.Nlink > 1 {
			linked |= changelog.Of(i)
		}
	}
	links, _ := r.linksOf(ctx, target.file, linked) // a child that fails is like one that is away: heal/tombstones.go
	if _, found, unsure := r.acknowledgedName(ctx, target, links); found {
		return unsure
	}
	return nil
}

// shareBlame notes on each copy of a file that a quorum shares its blame of the children in about
// (changelog.SharedByQuorum). If only some copies can note it, it returns these.
func (r *replicate) shareBlame(ctx context.Context, g fop.GFID, m *changelog.Matrix, about set) (noted set) {
	if r.group.Quorum.Divides() || about == 0 {
		return 0
	}
	noted = replicas.Ask(m.Replied, func(i int) (*fop.XattropReply, error) {
		q := &fop.XattropReq{Req: fop.Req{Caller: replicas.Internal}, GFID: g, Op: fop.XattropAdd32}
		for j := range about.Each {
			q.Deltas = append(q.Deltas, r.group.Blame(m.ToShare(i, j), changelog.Of(j))...)
		}
		if q.Deltas == nil {
			return nil, nil
		}
		return r.group.Children[i].Xattrop(ctx, q)
	}).OK()
	if noted == m.Replied {
		return 0
	}
	return noted
}

// onlyKnowledge returns the children without which no good copy of a file would be known. Such a child alone has all
// of the file, or alone knows that another copy is stale. Or it alone knows which of two copies is right that blame
// each other.
//
// If such a child did a removal, and the others did not, the file would live on, and nothing would tell what is in
// it. So it does it last.
func (r *replicate) onlyKnowledge(s *read.Survey) set {
	if s.Marks.Readable(changelog.Data)&r.group.Storing() == 0 || s.Marks.Readable(changelog.Metadata) == 0 {
		return 0
	}
	return neededFor(s, changelog.Data, r.group.Storing()) | neededFor(s, changelog.Metadata, r.group.All())
}

// neededFor is onlyKnowledge for one class, which the children in holders store.
func neededFor(s *read.Survey, k changelog.Class, holders set) (needed set) {
	good := s.Marks.Readable(k) & holders
	if good == 0 {
		return 0
	}
	for i := range s.Present.Each {
		without := s.Marks
		without.Replied &^= changelog.Of(i)
		if left := without.Readable(k) & holders; left == 0 || left&^good != 0 {
			needed |= changelog.Of(i)
		}
	}
	return needed
}
