package dht

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// TestArrangingGivesWay: a mover has died in a large directory, and a client has begun to arrange that. The next mover
// does not wait until each name has a linkto file. Without a mover the client comes to its end.
func TestArrangingGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := newSubs(t, 2)
		user := newDHT(t, subs[:1])
		dir := dirs(t, user, fop.RootGFID, "dir")
		const names = 3 * locate.ArrangedAtOnce
		for i := range names {
			make1(t, user, dir, fmt.Sprint("f", i), fop.NewGFID(), false)
		}
		mover := drainer(t, subs, "v-dht-client-0")
		must(t, mover.tree.FixLayout(ctx, dir))
		lay, err := mover.tree.LayoutOf(ctx, new(subvols.Unnoticed()), dir)
		must(t, err)

		var linktos atomic.Int64
		client := ruled(t, subs, 7, func(_ int, op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpMknod {
				linktos.Add(1)
				a.Delay = time.Millisecond
			}
			return a
		})
		var arranging sync.WaitGroup
		arranging.Go(func() { client.finder.ArrangeBy(ctx, dir, lay) })
		time.Sleep(10 * time.Millisecond)
		end, err := mover.finder.BeginMoves(ctx, dir)
		must(t, err)
		if n := linktos.Load(); n == 0 || n > locate.ArrangedAtOnce {
			t.Errorf("the mover has waited for %d linkto files, want 1 to %d", n, locate.ArrangedAtOnce)
		}
		arranging.Wait()
		end()

		must(t, client.finder.ArrangeBy(ctx, dir, lay))
		if n := linktos.Load(); n != names {
			t.Errorf("%d of %d names have got a linkto file", n, names)
		}
	})
}
