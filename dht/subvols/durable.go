package subvols

import (
	"context"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// After a power loss, each subvolume returns to a different point in its past. A renamed file could keep its new name
// and lose the linkto file for it, and no lookup would find it. So each step is made durable before a step on another
// subvolume relies on it. Within a subvolume, the filesystem's journal keeps the order. See TestBlackout in tests/sim.
//
// Without these syncs, a subvolume that lost power would have to distrust all its layouts until a rebalance, and a
// replaced file could still be lost.

// MakeDurable syncs inodes on subvolume sub, including a directory's entries. After an error the caller must not take
// the next step. It does nothing if option ensure-durability is off.
func (v *Volume) MakeDurable(ctx context.Context, q *fop.Req, sub int, inodes ...fop.GFID) error {
	if !v.ensuresDurability || len(inodes) == 0 {
		return nil
	}
	sync := fop.SyncOf(fop.Req{Caller: OwnRequest(q).Caller, AllQuorums: q.AllQuorums}, slices.Compact(inodes)...)
	_, err := v.Subs[sub].Release(context.WithoutCancel(ctx), sync)
	return err
}

// MakeDurableOn is MakeDurable on several subvolumes at once.
func (v *Volume) MakeDurableOn(ctx context.Context, q *fop.Req, subs []int, inodes ...fop.GFID) error {
	inodes = slices.Compact(inodes)
	return OnEach(subs, func(sub int) error { return v.MakeDurable(ctx, q, sub, inodes...) })
}
