package web

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/tests/demo"
)

const escapeKey = "\uE00C"

// A request outlives its dialog. Its outcome is shown, and leaves alone the dialog that is open by then.
func TestSlowRequests(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	h, routes, outcome := largePool(), mgmt.Routes{}, make(chan error)
	h.Volumes, h.Findings, h.Plan = h.Volumes[:1], h.Findings[:0], nil
	mgmt.PoolHealth.Handle(routes, func(context.Context, *mgmt.HealthReq) (*mgmt.Health, error) { return h, nil })
	mgmt.DeviceDrain.Handle(routes, mgmt.Done(func(ctx context.Context, _ *mgmt.NameReq) error {
		select {
		case err := <-outcome:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}))
	url, token, _, stop := serve(t, routes)
	b.open(url + "/#nodes/store-1")
	b.logIn(token)
	drain := func() {
		b.click("[data-action=drainDevice]")
		b.click("#ask .primary")
	}

	drain()
	b.sees("This takes a while")
	b.picture("slow", 1200, 600)
	b.click("#ask [name=cancel]")
	b.sees("Drain store-1:/disk In progress")
	outcome <- mgmt.Errorf(mgmt.NoQuorum)
	b.sees("Drain store-1:/disk " + mgmt.NoQuorum)

	drain()
	b.act("#ask [name=cancel]", "value", object{"text": escapeKey})
	b.counts(".request", 2)
	b.picture("late-refusal", 1200, 600)
	b.picture("late-refusal-phone", 375, 760)
	b.click("[data-action=drainDevice]")
	outcome <- mgmt.Errorf("no device has room")
	b.counts(".request.critical", 2)
	b.counts("#ask[open] .error:empty", 1)
	b.click("#ask .primary")
	b.click("#ask [name=cancel]")
	b.click("[data-action=drainDevice]")
	outcome <- nil
	b.counts(".request", 2)
	b.counts("#ask[open] .primary:enabled", 1)

	b.click("#ask .primary")
	outcome <- mgmt.Errorf("a prompt refusal")
	b.counts("#ask[open] .error:not(:empty)", 1)
	b.click("#ask [name=cancel]")
	b.sees("no device has room")
	b.click(".request button")
	b.click(".request button")
	b.counts(".request", 0)

	stop()
	drain()
	b.sees("the change may or may not have been made")
}

func TestLostMajority(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p := demo.Start(t, gofs, 68)
	p.Run(t, "volume", "create", "photos", "size", "100M")
	b.open("https://" + p.Hosts[0] + ":24010/#volumes/photos")
	b.logIn(p.Token)
	p.KillDaemon(t, 2)
	p.KillDaemon(t, 3)
	refused := func(dialog string) {
		t.Helper()
		b.click(dialog + " .primary")
		b.sees(mgmt.NoQuorum)
		b.counts(dialog+"[open]", 1)
		b.picture("no-majority-"+dialog[1:], 1200, 700)
		b.click(dialog + " [name=cancel]")
	}
	b.click("[data-action=grow]")
	refused("#grow")
	b.click("a[href^='#nodes/']")
	b.click("[data-action=drainDevice]")
	refused("#ask")
	b.click("[data-action=replaceBrick]")
	b.fill("#replace [name=path]", p.Dir+"/b1/new")
	refused("#replace")
	b.click("nav [href='#events']")
	b.sees("This node has no majority", "device drain "+p.Hosts[0]+":"+p.Dir+"/b1/device")

	demo.Eventually(t, func() error { _, err := os.Stat(p.Dir + "/n1/work/no-majority"); return err })
	p.KillDaemon(t, 1)
	p.Restart()
	b.sees("reaches a majority of the pool again")
	b.picture("majority-events", 1200, 800)
}

// What would need force or an answer on the command line, or would go unnoticed, does not happen at the first click.
func TestAsksFirst(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	p := demo.Start(t, gofs, 69)
	p.Run(t, "volume", "create", "photos", "size", "100M")
	b.open("https://" + p.Hosts[0] + ":24010/#volumes")
	b.logIn(p.Token)
	b.click("[data-action=create]")
	b.fill("#create [name=volume]", "photos")
	b.fill("#create [name=size]", "0.09765625")
	b.click("#create .primary")
	b.sees("Volume photos exists")
	b.picture("volume-exists", 1200, 700)
	b.click("#create [name=cancel]")

	b.click("a[href='#volumes/demo']")
	b.tab("options")
	set := func(key, value, warning string) {
		t.Helper()
		b.click("[data-action=option][value=demo]")
		b.fill("#option [name=key]", key)
		b.fill("#option [name=setting]", value)
		b.click("#option .primary")
		b.sees(warning)
		b.click("#option .primary")
		b.counts("#option[open] [name=anyway]:invalid", 1)
		if log := p.Run(t, "audit", "list"); strings.Contains(log, key) {
			t.Fatalf("%s is set without consent:\n%s", key, log)
		}
	}
	set("features.retention-mode", "Enterprise", "Nothing undoes that")
	b.click("#option [name=cancel]")
	set("bitrot", "OFF", "All checksums will be discarded")
	b.picture("checksums", 1200, 700)
	b.click("#option [name=anyway]")
	b.click("#option .primary")
	b.sees("features.bitrot OFF")

	b.tab("trash")
	b.sees("Deleted files are not kept")
	b.click("[data-action=keepDeleted]")
	b.sees("Deleted files are kept")
	b.value(`document.querySelector("[data-action=keepDeleted]").dispatchEvent(
		new MouseEvent("click", {bubbles: true, cancelable: true, detail: 2}))`)
	b.click("nav [href='#events']")
	b.sees("features.trash=on")
	if log := p.Run(t, "audit", "list"); strings.Contains(log, "features.trash=off") {
		t.Errorf("the second half of a double click has undone the first:\n%s", log)
	}
}
