package snapshot

import (
	"cmp"
	"context"
	"os"
	"slices"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
)

// A healer may find that a live copy contradicts the other bricks. The snapshots that share its data have the same
// wrong bytes, and keep them when the live copy is repaired or overwritten. So the brick stops serving that file in
// those snapshots, and clients read it from other bricks if they can.

// markSuspect marks a file in the snapshots that read its data from the live copy.
func (s *Store) markSuspect(g fop.GFID) error {
	defer s.lockInode(g)()
	for _, l := range slices.Backward(*s.chain.Load()) {
		if saved, err := (chain{l}).find(streamKey(g, fop.DataStream)); err != nil || saved != "" {
			return err
		}
		if l.deleted {
			continue
		}
		mark := l.dir + suspectDir + g.String()
		if err := cmp.Or(os.MkdirAll(mark, 0o700), s.order(mark)); err != nil {
			return err
		}
	}
	return nil
}

// isSuspect reports whether the view must not show a file's data, because markSuspect has marked it, or it was already
// disputed when the snapshot was taken. The daemons do get fragments, or no brick of the set could be rebuilt.
func (v *view) isSuspect(ctx context.Context, g fop.GFID) bool {
	c, _ := v.s.chain.Load().from(v.id)
	if len(c) == 0 || v.served == nil && v.s.logDir != "" {
		return false
	}
	in, err := v.s.Inode(ctx, v.id, g)
	return err != nil || hasDispute(in.Xattrs) || exists(c[0].dir+suspectDir+g.String())
}

// hasDispute reports whether the dirty count among xattrs or deltas includes fop.Disputed.
func hasDispute(xs []fop.Xattr) bool {
	dirty, _ := fop.XattrOf(xs, fop.DirtyXattr)
	n, _ := changes.Parse(dirty)
	return int32(n[changes.Data]) >= fop.Disputed
}
