package members

import (
	"slices"
	"syscall"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// Verdict picks the error to report for a request that failed, from the errors by child; only those of the children in
// among count. One copy may lack what the others have, or refuse what they would do. So enough replicas have to agree:
// more than half of the set, or all that answered, if these are a quorum.
//
//  1. If enough say that the inode is gone, it is.
//  2. If enough do not do it, the request is refused: at least one refuses, and the others refuse or lack the inode.
//     A stale copy may say for ever that the inode has moved. So if more than half refuse for other reasons, these
//     count (rebalanced replica 3, seed 299).
//  3. If one says that the inode has moved to another subvolume, the layer above has to look.
//  4. Else the worst failure counts, and ErrDown if there was none.
func (g *Group) Verdict(among quorum.Set, errs []error) error {
	var refused, gone, answered quorum.Set
	var refusals, losses, failures []error
	for i, err := range errs {
		switch {
		case err == nil || !among.Has(i):
			continue
		case fop.MayHaveChanged(err):
			failures = append(failures, err)
		case fop.IsGone(err):
			gone |= quorum.Of(i)
			losses = append(losses, err)
		default:
			refused |= quorum.Of(i)
			refusals = append(refusals, err)
		}
		if !fop.IsDown(err) {
			answered |= quorum.Of(i)
		}
	}
	agreed := func(s quorum.Set) bool { return 2*s.Len() > len(g.Children) || s == answered && g.Quorum.Met(s) }
	if others := slices.DeleteFunc(slices.Clone(refusals), fop.IsMoved); 2*len(others) > len(g.Children) {
		refusals = others
	}
	switch {
	case agreed(gone):
		return Worst(losses)
	case refused != 0 && agreed(refused|gone):
		return Worst(refusals)
	case slices.ContainsFunc(refusals, fop.IsMoved):
		return syscall.EREMCHG
	case len(failures) > 0:
		return Worst(failures)
	}
	return ErrDown
}

// Worst picks the error to report of several, in GlusterFS's order: what a brick said comes before what could not be
// reached. nil: there is none.
func Worst(errs []error) error {
	rank := func(e error) int {
		switch fop.Errno(e) {
		case syscall.ENOTCONN:
			return 0
		case syscall.ENOSPC, syscall.EDQUOT:
			return 2
		case syscall.ESTALE:
			return 3
		case syscall.ENOENT:
			return 4
		case syscall.ENODATA:
			return 5
		}
		return 1
	}
	var worst error
	for _, e := range errs {
		if e != nil && (worst == nil || rank(e) > rank(worst)) {
			worst = e
		}
	}
	return worst
}

// TryAnother reports whether another good copy may answer better than the one that said err to a reading fop. That is
// so if err tells of the brick (EIO, EUCLEAN, EMFILE), or that it lacks the inode; not if the fop is refused.
func TryAnother(err error) bool {
	return fop.MayHaveChanged(err) || fop.IsGone(err) || fop.Errno(err) == syscall.EBADFD
}
