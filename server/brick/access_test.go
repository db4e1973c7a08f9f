package brick

import (
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// auth.allow and auth.reject hold for connected clients, too. These are disconnected, and come back when they are
// admitted.
func TestAccessOfConnected(t *testing.T) {
	cfg := newConfig(t, nil)
	v := &volgen.Volume{Name: "v", Level: feature.Oldest, ID: volumeID, Replica: 1, Options: map[string]string{},
		Bricks: []volgen.Brick{{ID: "v-client-0", Host: "192.0.2.1", Path: cfg.Path}}}
	text := func() string { return volgen.BrickGraph(v, 0).String() }
	d := &daemon{text: text(), conns: map[*mgmt.Conn]bool{}}
	cfg.VolfilePath, cfg.VolfileID, cfg.Daemon = "", "v.b", cfg.Socket+"d"
	d.serve(t, cfg.Daemon)
	run(t, cfg)
	_, news := come(t, await(t, cfg, func(s *mgmt.BrickStatus) bool { return s.Serving }).Port, xlator.Options{})
	wantEvent(t, news, true)
	for _, o := range []struct{ key, value string }{{"auth.reject", "127.*"}, {"auth.allow", "10.*"},
		{"auth.reject", "no-such-host.invalid"}} {
		v.Options[o.key] = o.value
		d.change(text(), cfg.VolfileID)
		wantEvent(t, news, false)
		delete(v.Options, o.key)
		d.change(text(), cfg.VolfileID)
		for up := false; !up; { // it is told of each refusal
			select {
			case up = <-news:
			case <-t.Context().Done():
				t.Fatalf("the client does not come back after %s was reset", o.key)
			}
		}
	}
}

// A stranger cannot keep out of the audit log by claiming to be a brick.
func TestFalsePeerIsAudited(t *testing.T) {
	cfg := newConfig(t, nil)
	v := &volgen.Volume{Name: "v", Level: feature.Oldest, ID: volumeID, Replica: 1,
		Options: map[string]string{"auth.allow": "10.*"},
		Bricks:  []volgen.Brick{{ID: "v-client-0", Host: "192.0.2.1", Path: cfg.Path}}}
	d := &daemon{text: volgen.BrickGraph(v, 0).String(), conns: map[*mgmt.Conn]bool{},
		visits: make(chan *mgmt.Visit, 1)}
	cfg.VolfilePath, cfg.VolfileID, cfg.Daemon = "", "v.b", cfg.Socket+"d"
	d.serve(t, cfg.Daemon)
	run(t, cfg)
	come(t, await(t, cfg, func(s *mgmt.BrickStatus) bool { return s.Serving }).Port, xlator.Options{"peer": "on"})
	select {
	case visit := <-d.visits:
		if visit.Refused == "" {
			t.Errorf("the daemon is told %+v", visit)
		}
	case <-time.After(20 * time.Second):
		t.Error("the daemon is told nothing")
	}
}

// Only the latest worker of geo-replication may write to a secondary.
func TestTokensFenceWorkers(t *testing.T) {
	cfg := newConfig(t, map[string]string{"features.read-only": "on"})
	run(t, cfg)
	port := await(t, cfg, func(s *mgmt.BrickStatus) bool { return s.Serving }).Port
	chmod := &fop.SetattrReq{Req: fop.Req{Caller: &fop.Caller{}}, GFID: fop.RootGFID, Valid: fop.SetMode, Mode: 0o700}
	connect := func(token string, want syscall.Errno) chan bool {
		x, news := come(t, port, xlator.Options{"mount": "m" + token, "epoch": token})
		wantEvent(t, news, want != syscall.ENOTCONN)
		if _, err := x.Setattr(t.Context(), chmod); fop.Errno(err) != want {
			t.Errorf("token %s: %v, want %v", token, err, want)
		}
		return news
	}
	connect("0", syscall.EROFS)
	earlier := connect("1", 0)
	connect("3", 0)
	wantEvent(t, earlier, false)
	connect("2", syscall.ENOTCONN)
}
