// Package relay tests large writes with a set of bricks and the real protocol, on a simulated network in virtual time.
package relay

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	clientvolume "github.com/gofs/gofs/client/volume"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/server/brick/stack"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/graph"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

const mib = 1 << 20

var program = fop.Req{Caller: &fop.Caller{}}

// A setup describes a volume of three bricks and its network.
type setup struct {
	arbiter        bool
	dispersed      bool          // 2+1
	sharded        bool          // with whole
	whole          bool          // the client has write-behind, and all below it
	oldest         bool          // the volume is at feature.Oldest
	roundTrip      time.Duration // between the client and any brick
	mode           string        // network.relay-writes; "": the default
	client, server float64       // what their links send, in bytes per second; default 200 and 1000 Mbit/s
	onServer       bool          // the client runs on the machine of the first brick
	// firewall, if not nil, is what a brick gets that tries to connect to another.
	firewall func(context.Context) error
	// tamper, if not nil, is given each payload that the second brick has fetched.
	tamper func([]byte)
}

type volume struct {
	*testing.T
	client *machine
	bricks []*brick
	set    xlator.Xlator
}

type brick struct {
	*machine
	id    string
	disk  *faults.Faults
	srv   *server.Server
	peers *client.Peers
}

func (b *brick) delayWrites(d time.Duration) {
	b.disk.SetRule(func(op fop.Fop, _ any) faults.Action {
		if op == fop.OpWritev {
			return faults.Action{Delay: d}
		}
		return faults.Action{}
	})
}

// run calls test with a new volume.
func run(t *testing.T, s setup, test func(*volume)) {
	// protocol/client has channels in a sync.Pool, which must not get from one bubble into the next.
	runtime.GC()
	runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		def := &volgen.Volume{Name: "v", Level: feature.Newest, ID: fop.NewGFID().String(), Replica: 3,
			Options: map[string]string{}}
		if s.arbiter {
			def.Arbiter = 1
		}
		if s.dispersed {
			def.Redundancy = 1
		}
		if s.sharded {
			def.Options["features.shard"], def.Options["features.shard-block-size"] = "on", "8MB"
		}
		if s.oldest {
			def.Level = feature.Oldest
		}
		if s.mode != "" {
			def.Options["network.relay-writes"] = s.mode
		}
		v := &volume{T: t, client: newMachine(100, cmp.Or(s.client, 200*mbit))}
		v.client.lag = s.roundTrip / 2
		for i := range 3 {
			b := &brick{machine: newMachine(1+i, cmp.Or(s.server, 1000*mbit)), id: fmt.Sprint("v-client-", i)}
			v.bricks = append(v.bricks, b)
			path := t.TempDir() // for the log of a fragment
			v.check(os.Mkdir(path+"/.glusterfs", 0o700))
			def.Bricks = append(def.Bricks, volgen.Brick{ID: b.id, Host: b.id, Path: path})
		}
		if s.onServer {
			v.client = v.bricks[0].machine
		}
		for i := range v.bricks {
			v.startBrick(def, i, s)
		}
		v.connect(def, s.whole)
		test(v)
	})
}

func (v *volume) check(err error) {
	v.Helper()
	if err != nil {
		v.Fatal(err)
	}
}

func (v *volume) brick(id string) *brick {
	return v.bricks[slices.IndexFunc(v.bricks, func(b *brick) bool { return b.id == id })]
}

// dialer connects from a machine to the brick whose brick-id is given as the host.
func (v *volume) dialer(from *machine, firewall func(context.Context) error) client.Dialer {
	return func(ctx context.Context, id, _ string) (net.Conn, error) {
		if firewall != nil {
			return nil, firewall(ctx)
		}
		return from.dial(v.brick(id).machine)
	}
}

func (v *volume) startBrick(def *volgen.Volume, i int, s setup) {
	b, log := v.bricks[i], slog.New(slog.DiscardHandler)
	volfile := volgen.BrickGraph(def, i)
	layers, err := stack.Open(volfile.String(), stack.Config{Substitutes: map[string]xlator.New{
		"features/snapshot": stack.Omit, "features/index": stack.Omit,
		"storage/posix": func(env xlator.Env, _ xlator.Options, _ []xlator.Xlator) (xlator.Xlator, error) {
			disk, err := mem.New(env, nil, nil)
			v.check(err)
			disk, err = faults.New(env, nil, []xlator.Xlator{disk})
			b.disk, _ = disk.(*faults.Faults)
			return disk, err
		}}})
	v.check(err)
	peers := &client.Peers{}
	b.peers = peers
	others, _ := volfile.Top().Get("relay-peers")
	peers.Set(client.PeerConfig{Bricks: strings.Split(others, ","), Level: def.Level, Log: log,
		Dial: v.dialer(b.machine, s.firewall)})
	cfg := server.Config{Volume: def.Name, Brick: def.Bricks[i].Path, Peers: peers}
	if i == 1 && s.tamper != nil {
		cfg.Peers = tampering{peers, s.tamper}
	}
	top := layers.Finish(stack.Restart{})
	b.srv = server.New(top, cfg)
	var serving sync.WaitGroup
	serving.Go(func() { b.srv.Serve(context.Background(), b.machine) })
	v.Cleanup(func() {
		b.kill()
		b.srv.Close()
		serving.Wait()
		peers.Close()
		top.Close()
	})
}

// tampering changes a payload before the brick verifies it or passes any of it on.
type tampering struct {
	server.Peers
	change func([]byte)
}

func (t tampering) Fetch(ctx context.Context, from string, token wire.Token, buf []byte, arrived func(int)) error {
	err := t.Peers.Fetch(ctx, from, token, buf, func(int) {})
	if err == nil {
		t.change(buf)
		arrived(len(buf))
	}
	return err
}

// connect builds a client's graph up to the set, or up to write-behind.
func (v *volume) connect(def *volgen.Volume, whole bool) {
	g, top := volgen.ClientGraph(def), len(v.bricks)
	for whole && g.Nodes[top].Type != "performance/write-behind" {
		top++
	}
	g.Nodes = g.Nodes[:top+1]
	var err error
	v.set, err = graph.Build(g.String(), clientvolume.Translators(client.NewDialer(v.dialer(v.client, nil))),
		slog.New(slog.DiscardHandler))
	v.check(err)
	v.Cleanup(func() { v.set.Close() })
	time.Sleep(time.Second)
}

type file struct {
	xlator.File
	gfid fop.GFID
}

func (v *volume) create(flags uint32) file {
	v.Helper()
	gfid := fop.NewGFID()
	r, err := v.set.Create(v.Context(), &fop.CreateReq{Req: program, Parent: fop.RootGFID, Name: gfid.String(),
		GFID: gfid, Mode: 0o644, Flags: syscall.O_RDWR | flags})
	v.check(err)
	v.Cleanup(func() { r.File.Close() })
	return file{r.File, gfid}
}

func (v *volume) write(f file, data []byte) {
	v.Helper()
	if r, err := f.Writev(v.Context(), &fop.WritevReq{Req: program, Data: data}); err != nil || r.N != len(data) {
		v.Errorf("write: %+v, %v", r, err)
	}
}

// stream overwrites some files at once, each with one write of 1 MiB at a time, and returns how long that took.
func (v *volume) stream(files, mibs int) time.Duration {
	var all []file
	for range files { // first, or they would queue behind the writes
		all = append(all, v.create(0))
	}
	began, data := time.Now(), random(mib)
	var writers sync.WaitGroup
	for _, f := range all {
		writers.Go(func() {
			for range mibs / files {
				v.write(f, data)
			}
		})
	}
	writers.Wait()
	return time.Since(began)
}

// expectCopy checks that brick i has want in the file, and that no brick blames it.
func (v *volume) expectCopy(i int, f file, want []byte) {
	v.Helper()
	r, err := v.bricks[i].disk.Open(v.Context(), &fop.OpenReq{Req: program, GFID: f.gfid})
	v.check(err)
	defer r.File.Close()
	buf := make([]byte, len(want)+1)
	got, err := r.File.Readv(v.Context(), &fop.ReadvReq{Req: program, Buf: buf})
	v.check(err)
	if !bytes.Equal(buf[:got.N], want) {
		v.Errorf("brick %d has %d bytes that are not the %d written", i, got.N, len(want))
	}
	if by := v.blaming(i, f); by != nil {
		v.Errorf("brick %d is blamed by %v", i, by)
	}
}

// blaming returns the bricks that blame brick i for the file.
func (v *volume) blaming(i int, f file) (by []int) {
	for k, b := range v.bricks {
		r, err := b.disk.Lookup(v.Context(), &fop.LookupReq{Req: program, GFID: f.gfid,
			Want: []string{"trusted.afr." + v.bricks[i].id}})
		v.check(err)
		if len(r.Xattrs) > 0 && slices.Max(r.Xattrs[0].Value) > 0 {
			by = append(by, k)
		}
	}
	return by
}

func random(size int) []byte {
	data := make([]byte, size)
	rand.Read(data)
	return data
}

func TestLargeWriteLeavesClientOnce(t *testing.T) {
	const mibs = 64
	for name, c := range map[string]struct {
		setup
		files int
		share float64 // of the client's link, at least
	}{
		"two copies and an arbiter": {setup{arbiter: true}, 1, 0.95},
		"three copies":              {setup{}, 1, 0.95},
		"four files at once":        {setup{}, 4, 0.95},
		// A trial of the other route takes a round of writes, which is much longer than 0.1 s here.
		"eight files on a slow link": {setup{client: 50 * mbit}, 8, 0.95},
		// The last of them waits in the client for longer than timeouts.Relay.
		"a long queue": {setup{client: 20 * mbit}, 16, 0.95},
		// Each hop adds a piece to the 16 of a write.
		"links that are equal": {setup{server: 200 * mbit}, 1, 0.85},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, c.setup, func(v *volume) {
				took := v.stream(c.files, mibs)
				sent, share := float64(v.client.out.sent.Load())/(mibs*mib), mibs*mib/took.Seconds()/v.client.out.rate
				v.Logf("the client sent the data %.2f times, and used %.0f %% of its link", sent, 100*share)
				if sent > 1.15 || share < c.share {
					v.Errorf("want little more than once, and %.0f %%", 100*c.share)
				}
				if got := v.bricks[2].received.Load(); c.arbiter && got > wire.PieceSize {
					v.Errorf("the arbiter received %d bytes", got)
				}
			})
		})
	}
}

func TestEverySizeArrivesOnce(t *testing.T) {
	run(t, setup{mode: "always"}, func(v *volume) {
		f := v.create(syscall.O_APPEND)
		var all []byte
		var want uint64
		for _, c := range []struct {
			size    int
			relayed bool
		}{{2*wire.PieceSize - 1, false}, {2 * wire.PieceSize, true}, {2*wire.PieceSize + 1, true},
			{wire.MaxPayload, true}, {wire.MaxPayload + 1, false}} {
			data := random(c.size)
			v.write(f, data)
			if all = append(all, data...); c.relayed {
				want += uint64(c.size)
			}
		}
		for i, counts := range []server.RelayCounts{{Sent: want}, {Received: want, Sent: want}, {Received: want}} {
			v.expectCopy(i, f, all)
			if got := v.bricks[i].srv.Relayed(); got != counts {
				v.Errorf("brick %d counts %+v, want %+v", i, got, counts)
			}
		}
	})
}

// Where relaying does not help, finding that out costs the time of a few writes, as trials become rare.
func TestNotSlowerThanSendingDirectly(t *testing.T) {
	for name, s := range map[string]setup{
		"servers with very narrow links":     {server: 10 * mbit},
		"servers with slightly narrow links": {server: 60 * mbit},
		"a firewall that rejects":            {firewall: func(context.Context) error { return syscall.ECONNREFUSED }},
		"a firewall that drops": {firewall: func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			const mibs = 64
			direct := 3 * mibs * mib * time.Second / (200 * mbit)
			run(t, s, func(v *volume) {
				first, later := v.stream(1, mibs), v.stream(1, mibs)
				v.Logf("%v at first, then %v; directly it takes %v", first, later, direct)
				if first > direct+5*direct/mibs || later > direct+direct/mibs {
					v.Error("want at most five writes longer at first, and then one")
				}
			})
		})
	}
}

// Relaying loses two trials while the servers' links are narrow, so the next is up to 16 writes away.
func TestRouteFollowsTheNetwork(t *testing.T) {
	run(t, setup{}, func(v *volume) {
		for _, c := range []struct {
			servers, times float64
			after          int // writes
		}{{1000, 1, 0}, {10, 3, 8}, {1000, 1, 16}} {
			for _, b := range v.bricks {
				b.out.mu.Lock()
				b.out.rate = c.servers * mbit
				b.out.mu.Unlock()
			}
			v.stream(1, c.after)
			before := v.client.out.sent.Load()
			v.stream(1, 4)
			if sent := float64(v.client.out.sent.Load()-before) / (4 * mib); sent < c.times || sent > c.times+0.1 {
				v.Errorf("with %v Mbit/s between servers, the client sends data %.2f times", c.servers, sent)
			}
		}
	})
}

// The client's own brick gets the data directly, and its server's link carries it once.
func TestClientOnServer(t *testing.T) {
	run(t, setup{onServer: true}, func(v *volume) {
		f, data := v.create(0), random(mib)
		v.write(f, data)
		for i, want := range []server.RelayCounts{{}, {Sent: mib}, {Received: mib}} {
			v.expectCopy(i, f, data)
			if got := v.bricks[i].srv.Relayed(); got != want {
				v.Errorf("brick %d counts %+v, want %+v", i, got, want)
			}
		}
	})
}

func TestNeverRelays(t *testing.T) {
	run(t, setup{mode: "never"}, func(v *volume) {
		if v.stream(1, 1); v.client.out.sent.Load() < 3*mib {
			v.Errorf("the client sent only %d bytes", v.client.out.sent.Load())
		}
	})
}

// A brick that fails in the middle of a payload costs only itself: the others append the data once, and are not blamed.
func TestRelayingBrickFails(t *testing.T) {
	for name, s := range map[string]setup{"three copies": {}, "arbiter": {arbiter: true}, "always": {mode: "always"}} {
		for victim := range 3 {
			if s.arbiter && victim == 2 {
				continue
			}
			t.Run(fmt.Sprint(name, ", brick ", victim, " dies"), func(t *testing.T) {
				run(t, s, func(v *volume) { v.failDuringWrite(victim, false, time.Second, s.arbiter) })
			})
			t.Run(fmt.Sprint(name, ", brick ", victim, " freezes"), func(t *testing.T) {
				run(t, s, func(v *volume) { v.failDuringWrite(victim, true, timeouts.Ping+time.Second, s.arbiter) })
			})
		}
	}
}

func (v *volume) failDuringWrite(victim int, freezes bool, limit time.Duration, arbiter bool) {
	f, data := v.create(syscall.O_APPEND), random(3*mib)
	v.write(f, data[:mib])
	b, began := v.bricks[victim], time.Now()
	before := b.received.Load()
	time.AfterFunc(20*time.Millisecond, func() {
		got := b.received.Load() - before
		if got < wire.PieceSize || got >= mib || v.bricks[0].srv.Relayed().Sent <= mib {
			v.Errorf("the brick has %d bytes, so it is not in the middle of a relayed write", got)
		}
		if b.frozen.Store(freezes); !freezes {
			b.kill()
		}
	})
	v.write(f, data[mib:2*mib])
	v.write(f, data[2*mib:])
	if took := time.Since(began); took > limit {
		v.Errorf("the writes took %v of virtual time", took)
	}
	for i := range v.bricks {
		switch {
		case i == victim:
			if by := v.blaming(i, f); len(by) != 2 {
				v.Errorf("the failed brick is blamed by %v", by)
			}
		case i == 2 && arbiter:
			v.expectCopy(i, f, nil)
		default:
			v.expectCopy(i, f, data)
		}
	}
}

// The other bricks' answers must be awaited. If the first one's were not, it would be blamed for a write that it has.
func TestCancellationBlamesNoBrick(t *testing.T) {
	run(t, setup{}, func(v *volume) {
		f, data := v.create(0), random(mib)
		for _, b := range v.bricks {
			b.delayWrites(time.Second)
		}
		ctx, cancel := context.WithTimeout(v.Context(), time.Second/2)
		defer cancel()
		_, err := f.Writev(ctx, &fop.WritevReq{Req: program, Data: data})
		v.check(err)
		for i := range v.bricks {
			v.expectCopy(i, f, data)
		}
	})
}

// A fetch that was given up no longer counts against its client's limits, so it must leave nothing on the other brick.
func TestAbandonedFetchesEnd(t *testing.T) {
	run(t, setup{}, func(v *volume) {
		before, buf := runtime.NumGoroutine(), make([]byte, wire.MaxPayload)
		for i := range byte(8) {
			ctx, cancel := context.WithTimeout(v.Context(), 10*time.Millisecond)
			v.bricks[1].peers.Fetch(ctx, v.bricks[0].id, wire.Token{i}, buf, func(int) {})
			cancel()
		}
		time.Sleep(100 * time.Millisecond)
		if left := runtime.NumGoroutine() - before; left >= wire.Pieces(len(buf)) {
			v.Errorf("%d goroutines are left", left)
		}
	})
}

// The second brick gets wrong bytes, and passes them on to the third.
func TestWrongRelayedBytesAreNotWritten(t *testing.T) {
	data := random(2 * mib)
	for name, tamper := range map[string]func([]byte){
		"one bit":          func(p []byte) { p[len(p)-1] ^= 1 },
		"an earlier write": func(p []byte) { copy(p, data) },
		"pieces in another order": func(p []byte) {
			copy(p, slices.Concat(wire.Piece(p, 1), wire.Piece(p, 0)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, setup{mode: "always", tamper: tamper}, func(v *volume) {
				f := v.create(syscall.O_APPEND)
				v.write(f, data[:mib])
				v.write(f, data[mib:])
				for i := range v.bricks {
					v.expectCopy(i, f, data)
				}
				if got := v.bricks[1].srv.Relayed(); got.Corrupt == 0 {
					v.Errorf("the second brick counts %+v", got)
				}
			})
		})
	}
}
