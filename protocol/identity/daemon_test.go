package identity

import (
	"context"
	"io"
	"net"
	"os"
	"sync"
	"testing"

	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/mgmt"
)

// listenAs answers handshakes as self until the test ends. With a nil self it hangs up instead.
func listenAs(t *testing.T, self *Self) *net.TCPAddr {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { l.Close(); wg.Wait() })
	wg.Go(func() {
		for nc, err := l.Accept(); err == nil; nc, err = l.Accept() {
			if kind, _ := mgmt.ReadKind(nc); kind == mgmt.KindSecure && self != nil {
				self.Answer(t.Context(), nc)
			}
			if self != nil {
				io.Copy(io.Discard, nc)
			}
			nc.Close()
		}
	})
	return l.Addr().(*net.TCPAddr)
}

func sourceOf(self *Self) *Source {
	return NewSource(func(context.Context) (*Self, error) { return self, nil })
}

func accepts(t *testing.T, s *Source, addr net.Addr) bool {
	c, _, err := s.Dial(t.Context(), "localhost", addr.String())
	if err == nil {
		c.Close()
	}
	return err == nil
}

func TestDialVerifiesUnderAnyName(t *testing.T) {
	ours, theirs := []byte("ours"), []byte("theirs")
	member, standalone := issued(t, "a", ours).Self, issued(t, "a", ours).Self
	member.servers = []string{"server1"}
	genuine, impostor := issued(t, "b", ours).Self, issued(t, "b", theirs).Self
	for name, c := range map[string]struct {
		client, daemon *Self
		want           bool
	}{
		"own pool":              {member, genuine, true},
		"another pool":          {member, impostor, false},
		"no TLS":                {member, nil, false},
		"standalone server":     {standalone, impostor, false},
		"client without a pool": {new(Self), impostor, true},
	} {
		if got := accepts(t, sourceOf(c.client), listenAs(t, c.daemon)); got != c.want {
			t.Errorf("%s: accepted = %v, want %v", name, got, c.want)
		}
	}
}

// The daemon stops before it has issued a credential, and another user takes its port.
func TestDialRemembersLocalDaemon(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can use the daemon's local socket")
	}
	addr, source := listenAs(t, issued(t, "b", []byte("theirs")).Self), sourceOf(new(Self))
	daemon, err := local.ListenDaemon(addr.AddrPort())
	if err != nil {
		t.Fatal(err)
	}
	if !accepts(t, source, addr) {
		t.Error("the local daemon was refused")
	}
	daemon.Close()
	if accepts(t, source, addr) {
		t.Error("the impostor was accepted")
	}
}
