package lease

import (
	"context"
	"encoding/binary"
	"syscall"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
)

// Handing a lease to another client costs a sync and several round trips. So when a second client wants it, the holder
// converts it into a shared lease instead, which any number of clients can join. Each keeps its own dirty mark for as
// long as it takes part, and so nobody waits for a disk.
//
// The sharers order their operations by taking turns on one brick, the sequencer. A turn covers a whole file, or single
// names of a directory. An operation thus takes two round trips however many clients there are: one for the turn, and
// one for the change. Turns are granted in order of arrival. A client that finds itself alone converts the lease back.
//
// One brick is enough to keep order because of these invariants (tests/model/sharing.pml):
//
//	S1. A sharing begins only under an exclusive lease, and a client joins only if exactly the bricks that it began on
//	    admit it. So all sharers have the same sequencer, and agree on which copies are good.
//	S2. A turn that may have changed which copies are good breaks the sharing, and so does one whose client loses the
//	    sequencer. No further turn is granted, and the next lease has to wait for all sharers on all bricks.
//	    TestTurnLostDuringChange checks the brick's part.
//	S3. A good copy is blamed only during a turn or under an exclusive lease. Otherwise two sharers could each blame
//	    the copy that the other relies on.
//
// Between its turns a sharer knows nothing for certain, so a shared lease carries no delegation and answers no reads.
//
// Turns on byte ranges would let writers to different parts of a file work at once. But two of them could then blame
// different copies at the same moment, which is a split-brain.

const (
	// shareAtLeast is how long a lease stays shared before it may become exclusive again. The client that asked for the
	// sharing needs a moment to join it.
	shareAtLeast = time.Second
	// joinAttempts is how many broken sharings an operation puts up with before it insists on an exclusive lease.
	joinAttempts = 2
)

// mayShare reports whether an operation can be done under a shared lease. Those that move a file or concern a whole
// directory are rare, and rely on all other clients looking at the inode afresh afterwards.
func mayShare(q *fop.Req, class changes.Class, f Footprint) bool {
	if class == changes.Entry {
		return f.name1 != ""
	}
	return !f.exclusive && !q.AllQuorums && (q.ByProgram() || q.Caller.Role == fop.Translator)
}

// Shared reports whether other clients may hold the lease too.
func (l *Lease) Shared() bool {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	return l.shared()
}

// shared is Shared with in.mu held, or before the lease is in its slot.
func (l *Lease) shared() bool { return l.sharing.ID != 0 }

// Shared reports whether this client has a shared lease on the inode for class.
func (in *Inode) Shared(class changes.Class) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	l := in.slotOf(class).lease
	return l != nil && l.shared()
}

// sequencer is the brick on which the sharers of a lease take turns.
func (l *Lease) sequencer() int { return l.granted.Lowest() }

// joined notes which sharing the bricks have admitted a new lease to, if any. It returns false if they disagree, for
// example because the sharing is just ending, or began while one of them was offline (S1).
func (l *Lease) joined(answers lockAnswers) bool {
	l.sharing, l.sharedAt = fop.Sharing{}, time.Now()
	for i := range l.granted.Each {
		if l.sharing = answers[i].Reply.Sharing; l.sharing != answers[l.sequencer()].Reply.Sharing {
			return false
		}
	}
	return !l.shared() || set(l.sharing.Members) == l.granted
}

// discountSharers corrects the assessment of a shared lease, which took the other sharers' dirty marks for those of
// interrupted changes.
func (l *Lease) discountSharers(all set) {
	l.identical, l.onlyOwnMarks = l.sharing.Identical && l.GoodForAll() == all, false
	if !l.sharing.Interrupted {
		l.undecided = [changes.Classes]bool{}
	}
}

// intact reports whether the copies that were good at the grant have taken part in everything since. in.mu is held.
func (l *Lease) intact(v *members.View) bool {
	good := l.good[changes.Data] | l.good[changes.Metadata]
	if l.entry {
		good = l.good[changes.Entry]
	}
	return !l.keepDirty && l.connected(v) == l.granted && good&^l.complete == 0
}

// convert turns the exclusive lease of a releasing slot into a shared one or the reverse, if that is all that was asked
// of it. If it returns false, the lease has to be released.
func (t *Table) convert(s *slot) bool {
	l, v := s.lease, t.group.View()
	t.settleRequest(l)
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	if l.ending != toConvert || l.trails || !l.intact(v) || l.misses(v) {
		return false
	}
	if t.reaper.isStopped() { // nobody would release the lease
		assert.Reached("no-conversion-while-closing")
		return false
	}
	req := lockRequest{cmd: fop.LockUnshare, owner: l.owner}
	if !l.shared() { // from here on others may join, even if we never see the bricks' answers
		id := fop.NewGFID()
		l.sharing = fop.Sharing{ID: binary.BigEndian.Uint64(id[:]) | 1, Members: uint32(l.granted),
			Identical: l.identical, Interrupted: l.undecided != [changes.Classes]bool{}}
		l.sharedAt, l.known, l.memo, l.onlyOwnMarks, l.contended = time.Now(), &knownNames{}, nil, false, true
		req.cmd, req.share.Sharing = fop.LockShare, l.sharing
	}
	l.in.mu.Unlock()
	converted := members.Ask(l.granted, func(i int) (*fop.LockReply, error) {
		return t.send(context.Background(), l, i, l.header(i), req)
	}).OK()
	l.in.mu.Lock()
	if converted != l.granted || l.ending != toConvert {
		return false
	}
	if req.cmd == fop.LockUnshare {
		l.sharing = fop.Sharing{}
	}
	s.converted()
	t.giveUpIfDue(s)
	return true
}

// header is the header of a request of our own to child i under the lease.
func (l *Lease) header(i int) fop.Req {
	return fop.Req{Caller: members.Internal, Session: l.session[i]}
}

// A turn is the right to change a shared file, or some names of a shared directory. All of a client's operations that
// are waiting for a file when the turn is granted use it together.
type turn struct {
	owner fop.LkOwner
	names []string      // sorted, to avoid deadlock; just "" for a file
	ready chan struct{} // closed when the sequencer has answered
	err   error         // set before ready is closed
	users int           // guarded by Inode.mu
}

// turnKey identifies the turn of a running operation. Those in a directory all have different footprints.
func (l *Lease) turnKey(f Footprint) Footprint {
	if l.entry {
		return f
	}
	return Nothing
}

// takeTurn waits for the turn of an operation that uses the shared lease l. in.mu is held, and released meanwhile.
// After an error other than EINTR the lease is of no further use.
func (t *Table) takeTurn(ctx context.Context, l *Lease, f Footprint) error {
	if n := l.nextTurn; n != nil {
		n.users++
		l.in.mu.Unlock()
		defer l.in.mu.Lock()
		<-n.ready
		return n.err
	}
	n := &turn{owner: t.NewOwner(), names: f.sortedNames(), ready: make(chan struct{}), users: 1}
	defer close(n.ready)
	if !l.entry {
		l.nextTurn = n
	}
	sharing := fop.Sharing{ID: l.sharing.ID}
	l.in.mu.Unlock()
	alone, err := t.askForTurn(ctx, l, n, sharing)
	l.in.mu.Lock()
	if l.nextTurn, n.err = nil, err; err != nil {
		if fop.Errno(err) != syscall.EINTR {
			l.end(toRelease)
		}
		return err
	}
	if l.turns == nil {
		l.turns = map[Footprint]*turn{}
	}
	l.turns[l.turnKey(f)] = n
	t.reaper.busy.Store(true)
	if alone && time.Since(l.sharedAt) > shareAtLeast {
		l.end(toConvert)
	}
	return nil
}

// askForTurn has the sequencer grant n, and reports whether no other client takes part in the sharing any more.
func (t *Table) askForTurn(ctx context.Context, l *Lease, n *turn, sharing fop.Sharing) (alone bool, err error) {
	i := l.sequencer()
	for k, name := range n.names {
		r, err := t.send(ctx, l, i, l.header(i), lockRequest{cmd: fop.LockWait, owner: n.owner, name: name,
			share: fop.Share{Turn: true, Sharing: sharing}})
		if err != nil {
			t.returnTurn(l, n.owner, n.names[:k+1], false) // it may have been granted in spite of the error
			return false, err
		}
		alone = r.Alone
	}
	return alone, nil
}

// endTurn ends an operation's use of its turn. The turn is normally returned in the background, but if it breaks the
// sharing (S2), that has to happen before the operation is acknowledged. in.mu is held, and may be released meanwhile.
func (t *Table) endTurn(l *Lease, f Footprint) {
	n := l.turns[l.turnKey(f)]
	if n.users--; n.users > 0 {
		return
	}
	delete(l.turns, l.turnKey(f))
	if l.intact(t.group.View()) {
		l.assertUnbroken()
		t.group.Tasks.Go(func() { t.returnTurn(l, n.owner, n.names, false) })
		return
	}
	l.end(toRelease)
	l.in.mu.Unlock()
	defer l.in.mu.Lock()
	t.returnTurn(l, n.owner, n.names, true)
}

// returnTurn ignores errors: a brick unlocks even if it fails, and breaks the sharing itself if the connection is lost.
func (t *Table) returnTurn(l *Lease, owner fop.LkOwner, names []string, breaks bool) {
	q := &fop.ReleaseReq{Req: l.header(l.sequencer())}
	for _, name := range names {
		q.Items = append(q.Items, fop.ReleaseItem{GFID: l.in.gfid, Domain: t.group.Name, Owner: owner, Entry: l.entry,
			Name: name, Break: breaks})
	}
	_, _ = t.group.Children[l.sequencer()].Release(context.Background(), q)
}

// blameAlone stores the blame that a shared lease still owed when it was released, under an exclusive lease of its own
// (S3). The dirty marks of the old lease have stayed, so nothing is lost if this fails or the client dies first.
func (t *Table) blameAlone(old *Lease) {
	l := &Lease{in: old.in, entry: old.entry, owner: t.NewOwner()}
	if t.lock(context.Background(), &fop.Req{Caller: members.Internal}, l, false) != nil {
		return
	}
	for c, missed := range old.owed {
		t.blameIfAble(l, changes.Class(c), missed, l.granted&^missed)
	}
	t.unlock([]*Lease{l})
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	old.blames += l.blames
}

// owes reports whether blameAlone has to follow the release of the lease.
func (l *Lease) owes() bool {
	l.in.mu.Lock()
	defer l.in.mu.Unlock()
	return l.owed != [changes.Classes]set{}
}
