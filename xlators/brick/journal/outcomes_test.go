package journal

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// listStore is a Store that is read before the journal changes again.
type listStore []*fop.EpochState

func (s *listStore) Append(e *fop.EpochState) bool { *s = append(*s, new(*e)); return true }
func (s *listStore) Replace(all []*fop.EpochState) { *s = all }

// An outcome is kept once it is final, survives restarts, and becomes unknown if the journal is lost.
func TestOutcomeOfRmdir(t *testing.T) {
	for name, c := range map[string]struct {
		end  fop.JournalReq // of the epoch; zero: the brick is alone
		want fop.Outcome
	}{
		"alone":     {want: fop.OutcomeDone},
		"agreed":    {fop.JournalReq{Step: fop.JournalForget}, fop.OutcomeDone},
		"done":      {decision(fop.Verdict{Done: 1}), fop.OutcomeDone},
		"committed": {decision(fop.Verdict{Commit: []fop.Record{{Seq: 1}}}), fop.OutcomeDone},
		"aborted":   {decision(fop.Verdict{Complete: true}), fop.OutcomeNotDone},
		"undecided": {decision(fop.Verdict{}), fop.OutcomeUnknown},
	} {
		synctest.Test(t, func(t *testing.T) {
			ok := func(_ any, err error) {
				if t.Helper(); err != nil {
					t.Fatal(name, ": ", err)
				}
			}
			disk, err := mem.New(xlator.Env{Name: "m"}, nil, nil)
			ok(disk, err)
			defer disk.Close()
			ctx, store := t.Context(), &listStore{}
			j := Over(disk, store, nil)
			h := fop.Req{Caller: &fop.Caller{}, ID: &fop.RequestID{Client: fop.NewGFID(), Number: 1}}
			question := &fop.DecideReq{Req: h, What: fop.DecideOutcome, Began: fop.TimeOf(time.Now())}
			ok(j.Mkdir(ctx, &fop.MkdirReq{Req: h, Parent: fop.RootGFID, Name: "d", GFID: fop.NewGFID()}))
			if c.end.Step != 0 {
				h.Stamp = &fop.Stamp{Seq: 1, Targets: 7}
				ok(j.Brick().Journal(ctx,
					&fop.JournalReq{Req: h, Step: fop.JournalOpen, Membership: fop.Membership{Bricks: 3, Members: 7}}))
			}
			ok(j.Rmdir(ctx, &fop.RmdirReq{Req: h, Parent: fop.RootGFID, Name: "d"}))
			if c.end.Step != 0 {
				if a, err := j.Decide(ctx, question); err != fop.ErrRecover {
					t.Errorf("%s: before the verdict: %v, %v", name, a, err)
				}
				ok(j.Brick().Journal(ctx, &c.end))
			}
			for restarts, want := range []fop.Outcome{c.want, c.want, c.want, fop.OutcomeUnknown} {
				if a, err := j.Decide(ctx, question); err != nil || a.Outcome != want {
					t.Errorf("%s: after %d restarts: %v, %v, want %v", name, restarts, a, err, want)
				}
				if time.Sleep(time.Second); restarts == 2 {
					*store = nil
				}
				j = Over(disk, store, *store)
			}
		})
	}
}

// A killer calls kill around each Rmdir.
type killer struct {
	xlator.Xlator
	kill func(after bool)
}

func (k killer) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	k.kill(false)
	defer k.kill(true)
	return k.Xlator.Rmdir(ctx, q)
}

// A brick that is a whole set is killed during an rmdir. That counts as done only if nobody else can have done it.
func TestBrickIsKilledBetweenItsEntries(t *testing.T) {
	for rival, want := range map[string]fop.Outcome{"none": fop.OutcomeDone, "earlier": fop.OutcomeUnknown,
		"meanwhile": fop.OutcomeUnknown} {
		disk, _ := mem.New(xlator.Env{Name: "m"}, nil, nil)
		defer disk.Close()
		var j *Journal
		var left listStore
		ctx, store := t.Context(), &listStore{}
		rmdir := func(id *fop.RequestID) {
			j.Rmdir(ctx, &fop.RmdirReq{Req: fop.Req{Caller: &fop.Caller{}, ID: id}, Parent: fop.RootGFID, Name: "d"})
		}
		interferes := rival == "meanwhile"
		j = Over(killer{disk, func(after bool) {
			if left = slices.Clone(*store); !after && interferes {
				interferes = false
				rmdir(nil)
			}
		}}, store, nil)
		disk.Mkdir(ctx, &fop.MkdirReq{Req: fop.OwnRequest(), Parent: fop.RootGFID, Name: "d", GFID: fop.NewGFID()})
		if rival == "earlier" {
			rmdir(nil)
		}
		id := &fop.RequestID{Client: fop.NewGFID(), Number: 1}
		rmdir(id)
		a, err := Over(disk, nil, left).Decide(ctx,
			&fop.DecideReq{Req: fop.Req{ID: id}, What: fop.DecideOutcome, Began: fop.TimeOf(time.Now())})
		if err != nil || a.Outcome != want {
			t.Errorf("rival %s: %v, %v, want %v", rival, a, err, want)
		}
	}
}

func decision(v fop.Verdict) fop.JournalReq {
	return fop.JournalReq{Step: fop.JournalDecide, Verdict: &v}
}

// What is dropped is never reported as not done, and a machine that makes up names displaces only its own.
func TestHistoriesAreBounded(t *testing.T) {
	hs, honest := histories{byClient: map[fop.GFID]*history{}}, fop.NewGFID()
	for n := range uint64(maxHistory + 1) {
		hs.set(&fop.RequestID{Client: honest, Number: 2*n + 1}, 1, fop.OutcomeDone)
	}
	for range maxWeight / historyWeight {
		hs.set(&fop.RequestID{Client: fop.NewGFID(), Number: 1}, 2, fop.OutcomeDone)
	}
	if hs.weight > maxWeight || hs.since == (fop.Time{}) {
		t.Errorf("the histories weigh %d, and are complete since %v", hs.weight, hs.since)
	}
	for n, want := range map[uint64]fop.Outcome{1: fop.OutcomeUnknown, 2: fop.OutcomeNotDone, 3: fop.OutcomeDone} {
		if got, since := hs.get(&fop.RequestID{Client: honest, Number: n}); got != want || since != (fop.Time{}) {
			t.Errorf("request %d has outcome %v since %v, want %v", n, got, since, want)
		}
	}
}

func TestOldestRemovalIsForgotten(t *testing.T) {
	var r removals
	first, second, last := fop.NewGFID(), fop.NewGFID(), fop.NewGFID()
	r.add(first, fop.GFID{})
	for range maxRemovals - 1 {
		r.add(second, fop.GFID{})
	}
	r.add(last, fop.GFID{})
	for g, want := range map[fop.GFID]bool{first: false, second: true, last: true} {
		if got, _ := r.outcome(fop.RemovalOf(g), fop.GFID{}); got == fop.OutcomeDone != want {
			t.Errorf("%v is remembered: %v, want %v", g, got, want)
		}
	}
}

// A request is stuck on one connection while its client asks about it over another, and then repeats it.
func TestLateRequestIsRefused(t *testing.T) {
	disk, _ := mem.New(xlator.Env{Name: "m"}, nil, nil)
	defer disk.Close()
	ctx, j, id := t.Context(), Over(disk, nil, nil), &fop.RequestID{Client: fop.NewGFID(), Number: 1}
	const stuck, next = 1, 2
	on := func(connection uint64) fop.Req { return fop.Req{Caller: &fop.Caller{Client: connection}, ID: id} }
	if _, err := j.Brick().Journal(ctx, &fop.JournalReq{Req: on(next), Step: fop.JournalOutcome}); err != nil {
		t.Fatal(err)
	}
	for _, connection := range []uint64{stuck, next, stuck} {
		disk.Mkdir(ctx, &fop.MkdirReq{Req: fop.OwnRequest(), Parent: fop.RootGFID, Name: "d", GFID: fop.NewGFID()})
		_, err := j.Rmdir(ctx, &fop.RmdirReq{Req: on(connection), Parent: fop.RootGFID, Name: "d"})
		if err == nil != (connection == next) {
			t.Errorf("on connection %d: %v", connection, err)
		}
	}
}
