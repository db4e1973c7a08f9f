package volume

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

// hooked is a graph whose opens can be held up, or fail.
type hooked struct {
	xlator.Pass
	closed atomic.Bool
	open   func() error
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

func on(b xlator.Xlator) *hooked { return &hooked{Pass: xlator.Pass{Child: b}} }

// An unlinked file whose bricks have left the volume keeps working on the old graph, which closes along with it.
func TestUnlinkedFileKeepsOldGraph(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, ctx := on(newBrick(t)), t.Context()
		s := newGraphSwitch(old, quiet())
		defer s.Close()
		f, g := create(t, s, "f")
		_, err := s.Unlink(ctx, &fop.UnlinkReq{Req: asRoot, Parent: fop.RootGFID, Name: "f"})
		must(t, err)
		s.install(on(newBrick(t)))
		time.Sleep(time.Hour)
		write(t, f, "content")
		_, err = s.Truncate(ctx, &fop.TruncateReq{Req: asRoot, GFID: g, Size: 3})
		must(t, err)
		if r, err := s.Stat(ctx, &fop.StatReq{Req: asRoot, GFID: g}); err != nil || r.Iatt.Size != 3 ||
			old.closed.Load() {
			t.Errorf("the file is %+v, %v; old graph closed: %v", r, err, old.closed.Load())
		}
		f.Close()
		if synctest.Wait(); !old.closed.Load() {
			t.Error("the old graph is still open")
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
