package xlator

import (
	"context"
	"iter"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// What translators with several children share:
//
//   - to ask many children at once: Wind sends one request to all, and WindEach a request of its own to each. Each and
//     EachOf are for anything else;
//   - to take one lock on many children: LockOn;
//   - to know, at the start, which children are there: FirstReports.

// Result is what one subvolume answered.
type Result[R any] struct {
	Reply R
	Err   error
}

// Wind performs one fop on every target at once and waits for all of them; the last
// one runs on the calling goroutine. f is a method expression such as
// Xlator.Mkdir or File.Writev. Results are in the order of the targets.
func Wind[T, Q, R any](ctx context.Context, to []T, f func(T, context.Context, Q) (R, error), q Q) []Result[R] {
	return Each(len(to), func(i int) (R, error) { return f(to[i], ctx, q) })
}

// A Beginner is a translator that can take a request now and answer it later. One goroutine can
// so have several subvolumes at work, which costs less than a goroutine for each.
type Beginner interface {
	// Begin starts the fop of q, a pointer to one of package fop's requests. What wait
	// returns, once, is what the fop's method would have. A nil wait: this fop cannot be
	// begun, and nothing was done.
	Begin(ctx context.Context, q any) (wait func() (any, error))
}

// WindEach is Wind for requests that differ between subvolumes: q makes that of to[i]. It is
// called on the calling goroutine.
func WindEach[T, Q, R any](ctx context.Context, to []T, f func(T, context.Context, *Q) (R, error),
	q func(i int) *Q) []Result[R] {
	out := make([]Result[R], len(to))
	waits := make([]func() (any, error), len(to))
	var wg sync.WaitGroup
	var last func() // the last that cannot be begun is done here
	for i := range to {
		q := q(i)
		if b, ok := any(to[i]).(Beginner); ok {
			if waits[i] = b.Begin(ctx, q); waits[i] != nil {
				continue
			}
		}
		if last != nil {
			wg.Go(last)
		}
		last = func() { out[i].Reply, out[i].Err = f(to[i], ctx, q) }
	}
	if last != nil {
		last()
	}
	for i, wait := range waits {
		if wait != nil {
			var r any
			r, out[i].Err = wait()
			out[i].Reply, _ = r.(R)
		}
	}
	wg.Wait()
	return out
}

// Each calls f(0) … f(n-1) at once and waits for all; the last on the calling goroutine.
func Each[R any](n int, f func(i int) (R, error)) []Result[R] {
	out := make([]Result[R], n)
	fill(out, nil, n, f)
	return out
}

// EachOf is Each for some of n children. The results are by child; that of a child that was not asked is zero.
func EachOf[R any](n int, children iter.Seq[int], f func(i int) (R, error)) []Result[R] {
	asked := slices.AppendSeq(make([]int, 0, n), children)
	out := make([]Result[R], n)
	fill(out, asked, len(asked), f)
	return out
}

// fill sets n results at once, each to what f returns for its index. The indices are in at; nil: the first n.
func fill[R any](out []Result[R], at []int, n int, f func(i int) (R, error)) {
	var wg *sync.WaitGroup
	if n > 1 {
		wg = new(sync.WaitGroup)
		wg.Add(n - 1)
		defer wg.Wait()
	}
	for k := range n {
		i := k
		if at != nil {
			i = at[k]
		}
		if k < n-1 {
			go out[i].set(f, i, wg)
		} else {
			out[i].Reply, out[i].Err = f(i)
		}
	}
}

func (r *Result[R]) set(f func(i int) (R, error), i int, wg *sync.WaitGroup) {
	defer wg.Done()
	r.Reply, r.Err = f(i)
}

// LockOn takes one lock on some of n children, and returns their answers by child. How many of them have to grant it is
// for the caller to say.
//
//  1. All are asked at once with LockTry. If none refuses, that is all: one round trip.
//  2. If one refuses, release gives up what the others granted. Two clients that each held the lock on some children
//     would wait for each other for ever.
//  3. The children are asked one after the other, in their order, and each is waited for. All clients keep to that
//     order.
//
// EAGAIN: cmd is LockTry, and a child refused. EINTR: ctx was cancelled while it waited. In both cases the lock is held
// nowhere.
func LockOn(n int, children iter.Seq[int], cmd fop.LockCmd, take func(i int, cmd fop.LockCmd) (*fop.LockReply, error),
	release func(answers []Result[*fop.LockReply])) ([]Result[*fop.LockReply], error) {
	answers := EachOf(n, children, func(i int) (*fop.LockReply, error) { return take(i, fop.LockTry) })
	refused := false
	for i := range children {
		refused = refused || fop.Errno(answers[i].Err) == syscall.EAGAIN
	}
	if !refused {
		return answers, nil
	}
	release(answers)
	if cmd == fop.LockTry {
		return nil, syscall.EAGAIN
	}
	answers = make([]Result[*fop.LockReply], n)
	for i := range children {
		answers[i].Reply, answers[i].Err = take(i, cmd)
		if fop.Errno(answers[i].Err) == syscall.EINTR {
			release(answers)
			return nil, syscall.EINTR
		}
	}
	return answers, nil
}

// FirstReports waits, at a translator's start, until each child has said whether it is up. Without it a child that is
// just connecting would be taken for one that is down.
type FirstReports struct {
	over     chan struct{} // closed when all have reported, or startPatience is over
	patience *time.Timer
	then     func()

	mu      sync.Mutex
	missing map[int]struct{} // guarded by mu
}

// startPatience is how long fops wait for the reports.
const startPatience = 10 * time.Second

// NewFirstReports is for n children. It calls then, once, when the waiting is over.
func NewFirstReports(n int, then func()) *FirstReports {
	r := &FirstReports{over: make(chan struct{}), then: then, missing: map[int]struct{}{}}
	for i := range n {
		r.missing[i] = struct{}{}
	}
	r.patience = time.AfterFunc(startPatience, r.end)
	return r
}

func (r *FirstReports) end() {
	close(r.over)
	r.then()
}

// Note records that child i has reported.
func (r *FirstReports) Note(i int) {
	r.mu.Lock()
	delete(r.missing, i)
	all := len(r.missing) == 0
	r.mu.Unlock()
	if all {
		r.Stop()
	}
}

// Stop ends the waiting.
func (r *FirstReports) Stop() {
	if r.patience.Stop() {
		r.end()
	}
}

// Wait returns when the waiting is over. EINTR: ctx was cancelled before.
func (r *FirstReports) Wait(ctx context.Context) error {
	select {
	case <-r.over:
		return nil
	case <-ctx.Done():
		return syscall.EINTR
	}
}
