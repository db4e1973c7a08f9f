package sim

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/ec"
	"github.com/gofs/gofs/ec/code"
	"github.com/gofs/gofs/xlators/fop"
)

// redoLogs is the fragment.Logs of a simulated disk.
type redoLogs struct {
	mu           sync.Mutex
	now, durable map[fop.GFID][]byte // guarded by mu; the bytes never change
	written      int                 // guarded by mu
}

func newRedoLogs() *redoLogs {
	return &redoLogs{now: map[fop.GFID][]byte{}, durable: map[fop.GFID][]byte{}}
}

func (l *redoLogs) List() ([]fop.GFID, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.SortedFunc(maps.Keys(l.now), fop.GFID.Compare),
		func(g fop.GFID) bool { return len(l.now[g]) == 0 }), nil
}

func (l *redoLogs) ReadAt(g fop.GFID, b []byte, off int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if int(off) > len(l.now[g]) || copy(b, l.now[g][off:]) < len(b) {
		return io.EOF
	}
	return nil
}

func (l *redoLogs) WriteAt(g fop.GFID, b []byte, off int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if int(off) != len(l.now[g]) {
		panic("a record is not written at the end of its log")
	}
	l.now[g], l.written = append(l.now[g], b...), l.written+len(b)
	return nil
}

func (l *redoLogs) Truncate(g fop.GFID, size int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.now[g] = l.now[g][:size:size]
	return nil
}

func (*redoLogs) WriteOut(fop.GFID) error { return nil }

func (l *redoLogs) Sync(gs []fop.GFID) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range gs {
		l.durable[g] = l.now[g]
	}
	return nil
}

// afterLoss is fsJournal.afterLoss for the logs. Each keeps a random part of its unsynced bytes, or goes back to what
// was last synced, even if it has been deleted since.
func (l *redoLogs) afterLoss(rng *rand.Rand, keepAll bool) *redoLogs {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := &redoLogs{now: maps.Clone(l.now), durable: maps.Clone(l.durable)}
	for _, g := range slices.SortedFunc(maps.Keys(l.now), fop.GFID.Compare) {
		kept, synced := l.now[g], l.durable[g]
		switch fate := rng.IntN(3); {
		case keepAll:
		case fate == 0:
			kept = synced
		case fate == 1 && len(kept) > len(synced):
			kept = kept[:len(synced)+rng.IntN(len(kept)-len(synced))]
		}
		if n.now[g] = slices.Clip(kept); !keepAll {
			n.durable[g] = n.now[g]
		}
	}
	return n
}

// codec returns nil unless the sets are dispersed.
func (c *config) codec() *ec.Codec {
	codec, _ := ec.NewCodec(c.replicas(), c.redundancy)
	return codec
}

// describeFragment replaces a copy's data by its committed version, which is what the bricks of a dispersed set have in
// common.
func (c *copied) describeFragment(xs []fop.Xattr) {
	c.fragment, c.data = c.data, ""
	if size := fop.PairOf(xs, fop.FragmentSizeXattr).Data; size > 0 {
		c.data = fmt.Sprint(size, " bytes in version ", fop.PairOf(xs, fop.FragmentVersionXattr).Data)
	}
}

// checkFragments checks that the healed fragments of a file fit together, on the set that begins with brick first.
func (s *sim) checkFragments(first int, g fop.GFID) {
	var fragments code.Fragments
	for i := range s.conf.replicas() {
		if fragments[i] = []byte(s.copyOf(first+i, g).fragment); len(fragments[i]) != len(fragments[0]) {
			s.fail("after healing, the fragments of %s differ in length", short(g))
			return
		}
	}
	if len(fragments[0]) > 0 && !s.conf.codec().Consistent(&fragments, quorum.All(s.conf.replicas())) {
		s.fail("after healing, the fragments of %s contradict each other", short(g))
	}
}
