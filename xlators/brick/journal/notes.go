package journal

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A change of a file's data has no record here. A client that must not repeat one leaves a note first: it opens the
// file with a fop.NoteID, which every brick of the file's set then keeps as fop.OutcomeDone.

// Open keeps a note.
func (j *Journal) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if q.ID != nil && q.Caller != nil && q.ID.IsNote() {
		j.mu.Lock()
		j.histories.set(q.ID, q.Caller.Machine, fop.OutcomeDone)
		j.save(&fop.EpochState{})
		j.mu.Unlock()
	}
	return j.Child.Open(ctx, q)
}
