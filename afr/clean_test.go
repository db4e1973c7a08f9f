package afr

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// nothingPending is a brick whose index lists nothing.
type nothingPending struct{ xlator.Pass }

type nothingPendingControl struct {
	xlator.Brick
	b *nothingPending
}

func (b *nothingPending) Brick() xlator.Brick { return nothingPendingControl{b.Child.Brick(), b} }

func (c nothingPendingControl) Pending(context.Context, *fop.PendingReq) (*fop.PendingReply, error) {
	return &fop.PendingReply{}, nil
}

// TestRequestsOfACleanSet: no copy has missed anything, so that one brick answers for all. A program that looks at
// many files costs one request for each, not one to each brick.
func TestRequestsOfACleanSet(t *testing.T) {
	const files = 200
	for name, before := range map[string]func(t *testing.T, c *client){
		"after a pause": func(*testing.T, *client) { time.Sleep(time.Minute) },
		"while disks are slow to make changes durable": func(t *testing.T, c *client) {
			f, _ := create(t, c, "changed")
			f.Close()
			time.Sleep(3 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bs := newBricks(t, 3)
				for i := range bs {
					bs[i] = &nothingPending{xlator.Pass{Child: bs[i]}}
				}
				c := bs.client(t, 1, nil)
				defer c.Close()
				for i := range files {
					f, _ := create(t, c, fmt.Sprint(i))
					f.Close()
				}
				time.Sleep(time.Minute)
				var lookups atomic.Int32
				for _, l := range c.links {
					l.SetRule(func(op fop.Fop, _ any) faults.Action {
						switch op {
						case fop.OpLookup:
							lookups.Add(1)
						case fop.OpRelease:
							return faults.Action{Delay: 10 * time.Second}
						}
						return faults.Action{Delay: time.Millisecond}
					})
				}
				before(t, c)
				lookups.Store(0)
				for i := range files {
					q := &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: fmt.Sprint(i)}
					if _, err := c.Lookup(ctx, q); err != nil {
						t.Fatal(err)
					}
				}
				if n := lookups.Load(); n > files+10 {
					t.Errorf("%d files cost %d requests", files, n)
				}
			})
		})
	}
}
