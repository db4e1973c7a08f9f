package mgmt

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
)

// audit is the audit log as the node shows it: events with what they are about, and the nodes that are missing.
func (n *testNode) audit() string {
	n.t.Helper()
	var lines []string
	if err := n.do(func(ctx context.Context, c *mgmt.Client) error {
		r, err := mgmt.AuditList.Call(ctx, c, nil)
		if err != nil {
			return err
		}
		for _, e := range r.Entries {
			line := fmt.Sprintf("%s: %s from %s: %s", e.Node, e.Event, strings.TrimSuffix(e.From, " (root)"), e.About)
			if e.Refused != "" {
				line += "refused"
			}
			lines = append(lines, line)
		}
		lines = append(lines, "missing: "+strings.Join(r.Missing, " "))
		return nil
	}); err != nil {
		n.t.Fatal(err)
	}
	return strings.Join(lines, "\n")
}

// TestAudit: each node shows what all nodes were asked, and names the machine that has used an invitation.
func TestAudit(t *testing.T) {
	n := testNodes(t, 65, 2)
	a, b := n[0], n[1]
	if _, err := a.probe(b.host); err != nil {
		t.Fatal(err)
	}
	var laptop *mgmt.Invitation
	if err := b.do(func(ctx context.Context, c *mgmt.Client) (err error) {
		laptop, err = mgmt.ClientInvite.Call(ctx, c, &mgmt.InviteReq{Name: "laptop"})
		return err
	}); err != nil {
		t.Fatal(err)
	}
	at := b.dial().RemoteAddr().String()
	for range 2 { // it holds once
		guest, _ := identity.NewGuest()
		guest.Accept(t.Context(), at, laptop.Token)
	}
	if c, err := mgmt.Dial(t.Context(), at); err != nil {
		t.Error(err)
	} else {
		mgmt.VolumeStop.Do(t.Context(), c, &mgmt.VolumeReq{Name: "words of a stranger"})
		c.Close()
	}
	audited := a.audit()
	if audited != b.audit() {
		t.Errorf("two nodes show\n%s\nand\n%s", audited, b.audit())
	}
	for _, want := range []string{a.host + ": peer probe from root: " + b.host + "\n", b.host + ": join from ",
		b.host + ": client invite from root: laptop\n", ": client admit from 127.0.0.1: laptop\n",
		": client admit from 127.0.0.1: refused\n", b.host + ": volume stop from 127.0.0.1: refused\n"} {
		if !strings.Contains(audited, want) {
			t.Errorf("no %q in\n%s", want, audited)
		}
	}
	if _, secret, _ := mgmt.SplitToken(laptop.Token); strings.Contains(audited, secret) {
		t.Error("the audit log has the secret of an invitation")
	}
	b.kill()
	if audited := a.audit(); !strings.HasSuffix(audited, "missing: "+b.host) {
		t.Errorf("without the other node there is\n%s", audited)
	}
}
