package lease

import (
	"context"
	"syscall"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// acquire takes a new lease for class on all online children, which sets the dirty marks.
func (t *Table) acquire(ctx context.Context, q *fop.Req, in *Inode, class changes.Class, join bool) (*Lease, error) {
	l := &Lease{in: in, entry: class == changes.Entry, owner: t.NewOwner(), lastUse: time.Now(), known: &knownNames{}}
	l.regions.synced = l.lastUse
	l.recalls = in.recallsNow()
	l.dirty = changes.One(class)
	if class == changes.Data {
		l.dirty = changes.One(changes.Data, changes.Metadata)
	}
	return l, t.lock(ctx, q, l, join)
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
		} else if err == errStranded { // a lock would wait for that lease, and so for the caller
			t.Put(in)
			return nil, err
		}
		// Renewing the lease needs marks, which fails on a full disk.
	}
	for join := true; ; join = false {
		l := &Lease{in: in, entry: true, name: name, owner: t.NewOwner()}
		if err := t.lock(ctx, q, l, join); err != nil {
			t.Put(in)
			return nil, err
		}
		unlock := func() { t.unlock([]*Lease{l}); t.Put(in) }
		if !l.shared() {
			return unlock, nil
		}
		n := &turn{owner: t.NewOwner(), names: []string{name}}
		if _, err := t.askForTurn(ctx, l, n, l.sharing); err == nil {
			return func() { t.returnTurn(l, n.owner, n.names, false); unlock() }, nil
		}
		t.drop(l)
	}
}

// lock has the children grant the lease, which may be a shared one if join is set. On error nothing is held.
func (t *Table) lock(ctx context.Context, q *fop.Req, l *Lease, join bool) error {
	if err := t.group.AwaitReports(ctx); err != nil {
		return err
	}
	for waited, first := false, true; ; first = false {
		answers, err := t.askForLocks(ctx, q, l, join, first)
		if err != nil {
			return err
		}
		if !l.joined(answers) {
			t.drop(l)
			join = false
			continue
		}
		found, err := t.assessGrants(ctx, l, answers)
		if err != nil {
			return err
		}
		for i := range l.granted.Each {
			if answers[i].Reply.WriteDelegation {
				l.grantedDelegation |= quorum.Of(i)
			}
		}
		if q.WantsDelegation() || !l.entry { // otherwise it was not refused, so a later change may ask at once
			t.noteDelegation(l, l.grantedDelegation)
		}
		if l.entry {
			return nil
		}
		unlinked, named := t.unlinkedCopies(l, answers)
		staying := unlinked == 0 || t.group.Enough(l.good[changes.Data]&^unlinked, l.granted) == nil
		arriving := named != 0 && t.mayBeInCreation(found) // without a name there is no lock to wait for
		if waited || staying && !arriving {
			for c := range l.good {
				l.good[c] &^= unlinked
			}
			t.noteLost(l, answers, found.Gone)
			return nil
		}
		// Another client may be removing or creating the file right now.
		t.drop(l)
		t.ledger.AwaitRemovers(ctx, q, l.in.gfid, named)
		waited = true
	}
}

// askForLocks sends the lease's lock request to the online children, and notes which of them grant it. Only the first
// attempt may leave the arbiter trailing. On error nothing is held.
func (t *Table) askForLocks(ctx context.Context, q *fop.Req, l *Lease, join, first bool) (lockAnswers, error) {
	v := t.group.View()
	if !t.group.Usable(v.Up) {
		return nil, members.ErrDown
	}
	l.connections, l.trails = v.Connections, false
	take := func(i int, cmd fop.LockCmd) (*fop.LockReply, error) {
		if cmd == fop.LockWait { // one child at a time
			l.contended = true
		}
		return names.Retry(ctx, t.group.Recovery, i, func() (*fop.LockReply, error) {
			return t.send(ctx, l, i, fop.Req{Caller: q.Caller, Recovers: true}, t.grantRequest(q, l, cmd, join))
		})
	}
	release := func(answers lockAnswers) {
		l.noteGrants(answers)
		t.drop(l)
	}
	var answers lockAnswers
	if first && !l.dirty.IsZero() && t.group.Trail != nil && t.mayTrail(q) {
		answers = t.lockAhead(ctx, q, l, func(i int) (*fop.LockReply, error) { return take(i, fop.LockTry) })
	}
	if answers == nil {
		var err error
		if answers, err = xlator.LockOn(len(t.group.Children), v.Up.Each, fop.LockWait, take, release); err != nil {
			return nil, err
		}
	}
	if l.noteGrants(answers); ctx.Err() != nil && l.granted != v.Up { // or a child would be blamed for being slower
		t.drop(l)
		return nil, syscall.EINTR
	}
	now := t.group.View()
	for i := range l.granted.Each {
		if now.Keeps(v, i, l.session[i]) {
			l.connections[i] = now.Connections[i]
		}
	}
	return answers, nil
}

// assessGrants records in l what the marks say about the copies. It drops the lease and fails if the inode has been
// removed, or if too few children have granted the lock.
func (t *Table) assessGrants(ctx context.Context, l *Lease, answers lockAnswers) (Condition, error) {
	found, removal := t.ledger.Assess(ctx, l.in.gfid, t.ownMarks(l), answers)
	l.good, l.stale, l.undecided = found.Good, found.Stale, found.Interrupted
	l.identical, l.onlyOwnMarks = found.Identical, found.OnlyOwnMarks()
	if !l.entry {
		l.in.mu.Lock()
		t.noteStale(l.in, found.StaleData, found.Present)
		l.in.mu.Unlock()
		l.noteClean(found.Present &^ found.Dirty[changes.Data])
	}
	if l.shared() {
		l.discountSharers(t.group.All())
		l.contended = true
	}
	if removal == nil && t.group.Quorum.Entitles(t.group.Quorum.Excusing(l.granted, found.Gone)) {
		return found, nil
	}
	granted := l.granted
	t.drop(l)
	if removal != nil && !fop.IsGone(removal) {
		return found, removal
	}
	errs := errorsOf(answers)
	why := t.group.Explained(t.group.Verdict(t.group.All(), errs), l.in.gfid, "", errs)
	return found, members.LackedBy(l.in.gfid, granted, found.Gone, why)
}

// ownMarks returns the marks that a new lease may disregard: its own, and some of this client's other lease on the
// directory.
//
//   - Entries do not depend on a lease for attributes that has gone well. Programs such as rsync set a directory's
//     attributes and then fill it, and would otherwise get no write delegation.
//   - To this client the arbiter does not look behind, unless it has dropped out of the other lease.
func (t *Table) ownMarks(l *Lease) changes.Counters {
	own, v := l.marks(), t.group.View()
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	s := &l.in.names
	if l.entry {
		s = &l.in.contents
	}
	switch other := s.lease; {
	case other == nil:
	case l.entry && s.state == held && !other.shared() && other.isIdentical(v):
		for class, n := range other.marks() {
			own[class] += n
		}
	case other.trails && other.members(v).Has(t.group.Arbiter):
		own[other.trailingClass()] += fop.ArbiterTrails
	}
	return own
}

// mayBeInCreation reports whether the children that lack an inode are a quorum that is not blamed for that. Another
// client may be creating a new generation on them, which the previous generation would blame under this lease.
func (t *Table) mayBeInCreation(found Condition) bool {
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
		l.end(toRelease)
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

// A lockRequest is an Inodelk or an Entrylk, depending on the lease that it is sent for.
type lockRequest struct {
	cmd         fop.LockCmd
	owner       fop.LkOwner
	name        string
	share       fop.Share
	mark        []fop.Xattr
	want        []string
	delegation  bool
	ifBlameless bool
}

// grantRequest asks for the lease's lock, its dirty mark and the counters.
func (t *Table) grantRequest(q *fop.Req, l *Lease, cmd fop.LockCmd, join bool) lockRequest {
	r := lockRequest{cmd: cmd, owner: l.owner, name: l.name, share: fop.Share{Join: join}, want: t.ledger.Xattrs()}
	if !l.dirty.IsZero() {
		r.mark, r.delegation = []fop.Xattr{t.ledger.Dirty(l.marks())}, q.WantsDelegation()
	}
	return r
}

func (t *Table) send(ctx context.Context, l *Lease, i int, h fop.Req, r lockRequest) (*fop.LockReply, error) {
	if l.entry {
		return t.group.Children[i].Entrylk(ctx, &fop.EntrylkReq{Req: h, GFID: l.in.gfid, Domain: t.group.Name,
			Owner: r.owner, Cmd: r.cmd, Name: r.name, Mark: r.mark, Want: r.want,
			WriteDelegation: r.delegation, IfBlameless: r.ifBlameless, Share: r.share})
	}
	return t.group.Children[i].Inodelk(ctx, &fop.InodelkReq{Req: h, GFID: l.in.gfid, Domain: t.group.Name,
		Owner: r.owner, Cmd: r.cmd, Type: fop.LkWrite, Mark: r.mark, Want: r.want,
		WriteDelegation: r.delegation, IfBlameless: r.ifBlameless, Share: r.share})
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
