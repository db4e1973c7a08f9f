package shard

import (
	"encoding/binary"
	"iter"
	"math"
	"strconv"
	"strings"

	"github.com/gofs/gofs/xlators/fop"
)

const (
	// minBlockSize and maxBlockSize are the bounds of features.shard-block-size. Tests use smaller shards.
	minBlockSize = 4 << 20
	maxBlockSize = 4 << 40
	// maxSize is the largest size of a file, with which the end of its last shard is still an int64.
	maxSize = math.MaxInt64 - maxBlockSize
)

// A record is what the xattrs of a base file say.
type record struct {
	blockSize int64  // bytes per shard
	size      int64  // of the whole file, in bytes
	blocks    int64  // allocated by all shards, in units of 512 bytes; only an estimate after a crash
	stamp     uint64 // random; 0 until gofs first locks the file
	accepted  uint64 // how many of the volume's losses the file is known to have survived (losses.go)
}

// parseRecord decodes fop.Iatt.Sharding.
func parseRecord(sharding string) (r record, ok bool) {
	word := func(i int) uint64 { return binary.BigEndian.Uint64([]byte(sharding[8*i : 8*i+8])) }
	if len(sharding) != 40 {
		return r, false
	}
	r.blockSize, r.size, r.stamp, r.blocks = int64(word(0)), int64(word(1)), word(2), int64(word(3))
	r.accepted = word(4)
	if r.blocks < 0 { // GlusterFS's count can underflow, and 0 would make tar take the whole file for a hole
		r.blocks = 1
	}
	return r, r.blockSize > 0 && r.blockSize <= maxBlockSize && r.size >= 0 && r.size <= maxSize
}

func words(name string, values ...int64) fop.Xattr {
	x := fop.Xattr{Name: name}
	for _, v := range values {
		x.Value = binary.BigEndian.AppendUint64(x.Value, uint64(v))
	}
	return x
}

// sizeXattr puts the stamp into a word that GlusterFS preserves and never reads, so that both change together. The
// same goes for accepted.
func (r record) sizeXattr() fop.Xattr {
	return words(fop.ShardSizeXattr, r.size, int64(r.stamp), r.blocks, int64(r.accepted))
}

// xattrs returns the xattrs of a new file.
func (r record) xattrs() []fop.Xattr {
	return []fop.Xattr{words(fop.ShardXattr, r.blockSize), r.sizeXattr()}
}

// assemble turns the attributes of a base file into those of the whole file.
func (r record) assemble(a *fop.Iatt) {
	if r.size > r.blockSize {
		a.Blocks = uint64(r.blocks)
	} else if data := uint64(blocksOf(a)); a.Blocks <= data+8 { // the xattrs have spilled into a block of their own
		a.Blocks = data
	}
	a.Size, a.Flags = uint64(r.size), a.Flags|fop.IattAssembled
}

// shardsUpTo returns how many shards it takes to hold the bytes before end.
func (r record) shardsUpTo(end int64) int64 { return (end + r.blockSize - 1) / r.blockSize }

// within returns the part of a range of the file that lies in shard n, as offsets in that shard.
func (r record) within(n int64, s fop.Span) fop.Span {
	return fop.Span{Off: max(s.Off-n*r.blockSize, 0), End: min(s.End-n*r.blockSize, r.blockSize)}
}

// split cuts a buffer at the boundaries of shards. It yields each shard's number, and a piece with an offset in it.
func (r record) split(p fop.Piece) iter.Seq2[int64, fop.Piece] {
	return func(yield func(int64, fop.Piece) bool) {
		for len(p.Data) > 0 {
			off := p.Off % r.blockSize
			n := min(int64(len(p.Data)), r.blockSize-off)
			if !yield(p.Off/r.blockSize, fop.Piece{Off: off, Data: p.Data[:n]}) {
				return
			}
			p.Off, p.Data = p.Off+n, p.Data[n:]
		}
	}
}

// newStamp returns a random number other than 0.
func newStamp() uint64 { return fop.NewGFID().Ino() }

func shardName(file fop.GFID, n int64) string { return file.String() + "." + strconv.FormatInt(n, 10) }

// parseName is the inverse of shardName.
func parseName(name string) (file fop.GFID, n int64, ok bool) {
	id, number, _ := strings.Cut(name, ".")
	file, _ = fop.ParseGFID(id)
	n, _ = strconv.ParseInt(number, 10, 64)
	return file, n, n > 0 && name == shardName(file, n)
}

// blocksOf is what a shard contributes to the file's block count. XFS preallocates beyond the end of a growing file and
// later frees those blocks without telling anyone, so they do not count.
func blocksOf(a *fop.Iatt) int64 { return int64(min(a.Blocks, (a.Size+4095)/4096*8)) }

// numbers returns from, from+1 and so on, up to but not including to.
func numbers(from, to int64) (all []int64) {
	for n := from; n < to; n++ {
		all = append(all, n)
	}
	return all
}
