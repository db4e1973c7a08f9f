package fop

import "bytes"

// A RequestID identifies a program's link, unlink, rmdir or rename in all its attempts, so that the client can ask for
// the outcome after a lost reply (docs/design/lost-replies.md). It is immutable.
type RequestID struct {
	Client GFID   // random, and not disclosed to clients with restricted rights
	Number uint64 // higher for later requests, and never 0
}

// RemovalOf returns the ID that stands for any program's unlink, rmdir or rename that takes a name from the inode
// g. Only OutcomeDone means something for it: g has lost a name, and so its creation had taken effect.
func RemovalOf(g GFID) *RequestID { return &RequestID{Number: g.Ino()} }

// notePrefix tells notes from the IDs of namespace operations, whose header may come with an open too.
const notePrefix = "gofsnote"

// NoteID returns the ID of the note about a change of a file's data (xlators/brick/journal/notes.go).
func NoteID(id RequestID) *RequestID {
	copy(id.Client[:], notePrefix)
	return &id
}

// IsNote reports whether the ID is one that NoteID returns.
func (id *RequestID) IsNote() bool { return bytes.HasPrefix(id.Client[:], []byte(notePrefix)) }

// An Outcome is what a brick, a set or a volume knows about the attempts at a request.
type Outcome uint8

const (
	// OutcomeUnrecorded leaves it to the names. The brick keeps no outcomes, or was killed during the request.
	OutcomeUnrecorded Outcome = iota
	OutcomeDone               // one has taken effect
	OutcomeNotDone            // none has
	OutcomeUnknown            // the record may have been lost
)

// A History has the outcomes of one client's latest requests on one brick. A request that it does not list has had no
// effect there, provided that its number is above Floor and that it began after Since. Times are by the brick's clock.
type History struct {
	Client   GFID // zero stands for all clients without a history of their own
	Since    Time
	Used     Time // when the last outcome was added
	Floor    uint64
	Requests []RequestOutcome // oldest first
}

// A RequestOutcome is an entry in a History.
type RequestOutcome struct {
	Number  uint64
	Outcome Outcome
}
