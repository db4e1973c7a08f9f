package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/iostats"
	"github.com/gofs/gofs/xlators/xlator"
)

// maxIdle is how many idle workers a connection keeps.
const maxIdle = 32

// conn is one connection.
type conn struct {
	s       *Server
	id      uint64
	nc      net.Conn
	from    Origin
	top     xlator.Xlator // the brick as this client may use it
	r       *wire.Reader
	w       *wire.Writer
	hello   *wire.Hello
	since   time.Time
	gone    chan struct{} // cleaned up
	locked  atomic.Bool   // the client has asked for a program's lock
	final   atomic.Bool   // the client is not expected to come again, or may not
	silent  atomic.Bool   // it was cut off for not responding, so it may still be alive
	leaving atomic.Bool   // its process has announced a successor
	mode    atomic.Uint32 // the wire.Mode that it last reported

	programs atomic.Int32 // its applications' calls that are in progress

	graph    xlator.Xlator // what top is a view of: the live brick, or a snapshot
	paused   atomic.Uint64 // the last round of Server.Pause that it has obeyed
	reported chan struct{} // signals a change of paused

	ctx    context.Context // of its calls
	cancel context.CancelFunc
	calls  sync.WaitGroup
	reads  *semaphore.Weighted // bytes in read buffers

	open  context.Context // ends with ctx, or earlier with abort
	shut  context.CancelFunc
	frame machines.Grant // for the frame being read, until a call takes it over; only the reader uses it

	machine  string            // its name for machines.Table, set by Server.judge
	isServer bool              // as in permit.Rights
	source   Source            // likewise
	account  *machines.Account // set when the client is admitted
	meter    *meter            // likewise; nil for another brick

	work chan *request // to idle workers; only the reader sends, and closes it
	idle atomic.Int32  // workers that wait for work, or are about to
	full atomic.Bool   // the reader waits for calls to end

	wasFull time.Time // when beat last found it so; only beat uses it

	called xlator.Instant // when it was last told that another client waits for it

	mu       sync.Mutex
	why      error // the first reason to end
	inFlight int
	waiting  int // calls that wait for a lock
	bytes    int // of data in calls
	room     sync.Cond
	cancels  map[uint64]context.CancelFunc // of calls that may wait, by call id
	handles  map[uint64]*handle
	last     *request // of the calls being done
}

// request is one call on its way.
type request struct {
	c       *conn
	handle  handler
	h       wire.Header
	msg     *xlator.Buf
	payload *xlator.Buf
	offer   *offer // of payload to another brick; nil: there is none
	place   *place // in a burst; nil: it is in none
	ctx     context.Context
	waits   bool // it gave up its place among the calls in flight; guarded by conn.mu
	replied bool
	program bool           // it counts in Server.programs
	work    iostats.Counts // what is still to be charged to the client; see count

	frame     machines.Grant // for msg and payload
	charged   int            // bytes; see Charge
	replySize int            // the part of charged that is for the reply

	since      time.Time
	caller     atomic.Pointer[fop.Caller] // once the message was parsed
	prev, next *request                   // guarded by conn.mu; in conn.last's list
}

func newConn(s *Server, nc net.Conn, from Origin) *conn {
	c := &conn{s: s, id: s.lastConn.Add(1), nc: nc, from: from, top: s.top, r: wire.NewReader(nc, &s.pool),
		w:     wire.NewWriter(nc),
		hello: &wire.Hello{}, work: make(chan *request), since: time.Now(), gone: make(chan struct{}),
		cancels: map[uint64]context.CancelFunc{}, handles: map[uint64]*handle{}}
	c.graph, c.reported = s.top, make(chan struct{}, 1)
	c.room.L = &c.mu
	c.reads = semaphore.NewWeighted(int64(s.cfg.MaxBytes))
	c.ctx, c.cancel = context.WithCancel(s.ctx)
	c.open, c.shut = context.WithCancel(c.ctx)
	c.w.Backlog = backlog
	return c
}

// handshake reads the Hello, and answers it.
func (c *conn) handshake() error {
	c.r.Most = wire.MaxHello
	h, msg, err := c.r.Next()
	c.r.Most = 0
	if err != nil {
		return err
	}
	defer msg.Free()
	if h.Kind != wire.KindHello || msg == nil {
		return fmt.Errorf("%w: no Hello at the beginning", wire.ErrMalformed)
	}
	if c.hello, err = wire.Hellos.Parse(msg.B); err != nil {
		c.hello = &wire.Hello{}
		return err
	}
	if c.hello.Level >= feature.Bursts {
		c.w.Sliced, c.r.Interjected = true, c.receive
	}
	answer := wire.HelloReply{Version: wire.Version, Crash: c.s.cfg.Crash}
	refused := c.s.admit(c)
	if refused != nil {
		answer.Reason = refused.Error()
	}
	head := c.s.pool.Get(wire.HeaderSize)
	head.B = wire.HelloReplies.Append(head.B, &answer)
	err = c.w.Send(wire.Header{Kind: wire.KindHelloReply, Errno: fop.Errno(refused)}, head, nil)
	if refused != nil {
		return refused
	}
	if err != nil {
		c.s.remove(c)
		return err
	}
	c.nc.SetDeadline(time.Time{})
	return nil
}

// sign says in a request's caller over which connection it came.
func (c *conn) sign(caller *fop.Caller) {
	caller.Client, caller.Mount, caller.Machine, caller.Server = c.id, c.hello.Mount, c.account.ID, c.isServer
}

// admitFrame waits until the process has memory for a frame. A message counts twice, because decoding copies it.
func (c *conn) admitFrame(h wire.Header) (err error) {
	size := int64(2*h.Message + h.Payload)
	c.full.Store(size > uncounted) // a ping never waits, and must not excuse an unfinished frame
	defer c.full.Store(false)
	c.frame, err = acquire(c.open, c.s.cfg.Memory.requests, size, c.account.Requests)
	return err
}

// read takes frames until the connection ends, and says why it did.
func (c *conn) read() error {
	c.r.Admit = c.admitFrame
	defer c.frame.Release()
	for {
		c.frame.Release()
		h, msg, err := c.r.Next()
		if err != nil {
			return err
		}
		if err := c.receive(h, msg); err != nil {
			return err
		}
	}
}

// receive deals with one frame. It owns msg.
func (c *conn) receive(h wire.Header, msg *xlator.Buf) error {
	if h.Kind == wire.KindRequest {
		return c.dispatch(h, msg)
	}
	defer msg.Free()
	switch h.Kind {
	case wire.KindCancel:
		c.cancelCall(h.ID)
		return nil
	case wire.KindPing:
		return c.noteStatus(msg)
	case wire.KindBye:
		c.final.Store(true)
		return errors.New("the client closed the session")
	}
	return fmt.Errorf("%w: kind %d from a client", wire.ErrMalformed, h.Kind)
}

// noteStatus records the status in a ping's message, if it has one.
func (c *conn) noteStatus(msg *xlator.Buf) error {
	if msg == nil {
		return nil
	}
	s, err := wire.Statuses.Parse(msg.B)
	switch {
	case err != nil:
	case s.Leaving:
		c.leaving.Store(true)
	case s.Paused != 0:
		c.paused.Store(max(s.Paused, c.paused.Load())) // the report for an earlier round may come late
		select {
		case c.reported <- struct{}{}:
		default:
		}
	default:
		c.mode.Store(uint32(s.Mode))
	}
	return err
}

// dispatch starts the call of one request frame. It owns msg.
func (c *conn) dispatch(h wire.Header, msg *xlator.Buf) error {
	if h.Op == wire.OpClose {
		msg.Free()
		c.closeHandle(h.Handle)
		return nil
	}
	var handler handler
	if h.Op < wire.OpEnd {
		handler = handlers[h.Op]
	}
	q := &request{c: c, h: h, msg: msg, ctx: c.ctx}
	if handler == nil {
		q.fail(syscall.ENOSYS)
		msg.Free()
		return nil
	}
	if c.hello.Peer != (h.Op == wire.OpFetch) {
		q.fail(syscall.EPERM)
		msg.Free()
		return nil
	}
	if h.Payload > 0 && h.Op != wire.OpWritev && h.Op != wire.OpRelayedWrite {
		msg.Free()
		return fmt.Errorf("%w: payload with op %d", wire.ErrMalformed, h.Op)
	}
	if err := c.countCall(); err != nil {
		msg.Free()
		return err
	}
	q.frame, c.frame = c.frame, machines.Grant{}
	c.enter(q)
	if err := q.readPayload(); err != nil {
		q.finish()
		return err
	}
	if mayCancel(h.Op) {
		q.ctx = c.cancellable(h.ID)
	}
	q.handle = handler
	select {
	case c.work <- q:
		c.idle.Add(-1)
	default:
		c.calls.Go(func() { c.worker(q) })
	}
	return nil
}

// worker performs calls, first q. A few wait for the next one: their stacks have grown
// already, and waking them is cheaper than starting.
func (c *conn) worker(q *request) {
	for ok := true; ok; q, ok = <-c.work {
		q.run()
		if c.idle.Add(1) > maxIdle {
			c.idle.Add(-1)
			return
		}
	}
}

// run performs the call.
func (q *request) run() {
	c := q.c
	defer func() {
		if p := recover(); p != nil {
			c.s.cfg.Log.Error("panic in a call", "brick", c.s.cfg.Brick, "client", c.hello.ClientName,
				"op", int(q.h.Op), "panic", p, "stack", string(debug.Stack()))
			q.fail(syscall.EIO)
		}
		if q.program {
			c.s.cfg.Throttle.CallEnds()
			c.endWaiting()
		}
		q.finish()
	}()
	q.handle(q)
}

// finish frees what a call holds.
func (q *request) finish() {
	q.place.leave(false)
	q.c.s.offers.withdraw(q.offer, q.payload)
	q.msg.Free()
	q.c.leave(q)
}

// countCall waits until the client's machine may have another call in flight.
func (c *conn) countCall() error {
	select {
	case c.account.Calls <- struct{}{}:
		return nil
	default:
	}
	c.full.Store(true)
	defer c.full.Store(false)
	select {
	case c.account.Calls <- struct{}{}:
		return nil
	case <-c.open.Done():
		return c.open.Err()
	}
}

// enter takes a place among the calls in flight.
func (c *conn) enter(q *request) {
	bytes := int(q.h.Message + q.h.Payload)
	q.since = time.Now()
	c.mu.Lock()
	for c.inFlight >= c.s.cfg.MaxInFlight || c.bytes > 0 && c.bytes+bytes > c.s.cfg.MaxBytes {
		if c.why != nil {
			break
		}
		c.full.Store(true)
		c.room.Wait()
	}
	c.full.Store(false)
	c.inFlight++
	c.bytes += bytes
	if q.prev = c.last; q.prev != nil {
		q.prev.next = q
	}
	c.last = q
	c.mu.Unlock()
}

// send sends a reply, together with the replies of other calls that are nearly done.
func (c *conn) send(h wire.Header, head *xlator.Buf, payload []byte) {
	if c.s.ctx.Err() != nil { // the server is stopping, and the reply may be an EINTR that the client has not asked for
		head.Free()
		return
	}
	c.mu.Lock()
	others := c.inFlight > 1
	c.mu.Unlock()
	if others {
		c.w.SendTogether(h, head, payload)
	} else {
		c.w.Send(h, head, payload)
	}
}

// leave gives the place back.
func (c *conn) leave(q *request) {
	q.frame.Release()
	c.s.cfg.Memory.refund(c, q.charged)
	c.mu.Lock()
	if q.waits {
		c.waiting--
		c.account.Waiters.Return()
	} else {
		c.inFlight--
		<-c.account.Calls
	}
	c.bytes -= int(q.h.Message + q.h.Payload)
	c.unlist(q)
	if cancel := c.cancels[q.h.ID]; cancel != nil && mayCancel(q.h.Op) {
		delete(c.cancels, q.h.ID)
		cancel()
	}
	if c.full.Load() {
		c.room.Broadcast()
	}
	c.mu.Unlock()
}

// unlist takes q out of the list of calls being done; mu is held.
func (c *conn) unlist(q *request) {
	if q.prev != nil {
		q.prev.next = q.next
	}
	if q.next != nil {
		q.next.prev = q.prev
	} else {
		c.last = q.prev
	}
	q.prev, q.next = nil, nil
}

// wait counts a call as one that waits for a lock or a relayed piece, and no more as one in flight.
func (q *request) wait() error {
	c := q.c
	// Waiters far outnumber calls in flight, so even their small messages count.
	if !q.Charge(2*int(q.h.Message)) || !c.account.Waiters.Take() {
		return syscall.ENOLCK
	}
	<-c.account.Calls
	c.mu.Lock()
	defer c.mu.Unlock()
	q.waits = true
	c.waiting++
	c.inFlight--
	if c.full.Load() {
		c.room.Broadcast()
	}
	return nil
}

// cancellable makes a context that cancelCall(id) ends.
func (c *conn) cancellable(id uint64) context.Context {
	ctx, cancel := context.WithCancel(c.ctx)
	c.mu.Lock()
	c.cancels[id] = cancel
	c.mu.Unlock()
	return ctx
}

func (c *conn) cancelCall(id uint64) {
	c.mu.Lock()
	cancel := c.cancels[id]
	c.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}

// abort ends the connection for a reason that is not the stream's own.
func (c *conn) abort(why error) {
	c.mu.Lock()
	if c.why == nil {
		c.why = why
	}
	c.room.Broadcast()
	c.mu.Unlock()
	c.shut()
	c.nc.Close()
}

// abortSilent is abort for a client that has stopped responding.
func (c *conn) abortSilent(why error) {
	c.silent.Store(true)
	c.abort(why)
}

func (c *conn) aborted() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.why
}

// bye tells the client why it is disconnected, and disconnects it.
func (c *conn) bye(why string) {
	c.final.Store(true)
	c.nc.SetWriteDeadline(time.Now().Add(time.Second))
	head := c.s.pool.Get(wire.HeaderSize)
	head.B = append(head.B, why...)
	c.w.SendNow(wire.Header{Kind: wire.KindBye}, head)
	c.abort(errors.New(why))
}

// upcall sends an event, without waiting.
func (c *conn) upcall(e *xlator.Event) {
	if e.Kind == xlator.RecallWrite || e.Join {
		c.called.Set(time.Now())
	}
	head := c.s.pool.Get(wire.HeaderSize)
	head.B = wire.Events.Append(head.B, e)
	c.w.Post(wire.Header{Kind: wire.KindEvent}, head)
}

// beat is called every second.
func (c *conn) beat(now time.Time) {
	cfg := &c.s.cfg
	idle, limit := c.r.Idle(now), cfg.IdleTimeout
	if c.called.Get().After(now.Add(-idle)) {
		limit = min(limit, timeouts.SilentHolder)
	}
	if idle > limit && !c.full.Load() {
		c.abortSilent(fmt.Errorf("the client was silent for %v", limit))
		return
	}
	// A full connection is not read, so its silence says nothing. If its client is frozen, answers keep it full.
	// Nor may it keep memory for which other clients are waiting.
	rationed := c.account.Requests.InUse() || c.account.Replies.InUse() || c.account.Ahead.InUse()
	if (c.full.Load() || rationed) && c.w.Idle(now) > cfg.FrameTimeout {
		c.abortSilent(fmt.Errorf("the client did not read its replies within %v", cfg.FrameTimeout))
		return
	}
	if c.full.Load() { // a frame between two slices may have had to wait for room
		c.wasFull = now
	}
	if min(c.r.Stuck(now), now.Sub(c.wasFull)) > cfg.FrameTimeout {
		c.abortSilent(fmt.Errorf("the client did not finish a frame within %v", cfg.FrameTimeout))
		return
	}
	if c.w.Idle(now) > timeouts.Heartbeat/2 {
		c.w.Post(wire.Header{Kind: wire.KindPing}, c.s.pool.Get(wire.HeaderSize))
	}
}

// cleanup ends the calls, then closes the handles, then tells the translator.
func (c *conn) cleanup() {
	c.cancel()
	close(c.work)
	c.calls.Wait()
	c.mu.Lock()
	handles := c.handles
	c.handles = nil
	c.mu.Unlock()
	c.s.noteAbsent(c)
	if c.s.startGrace(c, handles) {
		c.s.disconnect(c.graph, c.id, fop.KeepProgramLocks)
		return
	}
	if !c.final.Load() && c.locked.Load() { // there is no grace period, but the client may reclaim all the same
		c.s.disconnect(c.graph, c.id, fop.KeepProgramLocks)
		closeAll(handles)
		if c.s.ctx.Err() == nil { // when the brick stops, the locks are for its next process to give back
			c.s.disconnect(c.graph, c.id, fop.DropLostLocks)
		}
		return
	}
	closeAll(handles)
	c.s.disconnect(c.graph, c.id, fop.DropProgramLocks)
}

func closeAll(handles map[uint64]*handle) {
	for _, h := range handles {
		h.close()
	}
}

func (c *conn) info() ClientInfo {
	c.mu.Lock()
	defer c.mu.Unlock()
	return ClientInfo{Client: c.id, Name: c.hello.ClientName, Addr: c.from.Addr.String(), Since: c.since,
		BytesIn: c.r.Bytes(), BytesOut: c.w.Bytes(), Newest: c.hello.Newest, Label: c.hello.Label,
		Mount: c.hello.Mount != 0, Key: c.from.Peer.Key,
		Graph: c.hello.Graph, Snapshot: c.hello.Snapshot, Mode: wire.Mode(c.mode.Load()).String(),
		Handles: len(c.handles), InFlight: c.inFlight + c.waiting}
}
