package lease

import (
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// ForNewFile makes the lease that a new file is created with: the request to create it carries lock and mark. parent
// is the lease on the names of its directory. early asks for a write delegation too. Adopt or Abandon must follow.
func (t *Table) ForNewFile(in *Inode, parent *Lease, early bool) *Lease {
	l := &Lease{
		in:          in,
		owner:       t.NewOwner(),
		dirty:       changes.One(changes.Data, changes.Metadata),
		connections: parent.connections,
		askedEarly:  early,
		lastUse:     time.Now(),
	}
	l.regions.synced = l.lastUse
	l.yields = in.yieldsNow()
	l.changed[changes.Data], l.changed[changes.Metadata] = true, true
	return l
}

// Lock is the lock that the children grant with the new file.
func (l *Lease) Lock(domain string) *fop.Lock {
	return &fop.Lock{Domain: domain, Owner: l.owner, Early: l.askedEarly}
}

// Dirty is the mark that they store with it.
func (t *Table) Dirty(l *Lease) fop.Xattr {
	return t.ledger.Dirty(l.dirty)
}

// NoteCreated notes that child i has made the file, with the lock.
func (l *Lease) NoteCreated(i int, r *fop.EntryReply) {
	l.granted |= quorum.Of(i)
	l.session[i] = r.Session
	if r.Iatt.Flags&fop.IattEarly != 0 {
		l.grantedEarly |= quorum.Of(i)
	}
}

// Adopt puts the lease of a new file into its slot. blamed are the children that lack the file, as a quorum has noted.
// Those in wrong have it with other attributes, and are blamed for these.
func (t *Table) Adopt(l *Lease, blamed, wrong set) {
	good := l.granted &^ blamed // a brick that fails one file of a batch is blamed for them all
	l.complete, l.alike = good, good == t.group.All() && wrong == 0
	l.good = [3]set{good, good, good}
	l.good[changes.Metadata] &^= wrong
	l.blamed = [3]set{blamed, blamed, 0}
	if l.askedEarly { // otherwise the first change that wants a delegation may ask at once
		t.noteEarly(l, l.grantedEarly)
	}
	s := &l.in.contents
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	if s.state != free {
		// The program's GFID was used before, and another operation has resolved it already.
		t.group.Tasks.Go(func() { t.Abandon(l) })
		return
	}
	s.adopt(l)
	t.reaper.add(t, s)
}

// Abandon gives back the lease of a file whose creation failed. The marks stay: some children may have the file.
func (t *Table) Abandon(l *Lease) {
	l.in.mu.Lock()
	l.keepDirty = true
	l.in.mu.Unlock()
	if l.granted != 0 {
		t.unlock([]*Lease{l})
	}
}
