package bricks

import (
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Server quorum (cluster.server-quorum-type server): a node that sees too few of the
// pool's nodes stops the bricks of the volumes that ask for it.

// quorumGrace is how long too few nodes may be seen before bricks are stopped. A daemon that has just started has met
// no peer yet, and must not stop its bricks for that.
const quorumGrace = 5 * time.Second

// serverQuorum is whether this node sees enough nodes.
type serverQuorum struct {
	met  atomic.Pointer[time.Time] // when it last did
	lost atomic.Bool               // for longer than quorumGrace
}

// enough tells whether the nodes that are alive are a server quorum: at least ratio percent of all, or more than half
// if ratio is not set.
func enough(ratio string, alive, all int) bool {
	share, err := parse.Percent(ratio)
	if err != nil {
		return 2*alive > all
	}
	return float64(alive)*100 >= share*float64(all)
}

// JudgeQuorum looks how many nodes are alive, and starts or stops bricks if that changes whether this node has server
// quorum. It is called at least once a second.
func (b *Bricks) JudgeQuorum() {
	s := b.pool.State()
	alive := 0
	for id := range s.Nodes {
		if up, _ := b.pool.Alive(id); up {
			alive++
		}
	}
	now := time.Now()
	if enough(s.Option("cluster.server-quorum-ratio"), alive, len(s.Nodes)) {
		b.quorum.met.Store(&now)
	}
	lost := now.Sub(*b.quorum.met.Load()) > quorumGrace
	if b.quorum.lost.Swap(lost) != lost {
		b.log.Warn("server quorum has changed", "met", !lost, "nodes", len(s.Nodes), "connected", alive)
		b.Drive()
	}
}

// mayRun tells whether the bricks of v may run on this node now.
func (b *Bricks) mayRun(v *store.Volume) bool {
	kind, _ := v.Option("cluster.server-quorum-type")
	return kind != "server" || !b.quorum.lost.Load()
}
