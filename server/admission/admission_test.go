package admission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/volfile/volgen"
)

// lookup is a DNS that knows one name.
func lookup(_ context.Context, _, host string) ([]netip.Addr, error) {
	if host != "known" {
		return nil, errors.New("no such host")
	}
	return []netip.Addr{netip.MustParseAddr("10.0.0.7"), netip.MustParseAddr("fd00::7")}, nil
}

func TestAddresses(t *testing.T) {
	for _, c := range []struct {
		allow, reject, client string
		want                  bool
	}{
		{"", "", "10.0.0.1", true},
		{"*", "", "10.0.0.1", true},
		{"10.0.0.*", "", "10.0.0.7", true},
		{"10.0.0.*", "", "10.0.1.7", false},
		{"10.0.0.1,10.0.0.2", "", "10.0.0.2", true},
		{"10.0.0.0/8", "", "10.9.9.9", true},
		{"10.0.0.0/8", "", "11.0.0.1", false},
		{"10.0.0.1", "", "::ffff:10.0.0.1", true},
		{"::1", "", "0:0:0:0:0:0:0:1", true},
		{"known", "", "10.0.0.7", true},
		{"known", "", "fd00::7", true},
		{"known", "", "10.0.0.8", false},
		{"unknown", "", "10.0.0.7", false},
		{"unknown,known", "", "10.0.0.7", true},

		{"", "10.0.0.*", "10.0.0.7", false},
		{"", "10.0.0.*", "10.0.1.7", true},
		{"*", "known", "10.0.0.7", false},
		{"*", "known", "10.0.0.8", true},
		{"10.0.0.7", "known", "10.0.0.7", false},
		// The unknown name may be this client's.
		{"", "unknown", "10.0.0.7", false},
		{"10.0.0.*", "unknown,10.0.0.1", "10.0.0.7", false},
	} {
		a := Rules{allow: cmp.Or(c.allow, "*"), reject: c.reject}
		remote := &net.TCPAddr{IP: net.ParseIP(c.client), Port: 1000}
		_, err := a.Judge(Client{Addr: remote}, lookup)
		if (err == nil) != c.want || err != nil && !errors.Is(err, syscall.EACCES) {
			t.Errorf("auth.allow %q, auth.reject %q: %s: %v", c.allow, c.reject, c.client, err)
		}
	}
}

// rulesOf are those of a new volume with some options set, as KEY=VALUE.
func rulesOf(options string) (Rules, error) {
	v := &volgen.Volume{InPool: true, Options: map[string]string{}, Detached: []string{"gone"},
		Level:   feature.PrivilegedPorts,
		Bricks:  []volgen.Brick{{Host: "10.0.0.7"}},
		Invited: []volgen.Invited{{Name: "a", Key: "whole"}, {Name: "b", Key: "part", Dir: "/x, y", ReadOnly: true}}}
	for _, o := range volgen.Closed() {
		v.Options[o[0]] = o[1]
	}
	for o := range strings.FieldsSeq(options) {
		key, value, _ := strings.Cut(o, "=")
		v.Options[key] = value
	}
	return Parse(volgen.Access(v))
}

func TestNewVolumes(t *testing.T) {
	server, whole := identity.Peer{Member: true, Name: "n"}, identity.Peer{Key: "whole"}
	for _, c := range []struct {
		options string
		peer    identity.Peer
		want    string // a part of the rights, or of the refusal
	}{
		{"", identity.Peer{}, "gofs client invite"}, // although it has a server's address
		{"", identity.Peer{Name: "a", Key: "other"}, "gofs client invite"},
		{"", server, "Server:true"},
		{"", identity.Peer{Member: true, Name: "gone"}, "not a server of the pool"},
		{"", whole, "Server:false ReadOnly:false Dirs:[] Squash:0"},
		{"", identity.Peer{Key: "part"}, "ReadOnly:true Dirs:[/x, y]"},
		{"auth.allow=*", identity.Peer{Key: "part"}, "ReadOnly:true Dirs:[/x, y]"},
		{"auth.allow=10.0.0.*", identity.Peer{}, "Server:false ReadOnly:false Dirs:[] "},
		{"auth.allow=10.0.1.*", identity.Peer{}, "not in auth.allow"},
		{"auth.allow=10.0.1.*", whole, "Server:false"},
		{"auth.allow=/a(::1|known),/b(10.0.0.8),/c/(10.*)", identity.Peer{}, "Dirs:[/a /c]"},
		{"auth.allow=* server.ssl=on", identity.Peer{}, "gofs client invite"},
		{"auth.allow=10.0.1.* server.ssl=on", whole, "not in auth.allow"},
		{"auth.allow=/a(*) server.ssl=on", identity.Peer{Key: "part"}, "not in auth.allow"},
		{"auth.reject=10.*", server, "auth.reject"},
		{"features.read-only=on", whole, "ReadOnly:true"},
		{"server.root-squash=on", whole, "Squash:1 AnonUID:65534 AnonGID:65534"},
		{"server.all-squash=on server.anonuid=5 server.anongid=6", whole, "Squash:2 AnonUID:5 AnonGID:6"},
	} {
		r, err := rulesOf(c.options)
		if err != nil {
			t.Fatal(err)
		}
		from := Client{Addr: &net.TCPAddr{IP: net.IPv4(10, 0, 0, 7)}, Peer: c.peer, Encrypted: true}
		rights, err := r.Judge(from, lookup)
		got := fmt.Sprintf("%+v", rights)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q, %+v: %s, want %s", c.options, c.peer, got, c.want)
		}
	}
}

func TestUnprivilegedPorts(t *testing.T) {
	for _, c := range []struct {
		options string
		peer    identity.Peer
		port    int
		want    bool
	}{
		{"auth.allow=*", identity.Peer{}, 1023, true},
		{"auth.allow=*", identity.Peer{}, 1024, false},
		{"auth.allow=/a(*)", identity.Peer{Key: "not invited"}, 50000, false},
		{"auth.allow=* server.allow-insecure=on", identity.Peer{}, 50000, true},
		{"auth.allow=*", identity.Peer{Key: "whole"}, 50000, true},
		{"auth.allow=* server.ssl=on", identity.Peer{Key: "whole"}, 50000, true},
		{"auth.allow=*", identity.Peer{Member: true, Name: "n"}, 50000, true},
	} {
		r, err := rulesOf(c.options)
		if err != nil {
			t.Fatal(err)
		}
		from := Client{Addr: &net.TCPAddr{IP: net.IPv4(10, 0, 0, 7), Port: c.port}, Peer: c.peer, Encrypted: true}
		if _, err := r.Judge(from, lookup); (err == nil) != c.want {
			t.Errorf("%q, %+v from port %d: %v", c.options, c.peer, c.port, err)
		}
	}
}

// No value of auth.allow or invited makes a stranger a server.
func FuzzRules(f *testing.F) {
	f.Add("/a(10.*|known),[", "a=k?dir=%2F&ro=,=,?%")
	f.Fuzz(func(t *testing.T, allow, invited string) {
		r := Rules{proofs: true, allow: allow, invited: invited}
		if rights, _ := r.Judge(Client{Addr: &net.TCPAddr{IP: net.IPv4(10, 0, 0, 7)}}, lookup); rights.Server {
			t.Error("a stranger is a server")
		}
	})
}
