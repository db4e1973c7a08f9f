package gateway

import (
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/admission"
	"github.com/gofs/gofs/volfile"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// These tests speak the protocol themselves, to send what real clients do not. They run on synctest's clock.

// memGraph is a volume with one file, which has a corrupt block wherever a client seeks.
type memGraph struct{ xlator.Xlator }

func (memGraph) VolumeID() string { return "id" }
func (memGraph) Timeline() uint64 { return 0 }
func (memGraph) Squashes() bool   { return false }

func (memGraph) AwaitBricks(context.Context) {}
func (memGraph) PowerFailed() bool           { return false }
func (memGraph) EndTenure()                  {}

func (g memGraph) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := g.Xlator.Open(ctx, q)
	if err == nil {
		r.File = &rottenFile{r.File}
	}
	return r, err
}

type rottenFile struct{ xlator.File }

func (*rottenFile) Seek(context.Context, *fop.SeekReq) (*fop.SeekReply, error) {
	return nil, fop.ErrRotten
}

type rig struct {
	*Gateway
	t      *testing.T
	file   fop.GFID
	volume lockLoser
	conns  sync.WaitGroup
}

func withGateway(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, file: fop.NewGFID()}
		t.Cleanup(r.conns.Wait)
		disk, _ := mem.New(xlator.Env{}, nil, nil)
		top, _ := locks.New(xlator.Env{}, nil, []xlator.Xlator{disk})
		_, err := top.Mknod(t.Context(), &fop.MknodReq{Req: asGateway(), Parent: fop.RootGFID, Name: "f", GFID: r.file,
			Type: fop.TypeReg, Mode: 0o666})
		if err != nil {
			t.Fatal(err)
		}
		r.volume.Xlator = top
		r.Gateway = New(func(_ context.Context, _ string, _ mgmt.SessionID, opts recovery.Options) (Graph, error) {
			return memGraph{recovery.NewTranslator(&r.volume, opts)}, nil
		}, slog.New(slog.DiscardHandler))
		rules, _ := admission.Parse(&volfile.Node{})
		r.Export(Exports{"v": {Rules: rules}})
		test(r)
	})
}

type fromMachine struct {
	net.Conn
	machine byte
}

func (c fromMachine) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, c.machine)} }

// Write drops empty writes, on which a pipe would wait for a reader.
func (c fromMachine) Write(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	return c.Conn.Write(b)
}

type client struct {
	net.Conn
	*rig
	owner byte // of its locks
	pid   int  // of its program; 0 for the client itself
}

// mount opens a connection from a machine, and attaches the volume.
func (r *rig) mount(machine byte) client { return r.attach(machine, "process-name", "fuse") }

// pack encodes values of fixed size. An int takes 32 bits.
func pack(fields ...any) (b []byte) {
	for _, f := range fields {
		if n, ok := f.(int); ok {
			f = int32(n)
		}
		b, _ = binary.Append(b, binary.BigEndian, f)
	}
	return b
}

// call sends a request, checks the errno of the reply, and returns what follows that.
func (c client) call(want syscall.Errno, program gluster.Program, procedure int, args ...any) []byte {
	c.t.Helper()
	c.put(program, procedure, args...)
	return c.get(want, procedure)
}

func (c client) put(program gluster.Program, procedure int, args ...any) {
	user := pack(c.pid, make([]byte, 28), 4, []byte{c.owner, 0, 0, 0})
	record := pack(1, 0, 2, uint64(program), procedure, 390040, len(user), user, 0, 0, pack(args...))
	c.Write(pack(uint32(1<<31|len(record)), record))
}

func (c client) get(want syscall.Errno, procedure int) []byte {
	c.t.Helper()
	n, err := gluster.ReadMark(c, 1<<20)
	if err != nil {
		c.t.Fatal(err)
	}
	reply := make([]byte, n)
	io.ReadFull(c, reply)
	if got := syscall.Errno(binary.BigEndian.Uint32(reply[28:])); got != want {
		c.t.Fatalf("procedure %d: %v, want %v", procedure, got, want)
	}
	return reply[32:]
}

func noDict() []byte { return pack(0, -1, 0) }

func (c client) open(want syscall.Errno) (fd []byte) {
	c.t.Helper()
	return c.call(want, gluster.Fops, gluster.Open, c.file, syscall.O_RDWR, noDict())[len(noDict()):][:8]
}

func (c client) lock(want syscall.Errno, fd []byte, typ fop.LkType, start, length int64) {
	c.t.Helper()
	c.call(want, gluster.Fops, gluster.Lk, c.file, fd, 1, int(typ-fop.LkRead), 0, 0, start, length, 0, 0, noDict())
}

func TestSilentMachineStallsNobody(t *testing.T) {
	withGateway(t, func(r *rig) {
		for range 20 {
			r.mount(1).Write(pack(uint32(1<<31 | maxIO)))
		}
		synctest.Wait()
		other, began, data := r.mount(2), time.Now(), make([]byte, 16<<20)
		other.call(0, gluster.Fops, gluster.Write, r.file, other.open(0), int64(0), len(data), 0, noDict(), data)
		if waited := time.Since(began); waited > 0 {
			r.t.Errorf("another machine's write waited %v", waited)
		}
	})
}

func TestHandlesAndLocksAreLimitedPerMachine(t *testing.T) {
	withGateway(t, func(r *rig) {
		r.limits.Handles, r.limits.Locks = 2, 2
		first, second, other := r.mount(1), r.mount(1), r.mount(2)
		second.owner, other.owner = 1, 2 // here they are one mount to the brick
		first.lock(0, first.open(0), fop.LkRead, 0, 10)
		fd := second.open(0)
		second.open(syscall.ENFILE)
		second.lock(0, fd, fop.LkRead, 0, 10)
		second.lock(syscall.ENOLCK, fd, fop.LkRead, 20, 10)
		second.lock(syscall.ENOLCK, fd, fop.LkUnlock, 4, 2)
		other.lock(0, other.open(0), fop.LkRead, 0, 10)

		second.lock(0, fd, fop.LkUnlock, 0, 10)
		second.lock(0, fd, fop.LkRead, 20, 10)
		first.Close()
		synctest.Wait()
		second.lock(0, second.open(0), fop.LkRead, 40, 10)
	})
}

func TestCorruptBlockIsEIO(t *testing.T) {
	withGateway(t, func(r *rig) {
		c := r.mount(1)
		c.call(syscall.EIO, gluster.Fops, gluster.Seek, r.file, c.open(0), int64(0), 0, noDict())
	})
}

// A client gives up on a gateway that is silent for pingTimeout, and its pings queue behind its requests.
func TestBusyGatewayShowsLife(t *testing.T) {
	withGateway(t, func(r *rig) {
		c := r.mount(1)
		c.Write(pack(uint32(1<<31 | maxIO))) // the rest of which never comes
		c.SetReadDeadline(time.Now().Add(pingTimeout / 2))
		if _, err := gluster.ReadMark(c, smallRecord); err != nil {
			t.Error(err)
		}
	})
}
