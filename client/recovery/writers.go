package recovery

import (
	"errors"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// A file's fop.WriterStamp tells the replay whether another client has changed it. docs/design/lost-replies.md has the
// argument.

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

// mustSpare reports whether another client has changed the file a, which p is to delete, or any of its names. That one
// may have removed our name and given it back, which leaves the stamp as it is.
func (r *replay) mustSpare(p *pending, a *fop.Iatt) bool {
	return r.hasOtherWriter(p, a) || r.newest[a.GFID].Later(p.Time).Before(a.Ctime) || r.isBetween(p, a) ||
		r.hasLostName(p, a.GFID)
}

// timeOf is a ctime of an inode.
type timeOf struct {
	gfid fop.GFID
	time fop.Time
}

// noteTimes records the times that this client has seen on p's inodes, and the one that p gives them.
func (r *replay) noteTimes(p *pending) {
	r.ours[timeOf{p.GFID, p.Time}] = true
	r.newest[p.GFID] = r.newest[p.GFID].Later(p.Time)
	if p.Kind != unsentSetattr {
		r.newest[p.GFID] = r.newest[p.GFID].Later(p.Mtime)
	}
	if v := p.Victim; !v.GFID.IsZero() {
		r.ours[timeOf{v.GFID, p.Time}] = true
		r.newest[v.GFID] = r.newest[v.GFID].Later(v.Ctime).Later(p.Mtime)
	}
}

// isBetween reports whether p's victim a has a ctime that is later than the one we saw, and is none of ours. A client
// whose clock is behind leaves such a one.
func (r *replay) isBetween(p *pending, a *fop.Iatt) bool {
	seen := p.Victim.Ctime
	return !seen.IsZero() && seen.Before(a.Ctime) && a.Ctime.Before(p.Time) && !r.ours[timeOf{a.GFID, a.Ctime}]
}

// hasLostName reports whether the bricks remember that another client has taken a name from g since p was buffered. The
// ctime need not show that, if our own changes before p have left a later one.
func (r *replay) hasLostName(p *pending, g fop.GFID) bool {
	h := fop.Req{Caller: &fop.Caller{Time: fop.Unnoticed}, ID: fop.RemovalOf(g)}
	a, err := r.c.top.Decide(background,
		&fop.DecideReq{Req: h, What: fop.DecideOutcome, Began: p.Time, Except: r.c.requester})
	return err == nil && a.Outcome == fop.OutcomeDone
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

// unchanged returns the condition for deleting the inode a, which has the name l and no other writer so far.
func (r *replay) unchanged(l fop.Link, a *fop.Iatt) *fop.Unchanged {
	if a.Type != fop.TypeReg {
		return nil
	}
	return &fop.Unchanged{Link: l, GFID: a.GFID, Seen: a.Writer, Own: r.c.writer}
}

// replace performs a rename whose new name has led to over, which is zero if it was free. It fails with
// fop.ErrOtherWriter if another client has changed that name or file since.
func (r *replay) replace(q *fop.RenameReq, over *fop.Iatt) error {
	if q.IfUnchanged = r.unchanged(fop.Link{Parent: q.NewParent, Name: q.NewName}, over); over.GFID.IsZero() {
		q.Flags = fop.RenameNoReplace
	}
	_, err := r.c.top.Rename(background, q)
	if fop.Errno(err) == syscall.EEXIST {
		return fop.ErrOtherWriter
	}
	return err
}

// sendChecked is send, which it repeats as a conflict if another client has changed the file since the pass looked.
func (r *replay) sendChecked(batch []*pending) error {
	err := r.send(batch)
	if !errors.Is(err, fop.ErrOtherWriter) {
		return err
	}
	switch p := batch[0]; p.Kind {
	case unsentUnlink:
		r.c.memory.addGuard(p, sourceIsTheirs)
	case unsentRename:
		r.c.memory.addGuard(p, targetIsTheirs)
	default:
		r.found[p.GFID].Writer = r.c.otherWriter()
	}
	return r.send(batch)
}
