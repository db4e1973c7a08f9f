package tuning

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/net/nettest"
)

func TestMain(m *testing.M) {
	if socket := os.Getenv(askerEnv); socket != "" {
		ask(socket)
		return
	}
	goleak.VerifyTestMain(m)
}

// pair returns both ends of a connection.
func pair(t *testing.T, network string) (here, there net.Conn) {
	t.Helper()
	addr := "127.0.0.1:0"
	if network == "unix" {
		addr = filepath.Join(t.TempDir(), "s")
	}
	l, err := net.Listen(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if here, err = net.Dial(network, l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if there, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	for _, c := range []*net.Conn{&here, &there} {
		if *c, err = Conn(*c); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { (*c).Close() })
	}
	return here, there
}

func both(t *testing.T, f func(t *testing.T, network string)) {
	for _, network := range []string{"unix", "tcp"} {
		t.Run(network, func(t *testing.T) { f(t, network) })
	}
}

// What is adopted is a net.Conn in every respect.
func TestConn(t *testing.T) {
	both(t, func(t *testing.T, network string) {
		nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
			here, there := pair(t, network)
			return here, there, func() { here.Close(); there.Close() }, nil
		})
	})
}

// More than the socket has room for, in pieces of all sizes, arrives as it was sent.
func TestWriteBuffers(t *testing.T) {
	if !Sockets.On() {
		t.Skip("package net's connections write buffers in another way")
	}
	both(t, func(t *testing.T, network string) {
		here, there := pair(t, network)
		var b net.Buffers
		for i := range 3000 { // above IOV_MAX
			b = append(b, bytes.Repeat([]byte{byte(i)}, i))
		}
		want := bytes.Join(b, nil)
		sent := make(chan error, 1)
		go func() {
			n, err := here.(interface {
				WriteBuffers(net.Buffers) (int64, error)
			}).WriteBuffers(b)
			if err == nil && n != int64(len(want)) {
				err = errors.New("a short write without an error")
			}
			here.Close()
			sent <- err
		}()
		got, err := io.ReadAll(there)
		if err := errors.Join(err, <-sent); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("%d bytes arrived, not the %d that were sent", len(got), len(want))
		}
	})
}

// A connection takes no descriptor along when it ends.
func TestDescriptors(t *testing.T) {
	count := func() int {
		d, err := os.ReadDir("/proc/self/fd")
		if err != nil {
			t.Fatal(err)
		}
		return len(d)
	}
	both(t, func(t *testing.T, network string) {
		before := 0
		for i := range 10 {
			here, there := pair(t, network)
			here.Close()
			there.Close()
			if i == 0 {
				before = count() // the runtime's own are open now
			}
		}
		if now := count(); now > before {
			t.Errorf("%d descriptors, %d before", now, before)
		}
	})
}

// A writer that ran out of room goes on when there is some, however often that happens, and at whatever moment the
// reader makes it.
func TestSpace(t *testing.T) {
	both(t, func(t *testing.T, network string) {
		here, there := pair(t, network)
		const messages = 20000
		go func() {
			p := make([]byte, 64<<10)
			for n := 0; n < messages*len(p); {
				k, err := there.Read(p)
				if err != nil {
					return
				}
				n += k
				if n%7 == 0 {
					runtime.Gosched()
				}
			}
			there.Write([]byte{1})
		}()
		p := make([]byte, 64<<10)
		here.SetDeadline(time.Now().Add(30 * time.Second))
		for i := range messages {
			if _, err := here.Write(p); err != nil {
				t.Fatalf("write %d: %v", i, err)
			}
		}
		if _, err := here.Read(p); err != nil {
			t.Fatal(err)
		}
	})
}
