package lease

import (
	"context"
	"slices"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// acquire takes a new lease for class on all online children, which sets the dirty marks.
func (t *Table) acquire(ctx context.Context, q *fop.Req, in *Inode, class changes.Class) (*Lease, error) {
	l := &Lease{in: in, entry: class == changes.Entry, owner: t.NewOwner(), lastUse: time.Now()}
	l.regions.synced = l.lastUse
	l.yields = in.yieldsNow()
	l.dirty = changes.One(class)
	if class == changes.Data {
		l.dirty = changes.One(changes.Data, changes.Metadata)
	}
	return l, t.lock(ctx, q, l)
}

// LockNames leases single names of a shared directory for one operation. It fails like Begin, and on success the caller
// must call End.
func (t *Table) LockNames(ctx context.Context, q *fop.Req, in *Inode, names []string) (*Lease, error) {
	l := &Lease{
		in:    in,
		entry: true,
		names: slices.Sorted(slices.Values(names)),
		owner: t.NewOwner(),
		dirty: changes.One(changes.Entry),
	}
	return l, t.lock(ctx, q, l)
}

// Shared reports whether the names of in are to be locked one by one, because several clients want them.
func (t *Table) Shared(in *Inode) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return time.Now().Before(in.sharedUntil) && in.names.state == free
}

// Freeze keeps all clients from changing a name until thaw is called. Unless this client has leased the directory, it
// locks the name without marks, so that a brick with a full disk can take part.
func (t *Table) Freeze(ctx context.Context, q *fop.Req, dir fop.GFID, name string) (thaw func(), err error) {
	in := t.Get(dir)
	in.mu.Lock()
	leased := in.names.state != free
	in.mu.Unlock()
	if leased {
		f := Names(name, "")
		if l, err := t.Begin(ctx, q, in, changes.Entry, f); err == nil {
			return func() { t.End(l, f); t.Put(in) }, nil
		}
		// Renewing the lease needs marks, which fails on a full disk.
	}
	l := &Lease{in: in, entry: true, names: []string{name}, owner: t.NewOwner()}
	if err := t.lock(ctx, q, l); err != nil {
		t.Put(in)
		return nil, err
	}
	return func() { t.unlock([]*Lease{l}); t.Put(in) }, nil
}

// lock has the children grant the lease. On error nothing is held.
func (t *Table) lock(ctx context.Context, q *fop.Req, l *Lease) error {
	if err := t.group.AwaitReports(ctx); err != nil {
		return err
	}
	for waited := false; ; waited = true {
		v := t.group.View()
		if !t.group.Usable(v.Up) {
			return members.ErrDown
		}
		l.connections = v.Connections
		take := func(i int, cmd fop.LockCmd) (*fop.LockReply, error) {
			return names.Retry(ctx, t.group.Recovery, i, func() (*fop.LockReply, error) {
				return t.lockOne(ctx, q, l, i, cmd)
			})
		}
		release := func(answers lockAnswers) {
			l.noteGrants(answers)
			t.drop(l)
		}
		answers, err := xlator.LockOn(len(t.group.Children), v.Up.Each, fop.LockWait, take, release)
		if err != nil {
			return err
		}
		l.noteGrants(answers)
		found, removal := t.ledger.Assess(ctx, l.in.gfid, l.dirty, answers)
		l.good, l.alike, l.undecided = found.Good, found.Alike, found.Interrupted
		gone := found.Gone
		if removal != nil && !fop.IsGone(removal) {
			t.drop(l)
			return removal
		}
		if !t.group.Quorum.Met(l.granted) || removal != nil {
			granted, errs := l.granted, errorsOf(answers)
			t.drop(l)
			why := t.group.Explained(t.group.Verdict(t.group.All(), errs), l.in.gfid, "", errs)
			return members.LackedBy(l.in.gfid, granted, gone, why)
		}
		for i := range l.granted.Each {
			if answers[i].Reply.Early {
				l.grantedEarly |= quorum.Of(i)
			}
		}
		if q.WantsDelegation() || !l.entry { // otherwise it was not refused, so a later change may ask at once
			t.noteEarly(l, l.grantedEarly)
		}
		if l.entry {
			return nil
		}
		unlinked, named := t.unlinkedCopies(l, answers)
		staying := unlinked == 0 || t.group.Enough(l.good[changes.Data]&^unlinked, l.granted) == nil
		arriving := named != 0 && t.mayBeMadeNow(found) // without a name there is no lock to wait for
		if waited || staying && !arriving {
			for c := range l.good {
				l.good[c] &^= unlinked
			}
			t.noteLost(l, answers, gone)
			return nil
		}
		// Another client may be removing or creating the file right now.
		t.drop(l)
		t.ledger.AwaitRemovers(ctx, q, l.in.gfid, named)
	}
}

// mayBeMadeNow reports whether the children that lack an inode are a quorum that is not blamed for that. A
// new generation may be on its way to them, and under this lease the previous one would blame it.
func (t *Table) mayBeMadeNow(found Condition) bool {
	return t.group.Quorum.Met(found.Gone &^ found.Stale)
}

// noteLost notes that the children in gone have lost a file for good, if no copy has a name.
//
// If they are a quorum, they may get a new generation without this lease being recalled. So the lease stores no blame
// against them, and serves only one operation.
func (t *Table) noteLost(l *Lease, answers lockAnswers, gone set) {
	for i := range l.granted.Each {
		if a := &answers[i].Reply.Iatt; a.Type != fop.TypeReg || a.Nlink > 0 {
			return
		}
	}
	if l.lost = gone; t.group.Quorum.Met(gone) {
		l.blamed[changes.Data], l.blamed[changes.Metadata] = gone, gone
		l.contended = true
	}
}

// drop releases a partly granted lease.
func (t *Table) drop(l *Lease) {
	t.unlock([]*Lease{l})
	l.granted, l.complete = 0, 0
}

type lockAnswers = []xlator.Result[*fop.LockReply] // by child

// noteGrants notes which children have granted the lock, and over which connections.
func (l *Lease) noteGrants(answers lockAnswers) {
	for i, a := range answers {
		if a.Reply != nil && a.Err == nil {
			l.granted |= quorum.Of(i)
			l.session[i] = a.Reply.Session
		}
	}
	l.complete = l.granted
}

// lockOne takes the lease's lock (each of its names) on child i. Only the first name carries the mark.
func (t *Table) lockOne(ctx context.Context, q *fop.Req, l *Lease, i int, cmd fop.LockCmd) (*fop.LockReply, error) {
	req := fop.Req{Caller: q.Caller, Recovers: true}
	var mark []fop.Xattr
	if !l.dirty.IsZero() {
		mark = []fop.Xattr{t.ledger.Dirty(l.dirty)}
	}
	if !l.entry {
		return t.group.Children[i].Inodelk(ctx, &fop.InodelkReq{Req: req, GFID: l.in.gfid, Domain: t.group.Name,
			Owner: l.owner, Cmd: cmd, Type: fop.LkWrite, Mark: mark, Want: t.ledger.Xattrs(),
			Early: q.WantsDelegation()})
	}
	var first *fop.LockReply
	for k, name := range l.lockNames() {
		el := &fop.EntrylkReq{Req: req, GFID: l.in.gfid, Domain: t.group.Name, Owner: l.owner, Cmd: cmd, Name: name}
		if k == 0 {
			el.Mark, el.Want, el.Early = mark, t.ledger.Xattrs(), q.WantsDelegation() && l.names == nil
		} else {
			el.Session = first.Session
		}
		reply, err := t.group.Children[i].Entrylk(ctx, el)
		if err != nil {
			if k > 0 {
				t.unlockNames(ctx, l, i, l.names[:k], first.Session)
			}
			return nil, err
		}
		if k == 0 {
			first = reply
		}
	}
	return first, nil
}

// lockNames returns the names to lock, where "" stands for the whole directory or inode.
func (l *Lease) lockNames() []string {
	if l.names == nil {
		return []string{""}
	}
	return l.names
}

// unlockNames releases the names that child i granted before a later one failed.
func (t *Table) unlockNames(ctx context.Context, l *Lease, i int, names []string, session uint64) {
	q := &fop.ReleaseReq{Req: fop.Req{Caller: members.Internal, Session: session}}
	for k, name := range names {
		it := fop.ReleaseItem{GFID: l.in.gfid, Domain: t.group.Name, Owner: l.owner, Entry: true, Name: name}
		if k == 0 {
			it.Undo = []fop.Xattr{t.ledger.Dirty(l.dirty.Negated())}
		}
		q.Items = append(q.Items, it)
	}
	if _, err := t.group.Children[i].Release(context.WithoutCancel(ctx), q); err != nil && !fop.IsDown(err) {
		t.group.Log.Warn("cannot release a lock", "child", t.group.Names[i], "gfid", l.in.gfid, "op_errno",
			fop.Errno(err))
	}
}

// errorsOf returns the errors, by child.
func errorsOf(answers lockAnswers) []error {
	errs := make([]error, len(answers))
	for i, a := range answers {
		errs[i] = a.Err
	}
	return errs
}

// unlinkedCopies returns the copies that lost their last name in an interrupted removal, and those that still have one.
// An unlinked copy vanishes on close, so writes must reach enough named ones. If a quorum has unlinked the file, it
// really was deleted, and unlinked is empty.
func (t *Table) unlinkedCopies(l *Lease, answers lockAnswers) (unlinked, named set) {
	for i := range l.granted.Each {
		switch a := &answers[i].Reply.Iatt; {
		case a.Type != fop.TypeReg:
		case a.Nlink == 0:
			unlinked |= quorum.Of(i)
		default:
			named |= quorum.Of(i)
		}
	}
	if named == 0 || t.group.Quorum.Met(unlinked) {
		return 0, named
	}
	return unlinked, named
}
