package mount

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Graphs that are replaced while files are busy, or bricks slow.

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

// hooked is a graph whose opens and creates can be held up, or fail.
type hooked struct {
	xlator.Pass
	closed       atomic.Bool
	open, create func() error
}

func (g *hooked) Close() error { g.closed.Store(true); return nil }

func (g *hooked) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if g.open != nil {
		if err := g.open(); err != nil {
			return nil, err
		}
	}
	return g.Pass.Open(ctx, q)
}

func (g *hooked) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	if g.create != nil {
		g.create()
	}
	return g.Pass.Create(ctx, q)
}

func on(b xlator.Xlator) *hooked { return &hooked{Pass: xlator.Pass{Child: b}} }

// nameless returns an open file that has no name any more.
func nameless(t *testing.T, s *graphSwitch) xlator.File {
	f, _ := create(t, s, "f")
	write(t, f, "content")
	_, err := s.Unlink(t.Context(), &fop.UnlinkReq{Req: asRoot, Parent: fop.RootGFID, Name: "f"})
	must(t, err)
	return f
}

// TestBusyNameless: a program writes to a removed file just when its bricks leave. It is copied all the same.
func TestBusyNameless(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := on(newBrick(t)), on(newBrick(t))
		s := newGraphSwitch(old, quiet())
		defer s.Close()
		f := nameless(t, s)
		defer f.Close()
		var tries atomic.Int32
		next.open = func() error { // the first try to move it fails, so that the program's own is the second
			if tries.Add(1) == 1 {
				return syscall.ENOTCONN
			}
			return nil
		}
		s.install(next)
		synctest.Wait()
		write(t, f, "x")
		time.Sleep(time.Minute)
		if !old.closed.Load() {
			t.Error("the file was never copied")
		}
	})
}

// TestMoveIsTriedAgain: an idle file leaves the old graph when its bricks are back.
func TestMoveIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, back := newBrick(t), time.Now().Add(time.Hour)
		old, next := on(b), on(b)
		next.open = func() error {
			if time.Now().Before(back) {
				return syscall.ENOTCONN
			}
			return nil
		}
		s := newGraphSwitch(old, quiet())
		defer s.Close()
		f, _ := create(t, s, "f")
		defer f.Close()
		s.install(next)
		time.Sleep(time.Hour + time.Minute)
		if !old.closed.Load() {
			t.Error("an idle file keeps the old graph")
		}
	})
}

// TestSwitchDuringCopy: the graph is replaced again while a removed file is copied.
func TestSwitchDuringCopy(t *testing.T) {
	b := newBrick(t)
	second, third := on(b), on(b)
	s := newGraphSwitch(on(newBrick(t)), quiet())
	defer s.Close()
	f := nameless(t, s)
	defer f.Close()
	copying, goOn := make(chan struct{}), make(chan struct{})
	second.create = func() error { close(copying); <-goOn; return nil }
	var opened atomic.Int32
	third.open = func() error { opened.Add(1); return nil }
	s.install(second)
	<-copying
	s.install(third)
	close(goOn)
	s.moving.Wait()
	s.closing.Wait()
	write(t, f, "x")
	if second.closed.Load() && opened.Load() == 0 {
		t.Error("the file is open on the second graph only, and that is closed")
	}
}

// TestWaiterLeavesOldGraph: a program waits for a lock, and opening its file on the new graph takes a while.
func TestWaiterLeavesOldGraph(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBrick(t)
		old, next := on(b), on(b)
		next.open = func() error { time.Sleep(time.Second); return nil }
		s := newGraphSwitch(old, quiet())
		defer s.Close()
		f, g := create(t, s, "f")
		defer f.Close()
		other, err := b.Open(t.Context(), &fop.OpenReq{Req: asRoot, GFID: g, Flags: syscall.O_RDWR})
		must(t, err)
		must(t, lk(t, other.File, 1, fop.LkSet, fop.LkWrite, 0, 10))
		var waiter sync.WaitGroup
		waiter.Go(func() { lk(t, f, 2, fop.LkWait, fop.LkWrite, 0, 10) })
		synctest.Wait()
		s.install(next)
		time.Sleep(time.Minute)
		if !old.closed.Load() {
			t.Error("the program that waits keeps the old graph")
		}
		other.File.Close()
		waiter.Wait()
	})
}

// TestMoveAfterClose: a move comes to a file that a program has just closed. The newest graph stays open.
func TestMoveAfterClose(t *testing.T) {
	g := on(newBrick(t))
	s := newGraphSwitch(g, quiet())
	defer s.Close()
	file, _ := create(t, s, "f")
	file.Close()
	f := file.(*openFile)
	f.release(f.use(t.Context()))
	s.closing.Wait()
	if g.closed.Load() {
		t.Error("the newest graph was closed")
	}
}

// TestNamelessWaiter: a removed file is open twice. One program holds a lock and writes, and the other waits
// for it. Its bricks leave, and it is copied.
func TestNamelessWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := on(newBrick(t)), on(newBrick(t))
		s := newGraphSwitch(old, quiet())
		defer s.Close()
		f, g := create(t, s, "f")
		o, err := s.Open(t.Context(), &fop.OpenReq{Req: asRoot, GFID: g, Flags: syscall.O_RDWR})
		must(t, err)
		_, err = s.Unlink(t.Context(), &fop.UnlinkReq{Req: asRoot, Parent: fop.RootGFID, Name: "f"})
		must(t, err)
		must(t, lk(t, f, 1, fop.LkSet, fop.LkWrite, 0, 10))
		var waiter sync.WaitGroup
		waiter.Go(func() { lk(t, o.File, 2, fop.LkWait, fop.LkWrite, 0, 10) })
		synctest.Wait()
		s.install(next)
		var stalled time.Duration
		for end := time.Now().Add(time.Hour); time.Now().Before(end); time.Sleep(time.Second) {
			at := time.Now()
			write(t, f, "x")
			stalled += time.Since(at)
		}
		if stalled > time.Minute || !old.closed.Load() {
			t.Errorf("in an hour, writes stalled for %v; old graph closed: %v", stalled, old.closed.Load())
		}
		f.Close()
		waiter.Wait()
		o.File.Close()
	})
}

// refusing is a graph on which the copy of a file fails at its end.
type refusing struct {
	*hooked
	tries atomic.Int32
}

func (g *refusing) Truncate(context.Context, *fop.TruncateReq) (*fop.InodeReply, error) {
	g.tries.Add(1)
	return nil, syscall.ENOSPC
}

// TestFailedCopyBacksOff: programs wait for each try, so there are few.
func TestFailedCopyBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		next := &refusing{hooked: on(newBrick(t))}
		s := newGraphSwitch(on(newBrick(t)), quiet())
		defer s.Close()
		f := nameless(t, s)
		defer f.Close()
		s.install(next)
		time.Sleep(time.Hour)
		if n := next.tries.Load(); n > 20 {
			t.Errorf("copied %d times in an hour", n)
		}
	})
}

// asOwner is a graph on which xattrs are removed as xlators/permit lets the file's owner.
type asOwner struct{ *hooked }

func (g asOwner) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	if r, err := g.Stat(ctx, &fop.StatReq{Req: q.Req, GFID: q.GFID}); err != nil || r.Iatt.Mode&syscall.S_IWUSR == 0 {
		return nil, syscall.EACCES
	}
	return g.hooked.Removexattr(ctx, q)
}

// TestUnwritableNameless: a removed file without write bits is copied with a user's rights, and keeps its mode.
func TestUnwritableNameless(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := on(newBrick(t))
		s := newGraphSwitch(old, quiet())
		defer s.Close()
		f := nameless(t, s)
		defer f.Close()
		g := f.(*openFile).gfid
		_, err := s.Setattr(t.Context(), &fop.SetattrReq{Req: asRoot, GFID: g, Mode: 0o444, Valid: fop.SetMode})
		must(t, err)
		s.install(asOwner{on(newBrick(t))})
		time.Sleep(time.Minute)
		r, err := s.Stat(t.Context(), &fop.StatReq{Req: asRoot, GFID: g})
		if err != nil || r.Iatt.Mode != 0o444 || !old.closed.Load() {
			t.Errorf("the file is %+v, %v; old graph closed: %v", r, err, old.closed.Load())
		}
	})
}
