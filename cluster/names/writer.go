package names

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"syscall"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Writer performs one client's namespace operations on a set of bricks. It is safe for concurrent use. The caller
// must hold the locks on an operation's names, on all its targets, until Apply returns.
type Writer struct {
	*Recovery
	stale [][]fop.Xattr // by brick: fop.Membership.Stale

	mu      sync.Mutex // guards the fields below, and those of the epochs that say so
	current *epoch     // nil until the next operation opens one
	epochs  uint64     // how many have been opened
}

type epoch struct {
	id      fop.Epoch
	view    uint64
	members quorum.Set
	opened  chan struct{} // closed when the bricks have answered JournalOpen

	// These are guarded by Writer.mu.
	missing   quorum.Set    // the members on which opening has failed; constant once opened is closed
	last      uint64        // the last sequence number given out
	running   []uint64      // the first sequence number of each operation that is not done, ascending
	recovered chan struct{} // set when an operation is interrupted, and closed once ending is valid
	ending    *ending       // nil if the recovery failed
}

// NewWriter returns a Writer for r's bricks. stale has, for each brick, the counters with which it marks its own copy
// of a directory for healing. EndEpoch must follow.
func NewWriter(r *Recovery, stale [][]fop.Xattr) *Writer { return &Writer{Recovery: r, stale: stale} }

// An Op is a link, unlink, rmdir or rename, or a batch of them.
type Op struct {
	Targets quorum.Set // a quorum; all other bricks are already marked stale in its directories
	Online  quorum.Set // all bricks that are connected
	View    uint64     // a number that rises whenever a connection begins or ends
	// Prepare has a quorum record the operation before any brick applies it, at the cost of a round trip. It is for
	// removing an inode that could not be restored from the other bricks if the removal were aborted.
	Prepare bool
	Final   bool // see fop.Stamp
	// Vet has a quorum consent to the operation before any brick records it in earnest, which takes a round trip too.
	// It is for refusals that depend on a brick's own copy and clock, such as that of a sealed file.
	Vet bool
	// Stale are the targets that have an outdated copy of the file, if that is known.
	Stale quorum.Set
	// Count is the number of requests in a batch, whose request k gets the sequence number stamp.Seq+k. 0 means one.
	Count int
	// Send sends the operation with a stamp to some bricks, and returns their errors by brick.
	Send func(to quorum.Set, stamp fop.Stamp) []error
}

// size returns the number of requests.
func (op *Op) size() uint64 { return uint64(max(op.Count, 1)) }

// span returns how many sequence numbers the operation takes.
func (op *Op) span() uint64 {
	if op.Vet {
		return 2 * op.size()
	}
	return op.size()
}

// A Result says what became of an operation.
type Result struct {
	// Errs is nil for each target that has applied the operation, whether through Send or by a replay. If those are no
	// quorum, only ENOTCONN and EIO leave open whether it takes effect.
	Errs []error
	// Doubtful are the targets that may differ from the outcome. The caller must no longer treat them as good copies.
	Doubtful quorum.Set
	// Aborted says that the operation will never take effect, whatever its errors are.
	Aborted bool
	// Repeat, if not empty, is a quorum on which an aborted operation may well succeed, because it failed only for lack
	// of an open epoch. The caller has to mark the other targets stale before it tries.
	Repeat quorum.Set
}

// Apply performs an operation. It does not return before the outcome is decided, unless there is no quorum to do so.
func (w *Writer) Apply(ctx context.Context, op Op) Result {
	res := Result{Errs: make([]error, len(w.bricks))}
	w.attempt(context.WithoutCancel(ctx), op, &res)
	for i := range failing(res.Errs, op.Targets, isFenced).Each {
		res.Errs[i] = syscall.ENOTCONN
	}
	if !w.quorum.Met(res.Repeat) {
		res.Repeat = 0
	}
	return res
}

func (w *Writer) attempt(ctx context.Context, op Op, res *Result) {
	e, stamp := w.begin(ctx, op)
	if op.Targets&e.missing != 0 { // such a brick would never ask for the verdict
		w.finish(ctx, e, stamp.Seq)
		for i := range op.Targets.Each {
			res.Errs[i] = fop.ErrEpochFenced
		}
		res.Aborted, res.Repeat = true, op.Targets&^e.missing
		return
	}
	prepared := w.sendRounds(op, stamp, res.Errs)
	failed, refused := failing(res.Errs, op.Targets, isError), failing(res.Errs, op.Targets, isRefusal)
	if failed == 0 || refused == op.Targets && !prepared {
		w.finish(ctx, e, stamp.Seq)
		return
	}
	if failed == refused && failed != op.Targets && w.quorum.Divides() {
		// Each side is a quorum, and nothing is in doubt. Only the caller can know which is right, and blames the
		// other.
		w.leave(e)
		w.finish(ctx, e, stamp.Seq)
		return
	}

	first, last := stamp.Seq+op.span()-op.size(), stamp.Seq+op.span()-1
	end := w.interrupt(ctx, e)
	if end != nil && end.Complete && count(end.Commit, first, last, fop.Applied, fop.Prepared) == 0 {
		assert.That(!op.Final || !prepared || failed == op.Targets, "names N3")
		res.abort(w.quorum, op.Targets)
		return
	}
	// After a disk error, a brick cannot tell an unlink that worked from one of a name that never existed.
	inEffect := []fop.Progress{fop.Applied}
	if failed != op.Targets {
		inEffect = append(inEffect, fop.Apparent)
	}
	possible := failed != op.Targets || refused == 0
	for i := range op.Targets.Each {
		if end == nil || end.replies[i] == nil {
			continue
		}
		if records := end.replies[i].State.Records; count(records, first, last, fop.Overruled) > 0 {
			res.Doubtful |= quorum.Of(i)
		} else if count(records, first, last, inEffect...) == int(op.size()) && possible {
			res.Errs[i] = nil
		}
	}
	if failed = failing(res.Errs, op.Targets, isError); !w.quorum.Met(op.Targets &^ failed) {
		for i := range failed.Each { // their errors would claim that nothing has changed
			if fop.Errno(res.Errs[i]) != syscall.EIO {
				res.Errs[i] = syscall.ENOTCONN
			}
		}
	}
}

// sendRounds has an operation vetted, prepared and applied, as far as it needs each and the bricks agree. It sets the
// targets' errors, and reports whether any of them has prepared it.
//
// To vet an operation is to prepare it without targets, under numbers of its own. No verdict commits such a record, so
// a brick that has missed a seal cannot carry the others along, whoever recovers (TestSealedFileGetsNoNewName).
func (w *Writer) sendRounds(op Op, stamp fop.Stamp, errs []error) (prepared bool) {
	round := func(s fop.Stamp) (agreed quorum.Set) {
		answers := op.Send(op.Targets, s)
		for i := range op.Targets.Each {
			if errs[i] = answers[i]; answers[i] == nil && s.Prepare {
				errs[i] = fop.ErrEpochFenced // as it is about to be, unless another round follows
			}
		}
		return op.Targets &^ failing(answers, op.Targets, isError)
	}
	if op.Vet {
		agreed := round(fop.Stamp{Epoch: stamp.Epoch, Seq: stamp.Seq, Done: stamp.Done, Prepare: true})
		if !w.consents(op, agreed, errs) {
			return false
		}
		stamp.Seq += op.size()
	}
	if op.Prepare {
		agreed := round(stamp)
		if prepared, stamp.Prepare = agreed != 0, false; !w.quorum.Met(agreed) {
			return prepared
		}
	}
	round(stamp)
	return prepared
}

// consents reports whether enough bricks have agreed to an operation that was vetted. A stale copy never outvotes a
// good one. Where one brick is a quorum, it may be the one that has missed a seal. So there every good copy has to
// agree, and the refusal of one stands for all.
func (w *Writer) consents(op Op, agreed quorum.Set, errs []error) bool {
	lacking := cmp.Or(op.Targets&^op.Stale, op.Targets) &^ agreed
	if refusing := failing(errs, lacking, isRefusal); refusing != 0 {
		var overruled quorum.Set
		if w.quorum.Divides() {
			overruled = agreed
		} else if refusing&^op.Stale != 0 {
			overruled = agreed & op.Stale
		}
		for i := range overruled.Each {
			errs[i] = errs[refusing.Lowest()]
		}
		agreed &^= overruled
	}
	return w.quorum.Met(agreed) && (lacking == 0 || !w.quorum.Divides())
}

// abort turns the answers to an operation that will never take effect into its result.
func (res *Result) abort(q quorum.Rule, targets quorum.Set) {
	if fenced := failing(res.Errs, targets, isFenced); fenced != 0 {
		res.Repeat = fenced | failing(res.Errs, targets, isRefusal)
	}
	failed := failing(res.Errs, targets, isError)
	res.Aborted, res.Doubtful = true, targets&^failed
	// A brick that has applied the operation has the inode, so it must not seem to agree that the inode is gone.
	reasons := cmp.Or(failed&^failing(res.Errs, failed, fop.IsGone), failed)
	for i := range res.Doubtful.Each {
		if q.Met(failed) {
			assert.Reached("abort-has-reason-of-quorum")
			res.Errs[i] = res.Errs[reasons.Lowest()]
		} else { // one brick's reason may be that it is stale
			assert.Reached("abort-hides-reason-of-minority")
			res.Errs[i] = syscall.ENOTCONN
		}
	}
}

func isError(err error) bool   { return err != nil }
func isFenced(err error) bool  { return fop.Errno(err) == fop.ErrEpochFenced }
func isRefusal(err error) bool { return err != nil && !fop.MayHaveChanged(err) }

// failing returns the bricks in among whose error is of a kind.
func failing(errs []error, among quorum.Set, kind func(error) bool) (s quorum.Set) {
	for i := range among.Each {
		if kind(errs[i]) {
			s |= quorum.Of(i)
		}
	}
	return s
}

// count returns how many records from first to last have one of the given values as their progress.
func count(records []fop.Record, first, last uint64, progress ...fop.Progress) (n int) {
	for _, r := range records {
		if first <= r.Seq && r.Seq <= last && slices.Contains(progress, r.Progress) {
			n++
		}
	}
	return n
}

// begin gives an operation its place in an epoch. It opens a new epoch if a connection has changed since the last.
func (w *Writer) begin(ctx context.Context, op Op) (*epoch, fop.Stamp) {
	w.mu.Lock()
	old := w.current
	if old == nil || !old.suits(op) {
		w.epochs++
		w.current = &epoch{id: fop.Epoch{Writer: w.id, Number: w.epochs}, view: op.View,
			members: op.Online | op.Targets, opened: make(chan struct{})}
	}
	e, retire := w.current, w.isRetired(old)
	seq := e.last + 1
	e.running, e.last = append(e.running, seq), e.last+op.span()
	stamp := fop.Stamp{Epoch: e.id, Seq: seq, Done: e.running[0] - 1, Targets: uint32(op.Targets),
		Prepare: op.Prepare, Final: op.Final}
	w.mu.Unlock()

	if e != old {
		w.open(ctx, e)
	}
	if retire {
		w.forget(ctx, old)
	}
	<-e.opened
	return e, stamp
}

// suits reports whether an operation can join the epoch. One slow operation keeps the bricks from dropping the records
// of all later ones, so they move on to a new epoch before there are too many. Writer.mu is held.
func (e *epoch) suits(op Op) bool {
	crowded := len(e.running) > 0 && e.last+op.span()+1-e.running[0] >= fop.MaxRecords
	return e.view >= op.View && op.Targets&^(e.members&^e.missing) == 0 && !crowded
}

// open announces an epoch to its members. A graph without a journal answers ENODATA, and ignores the stamps.
func (w *Writer) open(ctx context.Context, e *epoch) {
	answers := xlator.EachOf(len(w.bricks), e.members.Each, func(i int) (*fop.JournalReply, error) {
		return w.send(ctx, i, fop.JournalReq{Step: fop.JournalOpen, Epoch: e.id, Membership: fop.Membership{
			Self: uint32(i), Bricks: uint32(len(w.bricks)), Members: uint32(e.members), Stale: w.stale[i]}})
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range e.members.Each {
		if err := answers[i].Err; err != nil && fop.Errno(err) != syscall.ENODATA {
			e.missing |= quorum.Of(i)
		}
	}
	close(e.opened)
}

// finish notes that an operation had the same result on all its targets.
func (w *Writer) finish(ctx context.Context, e *epoch, seq uint64) {
	w.mu.Lock()
	e.running = slices.DeleteFunc(e.running, func(s uint64) bool { return s == seq })
	retire := w.isRetired(e)
	w.mu.Unlock()
	if retire {
		w.forget(ctx, e)
	}
}

// leave keeps further operations out of an epoch.
func (w *Writer) leave(e *epoch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.current == e {
		w.current = nil
	}
}

// isRetired reports whether an epoch gets no more operations, and all that it had are done. mu is held.
func (w *Writer) isRetired(e *epoch) bool { return e != nil && e != w.current && len(e.running) == 0 }

// forget ends a retired epoch. It needs no verdict, and any verdict that a brick obtains later changes nothing.
func (w *Writer) forget(ctx context.Context, e *epoch) {
	w.broadcast(ctx, e.members, fop.JournalReq{Step: fop.JournalForget, Epoch: e.id})
}

// interrupt recovers the writer's own epoch, once for all its interrupted operations. It returns nil without a quorum.
func (w *Writer) interrupt(ctx context.Context, e *epoch) *ending {
	w.mu.Lock()
	first := e.recovered == nil
	if first {
		e.recovered = make(chan struct{})
	}
	w.mu.Unlock()
	w.leave(e)
	if first {
		e.ending, _ = w.recover(ctx, e.id, true)
		close(e.recovered)
	}
	<-e.recovered
	return e.ending
}

// EndEpoch ends the current epoch, so that the bricks need no recovery when the connections close. A later operation
// opens another.
func (w *Writer) EndEpoch() {
	w.mu.Lock()
	e := w.current
	w.current = nil
	retire := w.isRetired(e)
	w.mu.Unlock()
	if retire {
		w.forget(context.Background(), e)
	}
}
