package server_test

import (
	"net"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestFrozenWithManyReads: a client freezes with more reads under way than the brick takes at once. Their answers
// cannot be sent, so the connection stays full. The client is dropped all the same, and its locks with it.
func TestFrozenWithManyReads(t *testing.T) {
	top := newStub()
	l := serve(t, top, server.Config{MaxInFlight: 4, IdleTimeout: time.Second, FrameTimeout: 2 * time.Second})
	nc, err := net.Dial("tcp", l.ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	var pool xlator.Pool
	r, w := wire.NewReader(nc, &pool), wire.NewWriter(nc)
	defer w.Close()
	send := func(h wire.Header, message []byte) {
		head := pool.Get(wire.HeaderSize)
		head.B = append(head.B, message...)
		w.Send(h, head, nil)
	}
	nc.Write([]byte(wire.Preamble))
	send(wire.Header{Kind: wire.KindHello}, wire.Hellos.Append(nil, &wire.Hello{Version: wire.Version}))
	send(wire.Header{Kind: wire.KindRequest, Op: wire.OpOpen, ID: 1, Handle: 1},
		wire.Open.Req.Append(nil, &fop.OpenReq{Req: root, GFID: fop.RootGFID}))
	for h := (wire.Header{}); h.Kind != wire.KindReply; {
		if h, _, err = r.Next(); err != nil || h.Errno != 0 {
			t.Fatal(err, h.Errno)
		}
	}
	for id := range uint64(200) {
		send(wire.Header{Kind: wire.KindRequest, Op: wire.OpReadv, ID: 2 + id, Handle: 1},
			wire.Readv.Req.Append(nil, &wire.ReadvArgs{Req: root, Size: 1 << 20}))
	}
	select {
	case <-top.discon:
	case <-time.After(20 * time.Second):
		t.Error("the brick keeps a client that neither reads nor writes")
	}
}
