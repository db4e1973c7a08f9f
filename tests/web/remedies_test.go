package web

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
)

// record has a method send each of its requests to calls, and succeed.
func record[Q, R any](routes mgmt.Routes, m mgmt.Method[Q, R], calls chan<- string) {
	m.Handle(routes, func(_ context.Context, q *Q) (none R, err error) {
		text, err := json.Marshal(q)
		calls <- m.Name + " " + strings.ReplaceAll(string(text), `"`, "")
		return none, err
	})
}

// Each kind of action has a button, which makes the right call. One that could lose data asks first.
func TestRemedyButtons(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	const brick, reset = "store-1:/disk/claim-000", "volume replace-brick {name:claim-000,what:"
	tests := []struct {
		kind            mgmt.ActionKind
		subject, dialog string
		calls           []string // how each begins; none if the dialog needs input
	}{
		{mgmt.ActionStartBricks, "", "ask", []string{"volume start {name:claim-000,force:true}"}},
		{mgmt.ActionHeal, "", "", []string{"volume heal {name:claim-000,what:index"}},
		{mgmt.ActionEnableHealing, "k", "", []string{"volume set {name:claim-000,options:[{key:k,value:on}]"}},
		{mgmt.ActionEnableChecksums, "", "", []string{"volume bitrot {name:claim-000,what:enable"}},
		{mgmt.ActionRecountQuotas, "", "", []string{"volume quota {name:claim-000,op:recount"}},
		{mgmt.ActionResumeJob, "7", "", []string{mgmt.JobControl.Name + " {name:claim-000,job:7,what:resume}"}},
		{mgmt.ActionStartSession, "h::c", "", []string{"volume geo-replication {name:claim-000,peer:h::c,what:start"}},
		{mgmt.ActionEndMaintenance, "s", "", []string{"peer maintenance {name:s,what:off}"}},
		{mgmt.ActionReplaceBrick, brick, "replace", nil},
		{mgmt.ActionResetBrick, brick, "ask",
			[]string{reset + "start,brick:" + brick, reset + "commit,brick:" + brick + ",new:" + brick}},
		{mgmt.ActionDrainDevice, "d", "ask", []string{"device drain {name:d}"}},
		{mgmt.ActionRemoveDevice, "d", "ask", []string{"device remove {device:d}"}},
		{mgmt.ActionGrowVolume, "", "grow", nil},
		{mgmt.ActionSetQuota, "", "limit", nil},
		{mgmt.ActionResetOption, "k", "ask", []string{"volume reset {name:claim-000,key:k"}},
		{mgmt.ActionDeleteSnapshot, "s", "ask", []string{"snapshot delete {name:s}"}},
		{mgmt.ActionTestWebhook, "w", "", []string{"webhook test {name:w}"}}, // last, because it leaves a notice open
	}
	h := largePool()
	h.Nodes, h.Volumes, h.Devices[0].ID = h.Nodes[:3], h.Volumes[:1], "d"
	h.Findings = []mgmt.Finding{{Severity: mgmt.Warning}}
	for _, test := range tests {
		r := mgmt.Remedy{}.With(test.kind, "claim-000", test.subject)
		h.Findings[0].Remedies = append(h.Findings[0].Remedies, r)
	}
	routes, calls := mgmt.Routes{}, make(chan string, 100)
	mgmt.PoolHealth.Handle(routes, func(context.Context, *mgmt.HealthReq) (*mgmt.Health, error) { return h, nil })
	record(routes, mgmt.VolumeStart, calls)
	record(routes, mgmt.VolumeHeal, calls)
	record(routes, mgmt.VolumeSet, calls)
	record(routes, mgmt.VolumeReset, calls)
	record(routes, mgmt.VolumeBitrot, calls)
	record(routes, mgmt.VolumeQuota, calls)
	record(routes, mgmt.VolumeReplaceBrick, calls)
	record(routes, mgmt.JobControl, calls)
	record(routes, mgmt.GeoControl, calls)
	record(routes, mgmt.PeerMaintenance, calls)
	record(routes, mgmt.WebhookTest, calls)
	record(routes, mgmt.DeviceDrain, calls)
	record(routes, mgmt.DeviceRemove, calls)
	record(routes, mgmt.SnapshotDelete, calls)
	url, full, readOnly, _ := serve(t, routes)

	b.open(url)
	b.logIn(readOnly)
	b.counts(".remedy", len(tests))
	b.counts("main button:not([data-action=copy], [data-action=range])", 0)
	b.click(".tile")
	b.sees("/disk enabled")
	b.counts("main button:not([data-action=copy], [data-action=range])", 0)
	b.click("nav [href='#']")
	b.click("[data-action=logout]")
	b.logIn(full)
	for i, test := range tests {
		b.click(fmt.Sprintf(".remedy:nth-of-type(%d) .tool", i+1))
		if test.dialog != "" {
			b.counts("#"+test.dialog+"[open]", 1)
			if len(calls) > 0 {
				t.Fatalf("%s does not wait for an answer: %s", test.kind, <-calls)
			}
			if test.calls == nil {
				b.click("dialog[open] [name=cancel]")
			} else {
				b.click("dialog[open] .primary")
			}
		}
		for _, want := range test.calls {
			select {
			case got := <-calls:
				if !strings.HasPrefix(got, want) {
					t.Errorf("%s calls %s, want %s", test.kind, got, want)
				}
			case <-time.After(time.Minute):
				t.Fatalf("%s does not call %s", test.kind, want)
			}
		}
	}
}

func TestFloatingAddresses(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	h, routes, calls := largePool(), mgmt.Routes{}, make(chan string, 2)
	h.Volumes = h.Volumes[:1]
	h.Addresses = []mgmt.Address{{Address: netip.MustParsePrefix("fd00::100/64"), State: mgmt.AddressServed,
		Node: "store-1", Unfit: map[string]string{"store-2": "it is in maintenance"}}}
	mgmt.PoolHealth.Handle(routes, func(context.Context, *mgmt.HealthReq) (*mgmt.Health, error) { return h, nil })
	record(routes, mgmt.AddressAdd, calls)
	record(routes, mgmt.AddressRemove, calls)
	url, token, _, _ := serve(t, routes)
	b.open(url + "/#nodes")
	b.logIn(token)
	b.sees("fd00::100/64", "store-2: it is in maintenance")
	b.click("[data-action=addAddress]")
	b.fill("#address [name=address]", "10.0.0.100/24")
	b.click("#address .primary")
	b.counts("dialog[open]", 0)
	b.click("[data-action=removeAddress]")
	b.click("#ask .primary")
	b.counts("dialog[open]", 0)
	if got := fmt.Sprint(<-calls, "; ", <-calls); got != "address add {address:10.0.0.100/24}; "+
		"address remove {name:fd00::100}" {
		t.Errorf("the calls were %s", got)
	}
}
