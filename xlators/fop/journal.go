package fop

import (
	"cmp"
	"syscall"
)

// The messages of the namespace journal. docs/design/replication.md describes the protocol, xlators/brick/journal is
// the brick's side of it, and cluster/names is the client's. A set of bricks is a bit mask in which bit i stands for
// brick i.

const (
	// ErrEpochFenced is a brick's answer to an operation whose epoch is not open there. The operation had no effect.
	ErrEpochFenced = syscall.ECANCELED
	// ErrRecover is a brick's answer to a lock or a lookup while it awaits the verdict on an epoch. See Req.Recovers.
	ErrRecover = syscall.ERESTART
)

// JournalFile is the path of a brick's journal below HiddenDir.
const JournalFile = "unlink/gofs-journal"

// FullHealFile exists below HiddenDir while a "heal full" of the brick is unfinished.
const FullHealFile = "gofs-heal-full"

// MaxRecords is how many operations of an epoch may be undecided at once, so that its verdict fits in a message.
const MaxRecords = 2048

// An Epoch identifies a run of namespace operations by one client on one set of bricks. It ends when a connection
// changes or the bricks answer an operation differently.
type Epoch struct {
	Writer GFID   // random, and not disclosed to clients with restricted rights
	Number uint64 // counts the writer's epochs from 1
}

// Compare orders epochs by writer and then by number, with a result like that of cmp.Compare.
func (e Epoch) Compare(o Epoch) int {
	return cmp.Or(e.Writer.Compare(o.Writer), cmp.Compare(e.Number, o.Number))
}

// A Stamp makes a brick record a Link, Unlink, Rmdir or Rename before applying it.
type Stamp struct {
	Epoch Epoch
	Seq   uint64 // the operation's position in the epoch, from 1
	// Done says that every operation up to this position had the same result on all its targets, and needs no record.
	Done    uint64
	Targets uint32 // the bricks to which the operation is sent
	Prepare bool   // only record it, and return an empty reply
	// Final says that not even a refusal may abort a prepared operation once another brick has applied it, because it
	// deletes the only good copy of a file's data.
	Final bool
}

// Progress is how far an operation has come on one brick.
type Progress uint8

const (
	Prepared  Progress = iota + 1 // recorded, without effect so far
	Started                       // it may have taken effect
	Applied                       // it has taken effect
	Refused                       // it has failed without effect
	Overruled                     // the brick could not follow the verdict, and has marked its directories stale
	// Apparent means that it ended in a disk error or a crash, and the names are as if it had taken effect. They may
	// have been so before, as with the unlink of a name that never existed.
	Apparent
)

// InEffect reports whether the brick's names are as the operation would leave them.
func (p Progress) InEffect() bool { return p == Applied || p == Apparent }

// A Record is a namespace operation in a brick's journal. Exactly one of its requests is set.
type Record struct {
	Seq      uint64
	Targets  uint32
	Progress Progress
	Link     *LinkReq
	Unlink   *UnlinkReq
	Rmdir    *RmdirReq
	Rename   *RenameReq
	// Source is the inode that had the old name before a RenameExchange. The names alone do not show if one took
	// effect.
	Source GFID
}

// Names returns the one or two names that the operation changes, or nil if the record has no request.
func (r *Record) Names() []Link {
	switch {
	case r.Link != nil:
		return []Link{{r.Link.Parent, r.Link.Name}}
	case r.Unlink != nil:
		return []Link{{r.Unlink.Parent, r.Unlink.Name}}
	case r.Rmdir != nil:
		return []Link{{r.Rmdir.Parent, r.Rmdir.Name}}
	case r.Rename != nil:
		return []Link{{r.Rename.OldParent, r.Rename.OldName}, {r.Rename.NewParent, r.Rename.NewName}}
	}
	return nil
}

// Header returns the header of the operation's request, or an empty one if it has none.
func (r *Record) Header() *Req {
	switch {
	case r.Link != nil:
		return &r.Link.Req
	case r.Unlink != nil:
		return &r.Unlink.Req
	case r.Rmdir != nil:
		return &r.Rmdir.Req
	case r.Rename != nil:
		return &r.Rename.Req
	}
	return &Req{}
}

// ID returns the identity of the operation's request, or nil.
func (r *Record) ID() *RequestID { return r.Header().ID }

// A Membership is what a brick learns when an epoch is opened on it.
type Membership struct {
	Self, Bricks uint32 // the brick's position in its set, and the size of the set
	Members      uint32 // the bricks on which the epoch is opened
	// Stale is the XattropAdd32 delta with which the brick marks its own copy of a directory for healing.
	Stale []Xattr
	// NoReplay makes the brick mark itself stale rather than replay an operation. It is set for a writer with
	// restricted rights, which were checked against the files as they were when the request arrived, if it arrived at
	// all.
	NoReplay bool
}

// A Verdict is the outcome of all operations of an epoch. It is immutable.
type Verdict struct {
	Members uint32 // as in Membership; 0 if no brick remembered them
	Done    uint64 // as in Stamp
	// Commit lists the later operations that take effect, ordered by Seq. Their Progress is Applied if some brick is
	// known to have applied them, and otherwise Prepared.
	Commit []Record
	// Complete means that all other operations are aborted. If it is false, too many bricks had lost their records or
	// were offline to know, and the other operations are left as they are.
	Complete bool
}

// EpochPhase is the state of an epoch on one brick. Package xlators/brick/journal has the transitions.
type EpochPhase uint8

const (
	EpochOpen      EpochPhase = iota + 1 // operations are accepted
	EpochFenced                          // no more are, and the verdict is not known
	EpochDecided                         // the verdict is known, and not yet carried out
	EpochClosed                          // it is carried out, and kept for the other bricks
	EpochForgotten                       // nothing is kept
)

// EpochState is what one brick knows about an epoch.
type EpochState struct {
	Epoch Epoch
	Phase EpochPhase
	// Membership is zero if the epoch was never opened on this brick, or the brick has lost its journal since.
	Membership
	Done    uint64
	Records []Record // ordered by Seq
	// Promised and Accepted are Paxos ballots: the highest that has fenced the epoch, and the one that proposed
	// Verdict.
	Promised, Accepted uint64
	Verdict            *Verdict
	Connected          bool // the writer is still connected, and may yet ask for the verdict
	// Histories is set only in the entries of a brick's store, and adds to those of earlier entries.
	Histories []History
}

// A JournalStep is a message of the protocol. Each comment names the fields of JournalReq that the step uses.
type JournalStep uint8

const (
	JournalOpen    JournalStep = iota + 1 // Epoch, Membership: accept operations until this connection ends
	JournalFence                          // Epoch, Ballot: accept no more operations, and no lower ballot
	JournalPropose                        // Epoch, Ballot, Verdict: accept the verdict if this ballot fenced last
	JournalDecide                         // Epoch, Verdict: a quorum has accepted it, so carry it out
	JournalForget                         // Epoch: no brick needs it any more
	JournalFenced                         // Epoch: list the fenced epochs, starting after this one and wrapping around
	JournalEnded                          // Epoch: likewise for all that are not open
	// JournalOutcome asks about the request Req.ID, and fences the epochs that have a record of it. It fails with
	// ErrRecover if a verdict could change the answer, and with ENOTCONN while the request is being carried out.
	JournalOutcome
	// JournalRetract makes the outcome of the request Req.ID unknown, because its client is about to undo it.
	JournalRetract
)

// JournalReq is a step of the protocol. Errors: EINVAL if it is malformed, ENOSPC if the brick has too many epochs.
type JournalReq struct {
	Req
	Step       JournalStep
	Epoch      Epoch
	Membership Membership
	Ballot     uint64
	Verdict    *Verdict
	Own        bool // JournalDecide: the sender is the writer, which will not ask for the verdict again
	Except     GFID // JournalOutcome of a RemovalOf: this RequestID.Client's removals do not count
}

// JournalReply answers a JournalReq.
type JournalReply struct {
	Granted bool       // JournalFence and JournalPropose: no other ballot was in the way
	State   EpochState // JournalFence and JournalDecide: the state afterwards
	Epochs  []Epoch    // the listings; a long one is truncated
	Outcome Outcome    // JournalOutcome
	// Reach, for JournalOutcome, is how many nanoseconds of the past OutcomeNotDone covers. For a RemovalOf that is
	// done, it is how long ago that last happened, or 0 if the brick does not say.
	Reach int64
}
