package trail_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/cluster/trail"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

const roundTrip = 20 * time.Millisecond

var (
	ctx  = context.Background()
	root = fop.Req{Caller: &fop.Caller{}}
)

// A farBrick is a connection on which a compound takes roundTrip.
type farBrick struct {
	*faults.Faults
	brick xlator.Xlator
}

func (b farBrick) Eject(string) { b.SetDown(true) }

func (b farBrick) Compound(ctx context.Context, qs []any) []xlator.Result[any] {
	time.Sleep(roundTrip)
	return xlator.Compound(ctx, b.Faults, qs)
}

// A rig is a queue over a farBrick, and what became of its trailing requests.
type rig struct {
	*trail.Queue
	far farBrick

	mu      sync.Mutex
	answers []error // guarded by mu
}

func newRig(t *testing.T) *rig {
	disk, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	brick, _ := locks.New(xlator.Env{}, nil, []xlator.Xlator{disk})
	link, _ := faults.New(xlator.Env{}, nil, []xlator.Xlator{brick})
	far := farBrick{link.(*faults.Faults), brick}
	far.SetClient(1)
	r := &rig{Queue: trail.Over(far), far: far}
	r.SetReview(func(_, _ any, err error) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.answers = append(r.answers, err)
		return err
	})
	return r
}

// script runs f under a virtual clock.
func script(t *testing.T, f func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		defer r.Close()
		f(r)
	})
}

// trailing returns the header of a request that trails.
func (r *rig) trailing() fop.Req {
	return fop.Req{Caller: root.Caller, Session: r.Session(), Trailing: &fop.Trailing{}}
}

// mkdir queues the creation of a directory.
func (r *rig) mkdir(parent fop.GFID, name string) fop.GFID {
	g := fop.NewGFID()
	r.Mkdir(ctx, &fop.MkdirReq{Req: r.trailing(), Parent: parent, Name: name, GFID: g, Mode: 0o755})
	return g
}

func (r *rig) stat(g fop.GFID) error {
	_, err := r.Stat(ctx, &fop.StatReq{Req: root, GFID: g})
	return err
}

func TestConformance(t *testing.T) {
	xlatortest.Run(t, func(t *testing.T) xlator.Xlator { return newRig(t).Queue }, xlatortest.DirectIO,
		xlatortest.HiddenNames, xlatortest.ACL)
}

// Q1 and Q2: a chain of requests costs its sender nothing, and the next request finds all of it done.
func TestChainTakesTwoRoundTrips(t *testing.T) {
	script(t, func(r *rig) {
		began, dir := time.Now(), fop.RootGFID
		for range 100 {
			dir = r.mkdir(dir, "d")
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("queueing took %v", took)
		}
		if err := r.stat(dir); err != nil || time.Since(began) > 2*roundTrip {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

// Q3: nothing is performed after a failure, and each sender learns of that. The next session starts afresh.
func TestFailureEndsSession(t *testing.T) {
	script(t, func(r *rig) {
		first, _, third := r.mkdir(fop.RootGFID, "a"), r.mkdir(fop.RootGFID, "a"), r.mkdir(fop.RootGFID, "b")
		late := r.trailing()
		if err := r.stat(first); err != syscall.ENOTCONN {
			t.Errorf("a request after the failure: %v", err)
		}
		r.far.SetDown(false)
		r.Mkdir(ctx, &fop.MkdirReq{Req: late, Parent: first, Name: "late", GFID: fop.NewGFID()})
		if err := r.stat(r.mkdir(first, "next")); err != nil || r.stat(third) == nil {
			t.Errorf("in the next session: %v; the directory after the failure: %v", err, r.stat(third))
		}
		want := []error{nil, syscall.EEXIST, syscall.ENOTCONN, syscall.ENOTCONN, nil}
		if !slices.Equal(r.answers, want) {
			t.Errorf("the senders were told %v, want %v", r.answers, want)
		}
	})
}

// The queue is bounded, so a brick that cannot keep up slows its client down.
func TestFullQueueWaits(t *testing.T) {
	script(t, func(r *rig) {
		began := time.Now()
		for k := range 3000 {
			r.mkdir(fop.RootGFID, fmt.Sprint(k))
		}
		if time.Since(began) < 2*roundTrip {
			t.Errorf("3,000 requests were queued within %v", time.Since(began))
		}
	})
}

// A file that was unlinked lasts until the requests before its Close are done, and no longer.
func TestCloseKeepsItsPlace(t *testing.T) {
	script(t, func(r *rig) {
		g := fop.NewGFID()
		made, _ := r.Create(ctx, &fop.CreateReq{Req: r.trailing(), Parent: fop.RootGFID, Name: "f", GFID: g})
		time.Sleep(roundTrip * 3 / 2)
		r.Unlink(ctx, &fop.UnlinkReq{Req: r.trailing(), Parent: fop.RootGFID, Name: "f"})
		r.Setattr(ctx, &fop.SetattrReq{Req: r.trailing(), GFID: g, Valid: fop.SetMode, Mode: 0o600})
		made.File.Close()
		if err := r.stat(g); err != syscall.ESTALE || !slices.Equal(r.answers, make([]error, 3)) {
			t.Errorf("stat: %v; the senders were told %v", err, r.answers)
		}
	})
}

// Another client has a lock on this brick alone. The queue waits for it, but not for ever.
func TestQueueWaitsForLock(t *testing.T) {
	for held, want := range map[time.Duration]error{10 * roundTrip: nil, time.Minute: syscall.ENOTCONN} {
		script(t, func(r *rig) {
			other := fop.EntrylkReq{Req: fop.Req{Caller: &fop.Caller{Client: 2}}, GFID: fop.RootGFID, Domain: "d",
				Cmd: fop.LockWait}
			ours := *fop.With(&other, r.trailing())
			r.far.brick.Entrylk(ctx, &other)
			other.Cmd = fop.LockUnlock
			defer time.AfterFunc(held, func() { r.far.brick.Entrylk(ctx, &other) }).Stop()
			began := time.Now()
			r.Entrylk(ctx, &ours)
			if err := r.stat(r.mkdir(fop.RootGFID, "d")); err != want || time.Since(began) < 10*roundTrip {
				t.Errorf("behind a lock that is held for %v: %v after %v", held, err, time.Since(began))
			}
		})
	}
}
