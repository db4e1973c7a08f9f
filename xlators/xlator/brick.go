package xlator

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// Quotas leads to the bricks' accounts of directory quotas.
type Quotas interface {
	// Quota describes an inode or renews the client's reservations. Several bricks answer as one.
	Quota(context.Context, *fop.QuotaReq) (*fop.QuotaReply, error)
}

// Storage is what can be asked of a single brick and of a set of bricks alike.
type Storage interface {
	Quotas
	// Busy reports a piece of background work to the bricks, which say how long it has to yield to applications.
	Busy(context.Context, *fop.BusyReq) (*fop.BusyReply, error)
	// Grant replaces the space that is set aside for this client's buffered changes, and returns the new amount.
	// Several bricks answer with the smallest of theirs.
	Grant(context.Context, *fop.GrantReq) (*fop.Space, error)
	// InUse reports whether any client may have the file or directory open. The answer is yes when in doubt: a brick
	// has just started, or a replica cannot be asked.
	InUse(context.Context, *fop.InodeReq) (*fop.Answer, error)
	// ProgramLocks returns the POSIX and flock locks on a file. A replica set lists those that a quorum holds.
	ProgramLocks(context.Context, *fop.ProgramLocksReq) (*fop.ProgramLocksReply, error)
	// TrackWrites records which ranges of a file are written, for as long as the file is open. It returns ENODATA if
	// any write may have gone unrecorded; the caller then has to start again.
	TrackWrites(context.Context, *fop.TrackReq) (*fop.TrackReply, error)
}

// Brick is what gofs's own processes ask of a single brick, beyond its files. Each method is answered by one of the
// brick's translators, which embeds its child's Brick and overrides that method.
type Brick interface {
	Storage
	// Pending counts the inodes for which this brick blames another.
	Pending(context.Context, *fop.PendingReq) (*fop.PendingReply, error)
	// Blamed lists the bricks that this one blames for any inode.
	Blamed(context.Context, *fop.Req) (*fop.BlamedReply, error)
	// ProbeDisk writes to the disk, and returns EIO if that fails.
	ProbeDisk(context.Context, *fop.Req) (*fop.Empty, error)
	// Quarantine reports whether the brick is still quarantined after a power failure, once the request is applied.
	Quarantine(context.Context, *fop.QuarantineReq) (*fop.Answer, error)
	// Witness reports whether the brick serves alone in its set of two, once the request is applied.
	Witness(context.Context, *fop.WitnessReq) (*fop.Answer, error)
	// Ack acknowledges a callback: the client no longer relies on what it saw before.
	Ack(context.Context, *fop.AckReq) (*fop.Empty, error)
	// Locked reports whether any client holds or awaits an inodelk or entrylk on the inode. Without a GFID it
	// reports whether the caller's connection holds one on any inode, from feature.IdleConnections on.
	Locked(context.Context, *fop.LockedReq) (*fop.Answer, error)
	// Regions returns the ranges of a file that other bricks may lack, or ENODATA if they are not known.
	Regions(context.Context, *fop.InodeReq) (*fop.Regions, error)
	// Delegated reports whether another client holds a write delegation for the inode.
	Delegated(context.Context, *fop.DelegatedReq) (*fop.Answer, error)
	// Journal performs a step in opening or recovering an epoch of namespace operations.
	Journal(context.Context, *fop.JournalReq) (*fop.JournalReply, error)
	// Fragment inspects or manages the versions of a file on a brick of a dispersed set.
	Fragment(context.Context, *fop.FragmentReq) (*fop.FragmentState, error)
	// Rot lists or repairs the corrupt blocks of a file. It returns ENODATA if the brick keeps no checksums.
	Rot(context.Context, *fop.RotReq) (*fop.RotReply, error)
}

// OfBrick turns a method expression of Brick into one of a translator that leads to a brick, for use with Wind.
func OfBrick[Q, R any](do func(Brick, context.Context, Q) (R, error)) func(Xlator, context.Context, Q) (R, error) {
	return func(x Xlator, ctx context.Context, q Q) (R, error) { return do(x.Brick(), ctx, q) }
}

// BareBrick is the Brick at the bottom of a graph. Every method returns ENODATA, meaning that the graph has no
// translator that keeps this information.
type BareBrick struct{}

func (BareBrick) Busy(context.Context, *fop.BusyReq) (*fop.BusyReply, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) Grant(context.Context, *fop.GrantReq) (*fop.Space, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) Quota(context.Context, *fop.QuotaReq) (*fop.QuotaReply, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) InUse(context.Context, *fop.InodeReq) (*fop.Answer, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) ProgramLocks(context.Context, *fop.ProgramLocksReq) (*fop.ProgramLocksReply, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) TrackWrites(context.Context, *fop.TrackReq) (*fop.TrackReply, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) Pending(context.Context, *fop.PendingReq) (*fop.PendingReply, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) Blamed(context.Context, *fop.Req) (*fop.BlamedReply, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) ProbeDisk(context.Context, *fop.Req) (*fop.Empty, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) Quarantine(context.Context, *fop.QuarantineReq) (*fop.Answer, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) Witness(context.Context, *fop.WitnessReq) (*fop.Answer, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) Ack(context.Context, *fop.AckReq) (*fop.Empty, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) Locked(context.Context, *fop.LockedReq) (*fop.Answer, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) Regions(context.Context, *fop.InodeReq) (*fop.Regions, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) Delegated(context.Context, *fop.DelegatedReq) (*fop.Answer, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) Journal(context.Context, *fop.JournalReq) (*fop.JournalReply, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) Fragment(context.Context, *fop.FragmentReq) (*fop.FragmentState, error) {
	return nil, syscall.ENODATA
}

func (BareBrick) Rot(context.Context, *fop.RotReq) (*fop.RotReply, error) {
	return nil, syscall.ENODATA
}
