package strangers

import (
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func from(last byte) net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, last)} }

func TestConnections(t *testing.T) {
	var l Limit
	var last *Visit
	for range Most {
		last, _ = l.Enter(from(1))
	}
	if _, ok := l.Enter(from(1)); ok {
		t.Error("an address has one connection too many")
	}
	if _, ok := l.Enter(from(2)); !ok {
		t.Error("another address is kept out")
	}
	last.Proven()
	if _, ok := l.Enter(from(1)); !ok {
		t.Error("a connection that has proven itself is counted")
	}
}

// The times are those of synctest's clock.
func TestHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limit
		storm := func(addr net.Addr, end func(*Visit)) time.Duration {
			began := time.Now()
			for range burst + 100 {
				v, _ := l.Enter(addr)
				v.AwaitTurn(t.Context())
				end(v)
			}
			return time.Since(began)
		}
		if waited := storm(from(1), (*Visit).Leave); waited != 100*interval {
			t.Errorf("a stranger waited %v", waited)
		}
		if waited := storm(from(2), (*Visit).Proven); waited != 0 {
			t.Errorf("a server waited %v", waited)
		}
	})
}

// For ten minutes, every address causes ten lines a second, each with a value of 8,000 bytes.
func TestLinesInTheLog(t *testing.T) {
	name := strings.Repeat("v\x01\xff", 3000) // the handler escapes these
	for addresses, want := range map[byte]int{1: 200 + 59, 20: 2000 + 599} {
		synctest.Test(t, func(t *testing.T) {
			var l Limit
			var out strings.Builder
			log := slog.New(slog.NewTextHandler(&out, nil))
			for range 6000 {
				for i := range addresses {
					v, _ := l.Enter(from(i))
					v.Proven()
					v.Log(log, slog.LevelWarn, "refused", "volume", name)
				}
				time.Sleep(100 * time.Millisecond)
			}
			text := out.String()
			if n := strings.Count(text, "\n"); n != want || len(text) > 500*n || !strings.Contains(text, "omitted=") {
				t.Errorf("%d addresses caused %d lines of %d bytes in all, want %d", addresses, n, len(text), want)
			}
		})
	}
}

func TestListener(t *testing.T) {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := Listen(tcp).(*listener)
	defer l.Close()
	for range Most {
		l.limit.Enter(tcp.Addr())
	}
	for _, ip := range []net.IP{{127, 0, 0, 1}, {127, 0, 0, 2}} {
		nc, err := net.DialTCP("tcp", &net.TCPAddr{IP: ip}, tcp.Addr().(*net.TCPAddr))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
	}
	nc, err := l.Accept()
	if err != nil || !strings.HasPrefix(nc.RemoteAddr().String(), "127.0.0.2:") {
		t.Fatalf("accepted %v, %v; want the address that is below its limit", nc, err)
	}
	nc.Close()
}
