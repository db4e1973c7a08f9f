package mount

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// dropsOut is a brick that refuses opens and unlinks from the moment when a copy is whole, until back is set.
type dropsOut struct {
	xlator.Pass
	opensLeft int // that it still grants then
	out       bool
	back      atomic.Bool
}

func (d *dropsOut) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	d.out = true
	return d.Child.Removexattr(ctx, q)
}

func (d *dropsOut) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if d.out && !d.back.Load() {
		if d.opensLeft--; d.opensLeft < 0 {
			return nil, syscall.ENOTCONN
		}
	}
	return d.Child.Open(ctx, q)
}

func (d *dropsOut) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	if d.out && !d.back.Load() {
		return nil, syscall.ENOTCONN
	}
	return d.Child.Unlink(ctx, q)
}

// TestWriteAfterCopyThatWasNotUsed: a copy is whole, but not all files of a program can be opened there. What the
// program writes next must not be lost when they have moved.
func TestWriteAfterCopyThatWasNotUsed(t *testing.T) {
	for name, opens := range map[string]int{"none is opened": 0, "one of two": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newGraphSwitch(newBrick(t), quiet())
				t.Cleanup(func() { s.Close() })
				first := nameless(t, s)
				defer first.Close()
				second := openAgain(t, s, first.(*openFile).gfid)
				next := &dropsOut{Pass: xlator.Pass{Child: newBrick(t)}, opensLeft: opens}
				s.install(next)
				time.Sleep(5 * time.Second)
				write(t, second, "NEW")
				synctest.Wait()
				next.back.Store(true)
				time.Sleep(5 * time.Minute)
				checkMovedWith(t, s, first, "NEW")
			})
		})
	}
}

// inGrace is a brick that has lost the connection, and so keeps a copy open for some time after the mount closed it.
type inGrace struct{ dropsOut }

func (d *inGrace) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	r, err := d.Child.Create(ctx, q)
	if err == nil {
		file := r.File
		r.File = &closedOnce{file, func() error {
			time.AfterFunc(30*time.Second, func() { file.Close() })
			return nil
		}}
	}
	return r, err
}

// TestUnusedCopyInGracePeriod: a copy that was not used is still on its brick at the next try. It lacks a later write.
func TestUnusedCopyInGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGraphSwitch(newBrick(t), quiet())
		defer s.Close()
		f := nameless(t, s)
		defer f.Close()
		next := &inGrace{dropsOut{Pass: xlator.Pass{Child: newBrick(t)}}}
		s.install(next)
		time.Sleep(time.Second / 2)
		write(t, f, "NEW")
		synctest.Wait()
		next.back.Store(true)
		time.Sleep(5 * time.Minute)
		checkMovedWith(t, s, f, "NEW")
	})
}

// checkMovedWith checks the beginning of a file, and that no old generation is needed.
func checkMovedWith(t *testing.T, s *graphSwitch, f xlator.File, want string) {
	t.Helper()
	text := make([]byte, len(want))
	_, err := f.Readv(t.Context(), &fop.ReadvReq{Req: asRoot, Buf: text})
	if err != nil || string(text) != want || s.older.Load() != 0 {
		t.Errorf("it reads %q, %v; %d older generations are left", text, err, s.older.Load())
	}
}
