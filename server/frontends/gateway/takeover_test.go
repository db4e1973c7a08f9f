package gateway

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A fakePool has one gateway, and one client.
type fakePool struct {
	gateway *Gateway

	mu         sync.Mutex
	list       mgmt.LockList
	writes     int
	noMajority bool
}

func (p *fakePool) TakeOver(ctx context.Context, q *mgmt.SessionID) (*mgmt.Predecessor, error) {
	r, _ := p.gateway.yield(ctx, q)
	p.mu.Lock()
	defer p.mu.Unlock()
	r.List, r.Confirmed = p.list, !p.noMajority
	return r, nil
}

func (p *fakePool) ListLocks(ctx context.Context, l *mgmt.LockList) error {
	return keepTrying(ctx, func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.noMajority {
			return syscall.ENOTCONN
		}
		p.list, p.writes = *l, p.writes+1
		return nil
	})
}

func (p *fakePool) covers(g fop.GFID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.list.AnyFile || slices.Contains(p.list.Files, g.String())
}

// A moving is a rig whose client has one session after another. All share one graph, which keeps their locks.
type moving struct {
	*rig
	pool        *fakePool
	program     string
	openTime    time.Duration
	openFails   atomic.Bool
	lookupError error
	powerFailed bool
}

type movingGraph struct {
	memGraph
	rig   *moving
	ended *bool
}

func (g movingGraph) PowerFailed() bool { return g.rig.powerFailed }
func (g movingGraph) EndTenure()        { *g.ended = true }

func (g movingGraph) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	if g.rig.lookupError != nil {
		return nil, g.rig.lookupError
	}
	return g.memGraph.Lookup(ctx, q)
}

func (g movingGraph) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if time.Sleep(g.rig.openTime); g.rig.openFails.Load() {
		return nil, syscall.EIO
	}
	r, err := g.memGraph.Open(ctx, q)
	if err == nil {
		r.File = tenuredFile{r.File, g.ended}
	}
	return r, err
}

type tenuredFile struct {
	xlator.File
	ended *bool
}

func (f tenuredFile) Close() error {
	if *f.ended {
		return nil
	}
	return f.File.Close()
}

func withPool(t *testing.T, test func(*moving)) {
	withGateway(t, func(r *rig) {
		m, connect := &moving{rig: r, program: "fuse", pool: &fakePool{gateway: r.Gateway}}, r.connect
		r.connect = func(ctx context.Context, v string, id mgmt.SessionID, opts recovery.Options) (Graph, error) {
			g, err := connect(ctx, v, id, opts)
			return movingGraph{g.(memGraph), m, new(bool)}, err
		}
		r.Direct(m.pool, &mgmt.Directions{})
		test(m)
	})
}

// session connects one of the client's graphs, and waits until the takeover is complete.
func (m *moving) session(graph, reconnects int) client {
	c := m.attach(1, "process-name", m.program, "strict-locks", "off", "process-uuid",
		fmt.Sprintf("CTX_ID:x-GRAPH_ID:%d-PID:1-HOST:h-PC_NAME:v-RECON_NO:-%d", graph, reconnects))
	time.Sleep(time.Second)
	return c
}

// afterCrash returns the session that follows one which had a lock when its gateway died.
func (m *moving) afterCrash() client {
	m.pool.list = mgmt.LockList{Incarnation: 1, Files: []string{m.file.String()}}
	return m.session(0, 1)
}

var anonymous = pack(int64(gluster.Anonymous))

func (c client) write(want syscall.Errno, fd []byte) {
	c.t.Helper()
	c.call(want, gluster.Fops, gluster.Write, c.file, fd, int64(0), 4, 0, noDict(), []byte("data"))
}

func (c client) fsync(want syscall.Errno, fd []byte) {
	c.t.Helper()
	c.call(want, gluster.Fops, gluster.Fsync, c.file, fd, 0, noDict())
}

func (c client) release(fd []byte) { c.call(0, gluster.Fops, gluster.Release, c.file, fd, noDict()) }
func (c client) use()              { c.call(0, gluster.Fops, gluster.Stat, fop.RootGFID, noDict()) }

// idle discards the invalidations that libgfapi gets.
func (c client) idle(d time.Duration) {
	c.SetReadDeadline(time.Now().Add(d))
	io.Copy(io.Discard, c)
	c.SetReadDeadline(time.Time{})
}

// rivalTries has another machine try for the first byte.
func (r *rig) rivalTries(want syscall.Errno) {
	r.t.Helper()
	c := r.mount(2)
	defer c.Close()
	c.owner = 1
	c.lock(want, c.open(0), fop.LkWrite, 0, 1)
}

func TestReopenedFileHasItsLocksOrFails(t *testing.T) {
	for name, test := range map[string]func(*moving){
		"an idle client moves twice": func(m *moving) {
			first := m.session(0, 0)
			first.lock(0, first.open(0), fop.LkWrite, 0, 1)
			m.session(1, 0)
			last := m.session(2, 0)
			time.Sleep(time.Hour)
			m.rivalTries(syscall.EAGAIN)
			fd := last.open(0)
			last.write(0, fd)
			time.Sleep(time.Hour)
			m.rivalTries(syscall.EAGAIN)
			last.release(fd)
			m.rivalTries(0)
		},
		"its old graph reconnects": func(m *moving) {
			first := m.session(0, 0)
			first.lock(0, first.open(0), fop.LkWrite, 0, 1)
			last, old := m.session(1, 0), m.session(0, 1)
			old.write(syscall.EINTR, old.open(0))
			last.write(0, last.open(0))
		},
		"the lock is lost after the move": func(m *moving) {
			first := m.session(0, 0)
			first.lock(0, first.open(0), fop.LkWrite, 0, 1)
			last := m.session(1, 0)
			fd := last.open(0)
			m.volume.lost.Store(true)
			last.write(syscall.EBADFD, fd)
		},
		"the reclaim is refused": func(m *moving) {
			first := m.session(0, 0)
			first.lock(0, first.open(0), fop.LkWrite, 0, 1)
			m.volume.lost.Store(true)
			last := m.session(1, 0)
			m.volume.lost.Store(false)
			last.write(syscall.EBADFD, last.open(0))
		},
		"the loss outlasts a move, but not the descriptor": func(m *moving) {
			c := m.afterCrash()
			c.write(syscall.EBADFD, anonymous)
			c.write(syscall.EBADFD, c.open(0))
			for range 2 {
				time.Sleep(time.Hour)
				c.use()
			}
			c.write(0, c.open(0))
			c = m.session(1, 0)
			fd := c.open(0)
			c.write(syscall.EBADFD, fd)
			c.release(fd)
			if time.Sleep(time.Hour); m.pool.covers(m.file) {
				m.t.Error("the file is still listed")
			}
		},
		"a move overtakes the reopens": func(m *moving) {
			m.afterCrash().use()
			time.Sleep(reopenTime / 2)
			c := m.session(1, 0)
			c.write(syscall.EBADFD, c.open(0))
		},
		"the list names no files": func(m *moving) {
			m.pool.list = mgmt.LockList{AnyFile: true}
			c := m.session(0, 1)
			c.write(syscall.EBADFD, c.open(0))
		},
		"the reopen is slow": func(m *moving) {
			c := m.afterCrash()
			c.use()
			m.openTime = 3 * reopenTime
			c.write(syscall.EBADFD, c.open(0))
		},
		"the client is frozen after its handshake": func(m *moving) {
			first := m.session(0, 0)
			first.lock(0, first.open(0), fop.LkWrite, 0, 1)
			c := m.session(0, 1)
			time.Sleep(time.Hour)
			m.rivalTries(0)
			c.write(syscall.EBADFD, c.open(0))
		},
		"the client is frozen before it reopens": func(m *moving) {
			c := m.afterCrash()
			c.use()
			time.Sleep(time.Hour)
			c.use()
			c.write(syscall.EBADFD, c.open(0))
		},
		"the reopen fails": func(m *moving) {
			m.limits.Handles = 1
			m.mount(1).open(0)
			c := m.afterCrash()
			c.open(syscall.ENFILE)
			c.use()
			time.Sleep(time.Hour)
			c.write(syscall.EBADFD, anonymous)
		},
		"one of two reopens fails": func(m *moving) {
			first := m.session(0, 0)
			first.open(0)
			first.lock(0, first.open(0), fop.LkWrite, 0, 1)
			c := m.session(0, 1)
			m.openFails.Store(true)
			c.open(syscall.EIO)
			m.openFails.Store(false)
			c.use()
			c.release(c.open(0))
			time.Sleep(time.Hour)
			m.rivalTries(0)
			c.write(syscall.EBADFD, anonymous)
		},
		"the lookup before a reopen fails": func(m *moving) {
			c := m.session(0, 0)
			c.lock(0, c.open(0), fop.LkWrite, 0, 1)
			c, m.lookupError = m.session(1, 0), syscall.ENOTCONN
			c.call(syscall.ENOTCONN, gluster.Fops, gluster.Lookup, c.file, fop.GFID{}, 0, 0, noDict())
			m.lookupError = nil
			c.use()
			time.Sleep(time.Minute)
			m.rivalTries(0)
			c = m.session(2, 0)
			c.write(syscall.EBADFD, c.open(0))
		},
		"a reconnect comes between a failed reopen and the next switch": func(m *moving) {
			c := m.session(0, 0)
			c.lock(0, c.open(0), fop.LkWrite, 0, 1)
			c = m.session(1, 0)
			m.openFails.Store(true)
			c.open(syscall.EIO)
			m.openFails.Store(false)
			c.use()
			time.Sleep(time.Minute)
			m.rivalTries(0)
			m.session(1, 1).use()
			time.Sleep(time.Minute)
			c = m.session(2, 0)
			c.write(syscall.EBADFD, c.open(0))
		},
		"libgfapi reopens only one of two descriptors": func(m *moving) {
			m.program = "gfapi"
			m.pool.list.Incarnation, m.pool.list.Files = 1, []string{m.file.String()}
			c := m.session(1, 0)
			c.pid = 7
			m.openFails.Store(true)
			c.open(syscall.EIO)
			m.openFails.Store(false)
			c.open(0)
			c.use()
			c.write(syscall.EBADFD, c.open(0))
		},
		"libgfapi repeats a reopen": func(m *moving) {
			m.program = "gfapi"
			c := m.afterCrash()
			c.pid = 7
			m.openFails.Store(true)
			c.open(syscall.EIO)
			m.openFails.Store(false)
			c.use()
			c.idle(time.Hour)
			c.write(syscall.EBADFD, c.open(0))
			c.write(0, c.open(0))
		},
		"a zombie has older locks than the list": func(m *moving) {
			first := m.session(0, 0)
			first.open(0)
			m.pool.list = mgmt.LockList{Incarnation: 2, Files: []string{m.file.String()}}
			last := m.session(1, 0)
			last.write(syscall.EBADFD, last.open(0))
		},
	} {
		t.Run(name, func(t *testing.T) { withPool(t, test) })
	}
}

// claim reopens the file as a switch does for a descriptor with locks.
func (c client) claim() (fd []byte) {
	fd = c.open(0)
	c.presentLockInfo(fd)
	return fd
}

func (c client) presentLockInfo(fd []byte) {
	info := pack(len(lockInfo)+1, []byte(lockInfo+"\x00\x00"), 6, len(lockInfoValue), []byte(lockInfoValue))
	c.call(0, gluster.Fops, gluster.Fsetxattr, c.file, fd, 0, len(info), 1, 1, info, noDict())
}

func TestMovesHarmNoInnocent(t *testing.T) {
	for name, test := range map[string]func(*moving){
		"a client presents lockinfo twice": func(m *moving) {
			m.session(0, 0).open(0)
			c := m.session(1, 0)
			fd := c.claim()
			c.presentLockInfo(fd)
			c.release(fd)
		},
		"a close has brought the switch about": func(m *moving) {
			c := m.session(0, 0)
			c.lock(0, c.open(0), fop.LkWrite, 0, 0)
			c = m.session(1, 0)
			c.release(c.claim())
			m.rivalTries(0)
			c.use()
			c.pid = 7
			c.open(0)
			c = m.session(2, 0)
			c.write(0, c.open(0))
		},
		"shared flocks end with their holders": func(m *moving) {
			c := m.session(0, 0)
			for c.owner = 2; c.owner <= 3; c.owner++ {
				c.lock(0, c.open(0), fop.LkRead, 0, 0)
			}
			c.open(0)
			c = m.session(1, 0)
			first, second, _ := c.claim(), c.claim(), c.open(0)
			c.release(first)
			m.rivalTries(syscall.EAGAIN)
			c.release(second)
			m.rivalTries(0)
		},
		"a client has many files": func(m *moving) {
			c := m.session(0, 0)
			for range manyFiles + 1 {
				c.open(0)
			}
			c = m.session(1, 0)
			for range manyFiles + 1 {
				c.write(0, c.open(0))
			}
		},
		"a program opens a lost file anew": func(m *moving) {
			c := m.afterCrash()
			c.use()
			c.pid = 7
			c.write(0, c.open(0))
		},
		"a mount in a container names no processes": func(m *moving) {
			m.pool.list = mgmt.LockList{AnyFile: true}
			c := m.session(0, 1)
			c.use()
			for range 5 {
				c.release(c.open(0))
				time.Sleep(reopenTime / 2)
			}
			c.write(0, c.open(0))
		},
	} {
		t.Run(name, func(t *testing.T) { withPool(t, test) })
	}
}

func TestFsyncAfterCrash(t *testing.T) {
	withPool(t, func(m *moving) {
		c := m.session(0, 1)
		c.fsync(0, c.open(0))
	})
	withPool(t, func(m *moving) {
		m.powerFailed = true
		c := m.session(0, 1)
		c.fsync(syscall.EIO, anonymous)
		fd := c.open(0)
		c.fsync(syscall.EIO, fd)
		c.fsync(0, fd)
	})
}

// The client only logs what the fsync of its switch says.
func TestLostWriteIsReportedAfterMove(t *testing.T) {
	withPool(t, func(m *moving) {
		first := m.session(0, 0)
		first.write(0, first.open(0))
		m.volume.tell(xlator.Event{Kind: xlator.Rollback})
		last := m.session(1, 0)
		last.fsync(syscall.EBADFD, last.open(0))
	})
}

// A client's own gateway has no pool, so the earlier session is not asked, and stays until the switch is over.
func TestMoveToOwnGateway(t *testing.T) {
	lockOnePart := func(c client, fd []byte) { // after which the client presents no lockinfo
		c.lock(0, fd, fop.LkRead, 0, 10)
		c.lock(0, fd, fop.LkUnlock, 0, 5)
	}
	loseWrite := func(c client, fd []byte) { c.volume.tell(xlator.Event{Kind: xlator.Rollback}) }
	for name, test := range map[string]struct {
		before     func(c client, fd []byte)
		sync, want syscall.Errno
	}{
		"a file":       {func(client, []byte) {}, 0, 0},
		"a lock":       {lockOnePart, 0, syscall.EBADFD},
		"a lost write": {loseWrite, syscall.EIO, syscall.EBADFD},
		"a lost write that the program has heard of": {func(c client, fd []byte) {
			loseWrite(c, fd)
			c.fsync(syscall.EIO, fd)
		}, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withGateway(t, func(r *rig) {
				const process = "CTX_ID:x-GRAPH_ID:%d-PID:1-HOST:h-PC_NAME:v-RECON_NO:-0"
				old := r.attach(1, "process-name", "fuse", "process-uuid", fmt.Sprintf(process, 0))
				fd := old.open(0)
				old.write(0, fd)
				test.before(old, fd)
				c := r.attach(1, "process-name", "fuse", "process-uuid", fmt.Sprintf(process, 1), plannedMove, "on")
				old.fsync(test.sync, fd)
				reopened := c.open(0)
				old.release(fd)
				r.rivalTries(0)
				c.write(test.want, reopened)
			})
		})
	}
}

func TestLossIsReportedThroughOtherDescriptors(t *testing.T) {
	withGateway(t, func(r *rig) {
		c := r.mount(1)
		fd := c.open(0)
		c.write(0, fd)
		c.release(fd)
		c.call(0, gluster.Fops, gluster.Mkdir, fop.RootGFID, 0o755, 0, 1, []byte("d\x00\x00\x00"), noDict())
		r.volume.tell(xlator.Event{Kind: xlator.Rollback})
		c.fsync(syscall.EIO, c.open(0))
		dir := c.call(0, gluster.Fops, gluster.Opendir, fop.RootGFID, noDict())[len(noDict()):][:8]
		c.call(syscall.EIO, gluster.Fops, gluster.Fsyncdir, fop.RootGFID, dir, 0, noDict())
	})
}

func TestLockIsListedFirst(t *testing.T) {
	withPool(t, func(m *moving) {
		c := m.session(0, 0)
		fd := c.open(0)
		m.pool.noMajority = true
		c.lock(syscall.ENOLCK, fd, fop.LkWrite, 0, 1)
		m.pool.mu.Lock()
		m.pool.noMajority = false
		m.pool.mu.Unlock()
		for range 100 {
			c.lock(0, fd, fop.LkWrite, 0, 1)
			if !m.pool.covers(m.file) {
				t.Fatal("a locked file is not listed")
			}
			c.lock(0, fd, fop.LkUnlock, 0, 1)
			time.Sleep(time.Second)
		}
		if time.Sleep(time.Minute); m.pool.covers(m.file) || m.pool.writes > 3 {
			t.Errorf("after %d changes the list is %+v", m.pool.writes, m.pool.list)
		}
		c.lock(0, fd, fop.LkWrite, 0, 1)
		c.Close()
		if time.Sleep(time.Minute); !m.pool.covers(m.file) || !m.pool.list.Orphan {
			t.Errorf("the list of a client that may be cut off is %+v", m.pool.list)
		}
		m.rivalTries(0)
	})
}

func TestManyLockedFilesCostFewChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := &fakePool{}
		l := &lockList{pool: pool, locked: func() ([]fop.GFID, bool) { return nil, false },
			writing: semaphore.NewWeighted(1), asking: map[fop.GFID]int{}, recent: map[fop.GFID]bool{}}
		for i := range 5000 {
			g := fop.NewGFID()
			done, err := l.cover(t.Context(), g)
			if i%1000 == 999 {
				l.trim(t.Context())
			}
			if err != nil || !pool.covers(g) {
				t.Fatalf("file %d is not listed: %v", i, err)
			}
			done()
		}
		if l.trim(t.Context()); pool.writes > maxNewFiles+2 || !pool.list.IsEmpty() {
			t.Errorf("after %d changes the list is %+v", pool.writes, pool.list)
		}
	})
}

type restoredGraph struct{ Graph }

func (restoredGraph) Timeline() uint64 { return 1 }

// A client older than GlusterFS 8 names no volume-id, so it cannot show that it has mounted after the restore.
func TestUnnamedContentsAfterRestore(t *testing.T) {
	withGateway(t, func(r *rig) {
		var down atomic.Bool
		connect := r.connect
		r.connect = func(ctx context.Context, v string, id mgmt.SessionID, opts recovery.Options) (Graph, error) {
			if down.Load() {
				return nil, syscall.ENOTCONN
			}
			g, err := connect(ctx, v, id, opts)
			return restoredGraph{g}, err
		}
		const process = "CTX_ID:x-GRAPH_ID:0-PID:1-HOST:h-PC_NAME:v-RECON_NO:-"
		r.handshake(0, 1, "process-uuid", process+"0")
		r.handshake(syscall.EAGAIN, 1, "process-uuid", process+"1")
		r.handshake(0, 1, "process-uuid", process+"2", "volume-id", contentsID(restoredGraph{memGraph{}}))

		// One that has only been refused has not heard an ID yet, and has nothing from before the restore.
		const newcomer = "CTX_ID:y-GRAPH_ID:0-PID:2-HOST:h-PC_NAME:v-RECON_NO:-"
		down.Store(true)
		r.handshake(syscall.EAGAIN, 1, "process-uuid", newcomer+"0")
		r.handshake(syscall.EAGAIN, 1, "process-uuid", newcomer+"1")
		down.Store(false)
		r.handshake(0, 1, "process-uuid", newcomer+"2")
		r.handshake(syscall.EAGAIN, 1, "process-uuid", newcomer+"3")
		r.handshake(syscall.EAGAIN, 1, "process-uuid", newcomer+"4")
	})
}

// attach opens a connection from a machine, with these keys and values in its handshake for the volume.
func (r *rig) attach(machine byte, pairs ...string) client { return r.handshake(0, machine, pairs...) }

func (r *rig) handshake(want syscall.Errno, machine byte, pairs ...string) client {
	ours, theirs := net.Pipe()
	nc := fromMachine{theirs, machine}
	visit, _ := r.strangers.Enter(nc.RemoteAddr())
	r.conns.Go(func() { r.serve(r.t.Context(), nc, visit) })
	c := client{Conn: ours, rig: r}
	settings := pack(1 + len(pairs)/2)
	for pair := range slices.Chunk(append(pairs, "remote-subvolume", "v"), 2) {
		settings = pack(settings, len(pair[0]), len(pair[1])+1, []byte(pair[0]+"\x00"+pair[1]+"\x00"))
	}
	c.call(want, gluster.Handshake, gluster.SetVolume, len(settings), settings, make([]byte, -len(settings)&3))
	return c
}
