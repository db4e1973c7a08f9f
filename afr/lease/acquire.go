package lease

import (
	"context"
	"slices"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// acquire takes a new lease for a change of class on all live children, dirty marks set.
func (t *Table) acquire(ctx context.Context, q *fop.Req, in *Inode, class changelog.Class) (*Lease, error) {
	l := &Lease{in: in, entry: class == changelog.Entry, owner: t.NewOwner(), lastUse: time.Now()}
	l.regions.synced = l.lastUse
	l.yields = in.yieldsNow()
	l.dirty = changelog.One(class)
	if class == changelog.Data {
		l.dirty = changelog.One(changelog.Data, changelog.Metadata)
	}
	return l, t.lock(ctx, q, l)
}

// LockNames takes a lease on single names of a directory that several clients work in, for one operation. End ends it.
func (t *Table) LockNames(ctx context.Context, q *fop.Req, in *Inode, names []string) (*Lease, error) {
	l := &Lease{
		in:    in,
		entry: true,
		names: slices.Sorted(slices.Values(names)),
		owner: t.NewOwner(),
		dirty: changelog.One(changelog.Entry),
	}
	return l, t.lock(ctx, q, l)
}

// Shared reports whether the names of in are to be locked one by one, because several clients want them.
func (t *Table) Shared(in *Inode) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return time.Now().Before(in.sharedUntil) && in.names.state == free
}

// Freeze keeps all clients from changing a name until thaw is called. Nothing is going to be changed. So if this
// client does not have the lease on the directory's names, the name is locked without marks: a brick whose disk is
// full can take part.
func (t *Table) Freeze(ctx context.Context, q *fop.Req, dir fop.GFID, name string) (thaw func(), err error) {
	in := t.Get(dir)
	in.mu.Lock()
	leased := in.names.state != free
	in.mu.Unlock()
	if leased {
		f := Names(name, "")
		if l, err := t.Begin(ctx, q, in, changelog.Entry, f); err == nil {
			return func() { t.End(l, f); t.Put(in) }, nil
		}
		// The lease had to be taken anew, with marks, and a disk is full.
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
			return replicas.ErrDown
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
		m, gone := t.readMarks(l, answers)
		var removal error
		if t.group.Quorum.Met(l.granted) {
			removal = t.removals.CheckNotRemoved(ctx, l.in.gfid, m, gone)
		}
		if removal != nil && !fop.IsGone(removal) {
			t.drop(l)
			return removal
		}
		if !t.group.Quorum.Met(l.granted) || removal != nil {
			granted, errs := l.granted, errorsOf(answers)
			t.drop(l)
			why := t.group.Explained(t.group.Verdict(t.group.All(), errs), l.in.gfid, "", errs)
			return replicas.LackedBy(l.in.gfid, granted, gone, why)
		}
		for i := range l.granted.Each {
			if answers[i].Reply.Early {
				l.grantedEarly |= changelog.Of(i)
			}
		}
		if q.WantsDelegation() || !l.entry { // else it was not refused, and the first program's change may ask for it
			t.noteEarly(l, l.grantedEarly)
		}
		if l.entry {
			return nil
		}
		unlinked, named := t.unlinkedCopies(l, answers)
		staying := unlinked == 0 || t.group.Enough(l.good[changelog.Data]&^unlinked, l.granted) == nil
		arriving := named != 0 && t.mayBeMadeNow(m, gone) // without a name there is no lock to wait for
		if waited || staying && !arriving {
			for c := range l.good {
				l.good[c] &^= unlinked
			}
			t.noteLost(l, answers, gone)
			return nil
		}
		// Perhaps another client is just removing the file, or making it.
		t.drop(l)
		t.removals.AwaitRemovers(ctx, q, l.in.gfid, named)
	}
}

// mayBeMadeNow reports whether the children in gone, which lack an inode, are a quorum that is not blamed for that. A
// new generation may be on its way to them, and under this lease the previous one would blame it.
func (t *Table) mayBeMadeNow(m *changelog.Matrix, gone set) bool {
	return t.group.Quorum.Met(gone &^ m.Blamed(changelog.Data, changelog.Metadata))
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
		l.blamed[changelog.Data], l.blamed[changelog.Metadata] = gone, gone
		l.contended = true
	}
}

// drop gives back what the children granted of a lease that cannot be had whole.
func (t *Table) drop(l *Lease) {
	t.unlock([]*Lease{l})
	l.granted, l.complete = 0, 0
}

type lockAnswers = []xlator.Result[*fop.LockReply] // by child

// noteGrants notes which children have granted the lock, and over which connections.
func (l *Lease) noteGrants(answers lockAnswers) {
	for i, a := range answers {
		if a.Reply != nil && a.Err == nil {
			l.granted |= changelog.Of(i)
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
		mark = []fop.Xattr{{Name: changelog.DirtyKey, Value: l.dirty.Bytes()}}
	}
	if !l.entry {
		return t.group.Children[i].Inodelk(ctx, &fop.InodelkReq{Req: req, GFID: l.in.gfid, Domain: t.group.Name,
			Owner: l.owner, Cmd: cmd, Type: fop.LkWrite, Mark: mark, Want: t.group.Marks, Early: q.WantsDelegation()})
	}
	var first *fop.LockReply
	for k, name := range l.lockNames() {
		el := &fop.EntrylkReq{Req: req, GFID: l.in.gfid, Domain: t.group.Name, Owner: l.owner, Cmd: cmd, Name: name}
		if k == 0 {
			el.Mark, el.Want, el.Early = mark, t.group.Marks, q.WantsDelegation() && l.names == nil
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

// lockNames are the names that the lease's lock is taken on; "": all of the directory, or an inode itself.
func (l *Lease) lockNames() []string {
	if l.names == nil {
		return []string{""}
	}
	return l.names
}

// unlockNames takes back the first names of a lease that could not be had whole.
func (t *Table) unlockNames(ctx context.Context, l *Lease, i int, names []string, session uint64) {
	q := &fop.ReleaseReq{Req: fop.Req{Caller: replicas.Internal, Session: session}}
	for k, name := range names {
		it := fop.ReleaseItem{GFID: l.in.gfid, Domain: t.group.Name, Owner: l.owner, Entry: true, Name: name}
		if k == 0 {
			it.Undo = []fop.Xattr{{Name: changelog.DirtyKey, Value: l.dirty.Negated().Bytes()}}
		}
		q.Items = append(q.Items, it)
	}
	if _, err := t.group.Children[i].Release(context.WithoutCancel(ctx), q); err != nil && !fop.IsDown(err) {
		t.group.Log.Warn("cannot release a lock", "child", t.group.Names[i], "gfid", l.in.gfid, "op_errno",
			fop.Errno(err))
	}
}

// readMarks learns from the marks that came with the grants which copies are good. gone are the children that lack the
// inode.
func (t *Table) readMarks(l *Lease, answers lockAnswers) (marks *changelog.Matrix, gone set) {
	m := t.group.Matrix()
	for i, a := range answers {
		if l.granted.Has(i) {
			t.group.EnterMarks(&m, i, a.Reply.Xattrs)
		} else if fop.IsGone(a.Err) {
			gone |= changelog.Of(i)
		}
	}
	for c := range l.good {
		l.good[c] = m.Readable(changelog.Class(c))
	}
	l.alike = l.granted == t.group.All() && m.Blamed(changelog.Data, changelog.Metadata, changelog.Entry) == 0
	for i := range l.granted.Each {
		l.alike = l.alike && m.Dirty[i] == l.dirty // this lease's own mark, and no other
	}
	for c := range l.undecided {
		l.undecided[c] = l.wasCutShort(&m, changelog.Class(c))
	}
	return &m, gone
}

// wasCutShort reports whether the marks in m tell of a change of class c after which good copies may differ.
//
// A disk that is full, or fails, could keep its copy dirty for ever, and programs would wait in vain. So a dirty mark
// does not count in two cases. A quorum blames that copy: it is never believed. Or a quorum of good copies is not
// dirty: these lose their marks only when each other copy is equal or blamed (rebalanced replica 3, seed 33671).
// Exception: the healer looks at the names of all copies, so that each mark for names counts.
func (l *Lease) wasCutShort(m *changelog.Matrix, c changelog.Class) bool {
	var dirty set
	for i := range l.granted.Each {
		if m.Dirty[i][c] != l.dirty[c] {
			dirty |= changelog.Of(i)
		}
	}
	if c == changelog.Entry {
		return dirty != 0
	}
	return dirty&m.PossibleSources(c) != 0 && !m.Quorum.Met(l.good[c]&^dirty)
}

// errorsOf returns the errors, by child.
func errorsOf(answers lockAnswers) []error {
	errs := make([]error, len(answers))
	for i, a := range answers {
		errs[i] = a.Err
	}
	return errs
}

// unlinkedCopies returns the children whose copy of a file has lost its last name in a removal that was cut short.
// Such a copy goes when it is closed, with all that was written to it since. The file lives on in the copies that
// have a name; so what is written has to be on enough of these. 0: a quorum says that the file was removed.
func (t *Table) unlinkedCopies(l *Lease, answers lockAnswers) (unlinked, named set) {
	for i := range l.granted.Each {
		switch a := &answers[i].Reply.Iatt; {
		case a.Type != fop.TypeReg:
		case a.Nlink == 0:
			unlinked |= changelog.Of(i)
		default:
			named |= changelog.Of(i)
		}
	}
	if named == 0 || t.group.Quorum.Met(unlinked) {
		return 0, named
	}
	return unlinked, named
}
