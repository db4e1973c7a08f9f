package afr

import (
	"context"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A busyBrick counts reads, which all wait for its disk.
type busyBrick struct {
	xlator.Pass
	reads atomic.Int64
}

type busyFile struct {
	xlator.File
	b *busyBrick
}

func (b *busyBrick) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := b.Child.Open(ctx, q)
	if err == nil {
		r.File = &busyFile{r.File, b}
	}
	return r, err
}

func (f *busyFile) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	f.b.reads.Add(1)
	time.Sleep(time.Millisecond)
	r, err := f.File.Readv(ctx, q)
	if err == nil {
		r.Waited = time.Millisecond
	}
	return r, err
}

// However busy the good copies are, a stale one is not read.
func TestSpreadSparesStaleCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		writer := bs.client(t, 1, nil)
		f, g := create(t, writer, "f")
		writer.links[1].SetRule(refuse(fop.OpWritev, syscall.EIO, false))
		write(t, f, 0, "new")
		f.Close()
		var busy [3]busyBrick
		for i := range bs {
			busy[i].Child = bs[i]
		}
		r, err := bricks{&busy[0], &busy[1], &busy[2]}.client(t, 2, nil).Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
		if err != nil {
			t.Fatal(err)
		}
		defer r.File.Close()
		var readers sync.WaitGroup
		for k := range int64(8) {
			readers.Go(func() {
				for n := range int64(20) {
					q := &fop.ReadvReq{Req: req(), Off: (k*20 + n) << 20, Buf: make([]byte, 1)}
					if _, err := r.File.Readv(ctx, q); err != nil {
						t.Error(err)
					}
				}
			})
		}
		readers.Wait()
		a, stale, b := busy[0].reads.Load(), busy[1].reads.Load(), busy[2].reads.Load()
		if min(a, b) < 40 || stale > 0 {
			t.Errorf("%d and %d reads from the good copies, and %d from the stale one", a, b, stale)
		}
	})
}
