package heal

import (
	"context"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// A removed file could come back with old content under a name that was never acknowledged. Example (tests/sim,
// TestStaleCopyOutlivesTheOthers):
//
//  1. Brick C is away. A rename is cut short: A does it, and B does not.
//  2. A is away. B and C write the file, and remove its old name. Their copies go, and with them their blame of A.
//  3. A's copy looks good, and the vote on the new name would keep it as the last one.
//
// All marks may be those of a new file which B has lost with its power, and which has to stay. So B and C keep a
// tombstone: the record that a copy was removed while it blamed some brick (xlators/index).

// tombstones is what the children without an inode say about its removal.
type tombstones struct {
	on     set // these have a tombstone
	unsure set // these are away, or fail
}

// tombstonesOf asks, once, for the tombstones of an inode. They matter only if a quorum may lack it: else each
// acknowledged change is known to a copy that is there. A symbolic link does not change.
func (n *nameHealing) tombstonesOf(ctx context.Context, g fop.GFID) tombstones {
	if t, asked := n.tombstones[g]; asked {
		return t
	}
	c := n.copiesOf(ctx, g)
	if n.h.Quorum.Divides() || c.typ() == fop.TypeLink || !n.h.Quorum.Met(n.h.all()&^c.m.Replied) {
		return tombstones{}
	}
	n.tombstones[g] = n.askTombstones(ctx, g)
	return n.tombstones[g]
}

// askTombstones asks the children that lack an inode for its tombstone.
func (n *nameHealing) askTombstones(ctx context.Context, g fop.GFID) tombstones {
	c := n.copiesOf(ctx, g)
	got := on(c.missing, func(i int) (*fop.Answer, error) {
		return n.h.children[i].Brick().Tombstone(ctx, &fop.TombstoneReq{Req: n.dir.held.req(i), GFID: g})
	})
	t := tombstones{unsure: n.h.unheard(c)}
	for i := range c.missing.Each {
		switch {
		case isUnknownQuestion(got[i].Err):
		case got[i].Err != nil:
			t.unsure |= only(i)
		case got[i].Reply.Yes:
			t.on |= only(i)
		}
	}
	return t
}

// removedByQuorum reports whether an inode must lose the vote, since a quorum has tombstones of it.
//
// Tombstones could take an acknowledged name away. So they count only if a voter lacks the inode under this name.
// Both outcomes are right then. Its vote may have been taken while this name waited for it (TestDenseFaults, seed
// 5257648).
//
// Exception: that voter has another directory there. Example: "mv x y" over a directory is cut short, and x goes back
// to its old name. The failed rename would have removed y.
func (n *nameHealing) removedByQuorum(ctx context.Context, g fop.GFID) bool {
	disputed := false
	for i := range n.dir.copies.m.VotersButForPrecaution().Each {
		switch s := n.seen[i]; {
		case s.GFID == g:
		case s.Type == fop.TypeDir:
			return false
		default:
			disputed = true
		}
	}
	return disputed && n.dir.direction.Doubt != changelog.Split && n.h.Quorum.Met(n.tombstonesOf(ctx, g).on)
}

// awaitTombstones is the last step of the vote. New copies of the chosen inode could make old content good. So the name
// waits if a child that cannot say may complete a quorum of tombstones.
//
// Exception: nothing was cut short in the directory. Then the tombstones are of an earlier inode with that GFID, such
// as a linkto file (TestOldTombstoneInRollingRestart).
func (n *nameHealing) awaitTombstones(ctx context.Context) (mustWait bool) {
	if n.decision.GFID.IsZero() || n.wrong() == 0 || !n.dir.direction.Differ {
		return false
	}
	if t := n.tombstonesOf(ctx, n.decision.GFID); t.unsure == 0 || !n.h.Quorum.Met(t.on|t.unsure) {
		return false
	}
	n.dir.postpone("the brick that knows whether a file was removed is offline")
	return true
}

// DropTombstones has a child drop its tombstones of inodes that no child has any more, or that it has again. It gives
// way to programs, and ends with ctx. ENOTCONN: a child is away, so the other tombstones stay.
func (h *Healer) DropTombstones(ctx context.Context, child int) error {
	return h.indexed(ctx, child, fop.IndexTombstones, func(e *fop.Dirent) error {
		defer h.turn(ctx).end()
		switch c := h.lookUnlocked(ctx, e.Iatt.GFID); {
		case ctx.Err() != nil:
			return ctx.Err()
		case h.unheard(c) != 0 && h.unheard(h.lookUnlocked(ctx, fop.RootGFID)) != 0:
			return errDown
		case h.unheard(c) != 0, c.m.Replied != 0 && !c.m.Replied.Has(child):
			return nil
		}
		_, err := h.children[child].Brick().Tombstone(ctx, &fop.TombstoneReq{Req: fop.Req{Caller: caller()},
			GFID: e.Iatt.GFID, Drop: true})
		return err
	})
}
