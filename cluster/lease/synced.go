package lease

import (
	"context"

	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Machines may lose power one after the other. A sync then succeeds without the first brick, and the others could
// forget that they blame it. Its copy would pass for a good one, and might win against what was synced
// (heal.Healer.Confirm). So a sync is acknowledged only when the blame for bricks that lack it is durable, too.

// SyncBlame makes the blame durable that was stored under the lease, if it is not yet. An error: no quorum of the
// children in on has done that.
func (t *Table) SyncBlame(ctx context.Context, l *Lease, on set) error {
	l.in.mu.Lock()
	blames, synced := l.blames, l.syncedBlames
	l.in.mu.Unlock()
	if blames == synced {
		return nil
	}
	answers := members.Ask(on, func(i int) (*fop.ReleaseReply, error) {
		return t.group.Children[i].Release(ctx, fop.SyncOf(fop.Req{Caller: members.Internal}, l.in.gfid))
	})
	if !t.group.Quorum.Met(answers.OK()) {
		return members.Worst([]error{answers.Worst(), members.ErrDown})
	}
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	l.syncedBlames = max(l.syncedBlames, blames)
	return nil
}

// BlameUnsynced follows a sync of inode g that was no change under a lease, such as that of a directory. It has
// succeeded on the children in durable. The others are blamed now for this client's changes, and not only when their
// lease ends. In a set of two they are not, for the reason that blameLost gives. Errors as of SyncBlame.
func (t *Table) BlameUnsynced(ctx context.Context, g fop.GFID, durable set) error {
	in := t.peek(g)
	if in == nil || durable == t.group.All() {
		return nil
	}
	for _, s := range []*slot{&in.contents, &in.names} {
		l := s.join()
		if l == nil {
			continue
		}
		t.blameLost(l, durable)
		err := t.SyncBlame(ctx, l, durable)
		t.End(l, Nothing)
		if err != nil {
			return err
		}
	}
	return nil
}

// BlameAllUnsynced is BlameUnsynced for all of this client's leases, after the children in durable have synced their
// whole filesystems. One more such sync makes the blame durable for all inodes together.
func (t *Table) BlameAllUnsynced(ctx context.Context, durable set) error {
	if durable == t.group.All() {
		return nil
	}
	for _, s := range t.reaper.slots(func(*Lease) bool { return true }) {
		if l := s.join(); l != nil {
			t.blameLost(l, durable)
			t.End(l, Nothing)
		}
	}
	for _, s := range t.reaper.all() { // a lease that is being released stores its own blame
		if err := s.awaitRelease(ctx); err != nil {
			return err
		}
	}
	answers := members.Ask(durable, func(i int) (struct{}, error) {
		return struct{}{}, xlator.SyncFS(ctx, t.group.Children[i], fop.Req{Caller: members.Internal})
	})
	if !t.group.Quorum.Met(answers.OK()) {
		return answers.Worst()
	}
	return nil
}

// awaitRelease waits while the slot's lease is being released. It returns EINTR if ctx ends first.
func (s *slot) awaitRelease(ctx context.Context) error {
	s.in.mu.Lock()
	defer s.in.mu.Unlock()
	for s.state == releasing {
		if err := s.wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// join returns the slot's lease for an operation that changes nothing; nil: none is held. Else End must follow.
func (s *slot) join() *Lease {
	s.in.mu.Lock()
	defer s.in.mu.Unlock()
	if s.state != held {
		return nil
	}
	s.lease.users++
	s.running = append(s.running, Nothing)
	return s.lease
}
