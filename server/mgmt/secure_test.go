package mgmt

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/strangers"
)

// fingerprint is that of the node's key.
func (n *testNode) fingerprint() string {
	n.t.Helper()
	k, err := identity.Open(filepath.Join(n.dir, "identity.pem"))
	if err != nil {
		n.t.Fatal(err)
	}
	return k.Fingerprint()
}

func (n *testNode) invite() string {
	n.t.Helper()
	var i *mgmt.Invitation
	if err := n.do(func(ctx context.Context, c *mgmt.Client) (err error) {
		i, err = mgmt.PeerInvite.Call(ctx, c, nil)
		return err
	}); err != nil {
		n.t.Fatal(err)
	}
	return i.Token
}

func (n *testNode) join(host, token string) error {
	return n.do(func(ctx context.Context, c *mgmt.Client) error {
		return mgmt.PeerUseInvitation.Do(ctx, c, &mgmt.UseInvitationReq{Host: host, Token: token})
	})
}

// An invitation takes one machine into the pool of the node that has made it, and leads to no other node.
func TestInvitation(t *testing.T) {
	n := testNodes(t, 62, 3)
	a, b, other := n[0], n[1], n[2]
	token := a.invite()
	wantRefusal(t, b.join(other.host, token), "has key "+other.fingerprint())
	wantRefusal(t, b.join(a.host, token+"x"), "the invitation is invalid or has expired")
	wantRefusal(t, b.join(a.host, "rubbish"), "not a valid invitation")
	if err := b.join(a.host, token); err != nil {
		t.Fatal(err)
	}
	wantPool(t, a, "2; 1 voter")
	wantPool(t, b, "1 voter; 2")
	wantRefusal(t, other.join(a.host, token), "the invitation is invalid or has expired")
	wantPool(t, other, "3 voter")
}

// saved is the node's part of the pool, and how it shows itself to others.
func (n *testNode) saved() (self *identity.Self, member mgmt.Member) {
	n.t.Helper()
	text, err := os.ReadFile(filepath.Join(n.dir, "pool.json"))
	if err != nil {
		n.t.Fatal(err)
	}
	var f struct {
		Key  []byte
		Boot uint64
	}
	if err := json.Unmarshal(text, &f); err != nil {
		n.t.Fatal(err)
	}
	key, err := identity.Open(filepath.Join(n.dir, "identity.pem"))
	if err != nil {
		n.t.Fatal(err)
	}
	member = mgmt.Member{UUID: n.uuid(), Boot: f.Boot, Key: f.Key}
	if self, err = key.Self(member.UUID, f.Key); err != nil {
		n.t.Fatal(err)
	}
	return self, member
}

// dial connects to the daemon's port.
func (n *testNode) dial() net.Conn {
	n.t.Helper()
	nc, err := net.Dial("tcp", net.JoinHostPort(n.host, strconv.Itoa(testPort)))
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { nc.Close() })
	return nc
}

// as connects to the daemon as another process that knows the pool's secret.
func (n *testNode) as(who *identity.Self, boot uint64) (*mgmt.Client, error) {
	n.t.Helper()
	nc := n.dial()
	if _, err := nc.Write([]byte(mgmt.Magic + string(mgmt.KindSecure))); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(n.t.Context(), 5*time.Second)
	defer cancel()
	secure, _, err := who.Encrypt(ctx, nc)
	if err != nil {
		return nil, err
	}
	if err := mgmt.Greet(ctx, secure, mgmt.KindPeer, standingAt(boot), n.uuid(), admitAny); err != nil {
		return nil, err
	}
	return mgmt.NewMember(secure), nil
}

// standingAt returns a greeting that no daemon refuses for its level.
func standingAt(boot uint64) mgmt.Standing {
	return mgmt.Standing{Boot: boot, Level: feature.Newest, Levels: feature.Supported()}
}

func admitAny(string, uint64) error { return nil }

// The pool's secret alone does not let a process impersonate a node.
func TestNodesProveThemselves(t *testing.T) {
	n := testNodes(t, 63, 3)
	a, b, c := n[0], n[1], n[2]
	mustProbe(t, a, b, c)
	wantPool(t, a, "2 voter; 3 voter; 1 voter")
	_, member := b.saved()
	b.kill()
	key, err := identity.Open(filepath.Join(t.TempDir(), "key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	other, err := key.Self(member.UUID, member.Key)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.as(other, member.Boot+1); err == nil {
		t.Error("a process with another key passes for a node")
	}
}

// One address that opens as many connections as it can does not keep others from the daemon.
func TestFloodFromOneAddress(t *testing.T) {
	a := testNodes(t, 64, 1)[0]
	for i := range strangers.Most + 50 {
		nc, err := net.Dial("tcp", net.JoinHostPort(a.host, strconv.Itoa(testPort)))
		if err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
		defer nc.Close()
	}
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 9, 9)}}
	nc, err := d.Dial("tcp", net.JoinHostPort(a.host, strconv.Itoa(testPort)))
	if err != nil {
		t.Fatal(err)
	}
	c, err := mgmt.NewClient(nc)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if _, err := mgmt.NodeInfo.Call(ctx, c, nil); err != nil {
		t.Errorf("another address is not served: %v", err)
	}
}

// A detached server that has kept its files passes for no node, old or new. A node that was offline meanwhile comes
// back, and so does the detached one if it is invited.
func TestDetachedIsShutOut(t *testing.T) {
	n := testNodes(t, 66, 5)
	a, away, gone := n[0], n[3], n[4]
	mustProbe(t, a, n[1:]...)
	wantPool(t, a, "2 voter; 3 voter; 4 voter; 5 voter; 1 voter")
	self, kept := gone.saved()
	open, err := a.as(self, kept.Boot)
	if err != nil {
		t.Fatal(err)
	}
	away.kill()
	if err := a.do(func(ctx context.Context, c *mgmt.Client) error {
		return mgmt.PeerDetach.Do(ctx, c, &mgmt.DetachReq{Host: gone.host, Force: true})
	}); err != nil {
		t.Fatal(err)
	}
	made, err := identity.Issue("a new name", kept.Key)
	if err != nil {
		t.Fatal(err)
	}
	renamed, _ := made.Self()
	// A number of its old life would be refused whatever the secret. The node that was offline may still let the first
	// tries in, and remembers their number: a higher one than this would shut the real node out when it is probed.
	nextLife := (kept.Boot>>32 + 1) << 32
	away.start()
	for _, at := range n[:4] {
		eventually(t, func() string {
			for _, as := range []*identity.Self{self, renamed} {
				if _, err := at.as(as, nextLife); err == nil {
					return "with the old secret a daemon is let in at " + at.host
				}
			}
			return ""
		})
	}
	if mgmt.MemberPing.Do(t.Context(), open, nil) == nil {
		t.Error("a stream of the detached node is still answered")
	}
	wantPool(t, gone, "5 voter")
	mustRejoin(t, away, gone)
	wantPool(t, a, "2 voter; 3 voter; 4 voter; 5 voter; 1 voter")
}

// A probe that fails makes its node take a new secret. That does not end a stream of another pool's daemon, which may
// be probing the node just then (TestProbeEachOther).
func TestNewSecretSparesStrangers(t *testing.T) {
	n := testNodes(t, 69, 3)
	mustProbe(t, n[0], n[1])
	self, _ := n[2].saved()
	secure, _, err := self.Begin(t.Context(), n[0].dial())
	if err != nil {
		t.Fatal(err)
	}
	stranger, err := mgmt.NewClient(secure)
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	for _, when := range []string{"before", "after"} {
		if _, err := mgmt.PeerGreeting.Call(t.Context(), stranger, nil); err != nil {
			t.Fatalf("a greeting %s the new secret: %v", when, err)
		}
		if err := n[0].do(func(ctx context.Context, c *mgmt.Client) error {
			return mgmt.ClusterRekey.Do(ctx, c, nil)
		}); err != nil {
			t.Fatal(err)
		}
	}
}

// A mount that starts before its daemon learns from the saved credential that this machine is in a pool.
func TestSavedCredentialListsServers(t *testing.T) {
	n := testNodes(t, 111, 2)
	mustProbe(t, n[0], n[1])
	eventually(t, func() string {
		if c, err := identity.Load(filepath.Join(n[0].dir, mgmt.ServerCredential)); err != nil || len(c.Servers) < 2 {
			return "the saved credential does not list both servers"
		}
		return ""
	})
}

func TestNoPlainPeerStreams(t *testing.T) {
	n := testNodes(t, 112, 2)
	mustProbe(t, n[0], n[1])
	for _, kind := range []byte{mgmt.KindPeer, mgmt.KindRaft} {
		if mgmt.Greet(t.Context(), n[0].dial(), kind, standingAt(1), "", admitAny) == nil {
			t.Errorf("the daemon answered an unencrypted stream of kind %c", kind)
		}
	}
}

// A server that expects to be detached completes a handshake under an invented name, and holds back the rest until the
// pool has replaced its secret.
func TestHandshakeDoesNotOutliveSecret(t *testing.T) {
	n := testNodes(t, 113, 2)
	mustProbe(t, n[0], n[1])
	_, kept := n[1].saved()
	credential, _ := identity.Issue("invented", kept.Key)
	self, _ := credential.Self()
	peer, _, err := self.Begin(t.Context(), n[0].dial())
	calls, _, err2 := self.Begin(t.Context(), n[0].dial())
	if err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	mustCall(n[0], mgmt.ClusterRekey, nil)
	mustCall(n[0], mgmt.ProcessCredential, nil) // makes sure that the new secret is in use
	if mgmt.Greet(t.Context(), peer, mgmt.KindPeer, standingAt(1), "", admitAny) == nil {
		c := mgmt.NewMember(peer)
		defer c.Close()
		if mgmt.MemberPing.Do(t.Context(), c, nil) == nil {
			t.Error("the old secret still authenticates a daemon")
		}
	}
	if c, err := mgmt.NewClient(calls); err == nil {
		defer c.Close()
		if mgmt.PoolList.Do(t.Context(), c, nil) == nil {
			t.Error("the old secret still authenticates a server's process")
		}
	}
}

// callAt calls a method as root on n.
func callAt[Q, R any](n *testNode, m mgmt.Method[Q, R], q *Q) (r R, err error) {
	err = n.do(func(ctx context.Context, c *mgmt.Client) error {
		r, err = m.Call(ctx, c, q)
		return err
	})
	return r, err
}

func mustCall[Q, R any](n *testNode, m mgmt.Method[Q, R], q *Q) R {
	n.t.Helper()
	r, err := callAt(n, m, q)
	if err != nil {
		n.t.Fatalf("%s: %v", m.Name, err)
	}
	return r
}

// The gossip library buffers up to 20 MiB before it authenticates a message, so strangers must not reach it.
func TestStrangersCannotGossip(t *testing.T) {
	n := testNodes(t, 116, 2)
	mustProbe(t, n[0], n[1])
	encrypted, _, err := new(identity.Self).Begin(t.Context(), n[0].dial())
	if err != nil {
		t.Fatal(err)
	}
	for _, nc := range []net.Conn{encrypted, n[0].dial()} {
		nc.Write([]byte(mgmt.Magic + string(mgmt.KindGossip) + "\x0a\x00\x00\x00\x01x"))
		if got, _ := nc.Read(make([]byte, 1)); got > 0 {
			t.Errorf("the gossip library answered a stranger on a %T", nc)
		}
	}
}

// Replies queue up for a client that does not read them, so they must not repeat a long request.
func TestErrorsDoNotEchoRequests(t *testing.T) {
	c, err := mgmt.NewClient(testNodes(t, 117, 1)[0].dial())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	digits := strings.Repeat("9", 30000)
	for _, method := range []string{mgmt.PeerJoin.Name, digits} {
		if _, err := c.Ask(t.Context(), method, []byte(`{"life":`+digits+`}`)); err == nil || len(err.Error()) > 500 {
			t.Errorf("%.10s: want a short error, got %.80v", method, err)
		}
	}
}
