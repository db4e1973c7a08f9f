package journal

import (
	"slices"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// maxRemovals is how many removals a brick remembers. They take 3 MiB.
const maxRemovals = 1 << 17

// removals are the inodes from which programs have most recently taken a name. Without them, a client that has lost
// the reply to a creation would create the file again after another client has consumed it. They need no verdict,
// since even an aborted removal shows that a program has seen the inode. Journal.mu guards them.
type removals struct {
	latest []removal // a ring once it is full
	oldest int
	began  time.Time // of the first
}

type removal struct {
	number uint64        // of fop.RemovalOf
	client uint64        // the Ino of its fop.RequestID.Client
	at     time.Duration // since began
}

func (r *removals) add(g, client fop.GFID) {
	if len(r.latest) == 0 {
		r.began = time.Now()
	}
	if next := (removal{fop.RemovalOf(g).Number, client.Ino(), time.Since(r.began)}); len(r.latest) < maxRemovals {
		r.latest = append(r.latest, next)
	} else {
		r.latest[r.oldest], r.oldest = next, (r.oldest+1)%maxRemovals
	}
}

// outcome answers a fop.RemovalOf, and leaves out the removals by except unless that is zero.
func (r *removals) outcome(id *fop.RequestID, except fop.GFID) (_ fop.Outcome, age int64) {
	for _, part := range [][]removal{r.latest[:r.oldest], r.latest[r.oldest:]} {
		for _, found := range slices.Backward(part) {
			if found.number == id.Number && (except.IsZero() || found.client != except.Ino()) {
				return fop.OutcomeDone, int64(max(time.Since(r.began)-found.at, 1))
			}
		}
	}
	return fop.OutcomeUnknown, 0
}

// noteRemoval is called when the request q has taken a name from the inode a. A request without an ID does not count,
// because it may be the healer or the creator itself that takes an interrupted creation back.
func (j *Journal) noteRemoval(q *fop.Req, a *fop.Iatt) {
	if q.ID == nil || a.GFID.IsZero() || a.IsPlaceholder() {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.removals.add(a.GFID, q.ID.Client)
}
