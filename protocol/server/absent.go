package server

import (
	"maps"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
)

// An absence is a lost connection whose client may come back, with changes that it has acknowledged and not sent.
type absence struct {
	client string // its Hello.ClientID
	until  time.Time
}

// replayTime is how long a client that has come back gets for sending those changes.
const replayTime = 3 * timeouts.Reconnect

// noteAbsent is called when a connection has ended. A client that was only silent may come back for as long as it keeps
// its locks, and another one during its grace period.
func (s *Server) noteAbsent(c *conn) {
	now, wait := time.Now(), graceOf(c)
	if c.silent.Load() {
		wait = max(wait, s.cfg.SilentLocks-c.r.Idle(now))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.absent, func(_ uint64, a absence) bool { return now.After(a.until) })
	if wait > 0 && !c.final.Load() {
		s.absent[c.id] = absence{string(c.hello.ClientID), now.Add(wait)}
	}
}

// noteReturn is called when a client is admitted. mu is held.
func (s *Server) noteReturn(c *conn) {
	for id, a := range s.absent {
		if a.client == string(c.hello.ClientID) && time.Now().Before(a.until) {
			s.absent[id] = absence{a.client, time.Now().Add(replayTime)}
		}
	}
}

// MayStillSend reports whether a client whose write delegation was revoked at that time may yet send what it had
// buffered. One that is known to be dead does not, and one that has been silent for too long counts as dead.
func (s *Server) MayStillSend(client uint64, revoked time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a, ok := s.absent[client]; ok && a.until.After(revoked) {
		return time.Now().Before(a.until)
	}
	return s.conns[client] != nil && time.Since(revoked) < timeouts.WriteRecall
}
