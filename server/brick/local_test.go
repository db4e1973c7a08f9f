package brick

import (
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// connectAt makes a client that looks for the brick at a place, and returns its first event.
func connectAt(t *testing.T, at client.Place) (xlator.Xlator, xlator.Event) {
	t.Helper()
	watched := make(chan struct{}) // a refusal is told once, and would be missed before Watch
	resolve := func(context.Context, string, string) (client.Place, error) { <-watched; return at, nil }
	x, err := client.New(resolve, nil)(xlator.Env{Name: "v-client-0", Log: slog.New(slog.DiscardHandler)},
		xlator.Options{"remote-host": "127.0.0.1", feature.Option: feature.Oldest.String()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { x.Close() })
	events := make(chan xlator.Event, 100)
	x.Watch(func(e xlator.Event) { events <- e })
	close(watched)
	return x, <-events
}

func isUp(*mgmt.BrickStatus) bool { return true }

// A client that is told of the brick's socket uses it, and is listed like others.
func TestClientOnThisMachine(t *testing.T) {
	cfg := newConfig(t, nil)
	run(t, cfg)
	s := await(t, cfg, isUp)
	if s.Data == "" {
		t.Fatal("the brick has no socket for clients on its machine")
	}
	// No process listens on port 1, so the client does not use TCP.
	x, e := connectAt(t, client.Place{Port: 1, Socket: s.Data})
	if e.Kind != xlator.ChildUp || !e.Local {
		t.Fatalf("first event = %+v", e)
	}
	if _, err := x.Stat(t.Context(), &fop.StatReq{Req: fop.Req{Caller: &fop.Caller{}},
		GFID: fop.RootGFID}); err != nil {
		t.Error(err)
	}
	s = await(t, cfg, func(s *mgmt.BrickStatus) bool { return len(s.Clients) == 1 })
	if a, err := netip.ParseAddrPort(s.Clients[0].Addr); err != nil || a.Addr().String() != "127.0.0.1" ||
		a.Port() == 0 {
		t.Errorf("the client is shown as %q", s.Clients[0].Addr)
	}
}

// A client that is told of a socket that does not exist connects over TCP.
func TestSocketThatIsGone(t *testing.T) {
	cfg := newConfig(t, nil)
	run(t, cfg)
	s := await(t, cfg, isUp)
	if _, e := connectAt(t, client.Place{Port: s.Port, Socket: s.Data + "x"}); e.Kind != xlator.ChildUp {
		t.Errorf("first event = %+v", e)
	}
}

func TestClientOnThisMachineIsRefused(t *testing.T) {
	cfg := newConfig(t, map[string]string{"auth.reject": "127.0.0.*"})
	run(t, cfg)
	s := await(t, cfg, isUp)
	_, e := connectAt(t, client.Place{Port: 1, Socket: s.Data})
	if e.Kind != xlator.ChildDown || !strings.Contains(e.Reason, "127.0.0.1 may not connect") {
		t.Errorf("first event = %+v", e)
	}
}
