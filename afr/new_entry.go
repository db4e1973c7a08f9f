package afr

import (
	"context"
	"fmt"
	"slices"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// errTooFewToLink: too few replicas have both the inode that mknod links and a good copy of the directory.
var errTooFewToLink = fmt.Errorf("too few bricks can link the inode: %w", replicas.ErrDown)

// errTooFewToMake: too few replicas have both a good copy of the directory and no earlier inode with mknod's GFID.
var errTooFewToMake = fmt.Errorf("too few bricks can recreate the inode: %w", replicas.ErrDown)

// A newEntry is the making of a name, with its inode or for one that is there.
type newEntry struct {
	r     *replicate
	t     *transaction
	req   *fop.Req
	at    heldPlace
	gfid  fop.GFID
	made  fop.FileType  // of the new inode
	mknod *fop.MknodReq // nil for the other fops

	before earlier
	// wrong are the replicas whose copy of the directory gives a new inode other attributes than it should have.
	wrong set
}

// makeEntry is Mkdir, Mknod and Symlink: fop f with request q. made is the type of the new inode. mark, if
// there is one, puts into a child's request what is to be stored on the inode.
func makeEntry[Q any, P request[Q]](ctx context.Context, r *replicate, q P, p place, g fop.GFID, made fop.FileType,
	f func(xlator.Xlator, context.Context, *Q) (*fop.EntryReply, error), mark func(q P,
		marks []fop.Xattr)) (*fop.EntryReply, error) {
	if err := checkAllowed(p.names...); err != nil {
		return nil, err
	}
	held, err := r.hold(ctx, q.Header(), p)
	if err != nil {
		return nil, err
	}
	defer r.letGo(held)
	if err := r.checkNameFree(ctx, q.Header(), held[0]); err != nil {
		return nil, err
	}
	n := newEntry{r: r, t: r.changeNames(held[0]), req: q.Header(), at: held[0], gfid: g, made: made}
	n.mknod, _ = any(q).(*fop.MknodReq)
	if n.mknod != nil {
		unlock, err := r.lockEarlierInode(ctx, n.mknod)
		if err != nil {
			return nil, err
		}
		defer unlock()
	}
	if mark != nil {
		n.before = r.earlierInode(ctx, g, n.mknod)
	}
	if err := n.prepare(ctx); err != nil {
		return nil, err
	}
	whole := r.beginWhole(n.mknod, n.at.lease)
	defer whole.end()
	send := sending(r, q, f, func(i int, q P) {
		if mark != nil {
			mark(q, n.firstMarks(i))
		}
		if mknod, ok := any(q).(*fop.MknodReq); ok {
			whole.request(mknod)
		}
	})
	create := func(ctx context.Context, to set, header func(i int) fop.Req) replicas.Answers[*fop.EntryReply] {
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
	n.t.tied = n.t.tied || n.before.wentBefore(reply)
	blamed := n.blameMissed(ctx)
	whole.adopt(blamed, n.wrong)
	if err := n.syncMigrated(ctx); err != nil {
		return nil, err
	}
	r.allowEarly(n.at.lease, n.req, &reply.PostDir)
	return reply, nil
}

// withContent reports whether the fop makes a file together with its content.
func (n *newEntry) withContent() bool { return n.mknod != nil && n.mknod.Copy != nil }

// prepare tells the transaction how to judge the answers, and which replicas take no part. After an error no name
// was made.
func (n *newEntry) prepare(ctx context.Context) error {
	r, t := n.r, n.t
	n.wrong = r.inheritWrongly(ctx, n.at)
	if err := n.checkEarlier(); err != nil {
		return err
	}
	// A mover's new inode, be it a small file, a symlink or a FIFO, must not give way to a linkto file on one brick.
	isNode := n.made != fop.TypeReg && n.made != fop.TypeDir
	mayBeVetoed := (n.withContent() || isNode) && !n.req.ByProgram() && r.group.Quorum.Divides()
	if mayBeVetoed {
		t.vetoing = r.group.All() &^ n.before.holding
	}
	if n.mknod != nil || mayBeVetoed {
		t.makes, t.made = n.made, n.gfid
	}
	// A data brick that is blamed for an earlier inode would make a quorum with the arbiter. No good copy would store
	// data then. So it takes no part, also if it only may have one (rebalanced arbiter, seeds 37578, 100012936).
	if r.group.Arbiter >= 0 && n.made == fop.TypeReg && n.before.anew {
		t.excluded = n.before.differing & r.group.Storing()
	}
	if n.made == fop.TypeReg && r.group.Quorum.N > 2 { // only a third brick without a copy gives such blame a quorum
		t.excluded |= n.before.blamingNewCopies()
	}
	if t.excluded != 0 && !r.group.Quorum.Met(r.goodCopies(n.at)&^t.excluded) {
		return n.unhealed(errTooFewToMake)
	}
	// An earlier inode may blame other replicas. If mknod came to one of these only, the two would be in split-brain.
	// So it blames itself first (rebalanced replica 3, seed 1000000726).
	for i := range n.before.holding.Each {
		r.leases.BlameNew(ctx, n.at.lease, n.gfid, missedByNew(n.made), changelog.Of(i), changelog.Of(i))
	}
	return nil
}

// checkEarlier returns an error if an earlier inode with the GFID keeps the replicas from making the name alike.
func (n *newEntry) checkEarlier() error {
	before := &n.before
	switch {
	// The replicas that have the directory refuse. The others would be a quorum, and give it a second name (rebalanced
	// replica 2, seed 634). So it is with a file's content: healing would replace it by the earlier inode's (11533).
	case (before.missed || before.equals) && (n.made == fop.TypeDir || n.withContent()):
		return syscall.EEXIST
	// Most replicas would refuse, unless the earlier inode is just being removed. Then one that keeps it would go
	// unblamed, as if it had only missed a link, and serve it for the file (rebalanced replica 3, seed 755).
	case before.linked && n.withContent():
		return syscall.EEXIST
	// A replica that lacks a linked inode does not count (outvoted), nor does one that is stale in the directory.
	case before.linked && !before.missed && !n.r.group.Quorum.Met(before.marks.Replied&n.r.goodCopies(n.at)):
		return n.unhealed(errTooFewToLink)
	}
	return nil
}

// unhealed is the error of a name that cannot be made until its directory is healed.
func (n *newEntry) unhealed(why error) error {
	return &replicas.Unhealed{GFID: n.at.dir, Whole: true, Why: why}
}

// firstMarks returns the marks with which replica i makes its copy of the inode. A client may die before it can store
// blame by a request of its own. Then an earlier inode on another replica would pass for a good copy.
func (n *newEntry) firstMarks(i int) []fop.Xattr {
	blamed := n.before.lacking(n.t.absent()) | n.before.blamedBy(i)
	return slices.Concat(n.r.group.Blame(missedByNew(n.made), blamed), n.r.blameTakenOver(n.before, blamed),
		dirtyMark(n.before.equals))
}

// undo removes what is left of a fop that failed with err. It returns the error for the caller.
func (n *newEntry) undo(ctx context.Context, err error) error {
	t := n.t
	left := n.r.undoNew(ctx, t, n.at, n.made) | t.doubtful
	if left&t.outvoted != 0 {
		t.leaveToHealer()
	}
	if n.made == fop.TypeDir { // distribution can make these again without harm
		return err
	}
	// Another client has just made an inode with this GFID, and came first on some bricks (seed 2000000794).
	if t.outvoted&t.good != 0 && left == 0 && fop.IsDown(err) {
		return n.unhealed(errTooFewToLink)
	}
	return t.afterUndo(ctx, err, left)
}

// blameMissed blames the replicas that lack the inode after a fop that succeeded, or whose copy is not as it should be.
// It returns those that a quorum now blames for lacking it.
func (n *newEntry) blameMissed(ctx context.Context) (blamed set) {
	r, t := n.r, n.t
	// Marks that come with an inode call no client back. Distribution uses GFIDs again, and a client may remember which
	// copies of the earlier inode were good. So the blame is stored once more (rebalanced replica 3, seed 13006320).
	missed := n.before.lacking(t.failed())
	if t.makes != fop.TypeUnknown && !n.req.ByProgram() {
		missed |= n.before.lacking(t.absent()) | n.before.differing
	}
	// An earlier inode may blame the only new copy, and the two would be in split-brain. So where the new copies are no
	// quorum, the earlier ones blame themselves (rebalanced replica 3, seed 14332).
	//
	// Where one brick is a quorum, a blamed copy would serve alone unless it knows of the blame. Its earlier inode
	// knew, but may have been removed since (rebalanced replica 2, seed 100048327).
	blamers := t.done &^ missed
	if !r.group.Quorum.Met(blamers) || r.group.Quorum.Divides() {
		blamers = t.done
	}
	blamed = n.before.lacking(t.absent())
	if r.leases.BlameNew(ctx, n.at.lease, n.gfid, missedByNew(n.made), missed, blamers) {
		blamed |= missed
	}
	t.markTie(ctx, n.gfid)
	if n.req.ByProgram() { // distribution's own requests may meet earlier inodes, with any mode
		n.wrong |= t.inheritedOtherwise(n.wrong)
	}
	r.blameInherited(ctx, t, n.gfid, n.wrong)
	return blamed
}

// undoNew takes a name away again from the replicas that made it, since no quorum did. Else they would disagree about
// the name until they are healed. Example: two disks of three are full. The next program that makes the name would
// get EEXIST from the third brick, or the name would lead to two inodes: EIO. left may still have it.
func (r *replicate) undoNew(ctx context.Context, t *transaction, h heldPlace, made fop.FileType) (left set) {
	return notRemoved(replicas.Ask(t.done|t.outvoted, func(i int) (*fop.RemoveReply, error) {
		return r.removeNew(ctx, i, h, made)
	}))
}

// removeNew removes a name that was just created from replica i.
func (r *replicate) removeNew(ctx context.Context, i int, h heldPlace, made fop.FileType) (*fop.RemoveReply, error) {
	req := h.undoing(i)
	if made == fop.TypeDir {
		q := &fop.RmdirReq{Req: req, Parent: h.dir, Name: h.names[0]}
		return r.group.Children[i].Rmdir(context.WithoutCancel(ctx), q)
	}
	q := &fop.UnlinkReq{Req: req, Parent: h.dir, Name: h.names[0]}
	return r.group.Children[i].Unlink(context.WithoutCancel(ctx), q)
}

// undoing is the header of a request that takes a new name away from replica i. With a time of its own, a mover's
// failed try would make the directory look changed.
func (h heldPlace) undoing(i int) fop.Req {
	return fop.Req{Caller: &fop.Caller{Role: fop.Translator, Time: fop.Unnoticed}, Session: h.lease.Session(i)}
}
