package lease

import (
	"context"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Ledger is the way in which a kind of set records, in the xattrs of an inode, which of its copies are up to date.
// Leases decide when to write these records, and leave their format and meaning to the Ledger. Its methods must be safe
// for concurrent use.
type Ledger interface {
	// Xattrs returns the names of the xattrs that Assess needs.
	Xattrs() []string
	// Dirty returns the xattrop delta that marks a copy as having so many changes in progress.
	Dirty(changes.Counters) fop.Xattr
	// Blame returns the deltas that record that each brick in missed has missed so many changes.
	Blame(c changes.Counters, missed quorum.Set) []fop.Xattr
	// Assess interprets the answers, by brick, to a lock request that has added the dirty mark own. It returns ESTALE
	// if the inode was deleted while the bricks that still have it were offline, and another error if it cannot tell.
	// The Condition is valid in either case.
	Assess(ctx context.Context, g fop.GFID, own changes.Counters,
		answers []xlator.Result[*fop.LockReply]) (Condition, error)
	// AwaitRemovers waits for clients that may be deleting g right now. present are the bricks that have it.
	AwaitRemovers(ctx context.Context, q *fop.Req, g fop.GFID, present quorum.Set)
	// Review reads the marks of g, passes them to Table.Remember, and returns the copies with and without a name.
	Review(ctx context.Context, g fop.GFID) (named, unlinked quorum.Set, err error)
}

// A Condition is what the bricks have recorded about the copies of an inode. Its arrays are indexed by changes.Class.
type Condition struct {
	Present, Gone quorum.Set                  // the bricks that have the inode, and those that say that they do not
	Good          [changes.Classes]quorum.Set // the copies that have missed nothing
	Stale         quorum.Set                  // the bricks that are blamed for data or metadata
	StaleData     quorum.Set                  // those of Stale that are blamed for data
	Interrupted   [changes.Classes]bool       // good copies may differ, because a change did not finish
	Dirty         [changes.Classes]quorum.Set // the copies that have a dirty mark, apart from the caller's
	Blameless     bool                        // no brick is blamed for anything
	Identical     bool                        // every brick has a copy, and all are the same
}

// OnlyOwnMarks reports whether no copy is dirty, apart from the caller's mark.
func (c *Condition) OnlyOwnMarks() bool { return c.Dirty == [changes.Classes]quorum.Set{} }
