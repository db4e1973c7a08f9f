// Package addresses keeps the pool's floating addresses on healthy nodes. docs/manual/nfs.md is for administrators.
//
// The configuration says which node has each address (store.Address). That node has it under a lease: twice a second
// it asks the leader, which first confirms with a majority that it still leads, and then it renews the address's
// lifetime in its kernel. So the address goes by itself if the node is cut off, and also if its daemon dies or hangs.
//
// To move an address, the leader withdraws it, after which no renewal includes it. The node takes it off and releases
// it, and the leader assigns it anew. If the node does not answer, the leader waits for the lease and releases it.
//
// # Invariants
//
//  1. A node has an address for at most expiryTime after it has sent a renewal whose reply included it.
//  2. No reply to a renewal that is sent after a withdrawal includes the address.
//  3. An address is released only by its node, after taking it off, or expiryTime after the withdrawal.
//
// So two nodes never have one address (TestAddressIsNeverServedTwice), provided that their clocks run. A paused virtual
// machine wakes up with the address for a few seconds, but the bricks have fenced it (protocol/server/incarnations.go).
//
// VRRP, as in keepalived, would let both sides of a partition take the address.
//
// For example, a node loses power at 0 s. The leader misses it at 2.5 s and withdraws its address, releases that at
// 9.7 s, and assigns it. The next node announces it, and resets the clients' connections to the dead one.
//
// holder.go, outages.go and s3.go have what each node does, leader.go and plan.go what the leader does, and package nic
// the system calls.
package addresses

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/addresses/nic"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	// renewalPause is the time between a node's renewals, and renewalTime how long one may take.
	renewalPause, renewalTime = 500 * time.Millisecond, 2 * time.Second
	// leaseTime is long enough for a renewal to fail with the leader, and the next to reach its successor. The kernel
	// gets it in whole seconds. Nodes of different releases rely on it, so it must never grow.
	leaseTime = 5500 * time.Millisecond
	// expiryTime adds how late a node and its kernel may be.
	expiryTime = leaseTime + stallTime + nic.Lateness
	// silenceTime is after how long without a renewal the leader gives a node up.
	silenceTime = renewalTime + renewalPause
	// settlingTime is how long a node has to be back before addresses move to it merely for balance.
	settlingTime = 10 * time.Second
	// commandTime is how long a command waits for its addresses to move.
	commandTime = 2 * expiryTime
	// leavingTime is how long a daemon that stops does so.
	leavingTime = 3 * time.Second
)

// Config names the other parts of the daemon. TellNFS and Hook are called from one goroutine.
type Config struct {
	Pool   *pool.Pool
	Routes mgmt.Routes
	// TellNFS is mgmt.AskServe. Both results are nil if the node is not meant to have an NFS server.
	TellNFS func(context.Context, *mgmt.ServeAsk) (*mgmt.ServeReply, error)
	// S3IsDown reports whether the node is meant to have an S3 server, and has none that listens.
	S3IsDown func(context.Context) bool
	// Hook is called after the node has taken an address, or given it up. It must not block.
	Hook func(address netip.Prefix, device string, taken bool)
	// Serve runs while the node has an address, and returns when ctx ends.
	Serve func(ctx context.Context, ip netip.Addr)
	Log   *slog.Logger
}

// Addresses is a daemon's part in all this. Its methods may be called concurrently.
type Addresses struct {
	pool   *pool.Pool
	holder *holder
	leader *leader
}

// New adds what the daemon answers about floating addresses to cfg.Routes.
func New(cfg Config) *Addresses {
	as := &Addresses{pool: cfg.Pool, holder: newHolder(cfg), leader: newLeader(cfg.Pool, cfg.Log)}
	mgmt.AddressAdd.Handle(cfg.Routes, as.add)
	mgmt.AddressRemove.Handle(cfg.Routes, mgmt.Done(as.remove))
	mgmt.AddressList.Handle(cfg.Routes, as.list)
	mgmt.NFSMonitor.Handle(cfg.Routes, mgmt.Done(as.monitor))
	mgmt.MemberRenew.Handle(cfg.Routes, as.leader.renew)
	mgmt.MemberUnfit.Handle(cfg.Routes, as.leader.unfit)
	return as
}

// Run does the node's and the leader's work until ctx ends. An address that no other node has taken by then is left to
// expire, so that a daemon that comes back at once keeps it.
func (as *Addresses) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { as.leader.run(ctx) })
	wg.Go(func() { as.holder.outages.run(ctx, as.holder.Routes) })
	wg.Go(func() { as.holder.watchS3(ctx) })
	as.holder.run(ctx)
}

// CutOff returns a volume that is available, and for which this node's NFS server is waiting nonetheless, or "".
func (as *Addresses) CutOff() string { return as.holder.outages.cutOff(3 * outageCheckPause) }

// Leave is called before the daemon stops. It waits a moment for other nodes to take this one's addresses.
func (as *Addresses) Leave() {
	as.holder.stopping.Store(true)
	wake(as.holder.woken)
	ctx, cancel := context.WithTimeout(context.Background(), leavingTime)
	defer cancel()
	if as.AwaitMoved(ctx, as.pool.Self()) && as.pool.Leads() { // or their first leases would wait for an election
		_ = sleep.For(ctx, renewalPause)
	}
}

// AwaitMoved gives the addresses of a node that is stopping, or in maintenance, some time to reach other nodes. It
// reports whether any may have moved.
func (as *Addresses) AwaitMoved(ctx context.Context, node string) bool {
	if !slices.ContainsFunc(as.pool.State().Addresses, func(a store.Address) bool { return a.Node == node }) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, commandTime)
	defer cancel()
	unfit, err := as.askUnfit(ctx)
	isToMove := func(a store.Address) bool {
		others := slices.DeleteFunc(as.pool.State().NodeIDs(), func(id string) bool { return id == node })
		return a.Node == node && slices.ContainsFunc(others, func(id string) bool { return unfit[a.ID][id] == "" })
	}
	if err != nil {
		return false
	}
	_, _ = as.pool.AwaitState(ctx, func(s *store.State) bool { return !slices.ContainsFunc(s.Addresses, isToMove) })
	return len(as.pool.State().Nodes) > 1
}

// askUnfit is mgmt.MemberUnfit. It waits through an election.
func (as *Addresses) askUnfit(ctx context.Context) (map[string]map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, renewalTime)
	defer cancel()
	for {
		unfit, err := pool.AtLeader(ctx, as.pool, renewalTime, mgmt.MemberUnfit, &mgmt.None{})
		if err == nil || sleep.For(ctx, lookPause) != nil {
			return unfit, err
		}
	}
}

// add answers mgmt.AddressAdd.
func (as *Addresses) add(ctx context.Context, q *mgmt.AddressReq) (*mgmt.Address, error) {
	a := &store.Address{ID: fop.NewGFID().String(), Interface: q.Interface}
	var err error
	if a.Prefix, err = ParsePrefix(q.Address); err != nil {
		return nil, err
	} else if err := as.pool.CatchUp(ctx); err != nil {
		return nil, err
	}
	command := &store.Command{AddAddress: a, Events: event(mgmt.Notice, a, "", "has been added")}
	if err := as.pool.Check(command); err != nil {
		return nil, err
	} else if err := as.checkUnused(ctx, a); err != nil {
		return nil, err
	} else if _, err := as.pool.Commit(ctx, command); err != nil {
		return nil, err
	}
	waiting, cancel := context.WithTimeout(ctx, 2*silenceTime)
	defer cancel()
	_, _ = as.pool.AwaitState(waiting, func(s *store.State) bool {
		now := s.AddressWithID(a.ID)
		return now == nil || now.State == store.AddressHeld
	})
	for _, described := range as.describe(ctx) {
		if described.Address == a.Prefix {
			return &described, nil
		}
	}
	return nil, mgmt.Errorf("%s has been removed again", a.IP())
}

// ParsePrefix accepts a host's address with the prefix length of its network.
func ParsePrefix(text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	switch ip := p.Addr(); {
	case err != nil:
		return p, mgmt.BadRequest("%.60q is not an address with a prefix length, such as 10.0.0.100/24", text)
	case !ip.IsGlobalUnicast() || ip.Is4In6() || p.Bits() == 0:
		return p, mgmt.BadRequest("%s cannot be a server's address; choose an unused one of the clients' network", p)
	case ip.BitLen()-p.Bits() > 1 && (ip == p.Masked().Addr() || ip.Is4() && !p.Contains(ip.Next())):
		return p, mgmt.BadRequest("%s stands for the whole network; choose an unused address in it", p)
	}
	return p, nil
}

// checkUnused refuses an address that a machine has, as far as this node can tell.
func (as *Addresses) checkUnused(ctx context.Context, a *store.Address) error {
	if n, found := as.pool.Find(ctx, a.IP().String()); found {
		return mgmt.Errorf("%s is the address of node %s; choose one that no machine has", a.IP(), n.Name())
	}
	device, err := nic.Choose(a.Prefix, a.Interface)
	if err != nil {
		return mgmt.Errorf("this node could not have the address: %v. Correct it, name an interface, or run the "+
			"command on a node in that network", err)
	}
	if mac, err := device.WhoHas(ctx, a.IP()); err != nil {
		return mgmt.Errorf("cannot find out whether %s is in use: %v", a.IP(), err)
	} else if mac != nil {
		return mgmt.Errorf("%s is in use by the machine with the hardware address %s; choose one that no machine has",
			a.IP(), mac)
	}
	return nil
}

// remove answers mgmt.AddressRemove.
func (as *Addresses) remove(ctx context.Context, q *mgmt.NameReq) error {
	ip, err := netip.ParseAddr(q.Name)
	if p, notPrefix := netip.ParsePrefix(q.Name); notPrefix == nil {
		ip = p.Addr()
	} else if err != nil {
		return mgmt.BadRequest("%.60q is not an IP address; see 'gofs address list'", q.Name)
	}
	if err := as.pool.CatchUp(ctx); err != nil {
		return err
	}
	a := as.pool.State().AddressAt(ip)
	if a == nil {
		return mgmt.BadRequest("%s is not a floating address; see 'gofs address list'", ip)
	}
	if _, err := as.pool.Commit(ctx, &store.Command{Events: event(mgmt.Notice, a, "", "has been removed"),
		ChangeAddress: &store.ChangeAddress{ID: a.ID, Do: store.RemoveAddress}}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, commandTime)
	defer cancel()
	isGone := func(s *store.State) bool { return s.AddressWithID(a.ID) == nil }
	if _, err := as.pool.AwaitState(ctx, isGone); err != nil {
		return mgmt.Errorf("%s is being removed, but that is not confirmed yet; see 'gofs address list'", ip)
	}
	return nil
}

// list answers mgmt.AddressList.
func (as *Addresses) list(ctx context.Context, _ *mgmt.None) ([]mgmt.Address, error) {
	return as.describe(ctx), nil
}

func (as *Addresses) describe(ctx context.Context) []mgmt.Address {
	list := []mgmt.Address{}
	if len(as.pool.State().Addresses) == 0 {
		return list
	}
	unfit, leaderless := as.askUnfit(ctx)
	s := as.pool.State()
	for _, a := range s.Addresses {
		described := mgmt.Address{Address: a.Prefix, Interface: a.Interface, State: mgmt.AddressMoving,
			Unfit: map[string]string{}}
		for node, why := range unfit[a.ID] {
			described.Unfit[as.pool.NameOf(node)] = why
		}
		switch {
		case leaderless != nil, a.State != store.AddressHeld && len(described.Unfit) >= len(s.Nodes):
			described.State = mgmt.AddressUnserved
		case a.State == store.AddressHeld:
			described.State, described.Node = mgmt.AddressServed, as.pool.NameOf(a.Node)
		}
		list = append(list, described)
	}
	return list
}

// monitor answers mgmt.NFSMonitor. After a reboot this node tells its NFS server what it has saved, so it saves at
// once.
func (as *Addresses) monitor(ctx context.Context, q *mgmt.MonitorReq) error {
	c := &store.Monitor{ID: q.ID, Incarnation: q.Incarnation, Host: store.LockHost(q.Host), On: q.On}
	if _, err := as.pool.Commit(ctx, &store.Command{Monitor: c}); err != nil {
		return err
	}
	return as.pool.SaveState()
}

// event returns the entry in the history for what has happened to an address.
func event(severity mgmt.Severity, a *store.Address, node, what string) []store.Event {
	return []store.Event{{Time: time.Now(), Severity: string(severity), Kind: "address", Node: node,
		Subject: a.IP().String(), Message: "The floating address " + a.IP().String() + " " + what + "."}}
}

// wake puts a token into a channel that has room for one.
func wake(woken chan struct{}) {
	select {
	case woken <- struct{}{}:
	default:
	}
}
