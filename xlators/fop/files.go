package fop

import (
	"math"
	"syscall"
	"time"
)

// OpenReq opens a regular file. Flags are open(2)'s without O_CREAT and O_EXCL.
type OpenReq struct {
	Req
	GFID  GFID
	Flags uint32
	// Want as in LookupReq: opening answers with attributes and marks.
	Want       []string
	WatchMarks bool // as in LookupReq
	// Content asks for the first bytes of the file, at most so many, in the reply.
	Content uint32
}

// OpenAnswer is the part of xlator.OpenReply that is not the File.
type OpenAnswer struct {
	Iatt   Iatt
	Xattrs []Xattr
	// Content is the beginning of the file as OpenReq.Content asked for; if it is
	// shorter than asked for, the file ends there. nil: not given.
	Content []byte
}

// OpendirReq opens a directory.
type OpendirReq struct {
	Req
	GFID GFID
	// SyncOnly says that the directory will not be listed, and that the reply needs no attributes. It is not sent.
	SyncOnly bool
}

// ReadvReq reads into Buf at Off. The callee does not touch Buf after returning.
type ReadvReq struct {
	Req
	Off int64
	Buf []byte
	// Cached, if set, lets the read bypass the process of a local brick. The caller must discard such a reply
	// (ReadvReply.Past) if its delegation was recalled in the meantime.
	Cached *Cached
	// Lend asks the brick for ReadvReply.Lent.
	Lend bool
	// Version selects a version of a fragment other than the newest.
	Version *Version
	// Ahead says that the read is part of a long run, and that nobody may be waiting for it yet.
	Ahead bool
	// Direct says that the program has asked for O_DIRECT, so nothing is read ahead for it. It is not sent.
	Direct bool
}

// ReadPiece is how many bytes of a long run are read from one copy, from a multiple of it on. A hard disk spends less
// than a tenth of its time on the seeks between such pieces.
const ReadPiece = 16 << 20

// Cached is the state of a file under a read delegation. Two values are equal only if there was no change, no recall
// and no new term (xlator.Delegator) between them.
type Cached struct {
	Iatt        Iatt
	Term, Clock uint64 // of the cache that holds the delegation
}

// A Descriptor is a file that a brick's process has open, as root on the same machine can find it.
type Descriptor struct {
	Number   int    // in that process
	Dev, Ino uint64 // as fstat(2) tells them; Ino 0: there is none
}

// ReadvReply answers Readv. N < len(Buf) only at the end of the file.
type ReadvReply struct {
	N    int
	Iatt Iatt
	Lent Descriptor // it has the bytes that Readv gives
	// LentSums, if there is one, is the table of checksums against which reads from Lent have to be verified.
	LentSums Descriptor
	Past     bool // the read bypassed the brick; not sent
	// Version is the number of the version that was read from a fragment.
	Version uint64
	// Waited is how long the read has waited for a brick's disk. It is 0 if the data was in the page cache.
	Waited time.Duration
	// Local says that the data was in the page cache of this machine, where the client can read it. It is not sent.
	Local bool
}

// WritevReq writes Data at Off (O_APPEND: at the end, whatever Off says).
//
// ENOSPC means that nothing was written. A brick whose disk fills up midway reports a short write. A replica set that
// cannot tell how much was written returns HalfDone.
type WritevReq struct {
	Req
	Off  int64
	Data []byte // valid only until Writev returns; a layer that keeps it copies it
	// Flags: O_SYNC/O_DSYNC for this write, beyond what the file was opened with; and
	// WriteInPlace.
	Flags uint32
	// More are further writes, in their order, to a file without O_APPEND. A file may stop before any of them:
	// see xlator.WriteAll. The translators of a brick never get them.
	More []Piece
	// Change takes the place of Off and More on a brick of a dispersed set.
	Change *Change
	// Kept, if it is set, is where Later puts a copy of Data that stays as it is until Later's done is called. It is
	// not sent.
	Kept *[]byte
	// Relay, if not nil, is what xlator.Relayer has planned for Data; not sent.
	Relay any
}

// A Piece is data for a place in a file.
type Piece struct {
	Off  int64
	Data []byte
}

// WriteInPlace in WritevReq.Flags: at Off even though the file is open with O_APPEND.
// These are pages of a mapping, which the kernel writes through any open file it has.
const WriteInPlace = 1 << 31

// WritevReply answers Writev.
type WritevReply struct {
	N    int // bytes of Data
	More int // how many of WritevReq.More were written, wholly
	Pre  Iatt
	Post Iatt
	// Commit asks for a FragmentCommit, because the log of a fragment has grown large.
	Commit bool
}

// FsyncReq makes a file or directory durable.
type FsyncReq struct {
	Req
	Datasync bool
	// EverySet makes the sync of a directory fail unless it reaches each set. It is not sent.
	EverySet bool
}

// FlushReq is sent on every close(2): it drops the POSIX locks of Owner.
type FlushReq struct {
	Req
	Owner LkOwner
	// NoLocks says that Owner holds no locks. A translator that buffers writes then only has to send those, and need
	// not pass the request on. It is not sent over the network.
	NoLocks bool
}

// FallocateReq is fallocate(2) with its Mode flags (keep size, punch hole, zero
// range; collapse and insert are EOPNOTSUPP).
type FallocateReq struct {
	Req
	Mode uint32
	Off  int64
	Len  int64
}

// SeekReq is lseek(2) with SEEK_DATA (3) or SEEK_HOLE (4). ENXIO beyond the end.
type SeekReq struct {
	Req
	Off    int64
	Whence int
}

// SeekReply answers Seek.
type SeekReply struct{ Off int64 }

// CopyRangeReq copies Len bytes from the file it is called on to the inode Dst.
type CopyRangeReq struct {
	Req
	Off    int64
	DstOff int64
	Len    int64
}

// CopyRangeReply answers CopyFileRange; N may be short.
type CopyRangeReply struct {
	N int64
	// Shared is how many of these bytes are known to take no space, since both files refer to the same blocks.
	Shared int64
	Pre    Iatt // of the destination
	Post   Iatt
}

// CopyStep returns how many bytes a front end should copy with one request, which is hard to interrupt. shares says
// whether an earlier request for the same files has shared blocks, and so has taken next to no time.
func CopyStep(shares bool) int64 {
	if shares {
		return 1 << 30
	}
	return 64 << 20
}

// RchecksumReq asks for checksums of a range.
type RchecksumReq struct {
	Req
	Off int64
	Len int64
	// Block, if not 0, asks for the checksum of each block of so many bytes from Off on.
	Block int64
}

// MaxChecksums bounds the blocks in one request.
const MaxChecksums = 4096

// RchecksumReply answers Rchecksum.
type RchecksumReply struct {
	N    int64 // bytes that were there
	Zero bool  // they are all zero
	// SHA256 is of these bytes or, if there are blocks, of their checksums.
	SHA256 [32]byte
	Blocks []byte // 32 bytes for each block; the last may be short
}

// LkCmd is what a POSIX lock request wants.
type LkCmd uint8

const (
	LkGet  LkCmd = iota + 1 // F_GETLK
	LkSet                   // F_SETLK
	LkWait                  // F_SETLKW
)

// LkType is the kind of a lock.
type LkType uint8

const (
	LkRead LkType = iota + 1
	LkWrite
	LkUnlock
)

// LkReq is fcntl(2)/flock(2) locking. EAGAIN: conflict (LkSet). A refused change leaves what the owner held.
//
// A flock that waits is different: the owner gives up the lock it had. Else two owners of a shared lock that both want
// it exclusive would wait for each other.
type LkReq struct {
	Req
	Cmd   LkCmd
	Type  LkType
	Owner LkOwner
	PID   uint32
	Start uint64
	End   uint64 // inclusive; MaxInt64 and above: to the end of the file, for ever
	Flock bool   // a flock(2) lock: independent of POSIX locks
	// Reclaim, with LkSet, takes a lock again that a program believes it holds. It fails with ENOLCK unless the bricks
	// know that no other program has had a conflicting lock since (xlators/brick/locks/reclaim.go).
	Reclaim bool
	// Listing, with Reclaim, is the LkReply.Listing with which the brick last granted the lock, or NoListing. With 0, a
	// brick that has restarted relies on the sender to know that the lock was valid until then.
	Listing uint64
	// Check, with LkGet, only asks whether the locks taken through the file are still valid. It is not sent: see
	// xlator.CheckLocks.
	Check bool
}

// IsWhole reports whether the range is all of the file, however it may grow.
func (q *LkReq) IsWhole() bool { return q.Start == 0 && q.End >= math.MaxInt64 }

// LkReply answers Lk: for LkGet the conflicting lock, or Type LkUnlock.
type LkReply struct {
	Type  LkType
	PID   uint32
	Start uint64
	End   uint64
	// Was is what the owner held in the range before, in order. A client that does not get the lock on all bricks
	// restores it.
	Was []LkRange
	// Listing identifies the brick's record, for its next process, that this mount has locks; 0: it keeps none.
	Listing uint64
}

// NoListing is the LkReq.Listing of a client that cannot tell when the bricks last granted a lock.
const NoListing = math.MaxUint64

// CostsFlock reports whether a program has to give up its flock, after a first try to convert it without waiting has
// failed with err. It does so in order to wait (EAGAIN). After a signal (EINTR) the layers above take it for given up.
func CostsFlock(err error) bool { return Errno(err) == syscall.EAGAIN || Errno(err) == syscall.EINTR }

// IsInEffect reports whether the owner's locks have changed as q asks, given its result. An unlock takes effect even
// if the bricks are offline or the lock was lost, since the lock must not be reclaimed afterwards.
func (q *LkReq) IsInEffect(err error) bool {
	return err == nil || q.Type == LkUnlock && (IsDown(err) || Errno(err) == syscall.EBADFD)
}

// Undo returns the requests that reverse a granted lock. Those that restore the owner's previous locks come first, so
// that no other program can take them in between.
func (q *LkReq) Undo(granted *LkReply) []LkReq {
	to := func(typ LkType, start, end uint64) LkReq {
		qq := *q
		qq.Cmd, qq.Type, qq.Start, qq.End, qq.Reclaim = LkSet, typ, start, end, false
		return qq
	}
	var out []LkReq
	for _, w := range granted.Was {
		out = append(out, to(w.Type, w.Start, w.End))
	}
	next := q.Start
	for _, w := range granted.Was {
		if w.Start > next {
			out = append(out, to(LkUnlock, next, w.Start-1))
		}
		next = w.End + 1
	}
	if len(granted.Was) == 0 || next <= q.End && next <= math.MaxInt64 {
		out = append(out, to(LkUnlock, next, q.End))
	}
	return out
}

// LkRange is a part of a file with a lock. End as in LkReq.
type LkRange struct {
	Type       LkType
	Start, End uint64
}

// Dirent is a directory entry with what an ls -l asks for.
type Dirent struct {
	Name string
	// Off continues the listing after this entry. Opaque, never 0, stable while the
	// entry exists.
	Off uint64
	// Iatt always has GFID and Type. The rest is known if Nlink is not 0. GFID zero: the name exists, but the brick
	// cannot tell which inode it refers to. A lookup of it gets EIO.
	Iatt Iatt
	// Xattrs are those in Want that exist.
	Xattrs []Xattr
}

// AfterDot and AfterDotDot are free for "." and "..", since no brick's filesystem uses these offsets.
const AfterDot, AfterDotDot = math.MaxInt64 - 2, math.MaxInt64 - 1

// ReaddirpReq lists a directory from Off (0: the beginning). "." and ".." are not
// listed.
type ReaddirpReq struct {
	Req
	Off  uint64
	Size int  // about so many bytes of names and attributes in the reply
	Plus bool // with attributes
	Want []string
}

// ReaddirpReply answers Readdirp. EOF: nothing follows the last entry.
type ReaddirpReply struct {
	Entries []Dirent
	EOF     bool
	// Resumed says that a replica set has lost the copy that it was listing, and continues with another. The lost brick
	// no longer knows that the directory is open (xlator.Storage.InUse).
	Resumed bool
}
