package pool

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

func TestIsReachable(t *testing.T) {
	for _, c := range []struct {
		own, addr string
		want      bool
	}{
		{"127.0.0.2", "127.0.0.2", true},
		{"127.0.0.2", "127.0.0.1", false},
		{"", "127.0.0.1", false}, // others could not reach it
		{"", "192.0.2.77", false},
	} {
		p := &Pool{cfg: Config{Address: c.own}}
		if got := p.isReachable(netip.MustParseAddr(c.addr)); got != c.want {
			t.Errorf("daemon on %q: isReachable(%s) = %v, want %v", c.own, c.addr, got, c.want)
		}
	}
}

func TestIdentity(t *testing.T) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	first, err := ownUUID(dir, log)
	if err != nil || !validUUID(first) {
		t.Fatalf("identity = %q, %v", first, err)
	}
	if again, err := ownUUID(dir, log); err != nil || again != first {
		t.Errorf("identity after a restart = %q, %v, want %q", again, err, first)
	}
	file := filepath.Join(dir, infoName)
	damage := func() {
		t.Helper()
		if err := os.WriteFile(file, []byte("rubbish"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	damage()
	if id, err := ownUUID(dir, log); err != nil || !validUUID(id) {
		t.Errorf("identity from rubbish, with nothing that belongs to the old one = %q, %v", id, err)
	}
	// Other nodes may know this one by the UUID that was lost.
	damage()
	if err := os.WriteFile(filepath.Join(dir, store.LogName), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if id, err := ownUUID(dir, log); err == nil || !strings.Contains(err.Error(), "Add a line UUID=") {
		t.Errorf("identity from rubbish, with a log = %q, %v", id, err)
	}
}

// Two nodes have probed each other in vain, and each has the other among those that it removed. Then one joins the
// other's pool. Meanwhile it does not call that one a stranger, which would leave its own pool (TestProbeEachOther).
func TestNoExpulsionWhileJoining(t *testing.T) {
	p, err := Open(t.Context(), Config{Dir: t.TempDir(), Routes: mgmt.Routes{}, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	other := store.Node{UUID: fop.NewGFID().String(), Hosts: []string{"other"}, Levels: feature.Supported()}
	for _, c := range []store.Command{{RaiseLevel: feature.Oldest}, {AddNode: &other},
		{RemoveNode: &store.RemoveNode{UUID: other.UUID}}} {
		if _, err := p.Commit(t.Context(), &c); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.peers.admit(other.UUID, 1); err != mgmt.ErrNotMember {
		t.Errorf("a node that was removed: %v", err)
	}
	p.staying.Lock() // as in join
	defer p.staying.Unlock()
	if err := p.peers.admit(other.UUID, 1); err == nil || err == mgmt.ErrNotMember {
		t.Errorf("the same while this one changes pools: %v", err)
	}
}

// A daemon dies when pool.json has changed and the log has not. The next one does not go on with that log.
func TestCrashWhileChangingPools(t *testing.T) {
	join := &mgmt.JoinReq{Pool: "other", Key: make([]byte, keySize)}
	for name, change := range map[string]func(*saved) error{
		"join":  func(s *saved) error { return s.enter(join) },
		"leave": (*saved).leave,
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			run := func(f func(*Pool) error) {
				t.Helper()
				p, err := Open(t.Context(), Config{Dir: dir, Routes: mgmt.Routes{}, Log: slog.New(slog.DiscardHandler)})
				if err != nil {
					t.Fatal(err)
				}
				if err := errors.Join(f(p), p.Close()); err != nil {
					t.Fatal(err)
				}
			}
			run(func(p *Pool) error { return errors.Join(p.announce(t.Context()), change(p.saved)) })
			// It had begun to set the files aside.
			old := filepath.Join(dir, "snapshots.old")
			if err := os.Rename(filepath.Join(dir, "snapshots"), old); err != nil {
				t.Fatal(err)
			}
			run(func(p *Pool) error {
				if _, votes := p.store.Members()[p.uuid]; len(p.State().Nodes) > 0 || votes == p.saved.joined() {
					t.Errorf("the nodes are %v, and the members %v", p.State().Nodes, p.store.Members())
				}
				if _, err := os.Stat(old); err != nil {
					t.Errorf("what was set aside is lost: %v", err)
				}
				return os.Remove(filepath.Join(dir, store.LogName+".old"))
			})
			run(func(*Pool) error {
				if _, err := os.Stat(filepath.Join(dir, store.LogName+".old")); err == nil {
					t.Error("the new log was set aside, too")
				}
				return nil
			})
		})
	}
}

// Only a call that runs out of time casts doubt on the connection.
func TestCancelledCallKeepsConnection(t *testing.T) {
	dials := 0
	conns := newPeerConns(func(context.Context, string) (*mgmt.Client, error) {
		dials++
		ours, _ := net.Pipe()
		return mgmt.NewMember(ours), nil
	})
	defer conns.closeAll()
	for range 2 {
		ctx, cancel := context.WithCancel(t.Context())
		conns.use(ctx, "node", func(*peerConn) error { cancel(); return ctx.Err() })
	}
	if dials != 1 {
		t.Errorf("%d connections were made", dials)
	}
}
