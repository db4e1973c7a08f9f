package lease

import (
	"context"

	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Machines may lose power one after another. A sync then succeeds without the first brick, and the others could lose
// their blame of it. Its copy would look good, and might overwrite synced data (heal.Healer.Confirm). So a sync is
// acknowledged only once that blame is durable too.

// SyncBlame syncs any blame stored under the lease that is not durable yet. It fails unless that succeeds on a quorum
// of the children in on.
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

// BlameUnsynced is called after g was synced outside a transaction, as a directory is. It blames the children not in
// durable for this client's changes now, rather than when the lease ends, with the exception that blameLost describes.
// It fails like SyncBlame.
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

// join returns the slot's lease for an operation that changes nothing. Unless it is nil, the caller must call End.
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
