package ec

import (
	"bytes"
	"context"
	"errors"

	"github.com/gofs/gofs/xlators/fop"
)

// block is the unit in which a brick's filesystem allocates space.
const block = 4096

// ErrContradiction says that fragments of one version do not fit together, so at least one of them is corrupt.
var ErrContradiction = errors.New("the fragments contradict each other")

// Rebuild returns the update that gives the bricks in to, of which there must be some, their share of a span of
// r.Version. Blocks of zeros become holes. The error is a *Shortfall or ErrContradiction.
//
// It checks the K fragments against a spare one if there is any. Otherwise one corrupt fragment would become two that
// confirm each other, and these could outvote a good one.
func (r *Reader) Rebuild(ctx context.Context, s fop.Span, to set) (*Update, error) {
	s = fop.Span{Off: r.Down(s.Off), End: r.Up(min(s.End, r.Version.Size))}
	g := &gathering{Reader: r, off: r.Length(s.Off), length: r.Length(max(s.End-s.Off, 0)), want: r.Data + 1}
	defer g.free()
	sources := g.run(ctx)
	if sources.Len() < r.Data {
		return nil, &Shortfall{g.errs[:r.Bricks]}
	}
	if !r.Consistent(&g.fragments, sources) {
		return nil, ErrContradiction
	}
	u := &Update{Change: fop.Change{Prev: r.Version.Number, Next: *r.Version}}
	var writes fop.Spans
	var kept int64 // the blocks with data are moved to the front of the fragments
	for at, end := int64(0), int64(0); at < g.length; at = end {
		if end = min(at+block-(g.off+at)%block, g.length); g.isZero(sources, at, end) {
			u.Zero = s
			continue
		}
		for i := range sources.Each {
			copy(g.fragments[i][kept:], g.fragments[i][at:end])
		}
		kept += end - at
		writes.Add(fop.Span{Off: s.Off + at*int64(r.Data), End: s.Off + end*int64(r.Data)})
	}
	u.Writes = writes.All()
	r.allocate(u, to, int(kept))
	r.Recode(&u.Fragments, to, &g.fragments, sources)
	return u, nil
}

// isZero reports whether K fragments are all zeros in a range, which is when the data is.
func (g *gathering) isZero(sources set, at, end int64) bool {
	for i := range sources.Each {
		if part := g.fragments[i][at:end]; part[0] != 0 || !bytes.Equal(part[1:], part[:len(part)-1]) {
			return false
		}
	}
	return true
}
