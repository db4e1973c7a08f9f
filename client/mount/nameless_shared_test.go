package mount

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Two mounts have one removed file open, and its brick leaves.

// connection is one mount's way to a brick. It names the mount in each request, as protocol/server does.
type connection struct {
	xlator.Pass
	mount    uint64
	dead     atomic.Bool
	mu       sync.Mutex
	files    []xlator.File // guarded by mu
	truncate func() error  // is called before one that gives the file its size: a copy has its data then
}

func connect(brick xlator.Xlator, mount uint64) *connection {
	return &connection{Pass: xlator.Pass{Child: brick}, mount: mount}
}

func signed[Q, R any, P interface {
	*Q
	Header() *fop.Req
}](ctx context.Context, c *connection, do func(xlator.Xlator, context.Context, P) (*R, error), q P) (*R, error) {
	if c.dead.Load() {
		return nil, syscall.ENOTCONN
	}
	own := *q
	P(&own).Header().Caller = &fop.Caller{Client: c.mount, Mount: c.mount}
	return do(c.Child, ctx, &own)
}

func (c *connection) Close() error { return nil }

// closedOnce is a file that both the brick and a mount that has died may close.
type closedOnce struct {
	xlator.File
	close func() error
}

func (f *closedOnce) Close() error { return f.close() }

func (c *connection) note(f xlator.File) xlator.File {
	c.mu.Lock()
	defer c.mu.Unlock()
	f = &closedOnce{f, sync.OnceValue(f.Close)}
	c.files = append(c.files, f)
	return f
}

// die does what a brick does when a mount has died.
func (c *connection) die() {
	c.dead.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.files {
		f.Close()
	}
	c.Child.Disconnect(context.Background(), &fop.DisconnectReq{Req: asRoot, Client: c.mount})
}

func (c *connection) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	r, err := signed(ctx, c, xlator.Xlator.Create, q)
	if err == nil {
		r.File = c.note(r.File)
	}
	return r, err
}

func (c *connection) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := signed(ctx, c, xlator.Xlator.Open, q)
	if err == nil {
		r.File = c.note(r.File)
	}
	return r, err
}

func (c *connection) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return signed(ctx, c, xlator.Xlator.Unlink, q)
}

func (c *connection) State(ctx context.Context, q *fop.StateReq) (*fop.StateReply, error) {
	return signed(ctx, c, xlator.Xlator.State, q)
}

func (c *connection) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	return signed(ctx, c, xlator.Xlator.Inodelk, q)
}

func (c *connection) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	if c.truncate != nil && q.Size > 0 {
		if err := c.truncate(); err != nil {
			return nil, err
		}
	}
	return signed(ctx, c, xlator.Xlator.Truncate, q)
}

// A sharer is one of the mounts.
type sharer struct {
	*graphSwitch
	t         *testing.T
	old, next *connection
	file      xlator.File
	gfid      fop.GFID
}

// sharers returns two mounts that have a removed file open. It has "content", and a hole up to 100 bytes.
func sharers(t *testing.T) (a, b *sharer) {
	old, next := newBrick(t), newBrick(t)
	mount := func(n uint64) *sharer {
		m := &sharer{t: t, old: connect(old, n), next: connect(next, n)}
		m.graphSwitch = newGraphSwitch(m.old, quiet())
		t.Cleanup(func() { m.Close() })
		return m
	}
	a, b = mount(1), mount(2)
	a.file = nameless(t, a.graphSwitch)
	a.gfid = a.file.(*openFile).gfid
	_, err := a.Truncate(t.Context(), &fop.TruncateReq{Req: asRoot, GFID: a.gfid, Size: 100})
	must(t, err)
	b.file, b.gfid = openAgain(t, b.graphSwitch, a.gfid), a.gfid
	return a, b
}

// has checks the file's beginning, size and mode.
func (m *sharer) has(want string) {
	m.t.Helper()
	st, err := m.Stat(m.t.Context(), &fop.StatReq{Req: asRoot, GFID: m.gfid})
	if err != nil || st.Iatt.Size != 100 || st.Iatt.Mode != 0o644 || st.Iatt.Nlink != 0 {
		m.t.Errorf("mount %d: the file is %+v, %v", m.old.mount, st, err)
	}
	buf := make([]byte, 200)
	r, err := m.file.Readv(m.t.Context(), &fop.ReadvReq{Req: asRoot, Buf: buf})
	must(m.t, err)
	if got := string(buf[:len(want)]); got != want || r.N != 100 {
		m.t.Errorf("mount %d reads %d bytes, %q; want 100, %q", m.old.mount, r.N, got, want)
	}
}

// hasLeft checks that the mount needs the old brick no more, and that the copy bears no trace of its making.
func (m *sharer) hasLeft() {
	m.t.Helper()
	if m.older.Load() != 0 {
		m.t.Errorf("mount %d keeps the old graph", m.old.mount)
	}
	if x, err := m.Getxattr(m.t.Context(), &fop.GetxattrReq{Req: asRoot, GFID: m.gfid}); err != nil ||
		len(x.Xattrs) > 0 {
		m.t.Errorf("mount %d: the copy has the xattrs %+v, %v", m.old.mount, x, err)
	}
}

// TestSharedNamelessIsNeverHalf: the second mount gets the new graph while the first one would be copying.
func TestSharedNamelessIsNeverHalf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := sharers(t)
		a.next.truncate = func() error { time.Sleep(time.Hour); return nil }
		a.install(a.next)
		time.Sleep(time.Second)
		b.install(b.next)
		time.Sleep(time.Second)
		b.has("content")
		write(t, b.file, "B")
		time.Sleep(2 * time.Hour)
		for _, m := range []*sharer{a, b} {
			m.has("Bontent")
			m.hasLeft()
		}
	})
}

// TestSharedNamelessLosesNoWrite: the second mount writes before it hears of the new graph, soon or
// just in time.
func TestSharedNamelessLosesNoWrite(t *testing.T) {
	for _, late := range []time.Duration{time.Second, 50 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			a, b := sharers(t)
			a.install(a.next)
			time.Sleep(late)
			write(t, b.file, "BB")
			b.install(b.next)
			time.Sleep(40 * time.Second)
			write(t, a.file, "A")
			for _, m := range []*sharer{a, b} {
				m.has("ABntent")
				m.hasLeft()
			}
		})
	}
}

// TestSharedNamelessClosed: the first mount's program writes, and closes the file. A copy would go with that.
func TestSharedNamelessClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := sharers(t)
		a.install(a.next)
		time.AfterFunc(5*time.Second, func() { b.install(b.next) })
		time.Sleep(time.Second)
		write(t, a.file, "A")
		a.file.Close()
		time.Sleep(time.Minute)
		b.has("Aontent")
		b.hasLeft()
	})
}

// TestSharedNamelessKeepsLocks: a program on the first mount does not get the lock that one on the second has.
func TestSharedNamelessKeepsLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := sharers(t)
		must(t, lk(t, b.file, 2, fop.LkSet, fop.LkWrite, 0, 10))
		a.install(a.next)
		time.AfterFunc(5*time.Second, func() { b.install(b.next) })
		time.Sleep(time.Second)
		if err := lk(t, a.file, 1, fop.LkSet, fop.LkWrite, 0, 10); err != syscall.EAGAIN {
			t.Errorf("a lock that conflicts: %v", err)
		}
		time.Sleep(time.Minute)
		b.hasLeft()
	})
}

// TestSharedNamelessOutlastsMount: one mount dies, before it hears of the new graph or with half a copy made. Or its
// copy fails.
func TestSharedNamelessOutlastsMount(t *testing.T) {
	for _, how := range []string{"dies before", "dies copying", "fails"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := sharers(t)
				die := func() { a.old.die(); a.next.die() }
				a.next.truncate = func() error {
					if time.Sleep(5 * time.Second); how != "fails" {
						die()
					}
					return syscall.EIO
				}
				if how == "dies before" {
					time.AfterFunc(5*time.Second, die)
				} else {
					a.install(a.next)
				}
				time.Sleep(time.Second)
				b.install(b.next)
				time.Sleep(time.Second)
				write(t, b.file, "B")
				time.Sleep(time.Minute)
				b.has("Bontent")
				b.hasLeft()
			})
		})
	}
}

// TestSharedNamelessOnFullDisk: the copies of both mounts fail for a while. Programs go on between the tries, and the
// file is copied before the old bricks end.
func TestSharedNamelessOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := sharers(t)
		begin := time.Now()
		a.next.truncate = func() error {
			if time.Since(begin) < 100*time.Second {
				return syscall.ENOSPC
			}
			return nil
		}
		b.next.truncate = a.next.truncate
		a.install(a.next)
		time.Sleep(time.Second)
		b.install(b.next)
		var stalled time.Duration
		for ; time.Since(begin) < 4*time.Minute; time.Sleep(time.Second) {
			at := time.Now()
			write(t, a.file, "A")
			write(t, b.file, "A")
			stalled += time.Since(at)
		}
		if stalled > time.Minute {
			t.Errorf("writes stalled for %v", stalled)
		}
		for _, m := range []*sharer{a, b} {
			m.has("Aontent")
			m.hasLeft()
		}
	})
}

// TestSharedNamelessLeavesOneBehind: one of three mounts never gets the new graph. The others wait for it once, and go
// on with one copy. That does not go when the first of them closes it.
func TestSharedNamelessLeavesOneBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := sharers(t)
		var log strings.Builder
		a.log = slog.New(slog.NewTextHandler(&log, nil))
		stale := newGraphSwitch(connect(a.old.Child, 3), quiet())
		t.Cleanup(func() { stale.Close() })
		openAgain(t, stale, a.gfid)
		begin := time.Now()
		a.install(a.next)
		time.Sleep(time.Second)
		b.install(b.next)
		write(t, a.file, "AA")
		a.file.Close()
		write(t, b.file, "B")
		if stalled := time.Since(begin); stalled > sharersPatience+time.Second {
			t.Errorf("writes stalled for %v", stalled)
		}
		time.Sleep(time.Minute)
		b.has("BAntent")
		b.hasLeft()
		if !strings.Contains(log.String(), "will be lost") {
			t.Errorf("the log has %q", log.String())
		}
	})
}

// TestSharedNamelessComesFirst: the second mount has large files of its own to copy. It is not left behind for that.
func TestSharedNamelessComesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := sharers(t)
		for range 30 {
			defer nameless(t, b.graphSwitch).Close()
		}
		b.next.truncate = func() error { time.Sleep(2 * sharersPatience); return nil }
		a.install(a.next)
		time.Sleep(time.Second)
		b.install(b.next)
		time.Sleep(sharersPatience + time.Second)
		write(t, b.file, "B")
		time.Sleep(2 * time.Hour)
		a.has("Bontent")
	})
}
