package changelog

import (
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// Seen is what one copy of a directory has under a name, or zero if it has nothing.
type Seen struct {
	GFID fop.GFID
	Type fop.FileType
	// Adopted is set if the inode was put directly on the brick, so a copy without the name never had it.
	Adopted bool
}

// A NameVote decides what a name refers to when copies of its directory disagree.
type NameVote struct {
	N    int // of children
	Seen [quorum.MaxBricks]Seen
	// Voters are the directory's sources. If there are none because every copy is stale, all copies vote and Merge is
	// set.
	Voters quorum.Set
	Merge  bool
	// Lives returns the children that have an inode under another valid name.
	Lives func(fop.GFID) quorum.Set
	// ContentLost reports whether a data copy of a file is gone and no remaining one is complete. For other types, it
	// reports whether the only remaining copy blames itself.
	ContentLost func(Seen) bool
	// Unfinished reports whether all copies of a file are dirty, so that its creation may never have completed.
	Unfinished func(Seen) bool
	// Only for Merge. Changed are the voters that have recorded a change of this name that others missed. Complete are
	// the voters that have recorded all such changes in the directory.
	Changed, Complete quorum.Set
}

// A Decision is what a name should refer to. The zero GFID means that it is removed.
type Decision struct {
	Seen
	From int // a child that has it
	// Conflict is set if the copies have different inodes and no majority, so the user has to choose.
	Conflict bool
}

// Decide returns what the name should refer to.
//
// The voters have all acknowledged changes, and the journal decides interrupted links, unlinks, rmdirs and renames. So
// voters differ only after an interrupted creation or an operation without a record. Either outcome is valid then, but
// no file may be lost. The first matching rule applies:
//
//  1. An adopted inode stays if the other voters have neither the name nor the inode.
//  2. The largest side wins, or in a tie the one with the first child. Its inode stays, unless the content is lost and
//     either a voter lacks the name or the creation is unfinished.
//  3. If the winners have nothing worth keeping, another voter's inode stays, since it may be the last copy. That
//     excludes a file whose content is lost, and a directory that a winner has elsewhere. If the winners are a majority
//     of the replicas, the inode was never acknowledged or is being deleted, and it goes too, unless it is a file that
//     replaced theirs: a failed rename must not remove its target's name.
//  4. Otherwise the name is removed.
//
// With Merge, both sides have acknowledged changes; see merge. testdata/names.txt has an example of each rule.
func (v *NameVote) Decide() Decision {
	if v.Merge {
		if d, ok := v.lastChange(); ok {
			return d
		}
	}
	if s, ok := v.adopted(); ok {
		return v.keep(s)
	}
	winners := v.winners()
	first := v.Seen[max(winners.Lowest(), 0)] // without voters, what the first child has stays
	others := v.others(first.GFID)
	if v.Merge && len(others) > 0 {
		return v.merge(first, others)
	}
	if !first.GFID.IsZero() && (!v.hopeless(first) || v.Merge) {
		return v.keep(first)
	}
	majority := 2*winners.Len() > v.N
	for _, o := range others {
		replaced := !first.GFID.IsZero() && o.Type != fop.TypeDir
		if (replaced || !majority && (o.Type != fop.TypeDir || v.Lives(o.GFID)&winners == 0)) && !v.ContentLost(o) {
			return v.keep(o)
		}
	}
	return Decision{}
}

// merge is Decide for conflicting acknowledged changes:
//
//  1. If only some copies recorded a change of the name, they changed it last and win (lastChange). If A missed the
//     creation of x and B the removal of y, x stays and y goes.
//  2. Among different inodes, the one on a majority of the replicas wins. Otherwise there is a conflict.
//  3. A name that only some have stays, except for a file whose content is lost. A directory that the others have
//     elsewhere can keep only one name: the more common one, or in a tie the first child's.
func (v *NameVote) merge(first Seen, others []Seen) Decision {
	if first.GFID.IsZero() {
		first, others = others[0], others[1:]
	}
	if len(others) > 0 {
		for i := range v.Voters.Each {
			if s := v.Seen[i]; !s.GFID.IsZero() && 2*v.holders(s.GFID).Len() > v.N {
				return v.keep(s)
			}
		}
		return Decision{Conflict: true}
	}
	if v.hopeless(first) {
		return Decision{}
	}
	with := v.holders(first.GFID)
	without := v.Voters &^ with
	if first.Type == fop.TypeDir && v.Lives(first.GFID)&without != 0 {
		if without.Len() > with.Len() || without.Len() == with.Len() && without.Lowest() < with.Lowest() {
			return Decision{}
		}
	}
	return v.keep(first)
}

// lastChange follows the copies that recorded a change of the name, if they agree and no other copy can have changed
// it.
func (v *NameVote) lastChange() (d Decision, ok bool) {
	if v.Changed == 0 || v.Voters&^(v.Changed|v.Complete) != 0 {
		return Decision{}, false
	}
	s := v.Seen[v.Changed.Lowest()]
	for i := range v.Changed.Each {
		if v.Seen[i].GFID != s.GFID {
			return Decision{}, false
		}
	}
	return v.keep(s), !v.hopeless(s)
}

// adopted returns the inode to which rule 1 applies, if any.
func (v *NameVote) adopted() (s Seen, ok bool) {
	var without quorum.Set
	for i := range v.Voters.Each {
		switch o := v.Seen[i]; {
		case o.GFID.IsZero():
			without |= quorum.Of(i)
		case !o.Adopted || ok && o.GFID != s.GFID:
			return Seen{}, false
		default:
			s, ok = o, true
		}
	}
	return s, ok && without != 0 && v.Lives(s.GFID)&without == 0
}

// hopeless reports whether a file's content is lost, and it was also partly removed or never fully created.
func (v *NameVote) hopeless(s Seen) bool {
	return !s.GFID.IsZero() && v.ContentLost(s) && (v.holders(s.GFID) != v.Voters || v.Unfinished(s))
}

// winners returns the side with the most votes.
func (v *NameVote) winners() quorum.Set {
	return v.Voters.LargestSide(func(i, k int) bool { return v.Seen[i].GFID == v.Seen[k].GFID })
}

// holders returns the voters that have g under the name.
func (v *NameVote) holders(g fop.GFID) (s quorum.Set) {
	for i := range v.Voters.Each {
		if v.Seen[i].GFID == g {
			s |= quorum.Of(i)
		}
	}
	return s
}

// others returns the inodes that voters have under the name besides g.
func (v *NameVote) others(g fop.GFID) (out []Seen) {
	known := map[fop.GFID]bool{g: true, {}: true}
	for i := range v.Voters.Each {
		if h := v.Seen[i].GFID; !known[h] {
			known[h] = true
			out = append(out, v.Seen[i])
		}
	}
	return out
}

// keep decides for s.
func (v *NameVote) keep(s Seen) Decision {
	if with := v.holders(s.GFID); !s.GFID.IsZero() && with != 0 {
		return Decision{Seen: s, From: with.Lowest()}
	}
	return Decision{}
}
