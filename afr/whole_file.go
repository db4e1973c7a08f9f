package afr

import (
	"context"
	"slices"

	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
)

// A Mknod can create a file together with its content. The filesystem's journal may reach the disk before that content
// does, so a power failure can leave the copy empty. Such a file therefore gets a lease and a dirty mark, like one from
// Create, and the lease clears the mark once the data is durable.

// A wholeFile is the lease of such a file while it is being created. The methods of nil do nothing.
type wholeFile struct {
	r     *namespace
	in    *lease.Inode
	lease *lease.Lease // nil once it is adopted
}

// hasData reports whether q, which may be nil, creates a file that is not empty.
func hasData(q *fop.MknodReq) bool { return q != nil && q.Copy != nil && len(q.Copy.Content) > 0 }

// beginWhole prepares the lease for an application's file with content, and returns nil for any other request. parent
// is the lease on its name. end must follow.
func (r *namespace) beginWhole(q *fop.MknodReq, parent *lease.Lease) *wholeFile {
	if !hasData(q) || !q.ByProgram() {
		return nil
	}
	in := r.leases.Get(q.GFID)
	return &wholeFile{r, in, r.leases.ForNewFile(in, parent, false)}
}

// request adds the lock and the dirty mark to one brick's request.
func (w *wholeFile) request(q *fop.MknodReq) {
	if w != nil {
		q.Lock, q.Mark = w.lease.Lock(w.r.group.Name), append(q.Mark, w.r.leases.Dirty(w.lease))
	}
}

// created records that child i has created the file, and so has granted the lock.
func (w *wholeFile) created(i int, reply *fop.EntryReply) {
	if w != nil {
		w.lease.NoteCreated(i, reply)
	}
}

// adopt keeps the lease after a successful creation. The arguments are those of lease.Table.Adopt.
func (w *wholeFile) adopt(blamed, wrong set) {
	if w != nil {
		w.r.leases.Adopt(w.lease, blamed, wrong)
		w.lease = nil
	}
}

// end unlocks the file unless its lease was adopted, leaving the dirty marks for the healer.
func (w *wholeFile) end() {
	if w == nil {
		return
	}
	if w.lease != nil {
		w.r.leases.Abandon(w.lease)
	}
	w.r.leases.Put(w.in)
}

// syncContent protects the content of a file that was created with a reused GFID. No lease can come with such a
// creation, so we sync at once and blame the bricks that fail. After an error the caller must not rely on the file.
func (n *newEntry) syncContent(ctx context.Context) error {
	if !hasData(n.mknod) || n.req.ByProgram() {
		return nil
	}
	g := n.r.group
	asked := n.t.done & g.Storing()
	answers := members.Ask(asked, func(i int) (*fop.ReleaseReply, error) {
		h := fop.Req{Caller: members.Internal, Session: n.at.lease.Session(i)}
		return g.Children[i].Release(context.WithoutCancel(ctx), fop.SyncOf(h, n.gfid))
	})
	lost := asked &^ answers.OK()
	if lost == 0 {
		return nil
	}
	rest := n.t.done &^ lost
	if answers.OK() == 0 || !g.Quorum.Met(rest) ||
		!n.r.leases.BlameNew(ctx, n.at.lease, n.gfid, missedByNew(fop.TypeReg), lost, rest) {
		return &fop.HalfDone{Why: answers.Worst()}
	}
	return nil
}

// contentShares returns a function that gives brick i's copy of q its share of the content, which is nothing for an
// arbiter. q may be nil.
func (r *replicaSet) contentShares(q *fop.MknodReq) func(i int, q *fop.MknodReq) {
	if !hasData(q) {
		return func(int, *fop.MknodReq) {}
	}
	shares := r.group.Format.Split(q.Copy.Content, r.group.Storing())
	xattrs := r.group.Format.Xattrs(int64(len(q.Copy.Content)), nil, 0)
	return func(i int, q *fop.MknodReq) {
		q.Copy = new(*q.Copy)
		q.Copy.Content, q.Xattrs = shares[i], append(slices.Clip(q.Xattrs), xattrs...)
	}
}
