package locate

import (
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// absentFor is how long a name that was on no subvolume is taken to be on none but its hashed one. Another client may
// have made it there meanwhile; to make it on another subvolume it would have put a linkto file there first.
//
// Bricks notice that the name's range has left them, but not that it has left and come back. The name may have been
// made elsewhere in between (rebalanced arbiter, seed 100010591). That takes two jobs, so this time must be shorter
// than the pause between jobs. A program's create follows its lookup within about one round trip.
const absentFor = 50 * time.Millisecond

// absences are names that were just looked for on all subvolumes in vain. Programs do so before they make a file.
type absences struct {
	slots [64]atomic.Pointer[absence]
}

type absence struct {
	at     fop.Link
	hashed int // its hashed subvolume then; another client may have made it there before the layout changed
	is     time.Time
}

func (a *absences) slot(l fop.Link) *atomic.Pointer[absence] {
	return &a.slots[(layout.Hash(l.Name)+uint32(l.Parent[15]))%uint32(len(a.slots))]
}

func (a *absences) Remember(l fop.Link, hashed int) { a.slot(l).Store(&absence{l, hashed, time.Now()}) }

// Forget reports whether the name l is known to be absent, before this client makes it. That is not believed twice: the
// new file may migrate away, and its name belong here again at once (rebalanced replica 3, seed 82204).
func (a *absences) Forget(l fop.Link, hashed int) (was bool) {
	n := a.slot(l).Load()
	return n != nil && n.at == l && a.slot(l).CompareAndSwap(n, nil) && n.hashed == hashed &&
		time.Since(n.is) < absentFor
}
