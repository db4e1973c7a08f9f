package volumes

import (
	"context"
	"fmt"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// splitters are the workers of a split. The node that has its one part takes the steps (package provision).
type splitters struct{ coordinators }

// drive returns false because there is nothing to record: the sizes of the bricks say how far the job is.
func (splitters) drive(_ context.Context, v *store.Volume, j *store.Job, i int) (*mgmt.JobProgress, bool) {
	p := lastKnown(j, i)
	p.Bytes, p.Took = v.Size(), time.Since(j.Began)
	if v.Split != nil && v.Split.Waiting != "" {
		p.State, p.Waiting = mgmt.JobWaits, v.Split.Waiting
	}
	return p, false
}

// Usage returns how many bytes each brick of v holds. It fails unless all of them serve, with the limits that v says.
func (vs *Volumes) Usage(ctx context.Context, v *store.Volume) (used []uint64, _ error) {
	used, answered := make([]uint64, len(v.Bricks)), make([]bool, len(v.Bricks))
	err := vs.awaitBricks(ctx, v, func(i int, st *mgmt.BrickStatus) error {
		used[i], answered[i] = st.Used, st.Serving
		if !v.IsArbiter(i) && st.Limit != v.EnforcedSize(i) {
			return fmt.Errorf("brick %s has not heard of its size limit yet", v.Bricks[i].Name())
		}
		return nil
	})
	for i := range v.Bricks {
		if !answered[i] {
			return nil, fmt.Errorf("brick %s is offline", v.Bricks[i].Name())
		}
	}
	return used, err
}

// countPause is the time between two looks at bricks that are counting.
const countPause = 250 * time.Millisecond

// Count is Usage for a volume without a size. Its bricks have to look at every inode first, which can take long.
func (vs *Volumes) Count(ctx context.Context, v *store.Volume) (used []uint64, _ error) {
	for whole := false; !whole; {
		used, whole = nil, true
		for _, a := range ask(ctx, vs, v, "", mgmt.AskCount, nil) {
			if a.Err != nil {
				return nil, fmt.Errorf("brick %s: %w", a.Name(), a.Err)
			}
			used, whole = append(used, a.Reply.Used), whole && a.Reply.Whole
		}
		if !whole && sleep.For(ctx, countPause) != nil {
			return nil, ctx.Err()
		}
	}
	return used, nil
}
