package addresses

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/addresses/nic"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

const (
	// nfsTime is how long the NFS server may take to answer, and nfsPatience for how long it may fail to. That is
	// enough for the daemon to restart one that has crashed. Both apply to the S3 server too.
	nfsTime, nfsPatience = time.Second, 3 * time.Second
	// announceTime is for how long an address that has just come is announced with each renewal.
	announceTime = 3 * time.Second
	// promptTime leaves some of timeouts.MaxGrace for noticing a failure before, and for the reclaims after.
	promptTime = timeouts.MaxGrace / 2
	// failureTime is for how long a node is unfit for an address that its kernel has refused, and only a last
	// resort after it has been cut off from a volume.
	failureTime = 10 * time.Minute
	// stallTime is how long giving an address to the kernel may take.
	stallTime = 400 * time.Millisecond
)

// A holder makes its node's kernel and NFS server follow the lease. Only run uses its fields, except the first five.
type holder struct {
	Config
	stopping atomic.Bool
	s3Down   atomic.Bool // as in mgmt.RenewReq
	woken    chan struct{}
	work     sync.WaitGroup
	outages  outages

	incarnations map[string]uint64 // of the last reply
	leaseEnds    time.Time
	inTouch      time.Time // since when the lease has not run out
	// served has the incarnations that were served within promptTime, and when last.
	served   map[incarnation]time.Time
	held     map[incarnation]*held
	failures map[string]failure // by the address's ID

	// connections are the last that the NFS server has reported, by the address's ID.
	connections map[string][]netip.AddrPort
	nfsFailed   time.Time // since when it does not answer; zero if it does
	// committing is full while the node's changes are being committed.
	committing chan struct{}
}

// held is an address that this daemon has given to the kernel.
type held struct {
	prefix netip.Prefix
	device nic.Device
	since  time.Time
	// inherited are the connections to the last node, which clients may still be waiting on.
	inherited []netip.AddrPort
	stop      context.CancelFunc // ends Config.Serve
}

type failure struct {
	err error
	at  time.Time
}

func newHolder(cfg Config) *holder {
	return &holder{Config: cfg, woken: make(chan struct{}, 1), held: map[incarnation]*held{},
		served: map[incarnation]time.Time{}, failures: map[string]failure{},
		connections: map[string][]netip.AddrPort{}, committing: make(chan struct{}, 1)}
}

// run makes a round after each renewalPause, and whenever the addresses change, until ctx ends.
func (h *holder) run(ctx context.Context) {
	defer h.work.Wait()
	for ctx.Err() == nil {
		next, cancel := context.WithTimeout(ctx, renewalPause)
		before := h.Pool.State().Addresses
		h.round(ctx)
		for changed := h.Pool.Changed(); next.Err() == nil && sameSteps(before, h.Pool.State().Addresses); {
			select {
			case <-changed:
				changed = h.Pool.Changed()
			case <-h.woken:
				cancel()
			case <-next.Done():
			}
		}
		cancel()
	}
}

func sameSteps(before, after []store.Address) bool {
	return slices.EqualFunc(before, after, func(a, b store.Address) bool {
		return incarnationOf(&a) == incarnationOf(&b) && a.State == b.State
	})
}

// round renews the lease and acts on it. An address goes before the NFS server stops serving it, and comes after that
// has begun, so that no client is refused.
func (h *holder) round(ctx context.Context) {
	if h.renew(ctx); ctx.Err() != nil {
		return
	}
	s := h.Pool.State()
	mine := slices.DeleteFunc(slices.Clone(s.Addresses), func(a store.Address) bool {
		return a.State != store.AddressHeld || h.incarnations[a.ID] != a.Incarnation ||
			time.Until(h.leaseEnds) < time.Second
	})
	h.giveUpAllBut(mine)
	released := h.takeOffWithdrawn(s)
	h.tellNFS(ctx, s, mine)
	for _, a := range mine {
		if err := h.hold(ctx, &a); err != nil {
			h.Log.Error("cannot take a floating address", "address", a.Prefix, "reason", err)
			h.failures[a.ID] = failure{err, time.Now()}
		}
	}
	h.commit(ctx, slices.Concat(h.releases(released), h.notes(mine)))
}

// renew extends the lease, unless there is no leader with a majority.
func (h *holder) renew(ctx context.Context) {
	s := h.Pool.State()
	if len(s.Addresses) == 0 {
		return
	}
	q := &mgmt.RenewReq{Node: h.Pool.Self(), Stopping: h.stopping.Load(), Unfit: map[string]string{},
		CutOff: h.outages.cutOff(failureTime), S3Down: h.s3Down.Load()}
	for _, a := range s.Addresses {
		q.Unfit[a.ID] = h.whyUnfit(&a)
	}
	ctx, cancel := context.WithTimeout(ctx, renewalTime)
	defer cancel()
	sent := time.Now()
	if r, err := pool.AtLeader(ctx, h.Pool, renewalTime, mgmt.MemberRenew, q); err == nil {
		if sent.After(h.leaseEnds) {
			h.inTouch = sent
		}
		h.incarnations, h.leaseEnds = r.Incarnations, sent.Add(leaseTime)
		h.noteServed(s)
	}
}

// noteServed follows a renewal. A leader that has been there for a lease would have withdrawn what is not served.
func (h *holder) noteServed(s *store.State) {
	maps.DeleteFunc(h.served, func(_ incarnation, at time.Time) bool { return time.Since(at) > promptTime })
	for _, a := range s.Addresses {
		if a.State == store.AddressHeld && time.Since(h.inTouch) > leaseTime {
			h.served[incarnationOf(&a)] = time.Now()
		}
	}
}

// isPrompt is mgmt.Tenure.Prompt. If the leader has failed with the last node, we go by what we have seen.
func (h *holder) isPrompt(a *store.Address) bool {
	for t := range h.served {
		if t.id == a.ID && t.number != a.Incarnation {
			return true
		}
	}
	return time.Since(a.ServedUntil).Abs() < promptTime
}

// whyUnfit returns why this node cannot serve an address, or "".
func (h *holder) whyUnfit(a *store.Address) string {
	if _, err := nic.Choose(a.Prefix, a.Interface); err != nil {
		return err.Error()
	} else if f := h.failures[a.ID]; time.Since(f.at) < failureTime {
		return f.err.Error()
	} else if !h.nfsFailed.IsZero() && time.Since(h.nfsFailed) > nfsPatience {
		return "its NFS server does not answer"
	}
	return ""
}

// hold gives an address to the kernel for the rest of the lease, and announces it if it is new.
func (h *holder) hold(ctx context.Context, a *store.Address) (err error) {
	at := h.held[incarnationOf(a)]
	if at == nil {
		at = &held{prefix: a.Prefix, inherited: a.Connections}
		if at.device, err = nic.Choose(a.Prefix, a.Interface); err != nil {
			return err
		}
	}
	if left := time.Until(h.leaseEnds); left < time.Second {
		return nil
	} else if err := at.device.Add(a.Prefix, left); err != nil {
		return err
	} else if time.Until(h.leaseEnds) < left.Truncate(time.Second)-stallTime { // the lifetime has begun too late
		return nic.Remove(a.IP())
	}
	if at.since.IsZero() {
		h.took(ctx, a, at)
	}
	if time.Since(at.since) < announceTime {
		if err := errors.Join(at.device.Announce(a.IP()), nic.Tickle(a.IP(), mgmt.NFSPort, at.inherited)); err != nil {
			h.Log.Warn("clients may be slow to find a floating address here", "address", a.IP(), "reason", err)
		}
	}
	return nil
}

// took starts what goes with an address.
func (h *holder) took(ctx context.Context, a *store.Address, at *held) {
	h.Log.Info("took a floating address", "address", a.Prefix, "interface", at.device.Name)
	ctx, at.stop = context.WithCancel(ctx)
	at.since, h.held[incarnationOf(a)] = time.Now(), at
	h.work.Go(func() { h.Serve(ctx, at.prefix.Addr()) })
	h.Hook(at.prefix, at.device.Name, true)
}

// giveUpAllBut takes the other addresses off.
func (h *holder) giveUpAllBut(mine []store.Address) {
	for t, at := range h.held {
		if slices.ContainsFunc(mine, func(a store.Address) bool { return incarnationOf(&a) == t }) {
			continue
		}
		h.Log.Info("giving a floating address up", "address", at.prefix,
			"in-touch", time.Until(h.leaseEnds) > time.Second)
		_ = nic.Remove(at.prefix.Addr()) // it expires anyway
		at.stop()
		h.served[t] = time.Now().UTC()
		delete(h.held, t)
		h.Hook(at.prefix, at.device.Name, false)
	}
}

// takeOffWithdrawn returns this node's withdrawn addresses that are certainly gone. An earlier daemon may have left
// one.
func (h *holder) takeOffWithdrawn(s *store.State) []store.Address {
	return slices.DeleteFunc(slices.Clone(s.Addresses), func(a store.Address) bool {
		return a.Node != h.Pool.Self() || a.State != store.AddressWithdrawn || nic.Remove(a.IP()) != nil
	})
}

// tellNFS gives the NFS server its tenures.
func (h *holder) tellNFS(ctx context.Context, s *store.State, mine []store.Address) {
	tenure := func(id string, ip netip.Addr, incarnation uint64) mgmt.Tenure {
		t := mgmt.Tenure{ID: id, IP: ip, Incarnation: incarnation}
		for _, host := range s.LockHosts[id] {
			t.Hosts = append(t.Hosts, mgmt.LockHost(host))
		}
		return t
	}
	q := &mgmt.ServeAsk{For: time.Until(h.leaseEnds), Tenures: []mgmt.Tenure{tenure(h.Pool.Self(), netip.Addr{}, 1)}}
	for _, a := range mine {
		t := tenure(a.ID, a.IP(), a.Incarnation)
		t.Prompt = h.isPrompt(&a)
		q.Tenures = append(q.Tenures, t)
	}
	for _, a := range s.Addresses {
		q.Floating = append(q.Floating, a.IP())
	}
	ctx, cancel := context.WithTimeout(ctx, nfsTime)
	defer cancel()
	r, err := h.TellNFS(ctx, q)
	if err == nil {
		h.nfsFailed = time.Time{}
	} else if h.nfsFailed.IsZero() {
		h.nfsFailed = time.Now()
	}
	maps.DeleteFunc(h.connections, func(id string, _ []netip.AddrPort) bool {
		a := s.AddressWithID(id)
		return a == nil || a.Node != h.Pool.Self() || a.State == store.AddressFree
	})
	if r != nil {
		maps.Copy(h.connections, r.Connections)
		h.outages.note(r.Waited)
	}
}

// toReset returns the connections that the next node would have to reset.
func (h *holder) toReset(a *store.Address) []netip.AddrPort {
	list := slices.Clone(h.connections[a.ID])
	at := h.held[incarnationOf(a)]
	if at == nil || time.Since(at.since) < announceTime { // clients may not have come yet
		list = append(list, a.Connections...)
	}
	slices.SortFunc(list, netip.AddrPort.Compare)
	list = slices.Compact(list)
	return list[:min(len(list), store.MaxLockHosts)]
}

func (h *holder) releases(released []store.Address) (changes []store.ChangeAddress) {
	for _, a := range released {
		changes = append(changes, store.ChangeAddress{ID: a.ID, Incarnation: a.Incarnation, Do: store.ReleaseAddress,
			ServedUntil: h.served[incarnationOf(&a)], Connections: h.toReset(&a)})
	}
	return changes
}

// notes records new connections. One that has ended can stay on the list until then, which saves log entries.
func (h *holder) notes(mine []store.Address) (changes []store.ChangeAddress) {
	for _, a := range mine {
		now := h.toReset(&a)
		isNew := func(c netip.AddrPort) bool {
			_, known := slices.BinarySearchFunc(a.Connections, c, netip.AddrPort.Compare)
			return !known
		}
		if slices.ContainsFunc(now, isNew) {
			changes = append(changes, store.ChangeAddress{ID: a.ID, Incarnation: a.Incarnation,
				Do: store.NoteConnections, Connections: now})
		}
	}
	return changes
}

// commit does not hold up the renewals. What it does not get done is tried again in a later round.
func (h *holder) commit(ctx context.Context, changes []store.ChangeAddress) {
	if len(changes) == 0 {
		return
	}
	select {
	case h.committing <- struct{}{}:
	default:
		return
	}
	h.work.Go(func() {
		var err error
		for i := 0; i < len(changes) && err == nil; i++ {
			_, err = h.Pool.Commit(ctx, &store.Command{ChangeAddress: &changes[i]})
		}
		if <-h.committing; err == nil && changes[0].Do == store.ReleaseAddress { // there may be more by now
			wake(h.woken)
		}
	})
}
