// Package events keeps the history of a pool, and posts it to webhooks (docs/manual/events.md).
//
// The history is part of the replicated state, so it outlives the server that it is about, and every node can show it.
// Events have two sources:
//
//   - The leader compares doctor's findings with the problems that are on record (tracker.go).
//   - A command that carries out a decision brings its event along (store.Command.Events), so that neither exists
//     without the other.
//
// Nothing can be recorded without a majority. A node reports that one problem by itself (majority.go).
package events

import (
	"context"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Pool is the part of *pool.Pool that a History needs.
type Pool interface {
	State() *store.State
	Changed() <-chan struct{}
	Commit(context.Context, *store.Command) (uint64, error)
	Spread(context.Context, *store.Command) error
	Leads() bool
	Led() bool
	List() []mgmt.Peer
}

// A History is a daemon's part in recording and delivering events.
type History struct {
	pool    Pool
	log     *slog.Logger
	client  *http.Client
	tracker tracker // only Observe uses it
	// outageFile has the beginning of a time without a majority, until the pool has recorded that.
	outageFile string
}

// New creates the History of a daemon, and adds to routes what it answers. dir is the daemon's own.
func New(p Pool, dir string, routes mgmt.Routes, log *slog.Logger) *History {
	h := &History{pool: p, log: log, client: newClient(), outageFile: filepath.Join(dir, "no-majority")}
	mgmt.EventList.Handle(routes, h.list)
	mgmt.WebhookAdd.Handle(routes, mgmt.Done(h.addWebhook))
	mgmt.WebhookRemove.Handle(routes, mgmt.Done(h.removeWebhook))
	mgmt.WebhookTest.Handle(routes, mgmt.Done(h.testWebhook))
	mgmt.WebhookList.Handle(routes, func(context.Context, *mgmt.None) ([]mgmt.Webhook, error) {
		return withAddresses(p.State()), nil
	})
	return h
}

// Run delivers events, and watches for the loss of the majority, until ctx ends.
func (h *History) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { h.watchMajority(ctx) })
	h.deliverAll(ctx)
}

// Observe records what has changed in the pool's health. It reports whether it would like another look soon, to confirm
// a change. nil says that this node has stopped looking. Only one goroutine may call it.
func (h *History) Observe(ctx context.Context, health *mgmt.Health) (unsettled bool) {
	if health == nil {
		h.tracker = tracker{}
		return false
	}
	changes, unsettled := h.tracker.compare(h.pool.State(), health)
	for i := range changes {
		changes[i].Time = time.Now() // or the history would be out of order
	}
	if events := summarize(changes); len(events) > 0 {
		c := &store.Command{ChangeProblems: &store.ChangeProblems{Changes: changes}, Events: events}
		if _, err := h.pool.Commit(ctx, c); err != nil { // the next look finds the same changes
			h.log.Warn("events have not been recorded yet", "first", events[0].Message, "error", err)
		}
	}
	return unsettled
}

// longPoll is how long a request waits for an event.
const longPoll = 10 * time.Second

// list answers mgmt.EventList.
func (h *History) list(ctx context.Context, q *mgmt.EventsReq) (*mgmt.EventsReply, error) {
	if q.Wait {
		h.awaitEvent(ctx, q.After)
	}
	s := h.pool.State()
	if q.Volume != "" && q.After == 0 && s.Volumes[q.Volume] == nil &&
		!slices.ContainsFunc(s.Events, func(e store.Event) bool { return e.Volume == q.Volume }) {
		return nil, &mgmt.Error{Code: mgmt.CodeNoVolume, Message: store.NoVolume(q.Volume).Error()}
	}
	r := &mgmt.EventsReply{Events: []mgmt.Event{}, Newest: s.NewestEvent(), Leaderless: !h.pool.Led()}
	for _, e := range s.EventsAfter(q.After) {
		if q.Volume == "" || e.Volume == "" || e.Volume == q.Volume {
			r.Events = append(r.Events, describe(e))
		}
	}
	if n := uint(len(r.Events)); q.Last > 0 && q.Last < n {
		r.Events = r.Events[n-q.Last:]
	}
	return r, nil
}

// awaitEvent waits for a while, as long as the event with this ID is the newest.
func (h *History) awaitEvent(ctx context.Context, id uint64) {
	ctx, cancel := context.WithTimeout(ctx, longPoll)
	defer cancel()
	for changed := h.pool.Changed(); h.pool.State().NewestEvent() == id; changed = h.pool.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func describe(e store.Event) mgmt.Event {
	return mgmt.Event{ID: e.ID, Time: e.Time, Severity: mgmt.Severity(e.Severity), Kind: e.Kind, Resolved: e.Resolved,
		Volume: e.Volume, Node: e.Node, Subject: e.Subject, Message: e.Message}
}
