package sim

import (
	"context"
	"errors"
	"math"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// lockAll asks for a lock on the whole file, or gives it up.
func lockAll(f xlator.File, owner fop.LkOwner, cmd fop.LkCmd, typ fop.LkType) error {
	_, err := f.Lk(ctx, &fop.LkReq{Req: req(), Cmd: cmd, Type: typ, Owner: owner, End: math.MaxInt64})
	return err
}

// openToWrite opens the file for a further program, of this client or another one.
func (f *delegatedFile) openToWrite(c *client) xlator.File {
	f.t.Helper()
	r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: f.gfid, Flags: syscall.O_RDWR})
	if err != nil {
		f.t.Fatal(err)
	}
	return r.File
}

// delayFops has each of these fops take so long to each brick.
func (c *client) delayFops(delays map[fop.Fop]time.Duration) {
	for _, l := range c.links {
		l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if d, slow := delays[op]; slow {
				a.Wait = after(d)
			}
			return a
		})
	}
}

// delayLocks has each request of a program for a lock take so long to a brick.
func (l *link) delayLocks(delay func(*fop.LkReq) time.Duration) {
	l.misbehave(func(_ fop.Fop, q any) (a faults.Action) {
		if lk, ok := q.(*fop.LkReq); ok {
			a.Wait = after(delay(lk))
		}
		return a
	})
}

// writeUntilBuffered writes to the file until that is buffered: other clients' looks are forgotten then.
func (f *delegatedFile) writeUntilBuffered() {
	f.t.Helper()
	for range 100 {
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		if f.write("and on "); time.Since(began) == 0 { // the simulation's clock moves only while requests travel
			return
		}
	}
	f.t.Fatal("no write is buffered")
}

// A program that writes to a file gets a lock on it in one round trip. sqlite takes six for each commit.
func TestWriterLocksInOneRoundTrip(t *testing.T) {
	const trip = 100 * time.Millisecond
	writeBackScript(t, func(s *sim, writer, _ *client) {
		f := newDelegatedFile(t, writer, "f")
		defer f.file.Close()
		writer.delayFops(map[fop.Fop]time.Duration{fop.OpLk: trip})
		for _, cmd := range []fop.LkCmd{fop.LkSet, fop.LkWait} {
			f.writeUntilBuffered()
			began := time.Now()
			err := lockAll(f.file, 1, cmd, fop.LkWrite)
			if trips := time.Since(began) / trip; err != nil || trips != 1 {
				t.Errorf("command %v took %d round trips: %v", cmd, trips, err)
			}
		}
	})
}

// The program that writes to a file, and another one, try a free lock at about the same time. The writer's request is
// late on the first brick, the rival's on the second. Whichever begins, and wherever the rival runs, one gets the lock.
func TestOneOfWriterAndRivalGetsTheLock(t *testing.T) {
	const writes, rivals = 1, 2 // the owners
	for _, sameClient := range []bool{false, true} {
		for _, lead := range []time.Duration{-20 * time.Millisecond, 20 * time.Millisecond} {
			writeBackScriptOn(t, "replica 3", func(s *sim, writer, other *client) {
				f := newDelegatedFile(t, writer, "f")
				defer f.file.Close()
				if sameClient {
					other = writer
				}
				rival := f.openToWrite(other)
				defer rival.Close()
				f.writeUntilBuffered()
				for i, lateOwner := range []fop.LkOwner{writes, rivals, 0} {
					delay := func(q *fop.LkReq) time.Duration {
						switch {
						case q.Type == fop.LkUnlock: // what a refused program had got stays in the way
							return 200 * time.Millisecond
						case q.Owner == lateOwner:
							return 50 * time.Millisecond
						}
						return 0
					}
					writer.links[i].delayLocks(delay)
					other.links[i].delayLocks(delay)
				}
				got := xlator.Each(2, func(k int) (struct{}, error) {
					if k == 0 {
						time.Sleep(-lead)
						return struct{}{}, lockAll(f.file, writes, fop.LkSet, fop.LkWrite)
					}
					time.Sleep(lead)
					return struct{}{}, lockAll(rival, rivals, fop.LkSet, fop.LkWrite)
				})
				if (got[0].Err == nil) == (got[1].Err == nil) {
					t.Errorf("same client %v, writer ahead by %v: it gets %v, and the rival %v", sameClient, lead,
						got[0].Err, got[1].Err)
				}
			})
		}
	}
}

// The program that writes to a file waits for a lock that another client has. That one is not kept waiting by it.
func TestWaitingWriterAnswersCallbacks(t *testing.T) {
	writeBackScript(t, func(s *sim, writer, reader *client) {
		f := newDelegatedFile(t, writer, "f")
		defer f.file.Close()
		holder := f.openToWrite(reader)
		defer holder.Close()
		if err := lockAll(holder, 2, fop.LkSet, fop.LkRead); err != nil {
			t.Fatal(err)
		}
		f.writeUntilBuffered()
		got := make(chan error, 1)
		go func() { got <- lockAll(f.file, 1, fop.LkWait, fop.LkWrite) }()
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		if text, err := contentOf(reader, f.gfid); err != nil || text != f.text || time.Since(began) > time.Second {
			t.Errorf("after %v the holder reads %d bytes of %d: %v", time.Since(began), len(text), len(f.text), err)
		}
		if len(got) > 0 {
			t.Errorf("the writer has not waited for the holder: %v", <-got)
			return
		}
		if err := lockAll(holder, 2, fop.LkSet, fop.LkUnlock); err != nil {
			t.Error(err)
		}
		if err := <-got; err != nil {
			t.Error(err)
		}
	})
}

// A rival's request waits for the writer's, and that one comes behind a change that locks the inode on the bricks. The
// rival must not hold that lock while it waits: the run would hang.
func TestRivalWaitsWithoutInodeLock(t *testing.T) {
	writeBackScriptOn(t, "distributed replica 3", func(s *sim, writer, other *client) {
		f := newDelegatedFile(t, writer, "f")
		defer f.file.Close()
		rival := f.openToWrite(other)
		defer rival.Close()
		f.writeUntilBuffered()
		writer.delayFops(map[fop.Fop]time.Duration{fop.OpSetattr: 50 * time.Millisecond,
			fop.OpLk: 100 * time.Millisecond})
		steps := []func() error{
			func() error { return lockAll(f.file, 1, fop.LkSet, fop.LkRead) },
			func() error {
				_, err := writer.Setattr(ctx, &fop.SetattrReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}},
					GFID: f.gfid, Valid: fop.SetAtime})
				return err
			},
			func() error { return lockAll(rival, 2, fop.LkSet, fop.LkRead) },
		}
		for k, a := range xlator.Each(len(steps), func(k int) (struct{}, error) {
			time.Sleep(time.Duration(k) * 15 * time.Millisecond)
			return struct{}{}, steps[k]()
		}) {
			if a.Err != nil {
				t.Errorf("step %d: %v", k, a.Err)
			}
		}
	})
}

// A signal comes while a brick recalls the writer's delegation for another program's conversion of a flock. The mount
// takes that flock for given up, as after any interrupted conversion. So the bricks must not keep it.
func TestConversionInterruptedDuringCallback(t *testing.T) {
	flock := func(ctx context.Context, f xlator.File, owner fop.LkOwner, cmd fop.LkCmd, typ fop.LkType) error {
		_, err := f.Lk(ctx, &fop.LkReq{Req: req(), Cmd: cmd, Type: typ, Owner: owner, End: math.MaxInt64, Flock: true})
		return err
	}
	writeBackScript(t, func(s *sim, writer, other *client) {
		f := newDelegatedFile(t, writer, "f")
		defer f.file.Close()
		rival := f.openToWrite(other)
		defer rival.Close()
		if err := errors.Join(flock(ctx, f.file, 1, fop.LkSet, fop.LkRead),
			flock(ctx, rival, 2, fop.LkSet, fop.LkRead)); err != nil {
			t.Fatal(err)
		}
		writer.delayFops(map[fop.Fop]time.Duration{fop.OpWritev: 300 * time.Millisecond})
		f.writeUntilBuffered()
		signalled, signal := context.WithCancel(ctx)
		time.AfterFunc(100*time.Millisecond, signal)
		if err := flock(signalled, rival, 2, fop.LkWait, fop.LkWrite); fop.Errno(err) != syscall.EINTR {
			t.Fatal(err)
		}
		if err := flock(ctx, f.file, 1, fop.LkSet, fop.LkWrite); err != nil {
			t.Errorf("the interrupted program still has its flock: %v", err)
		}
	})
}

// A caller gives up a write that has reached two bricks. The third still gets it, and is not blamed.
func TestCancelledWriteIsCompleted(t *testing.T) {
	for _, volume := range []config{kind("replica 3"), {name: "dispersed", bricks: 3, sets: 1, redundancy: 1}} {
		script(t, volume, func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			f := newDelegatedFile(t, c, "f")
			defer f.file.Close()
			c.links[0].misbehave(func(fop.Fop,
				any) faults.Action {
				return faults.Action{Wait: after(time.Second / 5)}
			})
			patience, cancel := context.WithTimeout(ctx, time.Second/10)
			defer cancel()
			_, err := f.file.Writev(patience, &fop.WritevReq{Req: req(), Data: []byte("x")})
			if err != nil || s.blamed(0) {
				t.Errorf("%s: the write gives %v; the slow brick is blamed: %v", volume.name, err, s.blamed(0))
			}
		})
	}
}

// A caller gives up a write while two bricks have granted the lease. The third is not blamed for being slower.
func TestCancelledLeaseBlamesNobody(t *testing.T) {
	for _, volume := range []config{kind("replica 3"), {name: "dispersed", bricks: 3, sets: 1, redundancy: 1}} {
		script(t, volume, func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			f := newDelegatedFile(t, c, "f")
			defer f.file.Close()
			time.Sleep(time.Minute) // until the lease of its creation has expired
			c.links[0].misbehave(func(op fop.Fop, _ any) faults.Action {
				return faults.Action{Wait: either(op == fop.OpInodelk, after(time.Second/5), nil)}
			})
			patience, cancel := context.WithTimeout(ctx, time.Second/10)
			defer cancel()
			if _, err := f.file.Writev(patience, &fop.WritevReq{Req: req(), Data: []byte("x")}); s.blamed(0) {
				t.Errorf("%s: the slow brick is blamed; the write gives %v", volume.name, err)
			}
		})
	}
}
