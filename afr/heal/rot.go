package heal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/ec"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Bit rot is repaired block by block, and no brick is blamed for it. Blame would take a whole copy out of service, and
// each copy of a large file may have a corrupt block that only the others can supply (docs/bitrot.md).

// piecesPerLock is how many repairs are made before applications get a turn.
const piecesPerLock = 32

// Repair replaces the blocks that a child has found corrupt in its copy of g. The outcome is Failed if no brick has
// them intact, and Partly if an offline or stale one may.
func (h *Healer) Repair(ctx context.Context, child int, g fop.GFID) (healing.Outcome, error) {
	r := &restoration{h: h, child: child, l: h.newLock(g)}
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
	h     *Healer
	child int
	l     *lock
	out   healing.Outcome

	files    [quorum.MaxBricks]xlator.File
	open     set         // the other copies with data
	current  set         // those of them that are up to date
	complete bool        // every brick has answered
	version  fop.Version // in a dispersed set
}

func (r *restoration) tell(ctx context.Context, q fop.RotReq) (*fop.RotReply, error) {
	q.Req, q.GFID = r.l.Req(r.child), r.l.GFID
	return r.h.children[r.child].Brick().Rot(ctx, &q)
}

// begin locks the file against writers, and opens the other copies.
func (r *restoration) begin(ctx context.Context) error {
	if err := r.l.Take(ctx, fop.LockWait); err != nil {
		return err
	}
	return r.openOthers(ctx)
}

func (r *restoration) openOthers(ctx context.Context) error {
	h, g := r.h, r.l.GFID
	c := h.look(ctx, r.l, g)
	if !c.m.Replied.Has(r.child) || !h.Quorum.Met(c.m.Replied) {
		return errDown
	}
	others := c.m.Replied & h.stores() &^ only(r.child)
	for i, a := range on(others, func(i int) (*xlator.OpenReply, error) {
		return h.children[i].Open(ctx, &fop.OpenReq{Req: r.l.Req(i), GFID: g, Flags: syscall.O_RDONLY})
	}) {
		if a.Reply != nil {
			r.files[i], r.open = a.Reply.File, r.open|only(i)
		}
	}
	r.current = c.m.Direct(changes.Data).Sources
	if h.Codec != nil {
		r.version, r.current = ec.Query(h.Codec.Geometry, c.m.Replied,
			func(i int, step fop.FragmentStep) (*fop.FragmentState, error) {
				return h.children[i].Brick().Fragment(ctx, &fop.FragmentReq{Req: r.l.Req(i), GFID: g, Step: step})
			}).Choose(c.m.Readable(changes.Data))
	}
	r.current &= r.open
	r.complete = h.unheard(c) == 0 && r.open == others
	return nil
}

func (r *restoration) end(ctx context.Context) {
	r.closeOthers()
	r.l.Release(ctx)
}

func (r *restoration) closeOthers() {
	for i := range r.open.Each {
		_ = r.files[i].Close() // it was only read
	}
	r.open = 0
}

// repair replaces a span, in smaller parts if no source has all of it.
func (r *restoration) repair(ctx context.Context, s fop.Span) error {
	refused := false
	for q := range r.offers(ctx, s) {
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
	case !r.complete:
		r.out.Note(healing.Partly, "an intact copy may be on a brick that is offline")
	default:
		r.out.Note(healing.Failed, "the other bricks cannot supply the corrupt blocks; restore the file from a backup")
	}
	return ctx.Err()
}

// offers yields the data that the other bricks have for a span. Each replica is first put to the test of the child's
// own checksums, which even a stale one may pass. Only then does an up-to-date one overrule them.
func (r *restoration) offers(ctx context.Context, s fop.Span) func(yield func(fop.RotReq) bool) {
	return func(yield func(fop.RotReq) bool) {
		last := fop.RotReq{Step: fop.RotRepair, Span: s, Version: r.version.Number}
		if r.h.Codec != nil {
			last.Data, last.Current = r.encoded(ctx, s)
		} else {
			for i := range r.open.Each {
				buf := make([]byte, s.End-s.Off)
				a, err := r.files[i].Readv(ctx, &fop.ReadvReq{Req: r.l.Req(i), Off: s.Off, Buf: buf})
				if r.complete = r.complete && !fop.IsDown(err); err != nil {
					continue
				}
				if !yield(fop.RotReq{Step: fop.RotRepair, Span: s, Data: buf[:a.N]}) {
					return
				}
				if r.current.Has(i) {
					last.Data, last.Current = buf[:a.N], true
				}
			}
		}
		if last.Current {
			yield(last)
		}
	}
}

// encoded computes a span of the child's fragment from the other fragments.
func (r *restoration) encoded(ctx context.Context, s fop.Span) (data []byte, ok bool) {
	c, k := r.h.Codec, int64(r.h.Codec.Data)
	reader := &ec.Reader{Codec: c, Preference: &ec.Preference{}, GFID: r.l.GFID, From: r.current, Version: &r.version,
		Readv: func(ctx context.Context, i int, q *fop.ReadvReq) (*fop.ReadvReply, error) {
			return r.files[i].Readv(ctx, fop.With(q, r.l.Req(i)))
		}}
	buf := make([]byte, (s.End-s.Off)*k)
	a, err := reader.Read(ctx, buf, min(s.Off, c.MaxSize()/k)*k)
	if short, failed := errors.AsType[*ec.Shortfall](err); failed {
		r.complete = r.complete && !slices.ContainsFunc(short.Errs, fop.IsDown)
		return nil, false
	}
	return c.Split(buf[:a.N], only(r.child))[r.child], true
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
	r := &restoration{h: c.t.j.h, child: c.t.from, l: c.l}
	defer r.closeOthers()
	err := r.openOthers(ctx)
	if err == nil {
		err = r.repair(ctx, fop.Span{Off: first * unit, End: end * unit})
	}
	if err == nil && r.open&c.to != c.to {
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

// evidenceDir is where a brick keeps the bytes that a repair has replaced.
const evidenceDir = fop.HiddenDir + "/" + fop.EvidenceDir

// evidence lists, for each child, where its copy has been outvoted.
type evidence [quorum.MaxBricks]fop.Spans

// keepEvidence has child i save bytes that are about to be overwritten on the word of the others, which could be wrong.
func (j *job) keepEvidence(ctx context.Context, l *lock, i int, spans ...fop.Span) error {
	const most = 64 << 20 // for one request, which must not time out
	for _, s := range spans {
		for ; s.Off < s.End; s.Off += most {
			_, err := j.h.children[i].Brick().Rot(ctx, &fop.RotReq{Req: l.Req(i), GFID: j.gfid, Step: fop.RotKeep,
				Span: fop.Span{Off: s.Off, End: min(s.End, s.Off+most)}})
			if err != nil {
				return fmt.Errorf("cannot keep the old bytes in %s: %w", evidenceDir, err)
			}
		}
	}
	return nil
}
