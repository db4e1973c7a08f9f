package afr

import (
	"context"
	"math"
	"strings"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// changeInode changes the data or attributes of g under its lease.
//
// After EREMCHG, distribution repeats the change on another subvolume, which could duplicate an append. So a brick's
// failure is turned into EREMCHG only if nothing was sent.
func changeInode[R any](ctx context.Context, t *transaction, q *fop.Req, g fop.GFID, f lease.Footprint,
	send sender[R]) (R, error) {
	return underLease(ctx, t, q, g, f, func() (R, error) { return run(ctx, t, q, send) })
}

// underLease is changeInode for a caller that runs the transaction itself, in do.
func underLease[R any](ctx context.Context, t *transaction, q *fop.Req, g fop.GFID, f lease.Footprint,
	do func() (R, error)) (R, error) {
	reply, err := changeUnderLease(ctx, t, q, g, f, do)
	unsent, brickFailed := t.targets == 0, fop.MayHaveChanged(err)
	if unsent && brickFailed && t.r.isFenced(ctx, q, g) {
		err = syscall.EREMCHG
	}
	return reply, err
}

// isFenced reports whether a quorum has fenced g or lacks it.
//
// A removed inode remains on the bricks where it is open. If these are no quorum, no request gets far enough to be
// refused, and the caller would see ENOTCONN instead of the EREMCHG that tells it to look elsewhere.
func (r *replicaSet) isFenced(ctx context.Context, q *fop.Req, g fop.GFID) bool {
	if !r.group.Usable(r.group.View().Up) {
		return false
	}
	moved, gone := r.reader.AskFenced(ctx, q, g)
	return moved != 0 && r.group.Quorum.Met(moved|gone)
}

// changeUnderLease takes the lease, heals the inode if necessary, and calls do.
func changeUnderLease[R any](ctx context.Context, t *transaction, q *fop.Req, g fop.GFID, f lease.Footprint,
	do func() (R, error)) (R, error) {
	var none R
	r := t.r
	in := r.leases.Get(g)
	defer r.leases.Put(in)
	for tries := 0; ; tries++ {
		l, err := r.leases.Begin(ctx, q, in, t.class, f)
		if err == nil {
			var held []heldPlace
			if err = r.reader.CheckLease(l, t.class); err == nil && q.AllQuorums {
				err = r.checkAllQuorums(l, t.class)
			}
			if err == nil && tries == 0 && r.mustReconcile(ctx, l) {
				r.leases.End(l, f)
				r.reader.Healed(ctx, &members.Unhealed{GFID: g, Whole: true, Why: members.ErrDown}, 0)
				continue
			}
			if err == nil && q.IfLastWriter {
				err = r.checkWriter(ctx, l, t.class, q.CheckWriter)
			}
			if err == nil {
				held, err = r.holdOnce(ctx, q, t.frozen)
			}
			if err == nil {
				defer r.leases.End(l, f)
				defer r.letGo(held)
				t.leases = []*lease.Lease{l}
				reply, err := do()
				if err == nil {
					r.allowWriteBack(l, q, left(reply))
				}
				return reply, err
			}
			r.leases.End(l, f)
		}
		if !r.reader.Healed(ctx, err, tries) {
			return none, err
		}
	}
}

// checkWriter checks the stamp of a copy that is good for class. Without one, it lets the caller decide.
func (r *replicaSet) checkWriter(ctx context.Context, l *lease.Lease, class changes.Class,
	check func(fop.WriterStamp) error) (err error) {
	for i := range (l.Good(class) & l.Members(r.group.View()) & r.group.Storing()).Each {
		var stat *fop.StatReply
		own := fop.Req{Caller: members.Internal, Session: l.Session(i)}
		if stat, err = r.group.Children[i].Stat(ctx, &fop.StatReq{Req: own, GFID: l.GFID()}); err == nil {
			return check(stat.Iatt.Writer)
		}
	}
	return err
}

// mustReconcile reports whether an interrupted change has left good copies with different metadata, in a set whose
// bricks may serve alone. One of them could then accept a request that the other refuses, and overrule it. If healing
// fails the request goes ahead, so this is checked only once for each lease.
func (r *replicaSet) mustReconcile(ctx context.Context, l *lease.Lease) bool {
	return r.group.Quorum.Divides() && l.Undecided(changes.Metadata) && l.Good(changes.Metadata) == r.group.All() &&
		!xlator.IsAnswered(ctx) && !l.Compared.Swap(true) && !r.agreeOnAttributes(ctx, l)
}

// checkAllQuorums returns fop.ErrDegraded if too few good copies take part in l for a change with fop.Req.AllQuorums.
// If the missing bricks are online, the error asks for a heal.
func (r *replicaSet) checkAllQuorums(l *lease.Lease, class changes.Class) error {
	switch v := r.group.View(); {
	case !r.group.Quorum.Divides() || r.group.Quorum.InAllQuorums(l.Good(class)&l.Members(v)):
		return nil
	case r.group.Quorum.InAllQuorums(v.Up):
		return &members.Unhealed{GFID: l.GFID(), Whole: true, Why: fop.ErrDegraded}
	}
	return fop.ErrDegraded
}

// allowWriteBack sets fop.IattWriteDelegated in a reply's attributes if the lease carries a write delegation, and
// clears it otherwise.
func (r *replicaSet) allowWriteBack(l *lease.Lease, q *fop.Req, a *fop.Iatt) {
	if a == nil {
		return
	}
	if a.Flags &^= fop.IattWriteDelegated; a.Known() && r.leases.MayBuffer(l, q.WantsDelegation()) {
		a.Flags |= fop.IattWriteDelegated
	}
}

// left returns the post-operation attributes in a reply, or nil.
func left(reply any) *fop.Iatt {
	switch r := reply.(type) {
	case *fop.InodeReply:
		return &r.Post
	case *fop.WritevReply:
		return &r.Post
	}
	return nil
}

// changeAttrs performs the metadata fop f with request q.
func changeAttrs[Q, R any, P request[Q]](ctx context.Context, r *replicate, q P, g fop.GFID,
	f func(xlator.Xlator, context.Context, *Q) (R, error)) (R, error) {
	t := &transaction{r: r.replicaSet, class: changes.Metadata}
	return changeInode(ctx, t, q.Header(), g, lease.Attributes(), sending(t, q, f, nil))
}

func (r *replicate) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return changeAttrs(ctx, r, q, q.GFID, xlator.Xlator.Setattr)
}

func (r *replicate) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	for _, x := range q.Xattrs {
		if strings.HasPrefix(x.Name, changelog.KeyPrefix) && !q.Internal {
			return nil, syscall.EPERM
		}
		if strings.HasPrefix(x.Name, splitBrainPrefix) {
			return r.splitBrainSet(ctx, q, x)
		}
	}
	t := &transaction{r: r.replicaSet, class: changes.Metadata, frozen: placesOf(q.Frozen), needsAll: !q.Internal}
	send := sending(t, q, xlator.Xlator.Setxattr, func(_ int, q *fop.SetxattrReq) { q.Frozen = nil })
	if q.Flags != 0 {
		send = overruling(t, send, sending(t, q, xlator.Xlator.Setxattr, func(_ int, q *fop.SetxattrReq) {
			q.Frozen, q.Flags = nil, 0
		}))
	}
	if !q.Internal {
		send = withinLimits(t, send, r.undoSetxattr(q), syscall.E2BIG, syscall.ERANGE, syscall.EOPNOTSUPP)
	}
	return changeInode(ctx, t, &q.Req, q.GFID, lease.Attributes(), send)
}

// overruling wraps send for a change that a brick may refuse because an xattr exists or is missing. force is its
// unconditional form.
//
// Good copies can differ if a client died while changing the xattr. Where one brick is a quorum the change would
// succeed, and the refusing brick would be blamed for no fault of its own. That becomes a split-brain if it then serves
// alone, so we force the change on it.
func overruling(t *transaction, send, force sender[*fop.InodeReply]) sender[*fop.InodeReply] {
	return func(ctx context.Context, to set, header func(i int) fop.Req) members.Answers[*fop.InodeReply] {
		answers := send(ctx, to, header)
		errs, quorum := answers.Errs(), t.r.group.Quorum
		refusing := (failedWith(errs, syscall.EEXIST) | failedWith(errs, syscall.ENODATA)) & t.good
		if refusing != 0 && quorum.Divides() && quorum.Met(answers.OK()&t.good) {
			for i, a := range force(ctx, refusing, header).Each {
				answers.Set(i, a)
			}
		}
		return answers
	}
}

func (r *replicate) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	for _, n := range q.Names {
		if strings.HasPrefix(n, changelog.KeyPrefix) && !q.Internal {
			return nil, syscall.EPERM
		}
	}
	t := &transaction{r: r.replicaSet, class: changes.Metadata}
	send := sending(t, q, xlator.Xlator.Removexattr, nil)
	if len(q.Names) == 1 { // as from applications; a copy without the xattr needs only the new ctime
		send = overruling(t, send, sending(t, q, xlator.Xlator.Removexattr, func(_ int, q *fop.RemovexattrReq) {
			q.Names = nil
		}))
	}
	return changeInode(ctx, t, &q.Req, q.GFID, lease.Attributes(), send)
}

// Xattrop changes counters of the translators above on all copies.
func (r *replicate) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	return changeAttrs(ctx, r, q, q.GFID, xlator.Xlator.Xattrop)
}

// Truncate excludes all other changes to the file's data while it runs.
func (r *replicate) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	t := &transaction{r: r.replicaSet, class: changes.Data, dataOnly: true, span: fop.From(int64(q.Size))}
	return changeInode(ctx, t, &q.Req, q.GFID, lease.Range(0, math.MaxInt64),
		withinLimits(t, sending(t, q, xlator.Xlator.Truncate, nil), r.undoGrowth, syscall.EFBIG))
}
