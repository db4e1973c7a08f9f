package healing

import (
	"github.com/gofs/gofs/xlators/fop"
)

// Kind is how the healing of an inode ended. Greater values take precedence.
type Kind int

const (
	Nothing    Kind = iota // there was nothing to do
	Healed                 // all reachable copies are equal, and marked so
	Partly                 // something waits: for a brick, or for another inode to be healed first
	Busy                   // another healer or an active client holds the lock
	SplitBrain             // the marks do not tell which copy is right
	Failed                 // a brick returned an error
)

func (k Kind) String() string {
	return [...]string{"nothing", "healed", "partly", "busy", "split-brain", "failed"}[k]
}

// Outcome is the result of healing an inode.
type Outcome struct {
	Kind          Kind
	BytesCompared int64 // on the source
	BytesWritten  int64 // to all sinks
	NamesMade     int64
	NamesRemoved  int64
	FilesCopied   int64 // of NamesMade: small files created with their contents, which need no heal of their own
	// Made are the directories that were created on some brick, and need healing next.
	Made []fop.GFID
	// First are names to heal before retrying, because a waiting inode belongs at or below them. It may be truncated.
	First []fop.Link
	// Why says what is missing, if Kind is greater than Healed.
	Why string
	// Finding describes, for the operator, a difference that Compare found and that no mark explained.
	Finding string
	// Unrecorded says that work is left for which there is no mark, so that only another full heal will find it.
	Unrecorded bool
}

// Add joins another outcome of the same inode.
func (o *Outcome) Add(p Outcome) {
	if p.Kind > o.Kind {
		o.Kind, o.Why = p.Kind, p.Why
	}
	o.BytesCompared += p.BytesCompared
	o.BytesWritten += p.BytesWritten
	o.NamesMade += p.NamesMade
	o.FilesCopied += p.FilesCopied
	o.NamesRemoved += p.NamesRemoved
	o.Made = append(o.Made, p.Made...)
	o.First = append(o.First, p.First...)
}

// Note records k and its reason, unless the outcome is already as bad.
func (o *Outcome) Note(k Kind, why string) { o.Add(Outcome{Kind: k, Why: why}) }
