package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// TestMoversLeaveTimes: movers die at any of their requests, and no program changes anything. Lookups and healers end
// what was interrupted. All mtimes stay, or backups would copy everything again.
//
// GlusterFS has shown a directory with a new mtime after a mover of gofs was killed (tests/exchange).
func TestMoversLeaveTimes(t *testing.T) {
	eachSeed(t, byTier(1, 15, 30), func(t *testing.T, seed uint64) {
		for _, name := range []string{"rebalanced replica 2", "rebalanced arbiter"} {
			script(t, kind(name), func(s *sim) { s.moversLeaveTimes(seed) })
		}
	})
}

// moversLeaveTimes is one run of TestMoversLeaveTimes.
func (s *sim) moversLeaveTimes(seed uint64) {
	defer func() {
		if s.hasFailed() {
			logTrace(s.t, s.trace)
		}
	}()
	rng := rand.New(rand.NewPCG(seed, 0))
	var moving atomic.Bool
	s.watch = func(q sent) {
		if moving.Load() && movesDirectoryTime(q, s.start.Add(time.Second)) {
			s.fail("%v gives its directory a new time", q)
		}
	}
	c := s.connect(0)
	defer c.Close()
	v := s.newSettled(c, rng)
	for range 20 {
		time.Sleep(time.Millisecond)
		if said, err := v.change(s, c); err != nil {
			s.t.Fatalf("%s: %v", said, err)
		}
	}
	time.Sleep(8 * time.Second)
	moving.Store(true)
	want := v.mtimes(s, c)
	same := func(when string) {
		for g, got := range v.mtimes(s, c) {
			if got != want[g] {
				s.show(g)
				s.fail("%s the mtime of %s is %v, want %v", when, short(g), got, want[g])
			}
		}
	}
	for id := 910; id < 914 && !s.hasFailed(); id++ {
		s.moveUntil(id, rng.IntN(2), 1+rng.IntN(1000), func() {}, 0, nil)
		time.Sleep(time.Second)
		if rng.IntN(2) == 0 {
			v.check(s, c)
			same(fmt.Sprint("after mover ", id))
		}
		for set := range s.conf.sets {
			s.healSet(set)
		}
		v.check(s, c)
		same(fmt.Sprint("healed after mover ", id))
	}
}

// mtimes returns what a client sees of all directories and files.
func (v *settled) mtimes(s *sim, c *client) map[fop.GFID]fop.Time {
	all := map[fop.GFID]fop.Time{}
	look := func(g fop.GFID) {
		r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: g})
		if err != nil {
			s.fail("lookup of %s: %v", short(g), err)
			return
		}
		all[g] = r.Iatt.Mtime
	}
	for _, g := range v.dirs {
		look(g)
	}
	for _, p := range slices.SortedFunc(maps.Keys(v.names), place.order) {
		look(v.names[p].gfid)
	}
	return all
}

// movesDirectoryTime reports whether q changes a name, and gives the directory a time after quiet. To put the time back
// afterwards is not enough: the sender may die before that.
func movesDirectoryTime(q sent, quiet time.Time) bool {
	switch q.op {
	case fop.OpCreate, fop.OpMknod, fop.OpMkdir, fop.OpSymlink, fop.OpLink, fop.OpRename, fop.OpUnlink, fop.OpRmdir:
		by := q.q.(interface{ Header() *fop.Req }).Header().Caller
		return by == nil || by.Time.IsZero() || fop.TimeOf(quiet).Before(by.Time)
	}
	return false
}
