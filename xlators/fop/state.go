package fop

import (
	"cmp"
	"time"
)

// PromiseTime is for how long, from its beginning, a client may rely on marks that it has read with a promise. It is
// the kernel's own attribute timeout.
const PromiseTime = time.Second

// A Question is what gofs's own processes ask a brick, or tell it. Programs cannot. The translator that has the answer
// gives it; the others pass the request on.
type Question uint32

// Questions about the brick.
const (
	// AskPending: of how many inodes does the brick know that another copy has missed changes? → Count
	AskPending Question = iota + 1
	// AskPendingPromised is AskPending with a promise: the brick calls back before the answer is not 0 any more.
	AskPendingPromised
	// AskBlamed: which bricks have missed changes of some inode? → Blamed
	AskBlamed
	// AskDisk has the disk take a write. EIO: it does not.
	AskDisk
	// AskAtWork: are programs at work on the brick, or were they a moment ago? → Yes
	AskAtWork
	// AskQuarantined: may the brick have forgotten changes, since its machine lost power? → Yes
	AskQuarantined
	// TellConfirmed ends the quarantine: the other bricks blame this one for all that it may have forgotten.
	TellConfirmed
	// TellAck acknowledges the callback Number: the client does not rely any more on what it saw before.
	TellAck
	// TellWaitOn has a quarantined brick wait longer to be confirmed: that is under way, or too few bricks of its set
	// have started. → Yes: it is still quarantined
	TellWaitOn
	// AskGrant replaces the connection's grant, the space that the brick sets aside for its buffered changes. The
	// brick grants at most Want, and goes on holding up to Committed of the previous grant even if the new one is
	// smaller. A request with neither returns the grant. Several bricks answer with the smallest of theirs. → Grant
	AskGrant
)

// Questions about the inode GFID.
const (
	// AskLocked: does a client hold or await an inodelk or entrylk of it in Domain (empty: any)? → Yes
	AskLocked Question = iota + 64
	// AskLinks: which names of it does the brick know? → Links. Names that the brick never recorded are missing, and
	// some may have been removed since: the caller checks them. The root has none.
	AskLinks
	// AskRegions: which of its bytes may other bricks lack? → Regions. ENODATA: not known.
	AskRegions
	// TellFollow has the brick note from now on where data of the file changes, as long as the client has it open. →
	// Count, which the questions about that give back as Number.
	TellFollow
	// AskChanged: which of its bytes have changed since TellFollow? → Regions.Spans. ENODATA: not known.
	AskChanged
	// AskProgramLocks: does a program hold or await a lock of it? → Yes; Locks: those that are held
	AskProgramLocks
	// AskOpen: does a client have the directory, or file, open? → Yes. A replica set says so, too, if one of
	// its bricks cannot be asked.
	AskOpen
	// TakeChanged is AskChanged, and the brick begins a new note: each change is told once. If the answer is lost,
	// changes are: then TellFollow has to follow.
	TakeChanged
	// TellDecideNames has replicas agree on all names in the directory, also on those of which a change was cut short.
	// Until then a listing may show a name that a lookup denies. ENODATA: there is one copy only.
	TellDecideNames
	// TellDecideAttributes is the same for the inode's attributes: what one client reads others may deny until then.
	// With StateReq.Number ButSizeAndTimes a file's data need not be healed, which may take minutes.
	TellDecideAttributes
	// TellLocksMigrate tells the clients whose programs have locks of the file that it migrates (MigratingLocks). They
	// take the locks on its new subvolume, too. → as for AskProgramLocks
	TellLocksMigrate
	// AskHeld: does a quorum of the replicas still keep the lock with the Ticket Number? → Yes. No message is sent.
	AskHeld
	// AskEarly: may changes of names in the directory be answered early from now on (IattEarly)? → Yes. Replica sets
	// take the lease on its names for that. Bricks are not asked this.
	AskEarly
	// AskOthersEarly: may another client answer changes of it early? → Yes
	AskOthersEarly
	// TellOthersYield ends that. It is answered when the brick has all that these clients have answered.
	TellOthersYield
	// TellEndEarly ends this graph's own early answers for good. It is answered when the bricks have all that was
	// answered so. Bricks are not told this.
	TellEndEarly
	// AskTombstone: was it removed here while it blamed some brick? → Yes. The question is for bricks that lack it.
	AskTombstone
	// TellDropTombstone has the brick forget that removal.
	TellDropTombstone
	// AskMovedTo: into which directories have clients renamed from this one, both being dirty ever since? → Links,
	// without names
	AskMovedTo
	// AskMovedFrom is AskMovedTo for renames into this directory.
	AskMovedFrom
)

// ButSizeAndTimes has TellDecideAttributes leave out what follows a file's data.
const ButSizeAndTimes = 1

// MigratingLocks is the domain of the contention that TellLocksMigrate tells of.
const MigratingLocks = "gofs.locks.migrate"

// AllBlamed is among StateReply.Blamed if the brick does not know which bricks have missed changes.
const AllBlamed = "*"

// StateReq asks one question.
type StateReq struct {
	Req
	GFID   GFID // the root for questions about the brick
	Ask    Question
	Number uint64 // for TellAck, AskChanged, TakeChanged, AskHeld and TellDecideAttributes
	Domain string // for AskLocked and AskOthersOpen
	// Want and Committed are for AskGrant. Committed covers the changes that the client has buffered, and those that
	// it may still buffer before the reply arrives.
	Want, Committed Space
	// Again is, for TellDecideNames, a name whose change was cut short, and is about to be made again. It is not sent.
	Again string
	// Only is, for TellDecideNames, the one name that matters. If most replicas have it alike, nothing is healed. It is
	// not sent.
	Only string
}

// StateReply has the answer in the field that the question names.
type StateReply struct {
	Yes     bool
	Count   uint64
	Blamed  []string // the xattrs that count what a brick has missed, or AllBlamed
	Links   []Link
	Regions Regions
	Locks   []ProgramLock
	Grant   Space
	// Breaks counts how often a client may have missed that something was changed which it keeps, or relies on. It
	// comes with AskPendingPromised.
	Breaks uint64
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

// MostLinks is how many names of an inode a brick records, and so can tell (AskLinks).
const MostLinks = 500

// Regions are the parts of a file's data that other bricks may lack. Covered has, by pending key, how many of the
// counted changes of data lie within Spans.
type Regions struct {
	Covered map[string]uint32
	Spans   Spans
}
