package healing

import (
	"github.com/gofs/gofs/xlators/fop"
)

// Kind is how the healing of an inode ended; of several, the greatest counts.
type Kind int

const (
	Nothing    Kind = iota // was to be done
	Healed                 // all copies that could be reached are equal, and say so
	Partly                 // something waits: for a brick, or for another inode to be healed first
	Busy                   // another healer, or a client that is at work, has the inode
	SplitBrain             // the marks do not tell which copy is right
	Failed                 // a brick refused what was asked of it
)

func (k Kind) String() string {
	return [...]string{"nothing", "healed", "partly", "busy", "split-brain", "failed"}[k]
}

// Outcome is what came of healing an inode.
type Outcome struct {
	Kind          Kind
	BytesCompared int64 // on the source
	BytesWritten  int64 // to all sinks
	NamesMade     int64
	NamesRemoved  int64
	// Made are directories that healing began on some brick: it goes on in them.
	Made []fop.GFID
	// First are names that are to be healed before: what waits belongs there, or below. Not all, if they are many.
	First []fop.Link
	// Why says what is missing, if Kind is greater than Healed.
	Why string
	// Finding describes, for the operator, a difference that Compare found and that no mark explained.
	Finding string
}

// Add joins another outcome of the same inode.
func (o *Outcome) Add(p Outcome) {
	if p.Kind > o.Kind {
		o.Kind, o.Why = p.Kind, p.Why
	}
	o.BytesCompared += p.BytesCompared
	o.BytesWritten += p.BytesWritten
	o.NamesMade += p.NamesMade
	o.NamesRemoved += p.NamesRemoved
	o.Made = append(o.Made, p.Made...)
	o.First = append(o.First, p.First...)
}

// Note records why the healing has ended in a kind, unless it has a worse one already.
func (o *Outcome) Note(k Kind, why string) { o.Add(Outcome{Kind: k, Why: why}) }
