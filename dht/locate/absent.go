package locate

import (
	"sync/atomic"

	"github.com/gofs/gofs/xlators/fop"
)

// absences remembers names that a lookup found on no subvolume, so that the create which usually follows need not ask
// them all again. As long as the hashed subvolume keeps its layout version, any other client has to create the name, or
// its linkto file, there. The create therefore carries that version, and the brick refuses it if it has another.
type absences struct {
	slots [64]atomic.Pointer[absence]
}

type absence struct {
	at     fop.Link
	hashed int
	hash   fop.NameHash // from the layout that was known before the lookup
}

func (a *absences) slot(n absence) *atomic.Pointer[absence] {
	return &a.slots[(n.hash.Sum+uint32(n.at.Parent[15]))%uint32(len(a.slots))]
}

func (a *absences) remember(n absence) { a.slot(n).Store(&n) }

// Take reports whether a name was found absent under the given layout version, and forgets that.
func (a *absences) Take(at fop.Link, hashed int, hash fop.NameHash) bool {
	want := absence{at, hashed, hash}
	n := a.slot(want).Swap(nil)
	return n != nil && *n == want
}
