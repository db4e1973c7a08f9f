package brick

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/iostats"
)

// activity answers mgmt.AskActivity. It reads the counters before and after the interval, so nobody keeps any state
// between two questions, and several people can watch at once.
func (b *process) activity(ctx context.Context, q *mgmt.ActivityReq) (*mgmt.Activity, error) {
	began, filesSince := time.Now(), b.stack.Stats.WatchFiles()
	totalBefore, clientsBefore := b.srv.Traffic()
	if err := sleep.For(ctx, q.Interval); err != nil {
		return nil, err
	}
	total, clients := b.srv.Traffic()
	files, took := filesSince(), time.Since(began)

	rates := func(c iostats.Counts) mgmt.Rates { return mgmt.Counts(c).Over(took) }
	r := &mgmt.Activity{Total: rates(total.Minus(totalBefore))}
	for from, c := range clients {
		if before := clientsBefore[from]; c.Operations > before.Operations && c.Time >= before.Time {
			r.Clients = append(r.Clients, mgmt.ActivityRow{Subject: mgmt.Subject{Client: source(from)},
				Rates: rates(c.Minus(before))})
		}
	}
	busiest := slices.SortedFunc(maps.Keys(files), func(g, h fop.GFID) int {
		return cmp.Compare(files[h].Time, files[g].Time)
	})
	for _, g := range busiest[:min(len(busiest), maxList)] {
		r.Files = append(r.Files, mgmt.ActivityRow{Subject: mgmt.Subject{File: mgmt.Escape(pathOf(b.cfg.Path, g))},
			Rates: rates(files[g])})
	}
	return r, nil
}

// clientCounts returns the work that the brick has done for each of its present and recent clients.
func (b *process) clientCounts() (list []mgmt.ClientCounts) {
	_, clients := b.srv.Traffic()
	for from, c := range clients {
		list = append(list, mgmt.ClientCounts{Source: source(from), Counts: mgmt.Counts(c)})
	}
	return list
}

func source(s server.Source) mgmt.Source {
	return mgmt.Source{Name: mgmt.Escape(s.Host), Address: s.Address, Label: mgmt.Escape(s.Label), Key: s.Key}
}
