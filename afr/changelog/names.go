package changelog

import (
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// Seen is what one copy of a directory has under a name. Its zero value: nothing.
type Seen struct {
	GFID fop.GFID
	Type fop.FileType
	// Adopted: another program put the inode on the brick, past the volume. A copy without the name never had it.
	Adopted bool
}

// A NameVote decides what a name refers to when copies of its directory disagree.
type NameVote struct {
	N    int // of children
	Seen [quorum.MaxBricks]Seen
	// Voters are the copies that are asked: the directory's sources. If there are none, since all copies have missed
	// changes of names, all are asked, and Merge is set.
	Voters quorum.Set
	Merge  bool
	// Lives tells which children have an inode under some other name that is right.
	Lives func(fop.GFID) quorum.Set
	// ContentLost: a copy of the file that stored data is gone, and no copy that is left has the whole content. Of
	// other inodes: the one copy that is left blames itself.
	ContentLost func(Seen) bool
	// Unfinished: all copies of the file say that a change is under way, so that its creation may never have ended.
	Unfinished func(Seen) bool
	// Only for Merge. Changed are the voters that have recorded a change of this name that others missed. Complete are
	// the voters that have recorded all such changes in the directory.
	Changed, Complete quorum.Set
}

// A Decision is what a name is to refer to; the zero GFID: nothing.
type Decision struct {
	Seen
	From int // a child that has it
	// Conflict: copies have different inodes under the name, and no majority. The user has to choose.
	Conflict bool
}

// Decide says what the name refers to.
//
// The voters have all changes that were acknowledged. If they differ, a change was cut short, and both outcomes are
// right. But no file may be lost, and the two names of a rename must come to the same end. So the first rule counts
// that applies:
//
//  1. What another program put on some bricks stays, if the other voters have nothing under the name, nor the inode.
//  2. The side with the most votes wins; of equal sides that with the first child. What it has stays, unless that is a
//     file whose content is lost, and either a voter does not have it under the name or its creation is unfinished.
//  3. If the winning side has nothing, or such a file, another inode may stay: one that no winner has under another
//     name, if its content is not lost. It may be the last copy. Example: a creation was cut short on one of two
//     bricks. But if the winners are a majority of the replicas, it goes. It was never acknowledged, or is being
//     removed. Exception: a file that has replaced the winners' file stays unless its own content is lost. Else a
//     failed rename would take its target's name away. That file may keep its old name, too.
//  4. Else the name goes.
//
// With Merge there are acknowledged changes on both sides: see merge. testdata/names.txt has an example for each rule.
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

// merge is Decide when acknowledged changes stand against each other:
//
//  1. If only some copies have recorded a change of the name, they changed it last, and what they have counts
//     (lastChange). Example: A missed that x was made, and B missed that y was removed. Then x stays, and y goes.
//  2. Of different inodes under the name, that which a majority of the replicas has; else it is a conflict.
//  3. A name that only some have stays. Exceptions: a file whose content is lost, and a directory that is elsewhere on
//     the others. A directory has one name: that which more copies have, or the first one.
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

// lastChange returns what the copies have that recorded a change of the name, if they agree, and all others have surely
// not changed it.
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

// adopted returns what another program put on some voters, if rule 1 applies.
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

// hopeless reports whether a file is not worth its name: the content is lost, and its removal was begun, or its
// creation never ended.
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
