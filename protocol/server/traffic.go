package server

import (
	"net"
	"sync"
	"time"

	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/iostats"
)

// The server counts the work that it does for each client, for gofs top and the metrics.
//
// An operation's latency lasts from the arrival of its header until its reply is ready. Requests that may wait for a
// lock would measure the other holder and not the brick, so they are left out, and so are polls, which idle clients
// send too.

const (
	// A client's counts are kept for keepGone after its last connection, so that a short visit can still be seen, and a
	// reconnection does not reset them. The counts of at most mostGone such clients are kept.
	keepGone = 10 * time.Minute
	mostGone = 256
	// longestName bounds, in bytes, each name that a client gives itself.
	longestName = 256
)

// A Source is a client as people know it. It stays the same across reconnections, graph switches and restarts.
type Source struct {
	Key     string // the fingerprint of its key, if it is an invited machine
	Address string // its IP address
	// Host and Label are those of its wire.Hello: any bytes, and not verified.
	Host, Label string
}

// traffic has the counts by Source.
type traffic struct {
	mu        sync.Mutex // guards the rest, and each meter but for its Counter
	meters    map[Source]*meter
	forgotten iostats.Counter // the sum of the meters that have been dropped
}

type meter struct {
	iostats.Counter
	connections int
	left        time.Time // when the last of them ended
}

// sourceOf returns who is at the other end of c.
func (s *Server) sourceOf(c *conn) Source {
	clip := func(name string) string { return name[:min(len(name), longestName)] }
	from := Source{Host: clip(c.hello.Host), Label: clip(c.hello.Label)}
	from.Address, _, _ = net.SplitHostPort(c.from.Addr.String())
	if key := c.from.Peer.Key; s.cfg.Invited != nil && s.cfg.Invited(key) {
		from.Key = key
	}
	return from
}

// connect returns the meter for a new connection. The caller passes it to disconnect.
func (t *traffic) connect(from Source) *meter {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.meters[from] == nil {
		t.meters[from] = &meter{}
	}
	t.meters[from].connections++
	return t.meters[from]
}

// disconnect is called when a connection's last call has ended.
func (t *traffic) disconnect(m *meter, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m.connections, m.left = m.connections-1, now
	t.prune(now)
}

// prune drops the meters of clients that have been gone for keepGone, and the oldest if more than mostGone are left.
// mu is held.
func (t *traffic) prune(now time.Time) {
	var oldest Source
	gone := 0
	for from, m := range t.meters {
		switch {
		case m.connections > 0:
		case now.Sub(m.left) > keepGone:
			t.drop(from)
		default:
			if gone++; gone == 1 || m.left.Before(t.meters[oldest].left) {
				oldest = from
			}
		}
	}
	if gone > mostGone {
		t.drop(oldest)
	}
}

func (t *traffic) drop(from Source) {
	t.forgotten.Add(t.meters[from].Load())
	delete(t.meters, from)
}

// Traffic returns the work done since the server started: in all, and for each present or recent client. The total
// never decreases. A client's counts start from zero if it returns after a long absence.
func (s *Server) Traffic() (total iostats.Counts, clients map[Source]iostats.Counts) {
	t := &s.traffic
	t.mu.Lock()
	defer t.mu.Unlock()
	t.prune(time.Now())
	var sum iostats.Counter
	sum.Add(t.forgotten.Load())
	clients = make(map[Source]iostats.Counts, len(t.meters))
	for from, m := range t.meters {
		clients[from] = m.Load()
		sum.Add(clients[from])
	}
	return sum.Load(), clients
}

// noteRequest adds a request, or an item of a batch, to the work of q.
func (q *request) noteRequest(m any) {
	switch m := m.(type) {
	case *wire.BatchReq:
		return // its items count
	case *fop.MknodReq:
		if m.Copy != nil {
			q.work.Written += uint64(len(m.Copy.Content))
		}
	case *fop.WritevReq:
		for _, p := range m.More {
			q.work.Written += uint64(len(p.Data))
		}
	}
	q.work.Operations++
}

// noteReply adds the file data in a reply's message to the work of q.
func (q *request) noteReply(r any) {
	if r, ok := r.(*fop.LookupReply); ok {
		q.work.Read += uint64(len(r.Content))
	}
}

// count charges q to its client, once. payload is that of the reply.
func (q *request) count(payload []byte) {
	work := q.work
	if q.work = (iostats.Counts{}); work.Operations == 0 || q.c.meter == nil || isPoll(q.h.Op) ||
		q.waits && mayWait(q.h.Op) {
		return
	}
	if q.payload != nil {
		work.Written += uint64(len(q.payload.B))
	}
	work.Read, work.Time = work.Read+uint64(len(payload)), time.Since(q.since)
	q.c.meter.Add(work)
}

func isPoll(op wire.Op) bool {
	return op == wire.OpBusy || op == wire.OpBlamed || op == wire.OpPending || op == wire.OpProbeDisk
}
