package ec

import (
	"slices"
	"sort"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/ec/code"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// An Edit is a modification of a file's bytes, at any offsets.
type Edit struct {
	Size     int64       // of the file afterwards
	Zero     fop.Span    // is cleared first
	Allocate fop.Span    // gets disk space
	Pieces   []fop.Piece // are written in order
}

// Write returns the Edit for writing pieces to a file of the given size. Errors are those of write(2).
func (c *Codec) Write(size int64, pieces []fop.Piece) (Edit, error) {
	e := Edit{Size: size}
	for _, p := range pieces {
		if err := c.checkRange(p.Off, int64(len(p.Data))); err != nil {
			return e, err
		}
		if len(p.Data) > 0 {
			e.Pieces, e.Size = append(e.Pieces, p), max(e.Size, p.Off+int64(len(p.Data)))
		}
	}
	return e, nil
}

// Truncate is Write for truncate(2). The rest of the last stripe always has to be zeros.
func (c *Codec) Truncate(size, to int64) (Edit, error) {
	return Edit{Size: to, Zero: fop.Span{Off: to, End: size}}, c.checkRange(to, 0)
}

// Fallocate is Write for fallocate(2).
func (c *Codec) Fallocate(size int64, q *fop.FallocateReq) (Edit, error) {
	const keep, punch, zero = unix.FALLOC_FL_KEEP_SIZE, unix.FALLOC_FL_PUNCH_HOLE, unix.FALLOC_FL_ZERO_RANGE
	e, span := Edit{Size: size}, fop.Span{Off: q.Off, End: q.Off + q.Len}
	switch q.Mode {
	case 0, keep:
		e.Allocate = span
	case punch | keep:
		e.Zero = span
	case zero, zero | keep:
		e.Zero, e.Allocate = span, span
	default:
		return e, syscall.EOPNOTSUPP
	}
	if q.Len <= 0 {
		return e, syscall.EINVAL
	}
	if q.Mode&keep == 0 {
		e.Size = max(size, span.End)
	}
	return e, c.checkRange(q.Off, q.Len)
}

func (c *Codec) checkRange(off, n int64) error {
	switch {
	case off < 0:
		return syscall.EINVAL
	case n > c.MaxSize()-off:
		return syscall.EFBIG
	}
	return nil
}

// A Writer is what the holder of a file's lock knows about it. It is not safe for concurrent use.
type Writer struct {
	*Codec
	Version   fop.Version
	Holders   set // the bricks that have Version
	Followers set // those that are being rebuilt, and accept changes

	advanced bool // Version is this Writer's own
	// tail is the last stripe that was written, at tailOff. Sequential writes need it again unless they are aligned.
	tail    []byte
	tailOff int64
}

// An Update is a change with each brick's share of its data. The caller must call Free.
type Update struct {
	fop.Change
	Fragments code.Fragments

	tail []byte
	held []*xlator.Buf
}

// Free releases the buffers of the fragments.
func (u *Update) Free() {
	for _, b := range u.held {
		b.Free()
	}
}

// Plan widens an edit to whole stripes and encodes it. It calls read, concurrently, for the current contents of each
// stripe that the edit covers only in part, and fails if that does.
func (w *Writer) Plan(e Edit, read func(stripe []byte, off int64) error) (*Update, error) {
	u := &Update{Change: fop.Change{Prev: w.Version.Number, PrevSize: w.Version.Size, Rewind: !w.advanced,
		Next: fop.Version{Number: NextNumber(w.Version.Number, !w.advanced), Size: e.Size}}}
	if e.Allocate.Off < e.Allocate.End {
		u.Allocate = fop.Span{Off: w.Down(e.Allocate.Off), End: w.Up(e.Allocate.End)}
	}
	var pieces []fop.Piece
	u.Zero, pieces = w.splitZeros(e.Zero)
	pieces = append(pieces, e.Pieces...)

	var exact, widened fop.Spans
	for _, p := range pieces {
		end := p.Off + int64(len(p.Data))
		exact.Add(fop.Span{Off: p.Off, End: end})
		widened.Add(fop.Span{Off: w.Down(p.Off), End: w.Up(end)})
	}
	if u.Writes = widened.All(); len(pieces) == 0 {
		return u, nil
	}
	data := pieces[0].Data
	if partial := w.partialStripes(exact.All()); len(pieces) > 1 || len(partial) > 0 {
		buf, err := w.assemble(u.Writes, pieces, partial, read)
		if err != nil {
			return nil, err
		}
		defer buf.Free()
		data = buf.B
	}
	u.tail = slices.Clone(data[len(data)-int(w.Stripe()):])
	w.allocate(u, w.Holders|w.Followers, len(data)/w.Data)
	w.Encode(&u.Fragments, w.Holders|w.Followers, data)
	return u, nil
}

// splitZeros divides a range that is to be cleared into whole stripes, and zeros to write at its ends.
func (w *Writer) splitZeros(s fop.Span) (whole fop.Span, ends []fop.Piece) {
	if s.Off >= min(s.End, w.Version.Size) {
		return whole, nil
	}
	if s.End >= w.Version.Size {
		s.End = w.Up(w.Version.Size)
	}
	first := min(w.Up(s.Off), s.End)
	last := max(w.Down(s.End), first)
	for _, end := range []fop.Span{{Off: s.Off, End: first}, {Off: last, End: s.End}} {
		if end.Off < end.End {
			ends = append(ends, fop.Piece{Off: end.Off, Data: make([]byte, end.End-end.Off)})
		}
	}
	if first < last {
		whole = fop.Span{Off: first, End: last}
	}
	return whole, ends
}

// partialStripes returns the offsets of the stripes inside which one of the ascending spans begins or ends.
func (w *Writer) partialStripes(spans []fop.Span) (stripes []int64) {
	for _, s := range spans {
		for _, edge := range []int64{s.Off, s.End} {
			if w.Down(edge) != edge {
				stripes = append(stripes, w.Down(edge))
			}
		}
	}
	return slices.Compact(stripes)
}

// assemble returns the new contents of the spans, one after the other.
func (w *Writer) assemble(spans []fop.Span, pieces []fop.Piece, partial []int64,
	read func([]byte, int64) error) (*xlator.Buf, error) {
	starts := make([]int64, len(spans)+1)
	for k, s := range spans {
		starts[k+1] = starts[k] + s.End - s.Off
	}
	buf := w.buffers.Get(int(starts[len(spans)]))
	at := func(off int64) []byte {
		k := sort.Search(len(spans), func(k int) bool { return spans[k].End > off })
		return buf.B[starts[k]+off-spans[k].Off:]
	}
	for _, a := range xlator.Each(len(partial), func(k int) (_ struct{}, err error) {
		off := partial[k]
		stripe := at(off)[:w.Stripe()]
		if clear(stripe); w.tail != nil && off == w.tailOff {
			copy(stripe, w.tail)
		} else if off < w.Version.Size {
			err = read(stripe, off)
		}
		return
	}) {
		if a.Err != nil {
			buf.Free()
			return nil, a.Err
		}
	}
	for _, p := range pieces {
		copy(at(p.Off), p.Data)
	}
	return buf, nil
}

// allocate gives u a buffer of n bytes for each brick in to.
func (c *Codec) allocate(u *Update, to set, n int) {
	for i := range to.Each {
		buf := c.buffers.Get(n)
		u.held, u.Fragments[i] = append(u.held, buf), buf.B
	}
}

// Advance records that the bricks in done have applied u.
func (w *Writer) Advance(u *Update, done set) {
	w.Version, w.advanced = u.Next, true
	w.Holders &= done
	w.Followers &= done
	if w.tail = u.tail; u.tail != nil {
		w.tailOff = u.Writes[len(u.Writes)-1].End - w.Stripe()
	}
}

// Split returns the fragments of a small file for the bricks in to.
func (c *Codec) Split(content []byte, to set) *code.Fragments {
	stripes, fragments := make([]byte, c.Up(int64(len(content)))), &code.Fragments{}
	copy(stripes, content)
	for i := range to.Each {
		fragments[i] = make([]byte, len(stripes)/c.Data)
	}
	c.Encode(fragments, to, stripes)
	return fragments
}
