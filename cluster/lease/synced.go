package lease

import (
	"context"
	"slices"

	"github.com/gofs/gofs/cluster/changes"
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
	if !t.group.Quorum.Entitles(answers.OK()) {
		return members.Worst([]error{answers.Worst(), members.ErrDown})
	}
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	l.syncedBlames = max(l.syncedBlames, blames)
	return nil
}

// AloneInNames reports whether this client alone is changing the names in a directory, and all children have the same.
// None of its changes there has left blame that a sync would have to make durable.
func (t *Table) AloneInNames(dir fop.GFID) bool {
	in, v := t.peek(dir), t.group.View()
	if in == nil {
		return false
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	l := in.names.lease
	return in.names.state == held && !l.shared() && !l.undecided[changes.Entry] && !l.keepDirty && l.stale == 0 &&
		l.blames == 0 && l.members(v)&l.GoodForAll() == t.group.All()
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
		l, err := t.blameNow(ctx, s, durable)
		if l != nil && err == nil {
			err = t.SyncBlame(ctx, l, durable)
		}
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
	for _, s := range slices.SortedFunc(slices.Values(t.reaper.all()), (*slot).compare) {
		if _, err := t.blameNow(ctx, s, durable); err != nil {
			return err
		}
	}
	answers := members.Ask(durable, func(i int) (struct{}, error) {
		return struct{}{}, xlator.SyncFS(ctx, t.group.Children[i], fop.Req{Caller: members.Internal})
	})
	if !t.group.Quorum.Entitles(answers.OK()) {
		return answers.Worst()
	}
	return nil
}

// blameNow returns once the slot's lease has blamed the children that are not in durable. It returns that lease, nil if
// there is none, and EINTR if ctx ends first.
func (t *Table) blameNow(ctx context.Context, s *slot, durable set) (*Lease, error) {
	s.in.mu.Lock()
	defer s.in.mu.Unlock()
	l := s.lease
	for blamed := false; l != nil && s.lease == l; {
		switch {
		case s.state == releasing || l.owed != [changes.Classes]set{}: // the release stores the blame
			if err := s.wait(ctx); err != nil {
				return nil, err
			}
		case blamed:
			return l, nil
		default:
			l.users++
			s.running = append(s.running, Nothing)
			s.in.mu.Unlock()
			t.blameLost(l, durable)
			s.in.mu.Lock()
			t.leave(l, Nothing)
			blamed = true
		}
	}
	return l, nil
}
