package mgmt

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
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
