package nfs

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/protocol/strangers"
	"github.com/gofs/gofs/xlators/permit"
)

const (
	// smallRecord is the size up to which calls and replies do not count against a budget. A machine that no export
	// admits may send nothing larger.
	smallRecord = 8 << 10
	// maxCalls is how many calls of one machine are worked on at a time.
	maxCalls = 256
	// greeting is how long a machine that no export admits may stay connected.
	greeting = 10 * time.Second
	// transferTime is how long a record may take once it has begun, since others may be waiting for its memory.
	transferTime = 42 * time.Second
)

// A conn is a client's connection, which may carry calls for several exports.
type conn struct {
	*Server
	nc       net.Conn
	machine  string // the client's address, without the port
	log      *slog.Logger
	visit    *strangers.Visit
	account  *machines.Account
	admitted bool            // by some export; only the reader uses it
	serving  context.Context // ends with the server, and not with the connection
	end      context.CancelCauseFunc
	ended    <-chan struct{}
	calls    sync.WaitGroup
	sending  sync.Mutex // keeps replies apart

	mu       sync.Mutex
	sessions map[uint64]session // guarded by mu; by Export.id
}

// A session is a connection's use of an export.
type session struct {
	export *Export // with the rules that have admitted it
	volume *volume
	view   *permit.View
}

func (s *Server) serve(serving context.Context, nc net.Conn, visit *strangers.Visit) {
	c := &conn{Server: s, nc: nc, machine: machines.Name("", nc.RemoteAddr()), visit: visit, serving: serving,
		log: s.log.With("client", nc.RemoteAddr().String()), sessions: map[uint64]session{}}
	var err error
	if c.account, err = s.machines.Connect(c.machine, machines.Limits{Calls: maxCalls}); err != nil {
		nc.Close()
		visit.Log(c.log, slog.LevelWarn, "closed a connection", "reason", err)
		return
	}
	defer c.account.Disconnect()
	ctx, end := context.WithCancelCause(serving)
	c.end, c.ended = end, ctx.Done()
	c.calls.Go(func() { <-ctx.Done(); nc.Close() })
	nc.SetReadDeadline(time.Now().Add(greeting))
	for in := bufio.NewReaderSize(nc, smallRecord); ctx.Err() == nil; {
		if err := c.next(ctx, in); err != nil {
			end(err)
		}
	}
	c.calls.Wait()
	for _, used := range c.sessions {
		s.release(used.volume)
	}
	if why := context.Cause(ctx); why != io.EOF && serving.Err() == nil && !errors.Is(why, syscall.ECONNRESET) {
		visit.Log(c.log, slog.LevelWarn, "closed a connection", "reason", why)
	}
}

// welcome lets the client stay if some export admits it.
func (c *conn) welcome() {
	for _, e := range *c.exports.Load() {
		if _, err := e.admit(c.nc.RemoteAddr()); err == nil {
			c.admitted = true
			c.visit.Proven()
			c.nc.SetReadDeadline(time.Time{})
			return
		}
	}
}

// next reads one call, and starts it. An error ends the connection.
func (c *conn) next(ctx context.Context, in io.Reader) error {
	if !c.admitted {
		c.welcome()
	}
	record, free, err := c.receive(ctx, in)
	if err != nil {
		return err
	}
	if !c.admitted { // any user of a machine can connect, and must not take the places of its mounts
		defer free()
		c.answer(ctx, record)
		return nil
	}
	select {
	case c.account.Calls <- struct{}{}:
	case <-ctx.Done():
		free()
		return ctx.Err()
	}
	c.calls.Go(func() {
		defer func() { free(); <-c.account.Calls }()
		c.answer(ctx, record)
	})
	return nil
}

// receive reads a record, and returns the function that gives its memory back.
func (c *conn) receive(ctx context.Context, in io.Reader) (record []byte, free func(), err error) {
	mark, err := oncrpc.ReadMark(in)
	if err != nil {
		return nil, nil, err
	}
	size := smallRecord
	if c.admitted {
		size += maxIO
	}
	if mark.Last {
		size = min(size, mark.Size)
	}
	buf, free, err := c.buffer(ctx, c.incoming, c.account.Requests, size)
	if err != nil {
		return nil, nil, err
	}
	if size > smallRecord {
		c.nc.SetReadDeadline(time.Now().Add(transferTime))
		defer c.nc.SetReadDeadline(time.Time{})
	}
	if record, err = oncrpc.ReadRecord(in, mark, buf); err != nil {
		free()
	}
	return record, free, err
}

// buffer returns n bytes, which count against budget if they are many, and the function that gives them back.
func (s *Server) buffer(ctx context.Context, budget *machines.Budget, ration machines.Ration, n int) ([]byte, func(),
	error) {
	if n <= smallRecord {
		return make([]byte, n), func() {}, nil
	}
	grant, err := budget.Acquire(ctx, int64(n), ration)
	if err != nil {
		return nil, nil, err
	}
	b := s.buffers.Get(n)
	return b.B, func() { b.Free(); grant.Release() }, nil
}

func (c *conn) answer(ctx context.Context, record []byte) {
	call, refusal, err := oncrpc.ParseCall(record)
	switch {
	case err != nil:
		c.end(err)
	case refusal != nil:
		c.send(refusal)
	case call.Program != nfsProgram && call.Program != mountProgram:
		c.send(call.NoProgram())
	case call.Version != version: // Linux tries version 4 first, and then goes by this
		c.send(call.NoVersion(version, version))
	case call.Number == 0: // NULL
		c.send(call.Reply())
	case call.Program == mountProgram:
		c.send(c.answerMount(ctx, call))
	default:
		c.answerNFS(ctx, call)
	}
}

func (c *conn) send(r oncrpc.Record) {
	c.sending.Lock()
	defer c.sending.Unlock()
	c.nc.SetWriteDeadline(time.Now().Add(transferTime))
	if _, err := r.WriteTo(c.nc); err != nil {
		c.end(err)
		c.nc.Close() // at once, since no other reply may follow a partial one
	}
}

// attach returns the connection's session with the export of that id, whose volume the caller must release. The error
// is EACCES for a client that is not admitted, and errLater for a volume that cannot be reached.
func (c *conn) attach(ctx context.Context, id uint64, e *Export) (session, error) {
	c.mu.Lock()
	s := c.sessions[id]
	current := s.export == e
	if current {
		c.hold(s.volume)
	}
	c.mu.Unlock()
	if current {
		return s, nil
	}
	s, err := c.newSession(ctx, e)
	if err != nil {
		return s, err
	}
	c.hold(s.volume)
	c.mu.Lock()
	old := c.sessions[id]
	c.sessions[id] = s
	c.mu.Unlock()
	if old.volume != nil {
		c.release(old.volume)
	}
	if old.volume != s.volume {
		c.calls.Go(func() { c.detachWhenWithdrawn(s.volume) })
	}
	return s, nil
}

// detachWhenWithdrawn ends the session with a volume whose export goes while the connection stays.
func (c *conn) detachWhenWithdrawn(v *volume) {
	select {
	case <-c.ended:
		return
	case <-v.life.Done():
	}
	c.mu.Lock()
	attached := c.sessions[v.id].volume == v
	if attached {
		delete(c.sessions, v.id)
	}
	c.mu.Unlock()
	if attached {
		c.release(v)
	}
}

func (c *conn) newSession(ctx context.Context, e *Export) (session, error) {
	rights, err := e.admit(c.nc.RemoteAddr())
	if err != nil {
		c.visit.Log(c.log, slog.LevelWarn, "refused a client", "export", e.Name, "reason", err)
		return session{}, syscall.EACCES
	}
	v, err := c.use(ctx, e)
	if err != nil {
		c.visit.Log(c.log, slog.LevelWarn, "cannot reach an export", "export", e.Name, "reason", err)
		return session{}, errLater
	}
	return session{e, v, permit.OverGraph(v.graph, rights)}, nil
}
