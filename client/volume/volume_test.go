package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/gofs/gofs/protocol/identity"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// serveVolfile runs a daemon that has only the volume v, and returns its port. It needs no root. Each handshake
// is late by delay.
func serveVolfile(t *testing.T, text string, delay time.Duration) int {
	return serveVolfiles(t, func() string { return text }, delay)
}

// serveVolfiles is serveVolfile for a volfile that changes.
func serveVolfiles(t *testing.T, text func() string, delay time.Duration) int {
	key, err := identity.Issue("node", []byte("secret"))
	must(t, err)
	me, err := key.Self()
	must(t, err)
	routes := mgmt.Routes{}
	var newest atomic.Pointer[mgmt.Conn]
	var last atomic.Value
	mgmt.Volfile.Handle(routes, func(_ context.Context, q *mgmt.VolfileReq) (*mgmt.VolfileReply, error) {
		if q.Name != "v" {
			return nil, &mgmt.Error{Code: mgmt.CodeNoVolume, Message: "no such volume"}
		}
		next := text()
		if last.Swap(next) != next { // another change may follow
			newest.Load().Notify("v")
		}
		return &mgmt.VolfileReply{Text: next}, nil
	})
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	l := listen(t)
	serving.Go(func() {
		for raw, err := l.Accept(); err == nil; raw, err = l.Accept() {
			serving.Go(func() {
				defer raw.Close()
				mgmt.ReadKind(raw)
				time.Sleep(delay)
				if nc, _, err := me.Answer(t.Context(), raw); err == nil {
					mgmt.ReadKind(nc)
					mgmt.Serve(t.Context(), nc, routes, mgmt.Anyone, newest.Store)
				}
			})
		}
	})
	return l.Addr().(*net.TCPAddr).Port
}

// awaitNoGoroutines fails unless all goroutines end, except those from before. The servers' goroutines count too, and
// they need time to notice that a connection has closed.
func awaitNoGoroutines(t *testing.T, before goleak.Option) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; {
		if err := goleak.Find(before); err == nil {
			return
		} else if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

func TestSlowHandshake(t *testing.T) {
	_, text := crashingSet(t, 0)
	v, err := Connect(t.Context(), Config{Servers: []string{"127.0.0.1"}, Volume: "v", RunDir: t.TempDir(),
		ServerPort: serveVolfile(t, text, 3500*time.Millisecond), Credential: t.TempDir() + "/key"})
	must(t, err)
	must(t, v.Close())
}

// The volume gets other bricks while a client is waiting for the old ones.
func TestConnectFollowsNewBricks(t *testing.T) {
	gone, old := crashingSet(t, 0)
	for _, b := range gone {
		b.stop()
	}
	_, next := crashingSet(t, 0)
	var asked atomic.Bool
	port := serveVolfiles(t, func() string { return map[bool]string{false: old, true: next}[asked.Swap(true)] }, 0)
	v, err := Connect(t.Context(), Config{Servers: []string{"127.0.0.1"}, Volume: "v", RunDir: t.TempDir(),
		ServerPort: port, Credential: t.TempDir() + "/key", Patience: 20 * time.Second})
	must(t, err)
	must(t, v.Close())
}

// The volume changes twice in a row, and the bricks do not admit the graph in between.
func TestNewerVolfileEndsTheWait(t *testing.T) {
	gone, between := crashingSet(t, 0)
	for _, b := range gone {
		b.stop()
	}
	_, first := crashingSet(t, 0)
	texts := []string{first, between,
		first + "\nvolume v\ntype debug/io-stats\noption log-level ERROR\nsubvolumes v-replicate-0\nend-volume\n"}
	var asked atomic.Int64
	port := serveVolfiles(t, func() string { return texts[min(asked.Add(1)-1, 2)] }, 0)
	var log bytes.Buffer
	settings := make(chan Settings, len(texts))
	v, err := Connect(t.Context(), Config{Servers: []string{"127.0.0.1"}, Volume: "v", RunDir: t.TempDir(),
		ServerPort: port, Credential: t.TempDir() + "/key", Log: slog.New(slog.NewTextHandler(&log, nil)),
		FrontEnd: FrontEnd{OnSettings: func(s Settings) { settings <- s }}})
	must(t, err)
	for (<-settings).LogLevel != "ERROR" {
	}
	if must(t, v.Close()); strings.Contains(log.String(), "cannot be used") {
		t.Errorf("the client has waited for an outdated graph:\n%s", &log)
	}
}

func TestConnectLeavesNoGoroutines(t *testing.T) {
	bricks, text := crashingSet(t, 0)
	below := "v-replicate-0"
	for _, typ := range []string{"cluster/distribute", "performance/write-behind", "performance/md-cache"} {
		text += fmt.Sprintf("\nvolume %s\ntype %s\nsubvolumes %s\nend-volume", path.Base(typ), typ, below)
		below = path.Base(typ)
	}
	text += "\nvolume v\ntype debug/io-stats\noption log-level WARNING\nsubvolumes md-cache\nend-volume\n"
	good := Config{Servers: []string{"127.0.0.1"}, ServerPort: serveVolfile(t, text, 0), Volume: "v",
		Patience: time.Minute, Credential: t.TempDir() + "/key", RunDir: t.TempDir()}
	before := goleak.IgnoreCurrent()

	v, err := Connect(t.Context(), good)
	must(t, err)
	r, err := v.Create(t.Context(), &fop.CreateReq{Req: asRoot, Parent: v.Root(), Name: "f", GFID: fop.NewGFID(),
		Mode: 0o644, Flags: syscall.O_WRONLY})
	must(t, err)
	write(t, r.File, "x")
	if s := v.Settings(); s != (Settings{LogLevel: "WARNING"}) {
		t.Errorf("settings %+v", s)
	}
	must(t, errors.Join(r.File.Close(), v.Close()))
	awaitNoGoroutines(t, before)

	for want, spoil := range map[string]func(*Config){
		"need a server":     func(c *Config) { *c = Config{} },
		"is not responding": func(c *Config) { c.ServerPort, c.Patience = 1, 0 },
		"no such volume":    func(c *Config) { c.Volume = "w" },
		"debug/unknown":     func(c *Config) { c.Volfile = strings.Replace(text, "io-stats", "unknown", 1) },
		"/d does not exist": func(c *Config) { c.Subdir = "/d" },
	} {
		cfg := good
		spoil(&cfg)
		if _, err := Connect(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
		awaitNoGoroutines(t, before)
	}

	for _, b := range bricks {
		b.stop()
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	good.FrontEnd.OnSettings = func(Settings) { cancel() }
	if _, err := Connect(ctx, good); !errors.Is(err, context.Canceled) {
		t.Fatalf("cancelled while waiting for the bricks: %v", err)
	}
	awaitNoGoroutines(t, before)
}

func TestStaggeredWaitsForSlowerServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Bool
		got, err := staggered(t.Context(), []string{"slow", "b"}, func(ctx context.Context, s string) (string, error) {
			if s == "slow" {
				<-ctx.Done()
				time.Sleep(time.Millisecond)
				ended.Store(true)
			}
			return s, ctx.Err()
		})
		if got != "b" || err != nil || !ended.Load() {
			t.Errorf("%q, %v; the other request has ended: %v", got, err, ended.Load())
		}
	})
}
