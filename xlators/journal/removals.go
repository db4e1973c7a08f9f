package journal

import (
	"slices"

	"github.com/gofs/gofs/xlators/fop"
)

// maxRemovals is how many removals a brick remembers. They take 1 MiB.
const maxRemovals = 1 << 17

// removals are the inodes from which programs have most recently taken a name. Without them, a client that has lost
// the reply to a creation would create the file again after another client has consumed it. They need no verdict,
// since even an aborted removal shows that a program has seen the inode. Journal.mu guards them.
type removals struct {
	numbers []uint64 // of fop.RemovalOf; a ring once it is full
	oldest  int
}

func (r *removals) add(g fop.GFID) {
	if number := fop.RemovalOf(g).Number; len(r.numbers) < maxRemovals {
		r.numbers = append(r.numbers, number)
	} else {
		r.numbers[r.oldest], r.oldest = number, (r.oldest+1)%maxRemovals
	}
}

func (r *removals) outcome(id *fop.RequestID) fop.Outcome {
	if slices.Contains(r.numbers, id.Number) {
		return fop.OutcomeDone
	}
	return fop.OutcomeUnknown
}

// noteRemoval is called when the request q has taken a name from the inode a. A request without an ID does not count,
// because it may be the healer or the creator itself that takes an interrupted creation back.
func (j *Journal) noteRemoval(q *fop.Req, a *fop.Iatt) {
	if q.ID == nil || a.GFID.IsZero() || a.IsPlaceholder() {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.removals.add(a.GFID)
}
