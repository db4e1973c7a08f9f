package gofs

import (
	"cmp"
	"context"
	"io/fs"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// A call is one call of a program while it is under way.
type call struct {
	*conn
	*manner
	ctx context.Context
}

func (v *Volume) call() call { return call{v.conn, &v.manner, v.ctx} }
func (f *File) call() call   { return call{f.open.conn, f.open.manner, f.ctx} }

// req returns the header of a request that the program makes now.
func (c call) req() fop.Req {
	user := c.user
	user.Time, user.Check = fop.TimeOf(time.Now()), c.graph.Squashes()
	return fop.Req{Caller: &user}
}

// changed is given the result of each fop that changes the volume, and returns its error. Volume.Close can then spare
// a mere reader the sync.
func (c call) changed(_ any, err error) error {
	if err == nil || fop.MayHaveChanged(err) {
		c.changes.Add(1)
	}
	return err
}

// run calls do, and translates its error.
func (c call) run(do func(call) error) error {
	err := do(c)
	if fop.Errno(err) != syscall.EINTR {
		return explain(err)
	} else if context.Cause(c.ctx) == fs.ErrClosed {
		return fs.ErrClosed
	}
	return cmp.Or(c.ctx.Err(), err)
}

// A gate admits the calls of a connection or an open file until that is closed. The graph must not be closed under a
// fop, or be used afterwards.
type gate struct {
	life context.Context // ends when close begins
	end  context.CancelFunc

	mu     sync.Mutex // orders the end of life and additions to inside
	inside sync.WaitGroup
}

func (g *gate) open() { g.life, g.end = context.WithCancel(context.Background()) }

// admit is call.run, unless the gate is closed. Closing it ends the call's context.
func (g *gate) admit(c call, do func(call) error) error {
	g.mu.Lock()
	if g.life.Err() != nil {
		g.mu.Unlock()
		return fs.ErrClosed
	}
	g.inside.Add(1)
	g.mu.Unlock()
	defer g.inside.Done()
	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)
	defer context.AfterFunc(g.life, func() { cancel(fs.ErrClosed) })()
	return call{c.conn, c.manner, ctx}.run(do)
}

// close interrupts the calls and waits for them. It reports whether the gate was open.
func (g *gate) close() bool {
	g.mu.Lock()
	wasOpen := g.life.Err() == nil
	g.end()
	g.mu.Unlock()
	g.inside.Wait()
	return wasOpen
}

func (v *Volume) isValid() bool { return v != nil && v.conn != nil && v.ctx != nil }

// mostWalks is how often a call starts over because another client has replaced a file on its path.
const mostWalks = 16

// do makes a call on the Volume. After ESTALE it starts over, as the kernel does.
func (v *Volume) do(do func(call) error) error {
	if !v.isValid() {
		return fs.ErrInvalid
	}
	return v.conn.calls.admit(v.call(), func(c call) (err error) {
		for range mostWalks {
			if c.ctx.Err() != nil {
				return syscall.EINTR
			}
			if err = do(c); fop.Errno(err) != syscall.ESTALE {
				break
			}
		}
		return err
	})
}

// dirLocks serialize the namespace operations in each directory, as a mount's kernel does. Write-back decides from
// the cache whether a name is free or a directory empty, so two goroutines could otherwise both create the same name.
// Without write-back the bricks decide, and a nil *dirLocks does nothing.
type dirLocks struct {
	mu   sync.Mutex
	held map[fop.GFID]chan struct{} // guarded by mu; each is closed when its lock is released
}

// with calls do while it holds the locks of two directories, which may be the same.
func (l *dirLocks) with(ctx context.Context, a, b fop.GFID, do func() error) error {
	if l == nil {
		return do()
	}
	ours := make(chan struct{})
	for other := l.take(a, b, ours); other != nil; other = l.take(a, b, ours) {
		select {
		case <-other:
		case <-ctx.Done():
			return syscall.EINTR
		}
	}
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.held, a)
		delete(l.held, b)
		close(ours)
	}()
	return do()
}

// take takes both locks or neither, so there is no deadlock. It returns the channel of a holder that is in the way.
func (l *dirLocks) take(a, b fop.GFID, ours chan struct{}) (other chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if other = cmp.Or(l.held[a], l.held[b]); other == nil {
		l.held[a], l.held[b] = ours, ours
	}
	return other
}
