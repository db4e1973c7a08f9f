package mgmt

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// mustRejoin brings a detached node back with an invitation.
func mustRejoin(t *testing.T, inviter, n *testNode) {
	t.Helper()
	if err := n.join(inviter.host, inviter.invite()); err != nil {
		t.Fatal(err)
	}
}

// A stranger can take over neither a detached node nor the last node of a pool.
func TestFormerMemberNeedsInvitation(t *testing.T) {
	n := testNodes(t, 114, 3)
	last, detached, stranger := n[0], n[1], n[2]
	mustProbe(t, last, detached)
	if err := last.detach(detached.host, false); err != nil {
		t.Fatal(err)
	}
	wantPool(t, detached, "2 voter")
	detached.kill()
	detached.start()
	for _, target := range []*testNode{detached, last} {
		_, err := stranger.probe(target.host)
		wantRefusal(t, err, "gofs peer invite")
		c, err := mgmt.NewClient(target.dial()) // an attacker would skip the checks of its own daemon
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		q := &mgmt.JoinReq{Pool: "theirs", Key: make([]byte, 32)}
		wantRefusal(t, mgmt.PeerJoin.Do(t.Context(), c, q), "gofs peer invite")
	}
	mustRejoin(t, last, detached)
}

func TestOpenHeketiCannotAddPeers(t *testing.T) {
	n := testNodes(t, 115, 2)
	a, b := n[0], n[1]
	file := filepath.Join(a.dir, "heketi.json")
	if err := os.WriteFile(file, []byte(`{"port": "24108"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	a.kill()
	a.configure = func(c *Config) { c.Heketi, c.HeketiOpen = file, true }
	a.start()
	post := func(path, body string, want int) []byte {
		t.Helper()
		client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		r, err := client.Post("http://"+a.host+":24108"+path, "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		text, _ := io.ReadAll(r.Body)
		if r.StatusCode != want {
			t.Fatalf("POST %s: %s %s, want %d", path, r.Status, text, want)
		}
		return text
	}
	var cluster struct{ ID string }
	json.Unmarshal(post("/clusters", `{"file":true}`, http.StatusCreated), &cluster)
	node := fmt.Sprintf(`{"zone":1,"hostnames":{"manage":["b"],"storage":[%q]},"cluster":%q}`, b.host, cluster.ID)
	post("/nodes", node, http.StatusForbidden)
	mustProbe(t, a, b)
	post("/nodes", node, http.StatusAccepted)
}

// Any local user, on this machine or another, can connect from an unprivileged port.
func TestNewDaemonRefusesUnprivilegedProber(t *testing.T) {
	c, err := mgmt.NewClient(testNodes(t, 191, 1)[0].dial())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	q := &mgmt.JoinReq{Pool: "theirs", Key: make([]byte, 32)}
	wantRefusal(t, mgmt.PeerJoin.Do(t.Context(), c, q), "only from privileged ports")
}

func TestForgottenDaemonNeedsAccept(t *testing.T) {
	n := testNodes(t, 192, 2)
	a, forgotten := n[0], n[1]
	forgotten.kill()
	old := fmt.Appendf(nil, `{"pairing": %q}`, time.Now().Add(-61*time.Minute).Format(time.RFC3339))
	if err := os.WriteFile(filepath.Join(forgotten.dir, "pool.json"), old, 0o600); err != nil {
		t.Fatal(err)
	}
	forgotten.start()
	for range 2 { // the second time as a detached node
		_, err := a.probe(forgotten.host)
		wantRefusal(t, err, "gofs peer accept")
		mustCall(forgotten, mgmt.PeerAccept, nil)
		mustProbe(t, a, forgotten)
		_, err = callAt(forgotten, mgmt.PeerAccept, nil)
		wantRefusal(t, err, "already part of another cluster")
		if err := a.detach(forgotten.host, false); err != nil {
			t.Fatal(err)
		}
		wantPool(t, forgotten, "2 voter")
	}
}
