// Package memvolume serves a replicated volume from a test's own process, with its bricks in memory. It is for tests of
// what is built on client/gofs, and needs no root.
package memvolume

import (
	"context"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Test is a testing.TB, or what a TestMain has instead.
type Test interface {
	Cleanup(func())
	Fatal(...any)
}

// A Volume has three bricks, and lasts until its test ends. Its top directory belongs to the test's user, and its
// clients count as running on a server. It is used by one goroutine at a time.
type Volume struct {
	t       Test
	def     volgen.Volume
	bricks  []xlator.Xlator
	stacks  []*stack.Stack
	running sync.WaitGroup

	mu      sync.Mutex // guards the fields below, and those of each Link
	servers []*server.Server
	crashes uint64
}

// New starts a Volume at the newest feature level, or as amend defines it.
func New(t Test, amend ...func(*volgen.Volume)) *Volume {
	v := &Volume{t: t, def: volgen.Volume{Name: "v", Level: feature.Newest, ID: fop.NewGFID().String(), Replica: 3}}
	for _, change := range amend {
		change(&v.def)
	}
	for i := range v.def.Replica {
		v.def.Bricks = append(v.def.Bricks,
			volgen.Brick{ID: fmt.Sprint("v-client-", i), Host: "127.0.0.1", Path: fmt.Sprint("/", i)})
	}
	for i := range v.def.Bricks {
		s, err := stack.Open(volgen.BrickGraph(&v.def, i).String(), stack.Config{Substitutes: map[string]xlator.New{
			"storage/posix": newDisk, "features/snapshot": stack.Omit, "features/index": stack.Omit}})
		v.check(err)
		s.WORM.SetPolicy(volgen.WORMPolicy(&v.def))
		v.bricks, v.stacks = append(v.bricks, s.Finish(stack.Restart{})), append(v.stacks, s)
	}
	v.serve()
	t.Cleanup(func() {
		v.running.Wait()
		for i, s := range v.servers {
			s.Close()
			v.bricks[i].Close()
		}
	})
	return v
}

func newDisk(env xlator.Env, _ xlator.Options, _ []xlator.Xlator) (xlator.Xlator, error) {
	disk, err := mem.New(env, nil, nil)
	if err == nil {
		_, err = disk.Setattr(context.Background(), &fop.SetattrReq{Req: fop.Req{Caller: &fop.Caller{}},
			GFID: fop.RootGFID, Valid: fop.SetUID, UID: uint32(os.Geteuid())})
	}
	return disk, err
}

// ID returns the volume's UUID.
func (v *Volume) ID() string { return v.def.ID }

func (v *Volume) check(err error) {
	if err != nil {
		v.t.Fatal(err)
	}
}

func (v *Volume) serve() {
	v.servers = nil
	onServer := func(server.Origin, *wire.Hello) (permit.Rights, error) {
		return permit.Rights{Server: true}, nil
	}
	for i, b := range v.bricks {
		v.servers = append(v.servers, server.New(b, server.Config{Volume: v.def.Name, VolumeID: v.def.ID,
			Brick: v.def.Bricks[i].Path, Crash: v.crashes, Auth: onServer}))
	}
}

// LosePower disconnects all clients, and has the bricks tell them that they have lost power. They lose no data.
func (v *Volume) LosePower() {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, s := range v.servers {
		s.Close()
	}
	v.crashes++
	v.serve()
}

// ClearLocks takes programs' locks on a file away, as "gofs volume clear-locks" does.
func (v *Volume) ClearLocks(g fop.GFID) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for i, s := range v.stacks {
		cleared := s.Locks.Clear(&locks.ClearReq{GFID: g, Kind: locks.Posix, Granted: true})
		v.servers[i].Reconnect(cleared.Programs, "a lock was cleared")
	}
}

// A Link is a way to the Volume that can be cut by itself.
type Link struct {
	URL   string // for gofs.Dial
	v     *Volume
	isCut atomic.Bool
	conns []net.Conn
}

// NewLink starts a daemon, and opens a port for each brick.
func (v *Volume) NewLink() *Link {
	l, graph := &Link{v: v}, volgen.ClientGraph(&v.def)
	for i, n := range graph.Nodes[:len(v.bricks)] {
		n.Set("remote-port", v.listen(func(c *oneConn) { l.admit(i, c) }))
		n.Set("ping-timeout", "600") // a busy machine must not cause an outage
	}
	graph.Nodes[len(v.bricks)].Set("post-op-delay-secs", "600") // nor must it sync what a test wants unsynced
	key, err := identity.Issue("node", []byte("secret"))
	v.check(err)
	me, err := key.Self()
	v.check(err)
	routes := mgmt.Routes{}
	mgmt.Volfile.Handle(routes, func(_ context.Context, q *mgmt.VolfileReq) (*mgmt.VolfileReply, error) {
		if q.Name != v.def.Name {
			return nil, &mgmt.Error{Code: mgmt.CodeNoVolume, Message: "no such volume"}
		}
		return &mgmt.VolfileReply{Text: graph.String()}, nil
	})
	ctx, stop := context.WithCancel(context.Background())
	v.t.Cleanup(stop)
	l.URL = "gofs://127.0.0.1:" + v.listen(func(c *oneConn) {
		defer c.conn.Close()
		defer context.AfterFunc(ctx, func() { c.conn.Close() })()
		mgmt.ReadKind(c.conn)
		if nc, _, err := me.Answer(ctx, c.conn); err == nil {
			mgmt.ReadKind(nc)
			mgmt.Serve(ctx, nc, routes, mgmt.Anyone, nil)
		}
	}) + "/v"
	return l
}

// listen returns a new port, whose connections go to handle.
func (v *Volume) listen(handle func(*oneConn)) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	v.check(err)
	v.t.Cleanup(func() { l.Close() })
	v.running.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			v.running.Go(func() { handle(&oneConn{l, conn}) })
		}
	})
	return fmt.Sprint(l.Addr().(*net.TCPAddr).Port)
}

func (l *Link) admit(brick int, c *oneConn) {
	l.v.mu.Lock()
	defer l.v.mu.Unlock()
	conn := c.conn
	if c.conn = (linkConn{conn, l}); l.isCut.Load() {
		conn.Close()
		return
	}
	l.conns = append(l.conns, conn)
	l.v.servers[brick].Serve(context.Background(), c)
}

// Cut ends the connections to the bricks, and refuses new ones until restore is called.
func (l *Link) Cut() (restore func()) {
	l.v.mu.Lock()
	defer l.v.mu.Unlock()
	l.isCut.Store(true)
	for _, c := range l.conns {
		c.Close()
	}
	l.conns = nil
	return func() { l.isCut.Store(false) }
}

// A linkConn is a brick's end of a connection. All those of a Link fall silent at the same instant.
type linkConn struct {
	net.Conn
	l *Link
}

func (c linkConn) Write(p []byte) (int, error) {
	if c.l.isCut.Load() {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

// oneConn is a listener with a single connection.
type oneConn struct {
	net.Listener
	conn net.Conn
}

func (l *oneConn) Accept() (conn net.Conn, err error) {
	if conn, l.conn = l.conn, nil; conn == nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (*oneConn) Close() error { return nil }
