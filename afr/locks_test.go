package afr

import (
	"math"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestRefusedLockKeepsTheOldOne: a program wants a lock that it shares for itself, and one brick knows of another
// program that shares it. The others must not forget what the program had when they take back what they granted.
func TestRefusedLockKeepsTheOldOne(t *testing.T) {
	for name, had := range map[string][]fop.LkRange{
		"shared":         {{Type: fop.LkRead, Start: 0, End: math.MaxInt64}},
		"shared in part": {{Type: fop.LkRead, Start: 10, End: 19}},
		"in several parts": {{Type: fop.LkRead, Start: 5, End: 9}, {Type: fop.LkWrite, Start: 10, End: 19},
			{Type: fop.LkRead, Start: 30, End: 39}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bs := newBricks(t, 3)
				a, b, c := bs.client(t, 1, nil), bs.client(t, 2, nil), bs.client(t, 3, nil)
				mine, g := create(t, a, "f")
				open := func(x xlator.Xlator) xlator.File {
					o, err := x.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
					if err != nil {
						t.Fatal(err)
					}
					return o.File
				}
				other, third := open(b), open(c)
				lk := func(f xlator.File, l fop.LkRange) error {
					_, err := f.Lk(ctx, &fop.LkReq{Req: req(), Cmd: fop.LkSet, Type: l.Type, Owner: 1, PID: 42,
						Start: l.Start, End: l.End})
					return err
				}
				for _, l := range had {
					if err := lk(mine, l); err != nil {
						t.Fatal(err)
					}
				}
				if err := lk(other, fop.LkRange{Type: fop.LkRead, Start: 50, End: 60}); err != nil && name != "shared" {
					t.Fatal(err)
				}
				for _, l := range b.links[:2] { // only the last brick knows of the other one now
					l.SetDown(true)
				}
				if err := lk(mine, fop.LkRange{Type: fop.LkWrite,
					End: math.MaxInt64}); fop.Errno(err) != syscall.EAGAIN {
					t.Fatalf("a lock that another one shares: %v", err)
				}
				c.links[2].SetDown(true)
				for _, l := range had {
					if err := lk(third, fop.LkRange{Type: fop.LkWrite, Start: l.Start,
						End: l.End}); fop.Errno(err) != syscall.EAGAIN {
						t.Errorf("another one takes what the program has locked, %+v: %v", l, err)
					}
				}
				if name != "shared" {
					for _, free := range []uint64{0, 20, 1000} {
						if err := lk(third, fop.LkRange{Type: fop.LkWrite, Start: free, End: free}); err != nil {
							t.Errorf("byte %d, which nobody has locked: %v", free, err)
						}
					}
				}
				for _, f := range []xlator.File{mine, other, third} {
					f.Close()
				}
				for _, x := range []xlator.Xlator{a, b, c} {
					x.Close()
				}
			})
		})
	}
}

// TestDurableOnAQuorum: what one of three bricks has made durable is not called so.
func TestDurableOnAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, nil)
		for failing, want := range []syscall.Errno{0, 0, syscall.EIO, syscall.EIO} {
			if failing > 0 {
				c.links[failing-1].SetRule(func(op fop.Fop, _ any) (a faults.Action) {
					if op == fop.OpRelease {
						a.Err = syscall.EIO
					}
					return a
				})
			}
			if _, err := c.Release(ctx, &fop.ReleaseReq{Req: req(), Sync: true}); fop.Errno(err) != want {
				t.Errorf("with %d failing bricks: %v, want %v", failing, err, want)
			}
		}
		c.Close()
	})
}

// A program's lock waits for as few answers in a row as its kind allows. sqlite takes or gives up nine for a commit.
func TestRoundTripsOfLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBricks(t, 3).client(t, 1, nil)
		defer c.Close()
		f, _ := create(t, c, "f")
		defer f.Close()
		const trip = time.Millisecond
		for _, l := range c.links {
			l.SetRule(func(fop.Fop, any) faults.Action { return faults.Action{Delay: trip} })
		}
		for _, step := range []struct {
			cmd   fop.LkCmd
			typ   fop.LkType
			trips time.Duration
		}{{fop.LkSet, fop.LkWrite, 3}, {fop.LkSet, fop.LkUnlock, 1}} {
			began := time.Now() // of the bubble's clock
			_, err := f.Lk(ctx, &fop.LkReq{Req: req(), Cmd: step.cmd, Type: step.typ, Owner: 1, End: math.MaxInt64})
			if trips := time.Since(began) / trip; err != nil || trips != step.trips {
				t.Errorf("%+v took %d round trips: %v", step, trips, err)
			}
		}
	})
}

// Two programs try a free lock at the same time, and the first brick is offline for one of them. One of them gets it.
func TestOneOfTwoGetsTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		a, b := bs.client(t, 1, nil), bs.client(t, 2, nil)
		defer a.Close()
		defer b.Close()
		first, g := create(t, a, "f")
		defer first.Close()
		second, err := b.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		defer second.File.Close()
		b.links[0].SetDown(true)
		time.Sleep(time.Minute)
		for c, trip := range map[*client]time.Duration{a: 10 * time.Millisecond, b: 12 * time.Millisecond} {
			for _, l := range c.links {
				l.SetRule(func(fop.Fop, any) faults.Action { return faults.Action{Delay: trip} })
			}
		}
		files := []xlator.File{first, second.File}
		got := xlator.Each(2, func(k int) (*fop.LkReply, error) {
			return files[k].Lk(ctx, &fop.LkReq{Req: req(), Cmd: fop.LkSet, Type: fop.LkWrite, Owner: 1, End: 9})
		})
		if (got[0].Err == nil) == (got[1].Err == nil) {
			t.Errorf("one program gets %v, and the other one %v", got[0].Err, got[1].Err)
		}
	})
}

// TestWaiterKeepsNoBrick: a lock is taken while the first brick is offline. A program that waits for it must not keep
// that brick meanwhile. The holder could not change its lock, and with F_SETLKW each would wait for the other.
func TestWaiterKeepsNoBrick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		a, b := bs.client(t, 1, nil), bs.client(t, 2, nil)
		defer a.Close()
		defer b.Close()
		mine, g := create(t, a, "f")
		defer mine.Close()
		other, err := b.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		defer other.File.Close()
		lk := func(f xlator.File, cmd fop.LkCmd, typ fop.LkType) error {
			_, err := f.Lk(ctx, &fop.LkReq{Req: req(), Cmd: cmd, Type: typ, Owner: 1, End: 9})
			return err
		}
		a.links[0].SetDown(true)
		if err := lk(mine, fop.LkSet, fop.LkWrite); err != nil {
			t.Fatal(err)
		}
		a.links[0].SetDown(false)
		got := make(chan error, 1)
		go func() { got <- lk(other.File, fop.LkWait, fop.LkWrite) }()
		time.Sleep(time.Minute)
		if err := lk(mine, fop.LkSet, fop.LkRead); err != nil {
			t.Errorf("the holder of a write lock makes it a read lock: %v", err)
		}
		if time.Sleep(time.Minute); len(got) > 0 {
			t.Error("both have the lock")
		}
		if err := lk(mine, fop.LkSet, fop.LkUnlock); err != nil {
			t.Error(err)
		}
		if err := <-got; err != nil {
			t.Errorf("the waiter: %v", err)
		}
		if err := lk(mine, fop.LkSet, fop.LkRead); fop.Errno(err) != syscall.EAGAIN {
			t.Errorf("a lock that the waiter has got: %v", err)
		}
	})
}

// TestWaiterGetsItsTurn: a program whose client lacks the first brick takes a lock again and again, each time for a
// second. A program that waits for it must not be passed over for ever.
func TestWaiterGetsItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		a, b := bs.client(t, 1, nil), bs.client(t, 2, nil)
		defer a.Close()
		defer b.Close()
		mine, g := create(t, a, "f")
		defer mine.Close()
		other, err := b.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		defer other.File.Close()
		time.Sleep(time.Minute)
		a.links[0].SetDown(true)
		for _, l := range append(a.links, b.links...) {
			l.SetRule(func(fop.Fop, any) faults.Action { return faults.Action{Delay: time.Millisecond} })
		}
		lk := func(f xlator.File, typ fop.LkType) {
			if _, err := f.Lk(ctx, &fop.LkReq{Req: req(), Cmd: fop.LkWait, Type: typ, Owner: 1, End: 9}); err != nil {
				t.Error(err)
			}
		}
		lk(mine, fop.LkWrite)
		got := make(chan bool, 1)
		go func() {
			lk(other.File, fop.LkWrite)
			lk(other.File, fop.LkUnlock)
			got <- true
		}()
		for range 100 {
			time.Sleep(time.Second)
			lk(mine, fop.LkUnlock)
			lk(mine, fop.LkWrite)
		}
		if len(got) == 0 {
			t.Error("the waiter was passed over 100 times")
		}
		lk(mine, fop.LkUnlock)
		<-got
	})
}

// One brick of a pair has been replaced, and knows nothing of a lock that the other has kept.
func TestReclaimThatOneOfAPairRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newBricks(t, 2).client(t, 1, xlator.Options{"quorum-type": "witness"})
		f, _ := create(t, c, "f")
		q := fop.LkReq{Req: req(), Cmd: fop.LkSet, Type: fop.LkWrite, Owner: 1, End: math.MaxInt64}
		if _, err := f.Lk(ctx, &q); err != nil {
			t.Fatal(err)
		}
		c.links[0].SetRule(func(op fop.Fop, q any) faults.Action {
			if lk, is := q.(*fop.LkReq); is && lk.Reclaim {
				return faults.Action{Err: syscall.ENOLCK}
			}
			return faults.Action{}
		})
		q.Reclaim = true
		if _, err := f.Lk(ctx, &q); fop.Errno(err) != syscall.ENOLCK {
			t.Errorf("got %v, want ENOLCK", err)
		}
	})
}

// While a client waits for a lock on one brick, it may get new connections to the others, as when they were idle. What
// they grant afterwards is held like any other lock.
func TestBricksReconnectDuringWait(t *testing.T) {
	lock := func(x xlator.Xlator, g fop.GFID, domain string, cmd fop.LockCmd) (*fop.LockReply, error) {
		return x.Inodelk(ctx, &fop.InodelkReq{Req: req(), GFID: g, Domain: domain, Owner: 1, Cmd: cmd,
			Type: fop.LkWrite})
	}
	for domain, opts := range map[string]xlator.Options{"above": nil, "v-replicate-0": {"quorum-type": "none"}} {
		synctest.Test(t, func(t *testing.T) {
			bs := newBricks(t, 3)
			c, holder := bs.client(t, 1, opts), bs.client(t, 2, nil).links[0]
			f, g := create(t, c, "f")
			f.Close()
			time.Sleep(time.Minute) // for the lease to end
			if _, err := lock(holder, g, domain, fop.LockTry); err != nil {
				t.Fatal(err)
			}
			var waiter sync.WaitGroup
			waiter.Go(func() {
				if domain == "above" {
					if r, err := lock(c, g, domain, fop.LockWait); err != nil || r.Lost.Err() != nil {
						t.Errorf("the lock is refused or lost: %v", err)
					}
				} else if _, err := c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g, Size: 5}); err != nil {
					t.Errorf("a change under the lease: %v", err)
				}
			})
			synctest.Wait()
			for _, l := range c.links[1:] {
				l.SetDown(true)
				l.SetDown(false)
			}
			lock(holder, g, domain, fop.LockUnlock)
			waiter.Wait()
			time.Sleep(time.Minute)
			wantMarks(t, bs, g, "", "", "")
		})
	}
}
