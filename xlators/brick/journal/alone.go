package journal

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// A brick that is a whole set has no epochs. It saves one entry before an operation with an ID, and one after it. If it
// is killed in between, the next process looks at the operation's first name before it serves anybody. That name shows
// the outcome if it was as the operation needed it, and no other operation on it was in progress or came later. The
// first entry has the operation's record, which is fop.Started if the first two hold.

// A nameUse describes the operations in progress on one name.
type nameUse struct {
	count  int
	shared bool // there have been two at once
}

// askers has the connection that last asked for the outcome of a request. Its client acts on the answer, for instance
// by repeating the request. So the original must not take effect any more, if it is still on its way over another
// connection. On larger sets the directory's lease sees to that. Journal.mu guards it.
type askers struct{ now, before map[fop.RequestID]uint64 }

// mostAskers is how many of the latest questions are sure to be remembered.
const mostAskers = 1 << 14

func (a *askers) note(id *fop.RequestID, client uint64) {
	if a.now == nil || len(a.now) >= mostAskers {
		a.before, a.now = a.now, map[fop.RequestID]uint64{}
	}
	a.now[*id] = client
}

// isLate reports whether another connection than client has asked about a request.
func (a *askers) isLate(id *fop.RequestID, client uint64) bool {
	asker, asked := a.now[*id]
	if !asked {
		asker, asked = a.before[*id]
	}
	return asked && asker != client
}

// beginAlone is called before a client's operation without a stamp. On success, end must be called with its result.
func (j *Journal) beginAlone(ctx context.Context, client uint64, r fop.Record) (end func(error), err error) {
	name, id, by := r.Names()[0], r.ID(), r.Header().Caller
	use := j.useName(name)
	if r.Progress = fop.Refused; id != nil && j.wouldShow(ctx, client, &r) {
		r.Progress = fop.Started
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	var outcome fop.Outcome
	if id != nil && j.askers.isLate(id, client) {
		j.releaseName(name, use)
		return nil, syscall.ENOTCONN
	} else if id != nil {
		outcome, _ = j.histories.get(id)
		j.alone[*id]++
		j.histories.set(id, by.Machine, fop.OutcomeUnrecorded)
	}
	if use.shared {
		r.Progress = fop.Refused
	}
	if id != nil || use.shared {
		j.save(&fop.EpochState{Records: []fop.Record{r}})
	}
	return func(err error) {
		j.mu.Lock()
		defer j.mu.Unlock()
		if j.releaseName(name, use); id != nil {
			j.endAlone(&r, outcome, err)
		}
	}, nil
}

// releaseName undoes useName. mu is held.
func (j *Journal) releaseName(name fop.Link, use *nameUse) {
	if use.count--; use.count == 0 {
		delete(j.changing, name)
	}
}

// useName counts one more operation on a name.
func (j *Journal) useName(name fop.Link) *nameUse {
	j.mu.Lock()
	defer j.mu.Unlock()
	use := j.changing[name]
	if use == nil {
		use = &nameUse{}
		j.changing[name] = use
	}
	use.count++
	use.shared = use.shared || use.count > 1
	return use
}

// wouldShow reports whether an operation has yet to create or remove its first name.
func (j *Journal) wouldShow(ctx context.Context, client uint64, r *fop.Record) bool {
	if r.Rename != nil && r.Rename.Flags == fop.RenameExchange {
		return false
	}
	return j.inspect(ctx, client, r) == fop.Refused
}

// endAlone saves the result of an operation with an ID, whose outcome was before until it began. mu is held.
func (j *Journal) endAlone(r *fop.Record, before fop.Outcome, err error) {
	id, outcome := r.ID(), before
	if j.alone[*id]--; j.alone[*id] == 0 {
		delete(j.alone, *id)
	}
	if err == nil {
		outcome = fop.OutcomeDone
	}
	if err == nil || !fop.MayHaveChanged(err) {
		j.histories.set(id, r.Header().Caller.Machine, outcome)
	}
	ended := *r
	ended.Progress = fop.Refused // from now on, other operations may change the name without an entry
	j.save(&fop.EpochState{Records: []fop.Record{ended}})
}

// concludeAlone finds the operations that took effect just before the previous process was killed.
func (j *Journal) concludeAlone(entries []*fop.EpochState) {
	last := map[fop.Link]*fop.Record{}
	for _, entry := range entries {
		if entry.Epoch == (fop.Epoch{}) && len(entry.Records) == 1 && entry.Records[0].Seq == 0 {
			if names := entry.Records[0].Names(); names != nil {
				last[names[0]] = &entry.Records[0]
			}
		}
	}
	for _, r := range last {
		if r.Progress == fop.Started && j.inspect(context.Background(), 0, r) == fop.Apparent {
			j.histories.set(r.ID(), 0, fop.OutcomeDone)
		}
	}
}
