package fop

import (
	"cmp"
	"time"
)

// InodeReq is a request that only names an inode.
type InodeReq struct {
	Req
	GFID GFID
}

// DelegateReq asks for the write delegation on the entries of the directory GFID. It is not sent to bricks.
type DelegateReq struct {
	Req
	GFID GFID
	Need DelegationNeed
	// Copies asks all sets that have a copy of the directory, and not only those to which its names hash.
	Copies bool
}

// A DelegationNeed says how much a DelegateReq may cost.
type DelegationNeed uint8

const (
	// Expected: changes in the directory are about to follow, so the leases are worth taking.
	Expected DelegationNeed = iota
	// Possible: a change has just had to wait, and others may or may not follow.
	Possible
)

// Answer is the reply to a yes-or-no question.
type Answer struct {
	Yes     bool
	Outcome Outcome // for DecideOutcome
	Sets    Sets    // for a DelegateReq: those that have granted it. It is not sent
}

// BusyReq reports a piece of background work (internal/rules/throttle).
type BusyReq struct {
	Req
	Took  time.Duration
	Parts uint8 // beside applications, the job gets one part of the time in so many; with 0 or 1 it is not charged
}

// BusyReply tells background work how to go on.
type BusyReply struct {
	Yes    bool // applications are using the bricks, or were a moment ago
	Booked bool // the brick has entered the work in its account; otherwise Rest says nothing
	Rest   time.Duration
}

// LinksReq asks for the names of an inode.
type LinksReq struct {
	Req
	GFID GFID
}

// LinksReply answers Links.
type LinksReply struct{ Links []Link }

// A Decision is the part of an inode that replicas are to agree on.
type Decision uint8

const (
	// DecideNames covers the names in a directory.
	DecideNames Decision = iota + 1
	// DecideAttributes covers all attributes. Size and times follow the data, so it may heal a file for minutes.
	DecideAttributes
	// DecideMetadata covers owner, mode and xattrs only.
	DecideMetadata
	// DecideOutcome covers the request Req.ID rather than an inode. It fails with ENOTCONN if the bricks cannot tell
	// now. Send DecideNames first, which waits for an attempt that is still on its way to a set.
	DecideOutcome
)

// DecideReq asks replicas to settle the outcome of interrupted changes. It is never sent to a brick.
type DecideReq struct {
	Req
	GFID GFID
	What Decision
	// Again is, for DecideNames, a name whose interrupted change the caller is about to repeat.
	Again string
	// Only is, for DecideNames, the one name that matters. If a majority agrees on it, nothing is healed.
	Only string
	// Span is, for DecideAttributes, a short range of the file whose data has to be settled wherever it is stored.
	Span Span
	// Began is, for DecideOutcome, a time on this machine's clock before which the request was not attempted.
	Began Time
	// Except is, for the outcome of a RemovalOf, a RequestID.Client. If it is set, only other clients' removals since
	// Began count.
	Except GFID
}

// GrantReq asks for space for buffered changes. A request for nothing gives the previous grant back.
type GrantReq struct {
	Req
	// Want is the most that will be granted.
	Want Space
	// Committed covers what the client has buffered, and may still buffer before the reply arrives. The brick keeps
	// that much of the previous grant even if the new one is smaller.
	Committed Space
	// Set is the position of the subvolume that is asked, if there are several. It is not sent.
	Set int
}

// MigratingLocks is the domain of the contention event that ProgramLocksReq.Migrate causes.
const MigratingLocks = "gofs.locks.migrate"

// ProgramLocksReq asks for the locks that applications have on a file.
type ProgramLocksReq struct {
	Req
	GFID GFID
	// Migrate also tells the holders that the file is migrating, so that they take their locks on the new subvolume.
	// From then on the brick refuses to let others reclaim one.
	Migrate bool
}

// ProgramLocksReply answers ProgramLocks.
type ProgramLocksReply struct {
	Any   bool          // some lock is held or awaited
	Locks []ProgramLock // those that are held
}

// TrackAction is what a TrackReq asks for.
type TrackAction uint8

const (
	// StartTracking begins an empty record.
	StartTracking TrackAction = iota + 1
	// PeekWrites returns the record.
	PeekWrites
	// TakeWrites returns the record and empties it. If the reply is lost, the caller has to start again.
	TakeWrites
)

// TrackReq starts or reads the record of a file's written ranges.
type TrackReq struct {
	Req
	GFID  GFID
	Do    TrackAction
	Token uint64 // from the reply to StartTracking
}

// TrackReply answers TrackWrites.
type TrackReply struct {
	Token uint64 // identifies the replicas that keep the record
	Spans Spans
}

// PendingReq asks how many inodes need healing.
type PendingReq struct {
	Req
	// WatchMarks asks for an xlator.Invalidate before any blame is acknowledged within the next timeouts.MarkWatch.
	WatchMarks bool
	// Excused are the xattrs of the pending counters of bricks that the client does not rely on, MostExcused at most.
	// The watch does not extend to them.
	Excused []string
	// Stale says that this brick is one of those. It then grants the client no read delegations, until a later request
	// with WatchMarks says otherwise.
	Stale bool
}

// MostExcused is the largest number of bricks in a set.
const MostExcused = 16

// PendingReply answers Pending. All but Count is set only with PendingReq.WatchMarks.
type PendingReply struct {
	Count  uint64
	Blamed []string // as in BlamedReply
	// Breaks counts how often a client with these PendingReq.Excused may have missed a callback.
	Breaks uint64
}

// AllBlamed is in BlamedReply.Blamed if the brick does not know which bricks have missed changes.
const AllBlamed = "*"

// BlamedReply names bricks by the xattrs of their pending counters.
type BlamedReply struct{ Blamed []string }

// QuarantineAction is what a QuarantineReq asks for.
type QuarantineAction uint8

const (
	// QueryQuarantine changes nothing.
	QueryQuarantine QuarantineAction = iota
	// ExtendQuarantine is the same. Only the healers of 0.10 send it.
	ExtendQuarantine
	// EndQuarantine says that the other bricks now blame this one for everything it may have forgotten.
	EndQuarantine
)

// QuarantineReq reads or changes a brick's quarantine.
type QuarantineReq struct {
	Req
	Do QuarantineAction
}

// WitnessAction is what a WitnessReq asks of a brick in a set of two (xlators/brick/witness).
type WitnessAction uint8

const (
	// FollowAlone asks for the right to use the brick alone, if it serves alone already.
	FollowAlone WitnessAction = iota
	// ClaimAlone also has it try to serve alone, since the client cannot reach the other brick.
	ClaimAlone
	// ResumeAlone has it try that only if the pool has the other brick as behind already.
	ResumeAlone
)

// WitnessReq gets, renews or returns the right to use one brick of a set of two alone. It needs feature.Witness.
type WitnessReq struct {
	Req
	Do WitnessAction
	// Holds says that the client relies on the right. A request without it returns one that has been recalled.
	Holds bool
}

// AckReq acknowledges the event with this xlator.Event.Callback.
type AckReq struct {
	Req
	Callback uint64
}

// LockedReq asks about the internal locks of an inode.
type LockedReq struct {
	Req
	GFID   GFID
	Domain string // empty for all domains
}

// DelegatedReq asks about other clients' write delegations.
type DelegatedReq struct {
	Req
	GFID GFID
	// Recall first recalls them, and waits until the brick has their buffered changes.
	Recall bool
}

// A ProgramLock is a POSIX or flock lock that a program holds.
type ProgramLock struct {
	LkRange
	Mount uint64 // Caller.Mount
	Owner LkOwner
	Flock bool
}

// A Link is a name of an inode.
type Link struct {
	Parent GFID
	Name   string
}

// Compare orders links by their directories, and then by their names. The result is as that of GFID.Compare.
func (l Link) Compare(m Link) int {
	return cmp.Or(l.Parent.Compare(m.Parent), cmp.Compare(l.Name, m.Name))
}

// MostLinks is how many names of an inode a brick records, and so can tell (LinksReq).
const MostLinks = 500

// Regions are the parts of a file's data that other bricks may lack. Covered has, by pending key, how many of the
// counted changes of data lie within Spans.
type Regions struct {
	Covered map[string]uint32
	Spans   Spans
	// FoundClean are the pending keys of the bricks that had no dirty mark at some time since the answering brick's
	// process began. The mark of a brick that is not listed may stand for a change that a blackout has erased
	// everywhere else.
	FoundClean []string
}
