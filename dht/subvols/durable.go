package subvols

import (
	"context"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// When machines lose power, each subvolume goes back to another moment of its own past. A later step of an operation
// could then be there without an earlier one. Example: a file's data has its new name, and the linkto file for that
// name is lost. No lookup would find the file, although it was synced long ago.
//
// So a step is made durable before a step on another subvolume relies on it. What a loss of power leaves is then one of
// the crash points in dht/doc.go. Steps on one subvolume need nothing, as a brick's journal keeps their order.
// TestBlackout in tests/sim takes the power at all moments.

// MakeDurable waits until subvolume sub has these inodes on its disks; of a directory also the names. After an error
// the next step must not be made: the subvolume may just be losing them. With option ensure-durability off it does
// nothing.
func (v *Volume) MakeDurable(ctx context.Context, q *fop.Req, sub int, inodes ...fop.GFID) error {
	if !v.ensuresDurability || len(inodes) == 0 {
		return nil
	}
	sync := fop.SyncOf(fop.Req{Caller: OwnRequest(q).Caller, Binding: q.Binding}, slices.Compact(inodes)...)
	_, err := v.Subs[sub].Release(context.WithoutCancel(ctx), sync)
	return err
}

// MakeDurableOn is MakeDurable on several subvolumes at once.
func (v *Volume) MakeDurableOn(ctx context.Context, q *fop.Req, subs []int, inodes ...fop.GFID) error {
	inodes = slices.Compact(inodes)
	return OnEach(subs, func(sub int) error { return v.MakeDurable(ctx, q, sub, inodes...) })
}
