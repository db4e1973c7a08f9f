package mgmt

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/volumes"
)

// Every command says who may use it, and only those listed here are open to all that reach the port: a new one is for
// root, unless it is written down here on purpose.
func TestAccess(t *testing.T) {
	const open = "admit, client admit, client certify, client trust, greeting, join, move outgrown, node, " +
		"portmap, volfile"
	var anyone []string
	log := slog.New(slog.DiscardHandler)
	routes := mgmt.Routes{}
	p, err := pool.Open(t.Context(), pool.Config{Dir: t.TempDir(), Routes: routes, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	volumes.New(p, bricks.New(p, nil, nil, routes, log), "", routes, log)
	mgmt.GetState.Handle(routes, nil)
	for _, name := range slices.Sorted(maps.Keys(routes)) {
		switch access := routes[name].For; {
		case access == mgmt.Anyone:
			anyone = append(anyone, name)
		case access != mgmt.Root && access != mgmt.Members && access != mgmt.Processes && access != mgmt.Servers:
			t.Errorf("%q does not say who may use it", name)
		}
	}
	if got := strings.Join(anyone, ", "); got != open {
		t.Errorf("open to anyone are\n%s\nwant\n%s", got, open)
	}
}
