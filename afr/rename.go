package afr

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/lease"
	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Rename holds both names and, if a directory is replaced, all names in that one. Which directory that is, is known
// for sure only under the lease: so it is found out, held, and looked at again.
func (r *replicate) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	if err := checkAllowed(q.NewName); err != nil {
		return nil, err
	}
	var replaced fop.GFID // the directory that is replaced, as far as known
	var once staleNameHealing
	for tries := 0; ; {
		reply, found, err := r.renameOver(ctx, q, replaced, &once)
		if err != nil && r.reader.Healed(ctx, err, tries) {
			tries++
			continue
		}
		if found == replaced {
			return reply, err
		}
		replaced = found
	}
}

// renameOver renames while holding the names in directory replaced. found is the directory that would be replaced; if
// it is another one, nothing was done.
func (r *replicate) renameOver(ctx context.Context, q *fop.RenameReq, replaced fop.GFID,
	once *staleNameHealing) (reply *fop.RenameReply, found fop.GFID, err error) {
	places := []place{{q.OldParent, []string{q.OldName}}, {q.NewParent, []string{q.NewName}}}
	if q.OldParent == q.NewParent {
		places = []place{{q.OldParent, slices.Compact([]string{q.OldName, q.NewName})}}
	}
	parents := len(places)
	if !replaced.IsZero() && replaced != q.OldParent && replaced != q.NewParent {
		places = append(places, place{dir: replaced})
	}
	held, err := r.holdForNewName(ctx, &q.Req, places...)
	if err != nil {
		return nil, replaced, err
	}
	defer r.letGo(held)
	from, to := held[0], held[parents-1]
	if found, err = r.findReplaced(ctx, q, to); err != nil {
		return nil, replaced, err
	}
	if found != replaced {
		return nil, found, nil
	}
	if err := r.checkAncestors(ctx, q, from, to); err != nil {
		return nil, found, err
	}
	t := r.changeNames(held[:parents]...)
	t.removesNames = true
	if len(held) > parents {
		if err := r.checkReplaced(ctx, q, from, held[parents]); err != nil {
			return nil, found, err
		}
		t.prepareRmdir(ctx, held[parents])
	}
	if q.Flags == 0 {
		if !from.lease.Alike(r.group) || !to.lease.Alike(r.group) {
			var blind set
			if t.noops, blind, err = r.compareNames(ctx, q, from, to); err != nil {
				return nil, found, err
			}
			t.excluded |= blind
		}
		target, err := r.findTarget(ctx, to.lease, q.NewParent, q.NewName)
		if err = cmp.Or(err, once.ask(ctx, target)); err != nil {
			return nil, found, err
		}
		t.excluded |= target.excluded &^ t.noops
		if err := t.prepareRemoval(ctx, target); err != nil {
			return nil, found, err
		}
		if t.deferred != 0 && r.lackOldName(ctx, q, t.deferred) {
			t.deferred = 0
		}
	}
	reply, err = run(ctx, t, &q.Req, sending(r, q, xlator.Xlator.Rename, nil))
	if err == nil {
		r.allowEarly(from.lease, &q.Req, &reply.PostOldDir)
		r.allowEarly(to.lease, &q.Req, &reply.PostNewDir)
	}
	r.afterRemoval(err)
	return reply, found, err
}

// lackOldName reports whether all children in s say that the old name of a rename does not exist. A deferred child is
// not asked once another has failed, and its ENOENT would be missing for a majority (arbiter, seed 23177). Without the
// old name it replaces nothing, so it need not be deferred.
func (r *replicate) lackOldName(ctx context.Context, q *fop.RenameReq, s set) bool {
	for _, a := range replicas.Ask(s, func(i int) (*fop.LookupReply, error) {
		return r.group.Children[i].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: replicas.Internal},
			Parent: q.OldParent, Name: q.OldName})
	}).Each {
		if fop.Errno(a.Err) != syscall.ENOENT {
			return false
		}
	}
	return true
}

// lookupLeased returns what a name leads to, zero if it does not exist. l is the lease on the name, so that any good
// copy tells.
func (r *replicate) lookupLeased(ctx context.Context, q *fop.Req, l *lease.Lease, parent fop.GFID,
	name string) (fop.Iatt, error) {
	good := l.Good(changelog.Entry) & l.Members(r.group.View())
	err := error(replicas.ErrDown)
	for good != 0 {
		i := r.group.Prefer(parent, good)
		var found *fop.LookupReply
		found, err = r.group.Children[i].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: parent,
			Name: name})
		switch {
		case err == nil:
			return found.Iatt, nil
		case fop.Errno(err) == syscall.ENOENT:
			r.leases.LookedInVain(parent, r.group.View())
			return fop.Iatt{}, nil
		case !replicas.TryAnother(err):
			return fop.Iatt{}, err
		}
		good &^= changelog.Of(i)
	}
	return fop.Iatt{}, err
}

// findReplaced returns the GFID of the directory that the rename would replace. Copies may differ after a change that
// was cut short: then the name is there if a quorum has it, as for a lookup.
func (r *replicate) findReplaced(ctx context.Context, q *fop.RenameReq, to heldPlace) (dir fop.GFID, err error) {
	if q.Flags != 0 || slices.Contains(to.lacking, q.NewName) {
		return fop.GFID{}, nil // nothing is replaced
	}
	var found fop.Iatt
	if to.lease.Alike(r.group) {
		found, err = r.lookupLeased(ctx, &q.Req, to.lease, q.NewParent, q.NewName)
	} else {
		s, e := r.reader.SurveyFrozen(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: q.NewParent,
			Name: q.NewName})
		if e == nil {
			found = *s.Iatt
		} else if fop.Errno(e) != syscall.ENOENT {
			err = e
		}
	}
	if err != nil {
		return fop.GFID{}, err
	}
	if !found.IsDir() {
		r.openAll(ctx, found.GFID)
		return fop.GFID{}, nil
	}
	return found.GFID, nil
}

// checkReplaced refuses, before any brick does it, that a directory takes the place of another that is not empty.
func (r *replicate) checkReplaced(ctx context.Context, q *fop.RenameReq, from, replaced heldPlace) error {
	notEmpty := r.checkEmpty(ctx, &q.Req, replaced)
	if fop.Errno(notEmpty) != syscall.ENOTEMPTY {
		return notEmpty
	}
	source, err := r.lookupLeased(ctx, &q.Req, from.lease, q.OldParent, q.OldName)
	switch {
	case err != nil:
		return err
	case source.IsDir() && source.GFID != replaced.dir:
		return notEmpty
	}
	return nil // every brick does the same, whatever it knows of the directory
}

// compareNames looks at both names of a rename on all children that may take part. Copies may differ after a change
// that was cut short. noops are the children on which both names are of one file, so that the rename changes nothing
// there. blind are those that cannot say what they have, and so must not do it. EIO: the old name leads to different
// inodes, which must not get the same new name.
//
// A name that no quorum has is not renamed. That would fail, but replace the new name's file on some copies, and
// healing could go by these (arbiter, seed 17019961).
func (r *replicate) compareNames(ctx context.Context, q *fop.RenameReq, from, to heldPlace) (noops, blind set,
	err error) {
	v := r.group.View()
	members := from.lease.Members(v) & to.lease.Members(v)
	look := func(parent fop.GFID, name string) replicas.Answers[*fop.LookupReply] {
		return replicas.Ask(members, func(i int) (*fop.LookupReply, error) {
			return r.group.Children[i].Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: parent,
				Name: name})
		})
	}
	sources, targets := look(q.OldParent, q.OldName), look(q.NewParent, q.NewName)
	holders := map[fop.GFID]set{} // good copies, by what the old name leads to
	var missing set               // good copies without it
	for k, i := range sources.Children {
		old, target := sources.Results[k], targets.Results[k]
		if replicas.MayHaveChanged(old.Err) || replicas.MayHaveChanged(target.Err) {
			blind |= changelog.Of(i)
		}
		if fop.IsGone(old.Err) {
			missing |= changelog.Of(i) & from.lease.Good(changelog.Entry)
		}
		if old.Err != nil {
			continue
		}
		g := old.Reply.Iatt.GFID
		if from.lease.Good(changelog.Entry).Has(i) {
			holders[g] |= changelog.Of(i)
		}
		if target.Err == nil && target.Reply.Iatt.GFID == g {
			noops |= changelog.Of(i)
		}
	}
	if len(holders) > 1 {
		return 0, 0, r.group.Disagreed(q.OldParent, q.OldName, holders)
	}
	for _, with := range holders {
		switch {
		case missing == 0 || r.group.Quorum.Met(with):
		case r.group.Quorum.Met(missing):
			return 0, 0, syscall.ENOENT
		default:
			return 0, 0, &replicas.Unhealed{GFID: q.OldParent, Whole: true, Why: replicas.ErrDown}
		}
	}
	return noops, blind, nil
}

// checkAncestors returns Unhealed if too many replicas would refuse to move a directory below itself, since they have
// missed another move. The rename would fail, and be done on the others (TestMoveBelowFormerChild).
func (r *replicate) checkAncestors(ctx context.Context, q *fop.RenameReq, from, to heldPlace) error {
	if from.dir == to.dir || r.group.Clean.Now() || xlator.IsAnswered(ctx) {
		return nil
	}
	good := r.goodCopies(from) & r.goodCopies(to)
	err := r.checkMove(ctx, &q.Req, good, from, to.dir)
	if err == nil && q.Flags == fop.RenameExchange {
		err = r.checkMove(ctx, &q.Req, good, to, from.dir)
	}
	return err
}

// checkMove is checkAncestors for the name in from, which goes into directory to on the replicas in good.
func (r *replicate) checkMove(ctx context.Context, q *fop.Req, good set, from heldPlace, to fop.GFID) error {
	moved, err := r.lookupLeased(ctx, q, from.lease, from.dir, from.names[0])
	if err != nil || !moved.IsDir() {
		return nil // the bricks say why, if the rename fails
	}
	above := replicas.Ask(good, func(i int) ([]fop.GFID, error) { return r.ancestorsOn(ctx, i, to), nil })
	var refusing set
	for i, a := range above.Each {
		if slices.Contains(a.Reply, moved.GFID) {
			refusing |= changelog.Of(i)
		}
	}
	if refusing == 0 || refusing == good || r.group.Quorum.Met(good&^refusing) {
		return nil
	}
	// Where the two ways up part, a refusing replica has a name that the other one has not.
	wrong, right := above.Of(refusing.Lowest()), above.Of((good &^ refusing).Lowest())
	for k, g := range wrong {
		if k == len(right) || g != right[k] {
			return &replicas.Unhealed{GFID: g, Whole: true, Why: replicas.ErrDown}
		}
	}
	return nil
}

// deepest bounds the way up from a directory, in case that a brick's links form a circle.
const deepest = 4096

// ancestorsOn returns a directory and those above it on child i, as far as that child tells.
func (r *replicate) ancestorsOn(ctx context.Context, i int, dir fop.GFID) []fop.GFID {
	way := []fop.GFID{dir}
	for dir != fop.RootGFID && len(way) < deepest {
		links := xlator.LinksOn(ctx, r.group.Children[i], replicas.Internal, dir)
		if len(links) == 0 {
			break
		}
		dir = links[0].Parent
		way = append(way, dir)
	}
	return way
}
