package lease

import (
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// ForNewFile prepares the lease for a new file, whose create request carries the lock and the mark. parent is the entry
// lease on its directory, and delegation also asks for a write delegation. The caller must call Adopt or Abandon.
func (t *Table) ForNewFile(in *Inode, parent *Lease, delegation bool) *Lease {
	l := &Lease{
		in:              in,
		owner:           t.NewOwner(),
		dirty:           changes.One(changes.Data, changes.Metadata),
		connections:     parent.connections,
		askedDelegation: delegation,
		trails:          parent.Trails() && parent.Members(t.group.View()) == t.group.All(),
		lastUse:         time.Now(),
	}
	l.regions.synced = l.lastUse
	l.recalls = in.recallsNow()
	l.progress[changes.Data].advance()
	l.progress[changes.Metadata].advance()
	return l
}

// Lock is the lock that the children grant with the new file.
func (l *Lease) Lock(domain string) *fop.Lock {
	return &fop.Lock{Domain: domain, Owner: l.owner, WriteDelegation: l.askedDelegation}
}

// Dirty returns the mark to store with the new file.
func (t *Table) Dirty(l *Lease) fop.Xattr {
	return t.ledger.Dirty(l.marks())
}

// NoteCreated records that child i has created and locked the file. Calls must not be concurrent.
func (l *Lease) NoteCreated(i int, r *fop.EntryReply) {
	l.granted |= quorum.Of(i)
	l.session[i] = r.Session
	if r.Iatt.Flags&fop.IattWriteDelegated != 0 || l.trails && !r.Iatt.Known() { // the grant is checked later
		l.grantedDelegation |= quorum.Of(i)
	}
}

// Adopt installs the lease of a new file. A quorum blames the children in blamed for lacking it, and those in wrong are
// blamed for having different attributes.
func (t *Table) Adopt(l *Lease, blamed, wrong set) {
	good := l.granted &^ blamed // a brick that fails one file of a batch is blamed for them all
	l.complete, l.identical = good, good == t.group.All() && wrong == 0
	l.good = [3]set{good, good, good}
	l.good[changes.Metadata] &^= wrong
	l.noteClean(good)
	l.blamed, l.everBlamed, l.onlyOwnMarks = [3]set{blamed, blamed, 0}, blamed, true
	if l.askedDelegation { // otherwise the first change that wants a delegation may ask at once
		t.noteDelegation(l, l.grantedDelegation)
	}
	s := &l.in.contents
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	if s.state != free {
		// The GFID was used before, and another operation has already leased it.
		t.group.Tasks.Go(func() { t.Abandon(l) })
		return
	}
	s.adopt(l)
	t.reaper.add(t, s)
}

// Abandon releases the lease of a failed creation. The marks stay, since some children may have the file.
func (t *Table) Abandon(l *Lease) {
	l.in.mu.Lock()
	l.keepDirty = true
	l.in.mu.Unlock()
	if l.granted != 0 {
		t.unlock([]*Lease{l})
	}
}
