package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	firstBackoff = 50 * time.Millisecond
	// soon is the pause when the brick refuses clients for a moment only.
	soon = 100 * time.Millisecond
	// reopening bounds how many handles are opened again at once.
	reopening = 32
)

// run connects, waits for the connection's end and connects again, until ctx ends.
func (c *client) run(ctx context.Context) {
	defer close(c.stopped)
	defer func() {
		if c.dormant.Load() != nil {
			c.tell(xlator.Event{Kind: xlator.ChildDown, Reason: "the client is closed"})
			c.endDormancy()
		}
	}()
	backoff := sleep.Doubling(firstBackoff, timeouts.Reconnect)
	said := ""
	crashes := cmp.Or(c.env.Crashes, &xlator.Crashes{})
	defer crashes.Watch(c.env.Name, &c.watchers)()
	for ctx.Err() == nil {
		s, err := c.connect(ctx)
		if err == nil {
			began := time.Now()
			crashes.Note(c.env.Name, s.crash)
			err = c.serve(ctx, s)
			if time.Since(began) > timeouts.Reconnect {
				backoff.Reset()
			}
			said = ""
		}
		if ctx.Err() != nil {
			return
		} else if err == errRetired {
			c.awaitNeed(ctx)
			continue
		}
		// A brick that is down is told once, not at each attempt.
		if err.Error() != said {
			said = err.Error()
			c.logAboutBrick().Info("not connected to the brick", "reason", said)
			// Also when it never was up: the translators above need not wait for it.
			refused := errors.Is(err, syscall.EACCES)
			c.tell(xlator.Event{Kind: xlator.ChildDown, Reason: said, Refused: refused})
		}
		c.endDormancy()
		if errors.Is(err, syscall.EAGAIN) {
			backoff.Reset()
			sleep.For(ctx, soon)
		} else {
			sleep.For(ctx, backoff.NextBackOff())
		}
	}
}

// logAboutBrick returns a log whose lines name the brick. Another brick knows it only by its name in the volfile.
func (c *client) logAboutBrick() *slog.Logger {
	if c.hello.Peer {
		return c.env.Log.With("brick", c.host)
	}
	return c.env.Log.With("host", c.host, "brick", c.hello.Brick)
}

// connect dials and shakes hands.
func (c *client) connect(ctx context.Context) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, c.pingTimeout)
	defer cancel()
	conn, err := c.dial(ctx, c.host, c.hello.Brick)
	if err != nil {
		return nil, err
	}
	// The deadline covers the handshake; cancelling closes the connection.
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	deadline, _ := ctx.Deadline()
	conn.SetDeadline(deadline)
	s := &session{c: c, conn: conn, r: wire.NewReader(conn, &c.pool), w: wire.NewWriter(conn),
		dead: make(chan struct{}), pending: map[uint64]*pendingCall{}}
	s.borrowed.lender, s.borrowed.fds = local.PID(conn), map[uint64]loan{}
	if c.hello.Level >= feature.Bursts {
		s.w.Sliced, s.r.Interjected = true, s.receive
	}
	if err := s.handshake(); err != nil {
		s.w.Close()
		return nil, err
	}
	conn.SetDeadline(time.Time{})
	c.lastID++
	s.id = c.lastID
	return s, nil
}

// handshake introduces this client and checks that it was let in.
func (s *session) handshake() error {
	if _, err := s.conn.Write([]byte(wire.Preamble)); err != nil {
		return err
	}
	head := s.c.pool.Get(wire.HeaderSize)
	head.B = wire.Hellos.Append(head.B, &s.c.hello)
	if err := s.w.Send(wire.Header{Kind: wire.KindHello}, head, nil); err != nil {
		return err
	}
	h, msg, err := s.r.Next()
	if err != nil {
		return fmt.Errorf("handshake: %w", err)
	}
	defer msg.Free()
	if h.Kind == wire.KindBye {
		return errors.New(text(msg))
	}
	if h.Kind != wire.KindHelloReply {
		return fmt.Errorf("%w: kind %d in the handshake", wire.ErrMalformed, h.Kind)
	}
	var b []byte
	if msg != nil {
		b = msg.B
	}
	r, err := wire.HelloReplies.Parse(b)
	if err != nil {
		return err
	}
	if h.Errno != 0 {
		return fmt.Errorf("the brick refused this client: %s: %w", r.Reason, h.Errno)
	}
	s.crash = r.Crash
	return nil
}

// errRetired is the end of a session that was not needed any more.
var errRetired = errors.New("the connection was idle")

// serve runs session s from its handshake to its loss.
func (c *client) serve(ctx context.Context, s *session) error {
	var wg sync.WaitGroup
	wg.Go(s.read)
	wg.Go(s.watch)
	stop := context.AfterFunc(ctx, s.hangUp)
	err := c.probe(ctx, s)
	if err != nil {
		s.conn.Close()
	} else if c.restore(ctx, s) {
		err = c.offer(ctx, s)
	}
	<-s.dead
	stop()
	s.w.Close()
	wg.Wait()
	c.mu.Lock()
	c.sess = nil
	c.mu.Unlock()
	c.cur.Store(nil)
	s.fail()
	s.resume()
	if err != nil {
		return err
	}
	if errors.Is(s.reason, net.ErrClosed) {
		return errors.New("connection lost")
	}
	return s.reason
}

// offer lets the translators above use s until it is lost, or retired, in which case it returns errRetired.
func (c *client) offer(ctx context.Context, s *session) error {
	up := xlator.Event{Kind: xlator.ChildUp, Session: s.id, Local: local.Is(s.conn)}
	if !c.endDormancy() {
		c.tell(up)
		c.logAboutBrick().Info("connected to the brick")
	}
	if !s.awaitIdle(ctx) {
		c.tell(xlator.Event{Kind: xlator.ChildDown, Reason: s.reason.Error()})
		return nil
	}
	up.Session++
	c.tell(up)
	s.hangUp()
	return errRetired
}

// hangUp ends the connection on purpose.
func (s *session) hangUp() {
	if s.c.hello.Grace > 0 {
		last := wire.KindBye // or the brick would keep files and locks for a while
		if s.c.followed.Load() {
			last = wire.KindPing // which only waits until the announcement of the successor has been sent
		}
		s.conn.SetWriteDeadline(time.Now().Add(time.Second))
		s.w.SendNow(wire.Header{Kind: last}, s.c.pool.Get(wire.HeaderSize))
	}
	s.conn.Close()
}

func (c *client) tell(e xlator.Event) {
	c.eventMu.Lock()
	defer c.eventMu.Unlock()
	c.state = &e
	c.watchers.Tell(e)
}

// restore opens everything again that was open when the last session ended. Then fops go to s. False: s
// was lost over it, and what is not restored is left for the next session.
func (c *client) restore(ctx context.Context, s *session) bool {
	c.mu.Lock()
	c.sess, c.restoring = s, make(chan struct{})
	defer close(c.restoring)
	open := make(map[uint64]handle, len(c.handles))
	maps.Copy(open, c.handles)
	c.mu.Unlock()
	reclaims := min(len(c.locks.Inodes()), 1)
	c.addLockDoubts(reclaims)
	ctx, end := s.whileAlive(ctx)
	var wg sync.WaitGroup
	gate := make(chan struct{}, reopening)
	for id, h := range open {
		gate <- struct{}{}
		wg.Go(func() {
			defer func() { <-gate }()
			h.reopen(ctx, s)
			c.mu.Lock()
			_, still := c.handles[id]
			c.mu.Unlock()
			if !still { // closed meanwhile, perhaps before the server knew it
				s.closeHandle(id)
			}
		})
	}
	wg.Wait()
	lost := ctx.Err() != nil
	end()
	if !lost {
		c.addLockDoubts(-reclaims)
		c.cur.Store(s)
	}
	return !lost
}

func (c *client) addLockDoubts(delta int) {
	if c.env.AddLockDoubts != nil {
		c.env.AddLockDoubts(delta)
	}
}

// awaitRestore waits for a session that is being set up, and reports whether there is one then. That may have taken a
// lock again which a program has just given up, and has to be told.
func (c *client) awaitRestore() bool {
	c.mu.Lock()
	restoring := c.restoring
	c.mu.Unlock()
	if restoring != nil {
		<-restoring
	}
	return c.cur.Load() != nil
}

// closeHandle tells the server that a handle is no longer used.
func (s *session) closeHandle(id uint64) {
	if s.c.hello.Incarnation != 0 && s.c.followed.Load() { // the file's locks are for the next incarnation to reclaim
		return
	}
	s.w.SendLazy(wire.Header{Kind: wire.KindRequest, Op: wire.OpClose, Handle: id}, s.c.pool.Get(wire.HeaderSize))
}

// adopt remembers an open handle; false if s is lost already.
func (c *client) adopt(s *session, id uint64, h handle) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sess != s {
		return false
	}
	c.handles[id] = h
	return true
}

// drop forgets a handle and tells the server, if there is one.
func (c *client) drop(id uint64) {
	c.mu.Lock()
	delete(c.handles, id)
	s := c.sess
	c.mu.Unlock()
	if s != nil {
		s.closeHandle(id)
	}
}
