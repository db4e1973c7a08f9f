package dht

import (
	"context"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// When machines lose power, each subvolume goes back to another moment of its own past. A later step of an operation
// could then be there without an earlier one. Example: a file's data has its new name, and the linkto file for that
// name is lost. No lookup would find the file, although it was synced long ago.
//
// So a step is made durable before a step on another subvolume relies on it. What a loss of power leaves is then one of
// the crash points in doc.go. Steps on one subvolume need nothing, as a brick's journal keeps their order.
// TestBlackout in tests/sim takes the power at all moments.

// makeDurable waits until subvolume sub has these inodes on its disks; of a directory also the names. After an error
// the next step must not be made: the subvolume may just be losing them. With option ensure-durability off it does
// nothing.
func (d *distribute) makeDurable(ctx context.Context, q *fop.Req, sub int, inodes ...fop.GFID) error {
	if !d.ensuresDurability || len(inodes) == 0 {
		return nil
	}
	sync := fop.SyncOf(fop.Req{Caller: ownRequest(q).Caller}, slices.Compact(inodes)...)
	_, err := d.subs[sub].Release(context.WithoutCancel(ctx), sync)
	return err
}

// makeDurableOn is makeDurable on several subvolumes at once.
func (d *distribute) makeDurableOn(ctx context.Context, q *fop.Req, subs []int, inodes ...fop.GFID) error {
	inodes = slices.Compact(inodes)
	for _, a := range xlator.Each(len(subs), func(k int) (struct{}, error) {
		return struct{}{}, d.makeDurable(ctx, q, subs[k], inodes...)
	}) {
		if a.Err != nil {
			return a.Err
		}
	}
	return nil
}
