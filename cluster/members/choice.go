package members

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// readMode is option read-hash-mode: which of several good copies is read, if neither read-subvolume nor choose-local
// has one to prefer.
type readMode int

const (
	readFirst     readMode = iota // the first
	readByInode                   // by GFID: the same for all clients
	readByClient                  // by GFID and client
	readLeastBusy                 // the fewest reads in flight from this client
	readFastest                   // the lowest recent latency
	readLeastWait                 // the least product of both
	readModes
)

// reading is how a copy to read from is chosen.
type reading struct {
	configured  int // option read-subvolume(-index), or -1
	preferLocal bool
	mode        readMode
	salt        uint64 // differs between clients
	loads       [quorum.MaxBricks]readLoad
}

// A readLoad holds one child's read statistics. It is kept only for the modes from readLeastBusy on.
type readLoad struct {
	underWay atomic.Int64
	// took is the average latency in nanoseconds, or 0 if unknown. It decays while other children are read, so that one
	// that was slow gets another try.
	took atomic.Int64
}

func (c *reading) configure(opts xlator.Options, names []string) error {
	index, err := opts.Int("read-subvolume-index", -1)
	if err != nil {
		return err
	}
	c.configured = int(index)
	if i := slices.Index(names, opts.Str("read-subvolume", "")); i >= 0 {
		c.configured = i
	}
	if c.preferLocal, err = opts.Bool("choose-local", true); err != nil {
		return err
	}
	mode, err := opts.Int("read-hash-mode", int64(readByInode))
	if err == nil && (mode < 0 || mode >= int64(readModes)) {
		err = fmt.Errorf("option read-hash-mode %d is out of range [0 - %d]", mode, readModes-1)
	}
	c.mode, c.salt = readMode(mode), rand.Uint64()
	return err
}

// Prefer returns the child in s to read gfid from, or -1 if s is empty. Sound bricks come first. Unless one is
// configured, the read mode picks among the local data bricks, or failing that among all of them.
func (g *Group) Prefer(gfid fop.GFID, s quorum.Set) int {
	c := &g.reading
	if d := s & g.Storing(); d != 0 {
		s = d
	}
	if b := g.Clean.belief.Load(); b != nil && s&b.sound != 0 { // the others grant no read delegations
		s &= b.sound
	}
	if c.configured >= 0 && s.Has(c.configured) {
		return c.configured
	}
	if l := s & g.preferredHere(); l != 0 {
		s = l
	}
	n := 0
	if c.mode != readFirst {
		h := uint64(gfid[15] ^ gfid[7])
		if c.mode == readByClient {
			h ^= c.salt
		}
		n = int(h % uint64(max(s.Len(), 1)))
	}
	for i := range s.Each {
		if n == 0 {
			return i
		}
		n--
	}
	return -1
}

// preferredHere returns the online children on this machine, if the volume prefers them.
func (g *Group) preferredHere() quorum.Set {
	if !g.reading.preferLocal {
		return 0
	}
	return g.View().Here
}

// PreferData is Prefer for a read of data.
func (g *Group) PreferData(gfid fop.GFID, s quorum.Set) int {
	first := g.Prefer(gfid, s)
	local := g.preferredHere()
	if g.reading.mode < readLeastBusy || first < 0 || first == g.reading.configured {
		return first
	}
	if local.Has(first) {
		s &= local
	}
	best := first // break ties as the other modes do
	for i := range (s & g.Storing()).Each {
		if g.reading.cost(i) < g.reading.cost(best) {
			best = i
		}
	}
	return best
}

// cost is what a read from child i costs, in the mode's measure.
func (c *reading) cost(i int) uint64 {
	l := &c.loads[i]
	switch c.mode {
	case readLeastBusy:
		return uint64(l.underWay.Load())
	case readFastest:
		return uint64(l.took.Load())
	}
	over, product := bits.Mul64(uint64(l.underWay.Load()+1), uint64(l.took.Load()))
	if over != 0 {
		return 1<<64 - 1
	}
	return product
}

// CountRead counts a read of data from child i; done is to be called at its end.
func (g *Group) CountRead(i int) (done func()) {
	c := &g.reading
	if c.mode < readLeastBusy {
		return func() {}
	}
	begin := time.Now()
	l := &c.loads[i]
	l.underWay.Add(1)
	return func() {
		l.underWay.Add(-1)
		now := max(int64(time.Since(begin)), 1)
		if was := l.took.Load(); was != 0 {
			now = was + (now-was)/8
		}
		l.took.Store(now) // losing a concurrent update is harmless
		for k := range g.All().Each {
			if k != i {
				o := &c.loads[k].took
				o.Store(o.Load() * 127 / 128)
			}
		}
	}
}
