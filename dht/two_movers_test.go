package dht

import (
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// A mover copies a file ahead. At each of its requests a mover of small files comes for the same file, and then a
// program changes it. There is one file, with the program's change.
func TestSmallMoverBesideAnother(t *testing.T) {
	for at, came := 0, true; came && !t.Failed(); at++ {
		synctest.Test(t, func(t *testing.T) {
			subs, c := newSubs(t, 2), lostLock{how: "large"}
			user, mover := newMortal(t, subs, 1, math.MaxInt), newMortal(t, subs, 2, math.MaxInt)
			mover.moves.CopiedAhead = 0
			dir := dirs(t, user.distribute, fop.RootGFID, "dir")
			name, g := c.misplace(t, user.distribute, dir)
			var others sync.WaitGroup
			var sent atomic.Int64
			for _, l := range mover.links {
				l.SetRule(func(fop.Fop, any) faults.Action {
					if sent.Add(1) == int64(at+1) {
						others.Go(func() {
							migrateAs("small", user.distribute, dir, name)
							c.change(t, user, g)
						})
						time.Sleep(time.Minute) // they are done by then, or wait for the first mover
					}
					return faults.Action{}
				})
			}
			mover.Migrate(ctx, dir, name, nil)
			others.Wait()
			if came = sent.Load() > int64(at); came {
				c.check(t, subs, dir, name, g)
			}
			if t.Failed() {
				t.Logf("at request %d", at)
			}
		})
	}
}
