package heal

import (
	"context"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Bit rot is repaired block by block, and no brick is blamed for it. Blame would take a whole copy out of service, and
// each copy of a large file may have a corrupt block that only the others can supply (docs/manual/bitrot.md).
//
// The brick puts the blocks on its damage list, and the heal daemon locks the file and offers it the same range from
// the other bricks. Data that matches the brick's own checksums is accepted even from a stale copy, so no majority is
// needed. Other data is accepted only from up-to-date copies, and only after the old bytes have been saved durably as
// evidence. That happens when an application has written to part of a bad block, which succeeds but leaves the block
// bad.

// piecesPerLock is how many repairs are made before applications get a turn.
const piecesPerLock = 32

// Repair replaces the blocks that a child has found corrupt in its copy of g. The outcome is Failed if no brick has
// them intact, and Partly if an offline or stale one may.
func (h *Healer) Repair(ctx context.Context, child int, g fop.GFID) (healing.Outcome, error) {
	r := &restoration{h: h, Donors: Donors{Child: child, Lock: h.newLock(g).Lock}}
	rotten, err := r.tell(ctx, fop.RotReq{Step: fop.RotQuery})
	if err != nil {
		return r.out, err
	}
	defer r.end(ctx)
	pieces := 0
	for _, s := range rotten.Rotten.All() {
		for s.Off < s.End {
			if pieces++; pieces%piecesPerLock == 1 {
				r.end(ctx)
				if err := r.begin(ctx); err != nil {
					return r.out, err
				}
			}
			piece := fop.Span{Off: s.Off, End: s.Off + min(s.End-s.Off, fop.MaxRepair)}
			if err := r.repair(ctx, piece); err != nil {
				return r.out, err
			}
			s.Off = piece.End
		}
	}
	if r.out.Kind == healing.Failed {
		_, err = r.tell(ctx, fop.RotReq{Step: fop.RotLost})
	}
	return r.out, err
}

// A restoration repairs one copy of a file.
type restoration struct {
	Donors
	h   *Healer
	out healing.Outcome
}

func (r *restoration) tell(ctx context.Context, q fop.RotReq) (*fop.RotReply, error) {
	q.Req, q.GFID = r.Lock.Req(r.Child), r.Lock.GFID
	return r.h.children[r.Child].Brick().Rot(ctx, &q)
}

// begin locks the file against writers, and opens the other copies.
func (r *restoration) begin(ctx context.Context) error {
	if err := r.Lock.Take(ctx, fop.LockWait); err != nil {
		return err
	}
	return r.openOthers(ctx)
}

func (r *restoration) openOthers(ctx context.Context) error {
	h, g := r.h, r.Lock.GFID
	c := h.look(ctx, &lock{r.Lock, h}, g)
	if !c.m.Replied.Has(r.Child) || !h.Quorum.Met(c.m.Replied) {
		return errDown
	}
	others := c.m.Replied & h.stores() &^ only(r.Child)
	for i, a := range on(others, func(i int) (*xlator.OpenReply, error) {
		return h.children[i].Open(ctx, &fop.OpenReq{Req: r.Lock.Req(i), GFID: g, Flags: syscall.O_RDONLY})
	}) {
		if a.Reply != nil {
			r.Files[i], r.Open = a.Reply.File, r.Open|only(i)
		}
	}
	r.Version, r.Current = h.Format.Current(ctx, h.file(g, c), r.Lock)
	r.Current &= r.Open
	r.Complete = h.unheard(c) == 0 && r.Open == others
	return nil
}

func (r *restoration) end(ctx context.Context) {
	r.closeOthers()
	r.Lock.Release(ctx)
}

func (r *restoration) closeOthers() {
	for i := range r.Open.Each {
		_ = r.Files[i].Close() // it was only read
	}
	r.Open = 0
}

// repair replaces a span, in smaller parts if no source has all of it.
func (r *restoration) repair(ctx context.Context, s fop.Span) error {
	refused := false
	for q := range r.h.Format.Repairs(ctx, &r.Donors, s) {
		_, err := r.tell(ctx, q)
		if err == nil {
			r.out.BytesWritten += s.End - s.Off
			r.out.Note(healing.Healed, "")
		}
		if !fop.IsRotten(err) {
			return err
		}
		refused = refused || q.Current
	}
	switch middle := s.Off + (s.End-s.Off)/fop.ChecksumBlock/2*fop.ChecksumBlock; {
	case middle > s.Off:
		if err := r.repair(ctx, fop.Span{Off: s.Off, End: middle}); err != nil {
			return err
		}
		return r.repair(ctx, fop.Span{Off: middle, End: s.End})
	case refused:
		r.out.Note(healing.Partly, "the corrupt copy has to catch up with the others first")
	case !r.Complete:
		r.out.Note(healing.Partly, "an intact copy may be on a brick that is offline")
	default:
		r.out.Note(healing.Failed, "the other bricks cannot supply the corrupt blocks; restore the file from a backup")
	}
	return ctx.Err()
}

// salvage copies a range in which the source has corrupt blocks. Each is first repaired if any brick can supply it,
// since even a sink may have it intact. Otherwise it is listed as corrupt on the sinks too, so that the rest of the
// file still gets its redundancy back.
func (c *copier) salvage(ctx context.Context, to set, off, n int64) {
	const unit = fop.ChecksumBlock
	first, end := off/unit, (off+n+unit-1)/unit
	if end-first > 1 {
		middle := (first + end) / 2 * unit
		c.copy(ctx, part{off, middle - off, to})
		c.copy(ctx, part{middle, off + n - middle, to})
		return
	}
	r := &restoration{h: c.t.j.h, Donors: Donors{Child: c.t.from, Lock: c.l.Lock}}
	defer r.closeOthers()
	err := r.openOthers(ctx)
	if err == nil {
		err = r.repair(ctx, fop.Span{Off: first * unit, End: end * unit})
	}
	if err == nil && r.Open&c.to != c.to {
		err = errDown // a sink that may have the block could not be asked
	}
	if err == nil {
		_, err = c.relay(ctx, to, off, n, false)
	}
	if !fop.IsRotten(err) {
		if err != nil {
			c.fail(c.t.from, err)
		}
		return
	}
	for i := range (to & c.to).Each {
		if err := c.t.j.condemn(ctx, c.l, i, first*unit); err != nil {
			c.fail(i, err)
		}
	}
}

// condemn has sink i list the block at off as corrupt.
func (j *job) condemn(ctx context.Context, l *lock, i int, off int64) error {
	_, err := j.h.children[i].Brick().Rot(ctx, &fop.RotReq{Req: l.Req(i), GFID: j.gfid, Step: fop.RotCondemn,
		Span: fop.Span{Off: off, End: off + fop.ChecksumBlock}})
	return err
}

// EvidenceDir is where a brick keeps the bytes that a repair has replaced.
const EvidenceDir = fop.HiddenDir + "/" + fop.EvidenceDir

// keepEvidence has child i save bytes that are about to be overwritten on the word of the others, which could be wrong.
func (j *job) keepEvidence(ctx context.Context, l *lock, i int, spans ...fop.Span) error {
	const most = 64 << 20 // for one request, which must not time out
	for _, s := range spans {
		for ; s.Off < s.End; s.Off += most {
			_, err := j.h.children[i].Brick().Rot(ctx, &fop.RotReq{Req: l.Req(i), GFID: j.gfid, Step: fop.RotKeep,
				Span: fop.Span{Off: s.Off, End: min(s.End, s.Off+most)}})
			if err != nil {
				return fmt.Errorf("cannot keep the old bytes in %s: %w", EvidenceDir, err)
			}
		}
	}
	return nil
}
