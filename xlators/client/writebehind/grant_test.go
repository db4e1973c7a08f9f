package writebehind

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// granting is a volume that grants up to a given amount.
type granting struct {
	xlator.Pass
	mu         sync.Mutex
	most, held fop.Space // guarded by mu
}

type grantingControl struct {
	xlator.Brick
	g *granting
}

func (g *granting) Brick() xlator.Brick { return grantingControl{xlator.BareBrick{}, g} }

func (c grantingControl) Grant(_ context.Context, q *fop.GrantReq) (*fop.Space, error) {
	c.g.mu.Lock()
	defer c.g.mu.Unlock()
	grant := q.Want.Min(c.g.most)
	c.g.held = grant.Max(c.g.held.Min(q.Committed))
	return &grant, nil
}

func TestLifeOfGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, err := mem.New(xlator.Env{}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		bricks := &granting{Pass: xlator.Pass{Child: m}, most: fop.Space{Bytes: 3 * blockSize}}
		b, set := over(t, bricks)
		defer b.Close()
		b.accounts[0], set.delay = account{}, time.Minute
		u, off := &user{t: t, b: b}, int64(0)
		_, f := u.create(0)
		defer f.Close()
		fits := func(when string, want bool) {
			t.Helper()
			b.mu.Lock()
			got := b.take(fop.AllSets, fop.Space{Bytes: 1})
			b.mu.Unlock()
			if time.Sleep(2 * timeouts.GrantRenewal); got != want {
				t.Errorf("%s: buffered is %v, want %v", when, got, want)
			}
		}
		holds := func(when string, after time.Duration, blocks int64) {
			t.Helper()
			time.Sleep(after)
			bricks.mu.Lock()
			defer bricks.mu.Unlock()
			if bricks.held.Bytes != blocks*blockSize {
				t.Errorf("%s: the bricks hold %d bytes, want %d blocks", when, bricks.held.Bytes, blocks)
			}
		}
		fits("before the first grant", false)
		for ; off < 3*blockSize; off += blockSize {
			u.write(f, off, string(make([]byte, blockSize)))
		}
		holds("with a backlog", 2*idleTime, 3)
		fits("while the backlog fills the grant", false)
		holds("when idle", time.Hour, 0)
		fits("after a pause", false)
		fits("with a new grant", true)
		set.w.Tell(xlator.Event{Kind: xlator.Recall})
		fits("after a reconnect", false)
		fits("with the new connection's grant", true)
		bricks.mu.Lock()
		bricks.most = fop.Space{}
		bricks.mu.Unlock()
		holds("after a recall", 2*timeouts.GrantRenewal, 0)
		fits("after a recall", false)
	})
}
