package afr

import (
	"context"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// errTooFew means that too few of the bricks that fit the plan for a reused GFID have a good copy of the directory.
var errTooFew = fmt.Errorf("too few bricks can create the name: %w", members.ErrDown)

// A newEntry is the creation of a name, for a new inode or an existing one.
type newEntry struct {
	r     *namespace
	t     *transaction
	req   *fop.Req
	at    heldPlace
	gfid  fop.GFID
	made  fop.FileType  // of the new inode
	mknod *fop.MknodReq // nil for the other fops

	plan *reuse // nil if the GFID is new
	// wrong are the replicas on which the new inode inherits stale attributes.
	wrong set
}

// makeEntry performs Mkdir, Mknod or Symlink, given as f. mark completes each brick's copy of the request with the
// counters that the new inode starts with.
func makeEntry[Q any, P request[Q]](ctx context.Context, r *namespace, q P, p place, g fop.GFID, made fop.FileType,
	plan *reuse, f func(xlator.Xlator, context.Context, *Q) (*fop.EntryReply, error), mark func(q P,
		marks []fop.Xattr)) (*fop.EntryReply, error) {
	held, err := r.holdNew(ctx, q.Header(), p)
	if err != nil {
		return nil, err
	}
	defer r.letGo(held)
	n := newEntry{r: r, t: r.changeNames(held[0]), req: q.Header(), at: held[0], gfid: g, made: made, plan: plan}
	n.mknod, _ = any(q).(*fop.MknodReq)
	if link, ok := any(q).(*fop.SymlinkReq); ok {
		n.t.needsAll = len(link.Target) > safeTarget
	}
	if n.withContent() && !n.req.ByProgram() {
		unlock, err := r.lockAgainstHealers(ctx, n.mknod)
		if err != nil {
			return nil, err
		}
		defer unlock()
	}
	if err := n.prepare(ctx); err != nil {
		return nil, err
	}
	whole := r.beginWhole(n.mknod, n.at.lease)
	defer whole.end()
	share := r.contentShares(n.mknod)
	send := sending(n.t, q, f, func(i int, q P) {
		mark(q, r.group.Blame(n.missed(), n.t.absent()))
		if mknod, ok := any(q).(*fop.MknodReq); ok {
			whole.request(mknod)
			share(i, mknod)
		}
	})
	create := func(ctx context.Context, to set, header func(i int) fop.Req) members.Answers[*fop.EntryReply] {
		answers := send(ctx, to, header)
		for i := range answers.OK().Each {
			whole.created(i, answers.Of(i))
		}
		return answers
	}
	reply, err := run(ctx, n.t, n.req, withinLimits(n.t, create, n.undoName, syscall.ENAMETOOLONG, syscall.EMLINK))
	if err != nil {
		return nil, n.undo(ctx, err)
	}
	blamed := n.blameMissed(ctx)
	whole.adopt(blamed, n.wrong)
	if err := n.syncContent(ctx); err != nil {
		return nil, err
	}
	r.allowWriteBack(n.at.lease, n.req, &reply.PostDir)
	return reply, nil
}

// withContent reports whether the fop creates a file with its content.
func (n *newEntry) withContent() bool { return n.mknod != nil && n.mknod.Copy != nil }

// prepare tells the transaction which replicas take part.
func (n *newEntry) prepare(ctx context.Context) error {
	r, t := n.r, n.t
	if n.wrong = r.inheritWrongly(ctx, n.at); n.plan == nil {
		return nil
	}
	t.excluded, t.reuses = n.plan.others, true
	if t.excluded != 0 && !r.group.Usable(r.goodCopies(n.at)&^t.excluded) {
		return &members.Unhealed{GFID: n.at.dir, Whole: true, Why: errTooFew}
	}
	return nil
}

// missed returns the inode's blame for a replica that misses the creation.
func (n *newEntry) missed() changes.Counters {
	switch {
	case n.plan != nil && n.plan.existing:
		return changes.Counters{}
	case n.plan != nil && n.made == fop.TypeLink: // it may have another generation
		return changes.One(changes.Metadata)
	}
	return missedByNew(n.made)
}

// undo removes what is left of a fop that failed with err. It returns the error for the caller.
func (n *newEntry) undo(ctx context.Context, err error) error {
	t := n.t
	left := n.r.undoNew(ctx, t, n.at, n.made) | t.doubtful
	if n.made == fop.TypeDir { // distribution can safely repeat a mkdir
		return err
	}
	if t.vetoed && left == 0 && !fop.IsMoved(err) && !n.nameExists(ctx) {
		return &conflict{err}
	}
	return t.afterUndo(ctx, err, left)
}

// nameExists tells the two meanings of a brick's EEXIST apart: the name may exist, or the GFID.
func (n *newEntry) nameExists(ctx context.Context) bool {
	return members.AskFop(ctx, n.r.group.Group, n.t.good, xlator.Xlator.Lookup, func(int) *fop.LookupReq {
		return &fop.LookupReq{Req: fop.Req{Caller: members.Internal}, Parent: n.at.dir, Name: n.at.names[0]}
	}).OK() != 0
}

// blameMissed blames the replicas whose copy is missing or wrong after a successful creation. It returns those that a
// quorum now blames for lacking it.
func (n *newEntry) blameMissed(ctx context.Context) (blamed set) {
	r, t := n.r, n.t
	// The counters that an inode starts with recall no client, and one may remember the previous generation's.
	missed := t.failed()
	if blamed = t.absent(); n.plan != nil {
		missed |= blamed
	}
	if r.leases.BlameNew(ctx, n.at.lease, n.gfid, n.missed(), missed, t.done) {
		blamed |= missed
	}
	if n.req.ByProgram() { // internal requests may find existing inodes, with any mode
		n.wrong |= t.inheritedOtherwise(n.wrong)
	}
	r.blameInherited(ctx, t, n.gfid, n.wrong)
	return blamed
}

// undoNew removes a name that was created on less than a quorum, and returns the replicas that may still have it.
// Otherwise they would disagree until healed. With two of three disks full, for example, the next creation would get
// EEXIST from the third brick, or leave two inodes under the name and cause EIO.
func (r *namespace) undoNew(ctx context.Context, t *transaction, h heldPlace, made fop.FileType) (left set) {
	return notRemoved(members.Ask(t.done, func(i int) (*fop.RemoveReply, error) {
		return r.removeNew(ctx, i, h, made)
	}))
}

// removeNew removes a name that was just created from replica i.
func (r *namespace) removeNew(ctx context.Context, i int, h heldPlace, made fop.FileType) (*fop.RemoveReply, error) {
	req := h.undoing(i)
	if made == fop.TypeDir {
		q := &fop.RmdirReq{Req: req, Parent: h.dir, Name: h.names[0]}
		return r.group.Children[i].Rmdir(context.WithoutCancel(ctx), q)
	}
	q := &fop.UnlinkReq{Req: req, Parent: h.dir, Name: h.names[0]}
	return r.group.Children[i].Unlink(context.WithoutCancel(ctx), q)
}

// undoing returns the header for removing a new name from replica i without changing the directory's times.
func (h heldPlace) undoing(i int) fop.Req {
	return fop.Req{Caller: &fop.Caller{Role: fop.Translator, Time: fop.Unnoticed}, Session: h.lease.Session(i)}
}
