package server_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/iostats"
	"github.com/gofs/gofs/xlators/xlator"
)

// byLabel returns a server's counts without their times.
func byLabel(l *link) (total iostats.Counts, clients map[string]iostats.Counts) {
	total, sources := l.srv.Traffic()
	total.Time, clients = 0, map[string]iostats.Counts{}
	for from, c := range sources {
		c.Time = 0
		clients[from.Label] = c
	}
	return total, clients
}

// visit connects, lets do work, and returns when the server has cleaned up.
func visit(t *testing.T, l *link, label string, do func(*peer)) {
	p := connect(t, l, xlator.Options{"label": label})
	p.wait(t, xlator.ChildUp)
	do(p)
	for p.Close(); len(l.srv.Clients()) > 0; {
		time.Sleep(time.Millisecond)
	}
}

func TestTrafficByClient(t *testing.T) {
	l, ctx := serve(t, newStub(), server.Config{}), t.Context()
	visit(t, l, "/mnt/a", func(p *peer) {
		f := openFile(t, p)
		f.Writev(ctx, &fop.WritevReq{Req: root, Data: make([]byte, 100), More: []fop.Piece{{Data: make([]byte, 20)}}})
		f.Readv(ctx, &fop.ReadvReq{Req: root, Buf: make([]byte, 7)})
	})
	visit(t, l, "/mnt/b", func(p *peer) {
		p.Lookup(ctx, lookup("missing"))
		xlator.Compound(ctx, p.Xlator, []any{lookup("file"), lookup("file"), lookup("file")})
		p.Brick().Busy(ctx, &fop.BusyReq{Req: root}) // a poll
	})
	visit(t, l, "/mnt/a", func(p *peer) { p.Lookup(ctx, lookup("file")) })

	total, got := byLabel(l)
	want := map[string]iostats.Counts{"/mnt/a": {Operations: 4, Read: 7, Written: 120}, "/mnt/b": {Operations: 4}}
	if !maps.Equal(got, want) || total != (iostats.Counts{Operations: 8, Read: 7, Written: 120}) {
		t.Errorf("in all %+v, by client %+v, want %+v", total, got, want)
	}
}

// A client that waits an hour for a lock does not make its brick look slow.
func TestWaitingForALockIsNoLatency(t *testing.T) {
	top := newStub()
	l := serve(t, top, server.Config{})
	visit(t, l, "waiter", func(p *peer) {
		go p.Inodelk(t.Context(), &fop.InodelkReq{Req: root, GFID: fop.RootGFID, Cmd: fop.LockWait})
		<-top.entered
	})
	if total, _ := l.srv.Traffic(); total.Time != 0 {
		t.Errorf("counted %+v", total)
	}
}

// A client that keeps changing its label costs bounded memory, and its work stays in the total.
func TestPastClientsAreBounded(t *testing.T) {
	const visits, kept, longest = 300, 256, 256
	top := newStub()
	l := serve(t, top, server.Config{})
	label := func(i int) string { return fmt.Sprint(i, strings.Repeat("x", 1000)) }
	for i := range visits {
		visit(t, l, label(i), func(p *peer) { p.Lookup(t.Context(), lookup("file")) })
		<-top.discon
	}
	total, clients := byLabel(l)
	_, newest := clients[label(visits - 1)[:longest]]
	if len(clients) != kept || !newest || total.Operations != visits {
		t.Errorf("%d clients, the newest among them: %v; in all %+v", len(clients), newest, total)
	}
}
