// Package scale simulates a volume of 300 servers with 3,000 clients, for docs/reference/scaling.md:
//
//	GOFS_TIER=all go test ./tests/scale -v
//
// Each client is the real distribute translator. Each replica set of three servers is a single brick in memory, with
// the real locks and guard. Time is virtual, and every request takes the same time. So the figures count what
// distribution asks of the sets, and say nothing about speed. The simulation leaves out:
//
//   - Replication. A request to a set stands for one to three messages to its bricks, or more without a lease.
//   - The kernel's and the client's caches, write-back, delegations and space grants. A client knows the GFIDs of its
//     directories, and resolves no path after it has started.
//   - The network, with its connections, heartbeats and memory, and the daemons.
//   - Disks and queues. All sets stay half full and report no load, so no directory leaves a set for those reasons.
//   - Faults, rebalances, and files that clients share.
package scale

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gofs/gofs/dht/guard"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// roundTrip is how long each request takes.
const roundTrip = 200 * time.Microsecond

// A set stands for a replica set.
type set struct {
	xlator.Xlator
	disk xlator.Xlator
}

func newSet(t *testing.T) *set {
	disk, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	l, err := locks.New(xlator.Env{}, nil, []xlator.Xlator{disk})
	if err != nil {
		t.Fatal(err)
	}
	return &set{Xlator: guard.Over(l), disk: disk}
}

// A link is a client's connection to a set.
type link struct {
	*faults.Faults
	requests atomic.Int64
	watcher  atomic.Pointer[func(xlator.Event)] // nil after Close
}

func newLink(t *testing.T, client uint64, s *set) *link {
	x, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{s.Xlator})
	if err != nil {
		t.Fatal(err)
	}
	l := &link{Faults: x.(*faults.Faults)}
	l.SetClient(client)
	l.SetRule(func(fop.Fop, any) faults.Action {
		l.requests.Add(1)
		return faults.Action{Delay: roundTrip}
	})
	return l
}

// Watch takes one watcher. The set does not refer to it directly, or a closed client would stay on the heap.
func (l *link) Watch(f func(xlator.Event)) {
	l.watcher.Store(&f)
	l.Faults.Watch(func(e xlator.Event) {
		if f := l.watcher.Load(); f != nil {
			(*f)(e)
		}
	})
}

// Close leaves the set to the other clients.
func (l *link) Close() error {
	l.watcher.Store(nil)
	return nil
}

// A census is what the sets hold.
type census struct {
	files  []int            // by set, without linkto files
	copies map[fop.GFID]int // of each directory
}

// takeCensus walks the disk of each set.
func takeCensus(t *testing.T, sets []*set) census {
	c := census{files: make([]int, len(sets)), copies: map[fop.GFID]int{}}
	for i, s := range sets {
		files := map[fop.GFID]bool{}
		for todo := []fop.GFID{fop.RootGFID}; len(todo) > 0; todo = todo[1:] {
			entries, err := list(s.disk, todo[0], layout.LinktoXattr)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range entries {
				if _, isLinkto := fop.XattrOf(e.Xattrs, layout.LinktoXattr); e.Iatt.IsDir() {
					c.copies[e.Iatt.GFID]++
					todo = append(todo, e.Iatt.GFID)
				} else if !isLinkto {
					files[e.Iatt.GFID] = true
				}
			}
		}
		c.files[i] = len(files)
	}
	return c
}

// liveHeap returns the bytes that are in use.
func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // for what pools held
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
