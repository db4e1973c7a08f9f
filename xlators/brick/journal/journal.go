// Package journal records namespace operations on a brick, so that an interrupted link, unlink, rmdir or rename can be
// decided as a whole. It is the acceptor in the protocol of docs/design/replication.md; cluster/names is the client.
//
// A client opens an epoch and stamps each operation with it. The brick records the request, applies it, and drops the
// record when a later stamp says that all bricks had the same result. An epoch goes through these phases:
//
//	         the connection ends, the         JournalDecide          each operation is replayed, or
//	         brick restarts, JournalFence                            its directories are marked stale
//	open ───────────────────────────────► fenced ─────────► decided ────────────────────────────────► closed
//
// JournalForget removes an epoch in any phase.
//
// Invariants:
//
//  1. An operation is in the Store before it has any effect.
//  2. Once the brick has reported an epoch as fenced, only the verdict changes its operations.
//  3. The names that a fenced epoch may have changed are not locked for anybody else until the epoch is closed
//     (gate.go). Replaying an operation is therefore the same as receiving its request late.
//  4. The outcome of an operation with a fop.RequestID outlasts its record, and is kept once it is final (outcomes.go).
//
// The journal is never synced. A brick discards it after a power failure, and takes no part in recovery until the
// others have recovered without it and blamed it for everything that was dirty. If the bricks that are offline or have
// lost their journals are a quorum themselves, the verdict commits what is known and aborts nothing. If no brick can
// follow a verdict, each blames itself. Healing then merges these copies, and leaves out those that had missed earlier
// changes.
//
// A restricted client (read-only, squashed or confined to subdirectories, and not on a server) may not read other
// clients' records. It cannot change a dirty directory until the heal daemon has recovered the fenced epochs, which it
// does every second. Until then it may read either outcome of an interrupted operation. Its own operations are never
// replayed; a brick that lacks one blames itself instead.
//
// Intercepts: Journal, Decide; Link, Unlink, Rmdir, Rename; Lookup, Open, Opendir, Inodelk, Entrylk; Disconnect.
//
// Volfile: none. The brick process puts it above the locks and above every translator that may refuse an operation on
// one brick and allow it on another.
package journal

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	maxEpochs = 1 << 16 // on one brick
	// maxPerClient bounds the epochs that one connection can have open. A well-behaved client has one or two.
	maxPerClient = 64
	maxListed    = 1024 // epochs in one listing
)

// A Store keeps the journal across restarts of the brick process. It need not survive a power failure, but it must
// lose either nothing or everything. Calls are serialised, and their arguments are only valid until they return.
type Store interface {
	// Append adds an entry. If it returns false, the store is too long or has failed, and Replace is called next.
	Append(entry *fop.EpochState) bool
	// Replace atomically replaces all entries. If that fails, the store must be left empty.
	Replace(entries []*fop.EpochState)
}

// Journal is the translator. Its methods are safe for concurrent use.
type Journal struct {
	xlator.Pass
	// Vet, if it is set before the first request, returns the error with which the translators below would refuse an
	// operation. That is then not prepared, since afterwards one other brick could commit it.
	Vet func(context.Context, *fop.Record) error

	unresolved atomic.Int64  // how many epochs are unresolved; written under mu
	overruled  atomic.Uint64 // how often a directory was marked stale

	mu        sync.Mutex // guards the fields below and those of the epochs; never held across a call to the child
	epochs    map[fop.Epoch]*epoch
	store     Store
	histories histories
	removals  removals
	askers    askers
	alone     map[fop.RequestID]int // how many attempts without a stamp are in progress
	changing  map[fop.Link]*nameUse // the first names of those, and of the operations without an ID
}

type epoch struct {
	fop.EpochState
	client   uint64 // the writer's connection; 0 after a restart
	machine  uint64 // its fop.Caller.Machine, likewise
	applying int    // operations in progress; it rises only while the epoch is open
	// exclusive is a lock on the epoch's names. The operations in progress hold it together, and after them it is held
	// to inspect or replay one. It is a channel so that a client that has gone away does not keep waiting for it.
	exclusive chan struct{}
}

// Over creates the translator above child. entries are what a previous process left in store, in order. With a nil
// store, the journal lasts only as long as the process.
func Over(child xlator.Xlator, store Store, entries []*fop.EpochState) *Journal {
	j := &Journal{Pass: xlator.Pass{Child: child}, epochs: map[fop.Epoch]*epoch{}, store: store}
	j.histories.byClient, j.alone = map[fop.GFID]*history{}, map[fop.RequestID]int{}
	j.changing = map[fop.Link]*nameUse{}
	for _, entry := range entries {
		j.load(entry)
	}
	j.concludeAlone(entries)
	j.histories.since = cmp.Or(j.histories.since, fop.TimeOf(time.Now()))
	for _, e := range j.epochs {
		e.Connected, e.Phase = false, max(e.Phase, fop.EpochFenced)
		if e.isUnresolved() {
			j.unresolved.Add(1)
		}
	}
	if store != nil {
		j.compact()
	}
	return j
}

// load reads one entry of the store. An entry with a phase is the whole state of an epoch, and one without a phase
// updates its Done and its records.
func (j *Journal) load(entry *fop.EpochState) {
	for _, h := range entry.Histories {
		j.histories.merge(h, 0)
	}
	switch e := j.epochs[entry.Epoch]; {
	case entry.Phase >= fop.EpochForgotten, entry.Phase >= fop.EpochDecided && entry.Verdict == nil:
		delete(j.epochs, entry.Epoch)
	case entry.Phase != 0:
		e = &epoch{EpochState: *entry, exclusive: make(chan struct{}, 1)}
		e.Records, j.epochs[e.Epoch] = nil, e
		fallthrough
	case e != nil:
		e.update(entry.Done, entry.Records...)
	}
}

// save writes an entry for a change that has been made in memory, together with the new outcomes. mu is held.
func (j *Journal) save(entry *fop.EpochState) {
	entry.Histories, j.histories.unsaved = j.histories.unsaved, nil
	saved := j.store == nil || j.store.Append(entry)
	if entry.Histories = nil; !saved {
		j.compact()
	}
}

// compact replaces the store's entries by the current state. mu is held.
func (j *Journal) compact() {
	all := j.histories.entries()
	for _, e := range j.epochs {
		all = append(all, &e.EpochState)
	}
	j.store.Replace(all)
}

// isUnresolved reports whether the brick's names may still change because of the epoch's verdict.
func (e *epoch) isUnresolved() bool {
	return e.Members != 0 && (e.Phase == fop.EpochFenced || e.Phase == fop.EpochDecided)
}

// advance moves an epoch forward to a phase, unless it is further already, and saves it. mu is held.
func (j *Journal) advance(e *epoch, to fop.EpochPhase) {
	was := e.isUnresolved()
	e.Phase = max(e.Phase, to)
	if is := e.isUnresolved(); is && !was {
		j.unresolved.Add(1)
	} else if was && !is {
		j.unresolved.Add(-1)
	}
	if to == fop.EpochForgotten {
		delete(j.epochs, e.Epoch)
	}
	j.save(&e.EpochState)
}

// search finds an operation among records that are ordered by Seq, like slices.BinarySearch.
func search(records []fop.Record, seq uint64) (int, bool) {
	return slices.BinarySearchFunc(records, seq, func(r fop.Record, seq uint64) int { return cmp.Compare(r.Seq, seq) })
}

// update adds records, or changes the progress of known ones, and drops those that are done.
func (e *epoch) update(done uint64, records ...fop.Record) {
	for _, r := range records {
		if k, known := search(e.Records, r.Seq); known {
			e.Records[k].Progress = r.Progress
		} else if r.Seq > e.Done && r.Names() != nil {
			e.Records = slices.Insert(e.Records, k, r)
		}
	}
	if done > e.Done {
		e.Done = done
		e.Records = slices.DeleteFunc(e.Records, func(r fop.Record) bool { return r.Seq <= done })
	}
}

// snapshot returns a copy of an epoch's state that later changes do not affect.
func (j *Journal) snapshot(e *epoch) fop.EpochState {
	j.mu.Lock()
	defer j.mu.Unlock()
	s := e.EpochState
	s.Records = slices.Clone(s.Records)
	return s
}

// Epochs returns the state of the epochs that were opened on this brick.
func (j *Journal) Epochs() (all []fop.EpochState) {
	j.mu.Lock()
	epochs := slices.Collect(maps.Values(j.epochs))
	j.mu.Unlock()
	for _, e := range epochs {
		if s := j.snapshot(e); s.Members != 0 {
			all = append(all, s)
		}
	}
	return all
}

// Brick implements xlator.Xlator.
func (j *Journal) Brick() xlator.Brick { return control{j.Child.Brick(), j} }

type control struct {
	xlator.Brick
	j *Journal
}

func (c control) Journal(ctx context.Context, q *fop.JournalReq) (*fop.JournalReply, error) {
	j, reply := c.j, &fop.JournalReply{}
	e, err := j.step(q, reply)
	switch {
	case err != nil:
		return nil, err
	case e == nil:
		reply.State.Phase = fop.EpochForgotten
	case q.Step == fop.JournalFence, q.Step == fop.JournalDecide:
		if j.follow(ctx, e) != nil && ctx.Err() != nil { // any other failure shows in the phase
			return nil, syscall.EINTR
		}
		reply.State = j.snapshot(e)
	}
	return reply, nil
}

// step is the part of Journal that needs no I/O on the brick. It returns nil if the epoch is unknown.
func (j *Journal) step(q *fop.JournalReq, reply *fop.JournalReply) (e *epoch, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if (q.Step == fop.JournalPropose || q.Step == fop.JournalDecide) && q.Verdict == nil {
		return nil, syscall.EINVAL
	}
	if e = j.epochs[q.Epoch]; e == nil && (q.Step == fop.JournalOpen || q.Step == fop.JournalFence) {
		if e, err = j.add(q); err != nil {
			return nil, err
		}
	}
	switch q.Step {
	case fop.JournalOpen:
		j.advance(e, fop.EpochOpen)
	case fop.JournalFence:
		reply.Granted, e.Promised = q.Ballot > e.Promised, max(e.Promised, q.Ballot)
		j.advance(e, fop.EpochFenced)
	case fop.JournalPropose:
		if reply.Granted = e != nil && e.Phase == fop.EpochFenced && q.Ballot == e.Promised; reply.Granted {
			e.Accepted, e.Verdict = q.Ballot, q.Verdict
			j.save(&e.EpochState)
		}
	case fop.JournalDecide:
		if e != nil && q.Own {
			e.Connected = false
		}
		if e != nil && e.Phase < fop.EpochDecided {
			e.Verdict = q.Verdict
			j.keepAgreed(e, q.Verdict.Done)
			e.update(q.Verdict.Done)
			j.advance(e, fop.EpochDecided)
		}
	case fop.JournalForget:
		if e != nil && e.Phase < fop.EpochClosed { // only the writer does this
			j.keepAgreed(e, math.MaxUint64)
		}
		if e != nil {
			j.advance(e, fop.EpochForgotten)
		}
	case fop.JournalFenced:
		reply.Epochs = j.list(q.Epoch, fop.EpochFenced)
	case fop.JournalEnded:
		reply.Epochs = j.list(q.Epoch, fop.EpochClosed)
	case fop.JournalOutcome:
		return nil, j.outcome(q, reply)
	case fop.JournalRetract:
		return nil, j.retract(q)
	default:
		return nil, syscall.EINVAL
	}
	return e, nil
}

// add creates the epoch that q opens or fences. mu is held.
func (j *Journal) add(q *fop.JournalReq) (*epoch, error) {
	e := &epoch{EpochState: fop.EpochState{Epoch: q.Epoch}, client: q.Caller.Client, machine: q.Caller.Machine,
		exclusive: make(chan struct{}, 1)}
	open := 0
	for _, other := range j.epochs {
		if other.client == e.client && other.Phase == fop.EpochOpen {
			open++
		}
	}
	if open >= maxPerClient || len(j.epochs) >= maxEpochs {
		return nil, syscall.ENOSPC
	}
	if q.Step == fop.JournalOpen {
		e.Membership, e.Connected = q.Membership, true
	}
	j.epochs[e.Epoch] = e
	return e, nil
}

// list returns the epochs whose phase is between fenced and last, beginning after start. mu is held.
func (j *Journal) list(start fop.Epoch, last fop.EpochPhase) []fop.Epoch {
	found := slices.DeleteFunc(slices.Collect(maps.Keys(j.epochs)), func(id fop.Epoch) bool {
		return j.epochs[id].Phase < fop.EpochFenced || j.epochs[id].Phase > last
	})
	slices.SortFunc(found, fop.Epoch.Compare)
	k, _ := slices.BinarySearchFunc(found, start, fop.Epoch.Compare)
	return slices.Concat(found[k:], found[:k])[:min(len(found), maxListed)]
}

// Disconnect fences the client's epochs before the translators below hand its locks to other clients.
func (j *Journal) Disconnect(ctx context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	j.mu.Lock()
	for _, e := range j.epochs {
		if e.Connected && e.client == q.Client && q.Programs != fop.DropLostLocks { // by then it may have reconnected
			e.Connected = false
			j.advance(e, fop.EpochFenced)
		}
	}
	j.mu.Unlock()
	return j.Child.Disconnect(ctx, q)
}
