package web

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/rest"
	"github.com/gofs/gofs/server/mgmt/doctor"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/web"
)

// markup is what a hostile client calls itself.
const markup = "<img src=x onerror=alert(1)>"

// largePool makes up the facts of 100 nodes with 1,000 volumes. One node is offline, and one volume is rebalanced.
func largePool() *mgmt.Health {
	h := &mgmt.Health{Time: time.Now(), Quorum: true}
	for i := range 100 {
		name := fmt.Sprint("store-", i+1)
		h.Nodes = append(h.Nodes, mgmt.NodeHealth{Answers: i != 41, Healer: true,
			Peer:        mgmt.Peer{UUID: name, Host: name, Voter: i < 5, Leader: i == 0, Version: "1"},
			Certificate: &mgmt.WebCertificate{File: "/etc/gofs/web.pem", Ends: h.Time.AddDate(1, 0, 0)}})
		h.Devices = append(h.Devices, mgmt.Device{ID: name, NodeID: name, Host: name, Path: "/disk",
			State: mgmt.Enabled, Size: 4 << 40, Promised: 3 << 40, Free: 1 << 40, Bricks: 30})
	}
	for i := range 1000 {
		v := mgmt.VolumeHealth{Name: fmt.Sprintf("claim-%03d", i), Status: "Started", Replica: 3, Size: 100 << 30,
			SelfHeal: true, Sets: make([]mgmt.SetHealth, 1),
			Mounts: []mgmt.Mount{{Machine: "laptop", Process: markup, Address: "::1"}}}
		for k := range 3 {
			n := h.Nodes[(3*i+k)%100]
			b := mgmt.BrickHealth{Rot: &mgmt.Rot{},
				State: mgmt.BrickOnline, Heal: &mgmt.HealInfo{}, Used: uint64(i%80) << 30,
				Room: mgmt.Room{Total: 4 << 40, Free: 3 << 40}}
			if !n.Answers {
				b = mgmt.BrickHealth{State: mgmt.BrickUnknown}
			}
			b.Device = n.UUID
			b.Brick = mgmt.Brick{Host: n.Host, NodeID: n.UUID, Path: "/disk/" + v.Name}
			v.Sets[0].Bricks = append(v.Sets[0].Bricks, b)
		}
		h.Volumes = append(h.Volumes, v)
	}
	progress := mgmt.JobProgress{Files: 20500, Scanned: 61000, Total: 100000, Left: 25 * time.Minute}
	h.Jobs = []mgmt.Job{{Volume: "claim-007", Kind: "rebalance", State: mgmt.JobRuns,
		Total: mgmt.JobNode{JobProgress: progress}}}
	h.Volumes[8].Sessions = []mgmt.GeoSession{{Peer: "far::copy", Primary: true, Status: mgmt.GeoActive, Round: "1",
		Synced: h.Time, Lag: 3 * time.Second}}
	h.Plan = []mgmt.PlanItem{
		{Volume: "claim-013", Brick: "store-42:/disk/claim-013", Reason: "its server is offline",
			State: mgmt.ItemRunning, To: "store-7:/disk/claim-013",
			Copied: 5 << 30, Total: 13 << 30, Rate: 96 << 20, Left: 85 * time.Second},
		{Volume: "claim-047", Brick: "store-42:/disk/claim-047", Reason: "its server is offline",
			State: mgmt.ItemQueued, Waiting: "other bricks are being rebuilt"}}
	doctor.Examine(h)
	return h
}

// busyDay is a history with a backup ten hours ago, and an hour in which the pool was off.
func busyDay(_ context.Context, q *mgmt.HistoryReq) (*mgmt.History, error) {
	h := &mgmt.History{Until: time.Now(), Period: max(q.Span/288, time.Minute), Missing: []string{"store-42"}}
	for ago := q.Span; ago > 0; ago -= h.Period {
		work := 2 + math.Cos(ago.Hours()/4) + math.Sin(ago.Minutes())/5
		rates := &mgmt.Rates{Operations: 9000 * work, Read: 200e6 * work, Written: 90e6 * work,
			Latency: time.Duration(2e5 * work)}
		switch int(ago.Hours()) {
		case 10:
			rates.Read, rates.Latency = 1<<30, 3*time.Millisecond
		case 16:
			rates = nil
		}
		h.Samples = append(h.Samples, rates)
	}
	return h, nil
}

// serve serves the page and routes until stop is called. It returns the URL and the tokens of two logins.
func serve(t *testing.T, routes mgmt.Routes) (url, full, readOnly string, stop func()) {
	anna, guest := rest.Token{Pin: strings.Repeat("0", 32), Secret: "anna"}, rest.Token{Secret: "guest"}
	guest.Pin = anna.Pin
	state := &store.State{Web: store.Web{Logins: []store.Login{{Name: "anna", Hash: anna.Hash()},
		{Name: "guest", Hash: guest.Hash(), ReadOnly: true}}}}
	mgmt.PoolHistory.Handle(routes, busyDay)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		web.Serve(ctx, l, web.Config{Routes: routes, State: func() *store.State { return state },
			Hurried: func(ctx context.Context) context.Context { return ctx },
			Audit:   func(mgmt.AuditEntry) {}, Log: slog.New(slog.DiscardHandler)})
	})
	return "https://" + l.Addr().String(), anna.Text(), guest.Text(), stop
}

func TestLargePool(t *testing.T) {
	t.Parallel()
	b := newBrowser(t)
	routes := mgmt.Routes{}
	mgmt.PoolHealth.Handle(routes, func(context.Context, *mgmt.HealthReq) (*mgmt.Health, error) {
		return largePool(), nil
	})
	mgmt.ClientList.Handle(routes, func(context.Context, *mgmt.None) ([]mgmt.InvitedClient, error) { return nil, nil })
	mgmt.ClientInvitations.Handle(routes, func(context.Context, *mgmt.None) ([]mgmt.OpenInvitation, error) {
		return nil, nil
	})
	mgmt.PoolActivity.Handle(routes, func(ctx context.Context, _ *mgmt.ActivityReq) (*mgmt.Activity, error) {
		rows := []mgmt.ActivityRow{{Subject: mgmt.Subject{Volume: "claim-013", File: "/" + markup,
			Client: mgmt.Source{Name: "laptop", Label: "/mnt/" + markup}}}}
		return &mgmt.Activity{Clients: rows, Files: rows}, sleep.For(ctx, time.Second)
	})
	url, token, _, stop := serve(t, routes)

	b.devtools("Emulation.setEmulatedMedia",
		object{"features": []object{{"name": "prefers-color-scheme", "value": "dark"}}}, nil)
	b.open(url)
	b.logIn(token)
	b.sees("99 / 100", "970 / 1000", "Node store-42 is not responding; it has 30 bricks", "about 25 min")
	b.sees("Repair of claim-013 its server is offline running 5 GiB of 13 GiB 96 MiB/s about 85 s")
	b.counts(".tile", 100)
	b.sees("Peak 1 GiB/s", "Peak 3.00 ms", "The history of store-42 is missing")
	b.counts("polyline.latency", 2) // before and after the gap
	b.picture("100-nodes", 1200, 1560)
	t.Log("milliseconds to draw the overview anew:", b.value(`(begin => (dispatchEvent(new Event("hashchange")),
		document.body.offsetHeight, Math.round(performance.now() - begin)))(performance.now())`))

	b.click("[value=hour]")
	b.counts("polyline.latency", 1)
	b.click("nav [href='#activity']")
	b.sees("Busy clients", "laptop /mnt/"+markup, "Busy files", "/"+markup)

	b.click("nav [href='#']")
	b.resize(375, 700)
	b.click(".tile.critical")
	b.sees("store-42 offline", "/disk enabled")
	b.click("nav [href='#nodes']")
	b.counts("tbody tr", 100)
	b.click("nav [href='#volumes']")
	b.sees("Show all 1000")
	b.fill("[type=search]", "claim-99")
	b.counts("tbody tr", 10)
	b.click("nav [href='#clients']")
	b.sees("laptop " + markup)

	stop()
	b.sees("Unknown", "This node is not responding")
}
