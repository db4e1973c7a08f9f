package writebehind

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// write is a buffered write. Its data is in buffers from writeBehind.pool, which spares the garbage collector while an
// application writes a large file, or is the caller's own copy (fop.WritevReq.Kept).
type write struct {
	file *file
	q    fop.WritevReq
	data *xlator.Buf   // holds q.Data; nil if that is the caller's
	more []*xlator.Buf // hold q.More
}

// newWrite takes over a request that its Later has accepted. It copies the data, whose memory the caller will reuse,
// unless Later has kept a copy. q.More must be empty.
func newWrite(f *file, q *fop.WritevReq) *write {
	w := &write{file: f, q: *q}
	w.q.Caller, w.q.Data = withGrant(q.Caller, fop.AllSets), nil
	if q.Kept != nil && len(*q.Kept) == len(q.Data) {
		w.q.Data = *q.Kept
	} else {
		w.extend(q.Data)
	}
	return w
}

// extend copies data to the end of the first piece. Large writes are likely to go on until that is full, so they get
// all of its room at once. The limits count only data, so that is at most four times what they need.
func (w *write) extend(data []byte) {
	pool, size := &w.file.b.pool, len(w.q.Data)+len(data)
	if w.data == nil {
		if len(w.q.Data) > 0 && size >= most/4 {
			size = most
		}
		w.data = pool.Get(size)
		w.data.B = append(w.data.B[:0], w.q.Data...)
	}
	w.data = pool.Append(w.data, data)
	w.q.Data = w.data.B
}

// free gives the buffers back. The write has no data afterwards.
func (w *write) free() {
	w.data.Free()
	for _, b := range w.more {
		b.Free()
	}
	w.data, w.more, w.q.Data, w.q.More = nil, nil, nil, nil
}

func (w *write) make(ctx context.Context) (*fop.Iatt, error) {
	child, err := w.file.opened(ctx, &w.q.Req)
	if err != nil {
		return nil, err
	}
	r, err := xlator.WriteAll(ctx, child, &w.q)
	if err != nil {
		return nil, err
	}
	return &r.Post, nil
}

// joinWrite merges c into the preceding write: by extending its data if they are adjacent, and otherwise as a piece.
func (last *change) joinWrite(c *change) bool {
	if last.write == nil || c.write == nil || last.write.file != c.write.file {
		return false
	}
	old, q := &last.write.q, &c.write.q
	appends := c.write.file.flags&syscall.O_APPEND != 0
	size := len(q.Data)
	switch {
	case last.bytes+size > most:
		return false
	case appends || len(old.More) == 0 && old.Off+int64(len(old.Data)) == q.Off:
		last.write.extend(q.Data)
		c.write.free()
	case len(old.More) < mostPieces && size < smallWrite:
		old.More = append(old.More, fop.Piece{Off: q.Off, Data: q.Data})
		last.write.more = append(last.write.more, c.write.data)
	default:
		return false
	}
	old.Caller, old.Append = q.Caller, old.Append.Then(q.Append)
	last.bytes += size
	return true
}

// pieces returns all ranges of the write, in the order in which they were written.
func (w *write) pieces() []fop.Piece {
	return append([]fop.Piece{{Off: w.q.Off, Data: w.q.Data}}, w.q.More...)
}
