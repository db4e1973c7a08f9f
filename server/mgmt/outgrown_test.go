package mgmt

import (
	"fmt"
	"testing"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
)

// Only a machine that may write to a volume can start a mover for it.
func TestMoveOutgrownRefusals(t *testing.T) {
	a := testNodes(t, 173, 1)[0]
	addr := fmt.Sprint(a.host, ":", testPort)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(a.create("v", 1, a.brick("v")))
	must(a.create("other", 1, a.brick("other")))
	// connect connects a new machine, which is invited to volume v unless it has no name.
	connect := func(name string, readOnly bool) *mgmt.Client {
		guest, err := identity.NewGuest()
		must(err)
		if name != "" {
			q := &mgmt.InviteReq{Name: name}
			q.Volume, q.ReadOnly = "v", readOnly
			must(guest.Accept(t.Context(), addr, mustCall(a, mgmt.ClientInvite, q).Token))
		}
		self, err := guest.Self()
		must(err)
		nc, _, err := self.Begin(t.Context(), a.dial()) // over TCP, since the local socket counts as a server
		must(err)
		c, err := mgmt.NewClient(nc)
		must(err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	move := func(c *mgmt.Client, volume string) error {
		_, err := mgmt.MoveOutgrown.Call(t.Context(), c, &mgmt.OutgrownReq{Volume: volume})
		return err
	}
	const notAdmitted, readOnly = "does not admit this machine", "may only read"
	writer := connect("writer", false)
	must(move(writer, "v"))
	wantRefusal(t, move(writer, "other"), notAdmitted)
	wantRefusal(t, move(writer, "missing"), notAdmitted)
	wantRefusal(t, move(connect("", false), "v"), notAdmitted)
	wantRefusal(t, move(connect("reader", true), "v"), readOnly)
	must(a.set("v", "features.read-only", "enable"))
	wantRefusal(t, move(writer, "v"), readOnly)
	_, err := callAt(a, mgmt.MoveOutgrown, &mgmt.OutgrownReq{Volume: "missing"})
	wantRefusal(t, err, notAdmitted)
}
