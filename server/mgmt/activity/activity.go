// Package activity tells who keeps the bricks busy: now, for gofs top, and over the last day, for the web page's
// graphs.
//
// All figures come from the counters of the bricks. For the present, each brick reads its counters twice, an interval
// apart, and answers with the rates; nodes add up those of their bricks, and the node that was asked adds up those of
// the nodes. For the past, each node records its own bricks once a minute (history.go).
package activity

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volumes"
	"github.com/gofs/gofs/xlators/fop"
)

// mostRows bounds each list in an answer.
const mostRows = 1000

// Config names the parts of the daemon that a Watcher uses.
type Config struct {
	Pool    *pool.Pool
	Bricks  *bricks.Bricks
	Volumes *volumes.Volumes
	Routes  mgmt.Routes
	Dir     string // for the history; it is created if necessary
	Log     *slog.Logger
}

// A Watcher answers the questions about activity, and records the history while Run runs.
type Watcher struct{ Config }

// New adds mgmt.PoolActivity and mgmt.PoolHistory, and their parts for a node, to cfg.Routes.
func New(cfg Config) *Watcher {
	w := &Watcher{cfg}
	mgmt.PoolActivity.Handle(cfg.Routes, w.poolActivity)
	mgmt.MemberActivity.Handle(cfg.Routes, w.nodeActivity)
	mgmt.PoolHistory.Handle(cfg.Routes, w.poolHistory)
	mgmt.MemberHistory.Handle(cfg.Routes, w.nodeHistory)
	return w
}

// sortKey returns the figure that mgmt.ActivityReq.Sort names, or nil.
func sortKey(name string) func(*mgmt.Rates) float64 {
	return map[string]func(*mgmt.Rates) float64{
		"load":       (*mgmt.Rates).Load,
		"operations": func(r *mgmt.Rates) float64 { return r.Operations },
		"read":       func(r *mgmt.Rates) float64 { return r.Read },
		"written":    func(r *mgmt.Rates) float64 { return r.Written },
		"latency":    func(r *mgmt.Rates) float64 { return float64(r.Latency) },
	}[name]
}

// complete returns q with its defaults, or says what is wrong with it.
func complete(s *store.State, q mgmt.ActivityReq) (*mgmt.ActivityReq, error) {
	q.Interval, q.Sort, q.Rows = cmp.Or(q.Interval, 2*time.Second), cmp.Or(q.Sort, "load"), cmp.Or(q.Rows, 100)
	switch {
	case q.Volume != "" && s.Volumes[q.Volume] == nil:
		return nil, store.NoVolume(q.Volume)
	case q.Interval < time.Second/10 || q.Interval > time.Minute:
		return nil, mgmt.BadRequest("the interval must be from 0.1 to 60 seconds, not %v", q.Interval)
	case sortKey(q.Sort) == nil:
		return nil, mgmt.BadRequest("cannot sort by %q; use load, operations, read, written or latency", q.Sort)
	case q.Rows < 1 || q.Rows > mostRows:
		return nil, mgmt.BadRequest("a list can have from 1 to %d rows, not %d", mostRows, q.Rows)
	}
	return &q, nil
}

// poolActivity answers mgmt.PoolActivity.
func (w *Watcher) poolActivity(ctx context.Context, asked *mgmt.ActivityReq) (*mgmt.Activity, error) {
	s := w.Pool.State()
	q, err := complete(s, *asked)
	if err != nil {
		return nil, err
	}
	ofNodes := *q
	ofNodes.Rows = mostRows // a client that is second on every node may be first in the pool
	parts, missing := askNodes(ctx, w, q.Volume, q.Interval+2*bricks.AnswerTime, mgmt.MemberActivity, &ofNodes)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	w.nameShards(ctx, s, parts)
	all := merge(parts, q)
	all.Missing = append(missing, all.Missing...)
	return all, nil
}

// askNodes calls m on the nodes that have bricks of a volume, or on all nodes if volume is "". It returns their
// answers, and the names of those that gave none. It does not wait for a node that is known to be offline.
func askNodes[Q, R any](ctx context.Context, w *Watcher, volume string, limit time.Duration, m mgmt.Method[Q, R],
	q *Q) (answers []R, missing []string) {

	v := w.Pool.State().Volumes[volume]
	var nodes []string
	for _, p := range w.Pool.List() {
		switch {
		case v != nil && !slices.ContainsFunc(v.Bricks, func(b store.Brick) bool { return b.Node == p.UUID }):
		case p.Connected || p.Self:
			nodes = append(nodes, p.UUID)
		default:
			missing = append(missing, p.Host)
		}
	}
	byNode, errs := pool.Each(ctx, w.Pool, nodes, limit, m, q)
	for node := range errs {
		missing = append(missing, w.Pool.NameOf(node))
	}
	slices.Sort(missing)
	return slices.Collect(maps.Values(byNode)), missing
}

// nodeActivity answers mgmt.MemberActivity. All bricks are asked at once, so that they watch the same interval.
func (w *Watcher) nodeActivity(ctx context.Context, asked *mgmt.ActivityReq) (*mgmt.Activity, error) {
	s := w.Pool.State()
	q, err := complete(s, *asked)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex // guards parts
	var parts []*mgmt.Activity
	var wg sync.WaitGroup
	for _, v := range s.Volumes {
		if v.Status != store.Started || q.Volume != "" && v.Name != q.Volume {
			continue
		}
		wg.Go(func() {
			question := mgmt.AskActivity.Question(v.Name, "", q)
			question.Limit = q.Interval + bricks.AnswerTime
			for _, a := range w.Bricks.Ask(ctx, v, question) {
				part := fromBrick(s, v.Name, &a)
				mu.Lock()
				parts = append(parts, part)
				mu.Unlock()
			}
		})
	}
	wg.Go(func() { sleep.For(ctx, q.Interval) }) // callers ask in a loop, also when no brick runs
	wg.Wait()
	return merge(parts, q), ctx.Err()
}

// fromBrick completes a brick's answer with what only the daemon knows.
func fromBrick(s *store.State, volume string, a *mgmt.BrickAnswer) *mgmt.Activity {
	part, err := mgmt.AskActivity.Read(a)
	if err != nil || part == nil {
		return &mgmt.Activity{Missing: []string{a.Name()}}
	}
	if part.Total.Operations > 0 {
		part.Volumes = []mgmt.ActivityRow{{Subject: mgmt.Subject{Volume: volume}, Rates: part.Total}}
		part.Bricks = []mgmt.ActivityRow{{Subject: mgmt.Subject{Volume: volume, Brick: a.Name()}, Rates: part.Total}}
	}
	for i := range part.Clients {
		row := &part.Clients[i]
		row.Volume, row.Client = volume, Named(s, row.Client)
	}
	for i := range part.Files {
		part.Files[i].Volume = volume
	}
	return part
}

// Named replaces the key in a brick's description of a client by the name under which its machine was invited.
func Named(s *store.State, client mgmt.Source) mgmt.Source {
	if invited := s.ClientWith(client.Key); invited != nil {
		client.Name = invited.Name
	}
	client.Key = ""
	return client
}

// nameShards attributes the work on shards to their files. A brick cannot, since the file may be on another set.
func (w *Watcher) nameShards(ctx context.Context, s *store.State, parts []*mgmt.Activity) {
	shards := map[string]map[string][]*mgmt.ActivityRow{} // by volume, and by the GFID of their file
	for _, part := range parts {
		for i := range part.Files {
			row := &part.Files[i]
			if file, isShard := fop.FileOfShard(row.File); isShard && s.Volumes[row.Volume] != nil {
				if shards[row.Volume] == nil {
					shards[row.Volume] = map[string][]*mgmt.ActivityRow{}
				}
				shards[row.Volume][file] = append(shards[row.Volume][file], row)
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, bricks.AnswerTime)
	defer cancel()
	var wg sync.WaitGroup
	for volume, byFile := range shards {
		wg.Go(func() {
			paths := w.Volumes.Paths(ctx, s.Volumes[volume], slices.Collect(maps.Keys(byFile)))
			for file, rows := range byFile {
				for _, row := range rows {
					row.File = cmp.Or(mgmt.Escape(paths[file]), "<gfid:"+file+">")
				}
			}
		})
	}
	wg.Wait()
}

// merge adds up the activity of different bricks or nodes. q has been through complete.
func merge(parts []*mgmt.Activity, q *mgmt.ActivityReq) *mgmt.Activity {
	all := &mgmt.Activity{Time: time.Now(), Interval: q.Interval}
	for _, part := range parts {
		all.Total.Add(part.Total)
		all.Volumes, all.Clients = append(all.Volumes, part.Volumes...), append(all.Clients, part.Clients...)
		all.Bricks, all.Files = append(all.Bricks, part.Bricks...), append(all.Files, part.Files...)
		all.Missing = append(all.Missing, part.Missing...)
	}
	for _, list := range []*[]mgmt.ActivityRow{&all.Volumes, &all.Clients, &all.Bricks, &all.Files} {
		*list = rank(*list, q)
	}
	slices.Sort(all.Missing)
	return all
}

// rank adds up the rows that have the same subject, and returns the first q.Rows of them by q.Sort.
func rank(rows []mgmt.ActivityRow, q *mgmt.ActivityReq) []mgmt.ActivityRow {
	sums, place := []mgmt.ActivityRow{}, map[mgmt.Subject]int{}
	for _, row := range rows {
		if i, seen := place[row.Subject]; seen {
			sums[i].Add(row.Rates)
		} else {
			place[row.Subject], sums = len(sums), append(sums, row)
		}
	}
	key := sortKey(q.Sort)
	slices.SortFunc(sums, func(a, b mgmt.ActivityRow) int {
		return cmp.Or(cmp.Compare(key(&b.Rates), key(&a.Rates)), cmp.Compare(b.Load(), a.Load()))
	})
	return sums[:min(len(sums), q.Rows)]
}
