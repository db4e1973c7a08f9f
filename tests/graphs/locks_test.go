package graphs

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr"
	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/protocol/client"
	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/client/mdcache"
	"github.com/gofs/gofs/xlators/client/writebehind"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/graph"
	"github.com/gofs/gofs/xlators/iostats"
	"github.com/gofs/gofs/xlators/xlator"
)

// way is one client's way to one brick.
type way struct {
	port   int
	events chan xlator.EventKind

	mu   sync.Mutex
	conn net.Conn // guarded by mu
	cut  bool     // guarded by mu
}

func (w *way) dial(context.Context, string, string) (net.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cut {
		return nil, syscall.ECONNREFUSED
	}
	c, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(w.port)))
	w.conn = c
	return c, err
}

// set cuts the way, or opens it, and returns when the client knows.
func (w *way) set(cut bool) {
	w.mu.Lock()
	if w.cut = cut; cut {
		w.conn.Close()
	}
	w.mu.Unlock()
	want := xlator.ChildUp
	if cut {
		want = xlator.ChildDown
	}
	for <-w.events != want {
	}
}

// A locker is an open file of a replica 3 volume, and the way of its client to each brick.
type locker struct {
	xlator.File
	ways   []*way
	bricks []xlator.Xlator // the client's translator at the end of each way
	top    xlator.Xlator
	gfid   fop.GFID
}

func (l *locker) lock(typ fop.LkType) error {
	_, err := l.Lk(context.Background(), &fop.LkReq{Req: fop.Req{Caller: &fop.Caller{}}, Cmd: fop.LkSet, Type: typ,
		Owner: 1, End: 1 << 62})
	return err
}

// lockers returns one file, opened by two clients.
func lockers(t *testing.T) (a, b *locker) {
	t.Helper()
	v := volgen.Volume{Name: "v", Level: feature.Oldest, ID: fop.NewGFID().String(), Replica: 3,
		Options: map[string]string{}}
	root := newDisk(t)
	for i := range 3 {
		v.Bricks = append(v.Bricks, volgen.Brick{ID: fmt.Sprintf("v-client-%d", i), Host: "127.0.0.1",
			Path: filepath.Join(root, fmt.Sprint("b", i))})
	}
	ports := map[string]int{}
	for i := range v.Bricks {
		ports[v.Bricks[i].Path] = startBrick(t, &v, i)
	}
	g := fop.NewGFID()
	open := func(flags uint32) *locker {
		l := &locker{}
		types := map[string]xlator.New{"cluster/replicate": afr.New, "cluster/distribute": dht.New,
			"debug/io-stats": iostats.New, "performance/md-cache": mdcache.New,
			"performance/write-behind": writebehind.New,
			"protocol/client": func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator,
				error) {
				w := &way{port: ports[opts["remote-subvolume"]], events: make(chan xlator.EventKind, 100)}
				l.ways, opts["mount"] = append(l.ways, w), fmt.Sprintf("%p", l)
				x, err := client.NewDialer(w.dial)(env, opts, subvols)
				if err == nil {
					x.Watch(func(e xlator.Event) { w.events <- e.Kind })
					l.bricks = append(l.bricks, x)
				}
				return x, err
			}}
		top, err := graph.Build(volgen.ClientGraph(&v).String(), types, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { top.Close() })
		awaitRoot(t, top)
		l.top, l.gfid = top, g
		req := fop.Req{Caller: &fop.Caller{}}
		if flags&syscall.O_CREAT != 0 {
			r, err := top.Create(t.Context(), &fop.CreateReq{Req: req, Parent: fop.RootGFID, Name: "f", GFID: g,
				Mode: 0o644, Flags: syscall.O_RDWR})
			if err != nil {
				t.Fatal(err)
			}
			l.File = r.File
		} else {
			r, err := top.Open(t.Context(), &fop.OpenReq{Req: req, GFID: g, Flags: flags})
			if err != nil {
				t.Fatal(err)
			}
			l.File = r.File
		}
		t.Cleanup(func() { l.Close() })
		return l
	}
	return open(syscall.O_CREAT | syscall.O_RDWR), open(syscall.O_RDWR)
}

// TestUnlockWithoutABrick: a program gives up a lock while a brick is offline. When the brick is back, others
// can have the lock, although the file is still open.
func TestUnlockWithoutABrick(t *testing.T) {
	a, b := lockers(t)
	if err := a.lock(fop.LkWrite); err != nil {
		t.Fatal(err)
	}
	a.ways[0].set(true)
	if err := a.lock(fop.LkUnlock); err != nil {
		t.Errorf("unlock with one brick away: %v", err)
	}
	a.ways[0].set(false)
	if err := b.lock(fop.LkWrite); err != nil {
		t.Errorf("lock of a file that nobody has locked: %v", err)
	}
}

// TestLostLock: a client is cut off from all bricks, and another one takes its lock meanwhile. The program
// that had it is told.
func TestLostLock(t *testing.T) {
	a, b := lockers(t)
	write := func(l *locker) error {
		_, err := l.Writev(t.Context(), &fop.WritevReq{Req: fop.Req{Caller: &fop.Caller{}}, Data: []byte("x")})
		return err
	}
	for _, taken := range []bool{false, true} {
		if err := a.lock(fop.LkWrite); err != nil {
			t.Fatal(err)
		}
		for _, w := range a.ways {
			w.set(true)
		}
		for err := syscall.EAGAIN; taken && err != 0; { // until the bricks have noticed
			err = fop.Errno(b.lock(fop.LkWrite))
		}
		for _, w := range a.ways {
			w.set(false)
		}
		if err := write(a); taken != (fop.Errno(err) == syscall.EBADFD) || !taken && err != nil {
			t.Errorf("write after a reconnect, lock taken by another: %v: %v", taken, err)
		}
	}
	if err := write(b); err != nil {
		t.Errorf("write by who has the lock: %v", err)
	}
}

// The other client has released the lock again by the time that the first one is back. What the first one has read
// under the lock is out of date all the same.
func TestLockWasTakenMeanwhile(t *testing.T) {
	a, b := lockers(t)
	must(t, a.lock(fop.LkWrite))
	for _, w := range a.ways {
		w.set(true)
	}
	must(t, b.lk(fop.LkWait, fop.LkWrite, 0, 0))
	must(t, b.lock(fop.LkUnlock))
	for _, w := range a.ways {
		w.set(false)
	}
	_, read := a.Readv(t.Context(), &fop.ReadvReq{Req: fop.Req{Caller: &fop.Caller{}}, Buf: make([]byte, 1)})
	for _, c := range []struct {
		call string
		err  error
	}{{"read", read}, {"write", a.write()}, {"lock", a.lock(fop.LkRead)}, {"unlock", a.lock(fop.LkUnlock)}} {
		if fop.Errno(c.err) != syscall.EBADFD {
			t.Errorf("%s: %v, want EBADFD", c.call, c.err)
		}
	}
	must(t, a.lock(fop.LkWrite)) // the program may begin again
	must(t, a.write())
}

// A client reaches a quorum of bricks, but only one of them holds its lock. Another client has the other two.
func TestOfflineHolderDoesNotCount(t *testing.T) {
	a, b := lockers(t)
	settle()
	a.ways[0].set(true)
	must(t, a.lock(fop.LkWrite)) // on 1 and 2
	a.ways[2].set(true)
	b.ways[1].set(true)
	must(t, b.lk(fop.LkWait, fop.LkWrite, 0, 0)) // on 0 and 2
	a.ways[0].set(false)
	if err := a.write(); err == nil {
		t.Error("both have the lock, and write")
	}
}

// Each brick in turn is offline, and forgets the lock because another client tries to take it.
func TestLockOutlastsRollingOutages(t *testing.T) {
	a, b := lockers(t)
	settle()
	must(t, a.lock(fop.LkWrite))
	for i, w := range a.ways {
		r, err := b.bricks[i].Open(t.Context(), &fop.OpenReq{Req: fop.Req{Caller: &fop.Caller{}}, GFID: a.gfid,
			Flags: syscall.O_RDWR})
		must(t, err)
		rival := &locker{File: r.File}
		defer rival.Close()
		w.set(true)
		must(t, rival.lk(fop.LkWait, fop.LkWrite, 0, 0))
		must(t, rival.lock(fop.LkUnlock))
		w.set(false)
		must(t, gofsd.Eventually(time.Minute, func() error {
			held, err := b.bricks[i].Brick().ProgramLocks(t.Context(), &fop.ProgramLocksReq{
				Req: fop.Req{Caller: &fop.Caller{}}, GFID: a.gfid})
			if err == nil && len(held.Locks) == 0 {
				return fmt.Errorf("brick %d is not given the lock again", i)
			}
			return err
		}))
		must(t, a.lk(fop.LkGet, fop.LkWrite, 0, 0)) // this waits until the client has noted the new holder
	}
	must(t, a.write())
}
