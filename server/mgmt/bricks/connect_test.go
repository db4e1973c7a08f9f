package bricks

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A brick that an attacker has taken over must not get out of its sandbox by way of the daemon.
func TestDaemonConnectsOnlyBricksToBricks(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	p, err := pool.Open(t.Context(), pool.Config{Dir: t.TempDir(), Routes: mgmt.Routes{}, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	for _, c := range []*store.Command{{RaiseLevel: feature.Oldest}, {SetNode: &store.Node{UUID: p.Self()}},
		{CreateVolume: &store.Volume{Name: "v", ID: "id", Replica: 1,
			Bricks: []store.Brick{{Node: p.Self(), Host: "h", Path: "/b", ID: "v-client-0"}}}}} {
		if _, err := p.Commit(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	b := New(p, nil, nil, mgmt.Routes{}, log)
	const receiver = "@gofs-receiver/x"
	for q, want := range map[mgmt.ConnectReq]string{
		{From: "/b", To: "127.0.0.1:22", Socket: receiver}:             "is not in one volume",
		{From: "/other", To: "v-client-0", Socket: receiver}:           "is not in one volume",
		{From: "/b", To: "v-client-0", Socket: "/run/systemd/private"}: "is not a socket on which",
	} {
		if err := b.connectToBrick(t.Context(), &q); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", q, err)
		}
	}
}
