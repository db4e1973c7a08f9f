package afr

import (
	"context"
	"math"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/afr/read"
	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Set is the base for a translator that replicates names, attributes and locks, but has a data path of its own. That
// translator embeds the Set, and must replace every fop that reads or changes a file's contents: Truncate, Open with
// O_TRUNC, Lookup with Content, and those listed at File. It is safe for concurrent use.
type Set struct{ *replicate }

// NewSet is New for bricks that store contents in the given format.
func NewSet(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator, format heal.Format) (Set, error) {
	r, err := newReplicate(env, opts, subvols, format)
	return Set{r}, err
}

// Group returns the bricks.
func (s Set) Group() *replicas.Group { return s.group }

// Reader returns what finds the good copies of an inode, and heals it on demand.
func (s Set) Reader() *read.Reader { return s.reader }

// A File is an open file of a Set. Its Lk, Flush, Fsync and Close suit any format. The data path replaces the other
// fops, using the methods below. It is safe for concurrent use.
type File struct{ *file }

// FileOf converts a file that a Set's Open or Create has returned, and panics for any other.
func FileOf(f xlator.File) File { return File{f.(*file)} }

// GFID identifies the file.
func (f File) GFID() fop.GFID { return f.in.GFID() }

// Flags returns the flags of open(2).
func (f File) Flags() uint32 { return f.flags }

// CheckLocks must precede each read. It returns EBADFD if an application has lost a lock that it took through f, and
// ENOTCONN if too few of the bricks that hold one are online.
func (f File) CheckLocks(ctx context.Context) error { return f.checkLocks(ctx) }

// HasLeftSet reports whether the file has left the set, in which case a failed request q should return EREMCHG.
func (f File) HasLeftSet(ctx context.Context, q *fop.Req) bool { return f.r.isFenced(ctx, q, f.GFID()) }

// ReadOn sends q to brick i, after opening the file there if necessary.
func (f File) ReadOn(ctx context.Context, i int, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	return onChild(ctx, f.file, i, func(c xlator.File) (*fop.ReadvReply, error) { return c.Readv(ctx, q) })
}

// SeekOn calls seek in parallel with the open file of each brick in on.
func (f File) SeekOn(ctx context.Context, on quorum.Set,
	seek func(i int, c xlator.File) (*fop.SeekReply, error)) members.Answers[*fop.SeekReply] {
	return onChildren(ctx, f.file, on, seek)
}

// WithoutWriters calls do while no client can change the file, or not at all if it cannot get the lock.
func (f File) WithoutWriters(ctx context.Context, do func()) {
	lock := &fop.InodelkReq{Req: fop.Req{Caller: members.Internal}, GFID: f.GFID(), Domain: f.r.group.Name,
		Owner: f.r.leases.NewOwner(), Cmd: fop.LockWait, Type: fop.LkRead}
	if _, err := f.r.Inodelk(ctx, lock); err != nil {
		return
	}
	do()
	lock.Cmd = fop.LockUnlock
	f.r.Inodelk(ctx, lock) // if this fails, the lock has gone with its connection
}

// Change takes the file's lease for request q, and calls do while no other change of its data is in flight. syncs says
// that the change is durable when it returns, so any blame for missing it must be too. Unless sent is true, no brick
// has received the change.
func (f File) Change(ctx context.Context, q *fop.Req, syncs bool,
	do func(Change) (*fop.WritevReply, error)) (reply *fop.WritevReply, sent bool, err error) {
	t := &transaction{r: f.r, through: f.file, class: changes.Data, syncs: syncs}
	reply, err = underLease(ctx, t, q, f.GFID(), lease.Range(0, math.MaxInt64), func() (*fop.WritevReply, error) {
		return do(Change{Lease: t.leases[0], t: t, q: q})
	})
	return reply, t.targets != 0, err
}

// A Change is one transaction on a file's data. It is valid only during the call that receives it.
type Change struct {
	Lease *lease.Lease
	t     *transaction
	q     *fop.Req
}

// Write runs the transaction. It sends each brick in to what request returns for it, with the header filled in. If a
// quorum of good copies applies that, it blames all other bricks and returns a good copy's reply. The bricks' own
// answers are returned even with an error.
func (c Change) Write(ctx context.Context, to quorum.Set, request func(i int) *fop.WritevReq) (
	reply *fop.WritevReply, answers members.Answers[*fop.WritevReply], err error) {
	c.t.excluded = c.t.r.group.All() &^ to
	reply, err = run(ctx, c.t, c.q, func(ctx context.Context, to set,
		header func(int) fop.Req) members.Answers[*fop.WritevReply] {
		answers = onChildren(ctx, c.t.through, to, func(i int, child xlator.File) (*fop.WritevReply, error) {
			q := request(i)
			q.Req = header(i)
			return child.Writev(ctx, q)
		})
		return answers
	})
	return reply, answers, err
}

// Done returns the bricks that have applied a successful Write.
func (c Change) Done() quorum.Set { return c.t.done }

// Sync makes the file durable on the bricks in on, in a transaction of its own, and returns those that have done so.
func (c Change) Sync(ctx context.Context, on quorum.Set) (quorum.Set, error) {
	g := c.t.r.group
	t := &transaction{r: c.t.r, class: changes.Data, syncs: true, leases: c.t.leases, excluded: g.All() &^ on}
	sync := fop.SyncOf(fop.Req{Caller: members.Internal}, c.Lease.GFID())
	_, err := run(ctx, t, &sync.Req, sending(t, sync, xlator.Xlator.Release, nil))
	return t.done, err
}
