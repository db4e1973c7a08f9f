// Package afr keeps several copies of a directory tree identical: the replicate translator.
//
// Its rooms:
//
//	afr            the fops; how a change is made on all replicas (transaction.go)
//	cluster/lease      the locks and marks under which changes are made
//	afr/read       which copy is good, and what is answered from it
//	afr/replicas   which bricks are up, whether they are a quorum, which of their answers counts
//	afr/changelog  the counters that replicas keep about one another, and verdicts from them; no I/O
//	afr/heal       how a copy gets what it has missed
//
// How a change is made:
//
//  1. The client takes the lease on each inode that it changes: a lock on all live bricks, which store a dirty mark
//     with it. The lease of a new file comes with its creation.
//  2. Replicas that cannot take part are blamed on the others, before the change.
//  3. The change goes to all replicas at once: one round trip. An arbiter keeps names and attributes, and gets no data.
//  4. Replicas that failed are blamed, before the program hears of success.
//  5. It is a success if a quorum of good copies did it. Else the program gets an error, and the dirty marks stay for
//     the healer.
//  6. Leases that are idle for a second are given up together: changes made durable, marks undone, locks given back.
//
// What always holds: nothing is read from a copy that is known to have missed something. Every change that was
// acknowledged is on a quorum, or in its marks. docs/replication.md has the argument.
//
// Locks are taken in GlusterFS's domain, the name of this translator: inodelk 0..inf for data and metadata of an
// inode; entrylk without a name for all names of a directory; entrylk with a name while several clients work in it.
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
	"time"
	"weak"

	"github.com/gofs/gofs/afr/read"
	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/names"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

type set = quorum.Set

// replicate is the translator. It implements the fops on inodes itself, and leaves those that change names to
// namespace.
type replicate struct {
	*replicaSet
	*namespace
	slow slowness
}

// namespace creates, links, renames and removes names.
type namespace struct{ *replicaSet }

// A replicaSet is the state that all fops, open files and transactions of one client share.
type replicaSet struct {
	group  *replicas.Group
	leases *lease.Table
	reader *read.Reader
	writer *names.Writer
	single fileSet // open on one copy only
	locked fileSet // through which programs have taken locks
	grants lockGrants
}

// New makes a replicate translator.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	postOpDelay, err := opts.Seconds("post-op-delay-secs", time.Second)
	if err != nil {
		return nil, fmt.Errorf("cluster/replicate %s: %w", env.Name, err)
	}
	group, err := replicas.New(env, opts, subvols)
	if err != nil {
		return nil, fmt.Errorf("cluster/replicate %s: %w", env.Name, err)
	}
	shared := &replicaSet{group: group, reader: read.New(group, postOpDelay), writer: newWriter(group)}
	r := &replicate{replicaSet: shared, namespace: &namespace{shared}}
	r.leases = r.reader.Leases
	r.grants.fences = map[uint64]weak.Pointer[fop.Fence]{}
	for i, c := range subvols {
		c.Watch(func(e xlator.Event) { r.childEvent(i, e) })
	}
	return r, nil
}

// childEvent follows what happens at child i. It must not block.
func (r *replicate) childEvent(i int, e xlator.Event) {
	switch e.Kind {
	case xlator.ChildUp, xlator.ChildDown:
		r.group.Follow(i, e)
		r.grants.review(r.group)
		r.leases.Wake()
	case xlator.Rollback: // a data brick that is online has kept the changes, or has already reported that it has not
		if storing := r.group.Storing(); storing.Has(i) && r.group.View().Up&storing == 0 {
			r.group.Tell(e)
		}
	case xlator.ChildSlow:
		r.childSlow(i, e.Reason)
	case xlator.Contention:
		if e.Domain == r.group.Name {
			r.leases.Contended(e)
			return
		}
		r.group.Tell(e)
	case xlator.Invalidate:
		r.invalidated(i, e)
	case xlator.Recall, xlator.Yield:
		before := append(r.leases.Yield(e.GFID), &sync.WaitGroup{}, &sync.WaitGroup{})
		r.group.Tell(xlator.Event{Kind: xlator.Yield, GFID: e.GFID, Before: before[len(before)-1]})
		if e.Kind == xlator.Recall {
			r.group.Tell(xlator.Event{Kind: xlator.Recall, GFID: e.GFID, Before: before[len(before)-2]})
		}
		r.acknowledge(i, e, before...)
	}
}

// acknowledge tells child i that this client does not rely any more on what it saw before a callback. What is in before
// is waited for.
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

// Promised implements xlator.Delegator. It holds while all bricks are up, and no copy has missed anything. Then each
// change comes to the brick that has answered, and that one calls back.
func (r *replicate) Promised() (epoch uint64, now bool) {
	c := &r.group.Clean
	epoch = c.Epoch()
	return epoch, c.Now() && c.Epoch() == epoch // else the promise may be that of the next epoch
}

// invalidated handles child i's news that another client blamed a brick for a missed change of an inode. That
// client's program hears of its change only when this client has acknowledged that it does not rely on what it saw
// before. Without an inode, the brick warns that any answer may be old.
func (r *replicate) invalidated(i int, e xlator.Event) {
	if e.GFID.IsZero() {
		r.group.Warned()
		return
	}
	r.group.EndClean() // before Forget: see lease.Table.Remember
	r.leases.Forget(e.GFID)
	r.acknowledge(i, e)
	r.group.Tell(xlator.Event{Kind: xlator.Invalidate, GFID: e.GFID})
}

// Watch tells of quorum won and lost.
func (r *replicate) Watch(f func(xlator.Event)) { r.group.Watch(f) }

// Close gives up all leases, marks undone, and closes the children.
func (r *replicate) Close() error {
	r.group.StopWaiting()
	r.reader.Close()
	r.writer.Close()
	return r.group.Close()
}
