package mdcache

import "github.com/gofs/gofs/xlators/fop"

// A replica set that may have missed a recall ends its term, and that voids only what it has answered for:
//
//	a file's attributes and data              the file's set
//	a directory's attributes and listing      the sets with a copy of it
//	a name                                    the sets of the inode that it refers to
//	the absence of a name                     its hashed set, if that decides (fop.Absent)
//
// Names are cached under their directory's delegation on those sets. So they outlast the rest of the directory, and can
// be learned while it has only a partial delegation (fop.IattNamesDelegated).

// A basis is what a cached answer rests on: these sets must have delivered all recalls since the term.
type basis struct {
	sets fop.Sets
	term uint64
}

// A name is what a directory is known to have under some name.
type name struct {
	gfid fop.GFID // zero for a negative entry
	basis
}

// accepts reports whether an answer with this basis may be used for t.
func (t question) accepts(b basis) bool {
	if !t.cacheable {
		return false
	}
	since, now := t.source.RecallsSince(b.sets)
	return now && since <= b.term
}

// hasEnded reports whether an answer with this basis can never be used again. One that t does not accept may be good
// again once an idle set has been polled.
func (t question) hasEnded(b basis) bool {
	since, _ := t.source.RecallsSince(b.sets)
	return since > b.term
}

// holds reports whether the inode has a delegation that is valid for t. mu is held.
func (in *inode) holds(t question) bool {
	return in != nil && in.delegated && !in.partial && t.accepts(in.basis)
}

// covers reports whether the inode has been delegated without interruption since t. Otherwise another client may have
// changed it after the reply, without a recall. mu is held.
func (in *inode) covers(t question) bool { return in != nil && !in.partial && in.coversOn(t, in.sets) }

// coversOn is covers for some of the sets that have granted the delegation. mu is held.
func (in *inode) coversOn(t question, sets fop.Sets) bool {
	return in.delegated && in.gained <= t.gains && in.recalled <= t.at && t.accepts(basis{sets, min(in.term, t.term)})
}

// current reports whether the inode's cached attributes may be used for t.
func (in *inode) current(t question) bool {
	return in != nil && in.changing == 0 && in.iatt.Known() && in.holds(t)
}

// includes reports whether the inode's delegation lasts, and makes that in a unnecessary. One that write-behind has
// predicted may name more sets than the inode has come to lie on. mu is held.
func (in *inode) includes(t question, a *fop.Iatt) bool {
	same := in.sets == a.Sets && !in.partial || isPartial(a) && in.sets.Contains(a.Sets)
	return in.delegated && same && !t.hasEnded(in.basis)
}

// isPartial reports whether only some copies of a directory have granted the delegation in a.
func isPartial(a *fop.Iatt) bool { return a.Flags&fop.IattNamesDelegated != 0 }

// delegate replaces the inode's delegation with that in a, from the reply to t. Names have their own basis, and stay.
// mu is held.
func (m *memory) delegate(t question, in *inode, a *fop.Iatt) {
	names := in.names
	in.forget()
	m.serial++
	in.delegated, in.partial, in.basis, in.serial, in.names = true, isPartial(a), basis{a.Sets, t.term}, m.serial, names
}

// nameFor returns the entry for a name that the reply to t has shown to refer to a, or to be absent on a.Sets if a has
// no GFID. ok is false unless the directory's delegation covers that reply. mu is held.
func (in *inode) nameFor(t question, a *fop.Iatt) (n name, ok bool) {
	n = name{a.GFID, basis{a.Sets, t.term}}
	if in == nil {
		return n, false
	}
	if isPartial(a) || !in.sets.Contains(a.Sets) {
		n.sets = in.sets
		return n, in.covers(t)
	}
	return n, in.coversOn(t, n.sets)
}

// named returns the inode that a name in dir refers to, or zero if there is none. known is false if the cache cannot
// tell. mu is held.
func (m *memory) named(t question, dir *inode, name string) (g fop.GFID, known bool) {
	if dir == nil {
		return g, false
	}
	n, cached := dir.names[name]
	if !cached {
		return g, dir.whole && dir.holds(t)
	}
	if m.hasMoved(n) || !t.accepts(n.basis) {
		return g, false
	}
	return n.gfid, true
}

// hasMoved reports whether a name's inode has migrated, so that other sets now answer for the name. mu is held.
func (m *memory) hasMoved(n name) bool {
	in := m.peek(n.gfid)
	return in != nil && in.delegated && !n.sets.Contains(in.sets)
}
