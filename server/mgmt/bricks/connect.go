package bricks

import (
	"context"
	"net"
	"slices"
	"strconv"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// connectToBrick answers mgmt.ConnectToBrick. The address comes from the configuration and the other node's port map,
// never from the request, so even a brick that an attacker has taken over reaches nothing but bricks.
func (b *Bricks) connectToBrick(ctx context.Context, q *mgmt.ConnectReq) error {
	if !local.IsReceiver(q.Socket) {
		return mgmt.BadRequest("%.100q is not a socket on which a brick receives connections", q.Socket)
	}
	to, ok := b.brickBeside(q.From, q.To)
	if !ok {
		return mgmt.Errorf("%.100q is not in one volume with a brick %.200q of this node", q.To, q.From)
	}
	ctx, cancel := context.WithTimeout(ctx, timeouts.Ping)
	defer cancel()
	places, errs := pool.Each(ctx, b.pool, []string{to.Node}, pool.Attempt, mgmt.Portmap, &mgmt.NameReq{Name: to.Path})
	if err := errs[to.Node]; err != nil {
		return mgmt.Errorf("cannot get the port of brick %s: %v", to.Name(), err)
	}
	var d net.Dialer
	nc, err := d.DialContext(ctx, "tcp", net.JoinHostPort(to.Host, strconv.Itoa(places[to.Node].Port)))
	if err != nil {
		return mgmt.Errorf("cannot connect to brick %s: %v; check the firewalls between the servers", to.Name(), err)
	}
	defer nc.Close()
	return local.PassConn(nc.(*net.TCPConn), q.Socket)
}

// brickBeside returns the brick with this brick-id, in the volume that has a brick at path on this node.
func (b *Bricks) brickBeside(path, id string) (store.Brick, bool) {
	if v := b.volumeAt(b.pool.State(), path); v != nil {
		if i := slices.IndexFunc(v.Bricks, func(brick store.Brick) bool { return brick.ID == id }); i >= 0 {
			return v.Bricks[i], true
		}
	}
	return store.Brick{}, false
}
