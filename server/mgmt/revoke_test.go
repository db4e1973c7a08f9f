package mgmt

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
)

// accept uses a client invitation of n on a new machine.
func (n *testNode) accept(token string) error {
	guest, err := identity.NewGuest()
	if err != nil {
		return err
	}
	return guest.Accept(n.t.Context(), fmt.Sprint(n.host, ":", testPort), token)
}

func (n *testNode) admitClient(name string) {
	n.t.Helper()
	if err := n.accept(mustCall(n, mgmt.ClientInvite, &mgmt.InviteReq{Name: name}).Token); err != nil {
		n.t.Fatal(err)
	}
}

func TestInvitationsEndWithTheirLogin(t *testing.T) {
	n := testNodes(t, 118, 2)
	a := n[0]
	a.kill()
	a.configure = func(c *Config) { c.Web.Address = a.host + ":0" }
	a.start()
	login := mustCall(a, mgmt.LoginCreate, &mgmt.LoginReq{Name: "anna"})
	invite := func(path, body string) string {
		q, _ := http.NewRequest(http.MethodPost, login.URL+path, strings.NewReader(body))
		q.Header.Set("Authorization", "Bearer "+login.Token)
		q.Header.Set("Content-Type", "application/json")
		transport := http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
		r, err := transport.RoundTrip(q)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		var invitation mgmt.Invitation
		json.NewDecoder(r.Body).Decode(&invitation)
		return invitation.Token
	}
	if err := a.accept(invite("v1/clients", `{"name":"desk"}`)); err != nil {
		t.Fatal(err)
	}
	client, peer := invite("v1/clients", `{"name":"laptop"}`), invite("v1/peers/invitations", "{}")
	mustCall(a, mgmt.LoginRevoke, &mgmt.NameReq{Name: "anna"})
	mustCall(a, mgmt.LoginCreate, &mgmt.LoginReq{Name: "anna"}) // the same name does not revive them
	wantRefusal(t, a.accept(client), "the invitation is invalid")
	wantRefusal(t, n[1].join(a.host, peer), "the invitation is invalid")
}

// A machine cannot keep its old rights by ignoring a new invitation, or by saving an earlier one.
func TestInvitationRestrictsImmediately(t *testing.T) {
	a := testNodes(t, 119, 1)[0]
	if err := a.create("v", 1, a.brick("v")); err != nil {
		t.Fatal(err)
	}
	a.admitClient("laptop")
	saved := mustCall(a, mgmt.ClientInvite, &mgmt.InviteReq{Name: "laptop"})
	invite := func(g mgmt.Grant) error {
		q := &mgmt.InviteReq{Name: "laptop"}
		q.Volume, q.Dir, q.ReadOnly = g.Volume, g.Dir, g.ReadOnly
		_, err := callAt(a, mgmt.ClientInvite, q)
		return err
	}
	dir, readOnly := mgmt.Grant{Volume: "v", Dir: "/a"}, mgmt.Grant{ReadOnly: true}
	both := mgmt.Grant{Volume: "v", Dir: "/a", ReadOnly: true}
	for _, step := range []struct {
		invited mgmt.Grant
		want    []mgmt.Grant
	}{
		{dir, []mgmt.Grant{{}, dir}},
		{readOnly, []mgmt.Grant{readOnly, both}},
		{dir, []mgmt.Grant{readOnly, both}}, // more rights have to wait until the token is used
	} {
		err := invite(step.invited)
		if got := mustCall(a, mgmt.ClientList, nil)[0].Grants; err != nil || !slices.Equal(got, step.want) {
			t.Errorf("after an invitation for %v, the machine has %v, want %v (%v)", step.invited, got, step.want, err)
		}
	}
	wantRefusal(t, invite(mgmt.Grant{Volume: "v", Dir: "/ab"}), "gofs client revoke")
	wantRefusal(t, a.accept(saved.Token), "the invitation is invalid")
}

func TestRevokeNamesNodeWithFullDisk(t *testing.T) {
	n := testNodes(t, 122, 2)
	a, full := n[0], n[1]
	full.kill()
	if err := syscall.Mount("tmpfs", full.dir, "tmpfs", 0, "size=4m"); err != nil {
		t.Skip("cannot mount a small filesystem: ", err)
	}
	defer syscall.Unmount(full.dir, syscall.MNT_DETACH)
	defer full.kill()
	full.start()
	mustProbe(t, a, full)
	if err := a.create("v", 1, a.brick("v")); err != nil {
		t.Fatal(err)
	}
	a.admitClient("laptop")
	mustCall(a, mgmt.LoginCreate, &mgmt.LoginReq{Name: "anna"})
	filler := filepath.Join(full.dir, "filler")
	os.WriteFile(filler, make([]byte, 4<<20), 0o600)
	// The log still has free pages. This entry does not fit in them, and holds up all later ones.
	a.set("v", "user.large", strings.Repeat("x", 200<<10))

	_, err := callAt(a, mgmt.ClientRevoke, &mgmt.NameReq{Name: "laptop"})
	if len(mustCall(full, mgmt.ClientList, nil)) == 0 {
		t.Fatal("the full disk did not stop the node's log")
	}
	wantRefusal(t, err, full.host)
	_, err = callAt(a, mgmt.LoginRevoke, &mgmt.NameReq{Name: "anna"})
	wantRefusal(t, err, full.host)
	if !a.finds("state-disk-full", full) || !full.finds("node-behind", full) {
		t.Error("doctor does not report both the full disk and the outdated configuration")
	}
	os.Remove(filler)
	eventually(t, func() string {
		if a.finds("node-behind", full) || len(mustCall(full, mgmt.ClientList, nil)) > 0 {
			return "the node does not catch up"
		}
		return ""
	})
}

func TestNewSecretNamesOfflineNode(t *testing.T) {
	n := testNodes(t, 141, 4)
	a, offline := n[0], n[2]
	mustProbe(t, a, n[1:]...)
	offline.kill()
	r := mustCall(a, mgmt.PeerDetach, &mgmt.DetachReq{Host: n[3].host, Force: true})
	if !strings.Contains(r.Warning, "work on "+offline.host+", which") {
		t.Errorf("detach warns %q, want it to name only %s", r.Warning, offline.host)
	}
	_, err := callAt(a, mgmt.ClusterRekey, nil)
	wantRefusal(t, err, offline.host)
}

func TestRevokeCancelsInvitationsOfUnreachableNode(t *testing.T) {
	n := testNodes(t, 193, 3)
	a, issuer := n[0], n[2]
	mustProbe(t, a, n[1:]...)
	invite := func(name string) string {
		return mustCall(issuer, mgmt.ClientInvite, &mgmt.InviteReq{Name: name}).Token
	}
	revoked, kept := invite("laptop"), invite("desk")
	issuer.kill()
	mustCall(a, mgmt.ClientRevoke, &mgmt.NameReq{Name: "laptop"})
	issuer.start()
	wantRefusal(t, issuer.accept(revoked), "the invitation is invalid")
	if err := issuer.accept(kept); err != nil {
		t.Fatal(err)
	}
	wantRefusal(t, issuer.accept(kept), "the invitation is invalid")
}
