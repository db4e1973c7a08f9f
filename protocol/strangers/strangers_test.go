package strangers

import (
	"log/slog"
	"net"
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

func TestLinesInTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limit
		lines := 0
		for range 200 {
			if v, _ := l.Enter(from(1)); v.LogLevel(slog.LevelWarn) == slog.LevelWarn {
				lines++
			}
			time.Sleep(10 * time.Millisecond)
		}
		if lines != 2*mostLogged {
			t.Errorf("%d lines in two seconds", lines)
		}
	})
}
