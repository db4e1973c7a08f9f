package throttle

import (
	"context"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

const ms = time.Millisecond

// A brick has a disk that serves one request at a time, in order.
type brick struct {
	*Account
	disk chan struct{}
	old  bool // it keeps no account
}

func newBrick() *brick { return &brick{Account: NewAccount(), disk: make(chan struct{}, 1)} }

// neighbor returns another brick on b's disk.
func (b *brick) neighbor() *brick {
	return &brick{Account: &Account{disk: b.Account.disk, epoch: b.epoch}, disk: b.disk}
}

func (b *brick) use(d time.Duration) {
	b.disk <- struct{}{}
	time.Sleep(d)
	<-b.disk
}

func (b *brick) call(d time.Duration) {
	b.CallBegins()
	b.use(d)
	b.CallEnds()
}

func (b *brick) asking(parts uint8) Ask {
	return func(_ context.Context, took time.Duration) fop.BusyReply {
		q := &fop.BusyReq{Took: took, Parts: parts}
		r := b.Book(q)
		if b.old {
			r = fop.BusyReply{Yes: r.Yes}
		}
		return Join(q, fop.BusyReply{}, r)
	}
}

// A load is an application and some jobs on one brick.
type load struct {
	call, think time.Duration // the application's; without a call there is none
	piece       time.Duration
	jobs        int
	parts       uint8
	old         bool
	apart       bool // each job has a brick of its own on the same disk
}

// run returns the part of its speed that the application keeps, and the jobs' part of the disk.
func (l load) run(t *testing.T) (kept, share float64) {
	const all = 10 * time.Minute
	ctx, stop := context.WithTimeout(t.Context(), all)
	defer stop()
	b := newBrick()
	b.old = l.old
	var calls, pieces atomic.Int64
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; l.call > 0 && ctx.Err() == nil; calls.Add(1) {
			b.call(l.call)
			time.Sleep(l.think)
		}
	})
	for range l.jobs {
		b := b
		if l.apart {
			b = b.neighbor()
		}
		wg.Go(func() {
			for j := Begin(b.asking(l.parts)); j.Next(ctx) == nil; pieces.Add(1) {
				b.use(l.piece)
			}
		})
	}
	wg.Wait()
	return float64(calls.Load()) * float64(l.call+l.think) / float64(all),
		float64(pieces.Load()) * float64(l.piece) / float64(all)
}

func TestShares(t *testing.T) {
	for _, c := range []struct {
		name string
		load
		kept, share float64 // at least
	}{
		{"long pieces", load{call: 20 * ms, piece: 2 * time.Second, jobs: 1, parts: Normal}, 0.8, 0.15},
		{"pieces that mostly wait", load{call: 20 * ms, piece: 5 * ms, jobs: 1, parts: Normal}, 0.8, 0.03},
		{"lazy", load{call: 20 * ms, piece: 130 * ms, jobs: 1, parts: Lazy}, 0.88, 0.09},
		{"three heal daemons", load{call: 20 * ms, piece: 130 * ms, jobs: 3, parts: Normal}, 0.8, 0.15},
		{"many workers", load{call: 20 * ms, piece: 130 * ms, jobs: 32, parts: Normal}, 0.8, 0.15},
		{"another volume", load{call: 20 * ms, piece: 2 * time.Second, jobs: 1, parts: Normal, apart: true}, 0.8, 0.15},
		{"many volumes", load{call: 20 * ms, piece: 130 * ms, jobs: 32, parts: Normal, apart: true}, 0.8, 0.15},
		{"pauses between calls", load{call: ms, think: 50 * ms, piece: 130 * ms, jobs: 1, parts: Normal}, 0.8, 0.15},
		{"an earlier release", load{call: 20 * ms, piece: 130 * ms, jobs: 1, parts: Normal, old: true}, 0.8, 0.15},
		{"aggressive", load{call: 20 * ms, piece: 130 * ms, jobs: 1, parts: Aggressive}, 0.1, 0.85},
		{"a fast disk", load{call: ms / 10, think: 50 * ms, piece: ms, jobs: 1, parts: Lazy}, 0.95, 0.99},
		{"no application", load{piece: 130 * ms, jobs: 1, parts: Lazy}, 0, 0.999},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				kept, share := c.run(t)
				t.Logf("the application keeps %.2f of its speed, and jobs get %.2f of the disk", kept, share)
				if kept < c.kept || share < c.share {
					t.Errorf("want %v and %v", c.kept, c.share)
				}
			})
		})
	}
}

func TestRestEndsWithTheApplications(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBrick()
		b.call(time.Hour)
		began := time.Now()
		if beside := Rest(t.Context(), b.asking(Lazy), time.Hour); beside || time.Since(began) != askEvery {
			t.Errorf("the rest takes %v, and applications are active: %v", time.Since(began), beside)
		}
		time.Sleep(2 * memory)
		if r := b.Book(&fop.BusyReq{Took: ms, Parts: Lazy}); r.Rest != 0 {
			t.Errorf("the next piece has to rest for %v", r.Rest)
		}
	})
}

func TestRestsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBrick()
		b.CallBegins()
		for _, took := range []time.Duration{-time.Hour, 1<<63 - 1, time.Hour, time.Hour} {
			time.Sleep(10 * time.Second)
			if r := b.Book(&fop.BusyReq{Took: took, Parts: 255}); r.Rest < 0 || r.Rest > longestRest {
				t.Errorf("a piece of %v has to rest for %v", took, r.Rest)
			}
		}
	})
}

// A scrub of small files is not starved by a job with many workers and long pieces.
func TestSmallPiecesBesideLargeOnes(t *testing.T) {
	for parts, least := range map[uint8]float64{Lazy: 0.05, Normal: 0.005} {
		synctest.Test(t, func(t *testing.T) {
			const all = 10 * time.Minute
			ctx, stop := context.WithTimeout(t.Context(), all)
			defer stop()
			b := newBrick()
			b.CallBegins()
			var wg sync.WaitGroup
			work := func(piece time.Duration, parts uint8) (worked time.Duration) {
				for j := Begin(b.asking(parts)); j.Next(ctx) == nil; worked += piece {
					time.Sleep(piece)
				}
				return worked
			}
			for range 8 {
				wg.Go(func() { work(300*ms, Normal) })
			}
			if share := float64(work(ms, parts)) / float64(all); share < least {
				t.Errorf("with one part in %d, it gets %.4f of the time, want %v", parts, share, least)
			}
			wg.Wait()
		})
	}
}

// Workers that mostly wait, for the network or for locks, get their share of the time each: they work side by side.
func TestWorkersRestTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const all, workers = 20 * time.Minute, 8
		ctx, stop := context.WithTimeout(t.Context(), all)
		defer stop()
		b := newBrick()
		b.CallBegins()
		var worked atomic.Int64
		var wg sync.WaitGroup
		for n := range time.Duration(workers) {
			wg.Go(func() {
				piece := 700*ms + n*50*ms
				for j := Begin(b.asking(Normal)); j.Next(ctx) == nil; worked.Add(int64(piece)) {
					time.Sleep(piece)
				}
			})
		}
		wg.Wait()
		if share := float64(worked.Load()) / workers / float64(all); share < 0.12 || share > 1.0/Normal {
			t.Errorf("a worker gets %.3f of the time", share)
		}
	})
}

// A healer reports a short piece every few milliseconds. The time between those is still charged to a long piece.
func TestLongPiecesBesideShortOnes(t *testing.T) {
	wantShareBesideShortPieces(t, time.Second)
	wantShareBesideShortPieces(t, 4*time.Second)
}

func wantShareBesideShortPieces(t *testing.T, piece time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		const all = 10 * time.Minute
		ctx, stop := context.WithTimeout(t.Context(), all)
		defer stop()
		b := newBrick()
		b.CallBegins()
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			for ctx.Err() == nil {
				time.Sleep(30 * ms)
				RestAtMost(ctx, b.asking(Normal), 2*ms, 24*ms)
			}
		})
		var worked time.Duration
		for j := Begin(b.asking(Normal)); j.Next(ctx) == nil; worked += piece {
			time.Sleep(piece)
		}
		if share := float64(worked) / float64(all); share < 0.1 || share > 1.1/Normal {
			t.Errorf("pieces of %v get %.3f of the time", piece, share)
		}
	})
}

// A brick that dies in the middle of a call holds up the jobs of the others for a limited time.
func TestDeadNeighbor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBrick()
		b.neighbor().CallBegins()
		time.Sleep(longestPiece)
		if r := b.Book(&fop.BusyReq{Took: time.Second, Parts: Lazy}); r.Yes || r.Rest != 0 {
			t.Errorf("%+v", r)
		}
	})
}

func TestSharedAccount(t *testing.T) {
	runDir, err := os.MkdirTemp("/dev/shm", "throttle")
	if err != nil {
		t.Skip("needs /dev/shm:", err)
	}
	defer os.RemoveAll(runDir)
	open := func(brick string) *Account {
		a, err := SharedAccount(runDir, brick)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	open(t.TempDir()).CallBegins()
	if open(t.TempDir()).disk.active.Load() == 0 {
		t.Error("a brick on the same disk does not know of the call")
	}
	if open("/proc").disk.active.Load() != 0 {
		t.Error("a brick on another disk knows of the call")
	}
	if _, err := SharedAccount("/proc", runDir); err == nil {
		t.Error("an account is shared outside a tmpfs")
	}
}
