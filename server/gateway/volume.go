package gateway

import (
	"context"
	"crypto/sha256"
	"fmt"
	"sync"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
)

// A volume is the graph that a volume's clients share. It is closed when the last of them has gone.
type volume struct {
	name  string
	users int // guarded by Gateway.mu

	connecting sync.Mutex // guards graph until it is set
	graph      Graph
}

// contentsID returns the volume-id of the handshake. A client remembers the first one that it hears, names it whenever
// it reconnects, and accepts no other. It is the volume's UUID, which adopted clients know, until a snapshot is
// restored. Otherwise their programs would write into the restored files as if nothing had happened.
func (v *volume) contentsID() string {
	if v.graph.Timeline() == 0 {
		return v.graph.VolumeID()
	}
	sum := sha256.Sum256(fmt.Append(nil, v.graph.VolumeID(), v.graph.Timeline()))
	return fop.GFID(sum[:16]).String()
}

// outageTimeout is how long a request waits for a quorum. A client that has maxRequests waiting gets no answer to its
// pings, so this has to be shorter than deadAfter.
const outageTimeout = 30 * time.Second

// use returns a connected volume, which the caller must release.
func (g *Gateway) use(ctx context.Context, name string) (*volume, error) {
	g.mu.Lock()
	v := g.volumes[name]
	if v == nil {
		v = &volume{name: name}
		g.volumes[name] = v
	}
	v.users++
	g.mu.Unlock()

	v.connecting.Lock()
	defer v.connecting.Unlock()
	if v.graph != nil {
		return v, nil
	}
	graph, err := g.connect(ctx, name, recovery.Options{WriteThrough: true, OutageTimeout: outageTimeout})
	if err != nil {
		g.release(v)
		return nil, err
	}
	v.graph = graph
	return v, nil
}

func (g *Gateway) release(v *volume) {
	g.mu.Lock()
	v.users--
	last := v.users == 0
	if last {
		delete(g.volumes, v.name)
	}
	g.mu.Unlock()
	if last && v.graph != nil {
		v.graph.Close()
	}
}

// asGateway is the header of a request that is in no user's name.
func asGateway() fop.Req { return fop.Req{Caller: &fop.Caller{}} }
