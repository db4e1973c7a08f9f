package read

import (
	"context"
	"maps"
	"slices"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A brick that misses a link or unlink is blamed in the directory, not in the file, so even a good copy can have a
// stale link count. That would make tar store the file twice, and break locking by link(2). We therefore count the
// names in each directory on a good copy of that directory.

// nameCounts says, by child, how many names a file has in one directory.
type nameCounts [quorum.MaxBricks]uint32

// linkCount returns the link count of the surveyed file. It falls back to told, the count on the copy being read, if a
// brick cannot list the names, for example because storage.gfid2path is off.
func (r *Reader) linkCount(ctx context.Context, s *Survey, told uint32) uint32 {
	if s.Clean || told == 0 || told > fop.MostLinks || s.Present.Len() < 2 || !s.linked() {
		return told
	}
	byDirectory, complete := r.countNames(ctx, s)
	if !complete {
		return told
	}
	var count uint32
	for _, dir := range slices.SortedFunc(maps.Keys(byDirectory), fop.GFID.Compare) { // the simulation needs one order
		count += r.namesIn(ctx, dir, byDirectory[dir], s.Present)
	}
	return max(count, 1) // 0 would say that the file is removed, which is not decided here
}

// isLinked reports whether an inode is a file with more than one name.
func isLinked(a *fop.Iatt) bool { return !a.IsDir() && a.Nlink > 1 }

// linked reports whether some copy of the file has more than one name.
func (s *Survey) linked() bool {
	for i := range s.Present.Each {
		if isLinked(&s.Replies[i].Iatt) {
			return true
		}
	}
	return false
}

// countNames asks the surveyed copies for their names. complete is set if each list matches that copy's link count.
func (r *Reader) countNames(ctx context.Context, s *Survey) (byDirectory map[fop.GFID]nameCounts, complete bool) {
	byDirectory = map[fop.GFID]nameCounts{}
	for i, a := range members.Ask(s.Present, func(i int) ([]fop.Link, error) {
		return xlator.LinksOn(ctx, r.group.Children[i], members.Internal, s.Iatt.GFID), nil
	}).Each {
		if len(a.Reply) != int(s.Replies[i].Iatt.Nlink) {
			return nil, false
		}
		for _, link := range a.Reply {
			if counts := byDirectory[link.Parent]; !heal.Parked(link.Name) {
				counts[i]++
				byDirectory[link.Parent] = counts
			}
		}
	}
	return byDirectory, true
}

// namesIn returns how many names a file has in dir, from what its copies in present say.
func (r *Reader) namesIn(ctx context.Context, dir fop.GFID, counts nameCounts, present set) uint32 {
	if n, agreed := counts.most(present); agreed == present {
		return n
	}
	good, err := r.goodWithArbiter(ctx, dir, changes.Entry)
	switch {
	case fop.IsGone(err), err == nil && good != 0 && good&present == 0: // the good copies have no such file
		return 0
	case err != nil, good == 0:
		good = counts.having() // a copy that lacks the directory would say 0 (TestLinkCountWithDirectoryOnOneBrick)
	}
	n, _ := counts.most(good & present)
	return n
}

// having returns the children that have a name.
func (c nameCounts) having() (s set) {
	for i, n := range c {
		if n > 0 {
			s |= quorum.Of(i)
		}
	}
	return s
}

// most returns the most common count in s, and the children that have it. Good copies can differ while an operation is
// in progress or interrupted. Ties go to the lowest child in every directory, so a file being renamed is counted once.
func (c nameCounts) most(s set) (n uint32, with set) {
	if with = s.LargestSide(func(i, k int) bool { return c[i] == c[k] }); with != 0 {
		n = c[with.Lowest()]
	}
	return n, with
}

// statOn asks child i, whose copy of the inode is good. certain is false if its link count may be stale all the same.
// Unless it is sound, the others are asked at the same time to find that out.
func (r *Reader) statOn(ctx context.Context, q *fop.StatReq, i int) (reply *fop.StatReply, certain bool, err error) {
	if !q.ByProgram() || r.group.Clean.Sound().Has(i) {
		reply, err = r.group.Children[i].Stat(ctx, q)
		return reply, true, err
	}
	answers := members.Ask(r.group.View().Up|quorum.Of(i), func(k int) (*fop.StatReply, error) {
		return r.group.Children[k].Stat(ctx, q)
	})
	certain = true
	for _, a := range answers.Each {
		certain = certain && (a.Err != nil || !isLinked(&a.Reply.Iatt))
	}
	return answers.Of(i), certain, answers.Errs()[i]
}
