package server

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

func answer[Q, R any](routes mgmt.Routes, m mgmt.Method[Q, R], r R, err error) {
	m.Handle(routes, func(context.Context, *Q) (R, error) { return r, err })
}

// dial connects to a daemon that has only these routes.
func dial(t *testing.T, routes mgmt.Routes) *mgmt.Client {
	socket := t.TempDir() + "/s"
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() { mgmt.ServeAdmin(t.Context(), l, routes, slog.New(slog.DiscardHandler)) })
	c, err := mgmt.Dial(t.Context(), socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close(); l.Close(); wg.Wait() })
	return c
}

func TestReadyOnceHealed(t *testing.T) {
	for want, obstacles := range map[string][]mgmt.Obstacle{
		"<nil>":                      {{Problem: "one copy", Lasting: true}},
		"s2 could not stop: to heal": {{Problem: "one copy", Lasting: true}, {Problem: "to heal"}},
	} {
		routes := mgmt.Routes{}
		answer(routes, mgmt.PoolList, []mgmt.Peer{{Host: "s2"}, {Host: "s1", Self: true}}, nil)
		answer(routes, mgmt.PoolHealth, &mgmt.Health{}, nil)
		answer(routes, mgmt.PeerReadiness, &mgmt.Readiness{Obstacles: obstacles}, nil)
		if got := fmt.Sprint(checkHealed(t.Context(), dial(t, routes), false)); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

// Of the servers without state, only the first may begin a pool, and only if there has been none.
func TestOnePool(t *testing.T) {
	for _, c := range []struct{ node, servers, want string }{
		{"a", "", "waiting for b to join"},
		{"b", "", "no invitation"},
		{"a", "2", "no invitation"},
		{"c", "", "not in the pool's file"},
	} {
		secret := map[string]string{keyRevision: "1", keyNames: "a,b", keyNodes: "a,b", keyServers: c.servers}
		routes := mgmt.Routes{}
		answer(routes, mgmt.PoolList, []mgmt.Peer{{Self: true}}, nil)
		answer(routes, mgmt.LoginList, nil, nil)
		answer(routes, mgmt.PeerReadiness, nil, mgmt.BadRequest("not part of cluster"))
		answer(routes, mgmt.PeerInvite, &mgmt.Invitation{Token: "token"}, nil)
		err := newFormer(t, c.node, secret).step(t.Context(), dial(t, routes))
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// The leader's pod is older than the file, and is not replaced until the new server has joined.
func TestServerIsAdded(t *testing.T) {
	secret := map[string]string{keyRevision: "1", keyApplied: "1", keyNames: "a,b", keyNodes: "a,b", keyToken: "x"}
	routes := mgmt.Routes{}
	answer(routes, mgmt.PoolList, []mgmt.Peer{{Host: "b"}, {Self: true, Leader: true}}, nil)
	answer(routes, mgmt.LoginList, nil, nil)
	answer(routes, mgmt.PeerInvite, &mgmt.Invitation{Token: "token"}, nil)
	mgmt.PeerReadiness.Handle(routes, func(_ context.Context, q *mgmt.NameReq) (*mgmt.Readiness, error) {
		if q.Name == "10.0.0.3" {
			return nil, mgmt.BadRequest("not part of cluster")
		}
		return &mgmt.Readiness{}, nil
	})
	f, c := newFormer(t, "a", secret), dial(t, routes)
	if err := f.step(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	secret[keyRevision], secret[keyNames], secret[keyNodes] = "2", "10.0.0.3,a,b", "c,a,b"
	if err := f.step(t.Context(), c); secret[keyInvitation+"c"] != "a token" {
		t.Errorf("%v; the Secret has %q", err, secret)
	}
}

// newFormer returns that of a node, in a cluster where all Secrets are one.
func newFormer(t *testing.T, node string, secret map[string]string) *former {
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		json.NewDecoder(q.Body).Decode(&struct{ StringData map[string]string }{secret})
		data := map[string][]byte{}
		for key, value := range secret {
			data[key] = []byte(value)
		}
		json.NewEncoder(w).Encode(map[string]any{"data": data})
	}))
	t.Cleanup(api.Close)
	return &former{invited: map[string]time.Time{},
		Config: &Config{Node: node, Secrets: Secrets{api.Client(), api.URL + "/", os.DevNull}}}
}
