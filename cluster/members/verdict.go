package members

import (
	"slices"
	"syscall"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// Verdict picks the error for a failed request from the errors of the children in among. A single copy may lack what
// the others have or refuse what they accept, so enough must agree: a majority of the set, or all that answered if they
// are a quorum.
//
//  1. If enough say that the inode is gone, it is.
//  2. If enough refuse or lack the inode, the refusal counts. A stale copy may return EREMCHG indefinitely, so other
//     refusals take precedence if they come from a majority.
//  3. If one returns EREMCHG, so do we, and the layer above has to look elsewhere.
//  4. Otherwise the worst failure counts, or ErrDown if there was none.
func (g *Group) Verdict(among quorum.Set, errs []error) error {
	var refused, gone, answered quorum.Set
	var refusals, losses, failures []error
	for i, err := range g.withoutFailingDisk(among, errs) {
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
	agreed := func(s quorum.Set) bool { return 2*s.Len() > len(g.Children) || s == answered && g.Quorum.Entitles(s) }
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

// withoutFailingDisk returns errs as if a brick of a witnessed pair whose disk has failed were offline, and asks for
// the right to use the other one alone. So a program pauses for a moment, where a larger set would outvote that brick.
func (g *Group) withoutFailingDisk(among quorum.Set, errs []error) []error {
	if g.WantAlone == nil || among != g.All() {
		return errs
	}
	for i := range g.Children {
		err, other := errs[i], errs[1-i]
		isDisk := fop.Errno(err) == syscall.EIO || fop.Errno(err) == syscall.EUCLEAN
		if isDisk && !fop.MayHaveChanged(other) && !g.View().Alone.Has(i) {
			g.WantAlone(quorum.Of(1 - i))
			errs = slices.Clone(errs)
			errs[i] = ErrDown
			break
		}
	}
	return errs
}

// Worst picks the error to report in GlusterFS's order, in which any answer outranks an unreachable brick. It returns
// nil if there is none.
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

// TryAnother reports whether a read that failed with err should be retried on another good copy. It should after a
// brick's failure (EIO, EUCLEAN, EMFILE) or a missing inode, but not after a refusal.
func TryAnother(err error) bool {
	return fop.MayHaveChanged(err) || fop.IsGone(err) || fop.Errno(err) == syscall.EBADFD
}
