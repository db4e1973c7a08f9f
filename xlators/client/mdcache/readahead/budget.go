package readahead

import (
	"sync/atomic"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Memory is the size of a Budget in bytes. It lets one stream keep the disks of three copies busy.
const Memory = 3 * fop.ReadPiece

// A Budget is the memory for the chunks of any number of files. The zero value is ready, and safe for concurrent use.
type Budget struct {
	used    atomic.Int64 // bytes
	windows atomic.Int64 // how many are open
	buffers xlator.Pool
}

// Used returns how many bytes the chunks take now.
func (b *Budget) Used() int64 { return b.used.Load() }

// share returns the size of the largest window, so that the first stream does not starve later ones.
func (b *Budget) share() int64 { return max(Memory/max(b.windows.Load(), 1), smallestChunk) }

// take returns a buffer of n bytes, or nil if the budget is spent.
func (b *Budget) take(n int64) *xlator.Buf {
	buf := b.buffers.Get(int(n))
	if b.used.Add(int64(cap(buf.B))) > Memory {
		b.give(buf)
		return nil
	}
	return buf
}

func (b *Budget) give(buf *xlator.Buf) {
	b.used.Add(-int64(cap(buf.B)))
	buf.Free()
}
