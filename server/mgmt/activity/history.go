package activity

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Each node records the work of its own bricks, so the history needs no leader and no majority, and survives restarts.
// The price is that a node's share is missing while the node is offline.

const (
	// mostSamples bounds the periods in an answer. A day then has periods of five minutes.
	mostSamples = 288
	// poolRing names the ring of all volumes together. The others are named by their volume's ID.
	poolRing = "pool"
	// atOnce is how many volumes' bricks are read at the same time.
	atOnce = 16
)

// Run records this node's bricks at the end of every minute, until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	last, failing := w.read(ctx), false
	for {
		end := time.Now().Truncate(time.Minute).Add(time.Minute)
		if sleep.For(ctx, time.Until(end)) != nil {
			return
		}
		now := w.read(ctx)
		if ctx.Err() != nil {
			return
		}
		err := w.record(end, now.since(last))
		if err != nil && !failing {
			w.Log.Warn("cannot record the history for the web page's graphs", "error", err)
		}
		last, failing = now, err != nil
	}
}

// A reading is the counters of the bricks that answered.
type reading struct {
	began, ended time.Time
	bricks       map[brickID]mgmt.Traffic
}

type brickID struct{ volumeID, path string }

func (w *Watcher) read(ctx context.Context) *reading {
	r := &reading{began: time.Now(), bricks: map[brickID]mgmt.Traffic{}}
	var mu sync.Mutex // guards r.bricks
	var group errgroup.Group
	group.SetLimit(atOnce)
	for _, v := range w.Pool.State().Volumes {
		if v.Status != store.Started {
			continue
		}
		group.Go(func() error {
			for _, a := range w.Bricks.Ask(ctx, v, mgmt.AskStatus.Question(v.Name, "", &mgmt.None{})) {
				if status, err := mgmt.AskStatus.Read(&a); err == nil {
					mu.Lock()
					r.bricks[brickID{v.ID, a.Path}] = status.Traffic
					mu.Unlock()
				}
			}
			return nil
		})
	}
	group.Wait()
	r.ended = time.Now()
	return r
}

// since returns the work done between two readings, by the name of its ring. A brick that has started in between
// counts from zero. One that ran but missed the earlier reading is left out, or hours of its work would fall into one
// minute.
func (r *reading) since(earlier *reading) map[string]mgmt.Counts {
	work := map[string]mgmt.Counts{poolRing: {}}
	for id, now := range r.bricks {
		before, known := earlier.bricks[id]
		if now.Uptime <= r.ended.Sub(earlier.began) {
			before = mgmt.Traffic{}
		} else if !known || now.Operations < before.Operations {
			continue
		}
		for _, name := range []string{id.volumeID, poolRing} {
			work[name] = work[name].Plus(now.Minus(before.Counts))
		}
	}
	return work
}

// record writes the work of the minute that ends at end, and deletes the rings of deleted volumes.
func (w *Watcher) record(end time.Time, work map[string]mgmt.Counts) error {
	if err := os.MkdirAll(w.Dir, 0o700); err != nil {
		return err
	}
	files, err := os.ReadDir(w.Dir)
	for name, counts := range work {
		err = errors.Join(err, w.ring(name).write(end, counts))
	}
	exists := map[string]bool{poolRing: true}
	for _, v := range w.Pool.State().Volumes {
		exists[v.ID] = true
	}
	for _, f := range files {
		if !exists[f.Name()] {
			err = errors.Join(err, os.Remove(string(w.ring(f.Name()))))
		}
	}
	return err
}

func (w *Watcher) ring(name string) ring { return ring(filepath.Join(w.Dir, name)) }

// periods returns a history without records that has the periods which q asks for.
func periods(q *mgmt.HistoryReq) (*mgmt.History, error) {
	span := cmp.Or(q.Span, day)
	if span < time.Minute || span > day {
		return nil, mgmt.BadRequest("the history goes back from a minute to a day, not %v", span)
	}
	minutes := int(span / time.Minute)
	each := (minutes + mostSamples - 1) / mostSamples
	return &mgmt.History{Until: q.Until.Truncate(time.Minute), Period: time.Duration(each) * time.Minute,
		Samples: make([]*mgmt.Rates, minutes/each)}, nil
}

// poolHistory answers mgmt.PoolHistory. It asks all nodes, since a volume's bricks may have moved.
func (w *Watcher) poolHistory(ctx context.Context, asked *mgmt.HistoryReq) (*mgmt.History, error) {
	q := *asked
	if q.Volume != "" && w.Pool.State().Volumes[q.Volume] == nil {
		return nil, store.NoVolume(q.Volume)
	}
	q.Until = time.Now().Add(-3 * bricks.AnswerTime) // the nodes need a moment to record a minute
	all, err := periods(&q)
	if err != nil {
		return nil, err
	}
	var parts []*mgmt.History
	parts, all.Missing = askNodes(ctx, w, "", 2*bricks.AnswerTime, mgmt.MemberHistory, &q)
	for _, part := range parts {
		for i, rates := range part.Samples[:min(len(part.Samples), len(all.Samples))] {
			if rates != nil {
				all.Samples[i] = cmp.Or(all.Samples[i], &mgmt.Rates{})
				all.Samples[i].Add(*rates)
			}
		}
	}
	return all, ctx.Err()
}

// nodeHistory answers mgmt.MemberHistory.
func (w *Watcher) nodeHistory(_ context.Context, q *mgmt.HistoryReq) (*mgmt.History, error) {
	h, err := periods(q)
	if err != nil {
		return nil, err
	}
	name := poolRing
	if v := w.Pool.State().Volumes[q.Volume]; v != nil {
		name = v.ID
	} else if q.Volume != "" {
		return nil, store.NoVolume(q.Volume)
	}
	if err := w.ring(name).fill(h); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return h, nil
}
