package recovery

import (
	"errors"

	"github.com/gofs/gofs/xlators/fop"
)

// A file's fop.WriterStamp tells the replay whether another client has changed it. docs/recovery.md has the argument.

// A victim is the file that a buffered unlink or rename deletes, as it was when the program was answered. It is zero
// for a rename to a free name.
type victim struct {
	GFID   fop.GFID
	Writer fop.WriterStamp
	Ctime  fop.Time
}

// laterDelete allows write-behind to buffer the unlink or rename q, and enters it into the replay log with its victim.
func (c *Client) laterDelete(q *fop.Req, u *unsentChange, names string) {
	later, a := c.later(q.Caller, u, []byte(names)), &fop.Iatt{}
	if later == nil {
		return
	}
	q.Victim, q.Later = a, func(g fop.GFID) func(error) {
		u.Victim = victim{a.GFID, a.Writer, a.Ctime}
		if a.Nlink > 1 {
			u.Guards |= notLastName
		}
		return later(g)
	}
}

// hasOtherWriter reports whether another client has changed the inode a since p was buffered.
//
// A write or a change of attributes is buffered only under a delegation that an earlier change has brought, so the
// stamp was ours then. A victim may have had any stamp.
//
// Directories have no stamps, and neither have files that GlusterFS has written. For these, a ctime
// beyond all that we have seen or given is still proof of a change.
func (r *replay) hasOtherWriter(p *pending, a *fop.Iatt) bool {
	switch {
	case a.Writer.Writer() == r.c.writer:
		return false
	case a.Writer != 0 && a.Writer != p.Victim.Writer:
		return true
	}
	return r.newest[a.GFID].Before(a.Ctime)
}

// signed returns the header with which p changes the file g. If another client has changed that, it must not get our
// stamp back, or a later pass or process would miss the conflict.
func (r *replay) signed(p *pending, g fop.GFID) fop.Req {
	q, a := p.req(), r.found[g]
	if a != nil && r.hasOtherWriter(p, a) {
		q.Caller.Writer = r.c.otherWriter()
	} else {
		q.Caller.Writer, q.IfLastWriter = fop.NewWriterStamp(r.c.writer), a != nil
	}
	return q
}

// otherWriter returns a stamp that is neither ours nor 0.
func (c *Client) otherWriter() fop.WriterStamp { return fop.NewWriterStamp(c.writer ^ 2) }

// sendChecked is send, which it repeats as a conflict if another client has changed the file since the pass looked.
func (r *replay) sendChecked(batch []*pending) error {
	err := r.send(batch)
	if !errors.Is(err, fop.ErrOtherWriter) {
		return err
	}
	r.found[batch[0].GFID].Writer = r.c.otherWriter()
	return r.send(batch)
}
