package addresses

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// lookPause is the longest time between the leader's plans.
const lookPause = 200 * time.Millisecond

// A leader moves the addresses while its node leads the pool. A step that it takes on outdated knowledge, or after it
// has lost the lead, is a needless move at worst.
type leader struct {
	pool      *pool.Pool
	log       *slog.Logger
	woken     chan struct{}
	withdrawn map[incarnation]time.Time // when run first saw that

	mu      sync.Mutex
	reports map[string]report // guarded by mu; by the nodes' UUIDs
	silent  map[string]bool   // guarded by mu; those that were given up, until they renew
	since   time.Time         // guarded by mu; silence counts from here at the earliest
	looked  time.Time         // guarded by mu; the last time that this node led, and the pool had addresses
}

// An incarnation names one assignment of an address.
type incarnation struct {
	id     string
	number uint64
}

func incarnationOf(a *store.Address) incarnation { return incarnation{a.ID, a.Incarnation} }

// A report is a node's last renewal.
type report struct {
	mgmt.RenewReq
	at      time.Time
	changed time.Time // when it last said something else, or came back
}

func newLeader(p *pool.Pool, log *slog.Logger) *leader {
	return &leader{pool: p, log: log, woken: make(chan struct{}, 1), reports: map[string]report{},
		silent: map[string]bool{}}
}

// renew answers mgmt.MemberRenew.
func (l *leader) renew(ctx context.Context, q *mgmt.RenewReq) (*mgmt.RenewReply, error) {
	r, s := &mgmt.RenewReply{Incarnations: map[string]uint64{}}, l.pool.State()
	if _, member := s.Nodes[q.Node]; !member || !l.pool.Leads() {
		return nil, store.ErrNotLeader
	}
	l.note(q)
	if !slices.ContainsFunc(s.Addresses, func(a store.Address) bool { return a.Node == q.Node }) {
		return r, nil // granting nothing needs no majority
	}
	ctx, cancel := context.WithTimeout(ctx, renewalTime)
	defer cancel()
	s, err := l.pool.ConfirmedState(ctx)
	if err != nil {
		return nil, err
	}
	for _, a := range s.Addresses {
		if a.Node == q.Node && a.State == store.AddressHeld {
			r.Incarnations[a.ID] = a.Incarnation
		}
	}
	return r, nil
}

func (l *leader) note(q *mgmt.RenewReq) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r, now := l.reports[q.Node], time.Now()
	if now.Sub(r.at) > silenceTime || r.Stopping != q.Stopping || r.CutOff != q.CutOff || r.S3Down != q.S3Down ||
		!maps.Equal(r.Unfit, q.Unfit) {
		r.changed = now
		wake(l.woken)
	}
	r.RenewReq, r.at = *q, now
	l.reports[q.Node] = r
	delete(l.silent, q.Node)
}

// unfit answers mgmt.MemberUnfit.
func (l *leader) unfit(context.Context, *mgmt.None) (map[string]map[string]string, error) {
	s, all := l.pool.State(), map[string]map[string]string{}
	nodes := l.nodes(s)
	for _, a := range s.Addresses {
		all[a.ID] = map[string]string{}
		for id, n := range nodes {
			if !n.takes(&a) {
				all[a.ID][id] = n.shouldNot(&a)
			}
		}
	}
	return all, nil
}

// nodes returns what is known of the pool's nodes. A leader that is new, or has been stalled, has not been listening.
func (l *leader) nodes(s *store.State) map[string]node {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, nodes := time.Now(), map[string]node{}
	if now.Sub(l.looked) > silenceTime/2 {
		l.since = now
	}
	l.looked = now
	for id := range s.Nodes {
		r := l.reports[id]
		n := node{maintenance: s.InMaintenance(id), silent: l.silent[id] || now.Sub(l.since) > silenceTime}
		if now.Sub(r.at) <= silenceTime {
			n.silent, n.unfit, n.stopping, n.settled = false, r.Unfit, r.Stopping, now.Sub(r.changed) > settlingTime
			n.cutOff, n.s3Down = r.CutOff, r.S3Down
		}
		nodes[id], l.silent[id] = n, n.silent
	}
	return nodes
}

// run takes steps whenever this node leads, until ctx ends.
func (l *leader) run(ctx context.Context) {
	for ctx.Err() == nil {
		changed := l.pool.Changed()
		s := l.pool.State()
		var again <-chan time.Time
		if len(s.Addresses) > 0 {
			again = time.After(lookPause)
			l.look(ctx, s)
		}
		select {
		case <-changed:
		case <-again:
		case <-l.woken:
		case <-ctx.Done():
		}
	}
}

// look takes the next step, if there is one. Every node times the withdrawals, so that a new leader need not start
// over.
func (l *leader) look(ctx context.Context, s *store.State) {
	v, seen := view{addresses: s.Addresses, withdrawn: map[string]time.Duration{}}, map[incarnation]time.Time{}
	for _, a := range s.Addresses {
		if t := incarnationOf(&a); a.State == store.AddressWithdrawn {
			if seen[t] = l.withdrawn[t]; seen[t].IsZero() {
				seen[t] = time.Now()
			}
			v.withdrawn[a.ID] = time.Since(seen[t])
		}
	}
	if l.withdrawn = seen; !l.pool.Leads() {
		l.mu.Lock()
		defer l.mu.Unlock()
		clear(l.silent) // they renew with another node now
		return
	}
	v.nodes = l.nodes(s)
	if next := v.next(); next != nil {
		if _, err := l.pool.Commit(ctx, l.command(next)); err != nil && !pool.Refused(err) && ctx.Err() == nil {
			l.log.Warn("cannot move a floating address", "address", next.address.IP(), "reason", err)
		}
	}
}

// command returns the log entry for a step. An incarnation is at least the time, so that it also rises after cluster
// recover has gone back to an older configuration.
func (l *leader) command(s *step) *store.Command {
	a := s.address
	c := &store.Command{ChangeAddress: &store.ChangeAddress{ID: a.ID, Incarnation: a.Incarnation, Do: s.do}}
	switch s.do {
	case store.AssignAddress:
		c.ChangeAddress.Node = s.node
		c.ChangeAddress.NewIncarnation = max(a.Incarnation+1, uint64(max(time.Now().Unix(), 0)))
		c.Events = event(mgmt.Notice, a, l.pool.NameOf(s.node), "is now on "+l.pool.NameOf(s.node))
	case store.ReleaseAddress:
		l.mu.Lock()
		defer l.mu.Unlock()
		c.ChangeAddress.ServedUntil = l.reports[a.Node].at.UTC()
	case store.WithdrawAddress:
		severity, name := mgmt.Warning, l.pool.NameOf(a.Node)
		if s.planned {
			severity = mgmt.Notice
		}
		c.Events = event(severity, a, name, "is leaving "+name+", because "+s.why)
	}
	return c
}
