package volume

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/server"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/graph"
	"github.com/gofs/gofs/xlators/xlator"
)

// A crashingBrick is in memory. It keeps its port while it is offline, and its data when it claims to have crashed.
type crashingBrick struct {
	path     string
	top      xlator.Xlator
	listener net.Listener
	server   atomic.Pointer[server.Server] // nil while it is offline
}

func newCrashingBrick(t *testing.T, path string) *crashingBrick {
	b := &crashingBrick{path: path, top: newBrick(t), listener: listen(t)}
	b.start(0)
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for conn, err := b.listener.Accept(); err == nil; conn, err = b.listener.Accept() {
			if s := b.server.Load(); s == nil || s.Serve(context.Background(), &oneConn{b.listener, conn}) != nil {
				conn.Close()
			}
		}
	})
	t.Cleanup(func() { b.listener.Close(); accepting.Wait(); b.stop() })
	return b
}

// oneConn is a listener with a single connection.
type oneConn struct {
	net.Listener
	conn net.Conn
}

func (l *oneConn) Accept() (conn net.Conn, err error) {
	if conn, l.conn = l.conn, nil; conn == nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (*oneConn) Close() error { return nil }

func (b *crashingBrick) start(crash uint64) {
	b.server.Store(server.New(b.top, server.Config{Volume: "v", Brick: b.path, Crash: crash}))
}

func (b *crashingBrick) stop() {
	if s := b.server.Swap(nil); s != nil {
		s.Close()
	}
}

// crashingSet returns three bricks, and the volfile of their set, whose leases do not expire.
func crashingSet(t *testing.T, arbiters int) (bricks []*crashingBrick, text string) {
	for i := range 3 {
		bricks = append(bricks, newCrashingBrick(t, fmt.Sprint("/", i)))
		text += fmt.Sprintf(`volume v-client-%d
			type protocol/client
			option volume v
			option remote-host 127.0.0.1
			option remote-port %d
			option remote-subvolume /%[1]d
			option ping-timeout 600
			option feature-level %[3]v
		end-volume
		`, i, bricks[i].listener.Addr().(*net.TCPAddr).Port, feature.Oldest)
	}
	return bricks, text + fmt.Sprintf(`volume v-replicate-0
		type cluster/replicate
		option arbiter-count %d
		option post-op-delay-secs 600
		subvolumes v-client-0 v-client-1 v-client-2
	end-volume`, arbiters)
}

// Brick 0 misses a write, and the graph is replaced while brick 1 is offline. That matters if brick 2 is an arbiter.
func TestPowerLossIsReportedAfterGraphSwitch(t *testing.T) {
	for _, c := range []struct {
		arbiters int
		crash    uint64
		syncFS   syscall.Errno
		rollback bool
	}{{1, 7, syscall.ENOTCONN, true}, {1, 0, syscall.ENOTCONN, false}, {0, 7, 0, false}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			bricks, text := crashingSet(t, c.arbiters)
			v := newVolume(Config{})
			build := func() xlator.Xlator {
				top, err := graph.Build(text, v.types(newConnections()), quiet())
				must(t, err)
				awaitUp(t, top)
				return top
			}
			bricks[0].stop()
			s := newGraphSwitch(build(), quiet())
			defer s.Close()
			var rollback atomic.Bool
			s.Watch(func(e xlator.Event) { rollback.CompareAndSwap(false, e.Kind == xlator.Rollback) })
			f, _ := create(t, s, "f")
			write(t, f, "x")
			f.Close()

			bricks[1].stop()
			bricks[0].start(0)
			old := s.cur.Load()
			s.install(build())
			<-old.gone
			if err := xlator.SyncFS(t.Context(), s, asRoot); fop.Errno(err) != c.syncFS {
				t.Errorf("syncfs: %v, want %v", err, c.syncFS)
			}
			bricks[1].start(c.crash)
			for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
				_, err := s.Release(t.Context(), &fop.ReleaseReq{Req: asRoot, Sync: true, EveryBrick: true})
				if err == nil {
					break
				} else if time.Now().After(deadline) {
					t.Fatalf("syncfs with all bricks: %v", err)
				}
			}
			if rollback.Load() != c.rollback {
				t.Errorf("a rollback is reported: %v, want %v", rollback.Load(), c.rollback)
			}
		})
	}
}

// Brick 0 misses a write, and the volume's bricks change while brick 1 is offline. If brick 2 is an arbiter, the write
// may be gone for good, and no brick will tell of a crash.
func TestLossIsReportedWhenBricksChange(t *testing.T) {
	for arbiters := range 2 {
		bricks, text := crashingSet(t, arbiters)
		bricks[0].stop()
		v, s, rollback := writeUnsynced(t, text)
		defer s.Close()

		bricks[1].stop()
		bricks[0].start(0)
		for v.first.isUp("127.0.0.1:/1") {
			time.Sleep(time.Millisecond)
		}
		next := strings.ReplaceAll(text, "option volume v", "option volume v\noption graph 1")
		must(t, v.replace(t.Context(), s, next))
		if rollback.Load() != (arbiters == 1) {
			t.Errorf("with %d arbiters, a rollback is reported: %v", arbiters, rollback.Load())
		}
	}
}

// Brick 0 misses a write, and the volume's bricks change just after brick 1 is back. The new graph does not know that
// only that one has the write, so the old one has to sync it. If brick 1 goes offline first, the write may be gone.
func TestOldGraphSyncsWhenBricksChange(t *testing.T) {
	for _, stops := range []bool{false, true} {
		bricks, text := crashingSet(t, 1)
		bricks[0].stop()
		v, s, rollback := writeUnsynced(t, text)
		defer s.Close()

		turn := func(i int, on bool) {
			if on {
				bricks[i].start(0)
			} else {
				bricks[i].stop()
			}
			for v.first.isUp(fmt.Sprint("127.0.0.1:/", i)) != on {
				time.Sleep(time.Millisecond)
			}
		}
		turn(1, false)
		turn(0, true)
		s.Release(t.Context(), &fop.ReleaseReq{Req: asRoot, Sync: true}) // it notes who has the write, and fails
		turn(1, true)
		old := s.use()
		next := strings.ReplaceAll(text, "option volume v", "option volume v\noption graph 1")
		must(t, v.replace(t.Context(), s, next))
		if stops {
			for turn(1, false); v.conns.isUp("127.0.0.1:/1"); {
				time.Sleep(time.Millisecond)
			}
		}
		old.drop()
		if <-old.gone; rollback.Load() != stops {
			t.Errorf("brick 1 stops: %v; a rollback is reported: %v", stops, rollback.Load())
		}
	}
}

// writeUnsynced connects to the volume of a volfile, and writes a file without syncing it. rollback is set when a loss
// is reported. The caller closes s.
func writeUnsynced(t *testing.T, text string) (v *Volume, s *graphSwitch, rollback *atomic.Bool) {
	t.Helper()
	v, rollback = newVolume(Config{}), new(atomic.Bool)
	top, err := graph.Build(text, v.types(v.first), quiet())
	must(t, err)
	awaitUp(t, top)
	s = newGraphSwitch(top, quiet())
	s.Watch(func(e xlator.Event) { rollback.CompareAndSwap(false, e.Kind == xlator.Rollback) })
	f, _ := create(t, s, "f")
	write(t, f, "x")
	f.Close()
	return v, s, rollback
}

// awaitUp waits until a graph has a quorum.
func awaitUp(t *testing.T, top xlator.Xlator) {
	t.Helper()
	waiting, end := context.WithTimeout(t.Context(), time.Minute)
	defer end()
	top.Watch(func(e xlator.Event) {
		if e.Kind == xlator.ChildUp {
			end()
		}
	})
	if <-waiting.Done(); waiting.Err() == context.DeadlineExceeded {
		t.Fatal("the graph has no quorum")
	}
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln
}
