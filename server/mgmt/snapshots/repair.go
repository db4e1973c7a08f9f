package snapshots

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/gofs/gofs/ec/code"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/xlators/fop"
)

// The heal daemon knows only the present, so this daemon repairs rot in the old versions that its bricks keep for
// snapshots. It reads each block from the other bricks as if it were rebuilding the snapshot.

func (ss *Snapshots) mayRepair(v *store.Volume) bool { return ss.mayRebuild(v) && volfiles.Healed(v) }

// repairBricks repairs the corrupt blocks that this node's bricks have found.
func (ss *Snapshots) repairBricks(ctx context.Context, v *store.Volume) error {
	return ss.onOwnBricks(v, func(i int, b store.Brick) error {
		found, err := ask(ctx, ss, v, b, snap.ListCorrupt, snap.Step{})
		if err != nil {
			return errLater
		}
		for _, c := range found {
			if n := v.Snapshot(c.ID); n != nil && n.Holds(b) {
				if e := ss.repair(ctx, v, i, n, c); e != nil && err == nil {
					err = fmt.Errorf("snapshot %s, inode %s: %w", n.Name, c.Inode, e)
				}
			}
		}
		return err
	})
}

// repair repairs as much as it can of one file on brick i.
func (ss *Snapshots) repair(ctx context.Context, v *store.Volume, i int, n *store.Snapshot, c snap.Corrupt) error {
	set, b := v.SetOf(i), v.Bricks[i]
	r, err := ss.newReader(ctx, v, set, n, n)
	if err != nil {
		return err
	}
	t := &transfer{reader: r, target: slices.Index(set, b)}
	if v.Redundancy > 0 {
		if t.code, err = code.New(v.Replica, v.Redundancy); err != nil {
			return err
		}
	}
	list, err := r.compare(ctx, []fop.GFID{c.Inode})
	if err != nil {
		return err
	}
	in := &list[0].old
	size := new(t.stateFor(in)).Length(fop.DataStream)
	for _, s := range c.Ranges {
		for off := s.Off; off < min(s.End, size) && ctx.Err() == nil; off += fop.ChecksumBlock {
			data, e := t.read(ctx, in, fop.Span{Off: off, End: min(off+fop.ChecksumBlock, size)})
			if e == nil {
				_, e = ask(ctx, ss, v, b, snap.Repair, snap.Block{ID: c.ID, Inode: c.Inode, Off: off, Data: data})
			}
			err = cmp.Or(err, e)
		}
	}
	return cmp.Or(err, ctx.Err())
}
