package server

import (
	"context"
	"time"

	"github.com/gofs/gofs/internal/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// When a connection is lost, its open files would close and its programs' locks go to other clients. A program does not
// expect that: a file that has no name any more would be gone, as it exists only while it is open.
//
// So a client may ask for a grace period (wire.Hello.Grace): its files and locks stay for that time. The client's next
// connection gets the id of the lost one, opens the files again and takes the locks again: it reclaims them. When the
// grace period ends, the other files are closed, and the other locks lapse (xlators/locks/reclaim.go).

// reclaimable is what a client had when its connection was lost, until the grace period ends.
type reclaimable struct {
	id      uint64 // of the connection
	handles []*handle
	until   time.Time // the grace period ends no earlier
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

// startGrace keeps a lost connection's files open if the client wants that, and may come again. It reports whether it
// does.
func (s *Server) startGrace(c *conn, handles map[uint64]*handle) bool {
	grace := graceOf(c)
	if grace <= 0 || c.final.Load() {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	key := string(c.hello.ClientID)
	r := &reclaimable{id: c.id, until: time.Now().Add(grace)}
	if old := s.reclaimable[key]; old != nil { // this connection was lost before the last one's grace period ended
		old.ended = true
		old.timer.Stop()
		r.handles = old.handles
	}
	for _, h := range handles {
		r.handles = append(r.handles, h)
	}
	s.reclaimable[key] = r
	r.timer = time.AfterFunc(grace, func() { s.endGrace(key, r) })
	return true
}

// reclaim gives a new connection the id of the client's lost one, and the time to reclaim. s.mu is held.
func (s *Server) reclaim(c *conn) {
	if r := s.reclaimable[string(c.hello.ClientID)]; r != nil {
		c.id = r.id
		r.timer.Reset(max(graceOf(c), time.Until(r.until)))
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
