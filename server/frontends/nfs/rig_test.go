package nfs

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/client/gofs"
	"github.com/gofs/gofs/client/recovery"
	gofsvolume "github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/tests/memvolume"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/fop"
)

// The numbers of the procedures.
const (
	getattr = iota + 1
	setattr
	lookup
	access
	readlink
	read
	write
	create
	mkdir
	symlink
	mknod
	remove
	rmdir
	rename
	link
	readdir
	readdirplus
	fsstat
	fsinfo
	pathconf
	commit
)

// A testServer exports a volume in memory as "v", and once more as if it were a snapshot.
type testServer struct {
	*Server
	*site
	link      *memvolume.Link
	address   string
	datagrams *net.UDPConn
}

// A site stands for the pool, and for an address that moves among its servers.
type site struct {
	t          testing.TB
	volume     *memvolume.Volume
	mapperPort uint16 // the site keeps it on 127.0.0.1, so that other tests get another

	longestHold time.Duration // of the servers that start from now on

	refusesTruncations atomic.Bool

	listMu  sync.Mutex // guards the rest
	tenure  mgmt.Tenure
	current *testServer
}

func newServer(t testing.TB) *testServer {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })
	p := &site{t: t, volume: memvolume.New(t), mapperPort: addrOf(l.Addr()).Port(), tenure: mgmt.Tenure{ID: "address"}}
	return p.successor()
}

// successor starts a server with the next tenure at the site's address. The last one is not told.
func (p *site) successor() *testServer {
	p.listMu.Lock()
	defer p.listMu.Unlock()
	p.tenure.Incarnation++
	p.current = p.start(p.tenure)
	return p.current
}

// another starts a server with an address of its own.
func (p *site) another() *testServer {
	return p.start(mgmt.Tenure{ID: fop.NewGFID().String(), Incarnation: 1})
}

func (p *site) start(tenure mgmt.Tenure) *testServer {
	t, s := p.t, &testServer{site: p, link: p.volume.NewLink()}
	u, err := gofs.ParseURL(s.link.URL)
	check(t, err)
	credential := t.TempDir() + "/key"
	connect := func(ctx context.Context, _ string, tenure mgmt.Tenure, opts recovery.Options) (Graph, error) {
		v, err := gofsvolume.Connect(ctx, gofsvolume.Config{Servers: u.Servers, ServerPort: u.Port, Volume: u.Volume,
			Credential: credential, Recovery: &opts,
			Tenure: gofsvolume.Tenure{Name: tenure.ID, Incarnation: tenure.Incarnation}})
		return siteGraph{v, p}, err
	}
	groups := func(_ context.Context, uid uint32) ([]uint32, error) {
		return map[uint32][]uint32{1000: {77}}[uid], nil
	}
	s.Server = New(Config{Connect: connect, Monitor: p.monitor, Groups: groups, MapperPort: p.mapperPort,
		Log: slog.New(slog.DiscardHandler), LongestHold: p.longestHold})
	s.export()
	s.Assign(&mgmt.ServeAsk{Tenures: []mgmt.Tenure{tenure}})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	var serving sync.WaitGroup
	serving.Go(func() { s.Serve(t.Context(), l) })
	s.datagrams, err = net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(t, err)
	serving.Go(func() { s.ServeDatagrams(t.Context(), s.datagrams) })
	t.Cleanup(func() { s.Close(); serving.Wait() })
	s.address = l.Addr().String()
	return s
}

type siteGraph struct {
	Graph
	site *site
}

func (g siteGraph) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	if g.site.refusesTruncations.Load() {
		return nil, syscall.EPERM
	}
	return g.Graph.Truncate(ctx, q)
}

func (p *site) monitor(_ context.Context, q *mgmt.MonitorReq) error {
	p.listMu.Lock()
	defer p.listMu.Unlock()
	p.tenure.Hosts = slices.DeleteFunc(slices.Clone(p.tenure.Hosts), func(h mgmt.LockHost) bool { return h == q.Host })
	if q.On {
		p.tenure.Hosts = append(p.tenure.Hosts, q.Host)
	}
	return nil
}

// connected returns the volume of the export "v", which a client is using.
func (s *testServer) connected() *volume {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.virtual[netip.Addr{}].volumes[s.exported().id]
}

// export sets the options of a protocol/server, as keys and values.
func (s *testServer) export(options ...string) {
	n := &volfile.Node{}
	for i := 0; i < len(options); i += 2 {
		n.Set(options[i], options[i+1])
	}
	rules, err := admission.Parse(n)
	check(s.t, err)
	s.Export([]Export{{Name: "v", Rules: rules, AnyPort: true, VolumeID: s.volume.ID()},
		{Name: "snaps/s/v", Rules: rules, AnyPort: true, VolumeID: s.volume.ID(), SnapshotID: "s"}})
}

// exported returns a copy of the export "v".
func (s *testServer) exported() Export {
	e, _ := s.exports.Load().at("/v")
	return *e
}

func check(t testing.TB, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}

// A client makes one call at a time.
type client struct {
	t    testing.TB
	nc   net.Conn
	user *oncrpc.User
	top  []byte // the handle of the mounted directory
}

func (s *testServer) dial() *client { return s.dialFrom(1) }

// dialFrom connects from 127.0.0.n.
func (s *testServer) dialFrom(n byte) *client {
	nc, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, n)}}).Dial("tcp", s.address)
	check(s.t, err)
	s.t.Cleanup(func() { nc.Close() })
	return &client{t: s.t, nc: nc, user: &oncrpc.User{}}
}

// mounted returns a client of root's that has mounted the volume.
func (s *testServer) mounted() *client {
	c := s.dial()
	var st status
	if st, c.top = c.mount("/v"); st != 0 {
		s.t.Fatalf("mount: %v", st)
	}
	return c
}

func (c *client) as(uid uint32) *client {
	other := *c
	other.user = &oncrpc.User{UID: uid, GID: uid}
	return &other
}

func (c *client) record(program, procedure uint32, args ...any) oncrpc.Record {
	p := oncrpc.Procedure{Program: program, Version: version, Number: procedure}
	if program == lockProgram {
		p.Version = lockVersion
	}
	return oncrpc.NewCall(rand.Uint32(), p, c.user, args...)
}

func (c *client) send(r oncrpc.Record) {
	c.t.Helper()
	c.nc.SetDeadline(time.Now().Add(time.Minute))
	_, err := r.WriteTo(c.nc)
	check(c.t, err)
}

// receive returns the status of a reply, and its other results.
func (c *client) receive() (s status, results oncrpc.Values) {
	c.t.Helper()
	results, err := oncrpc.ReadReply(c.nc, 2*maxIO)
	check(c.t, err)
	check(c.t, results.Decode(&s))
	return s, results
}

func (c *client) mount(path string) (s status, h []byte) {
	c.t.Helper()
	c.send(c.record(mountProgram, mount, path))
	s, results := c.receive()
	results.Decode(&h)
	return s, h
}

// do makes a call that must succeed, and returns the function that decodes its results.
func (c *client) do(procedure uint32, args ...any) (into func(...any)) {
	c.t.Helper()
	c.send(c.record(nfsProgram, procedure, args...))
	s, results := c.receive()
	if s != 0 {
		c.t.Fatalf("procedure %d: %v", procedure, s)
	}
	return func(pointers ...any) { c.t.Helper(); check(c.t, results.Decode(pointers...)) }
}

func (c *client) fails(want error, procedure uint32, args ...any) {
	c.t.Helper()
	c.send(c.record(nfsProgram, procedure, args...))
	if got, _ := c.receive(); got != statusOf(want) {
		c.t.Errorf("procedure %d: got %v, want %v", procedure, got, want)
	}
}

// change is an sattr3 without times.
type change struct {
	Mode, UID, GID *uint32
	Size           *uint64
	Times          [2]uint32
}

func withMode(mode uint32) change { return change{Mode: &mode} }

func (c *client) create(dir []byte, name string, mode uint32) (h []byte) {
	c.t.Helper()
	c.do(create, dir, name, uint32(guarded), withMode(mode))(new(bool), &h)
	return h
}

func (c *client) mkdir(dir []byte, name string, mode uint32) (h []byte) {
	c.t.Helper()
	c.do(mkdir, dir, name, withMode(mode))(new(bool), &h)
	return h
}

func (c *client) stat(h []byte) (a attributes) {
	c.t.Helper()
	c.do(getattr, h)(&a)
	return a
}

func writing(h []byte, text string) []any {
	return []any{h, uint64(0), uint32(len(text)), uint32(unstable), text}
}
func reading(h []byte) []any { return []any{h, uint64(0), uint32(100)} }

func (c *client) write(h []byte, text string) (verifier uint64) {
	c.t.Helper()
	c.do(write, writing(h, text))(new(afterChange), new([2]uint32), &verifier)
	return verifier
}

func (c *client) commit(h []byte) (verifier uint64) {
	c.t.Helper()
	c.do(commit, h, uint64(0), uint32(0))(new(afterChange), &verifier)
	return verifier
}

func (c *client) wantContent(h []byte, want string) {
	c.t.Helper()
	var got string
	var atEnd bool
	if c.do(read, reading(h))(new(optional), new(uint32), &atEnd, &got); got != want || !atEnd {
		c.t.Errorf("read %q, at the end: %v; want %q", got, atEnd, want)
	}
}
