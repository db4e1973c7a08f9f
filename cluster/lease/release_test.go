package lease

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/protocol/wire"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A releases is a brick that only counts what it is told to release.
type releases struct {
	xlator.Xlator
	t       *testing.T
	mu      sync.Mutex // a test may use one for several children
	items   int
	largest int // message, in bytes
}

func (b *releases) Release(_ context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.items += len(q.Items)
	b.largest = max(b.largest, len(wire.Release.Req.Append(nil, q)))
	return &fop.ReleaseReply{}, nil
}

// Leases that are given up together do not make a message longer than the wire takes: their locks would stay.
func TestUnlockInParts(t *testing.T) {
	var regionsOfOne fop.Spans
	for k := range int64(fop.MostSpans) {
		regionsOfOne.Add(fop.Span{Off: 1<<50 + 2*k, End: 1<<50 + 2*k + 1})
	}
	for name, c := range map[string]struct {
		leases  int
		changed fop.Spans
		blamed  set
	}{
		"many regions": {100, regionsOfOne, quorum.Of(1)},
		"many leases":  {60000, fop.Spans{}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bricks := [3]*releases{{t: t}, {t: t}, {t: t}}
			g, err := members.New(xlator.Env{Name: "r"}, nil, []xlator.Xlator{bricks[0], bricks[1], bricks[2]})
			if err != nil {
				t.Fatal(err)
			}
			defer g.StopWaiting()
			table := NewTable(g, plainLedger{}, time.Second)
			defer table.Close()
			ls := make([]*Lease, c.leases)
			for k := range ls {
				l := &Lease{
					in:       &Inode{gfid: fop.NewGFID()},
					granted:  7,
					complete: 7,
					dirty:    changes.One(changes.Data),
					session:  [quorum.MaxBricks]uint64{1, 1, 1},
				}
				l.regions.changed = c.changed
				if c.blamed != 0 {
					l.regions.noteBlame(g.All(), c.blamed)
				}
				ls[k] = l
			}
			table.unlock(ls)
			if b := bricks[0]; b.largest > wire.MaxRequest/2 || b.items != c.leases {
				t.Errorf("%d items in messages of up to %d bytes", b.items, b.largest)
			}
		})
	}
}

// plainLedger writes counters of a realistic size.
type plainLedger struct{ Ledger }

func (plainLedger) Dirty(c changes.Counters) fop.Xattr {
	return fop.Xattr{Name: fop.DirtyXattr, Value: c.Bytes()}
}

func (plainLedger) Blame(c changes.Counters, missed quorum.Set) (deltas []fop.Xattr) {
	for i := range missed.Each {
		deltas = append(deltas, fop.Xattr{Name: fmt.Sprint("trusted.afr.volume-client-", i), Value: c.Bytes()})
	}
	return deltas
}
