package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/volfile"
)

// A client keeps the connection on which it has fetched its volfile, and fetches it again when we say so. If the
// volfile then names another server, the client switches to a new graph. That is our only means of moving it.
//
// A gateway names itself, unless its node is stopping or in maintenance. It never names a floating address, since a
// connection to one breaks when it moves. Such an address is still good for fetching volfiles.

const (
	// pingTimeout is after how long a client gives up on a gateway that sends nothing.
	pingTimeout = 10 * time.Second
	// This is where a client's own machine has its gateway.
	localHost, localPort = "127.0.0.1", 24007
	// plannedMove is an option that a client ignores, and repeats in its handshake. It marks a move from or to its own
	// gateway, which takes no part in takeovers and so could not tell that from a crash.
	plannedMove = "gofs-planned-move"
	// eventThreads is more than the default of 2, since a mount deadlocks if it has as many signals for programs whose
	// locks have just been granted. See also request.interrupt.
	eventThreads = 8
	// maxBackups is how many other servers a mount is told of at a time.
	maxBackups = 8
)

// A route is what a client's volfile says.
type route struct {
	volume, host string
	port         uint16
	ipv6         bool
	planned      bool // see plannedMove
	hasList      bool // the pool lists the client's locks, so it need not guard them itself
}

func addrOf(a net.Addr) netip.AddrPort {
	at, _ := netip.ParseAddrPort(a.String())
	return netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
}

// route returns the route of a client that has asked for a volfile, and a channel that is closed when it may change.
func (c *conn) route(id string) (route, <-chan struct{}) {
	at, client := addrOf(c.nc.LocalAddr()), addrOf(c.nc.RemoteAddr()).Addr()
	r := route{volume: volumeOf(id), host: at.Addr().String(), port: at.Port(), ipv6: at.Addr().Is6()}
	c.mu.Lock()
	d, hasOwn, changed := c.directions, c.exports[r.volume].LocalGateways, c.changed
	c.mu.Unlock()
	switch isMount := strings.HasPrefix(id, "/"); {
	case d == nil:
		return r, changed
	case !isMount && hasOwn != "" && admission.Listed(hasOwn, client, net.DefaultResolver.LookupNetIP):
		return route{volume: r.volume, host: localHost, port: localPort}, changed
	case len(d.Successors) > 0 && !client.IsLoopback(): // which would have another address elsewhere
		r.host = inOrderFor(client, d.Successors)[0]
	case slices.Contains(d.Floating, at.Addr()) || c.byName:
		r.host = cmp.Or(d.Self, r.host)
	}
	if ip, err := netip.ParseAddr(r.host); err == nil {
		r.ipv6 = ip.Is6()
	}
	r.hasList = !d.Fragile
	return r, changed
}

// isKnownByName reports whether the client's machine has been sent here by the node's name. A mount may then fetch its
// volfile here too, and would switch graphs again if that had the node's address instead.
func (c *conn) isKnownByName() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, sessions := range c.sessions {
		for _, s := range sessions {
			if c.directions != nil && s.account == c.account && s.server == c.directions.Self {
				return true
			}
		}
	}
	return false
}

func volumeOf(volfileID string) string {
	return strings.TrimSuffix(strings.TrimPrefix(volfileID, "/"), ".tcp")
}

// inOrderFor sorts servers by rendezvous hashing, which spreads clients, and moves few when a server comes or goes.
func inOrderFor(client netip.Addr, servers []string) []string {
	weight := func(server string) uint32 { return crc32.ChecksumIEEE([]byte(server+client.String())) * 0x9e3779b1 }
	return slices.SortedFunc(slices.Values(servers), func(a, b string) int { return cmp.Compare(weight(a), weight(b)) })
}

// volfile has no write-behind, which silently drops acknowledged writes when the client moves on from a dead gateway.
// Nor has it quiesce, which ignores O_APPEND.
func (r route) volfile() string {
	// The name differs so that a running client switches graphs. It would otherwise change the option, and not tell us.
	name, strict := r.volume+"-gateway", "on"
	if r.hasList {
		name, strict = r.volume+"-gateways", "off"
	}
	name = strings.ReplaceAll(name, "/", "-") // of a snapshot
	family := "inet"
	if r.ipv6 {
		family = "inet6"
	}
	g := &volfile.Graph{}
	n := g.Add(&volfile.Node{Name: name, Type: "protocol/client", Options: []volfile.Option{
		{Key: "remote-host", Value: r.host}, {Key: "remote-port", Value: fmt.Sprint(r.port)},
		{Key: "remote-subvolume", Value: r.volume}, {Key: "transport-type", Value: "socket"},
		{Key: "transport.address-family", Value: family}, {Key: "strict-locks", Value: strict},
		{Key: "ping-timeout", Value: fmt.Sprint(pingTimeout.Seconds())}}})
	n.Set("event-threads", fmt.Sprint(eventThreads))
	n.Set("client-bind-insecure", "off") // root then connects from a privileged port, and others from any
	if r.planned {
		n.Set(plannedMove, "on")
	}
	return g.String()
}

// steer has the client fetch its volfile again whenever that names another server, until ctx ends.
func (c *conn) steer(ctx context.Context, id string) {
	for {
		now, changed := c.route(id)
		c.mu.Lock()
		abandoned := c.abandoned
		c.mu.Unlock()
		if abandoned && !addrOf(c.nc.RemoteAddr()).Addr().IsLoopback() {
			c.end(errors.New("the daemon has stopped, so the client should fetch its volfile elsewhere"))
		} else if *c.sentTo.Load() != now.host {
			c.send(gluster.FetchSpec())
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// backups returns the volfile servers that a mount adds to its list. It moves down that list whenever it loses one, and
// never starts over, so we extend the list at each connection. The client drops an entry that it has already, but
// ignores the port otherwise (GlusterFS 10 and 11), so a random port makes each a new one. libgfapi never moves on.
func (c *conn) backups() (servers []string) {
	c.mu.Lock()
	d := cmp.Or(c.directions, &mgmt.Directions{})
	c.mu.Unlock()
	at, client := addrOf(c.nc.LocalAddr()).Addr(), addrOf(c.nc.RemoteAddr()).Addr()
	if client.IsLoopback() || len(d.Others) == 0 {
		return c.gate.wayBack(c.nc.LocalAddr())
	}
	others := inOrderFor(client, d.Others)
	for _, host := range append(others[:min(len(others), maxBackups)], at.String()) { // it stays with the last
		servers = append(servers, fmt.Sprint(host, ":", 1+rand.N(1<<16-1)))
	}
	return servers
}
