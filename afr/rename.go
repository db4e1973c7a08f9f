package afr

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Rename leases both names, and any directory that it replaces. That directory is known for certain only under the
// lease, so we look it up, lease it too, and check again.
func (r *namespace) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	if err := checkAllowed(q.NewName); err != nil {
		return nil, err
	}
	var replaced fop.GFID // the directory that is replaced, as far as known
	for tries := 0; ; {
		reply, found, err := r.renameOver(ctx, q, replaced)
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

// renameOver renames while also leasing the directory replaced. If the target turns out to be a different one, it does
// nothing and returns that as found.
func (r *namespace) renameOver(ctx context.Context, q *fop.RenameReq,
	replaced fop.GFID) (reply *fop.RenameReply, found fop.GFID, err error) {
	places := []place{{q.OldParent, []string{q.OldName}}, {q.NewParent, []string{q.NewName}}}
	if q.OldParent == q.NewParent {
		places = []place{{q.OldParent, slices.Compact([]string{q.OldName, q.NewName})}}
	}
	parents := len(places)
	if !replaced.IsZero() && replaced != q.OldParent && replaced != q.NewParent {
		places = append(places, place{dir: replaced})
	}
	held, file, err := r.holdToDelete(ctx, &q.Req, q.IfUnchanged, places...)
	if err != nil {
		return nil, replaced, err
	}
	defer r.letGo(file)
	defer r.letGo(held)
	from, to := held[0], held[parents-1]
	if err := r.checkKnowsMarks(&q.Req, from, to); err != nil {
		return nil, replaced, err
	}
	if err := r.checkStillNamed(ctx, &q.Req, q.IfUnchanged, to); err != nil {
		return nil, replaced, err
	}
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
	if len(held) > parents {
		if err := r.checkReplaced(ctx, q, from, held[parents]); err != nil {
			return nil, found, err
		}
		t.removes(held[parents])
	} else if q.Flags == 0 {
		target, err := r.planRemoval(ctx, to.lease, fop.Link{Parent: q.NewParent, Name: q.NewName})
		if err != nil {
			return nil, found, err
		}
		target.applyTo(t)
	}
	send := recorded(t, sending(t, q, xlator.Xlator.Rename, nil), noAttributes[fop.RenameReply])
	reply, err = run(ctx, t, &q.Req, send)
	if err == nil {
		r.allowWriteBack(from.lease, &q.Req, &reply.PostOldDir)
		r.allowWriteBack(to.lease, &q.Req, &reply.PostNewDir)
	}
	r.afterRemoval(err)
	return reply, found, err
}

// lookupLeased returns the attributes for a name, or zero if it does not exist. l locks the name, so any good copy can
// answer.
func (r *replicaSet) lookupLeased(ctx context.Context, q *fop.Req, l *lease.Lease, parent fop.GFID,
	name string) (fop.Iatt, error) {
	good := l.Good(changes.Entry) & l.Members(r.group.View())
	err := error(members.ErrDown)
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
		case !members.TryAnother(err):
			return fop.Iatt{}, err
		}
		good &^= quorum.Of(i)
	}
	return fop.Iatt{}, err
}

// findReplaced returns the directory that the rename would replace, if any. If the copies differ, the name exists if a
// quorum has it, as for a lookup.
func (r *namespace) findReplaced(ctx context.Context, q *fop.RenameReq, to heldPlace) (dir fop.GFID, err error) {
	if q.Flags != 0 || slices.Contains(to.lacking, q.NewName) {
		return fop.GFID{}, nil // nothing is replaced
	}
	if q.NotDir && r.single.count.Load() == 0 && to.lease.Identical(r.group.View()) {
		return fop.GFID{}, nil // a file replaces no directory, and there is nothing to open
	}
	var found fop.Iatt
	if to.lease.Identical(r.group.View()) {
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

// checkReplaced returns ENOTEMPTY, before any brick is changed, if a directory would replace a non-empty one.
func (r *namespace) checkReplaced(ctx context.Context, q *fop.RenameReq, from, replaced heldPlace) error {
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
