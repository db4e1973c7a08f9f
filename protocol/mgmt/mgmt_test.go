package mgmt

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fake is a daemon with one volume.
type fake struct {
	volfile string
	block   chan struct{} // Portmap waits for it
}

func (f *fake) routes() Routes {
	r := Routes{}
	Volfile.Handle(r, func(_ context.Context, q *VolfileReq) (*VolfileReply, error) {
		if q.Name != "v" {
			return nil, &Error{Code: CodeNoVolume, Message: "Volume " + q.Name + " does not exist"}
		}
		return &VolfileReply{Text: f.volfile}, nil
	})
	Portmap.Handle(r, func(ctx context.Context, _ *NameReq) (*Place, error) {
		select {
		case <-f.block:
			return &Place{Port: 49152, Socket: "@s"}, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	})
	NodeInfo.Handle(r, func(context.Context, *None) (*Node, error) { return &Node{}, nil })
	VolumeDelete.Handle(r, func(_ context.Context, q *VolumeReq) (*VolumeReply, error) {
		return &VolumeReply{Name: q.Name, ID: "id"}, nil
	})
	MemberPing.Handle(r, Done(func(context.Context, *None) error { return nil }))
	return r
}

// start serves f on a pipe and returns a Client of it, and the server's Conn.
func start(t *testing.T, f *fake, as Access) (*Client, *Conn) {
	t.Helper()
	here, there := net.Pipe()
	conns := make(chan *Conn, 1)
	ended := make(chan error, 1)
	go func() {
		kind, err := ReadKind(there)
		if err == nil && kind == KindMgmt {
			err = Serve(t.Context(), there, f.routes(), as, func(c *Conn) { conns <- c })
		}
		ended <- err
	}()
	c, err := NewClient(here)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Close()
		if err := <-ended; err != nil && !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("Serve = %v", err)
		}
	})
	return c, <-conns
}

func TestCalls(t *testing.T) {
	f := &fake{volfile: "text", block: make(chan struct{})}
	c, _ := start(t, f, Root)
	ctx := t.Context()
	slow := make(chan error, 1)
	go func() {
		at, err := Portmap.Call(ctx, c, &NameReq{"/b"})
		if err == nil && *at != (Place{Port: 49152, Socket: "@s"}) {
			err = errors.New("wrong place")
		}
		slow <- err
	}()
	if text, err := c.Volfile(ctx, "/v"); err != nil || text != "text" {
		t.Errorf("Volfile while another call waits = %q, %v", text, err)
	}
	close(f.block)
	if err := <-slow; err != nil {
		t.Errorf("Portmap: %v", err)
	}
	if _, err := c.Volfile(ctx, "w"); ErrorCode(err) != CodeNoVolume || err.Error() != "Volume w does not exist" {
		t.Errorf("Volfile of no volume = %v", err)
	}
	if r, err := VolumeDelete.Call(ctx, c, &VolumeReq{Name: "v"}); err != nil || r.ID != "id" {
		t.Errorf("Delete = %v, %v", r, err)
	}
	var none struct{}
	if err := c.call(ctx, "nosuch", none, &none); ErrorCode(err) != CodeBadRequest {
		t.Errorf("unknown method = %v", err)
	}
	if err := c.call(ctx, Volfile.Name, []int{1}, &none); ErrorCode(err) != CodeBadRequest {
		t.Errorf("unreadable request = %v", err)
	}
}

// Each method is for those that its declaration names.
func TestAccess(t *testing.T) {
	code := func(err error) int { return ErrorCode(err) }
	for as, want := range map[Access][3]int{
		Anyone:  {0, CodeNotAllowed, CodeNotAllowed},
		Root:    {0, 0, CodeNotAllowed},
		Members: {0, CodeNotAllowed, 0},
		0:       {0, CodeNotAllowed, CodeNotAllowed},
	} {
		c, _ := start(t, &fake{volfile: "text"}, as)
		_, err := Volfile.Call(t.Context(), c, &VolfileReq{Name: "v"})
		_, err2 := VolumeDelete.Call(t.Context(), c, &VolumeReq{Name: "v"})
		_, err3 := MemberPing.Call(t.Context(), c, nil)
		if got := [3]int{code(err), code(err2), code(err3)}; got != want {
			t.Errorf("a connection of kind %d may use methods for Anyone, Root, Members: codes %v, want %v", as, got,
				want)
		}
	}
	for _, as := range []Access{0, Anyone, Root, Members} {
		if Access(0).refusal(as) == nil {
			t.Errorf("a method that does not say for whom it is answers a connection of kind %d", as)
		}
	}
}

func TestCancelledCall(t *testing.T) {
	c, _ := start(t, &fake{}, Root)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Portmap.Call(ctx, c, &NameReq{"/b"}); !errors.Is(err, context.Canceled) {
		t.Errorf("Portmap = %v, want context.Canceled", err)
	}
}

func TestServerGoesOffline(t *testing.T) {
	c, conn := start(t, &fake{}, Root)
	go conn.nc.Close()
	if _, err := Portmap.Call(t.Context(), c, &NameReq{"/b"}); !errors.Is(err, ErrConnection) {
		t.Errorf("Portmap = %v, want ErrConnection", err)
	}
	<-c.Done()
	if _, err := c.Volfile(t.Context(), "v"); !errors.Is(err, ErrConnection) {
		t.Errorf("Volfile afterwards = %v, want ErrConnection", err)
	}
	if _, err := c.Subscribe(t.Context(), "v"); !errors.Is(err, ErrConnection) {
		t.Errorf("Subscribe afterwards = %v, want ErrConnection", err)
	}
}

func TestSubscribe(t *testing.T) {
	c, conn := start(t, &fake{}, Root)
	news, err := c.Subscribe(t.Context(), "v")
	if err != nil {
		t.Fatal(err)
	}
	conn.Notify("other")
	conn.Notify("v")
	if _, ok := <-news; !ok {
		t.Error("the channel was closed instead of a token")
	}
}

// A client that stops reading loses its connection rather than stopping the daemon.
func TestNotifyDoesNotBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		conns := make(chan *Conn, 1)
		ended := make(chan error, 1)
		go func() { ended <- Serve(t.Context(), there, nil, Anyone, func(c *Conn) { conns <- c }) }()
		conn := <-conns
		conn.subscribe(t.Context(), &NameReq{"v"})
		for range 2 * MaxCalls {
			conn.Notify("v")
		}
		<-conn.ended
		here.Close()
		if err := <-ended; err != nil && !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("Serve = %v", err)
		}
	})
}

func TestWatchFollowsChangesAndRestarts(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	f := &fake{volfile: "one"}
	served := make(chan struct{})
	conns := make(chan *Conn, 8)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer close(served)
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			if kind, err := ReadKind(nc); err != nil || kind != KindMgmt {
				nc.Close()
				continue
			}
			Serve(ctx, nc, f.routes(), Anyone, func(c *Conn) { conns <- c })
		}
	}()
	texts := make(chan string)
	watched := make(chan error)
	go func() {
		watched <- Watch(ctx, nil, []string{l.Addr().String()}, "v", func(text string) {
			texts <- text
		}, nil)
	}()
	if got := <-texts; got != "one" {
		t.Errorf("first volfile = %q, want one", got)
	}
	f.volfile = "two"
	first := <-conns
	first.Notify("v")
	if got := <-texts; got != "two" {
		t.Errorf("volfile after the change = %q, want two", got)
	}
	f.volfile = "three"
	first.nc.Close()
	if got := <-texts; got != "three" {
		t.Errorf("volfile after a lost connection = %q, want three", got)
	}
	cancel()
	if err := <-watched; !errors.Is(err, context.Canceled) {
		t.Errorf("Watch = %v, want context.Canceled", err)
	}
	l.Close()
	<-served
}

func TestDamagedStream(t *testing.T) {
	for _, c := range []struct{ name, bytes, want string }{
		{"too long", "\xff\xff\xff\xff", "the limit is"},
		{"not JSON", "\x00\x00\x00\x03abc", "not a message"},
		{"cut short", "\x00\x00\x00\x09abc", "unexpected EOF"},
	} {
		t.Run(c.name, func(t *testing.T) {
			here, there := net.Pipe()
			go func() {
				io.WriteString(here, c.bytes)
				here.Close()
			}()
			if err := Serve(t.Context(), there, nil, Anyone, nil); err == nil ||
				!strings.Contains(err.Error(), c.want) {
				t.Errorf("Serve = %v, want ...%s...", err, c.want)
			}
		})
	}
}

// What has not proven itself can neither make the daemon keep much in memory, nor a connection for nothing.
func TestStrangersAreLimited(t *testing.T) {
	for as, served := range map[Access]bool{Anyone: false, Members: true} {
		synctest.Test(t, func(t *testing.T) {
			here, there := net.Pipe()
			f := &fake{}
			ended := make(chan error, 1)
			go func() { ended <- Serve(t.Context(), there, f.routes(), as, nil) }()
			c := newClient(here)
			_, err := NodeInfo.Call(t.Context(), c, nil)
			if err != nil {
				t.Errorf("a small request: %v", err)
			}
			large := strings.Repeat("x", 2*strangerFrame)
			if _, err = VolumeInfo.Call(t.Context(), c, &NameReq{large}); errors.Is(err, ErrConnection) == served {
				t.Errorf("a large request of %v: %v", as, err)
			}
			c.Close()
			<-ended
		})
	}
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer here.Close()
		began := time.Now()
		Serve(t.Context(), there, Routes{}, Anyone, nil)
		if took := time.Since(began); took != strangerIdle {
			t.Errorf("a connection without requests was kept for %v", took)
		}
	})
}

func TestReadKind(t *testing.T) {
	if kind, err := ReadKind(strings.NewReader("gofsd")); err != nil || kind != KindData {
		t.Errorf("ReadKind = %c, %v", kind, err)
	}
	if _, err := ReadKind(strings.NewReader("GET / HTTP/1.1")); !errors.Is(err, ErrNotGofs) {
		t.Errorf("ReadKind of a web request = %v, want ErrNotGofs", err)
	}
}

// FuzzReadMessage: no bytes make the reader panic or allocate beyond what came.
func FuzzReadMessage(f *testing.F) {
	frame, _ := encode(&message{ID: 1, Method: NodeInfo.Name, Body: []byte("{}")})
	f.Add(frame)
	f.Add(binary.BigEndian.AppendUint32(nil, MaxFrame))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := readMessage(bytes.NewReader(b), MaxFrame)
		if err != nil {
			return
		}
		again, err := encode(m)
		if err != nil {
			t.Fatalf("%+v does not encode: %v", m, err)
		}
		if _, err := readMessage(bytes.NewReader(again), MaxFrame); err != nil {
			t.Fatalf("%q does not read back: %v", again, err)
		}
	})
}

// A client that does not read its answers must not get more work done by opening more connections.
func TestConnectionsShareTheirLimitOfCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var answered atomic.Int32
		routes, calls := Routes{}, make(chan struct{}, 3)
		NodeInfo.Handle(routes, func(context.Context, *None) (*Node, error) { answered.Add(1); return &Node{}, nil })
		frame, _ := encode(&message{ID: 1, Method: NodeInfo.Name, Body: []byte("{}")})
		for range 5 {
			ours, theirs := net.Pipe()
			go Serve(t.Context(), theirs, routes, Anyone, func(c *Conn) { c.Calls = calls })
			ours.Write(frame)
		}
		if synctest.Wait(); answered.Load() != 3 {
			t.Errorf("%d requests were worked on, want 3", answered.Load())
		}
	})
}
