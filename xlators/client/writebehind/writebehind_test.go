package writebehind

import (
	"context"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

var ctx = context.Background()

// replicas stands for a replica set over one brick, which lets changes be buffered. It can be slow, or broken.
type replicas struct {
	xlator.Pass
	w     xlator.Watchers
	delay time.Duration // of each change

	mu     sync.Mutex
	fails  error    // guarded by mu: why writes fail
	writes []string // guarded by mu: what was written
}

func (r *replicas) Watch(f func(xlator.Event)) { r.w.Add(f) }

func (r *replicas) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	a, err := r.Child.Create(ctx, q)
	if err == nil {
		a.Iatt.Flags |= fop.IattWriteDelegated
		a.File = &slowFile{xlator.PassFile{Child: a.File}, r}
	}
	return a, err
}

func (r *replicas) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	a, err := r.Child.Open(ctx, q)
	if err == nil {
		a.File = &slowFile{xlator.PassFile{Child: a.File}, r}
	}
	return a, err
}

func (r *replicas) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	time.Sleep(r.delay)
	a, err := r.Child.Setattr(ctx, q)
	if err == nil {
		a.Post.Flags |= fop.IattWriteDelegated
	}
	return a, err
}

type slowFile struct {
	xlator.PassFile
	r *replicas
}

func (f *slowFile) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply,
	error) {
	return f.Child.CopyFileRange(ctx, q, dst.(*slowFile).Child)
}

func (f *slowFile) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	time.Sleep(f.r.delay)
	f.r.mu.Lock()
	f.r.writes = append(f.r.writes, string(q.Data))
	err := f.r.fails
	f.r.mu.Unlock()
	if err != nil {
		return nil, err
	}
	a, err := f.Child.Writev(ctx, q)
	if err == nil {
		a.Post.Flags |= fop.IattWriteDelegated
	}
	return a, err
}

func newBrick(t *testing.T) xlator.Xlator {
	t.Helper()
	tier.Root(t)
	dir, err := os.MkdirTemp("/dev/shm", "behind")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	x, err := posix.New(xlator.Env{}, xlator.Options{"directory": dir, "health-check-interval": "0"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return x
}

func over(t *testing.T, brick xlator.Xlator) (*writeBehind, *replicas) {
	t.Helper()
	r := &replicas{Pass: xlator.Pass{Child: brick}}
	x, err := New(xlator.Env{}, xlator.Options{"bursts": "on"}, []xlator.Xlator{r})
	if err != nil {
		t.Fatal(err)
	}
	b := x.(*writeBehind)
	b.accounts[0] = account{left: fop.Space{Bytes: 1 << 40, Inodes: 1 << 40}}
	return b, r
}

func TestConformance(t *testing.T) {
	xlatortest.Run(t, func(t *testing.T) xlator.Xlator {
		m, err := mem.New(xlator.Env{}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		b, _ := over(t, m)
		t.Cleanup(func() { b.Close() })
		return b
	}, xlatortest.DirectIO, xlatortest.HiddenNames, xlatortest.ACL)
}

// user is a program's request. Its time is a minute after the one before.
type user struct {
	breaker  fop.Breaker // tripped with lost; only the requests that a test gives it to have it
	t        *testing.T
	b        *writeBehind
	clock    int64
	buffered int // changes
	lost     error
}

func (u *user) req() fop.Req {
	u.clock += 60
	later := func(fop.GFID) func(error) {
		u.buffered++
		return func(err error) {
			if err != nil {
				u.lost = err
				u.breaker.Trip()
			}
		}
	}
	return fop.Req{Caller: &fop.Caller{PID: 1, Time: fop.Time{Sec: 1<<30 + u.clock, Nsec: 5}}, Later: later}
}

func (u *user) create(flags uint32) (fop.GFID, xlator.File) {
	u.t.Helper()
	r, err := u.b.Create(ctx, &fop.CreateReq{Req: u.req(), Parent: fop.RootGFID, Name: fop.NewGFID().String(),
		GFID: fop.NewGFID(), Mode: 0o644, Flags: flags | syscall.O_RDWR})
	if err != nil {
		u.t.Fatal(err)
	}
	return r.Iatt.GFID, r.File
}

func (u *user) write(f xlator.File, off int64, data string) fop.Iatt {
	u.t.Helper()
	r, err := f.Writev(ctx, &fop.WritevReq{Req: u.req(), Off: off, Data: []byte(data)})
	if err != nil {
		u.t.Fatal(err)
	}
	return r.Post
}

// The attributes predicted for buffered changes are those that the brick ends up with.
func TestAnswersAreTrue(t *testing.T) {
	brick := newBrick(t)
	for seed := range uint64(50) {
		b, _ := over(t, brick)
		u := &user{t: t, b: b}
		var recalls atomic.Int32
		b.Watch(func(xlator.Event) { recalls.Add(1) })
		rng := rand.New(rand.NewPCG(seed, 0))
		flags := []uint32{0, syscall.O_APPEND}[rng.IntN(2)]
		g, f := u.create(flags)
		for range 30 {
			var post fop.Iatt
			what := "write"
			recalls.Store(0)
			if rng.IntN(3) > 0 {
				post = u.write(f, rng.Int64N(20_000), strings.Repeat("x", 1+rng.IntN(10_000)))
			} else {
				what = "setattr"
				q := &fop.SetattrReq{Req: u.req(), GFID: g, Valid: fop.SetattrValid(1 + rng.IntN(31)),
					Mode: rng.Uint32N(0o1000), UID: 1, GID: 2, Atime: fop.Time{Sec: rng.Int64N(1 << 31)},
					Mtime: fop.Time{Sec: rng.Int64N(1 << 31)}}
				r, err := b.Setattr(ctx, q)
				if err != nil {
					t.Fatal(err)
				}
				post = r.Post
			}
			b.await(g)
			r, err := brick.Stat(ctx, &fop.StatReq{Req: u.req(), GFID: g})
			if err != nil {
				t.Fatal(err)
			}
			if post.Blocks != r.Iatt.Blocks && post.Blocks*512 >= post.Size { // the disk may give more than is needed
				post.Blocks = r.Iatt.Blocks
			}
			if r.Iatt.HasHoles() && what == "write" && post.Blocks > r.Iatt.Blocks && recalls.Load() > 0 {
				post.Blocks = r.Iatt.Blocks // guessed, and taken back
			}
			if post != r.Iatt {
				t.Fatalf("seed %d: the answer to a %s was\n%+v, the brick has\n%+v", seed, what, post, r.Iatt)
			}
		}
		if u.buffered < 10 || u.lost != nil {
			t.Errorf("seed %d: %d of 30 changes were buffered, lost %v", seed, u.buffered, u.lost)
		}
		f.Close()
	}
}

// Small writes come to the brick together, in their order, and the file is closed after them.
func TestWritesTogether(t *testing.T) {
	brick := newBrick(t)
	synctest.Test(t, func(t *testing.T) {
		b, r := over(t, brick)
		r.delay = time.Millisecond
		u := &user{t: t, b: b}
		g, f := u.create(syscall.O_APPEND)
		want, before := "", time.Now()
		for i := range 1000 {
			line := strings.Repeat("l", i%7) + "\n"
			want += line
			u.write(f, 0, line)
		}
		if took := time.Since(before); took > 5*time.Millisecond || u.buffered != 1000 {
			t.Errorf("1,000 writes took %v, %d were buffered", took, u.buffered)
		}
		f.Close()
		b.finish()
		if got := strings.Join(r.writes, ""); got != want || len(r.writes) > 10 {
			t.Errorf("%d writes came to the brick, with %d bytes of %d", len(r.writes), len(got), len(want))
		}
		if a, err := brick.Stat(ctx, &fop.StatReq{Req: u.req(), GFID: g}); err != nil || int(a.Iatt.Size) != len(want) {
			t.Errorf("the file has %d bytes, want %d: %v", a.Iatt.Size, len(want), err)
		}
	})
}

// A steady stream of small writes costs one request per gatherLongest, and is not held back for longer than that.
func TestStreamOfSmallWrites(t *testing.T) {
	brick := newBrick(t)
	synctest.Test(t, func(t *testing.T) {
		b, r := over(t, brick)
		u := &user{t: t, b: b}
		_, f := u.create(syscall.O_APPEND)
		for range 10 * gatherLongest / time.Millisecond {
			u.write(f, 0, "line\n")
			time.Sleep(997 * time.Microsecond) // never at the same instant as a timer, where the order is random
		}
		f.Close()
		if b.finish(); len(r.writes) < 10 || len(r.writes) > 12 {
			t.Errorf("the brick got %d writes, want about 10", len(r.writes))
		}
	})
}

// A program that writes faster than the bricks waits for them. One whose data never gets there is told.
func TestSlowAndBroken(t *testing.T) {
	brick := newBrick(t)
	synctest.Test(t, func(t *testing.T) {
		b, r := over(t, brick)
		r.delay = 100 * time.Millisecond
		u := &user{t: t, b: b}
		_, f := u.create(0)
		before, large := time.Now(), strings.Repeat("x", most)
		for i := range 20 {
			u.write(f, int64(i*most), large)
		}
		if took := time.Since(before); took < time.Second {
			t.Errorf("%d bytes were taken in %v, the bricks may lack %d", 20*most, took, leastWindow)
		}
		b.finish()
		r.mu.Lock()
		r.fails = syscall.EIO
		r.mu.Unlock()
		u.write(f, 0, "lost")
		b.finish()
		if u.lost != syscall.EIO {
			t.Errorf("a write that failed later: %v", u.lost)
		}
		if _, err := f.Writev(ctx, &fop.WritevReq{Req: u.req(), Data: []byte("now")}); err != syscall.EIO {
			t.Errorf("the next write: %v, want EIO", err)
		}
		f.Close()
	})
}

// Before another client sees a file, the bricks have all of it. After that programs wait for the bricks.
func TestRecallWrite(t *testing.T) {
	brick := newBrick(t)
	synctest.Test(t, func(t *testing.T) {
		b, r := over(t, brick)
		r.delay = time.Millisecond
		u := &user{t: t, b: b}
		g, f := u.create(0)
		for i := range 10 {
			u.write(f, int64(2*i), "ab")
		}
		var unsent sync.WaitGroup
		r.w.Tell(xlator.Event{Kind: xlator.RecallWrite, GFID: g, Before: &unsent})
		unsent.Wait()
		if got := strings.Join(r.writes, ""); got != strings.Repeat("ab", 10) {
			t.Errorf("the brick has %q", got)
		}
		buffered := u.buffered
		u.write(f, 20, "now")
		if last := r.writes[len(r.writes)-1]; last != "now" || u.buffered != buffered {
			t.Errorf("a write after that was buffered")
		}
		f.Close()
	})
}
