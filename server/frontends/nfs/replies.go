package nfs

import (
	"context"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/oncrpc"
)

// A client that misses a reply sends its call again, with the same XID. A second REMOVE would fail, or remove another
// client's new file, and a WRITE that is carried out late would undo the next. So the replies to changes are kept, and
// a call that finds its original still in progress waits for it. This is the duplicate request cache of RFC 1813, 4.5.

const (
	// keptReplies is the size of a replyCache.
	keptReplies = 1 << 14
	// replyLife is for how long a reply counts. A client that has restarted may use the same XIDs again.
	replyLife = 5 * time.Minute
)

// A callID is the same for a call and its retransmissions, which may come from another port.
type callID struct {
	ends      mgmt.LockHost
	xid, uid  uint32
	procedure oncrpc.Procedure
	size      int
	args      uint64 // a hash of their beginning
}

func idOf(ends mgmt.LockHost, c *oncrpc.Call) callID {
	args := c.Rest()
	return callID{ends, c.XID, userOf(c).UID, c.Procedure, len(args), xxhash.Sum64(args[:min(len(args), 1024)])}
}

type keptReply struct {
	record oncrpc.Record
	at     time.Time
}

// A replyCache is safe for concurrent use.
type replyCache struct {
	mu      sync.Mutex
	running map[callID]chan struct{} // guarded by mu; each is closed when its call has ended
	kept    *simplelru.LRU[callID, keptReply]
}

func newReplyCache() *replyCache {
	kept, _ := simplelru.NewLRU[callID, keptReply](keptReplies, nil) // it fails only for a size below 1
	return &replyCache{running: map[callID]chan struct{}{}, kept: kept}
}

// once returns the reply to a call, for which it calls run unless that has been done. A reply that is not final is
// not kept. The result is nil if ctx ends while the original is in progress.
func (c *replyCache) once(ctx context.Context, id callID, run func() (r oncrpc.Record, final bool)) oncrpc.Record {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.running[id] != nil {
		ended := c.running[id]
		c.mu.Unlock()
		select {
		case <-ended:
		case <-ctx.Done():
		}
		if c.mu.Lock(); ctx.Err() != nil {
			return nil
		}
	}
	if kept, ok := c.kept.Get(id); ok && time.Since(kept.at) < replyLife {
		return kept.record
	}
	ended := make(chan struct{})
	c.running[id] = ended
	c.mu.Unlock()
	record, final := run()
	if c.mu.Lock(); final {
		c.kept.Add(id, keptReply{record, time.Now()})
	}
	delete(c.running, id)
	close(ended)
	return record
}
