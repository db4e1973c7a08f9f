package server_test

import (
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/xlator"
)

// rawClient is a client that sends nothing by itself, not even pings.
type rawClient struct {
	t    *testing.T
	nc   net.Conn
	pool xlator.Pool
	r    *wire.Reader
	w    *wire.Writer
}

// openRaw connects with this Hello, and opens a file as handle 1.
func openRaw(t *testing.T, l *link, hello wire.Hello) *rawClient {
	nc, err := net.Dial("tcp", l.ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	c := &rawClient{t: t, nc: nc, w: wire.NewWriter(nc)}
	c.r, hello.Version = wire.NewReader(nc, &c.pool), wire.Version
	t.Cleanup(func() { c.w.Close() })
	nc.Write([]byte(wire.Preamble))
	c.send(wire.Header{Kind: wire.KindHello}, wire.Hellos.Append(nil, &hello))
	c.call(wire.OpOpen, wire.Open.Req.Append(nil, &fop.OpenReq{Req: root, GFID: fop.RootGFID}))
	return c
}

func (c *rawClient) send(h wire.Header, message []byte) {
	head := c.pool.Get(wire.HeaderSize)
	head.B = append(head.B, message...)
	c.w.Send(h, head, nil)
}

// call makes a request about handle 1, which has to succeed.
func (c *rawClient) call(op wire.Op, message []byte) {
	c.send(wire.Header{Kind: wire.KindRequest, Op: op, ID: 1, Handle: 1}, message)
	for h := (wire.Header{}); h.Kind != wire.KindReply; {
		var err error
		if h, _, err = c.r.Next(); err != nil || h.Errno != 0 {
			c.t.Fatal(err, h.Errno)
		}
	}
}

// A client that has fallen silent keeps its files and locks while it may be pausing its programs. One that is known
// to be gone does not.
func TestSilentClientKeepsLocks(t *testing.T) {
	const idle, kept = time.Second, 5 * time.Second
	for _, end := range []string{"silence", "reset", "revocation"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			top := newStub()
			l := serve(t, top, server.Config{IdleTimeout: idle, SilentLocks: kept})
			c, began := openRaw(t, l, wire.Hello{ClientID: []byte("library")}), time.Now()
			c.call(wire.OpLk, wire.Lk.Req.Append(nil, &fop.LkReq{Req: root, Cmd: fop.LkSet, Type: fop.LkWrite}))
			if end == "reset" {
				c.nc.Close()
			}
			if <-top.discon; end == "revocation" {
				l.srv.Recheck(func(server.Origin, *wire.Hello) (permit.Rights, error) {
					return permit.Rights{}, syscall.EACCES
				})
			}
			<-top.discon // the locks lapse
			if after := time.Since(began); after >= kept != (end == "silence") {
				t.Errorf("the locks have ended after %v", after)
			}
		})
	}
}

// TestFrozenWithManyReads: a client freezes with more reads under way than the brick takes at once. Their answers
// cannot be sent, so the connection stays full. The client is dropped all the same, and its locks with it.
func TestFrozenWithManyReads(t *testing.T) {
	top := newStub()
	l := serve(t, top, server.Config{MaxInFlight: 4, IdleTimeout: time.Second, FrameTimeout: 2 * time.Second})
	c := openRaw(t, l, wire.Hello{})
	for id := range uint64(200) {
		c.send(wire.Header{Kind: wire.KindRequest, Op: wire.OpReadv, ID: 2 + id, Handle: 1},
			wire.Readv.Req.Append(nil, &wire.ReadvArgs{Req: root, Size: 1 << 20}))
	}
	select {
	case <-top.discon:
	case <-time.After(20 * time.Second):
		t.Error("the brick keeps a client that neither reads nor writes")
	}
}
