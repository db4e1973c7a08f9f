// Package code is GlusterFS's erasure code, a non-systematic Reed-Solomon code over GF(2^8) with the polynomial 0x11D.
//
// A stripe consists of K chunks of 512 bytes. They are the coefficients of a polynomial, highest first, and brick i
// stores its value at i+1. Any K values determine the polynomial.
//
// A chunk is bit-sliced: it has eight planes of 64 bytes, and plane b holds bit b of each of its 512 symbols. We
// transpose chunks so that each symbol is a byte, have klauspost/reedsolomon multiply them by the matrix, and transpose
// the result back.
package code

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/klauspost/reedsolomon"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	chunk = fop.ChunkSize
	// batch is how many stripes are multiplied at once. They should stay in the processor's cache.
	batch = 16
	// maxMatrices bounds the cache of matrices, since a wide set has thousands of subsets.
	maxMatrices = 256
)

// A Code encodes and decodes the files of one geometry. It is safe for concurrent use.
type Code struct {
	fop.Geometry
	scratch sync.Pool // of *[]byte, with a batch of chunks for every input and output

	mu       sync.Mutex
	matrices map[purpose]reedsolomon.Encoder // guarded by mu
}

// A purpose says whose fragments a matrix takes, and whose it produces. No bricks stand for the plain data.
type purpose struct{ from, to quorum.Set }

// New returns the code for a set of bricks, of which redundancy may be lost.
func New(bricks, redundancy int) (*Code, error) {
	g := fop.Geometry{Bricks: bricks, Data: bricks - redundancy}
	if !g.Valid() || bricks > quorum.MaxBricks {
		return nil, fmt.Errorf("cannot disperse over %d bricks with redundancy %d: a set has 3 to %d bricks, and its "+
			"redundancy is at least 1 and less than half of them", bricks, redundancy, quorum.MaxBricks)
	}
	c := &Code{Geometry: g, matrices: map[purpose]reedsolomon.Encoder{}}
	c.scratch.New = func() any { return new(make([]byte, (g.Bricks+g.Data)*batch*chunk)) }
	return c, nil
}

// Fragments has a part of each brick's fragment, by the brick's position in the set.
type Fragments [quorum.MaxBricks][]byte

// Encode encodes whole stripes for the bricks in to. Their buffers in out must hold Length(len(data)) bytes.
func (c *Code) Encode(out *Fragments, to quorum.Set, data []byte) {
	if to != 0 {
		c.multiply(purpose{to: to}, out.rows(to), c.rows(data), len(data)/int(c.Stripe()))
	}
}

// Decode fills data, which is whole stripes, from the first Data bricks in from. There must be that many.
func (c *Code) Decode(data []byte, in *Fragments, from quorum.Set) {
	from = c.first(from)
	c.multiply(purpose{from: from}, c.rows(data), in.rows(from), len(data)/int(c.Stripe()))
}

// Recode is Decode and then Encode in one step, which is less than half the work. to must not be empty, and its buffers
// in out, all of one length, determine how much is read from in.
func (c *Code) Recode(out *Fragments, to quorum.Set, in *Fragments, from quorum.Set) {
	from = c.first(from)
	c.multiply(purpose{from, to}, out.rows(to), in.rows(from), len(out[to.Lowest()])/chunk)
}

// first returns the first Data bricks of s.
func (c *Code) first(s quorum.Set) (first quorum.Set) {
	for range c.Data {
		first |= (s &^ first).First()
	}
	return first
}

// Consistent reports whether the fragments in among, which have the same length, can stem from the same data. Any Data
// fragments can.
func (c *Code) Consistent(in *Fragments, among quorum.Set) bool {
	var again Fragments
	redundant := among &^ c.first(among)
	for i := range redundant.Each {
		again[i] = make([]byte, len(in[i]))
	}
	if redundant != 0 {
		c.Recode(&again, redundant, in, among)
	}
	for i := range redundant.Each {
		if !bytes.Equal(again[i], in[i]) {
			return false
		}
	}
	return true
}

// Outlier returns the one fragment without which inconsistent fragments are consistent, or -1. Finding it takes two
// more fragments than decoding does.
func (c *Code) Outlier(in *Fragments, among quorum.Set) int {
	for i := range among.Each {
		if among.Len() >= c.Data+2 && c.Consistent(in, among&^quorum.Of(i)) {
			return i
		}
	}
	return -1
}

// A row is one input or output of the matrix: a chunk of every stripe.
type row struct {
	buf          []byte
	first, every int
}

func (r row) chunk(stripe int) *[chunk]byte { return (*[chunk]byte)(r.buf[r.first+stripe*r.every:]) }

func (c *Code) rows(data []byte) []row {
	rows := make([]row, c.Data)
	for j := range rows {
		rows[j] = row{data, j * chunk, c.Data * chunk}
	}
	return rows
}

func (f *Fragments) rows(s quorum.Set) []row {
	rows := make([]row, 0, s.Len())
	for i := range s.Each {
		rows = append(rows, row{f[i], 0, chunk})
	}
	return rows
}

func (c *Code) multiply(p purpose, out, in []row, stripes int) {
	matrix, scratch := c.matrix(p), c.scratch.Get().(*[]byte)
	defer c.scratch.Put(scratch)
	shards := make([][]byte, len(in)+len(out))
	for first := 0; first < stripes; first += batch {
		n := min(batch, stripes-first)
		for k := range shards {
			shards[k] = (*scratch)[k*batch*chunk:][:n*chunk]
		}
		for s := range n {
			for k, r := range in {
				transpose((*[chunk]byte)(shards[k][s*chunk:]), r.chunk(first+s))
			}
		}
		if err := matrix.Encode(shards); err != nil {
			panic(err) // the shards have the right number and equal lengths
		}
		for s := range n {
			for k, r := range out {
				transpose(r.chunk(first+s), (*[chunk]byte)(shards[len(in)+k][s*chunk:]))
			}
		}
	}
}

func (c *Code) matrix(p purpose) reedsolomon.Encoder {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.matrices[p]; m != nil {
		return m
	}
	rows := c.vandermonde(p.to)
	if p.to == 0 {
		rows = invert(c.vandermonde(p.from))
	} else if p.from != 0 {
		rows = product(rows, invert(c.vandermonde(p.from)))
	}
	m, err := reedsolomon.New(c.Data, len(rows), reedsolomon.WithCustomMatrix(rows), reedsolomon.WithMaxGoroutines(1),
		reedsolomon.WithInversionCache(false))
	if err != nil {
		panic(err) // New has checked the geometry
	}
	if len(c.matrices) == maxMatrices {
		clear(c.matrices)
	}
	c.matrices[p] = m
	return m
}

// vandermonde returns the matrix that encodes for some bricks.
func (c *Code) vandermonde(bricks quorum.Set) (rows [][]byte) {
	for i := range bricks.Each {
		r := make([]byte, c.Data)
		for j, power := c.Data-1, byte(1); j >= 0; j, power = j-1, times(power, byte(i+1)) {
			r[j] = power
		}
		rows = append(rows, r)
	}
	return rows
}

// product multiplies a by the square matrix b.
func product(a, b [][]byte) [][]byte {
	rows := make([][]byte, len(a))
	for i := range a {
		rows[i] = make([]byte, len(b))
		for j := range b {
			for k := range b {
				rows[i][j] ^= times(a[i][k], b[k][j])
			}
		}
	}
	return rows
}

// times multiplies in the field.
func times(a, b byte) (product byte) {
	for ; b != 0; a, b = a<<1^a>>7*0x1d, b>>1 {
		product ^= a * (b & 1)
	}
	return product
}

// invert inverts a Vandermonde matrix by Gauss-Jordan elimination. Its leading minors are never zero, so no rows have
// to be swapped.
func invert(m [][]byte) [][]byte {
	n := len(m)
	for i := range m {
		m[i] = append(m[i], make([]byte, n)...)
		m[i][n+i] = 1
	}
	for i, pivot := range m {
		scale := reedsolomon.Inv(pivot[i])
		for j := range pivot {
			pivot[j] = times(pivot[j], scale)
		}
		for k, r := range m {
			if factor := r[i]; k != i {
				for j := range r {
					r[j] ^= times(pivot[j], factor)
				}
			}
		}
	}
	for i := range m {
		m[i] = m[i][n:]
	}
	return m
}

// transpose treats the bytes at the same position of the eight planes as an 8×8 matrix of bits, and transposes each.
func transpose(dst, src *[chunk]byte) {
	const nibbles, pairs, bits = 0x0f0f0f0f0f0f0f0f, 0x3333333333333333, 0x5555555555555555
	le := binary.LittleEndian
	for at := 0; at <= 56; at += 8 {
		in, out := (*[chunk - 56]byte)(src[at:]), (*[chunk - 56]byte)(dst[at:])
		a, e := swap(le.Uint64(in[0:]), le.Uint64(in[256:]), 4, nibbles)
		b, f := swap(le.Uint64(in[64:]), le.Uint64(in[320:]), 4, nibbles)
		c, g := swap(le.Uint64(in[128:]), le.Uint64(in[384:]), 4, nibbles)
		d, h := swap(le.Uint64(in[192:]), le.Uint64(in[448:]), 4, nibbles)
		a, c = swap(a, c, 2, pairs)
		b, d = swap(b, d, 2, pairs)
		e, g = swap(e, g, 2, pairs)
		f, h = swap(f, h, 2, pairs)
		a, b = swap(a, b, 1, bits)
		c, d = swap(c, d, 1, bits)
		e, f = swap(e, f, 1, bits)
		g, h = swap(g, h, 1, bits)
		le.PutUint64(out[0:], a)
		le.PutUint64(out[64:], b)
		le.PutUint64(out[128:], c)
		le.PutUint64(out[192:], d)
		le.PutUint64(out[256:], e)
		le.PutUint64(out[320:], f)
		le.PutUint64(out[384:], g)
		le.PutUint64(out[448:], h)
	}
}

// swap exchanges the bits of b under mask with those of a under mask<<shift.
func swap(a, b uint64, shift uint, mask uint64) (uint64, uint64) {
	t := (a>>shift ^ b) & mask
	return a ^ t<<shift, b ^ t
}
