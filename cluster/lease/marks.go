package lease

import (
	"context"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
)

// Mark stores on the children in on the marks that a change still needs: a dirty mark if the lease has none for class,
// and blame for the children in absent. names and span say which entries or data change. It returns the children that
// stored everything, and the worst error of the others.
func (t *Table) Mark(ctx context.Context, l *Lease, class changes.Class, names []string, span fop.Span, on,
	absent set) (stored set, err error) {
	l.in.mu.Lock()
	needDirty := l.dirty[class] == 0
	if class != changes.Entry { // entries are blamed per name, other classes only once
		absent &^= l.blamed[class]
	}
	l.regions.changed.Add(span)
	l.in.mu.Unlock()
	stored = on
	if needDirty {
		var ok set
		ok, err = t.markDirty(ctx, l, class, on)
		stored &= ok
	}
	if absent != 0 {
		ok, e := t.Blame(ctx, l, class, absent, names, on)
		stored, err = stored&ok, members.Worst([]error{err, e})
	}
	return stored, err
}

// markDirty adds a dirty mark for class to a lease that was taken for another. Concurrent changes may each add one, so
// the lease counts them in order to clear them all (TestMarksUndoneAsOftenAsAdded).
func (t *Table) markDirty(ctx context.Context, l *Lease, class changes.Class, on set) (set, error) {
	one := changes.One(class)
	ok, err := t.count(ctx, l, on, &fop.XattropReq{Deltas: []fop.Xattr{t.ledger.Dirty(one)}})
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	l.dirty[class]++
	t.keepOnly(l, l.complete&^(on&^ok))
	return ok, err
}

// Blame notes on the children in on that those in missed have missed a change under the lease, and returns which have
// stored it. Without names, the healer looks at all names of a directory.
func (t *Table) Blame(ctx context.Context, l *Lease, class changes.Class, missed set, names []string, on set) (set,
	error) {
	on &^= missed
	l.assertBlame(class, missed)
	t.group.Log.Debug("blaming", "children", missed, "class", class, "gfid", l.in.gfid, "names", names)
	c := changes.One(class)
	switch {
	case class != changes.Entry:
	case names == nil:
		c = changes.One(changes.Entry, changes.Data)
	case len(names) == 2:
		c[changes.Entry] = 2
	}
	trailed := assert.On() && l.Trails()
	ok, err := t.countBlame(ctx, l, on, &fop.XattropReq{EntryCreate: names, Deltas: t.ledger.Blame(c, missed)})
	assert.That(!trailed || ok == 0 || ok&t.group.Storing() != 0, "lease T5")
	l.in.mu.Lock()
	l.blames++
	if class == changes.Data {
		l.regions.noteBlame(ok, missed)
	}
	if t.group.Quorum.Met(ok) && names == nil {
		l.blamed[class] |= missed
	}
	if t.group.Quorum.Met(ok) {
		l.everBlamed |= missed
	}
	l.in.mu.Unlock()
	t.group.NoteBlame(missed)
	t.Forget(l.in.gfid)
	if class == changes.Data && ok != 0 { // after NoteBlame, so that older marks do not undo it
		l.in.mu.Lock()
		t.noteStale(l.in, missed, ok)
		l.in.mu.Unlock()
	}
	return ok, err
}

// BlameNew records on the children in made that those in missed lack the new inode g, and reports whether a quorum
// stored that. parent is the lease under which it was created.
func (t *Table) BlameNew(ctx context.Context, parent *Lease, g fop.GFID, c changes.Counters, missed, made set) bool {
	deltas := t.ledger.Blame(c, missed)
	if len(deltas) == 0 {
		return true
	}
	on := &Lease{in: &Inode{gfid: g}, session: parent.session}
	ok, _ := t.count(context.WithoutCancel(ctx), on, made, &fop.XattropReq{Deltas: deltas})
	return t.group.Quorum.Entitles(ok)
}

// count adds counters on the lease's inode, and returns the children that did. The error tells why others did not:
// ESTALE where the inode is gone, ENOTCONN if nothing better is known.
func (t *Table) count(ctx context.Context, l *Lease, on set, q *fop.XattropReq) (set, error) {
	q.GFID, q.Op = l.in.gfid, fop.XattropAdd32
	answers := members.Ask(on, func(i int) (*fop.XattropReply, error) {
		one := *q
		one.Req = l.header(i)
		return t.group.Children[i].Xattrop(ctx, &one)
	})
	ok := answers.OK()
	if ok == on {
		return ok, nil
	}
	for i, a := range answers.Each {
		if a.Err != nil && !fop.IsDown(a.Err) && !fop.IsGone(a.Err) {
			t.group.Log.Warn("a heal marker could not be stored",
				"child", t.group.Names[i], "gfid", l.in.gfid, "op_errno",
				fop.Errno(a.Err))
		}
	}
	return ok, answers.Worst()
}
