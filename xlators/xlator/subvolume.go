package xlator

import (
	"context"
	"fmt"
	"reflect"

	"github.com/gofs/gofs/xlators/fop"
)

// The client's translators need more of their child than Xlator offers, each a little more than the one above it:
//
//	quota         Quotas     implemented by md-cache
//	md-cache      Delegator  implemented by write-behind
//	write-behind  Volume     implemented by dht, and by shard on top of it
//	dht           Subvolume  implemented by afr, and by As for a single brick
//
// Pass implements none of these, so a new translator in between has to take a position on every method.

// A Delegator passes on the delegations under which a client may cache inodes and buffer changes.
//
// It sets fop.IattReadDelegated only if a Recall event precedes every conflicting change, and fop.IattWriteDelegated
// only if all its bricks have granted that. Before another client sees such an inode it sends RecallWrite, and waits
// for Event.Before.
type Delegator interface {
	Xlator
	Quotas
	// DelegationTerm returns the current term, and whether a request may ask for read delegations now. The term rises
	// whenever some set may have missed a recall; a Recall without a GFID announces that. It sends no message.
	DelegationTerm() (term uint64, now bool)
	// RecallsSince returns the term since which these sets have missed no recall, and whether they are delivering
	// recalls now. What they have answered to a request of an earlier term is void. It does not block or call the
	// watchers, but has the sets polled for a while.
	RecallsSince(fop.Sets) (term uint64, now bool)
	// Delegate tries to obtain the write delegation for the names in a directory, and reports whether it has.
	Delegate(context.Context, *fop.DelegateReq) (*fop.Answer, error)
}

// A Volume can have its changes buffered above it.
type Volume interface {
	Delegator
	FileMaker
	// KeepDelegation says that the caller relies on the delegation for the names in dir, so that it does not expire as
	// idle. It sends no message.
	KeepDelegation(dir fop.GFID)
	// CountSets returns the number of subvolumes, by whose positions fop.Sets names them.
	CountSets() int
	// Place returns the set to which a name in dir hashes, and the one that would now get the data of a new file with
	// that name. For the name "" they are the sets that any name may hash to, and those that a new subdirectory may
	// need. known is false if the directory's layout is not cached. It does not block or call the watchers.
	Place(dir fop.GFID, name string) (hashed, data fop.Sets, known bool)
	// Grant is Storage.Grant, on the subvolume fop.GrantReq.Set.
	Grant(context.Context, *fop.GrantReq) (*fop.Space, error)
}

// A Subvolume is a unit of distribution: one brick, or a set of bricks that behaves like one. Beyond its methods it
// guarantees the following, which xlatortest.RunSubvolume checks:
//
//   - A change that fails with EREMCHG or ENOSPC has had no effect, unless the error is fop.HalfDone.
//   - A name that Lookup denies does not appear later by itself, unless the error is fop.Undecided. After Decide, all
//     bricks agree on the outcome of an interrupted change.
//   - A change is not sent once its lock is lost. A brick checks fop.Req.Session, and a set fop.Req.Guards.
//   - A change in the context Answered never waits for a healer, or for a lease to be given up.
//   - It honours the conditions in fop.UnlinkReq, and fop.SetxattrReq.Frozen.
//   - Mknod can reuse the GFID of a removed file, and nothing of that file shows through.
type Subvolume interface {
	Volume
	Storage
}

// As returns child as one of these interfaces. A single brick can serve as any of them. Any other translator
// has to implement the interface itself, or the graph is refused.
func As[T Quotas](child Xlator) (T, error) {
	if t, ok := child.(T); ok {
		return t, nil
	}
	var s Subvolume
	if b := child.Brick(); b != nil {
		one := single{child, b}
		s = one
		if batcher, ok := child.(Batcher); ok {
			s = remote{one, batcher}
		}
	}
	t, ok := s.(T)
	if !ok {
		return t, fmt.Errorf("its subvolume, a %T, does not implement %v; check the order of the translators", child,
			reflect.TypeFor[T]())
	}
	return t, nil
}

// single is a brick without replicas as a Subvolume. It takes no delegations.
type single struct {
	Xlator
	Storage
}

// remote is a single brick across the network.
type remote struct {
	single
	Batcher
}

func (single) DelegationTerm() (term uint64, now bool) { return 0, false }

func (single) RecallsSince(fop.Sets) (term uint64, now bool) { return 0, false }

func (single) Delegate(context.Context, *fop.DelegateReq) (*fop.Answer, error) {
	return &fop.Answer{}, nil
}

func (single) KeepDelegation(fop.GFID) {}

func (single) CountSets() int { return 1 }

func (single) Place(fop.GFID, string) (hashed, data fop.Sets, known bool) {
	return fop.AllSets, fop.AllSets, true
}

func (s single) MakeFiles(ctx context.Context, qs []*fop.MknodReq) []Result[*fop.EntryReply] {
	return EachFile(qs, func(q *fop.MknodReq) (*fop.EntryReply, error) { return s.Mknod(ctx, q) })
}

func (s single) RemoveFiles(ctx context.Context, qs []*fop.UnlinkReq) []Result[*fop.RemoveReply] {
	return EachFile(qs, func(q *fop.UnlinkReq) (*fop.RemoveReply, error) { return s.Unlink(ctx, q) })
}
