// Package afr is the replicate translator, which keeps identical copies of a directory tree on several bricks.
//
// The client does the replicating. To change an inode:
//
//  1. It takes a lease: a lock on all online bricks, each of which stores a dirty mark as it grants the lock.
//  2. It blames the replicas that cannot take part, by incrementing their pending counters on the others.
//  3. It sends the change to the replicas in parallel. An arbiter gets names and attributes, but no data.
//  4. If a quorum of good copies applied it, the client blames those that failed and then reports success. Otherwise
//     the application gets an error, and the dirty marks stay for the healer.
//  5. Once the lease has been idle for a second, the client syncs the changes, clears the dirty marks and unlocks.
//
// This maintains three invariants (docs/design/replication.md has the argument):
//
//   - Every acknowledged change is on a quorum of good copies.
//   - A brick that lacks such a change is blamed on a quorum, or the inode is still dirty.
//   - Nothing is read from a copy that is known to be stale.
//
// Counters cannot describe an interrupted link, unlink, rmdir or rename, so these also go through the bricks' journals
// (recorded.go).
//
// The work is divided as follows:
//
//	afr              the fops, and the transaction that changes all replicas (transaction.go)
//	afr/read         finding a good copy and reading from it
//	afr/heal         bringing stale copies up to date
//	afr/changelog    deciding from the counters which copies are good; no I/O
//	afr/replicas     the counters' xattrs for one set, and split-brain reports
//	cluster/members  which bricks are online, and which of their answers counts
//	cluster/lease    the locks and marks under which changes are made
//	cluster/names    committing or aborting interrupted namespace operations
//	cluster/trail    the queue for a slow arbiter, which changes do not wait for (trailing.go)
//
// A dispersed set (ec/disperse) uses all of this, with a data path of its own. data_path.go is what this package offers
// to such a translator, and heal.Format what it requires of it.
//
// As in GlusterFS, the lock domain is the translator's name. An inodelk on 0..inf covers an inode's data and metadata,
// and an entrylk without a name covers a whole directory. Clients that compete for an inode share that lock, and
// take turns under it (cluster/lease/shared.go).
//
// Volfile:
//
//	volume v-replicate-0
//	    type cluster/replicate
//	    option afr-pending-xattr v-client-0,v-client-1,v-client-2
//	    option arbiter-count 1
//	    subvolumes v-client-0 v-client-1 v-client-2
//	end-volume
package afr

import (
	"context"
	"fmt"
	"sync"
	"weak"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/afr/read"
	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

type set = quorum.Set

// replicate is the translator. It implements the fops on inodes itself, and leaves those that change names to
// namespace.
type replicate struct {
	*replicaSet
	*namespace
	hangs hangs
}

// namespace creates, links, renames and removes names.
type namespace struct{ *replicaSet }

// A replicaSet is the state that all fops, open files and transactions of one client share.
type replicaSet struct {
	group        *replicas.Group
	leases       *lease.Table
	reader       *read.Reader
	writer       *names.Writer
	single       fileSet // open on one copy only
	locked       fileSet // files through which applications have taken locks
	grants       lockGrants
	locksOnNames nameLocks
	wide         wideLocks
	spreader     spreader
	tiebreaker   tiebreaker
}

// New creates a replicate translator, which is safe for concurrent use. It fails if the options are invalid.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	r, err := newReplicate(env, opts, subvols, heal.WholeCopies())
	if err != nil {
		return nil, fmt.Errorf("cluster/replicate %s: %w", env.Name, err)
	}
	return r, nil
}

// newReplicate creates the translator for bricks that store contents in the given format.
func newReplicate(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator,
	format heal.Format) (*replicate, error) {
	postOpDelay, err := opts.Seconds("post-op-delay-secs", timeouts.LeaseIdle)
	if err != nil {
		return nil, err
	}
	group, err := replicas.New(env, opts, subvols, format)
	if err != nil {
		return nil, err
	}
	shared := &replicaSet{group: group, reader: read.New(group, postOpDelay), writer: newWriter(group)}
	r := &replicate{replicaSet: shared, namespace: &namespace{shared}}
	r.leases = r.reader.Leases
	r.grants.breakers = map[uint64]weak.Pointer[fop.Breaker]{}
	if group.Trail != nil {
		group.Trail.SetReview(r.reviewArbiter)
	}
	r.spreader.start(&r.locked)
	r.tiebreaker.start(shared)
	for i, c := range group.Children {
		c.Watch(func(e xlator.Event) { r.childEvent(i, e) })
	}
	return r, nil
}

// childEvent handles an event from child i. It must not block.
func (r *replicate) childEvent(i int, e xlator.Event) {
	switch e.Kind {
	case xlator.ChildUp, xlator.ChildDown:
		r.group.Follow(i, e)
		r.viewChanged()
	case xlator.Rollback:
		if r.group.Storing().Has(i) && r.leases.LostPower(i) {
			r.group.Tell(e)
		}
	case xlator.ChildIdle:
		r.group.Tasks.Go(r.writer.EndEpoch)
	case xlator.ChildHung:
		r.childHung(i, e.Reason)
	case xlator.Contention:
		if e.Domain == r.group.Name {
			r.leases.Contended(e)
			return
		}
		r.group.Tell(e)
	case xlator.Invalidate:
		r.invalidated(i, e)
	case xlator.Recall, xlator.RecallWrite:
		before := append(r.leases.RecallWrite(e.GFID), &sync.WaitGroup{}, &sync.WaitGroup{})
		r.group.Tell(xlator.Event{Kind: xlator.RecallWrite, GFID: e.GFID, Before: before[len(before)-1]})
		if e.Kind == xlator.Recall {
			r.group.Tell(xlator.Event{Kind: xlator.Recall, GFID: e.GFID, KeepNames: true,
				Before: before[len(before)-2]})
		}
		r.acknowledge(i, e, before...)
	}
}

// viewChanged has all that depends on the quorum look at it again. It does not block.
func (r *replicaSet) viewChanged() {
	r.grants.review(r.group)
	r.locksOnNames.review(r.group)
	r.leases.Wake()
	r.spreader.wake()
	r.tiebreaker.wake()
}

// acknowledge answers child i's recall in the background, once everything in before is done.
func (r *replicate) acknowledge(i int, e xlator.Event, before ...*sync.WaitGroup) {
	if e.Callback == 0 {
		return
	}
	r.group.Tasks.Go(func() {
		for _, b := range before {
			b.Wait()
		}
		ack := &fop.AckReq{Req: fop.Req{Caller: members.Internal}, Callback: e.Callback}
		if _, err := r.group.Children[i].Brick().Ack(context.Background(), ack); err != nil {
			r.group.Log.Debug("cannot send an acknowledgement to a brick", "child", r.group.Names[i], "error", err)
		}
	})
}

// DelegationTerm implements xlator.Delegator. Read delegations hold while the bricks that grant them are sound.
func (r *replicate) DelegationTerm() (term uint64, now bool) {
	c := &r.group.Clean
	term = c.Term()
	return term, c.Sound() != 0 && c.Term() == term // otherwise it may belong to the next term
}

// RecallsSince implements xlator.Delegator.
func (r *replicate) RecallsSince(fop.Sets) (term uint64, now bool) { return r.DelegationTerm() }

// invalidated handles child i's notice that another client has blamed a brick for an inode. That client's change does
// not complete until we acknowledge that we have dropped what we cached. A notice without a GFID warns that any answer
// may be stale.
func (r *replicate) invalidated(i int, e xlator.Event) {
	if e.GFID.IsZero() {
		r.group.Warned()
		return
	}
	if e.Excused { // either comes before Forget: see lease.Table.Remember
		r.group.NoteBlame(0)
	} else {
		r.group.EndClean()
	}
	r.leases.Forget(e.GFID)
	r.acknowledge(i, e)
	r.group.Tell(xlator.Event{Kind: xlator.Invalidate, GFID: e.GFID})
}

// Watch reports gaining and losing quorum.
func (r *replicate) Watch(f func(xlator.Event)) { r.group.Watch(f) }

// Close releases all leases and closes the children.
func (r *replicate) Close() error {
	r.group.StopWaiting()
	r.spreader.close()
	r.reader.Close()
	r.writer.EndEpoch()
	r.tiebreaker.close()
	return r.group.Close()
}
