package gateway

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// smallRecord is the size up to which requests and replies do not count against a budget. A client that has not
	// attached a volume may send nothing larger.
	smallRecord = 8 << 10
	// maxRequests is how many requests of one connection are worked on at a time, apart from those waiting for locks.
	maxRequests = 128
	// greeting is how long a client may take to name a volume that admits it.
	greeting = 10 * time.Second
	// deadAfter is how long a client may be unreachable before it loses its locks, as with GlusterFS's default timeout.
	deadAfter = 42 * time.Second
)

// A conn is a client's connection. A client has one for its volfile, and one with a session.
type conn struct {
	*Gateway
	nc       net.Conn
	log      *slog.Logger
	visit    *strangers.Visit
	account  *machines.Account
	end      context.CancelCauseFunc
	tasks    sync.WaitGroup
	requests *semaphore.Weighted
	used     usedInodes             // stays empty for a mount
	sending  sync.Mutex             // keeps replies apart
	stalled  xlator.Instant         // since when we are on one request, and so answer no pings; not set between them
	sentTo   atomic.Pointer[string] // the server that the last volfile named
	byName   bool                   // see isKnownByName; is set before sentTo
	// attached is made when a handshake names a volume that admits the client, and closed once session has begun.
	attached chan struct{}
	session  *session
}

func (g *Gateway) serve(life context.Context, nc net.Conn, visit *strangers.Visit) {
	log := g.log.With("client", nc.RemoteAddr().String())
	account, err := g.machines.Connect(machines.Name("", nc.RemoteAddr()), g.limits)
	if err != nil {
		nc.Close()
		visit.Log(log, slog.LevelWarn, "closed a connection", "reason", err)
		return
	}
	defer account.Disconnect()
	ctx, end := context.WithCancelCause(life)
	c := &conn{Gateway: g, nc: nc, log: log, visit: visit, account: account, end: end,
		requests: semaphore.NewWeighted(maxRequests)}
	c.tasks.Go(func() { <-ctx.Done(); nc.Close() })
	detectDeath(nc)
	nc.SetReadDeadline(time.Now().Add(greeting))
	for in := bufio.NewReaderSize(nc, smallRecord); ctx.Err() == nil; {
		if err := c.next(ctx, in); err != nil {
			end(err)
		}
	}
	c.tasks.Wait()
	g.gate.depart(c)
	why := context.Cause(ctx)
	if c.session != nil {
		g.endSession(life, c.session)
	}
	if c.isAttached() {
		visit.Log(log, slog.LevelInfo, "a client has disconnected", "volume", c.session.volume, "reason", why)
	} else if why != io.EOF && why != context.Canceled {
		visit.Log(log, slog.LevelWarn, "closed a connection", "reason", why)
	}
}

func (c *conn) isAttached() bool {
	select {
	case <-c.attached:
		return true
	default:
		return false
	}
}

// showLife sends something while we are not reading, until ctx ends. The client would otherwise miss the answers to its
// pings, and disconnect.
func (c *conn) showLife(ctx context.Context) {
	for sleep.For(ctx, pingTimeout/4) == nil {
		if since := c.stalled.Get(); !since.IsZero() && time.Since(since) > time.Second {
			c.send(gluster.Invalidation(fop.RootGFID))
		}
	}
}

// detectDeath has the kernel end a connection whose peer has been silent for deadAfter.
func detectDeath(nc net.Conn) {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return
	}
	tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: deadAfter / 2, Interval: deadAfter / 14, Count: 7})
	if raw, err := tcp.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) {
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(deadAfter.Milliseconds()))
		})
	}
}

// buffer returns n bytes, which count against budget if they are many, and the function that gives them back.
func (g *Gateway) buffer(ctx context.Context, budget *machines.Budget, ration machines.Ration, n int) ([]byte, func(),
	error) {
	if n <= smallRecord {
		return make([]byte, n), func() {}, nil
	}
	grant, err := budget.Acquire(ctx, int64(n), ration)
	if err != nil {
		return nil, nil, err
	}
	b := g.buffers.Get(n)
	return b.B, func() { b.Free(); grant.Release() }, nil
}

// next reads one request. It starts a file operation, and answers anything else itself. An error ends the connection.
func (c *conn) next(ctx context.Context, in io.Reader) error {
	limit := smallRecord
	if c.attached != nil {
		limit += maxIO
	}
	n, err := gluster.ReadMark(in, limit)
	if err != nil {
		return err
	}
	c.stalled.Set(time.Now())
	defer c.stalled.Clear()
	record, free, err := c.buffer(ctx, c.incoming, c.account.Requests, n)
	if err != nil {
		return err
	}
	if n > smallRecord { // other clients may be waiting for the memory
		c.nc.SetReadDeadline(time.Now().Add(deadAfter))
		defer c.nc.SetReadDeadline(time.Time{})
	}
	var call *gluster.Call
	if _, err = io.ReadFull(in, record); err == nil {
		call, err = gluster.ParseCall(record)
	}
	if err == nil && call.Program != gluster.Fops {
		err = c.handshake(ctx, call)
	} else if err == nil {
		if err = c.start(ctx, call, free); err == nil {
			return nil
		}
	}
	free()
	return err
}

// start starts a file operation, which calls done when it no longer needs its record.
func (c *conn) start(ctx context.Context, call *gluster.Call, done func()) error {
	if c.attached == nil {
		return errors.New("a file operation came before the handshake")
	}
	args, err := call.Fop()
	if err == nil {
		err = c.takePlace(ctx)
	}
	if err != nil {
		return err
	}
	c.tasks.Go(func() {
		defer done()
		c.dispatch(ctx, call, args)
	})
	return nil
}

// dispatch has a file operation answered by the session, by what is left of it, or by a refusal. It has a place.
func (c *conn) dispatch(ctx context.Context, call *gluster.Call, args *gluster.Fop) {
	if !c.awaitTurn(ctx) {
		c.leavePlace()
		c.send(call.Reply(&gluster.Result{}, dismissal(args)))
		return
	}
	stepAside := sync.OnceFunc(func() { c.leavePlace(); c.gate.leave() })
	defer stepAside()
	if c.session.enter() {
		c.perform(ctx, call, &request{session: c.session, Fop: args, user: call.User, stepAside: stepAside})
		return
	}
	stepAside()
	if r := c.session.retired(); r != nil {
		c.send(call.Reply(r.answer(args)))
	}
}

// perform executes a request that has entered its session, and replies.
func (c *conn) perform(ctx context.Context, call *gluster.Call, q *request) {
	q.busy.Add(1)
	q.traffic.Add(1)
	// It comes before the reply, since a client that does not read must not hold up its next session.
	finish := sync.OnceFunc(func() { q.traffic.Add(1); q.busy.Add(-1); q.working.Done() })
	defer finish()
	if q.Procedure == gluster.Read && q.Size <= maxIO {
		buf, free, err := c.buffer(ctx, c.outgoing, c.account.Replies, int(q.Size))
		if err != nil {
			return
		}
		defer free()
		q.buf = buf
	}
	errno := q.execute(ctx)
	q.out.Uncached = errno == 0 && q.opensRecords()
	finish()
	for _, answered := range q.after {
		<-answered
	}
	c.send(call.Reply(&q.out, errno))
	if q.answered != nil {
		close(q.answered)
	}
	if !q.fuse {
		c.used.add(q)
	}
}

// takePlace waits until both the connection and its machine may have another request in progress.
func (c *conn) takePlace(ctx context.Context) error {
	if err := c.requests.Acquire(ctx, 1); err != nil {
		return err
	}
	select {
	case c.account.Calls <- struct{}{}:
		return nil
	case <-ctx.Done():
		c.requests.Release(1)
		return ctx.Err()
	}
}

func (c *conn) leavePlace() {
	<-c.account.Calls
	c.requests.Release(1)
}

func (c *conn) send(r gluster.Record) {
	c.sending.Lock()
	defer c.sending.Unlock()
	c.nc.SetWriteDeadline(time.Now().Add(deadAfter))
	if _, err := r.WriteTo(c.nc); err != nil {
		c.end(err)
		c.nc.Close() // at once, since no other reply may follow a partial one
	}
}
