package quota

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/internal/rules/tally"
	"github.com/gofs/gofs/xlators/fop"
)

const testLimit = 10 << 20

var onRoot = []fop.GFID{fop.RootGFID}

// A volume is three subvolumes with a limit on the root, behind a network with random delays.
type volume struct {
	books    [3]*tally.Book
	online   atomic.Int32 // how many of them answer
	requests atomic.Int32
}

func newVolume() *volume {
	v := &volume{}
	v.online.Store(3)
	for i := range v.books {
		v.books[i] = tally.New(nil, nil)
		v.books[i].SetLimits(1, map[fop.GFID]fop.Space{fop.RootGFID: {Bytes: testLimit}}, nil)
		v.books[i].BeginScan()
		v.books[i].EndScan()
	}
	return v
}

func delay() { time.Sleep(rand.N(20 * time.Millisecond)) }

// A client buffers its writes.
type client struct {
	*volume
	id       uint64
	r        *reservations
	buffered sync.WaitGroup
}

func (v *volume) newClient(t *testing.T) *client {
	c := &client{volume: v, id: rand.Uint64()}
	c.r = newReservations(c, newScopes(c), 0)
	t.Cleanup(func() { c.buffered.Wait(); c.r.close() })
	return c
}

func (c *client) Quota(_ context.Context, q *fop.QuotaReq) (*fop.QuotaReply, error) {
	if c.requests.Add(1); q.Flush {
		c.buffered.Wait()
		return &fop.QuotaReply{}, nil
	}
	var replies []*fop.QuotaReply
	for _, i := range rand.Perm(int(c.online.Load())) {
		delay()
		replies = append(replies, c.books[i].Renew(c.id, q.Reservations))
	}
	sum := fop.QuotaOfSubvolumes(replies)
	sum.Partial = len(replies) < len(c.books)
	return sum, nil
}

func (c *client) write(subvolume int, n int64) error {
	charge, err := c.r.charge(context.Background(), onRoot, fop.Space{Bytes: n})
	if err != nil {
		return err
	}
	defer charge.release()
	q := &fop.WritevReq{Req: fop.Req{Later: func(fop.GFID) func(error) { return func(error) {} }}}
	done := holding(charge, q).Later(fop.GFID{})
	c.buffered.Go(func() {
		time.Sleep(rand.N(300 * time.Millisecond))
		c.books[subvolume].Change(fop.NewGFID(), tally.Charge{},
			tally.Charge{Parents: onRoot, Usage: fop.Usage{Bytes: n, Files: 1}}, true)
		delay()
		done(nil)
	})
	return nil
}

func TestClientsNeverOvershoot(t *testing.T) {
	for range 30 {
		synctest.Test(t, func(t *testing.T) {
			v := newVolume()
			var total atomic.Int64
			var wg sync.WaitGroup
			for range 8 {
				c := v.newClient(t)
				wg.Go(func() {
					for c.write(rand.N(3), 64<<10) == nil {
						total.Add(64 << 10)
						delay()
					}
				})
			}
			if wg.Wait(); total.Load() != testLimit {
				t.Errorf("they wrote %d bytes of %d", total.Load(), testLimit)
			}
		})
	}
}

func TestIdleClientReturnsItsReservationAndFallsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume()
		for _, n := range []int64{4096, testLimit - 4096} {
			if err := v.newClient(t).write(0, n); err != nil {
				t.Fatal(n, err)
			}
		}
		time.Sleep(2 * idleTime)
		v.requests.Store(0)
		if time.Sleep(time.Hour); v.requests.Load() > 0 {
			t.Errorf("%d requests", v.requests.Load())
		}
	})
}

// A client that trickles must not sit on space that another one needs.
func TestBusyClientReservesLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume()
		var wg sync.WaitGroup
		defer wg.Wait()
		logger := v.newClient(t)
		wg.Go(func() {
			for range 150 {
				logger.write(0, 4096)
				time.Sleep(100 * time.Millisecond)
			}
		})
		time.Sleep(time.Second)
		if err := v.newClient(t).write(0, 9<<20); err != nil {
			t.Error(err)
		}
	})
}

func TestOfflineSubvolumeStillCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVolume().newClient(t)
		c.write(2, testLimit/2)
		time.Sleep(time.Minute)
		c.online.Store(2)
		if err := c.write(0, testLimit/2); err != nil {
			t.Error(err)
		}
		if err := c.write(0, 4096); err != syscall.EDQUOT {
			t.Error(err)
		}
	})
}

func TestNewClientWaitsForOfflineSubvolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume()
		v.newClient(t).write(2, testLimit-4096)
		time.Sleep(time.Minute)
		v.online.Store(2)
		c := v.newClient(t)
		if err := c.write(0, testLimit/2); err != syscall.ENOTCONN {
			t.Errorf("while the usage is unknown: %v", err)
		}
		v.online.Store(3)
		if err := c.write(0, 4096); err != nil {
			t.Errorf("afterwards: %v", err)
		}
	})
}

func TestSecondOfflineSubvolumeStillCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newVolume().newClient(t)
		for _, leaving := range []int{2, 1} {
			if err := c.write(leaving, testLimit/2); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Second)
			c.online.Store(int32(leaving))
			time.Sleep(2 * time.Second)
		}
		if err := c.write(0, 4096); err != syscall.EDQUOT {
			t.Error(err)
		}
	})
}
