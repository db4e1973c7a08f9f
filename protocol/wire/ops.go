package wire

import (
	"github.com/gofs/gofs/xlators/fop"
)

// Op is the number of a fop on the wire. It never changes, and a new one requires a new feature level.
type Op uint16

// Fops on names, inodes and the cluster: 1 to 39.
const (
	OpLookup      Op = 1
	OpCreate      Op = 2
	OpMkdir       Op = 3
	OpMknod       Op = 4
	OpSymlink     Op = 5
	OpLink        Op = 6
	OpUnlink      Op = 7
	OpRmdir       Op = 8
	OpRename      Op = 9
	OpStat        Op = 10
	OpSetattr     Op = 11
	OpTruncate    Op = 12
	OpReadlink    Op = 13
	OpStatfs      Op = 14
	OpGetxattr    Op = 15
	OpSetxattr    Op = 16
	OpRemovexattr Op = 17
	OpOpen        Op = 18
	OpOpendir     Op = 19
	OpXattrop     Op = 20
	OpInodelk     Op = 21
	OpEntrylk     Op = 22
	OpRelease     Op = 23
	OpForget      Op = 24
	OpBatch       Op = 25
	OpFind        Op = 26
	OpLinks       Op = 27
	OpFetch       Op = 28 // between bricks only
)

// The methods of xlator.Brick: 40 to 63.
const (
	OpBusy Op = iota + 40
	OpGrant
	OpInUse
	OpProgramLocks
	OpTrackWrites
	OpPending
	OpBlamed
	OpProbeDisk
	OpQuarantine
	OpAck
	OpLocked
	OpRegions
	OpDelegated
	OpJournal
	OpFragment
	OpRot
	OpQuota
	OpWitness
)

// Fops on a handle: from 64 on.
const (
	OpReadv         Op = 64
	OpWritev        Op = 65
	OpFsync         Op = 66
	OpFlush         Op = 67
	OpFallocate     Op = 68
	OpSeek          Op = 69
	OpLk            Op = 70
	OpCopyFileRange Op = 71
	OpRchecksum     Op = 72
	OpReaddirp      Op = 73
	OpFsyncdir      Op = 74
	OpClose         Op = 75 // gives the handle up; no message, no reply
	OpRelayedWrite  Op = 76
)

// OpEnd is above every Op.
const OpEnd Op = 80

// Fop is one fop as both ends see it: its number and its two messages.
type Fop[Q, R any] struct {
	Op    Op
	Req   Codec[Q]
	Reply Codec[R]
}

// Base returns the part that all requests have. Parsed requests own theirs, with a
// Caller of their own.
func (*Fop[Q, R]) Base(q *Q) *fop.Req { return any(q).(interface{ Header() *fop.Req }).Header() }

// ReadvArgs is a ReadvReq on the wire: without the buffer.
type ReadvArgs struct {
	fop.Req
	Off     int64
	Size    uint32
	Lend    bool
	Version *fop.Version
	Ahead   bool
	Timed   bool // asks for ReadvReply.Waited
}

// CopyRangeArgs is a CopyRangeReq on the wire: with the destination's handle.
type CopyRangeArgs struct {
	fop.CopyRangeReq
	Dst uint64
}

// DirReply answers Opendir.
type DirReply struct{ Iatt fop.Iatt }

// OpenReply answers Open: the content, if there is any, is the payload, and
// OpenAnswer.Content nil.
type OpenReply struct {
	fop.OpenAnswer
	HasContent bool
}

// The fops, in the order of their numbers.
var (
	Lookup      = fopOf(OpLookup, lookupReq, lookupReply)
	Create      = fopOf(OpCreate, createReq, entryReply)
	Mkdir       = fopOf(OpMkdir, mkdirReq, entryReply)
	Mknod       = fopOf(OpMknod, mknodReq, entryReply)
	Symlink     = fopOf(OpSymlink, symlinkReq, entryReply)
	Link        = fopOf(OpLink, linkReq, entryReply)
	Unlink      = fopOf(OpUnlink, unlinkReq, removeReply)
	Rmdir       = fopOf(OpRmdir, rmdirReq, removeReply)
	Rename      = fopOf(OpRename, renameReq, renameReply)
	Stat        = fopOf(OpStat, statReq, statReply)
	Setattr     = fopOf(OpSetattr, setattrReq, inodeReply)
	Truncate    = fopOf(OpTruncate, truncateReq, inodeReply)
	Readlink    = fopOf(OpReadlink, readlinkReq, readlinkReply)
	Statfs      = fopOf(OpStatfs, statfsReq, statfsReply)
	Getxattr    = fopOf(OpGetxattr, getxattrReq, getxattrReply)
	Setxattr    = fopOf(OpSetxattr, setxattrReq, inodeReply)
	Removexattr = fopOf(OpRemovexattr, removexattrReq, inodeReply)
	Open        = fopOf(OpOpen, openReq, openReply)
	Opendir     = fopOf(OpOpendir, opendirReq, opendirReply)
	Xattrop     = fopOf(OpXattrop, xattropReq, xattropReply)
	Inodelk     = fopOf(OpInodelk, inodelkReq, lockReply)
	Entrylk     = fopOf(OpEntrylk, entrylkReq, lockReply)
	Release     = fopOf(OpRelease, releaseReq, releaseReply)
	Forget      = fopOf(OpForget, forgetReq, empty)
	Batch       = fopOf(OpBatch, batchReq, batchReply)
	Find        = fopOf(OpFind, findReq, findReply)
	Links       = fopOf(OpLinks, linksReq, linksReply)
	Fetch       = fopOf(OpFetch, fetchReq, empty)

	Busy         = fopOf(OpBusy, busyReq, busyReply)
	Quota        = fopOf(OpQuota, quotaReq, quotaReply)
	Grant        = fopOf(OpGrant, grantReq, grantReply)
	InUse        = fopOf(OpInUse, inodeReq, answer)
	ProgramLocks = fopOf(OpProgramLocks, programLocksReq, programLocksReply)
	TrackWrites  = fopOf(OpTrackWrites, trackReq, trackReply)
	Pending      = fopOf(OpPending, pendingReq, pendingReply)
	Blamed       = fopOf(OpBlamed, plainReq, blamedReply)
	ProbeDisk    = fopOf(OpProbeDisk, plainReq, empty)
	Quarantine   = fopOf(OpQuarantine, quarantineReq, answer)
	Witness      = fopOf(OpWitness, witnessReq, answer)
	Ack          = fopOf(OpAck, ackReq, empty)
	Locked       = fopOf(OpLocked, lockedReq, answer)
	Regions      = fopOf(OpRegions, inodeReq, regionsReply)
	Delegated    = fopOf(OpDelegated, delegatedReq, answer)
	Journal      = fopOf(OpJournal, journalReq, journalReply)
	Fragment     = fopOf(OpFragment, fragmentReq, fragmentState)
	Rot          = fopOf(OpRot, rotReq, rotReply)

	Readv         = fopOf(OpReadv, readvReq, readvReply)
	Writev        = fopOf(OpWritev, writevReq, writevReply)
	Fsync         = fopOf(OpFsync, fsyncReq, inodeReply)
	Flush         = fopOf(OpFlush, flushReq, empty)
	Fallocate     = fopOf(OpFallocate, fallocateReq, inodeReply)
	Seek          = fopOf(OpSeek, seekReq, seekReply)
	Lk            = fopOf(OpLk, lkReq, lkReply)
	CopyFileRange = fopOf(OpCopyFileRange, copyRangeReq, copyRangeReply)
	Rchecksum     = fopOf(OpRchecksum, rchecksumReq, rchecksumReply)
	Readdirp      = fopOf(OpReaddirp, readdirpReq, readdirpReply)
	Fsyncdir      = fopOf(OpFsyncdir, fsyncReq, empty)
	Relayed       = fopOf(OpRelayedWrite, relayedReq, relayedReply)
)

func fopOf[Q, R any](op Op, q func(*message, *Q), r func(*message, *R)) Fop[Q, R] {
	return Fop[Q, R]{op, Codec[Q]{q}, Codec[R]{r}}
}
