package snapshots

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A chore is background work on one volume, which is repeated for as long as it is due.
type chore struct {
	name string
	due  func(*store.Volume) bool
	do   func(context.Context, *store.Volume) error
	// rest is the pause after a success, unless the volume changes.
	rest time.Duration
}

// A turn is the state of one chore for one volume. It belongs to the goroutine that has set busy.
type turn struct {
	busy    atomic.Bool
	saw     *store.Volume // after a success
	next    time.Time
	backoff sleep.Backoff
	said    string
}

// errLater says that a chore is waiting for something that needs no attention.
var errLater = errors.New("not yet")

// Run does this node's background work until ctx ends.
func (ss *Snapshots) Run(ctx context.Context) {
	chores := []chore{
		{"delete an unfinished snapshot", func(v *store.Volume) bool { return ss.abandoned(v) != nil },
			ss.deleteAbandoned, 0},
		{"restore a snapshot", ss.restoreIsDue, ss.restoreBricks, 0},
		{"take a scheduled snapshot", ss.scheduleIsDue, ss.runSchedules, 0},
		{"rebuild a snapshot", ss.mayRebuild, ss.rebuildBricks, time.Minute},
		{"repair a snapshot", ss.mayRepair, ss.repairBricks, time.Minute},
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	turns := map[string][]turn{} // by volume ID
	for tick := time.Tick(time.Second); ; {
		current := map[string][]turn{}
		for _, v := range ss.pool.State().Volumes {
			if v.LastSnapshot == 0 && len(v.Schedules) == 0 {
				continue
			}
			if current[v.ID] = turns[v.ID]; current[v.ID] == nil {
				current[v.ID] = make([]turn, len(chores))
				for i := range chores {
					current[v.ID][i].backoff = sleep.Doubling(time.Second, 5*time.Minute)
				}
			}
			for i, c := range chores {
				t := &current[v.ID][i]
				if !t.busy.Load() && (time.Now().After(t.next) || t.saw != nil && t.saw != v) && c.due(v) {
					t.busy.Store(true)
					wg.Go(func() { ss.perform(ctx, c, v, t) })
				}
			}
		}
		select {
		case <-tick:
			turns = current
		case <-ctx.Done():
			return
		}
	}
}

func (ss *Snapshots) perform(ctx context.Context, c chore, v *store.Volume, t *turn) {
	defer t.busy.Store(false)
	began := time.Now()
	switch err := c.do(ctx, v); {
	case err == nil:
		t.saw, t.next, t.said = v, time.Now().Add(c.rest), ""
		t.backoff.Reset()
	case errors.Is(err, errLater): // finding that out can mean reading a large heal index
		t.saw, t.next = nil, time.Now().Add(time.Second+4*min(time.Since(began), time.Minute))
	default:
		t.saw, t.next = nil, time.Now().Add(t.backoff.NextBackOff())
		if err.Error() != t.said && ctx.Err() == nil {
			t.said = err.Error()
			ss.log.Warn("cannot "+c.name+"; will retry", "volume", v.Name, "error", err)
		}
	}
}

// abandoned returns the snapshots that their owner has given up. The leader speaks for nodes that are offline; if such
// a node is still at work, its command fails.
func (ss *Snapshots) abandoned(v *store.Volume) (list []*store.Snapshot) {
	for _, n := range v.Snapshots {
		if n.Owner == "" {
			continue
		}
		_, working := ss.owned.Load(n.UUID)
		if alive, _ := ss.pool.Alive(n.Owner); !working && (n.Owner == ss.pool.Self() || !alive && ss.pool.Leads()) {
			list = append(list, n)
		}
	}
	return list
}

func (ss *Snapshots) deleteAbandoned(ctx context.Context, v *store.Volume) error {
	for _, n := range ss.abandoned(v) {
		// It is refused if the snapshot has been finished since we looked.
		if err := ss.commit(ctx, v, store.ChangeSnapshot{ID: n.ID, Abandon: true}); err != nil && !pool.Refused(err) {
			return err
		}
	}
	return nil
}
