package server

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// When a connection is lost, its open files would close and its programs' locks go to other clients. A program does not
// expect that: a file that has no name any more would be gone, as it exists only while it is open.
//
// So a client may ask for a grace period (wire.Hello.Grace): its files and locks stay for that time. The client's next
// connection gets the id of the lost one, opens the files again and takes the locks again: it reclaims them. When the
// grace period ends, the other files are closed, and the other locks lapse (xlators/brick/locks/reclaim.go).
//
// A client that has only fallen silent pauses its programs, and resumes them when the network is back. So it keeps its
// locks for timeouts.SilentLocks, whatever it has asked for. A reset connection, "volume clear-locks" and the loss of
// its access all end that early (TestSilentClientKeepsLocks).

// reclaimable is what a client had when its connection was lost, until the grace period ends.
type reclaimable struct {
	id      uint64 // of the connection
	from    Origin
	hello   *wire.Hello
	handles []*handle
	until   time.Time // the grace period that the client has asked for ends no earlier
	timer   *time.Timer
	ended   bool // guarded by Server.mu
}

// graceOf returns the grace period that a connection asked for; 0: none.
func graceOf(c *conn) time.Duration {
	if len(c.hello.ClientID) == 0 || c.hello.Snapshot != 0 {
		return 0
	}
	if c.leaving.Load() { // a new binary may take long to start, and is known to come
		return timeouts.MaxGrace
	}
	return min(time.Duration(c.hello.Grace)*time.Second, timeouts.MaxGrace)
}

// pauseOf returns for how much longer a lost connection's programs may be paused with their locks; 0: they are not. The
// locks of an incarnation are for the next one to reclaim, which does not wait for this one.
func (s *Server) pauseOf(c *conn) time.Duration {
	if !c.silent.Load() || !c.locked.Load() || len(c.hello.ClientID) == 0 || c.hello.Snapshot != 0 ||
		c.hello.Incarnation != 0 {
		return 0
	}
	return s.cfg.SilentLocks - c.r.Idle(time.Now())
}

// startGrace keeps a lost connection's files open if the client wants that, and may come again. It reports whether it
// does.
func (s *Server) startGrace(c *conn, handles map[uint64]*handle) bool {
	grace, pause := graceOf(c), s.pauseOf(c)
	if max(grace, pause) <= 0 || c.final.Load() {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	key := string(c.hello.ClientID)
	r := &reclaimable{id: c.id, from: c.from, hello: c.hello, until: time.Now().Add(grace)}
	if old := s.reclaimable[key]; old != nil { // this connection was lost before the last one's grace period ended
		old.ended = true
		old.timer.Stop()
		r.handles = old.handles
	}
	for _, h := range handles {
		r.handles = append(r.handles, h)
	}
	s.reclaimable[key] = r
	r.timer = time.AfterFunc(max(grace, pause), func() { s.endGrace(key, r) })
	return true
}

// reclaim gives a new connection the id of the client's lost one, and the time to reclaim. s.mu is held.
func (s *Server) reclaim(c *conn) {
	if r := s.reclaimable[string(c.hello.ClientID)]; r != nil {
		c.id = r.id
		r.timer.Reset(max(cmp.Or(graceOf(c), timeouts.Grace), time.Until(r.until)))
	}
}

// endRefusedGrace ends the grace periods of the clients that may not come back.
func (s *Server) endRefusedGrace(isRefused func(Origin, *wire.Hello) bool) {
	s.mu.Lock()
	all := slices.Collect(maps.Values(s.reclaimable))
	s.mu.Unlock()
	for _, r := range all {
		if isRefused(r.from, r.hello) {
			r.timer.Reset(0)
		}
	}
}

// endGrace closes the files and drops the locks that were not reclaimed.
func (s *Server) endGrace(key string, r *reclaimable) {
	s.mu.Lock()
	if r.ended {
		s.mu.Unlock()
		return
	}
	r.ended = true
	delete(s.reclaimable, key)
	stopping := s.closed
	mayReturn := !stopping && s.clients[key] == nil
	if mayReturn {
		s.wg.Add(1)
		defer s.wg.Done()
	}
	s.mu.Unlock()
	hasOrphans := false
	for _, h := range r.handles {
		if mayReturn && s.isOrphan(h) {
			hasOrphans = true
			defer h.close()
		} else {
			h.close()
		}
	}
	if !stopping { // or the locks are for the brick's next process to give back (TestLockOutlastsRestartOfOnlyNode)
		s.disconnect(s.top, r.id, fop.DropLostLocks)
	}
	if hasOrphans {
		select {
		case <-time.After(timeouts.Orphan):
		case <-s.ctx.Done():
		}
	}
}

// isOrphan reports whether h is a file that has no name any more.
func (s *Server) isOrphan(h *handle) bool {
	if h.file == nil {
		return false
	}
	r, err := s.top.Stat(s.ctx, &fop.StatReq{Req: fop.OwnRequest(), GFID: h.gfid})
	return err == nil && r.Iatt.Nlink == 0
}

// endAllGrace is for a server that ends.
func (s *Server) endAllGrace() {
	s.mu.Lock()
	all := make(map[string]*reclaimable, len(s.reclaimable))
	for key, r := range s.reclaimable {
		r.timer.Stop()
		all[key] = r
	}
	s.mu.Unlock()
	for key, r := range all {
		s.endGrace(key, r)
	}
}

// disconnect tells the translators that a connection is gone.
func (s *Server) disconnect(graph xlator.Xlator, id uint64, programs fop.ProgramLocks) {
	q := &fop.DisconnectReq{Client: id, Programs: programs}
	q.Caller = &fop.Caller{Role: fop.Translator, Client: id}
	// Locks must be dropped even when the server stops.
	if _, err := graph.Disconnect(context.WithoutCancel(s.ctx), q); err != nil {
		s.cfg.Log.Error("cannot clean up after a client", "brick", s.cfg.Brick, "client", id, "reason", err)
	}
}
