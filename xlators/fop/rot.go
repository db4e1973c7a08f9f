package fop

import "syscall"

// The names and messages of bit rot detection (docs/manual/bitrot.md). Offsets are those of the file on the brick,
// which in a dispersed set is a fragment.

const (
	// ChecksumXattr is the record of a file's checksums. It differs between bricks, so it has the form of a
	// geo-replication timestamp, which GlusterFS neither shows nor compares.
	ChecksumXattr = "trusted.glusterfs.gofs-crc.stime"
	// ChecksumEraFile, below HiddenDir, exists only while every change of the brick has updated the checksums.
	ChecksumEraFile = "unlink/gofs-checksums"
	// RottenDir, below HiddenDir, has an entry for each GFID with blocks that await repair.
	RottenDir = "gofs-rotten"
	// EvidenceDir, below HiddenDir, keeps the bytes that repairs have replaced.
	EvidenceDir = "gofs-evidence"

	// ChecksumBlock is the number of bytes that one checksum covers.
	ChecksumBlock = 4096
	// MaxRepair is the most bytes that one RotRepair replaces.
	MaxRepair = 128 << 10
)

// Disputed is added to the dirty count for data of fragments that contradict each other, when nothing says which of
// them is wrong, or of the wrong one while it cannot be rebuilt. A brick then serves its fragment only to healers,
// until the file is emptied or healed.
const Disputed = 1 << 28

// ErrRotten is a brick's answer to a read that includes a corrupt block. The rest of the copy can still be read.
// Applications get EIO instead.
const ErrRotten = syscall.EBADMSG

// ForProgram is Errno for an error that a front end passes on to an application, which knows ErrRotten as EIO.
func ForProgram(err error) syscall.Errno {
	if IsRotten(err) {
		return syscall.EIO
	}
	return Errno(err)
}

// IsRotten reports whether err is ErrRotten.
func IsRotten(err error) bool { return Errno(err) == ErrRotten }

// A RotStep is what a RotReq asks for.
type RotStep uint8

const (
	// RotQuery returns the corrupt ranges of a file.
	RotQuery RotStep = iota + 1
	// RotRepair offers Data for Span. The brick answers ErrRotten if it does not accept it.
	RotRepair
	// RotLost says that all bricks were asked, and none can supply what is still corrupt.
	RotLost
	// RotCondemn lists Span as corrupt in a copy that is being healed, because no source can supply it. The rest of the
	// copy can then be completed, and the brick refuses to serve these blocks until they are repaired or overwritten.
	RotCondemn
	// RotKeep copies Span to EvidenceDir, durably, before a healer overwrites it. It works without checksums too.
	RotKeep
)

// RotReq is a step in repairing one brick's copy of a file.
type RotReq struct {
	Req
	GFID GFID
	Step RotStep
	Span Span   // whole blocks
	Data []byte // shorter than Span if the file ends there
	// Current says that the sender holds the lock, and has read Data from up-to-date copies. Without it the brick
	// accepts only data that matches its checksums.
	Current bool
	Version uint64 // of a fragment: the number of the version that Data belongs to
}

// RotReply answers RotQuery, and is empty for the other steps.
type RotReply struct{ Rotten Spans }
