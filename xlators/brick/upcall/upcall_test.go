package upcall

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

func open(t *testing.T) xlator.Xlator {
	m, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	x, err := New(xlator.Env{}, xlator.Options{"xattrop-pending-watchlist": "trusted.afr.v-"}, []xlator.Xlator{m})
	if err != nil {
		t.Fatal(err)
	}
	return x
}

func TestConformance(t *testing.T) {
	xlatortest.Run(t, open, xlatortest.DirectIO, xlatortest.HiddenNames, xlatortest.ACL)
}

// world is a brick with clients 1 (blames) and 2 (reads).
type world struct {
	t    *testing.T
	x    *Upcall
	gfid fop.GFID

	mu       sync.Mutex
	notified []xlator.Event // client 2; guarded by mu
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, x: open(t).(*Upcall), gfid: fop.NewGFID()}
	w.x.Watch(func(e xlator.Event) {
		if e.Client == 2 && e.Kind == xlator.Invalidate {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.notified = append(w.notified, e)
		}
	})
	_, err := w.x.Mkdir(t.Context(), &fop.MkdirReq{Req: by(1), Parent: fop.RootGFID, Name: "d", GFID: w.gfid,
		Mode: 0o755})
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func by(client uint64) fop.Req { return fop.Req{Caller: &fop.Caller{Client: client}} }

func (w *world) look(q fop.LookupReq) {
	w.t.Helper()
	q.Req, q.Want, q.WatchMarks = by(2), []string{"trusted.afr.v-client-0"}, true
	if _, err := w.x.Lookup(w.t.Context(), &q); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) askPending(watch bool) {
	w.t.Helper()
	q := fop.PendingReq{Req: by(2), WatchMarks: watch}
	if _, err := w.x.Brick().Pending(w.t.Context(), &q); err != nil && !errors.Is(err, syscall.ENODATA) {
		w.t.Fatal(err)
	}
}

func (w *world) ack(e xlator.Event) {
	w.t.Helper()
	must(w.x.Brick().Ack(w.t.Context(), &fop.AckReq{Req: by(2), Callback: e.Callback}))
}

// blame blames client-0 (or takes that back) and tells how long it took.
func (w *world) blame(ctx context.Context, delta byte) (time.Duration, error) {
	w.t.Helper()
	value := []byte{0, 0, 0, delta, 0, 0, 0, 0, 0, 0, 0, 0}
	if delta >= 0x80 {
		value = []byte{0xff, 0xff, 0xff, delta, 0, 0, 0, 0, 0, 0, 0, 0}
	}
	begin := time.Now()
	_, err := w.x.Xattrop(ctx, &fop.XattropReq{Req: by(1), GFID: w.gfid, Op: fop.XattropAdd32,
		Deltas: []fop.Xattr{{Name: "trusted.afr.v-client-0", Value: value}}})
	return time.Since(begin), err
}

// A client that watches an inode's marks gets an invalidation. The blame waits for it until its watch expires.
func TestBlameWaits(t *testing.T) {
	looks := map[string]struct {
		look     func(w *world)
		notified bool
	}{
		"at the inode":            {func(w *world) { w.look(fop.LookupReq{GFID: w.gfid}) }, true},
		"at its name":             {func(w *world) { w.look(fop.LookupReq{Parent: fop.RootGFID, Name: "d"}) }, true},
		"at whether all is clean": {func(w *world) { w.askPending(true) }, true},
		"at another inode":        {func(w *world) { w.look(fop.LookupReq{GFID: fop.RootGFID}) }, false},
		"long ago": {func(w *world) {
			w.look(fop.LookupReq{GFID: w.gfid})
			time.Sleep(2 * timeouts.MarkWatch)
		}, false},
		"only for the number": {func(w *world) { w.askPending(false) }, false},
	}
	for name, l := range looks {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				l.look(w)
				took, err := w.blame(t.Context(), 1)
				if err != nil || took > 0 != l.notified || took > timeouts.MarkWatch ||
					len(w.notified) > 0 != l.notified {
					t.Errorf("the blame took %v, %v; client 2 was told %v", took, err, w.notified)
				}
			})
		})
	}
}

// A blame waits for a client only until that has acknowledged the callback. Later blames do not wait for it either.
func TestAck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.look(fop.LookupReq{GFID: w.gfid})
		took := make(chan time.Duration)
		for range 2 {
			go func() {
				d, _ := w.blame(t.Context(), 1)
				took <- d
			}()
		}
		synctest.Wait()
		if len(w.notified) != 2 {
			t.Fatalf("client 2 was told %v", w.notified)
		}
		time.Sleep(time.Millisecond)
		for _, e := range w.notified {
			w.ack(e)
		}
		for range 2 {
			if d := <-took; d != time.Millisecond {
				t.Errorf("a blame took %v", d)
			}
		}
		if d, _ := w.blame(t.Context(), 1); d != 0 {
			t.Errorf("a blame took %v although no client relies on anything", d)
		}
	})
}

// A client that reads again after a blame relies on what it reads then, although it acknowledges late.
func TestLookAfterBlame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.look(fop.LookupReq{GFID: w.gfid})
		go w.blame(t.Context(), 1)
		synctest.Wait()
		w.look(fop.LookupReq{GFID: w.gfid})
		w.ack(w.notified[0])
		if d, _ := w.blame(t.Context(), 1); d == 0 {
			t.Error("the second look is forgotten")
		}
	})
}

// To take blame back calls no client. A client that gives up waiting does not get a success for its blame.
func TestBlameEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.look(fop.LookupReq{GFID: w.gfid})
		if d, err := w.blame(t.Context(), 0xff); d != 0 || err != nil {
			t.Errorf("taking blame back took %v, %v", d, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if d, err := w.blame(ctx, 1); d != time.Millisecond || !errors.Is(err, syscall.EINTR) {
			t.Errorf("a blame that is given up: %v, %v", d, err)
		}
	})
}

// A client with a write delegation is waited for before another one sees the inode, until it is lost.
func TestLookWaitsForBufferedChanges(t *testing.T) {
	for _, ends := range []struct {
		how string
		do  func(w *world, yield xlator.Event)
	}{
		{"acknowledges", func(w *world, e xlator.Event) {
			w.x.Brick().Ack(w.t.Context(), &fop.AckReq{Req: by(1), Callback: e.Callback})
		}},
		{"is disconnected", func(w *world, _ xlator.Event) {
			w.x.Disconnect(w.t.Context(), &fop.DisconnectReq{Client: 1})
		}},
	} {
		t.Run(ends.how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				yields := make(chan xlator.Event, 1)
				w.x.Watch(func(e xlator.Event) {
					if e.Kind == xlator.RecallWrite && e.Client == 1 {
						yields <- e
					}
				})
				mark := fop.Xattr{Name: "trusted.afr.dirty", Value: []byte{0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0}}
				r, err := w.x.Xattrop(t.Context(), &fop.XattropReq{Req: by(1), GFID: w.gfid, Op: fop.XattropAdd32,
					Deltas: []fop.Xattr{mark}, WriteDelegation: true})
				if err != nil || !r.WriteDelegation {
					t.Fatalf("no write delegation: %+v, %v", r, err)
				}
				const silent = 8 * time.Second
				go func() {
					e := <-yields
					time.Sleep(silent)
					ends.do(w, e)
				}()
				begin := time.Now()
				if _, err := w.x.Stat(t.Context(), &fop.StatReq{Req: by(2), GFID: w.gfid}); err != nil {
					t.Fatal(err)
				}
				if took := time.Since(begin); took != silent {
					t.Errorf("another client saw the inode after %v", took)
				}
			})
		})
	}
}

// A client has lost its connection, and is back under its old number. The end of its grace period takes nothing that it
// keeps since.
func TestReaderOutlivesGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, recalled := newWorld(t), false
		w.x.Watch(func(e xlator.Event) { recalled = recalled || e.Kind == xlator.Recall && e.Client == 2 })
		caching := by(2)
		caching.ReadDelegation = true
		_, lost := w.x.Disconnect(t.Context(), &fop.DisconnectReq{Client: 2, Programs: fop.KeepProgramLocks})
		_, kept := w.x.Stat(t.Context(), &fop.StatReq{Req: caching, GFID: w.gfid})
		_, ended := w.x.Disconnect(t.Context(), &fop.DisconnectReq{Client: 2, Programs: fop.DropLostLocks})
		_, changed := w.x.Setattr(t.Context(), &fop.SetattrReq{Req: by(1), GFID: w.gfid, Valid: fop.SetMode})
		if err := errors.Join(lost, kept, ended, changed); err != nil || !recalled {
			t.Errorf("the client got a callback: %v; %v", recalled, err)
		}
	})
}

// A client that has given its locks back leaves without a warning, also if it had asked twice for a write delegation.
func TestOrderlyEndIsNoWarning(t *testing.T) {
	w := newWorld(t)
	w.x.Watch(func(e xlator.Event) {
		if e.Kind == xlator.Invalidate {
			t.Errorf("clients are told %+v", e)
		}
	})
	dirty := func(n ...byte) []fop.Xattr {
		return []fop.Xattr{{Name: "trusted.afr.dirty", Value: append(n, make([]byte, 8)...)}}
	}
	for _, mark := range [][]fop.Xattr{dirty(0, 0, 0, 1), dirty(0, 0, 0, 0)} {
		r, err := w.x.Xattrop(t.Context(), &fop.XattropReq{Req: by(1), GFID: w.gfid, Op: fop.XattropAdd32, Deltas: mark,
			WriteDelegation: true})
		if err != nil || !r.WriteDelegation {
			t.Fatalf("no write delegation: %+v, %v", r, err)
		}
	}
	_, released := w.x.Release(t.Context(), &fop.ReleaseReq{Req: by(1),
		Items: []fop.ReleaseItem{{GFID: w.gfid, Undo: dirty(0xff, 0xff, 0xff, 0xff)}}})
	_, gone := w.x.Disconnect(t.Context(), &fop.DisconnectReq{Client: 1})
	_, seen := w.x.Stat(t.Context(), &fop.StatReq{Req: by(2), GFID: w.gfid})
	if err := errors.Join(released, gone, seen); err != nil {
		t.Fatal(err)
	}
}
