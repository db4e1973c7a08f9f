package heal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A lost file is one whose latest data went with a dead disk. That disk's blame went too, so the stale copies would
// look good beside an empty brick. Every copy therefore carries the mark changelog.Lost. The file's names and
// attributes are healed as usual, with empty copies where there are none, so that it holds up nothing else. Its data is
// in split-brain until the administrator deletes it or accepts what is left.

// Errors of Resolve for a lost file.
var (
	ErrNotCreated = errors.New("it has yet to be created on the new brick; run gofs volume heal VOL, and try again")
	ErrEmptyCopy  = errors.New("the chosen copy is empty, while another brick has an older version; choose that one " +
		"with source-brick")
	ErrNothingLeft = errors.New("none of its data is left; delete it, or add force to keep it as an empty file")
	ErrLostShard   = errors.New("it is part of a sharded file, which would get old data or zeros in the middle of " +
		"new data; delete that file, or add force to accept this")
)

// MarkLost marks the files in child's index that are lost if only the survivors remain. The marks are on disk when it
// returns, and it may be repeated. It needs neither locks nor a quorum, since nobody can write to such a file.
func (h *Healer) MarkLost(ctx context.Context, child int, survivors quorum.Set) error {
	var unfilled []fop.GFID // directories of which only the arbiter has a good copy
	err := h.Pending(ctx, child, func(g fop.GFID) error {
		return h.markIf(ctx, g, survivors, func(c *copies) bool {
			good := c.m.Replied &^ c.m.Blamed(changes.Entry)
			if c.typ() == fop.TypeDir && good == only(child) && good&h.stores() == 0 {
				unfilled = append(unfilled, g)
			}
			return h.lacksData(ctx, g, c)
		})
	})
	if err != nil {
		return err
	}
	// A data brick that is being rebuilt is not blamed for each file that it has yet to get. If a client had that file
	// dirty, the healer would take it for an interrupted creation, and remove it.
	return h.markBelow(ctx, child, unfilled, survivors, func(c *copies) bool { return c.m.Replied == only(child) })
}

// MarkAllLost is MarkLost for survivors that cannot know what they have missed, because all bricks that may have blamed
// them are dead. Any file that child has may then be old, so it marks them all.
func (h *Healer) MarkAllLost(ctx context.Context, child int, survivors quorum.Set) error {
	return h.markBelow(ctx, child, []fop.GFID{fop.RootGFID}, survivors, func(*copies) bool { return true })
}

// markedAtOnce is how many files markBelow marks in parallel.
const markedAtOnce = 64

// markBelow marks the affected files that child has in dirs and in their affected subdirectories, and syncs the
// survivors.
func (h *Healer) markBelow(ctx context.Context, child int, dirs []fop.GFID, survivors set,
	affected func(*copies) bool) error {
	isLost := func(c *copies) bool { return affected(c) && !c.isPlaceholder() }
	for ; len(dirs) > 0; dirs = dirs[1:] {
		var files errgroup.Group
		files.SetLimit(markedAtOnce)
		err := h.Indexed(ctx, child, dirs[0], func(e *fop.Dirent) error {
			switch g := e.Iatt.GFID; e.Iatt.Type {
			case fop.TypeReg:
				files.Go(func() error { return h.markIf(ctx, g, survivors, isLost) })
			case fop.TypeDir:
				c, err := h.lookAmong(ctx, h.newLock(g), survivors)
				if err == nil && affected(c) {
					dirs = append(dirs, g)
				}
				return err
			}
			return nil
		})
		if err := cmp.Or(files.Wait(), err); err != nil {
			return err
		}
	}
	_, err := h.syncAll(ctx, survivors)
	return err
}

// markIf marks the survivors' copies of g as lost if isLost says so.
func (h *Healer) markIf(ctx context.Context, g fop.GFID, survivors set, isLost func(*copies) bool) error {
	l := h.newLock(g)
	c, err := h.lookAmong(ctx, l, survivors)
	if err != nil || !isLost(c) {
		return err
	}
	return l.markLost(ctx, g, c)
}

// lookAmong returns the survivors' copies of l's inode, without locking it. It fails unless they all answer.
func (h *Healer) lookAmong(ctx context.Context, l *lock, survivors set) (*copies, error) {
	l.Held = survivors
	c := h.look(ctx, l, l.GFID)
	if silent := survivors & h.unheard(c); silent != 0 {
		return nil, fmt.Errorf("%s does not answer for gfid:%s", h.Names[silent.Lowest()], l.GFID)
	}
	return c, nil
}

// lacksData reports whether the children that have answered cannot supply a file's latest data. If none of them is
// blamed, it is merely being created or removed.
func (h *Healer) lacksData(ctx context.Context, g fop.GFID, c *copies) bool {
	blamed := c.m.Blamed(changes.Data) & (c.m.Replied | c.missing)
	return c.typ() == fop.TypeReg && blamed&h.stores() != 0 && !h.Format.HasLatest(ctx, h.file(g, c))
}

// markLost gives changelog.Lost to the copies of g that lack it, and enters that in c.
func (l *lock) markLost(ctx context.Context, g fop.GFID, c *copies) error {
	for i := range (c.m.Replied &^ c.m.MarkedLost()).Each {
		own := &c.m.Pending[i][i][changes.Data]
		delta := changelog.Lost + *own%changelog.Lost - *own // also right for a damaged counter
		err := l.addMarks(ctx, g, only(i), l.h.blameDeltas(changes.Counters{changes.Data: delta}, only(i)))
		if err != nil && !fop.IsGone(err) {
			return fmt.Errorf("%s cannot mark gfid:%s: %w", l.h.Names[i], g, err)
		}
		*own += delta
	}
	return nil
}

// isLost reports whether a file waits for the administrator's decision.
func (c *copies) isLost() bool { return c.m.ChangesLost() && !c.isPlaceholder() }

// isPlaceholder reports whether all copies agree that a file has no data to lose.
func (c *copies) isPlaceholder() bool {
	for i := range c.m.Replied.Each {
		if !c.iatt[i].IsPlaceholder() {
			return false
		}
	}
	return true
}

// withData returns the copies of a file that are not empty.
func (h *Healer) withData(c *copies) (s set) {
	for i := range (c.m.Replied & h.stores()).Each {
		if c.iatt[i].Size > 0 {
			s |= only(i)
		}
	}
	return s
}

// onlyOnArbiter reports whether all data bricks have said that they lack a regular file which the arbiter has.
func (h *Healer) onlyOnArbiter(c *copies) bool {
	return c.m.Replied != 0 && c.typ() == fop.TypeReg && h.stores()&^c.missing == 0
}

// keepReplacedFile overrules a vote for a lost file of which nothing is left, if a stale brick still has the file that
// it replaced. To the user that is the older version, so it keeps the name and becomes the lost file. It returns true
// if the name has to wait.
func (n *nameHealing) keepReplacedFile(ctx context.Context) (mustWait bool) {
	if n.decision.Type != fop.TypeReg || !n.h.hasWholeCopies() {
		return false
	}
	for i := range (n.wrong() & n.h.stores()).Each {
		old := n.seen[i]
		if old.Type != fop.TypeReg || n.iatt[i].Size == 0 {
			continue
		}
		c := n.copiesOf(ctx, n.decision.GFID)
		lost := c.m.ChangesLost() || n.h.onlyOnArbiter(c)
		if !lost || c.isPlaceholder() || n.h.withData(c) != 0 || n.isNeeded(ctx, old.GFID, 0, 0) {
			continue
		}
		if n.h.unheard(c) != 0 {
			n.dir.postpone("an offline brick may have the data of a lost file")
			return true
		}
		replaced := n.h.look(ctx, n.dir.held, old.GFID)
		if !replaced.m.Replied.Has(i) || n.dir.held.markLost(ctx, old.GFID, replaced) != nil {
			n.dir.postpone("the older version of a lost file could not be marked")
			return true
		}
		n.decision = changelog.Decision{Seen: old, From: i}
		break
	}
	return false
}

// checkRemains refuses to resolve a lost file from source unless that yields an older version of it. force accepts
// less, but never overwrites such a version with an empty copy.
func (h *Healer) checkRemains(ctx context.Context, g fop.GFID, c *copies, source int, force bool) error {
	err := h.Format.CheckOlder(ctx, h.file(g, c), source)
	switch {
	case err == ErrEmptyCopy:
	case force:
		return nil
	case h.isShard(ctx, g, c):
		return ErrLostShard
	}
	return err
}

// isShard reports whether an inode holds only a part of a file.
func (h *Healer) isShard(ctx context.Context, g fop.GFID, c *copies) bool {
	inShardDir := func(l fop.Link) bool { return l.Parent == fop.ShardDir }
	for i := range c.m.Replied.Each {
		shard, file := c.iatt[i].ShardSizes()
		if file > shard || slices.ContainsFunc(xlator.LinksOn(ctx, h.children[i], healing.Caller(), g), inShardDir) {
			return true
		}
	}
	return false
}
