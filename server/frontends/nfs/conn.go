package nfs

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/machines"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/protocol/portmap"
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
	*virtualServer
	nc       net.Conn
	ends     mgmt.LockHost // the two addresses
	machine  string        // the name of the client's account
	log      *slog.Logger
	visit    *strangers.Visit
	account  *machines.Account
	locking  *machines.Account // has the places for its NLM calls, since I/O that waits for a reclaim fills the others
	admitted atomic.Bool       // by some export
	end      context.CancelCauseFunc
	ended    <-chan struct{}
	calls    sync.WaitGroup
	sending  sync.Mutex // keeps replies apart

	firstChange sync.Once    // sets backlogEnds
	backlogEnds time.Time    // by readingClock
	stalled     atomic.Int64 // nanoseconds that the reader has spent on calls, rather than waiting for one

	lookingUp mutex // held while a user's groups are looked up

	attaching sync.Mutex         // taken before Server.mu
	sessions  map[uint64]session // guarded by attaching; by Export.id
}

// A session is a connection's use of an export.
type session struct {
	export   *Export // with the rules that have admitted it
	volume   *volume
	view     *permit.View
	confined bool // to some directories
	traffic  *traffic
}

// serve answers a connection until it ends, its tenure does, or serving does.
func (s *Server) serve(serving context.Context, nc net.Conn, visit *strangers.Visit) {
	defer nc.Close()
	c := &conn{nc: nc, machine: machines.Name("", nc.RemoteAddr()), visit: visit, sessions: map[uint64]session{},
		ends: mgmt.LockHost{Client: addrOf(nc.RemoteAddr()).Addr(), Server: addrOf(nc.LocalAddr()).Addr()},
		log:  s.log.With("client", nc.RemoteAddr().String()), lookingUp: newMutex()}
	vs, leave := s.enter(c)
	if vs == nil {
		return
	}
	defer leave()
	for name, account := range map[string]**machines.Account{"": &c.account, "locks of ": &c.locking} {
		if _, overUDP := nc.(*peer); overUDP {
			name = "datagrams: " + name
		}
		var err error
		if *account, err = s.machines.Connect(name+c.machine, machines.Limits{Calls: maxCalls}); err != nil {
			visit.Log(c.log, slog.LevelWarn, "closed a connection", "reason", err)
			return
		}
		defer (*account).Disconnect()
	}
	ctx, end := context.WithCancelCause(vs.life)
	defer context.AfterFunc(serving, func() { end(nil) })()
	c.virtualServer, c.end, c.ended = vs, end, ctx.Done()
	c.calls.Go(func() { <-ctx.Done(); c.hangUp() })
	nc.SetReadDeadline(time.Now().Add(greeting))
	for in := bufio.NewReaderSize(nc, smallRecord); ctx.Err() == nil; {
		if err := c.next(ctx, in); err != nil {
			end(err)
		}
	}
	c.calls.Wait()
	for _, used := range c.sessions {
		vs.release(used.volume)
	}
	if why := context.Cause(ctx); why != io.EOF && why != context.Canceled && !errors.Is(why, syscall.ECONNRESET) {
		visit.Log(c.log, slog.LevelWarn, "closed a connection", "reason", why)
	}
}

// hangUp closes the connection. After the tenure it leaves nothing in the kernel, which would take the client's next
// connection for this one if the address came back.
func (c *conn) hangUp() {
	if tcp, ok := c.nc.(*net.TCPConn); ok && c.life.Err() != nil {
		tcp.SetLinger(0)
	}
	c.nc.Close()
}

// welcome lets the client stay if some export admits it.
func (c *conn) welcome() {
	for _, e := range *c.exports.Load() {
		if _, err := e.admit(c.nc.RemoteAddr()); err == nil {
			c.admitted.Store(true)
			c.visit.Proven()
			c.nc.SetReadDeadline(time.Time{})
			return
		}
	}
}

// next reads one call, and starts it. An error ends the connection.
func (c *conn) next(ctx context.Context, in io.Reader) error {
	if !c.admitted.Load() {
		c.welcome()
	}
	mark, err := oncrpc.ReadMark(in)
	if err != nil {
		return err
	}
	began := time.Now()
	record, free, err := c.receive(ctx, in, mark)
	if err != nil {
		return err
	}
	call, refusal, err := oncrpc.ParseCall(record)
	switch {
	case err != nil:
		free()
		return err
	case refusal != nil:
		free()
		c.send(refusal)
		return nil
	case !c.admitted.Load(): // any user of a machine can connect, and must not take the places of its mounts
		defer free()
		c.answer(ctx, call)
		return nil
	}
	places := c.account.Calls
	if call.Program == lockProgram {
		places = c.locking.Calls
	}
	select {
	case places <- struct{}{}:
	case <-ctx.Done():
		free()
		return ctx.Err()
	}
	c.stalled.Add(int64(time.Since(began)))
	c.calls.Go(func() {
		defer func() { free(); <-places }()
		c.answer(ctx, call)
	})
	return nil
}

// receive reads a record, and returns the function that gives its memory back.
func (c *conn) receive(ctx context.Context, in io.Reader, mark oncrpc.Mark) (record []byte, free func(), err error) {
	size := smallRecord
	if c.admitted.Load() {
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

// versions has the one version in which each program is served, and last the oldest of MOUNT, in which showmount asks.
func versions() []portmap.Program {
	return []portmap.Program{{Number: nfsProgram, Version: version}, {Number: mountProgram, Version: version},
		{Number: aclProgram, Version: version}, {Number: lockProgram, Version: lockVersion},
		{Number: statusProgram, Version: statusVersion}, {Number: mountProgram, Version: 1}}
}

// answer sends the reply to a call.
func (c *conn) answer(ctx context.Context, call *oncrpc.Call) {
	served := versions()
	switch i := slices.IndexFunc(served, func(p portmap.Program) bool { return p.Number == call.Program }); {
	case i < 0:
		c.send(call.NoProgram())
	case !slices.Contains(served, portmap.Program{Number: call.Program, Version: call.Version}):
		// Linux tries version 4 of NFS first, and then goes by this
		c.send(call.NoVersion(served[i].Version, served[i].Version))
	case call.Number == null:
		c.send(call.Reply())
	case call.Program == nfsProgram:
		c.answerNFS(ctx, call, procedures[:])
	case call.Program == aclProgram:
		c.answerNFS(ctx, call, aclProcedures[:])
	case call.Program == mountProgram:
		c.send(c.answerMount(ctx, call))
	case call.Program == lockProgram:
		c.count("nlm")
		c.answerLocks(ctx, call)
	default:
		c.send(c.answerStatus(call, c.ends.Client))
	}
}

// send sends a reply, or ends the connection.
func (c *conn) send(r oncrpc.Record) {
	c.sending.Lock()
	defer c.sending.Unlock()
	c.nc.SetWriteDeadline(time.Now().Add(transferTime))
	if _, err := r.WriteTo(c.nc); err != nil {
		c.end(err)
		c.nc.Close() // at once, since no other reply may follow a partial one
	}
}

// attach returns the connection's session with an export, whose volume the caller must release. The error
// is EACCES for a client that is not admitted, and errLater for a volume that cannot be reached.
func (c *conn) attach(ctx context.Context, e *Export) (session, error) {
	c.attaching.Lock()
	s := c.sessions[e.id]
	current := s.export == e
	if current {
		c.hold(s.volume)
	}
	c.attaching.Unlock()
	if current {
		return s, nil
	}
	s, err := c.newSession(ctx, e)
	if err != nil {
		return s, err
	}
	c.hold(s.volume)
	c.attaching.Lock()
	old := c.sessions[e.id]
	s.traffic = cmp.Or(old.traffic, new(traffic))
	c.sessions[e.id] = s
	c.attaching.Unlock()
	if old.volume != nil {
		c.release(old.volume)
	}
	if old.volume != s.volume {
		c.calls.Go(func() { c.detachWhenWithdrawn(s.volume) })
	}
	return s, nil
}

// isExcluded reports whether an export, which may be nil, refuses the connection's machine.
func (c *conn) isExcluded(e *Export) bool {
	c.attaching.Lock()
	attached := e != nil && c.sessions[e.id].export == e
	c.attaching.Unlock()
	return !attached && !e.admits(c.ends.Client) // which may ask DNS
}

// detachWhenWithdrawn ends the session with a volume whose export goes while the connection stays.
func (c *conn) detachWhenWithdrawn(v *volume) {
	select {
	case <-c.ended:
		return
	case <-v.life.Done():
	}
	c.attaching.Lock()
	attached := c.sessions[v.id].volume == v
	if attached {
		delete(c.sessions, v.id)
	}
	c.attaching.Unlock()
	if attached {
		c.release(v)
	}
}

// newSession judges the client, and connects to the volume.
func (c *conn) newSession(ctx context.Context, e *Export) (session, error) {
	rights, err := e.admit(c.nc.RemoteAddr())
	if err != nil {
		c.visit.Log(c.log, slog.LevelWarn, "refused a client", "export", e.Name, "reason", err,
			"see", "nfs.rpc-auth-allow, which takes the place of auth.allow if it is set")
		return session{}, syscall.EACCES
	}
	v, err := c.use(ctx, e)
	if err != nil {
		c.visit.Log(c.log, slog.LevelWarn, "cannot reach an export", "export", e.Name, "reason", err)
		return session{}, errLater
	}
	return session{export: e, volume: v, view: permit.OverGraph(v.graph, rights), confined: rights.Dirs != nil}, nil
}
