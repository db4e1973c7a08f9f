package members

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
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
	readSpread readMode = -1 // the option is not set: readByInode, but see spread.go for data
)

// reading is how a copy to read from is chosen.
type reading struct {
	configured  int // option read-subvolume(-index), or -1
	preferLocal bool
	onlyLocal   bool // option choose-local is set, and so holds even if the local disk is the limit
	mode        readMode
	salt        uint64 // differs between clients

	mu    sync.Mutex
	loads [quorum.MaxBricks]readLoad // guarded by mu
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
	if c.onlyLocal = opts.Str("choose-local", "") != ""; opts.Str("read-hash-mode", "") == "" {
		c.mode = readSpread
	}
	return err
}

// Prefer returns the child in s to read gfid from, or -1 if s is empty. Sound bricks come first. Unless one is
// configured, the read mode picks among the local data bricks, or failing that among all of them.
func (g *Group) Prefer(gfid fop.GFID, s quorum.Set) int {
	c := &g.reading
	s = g.candidates(s)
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

// candidates narrows s to the data bricks, and then to the sound ones, as far as it has any.
func (g *Group) candidates(s quorum.Set) quorum.Set {
	if d := s & g.Storing(); d != 0 {
		s = d
	}
	if b := g.Clean.belief.Load(); b != nil && s&b.sound != 0 { // the others grant no read delegations
		s &= b.sound
	}
	return s
}

// cost is what a read from child i costs, in the measure of a mode from readLeastBusy on. mu is held.
func (c *reading) cost(i int) float64 {
	l := &c.loads[i]
	switch c.mode {
	case readLeastBusy:
		return float64(l.underWay)
	case readFastest:
		return float64(l.took)
	}
	return float64(l.underWay+1) * float64(l.took)
}

// noteLatency records how long a read from child i took. mu is held.
func (c *reading) noteLatency(i int, took time.Duration) {
	if was := c.loads[i].took; was != 0 {
		took = was + (took-was)/8
	}
	for k := range c.loads {
		c.loads[k].took = c.loads[k].took * 127 / 128
	}
	c.loads[i].took = max(took, 1)
}
