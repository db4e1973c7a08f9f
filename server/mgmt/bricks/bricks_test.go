package bricks

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"runtime/pprof"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// strays are Processes that note which bricks are stopped as strays.
type strays struct {
	Processes
	stopped []string
}

func (*strays) Want([]brickproc.Spec)                {}
func (*strays) StopUnknown(string, []brickproc.Spec) {}
func (*strays) KeepJobs([]string)                    {}
func (s *strays) StopStray(spec brickproc.Spec)      { s.stopped = append(s.stopped, spec.Path) }

// newBricks returns the Bricks of a pool of one node, whose started volume v has the brick /b. Run is not called.
func newBricks(t *testing.T, procs Processes) *Bricks {
	log := slog.New(slog.DiscardHandler)
	p, err := pool.Open(t.Context(), pool.Config{Dir: t.TempDir(), Routes: mgmt.Routes{}, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	commit(t, p, &store.Command{RaiseLevel: feature.Oldest})
	commit(t, p, &store.Command{SetNode: &store.Node{UUID: p.Self()}})
	commit(t, p, &store.Command{CreateVolume: &store.Volume{Name: "v", ID: "id", Replica: 1, Status: store.Started,
		Bricks: []store.Brick{{Node: p.Self(), Host: "h", Path: "/b", ID: "v-client-0"}}}})
	return New(p, procs, nil, mgmt.Routes{}, log)
}

func commit(t *testing.T, p *pool.Pool, c *store.Command) {
	if _, err := p.Commit(t.Context(), c); err != nil {
		t.Error(err)
	}
}

// instant are Processes in which exactly the wanted bricks serve.
type instant struct {
	Processes
	wanted []brickproc.Spec
}

func (p *instant) Want(specs []brickproc.Spec) { p.wanted = specs }
func (*instant) Retry(string)                  {}

func (p *instant) State(_ context.Context, path string) brickproc.State {
	return brickproc.State{Online: slices.ContainsFunc(p.wanted, func(s brickproc.Spec) bool { return s.Path == path })}
}

func (p *instant) Started(ctx context.Context, path string) error {
	if !p.State(ctx, path).Online {
		return errors.New("it is not wanted")
	}
	return nil
}

// A command can see a new brick in the configuration before Run does. It must not report that the brick has failed.
func TestAwaitServingAheadOfRun(t *testing.T) {
	b := newBricks(t, &instant{})
	if err := b.AwaitServing(t.Context(), b.pool.State().Volumes["v"]); err != nil {
		t.Error(err)
	}
}

// A volume is stopped just when a daemon starts. The brick that the daemon before has left is stopped, too.
func TestStrayOfVolumeStoppedAtStart(t *testing.T) {
	procs := &strays{}
	b := newBricks(t, procs)
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // Run ends after its first round
	var wg sync.WaitGroup
	b.driving.Lock()
	wg.Go(func() { b.Run(ctx, func([]string) {}) })
	awaitCall(t, "Drive")
	commit(t, b.pool, &store.Command{StopVolume: &store.VolumeChange{Name: "v"}})
	b.driving.Unlock()
	if wg.Wait(); !slices.Equal(procs.stopped, []string{gateway.Path, child.NFSPath, child.S3Path, "/b"}) {
		t.Errorf("the strays that were stopped: %v", procs.stopped)
	}
}

// awaitCall waits until a goroutine is within a method of Bricks.
func awaitCall(t *testing.T, method string) {
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
		var stacks bytes.Buffer
		pprof.Lookup("goroutine").WriteTo(&stacks, 1)
		if bytes.Contains(stacks.Bytes(), []byte("(*Bricks)."+method)) {
			return
		}
	}
	t.Errorf("%s is not called", method)
}
