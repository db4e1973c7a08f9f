package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/gofs/gofs/xlators/fop"
)

// A message is in protobuf's encoding, and is being written or read. Each kind of message has one function, which names
// its fields. The same function writes them and reads them, so the two cannot differ.
//
// Rules for these functions:
//
//   - Fields are named in the order of their numbers. A reader skips those that it does not know. It finds none that
//     comes too early.
//   - A change that a peer could misread, or must not ignore, requires a new feature level.
//   - A field that has its zero value is not sent.
//
// What is written may be read by others meanwhile: writing changes nothing of it. Names are bytes: a POSIX name need
// not be UTF-8.
type message struct {
	b       []byte
	reading bool
	at, end int   // while reading: b[at:end] is left of the message, or of the one in it
	err     error // the first that reading found

	// While reading, the number and type of the next field, if its tag was taken from b already. 0: it was not.
	next protowire.Number
	typ  protowire.Type

	// While reading, the bytes of memory that list elements take, and how many of them account has been charged.
	listed, charged int
	account         Account
}

const (
	// maxListed bounds the memory, in bytes, of the list elements in one message. An empty element takes two bytes on
	// the wire and up to hundreds in memory, so the length of the message is not enough of a bound.
	maxListed = 16 << 20
	// chargeStep is how many bytes of list elements are charged at a time. Ordinary messages have fewer.
	chargeStep = 16 << 10
)

// An Account pays for the memory of decoded lists.
type Account interface {
	// Charge records that many more bytes, and reports whether decoding may go on.
	Charge(bytes int) bool
}

// appendElement appends x to a list that is being read, or fails the message if that would take too much memory.
func appendElement[T any](m *message, list *[]T, x T) bool {
	m.listed += int(unsafe.Sizeof(x))
	if due := m.listed - m.charged; due >= chargeStep {
		if m.listed > maxListed || m.account != nil && !m.account.Charge(due) {
			m.fail("its lists take too much memory")
			return false
		}
		m.charged = m.listed
	}
	*list = append(*list, x)
	return true
}

// A Codec turns values of T into messages and back.
type Codec[T any] struct{ fields func(*message, *T) }

// Append appends v's message to b.
func (c Codec[T]) Append(b []byte, v *T) []byte {
	m := message{b: b}
	c.fields(&m, v)
	return m.b
}

// Parse reads a message. The result does not refer to b. Errors wrap ErrMalformed.
func (c Codec[T]) Parse(b []byte) (*T, error) { return c.ParseFor(nil, b) }

// ParseFor is Parse, but charges the memory of long lists to account, unless that is nil.
func (c Codec[T]) ParseFor(account Account, b []byte) (*T, error) {
	m := message{b: b, reading: true, end: len(b), account: account}
	v := new(T)
	c.fields(&m, v)
	m.skip()
	if m.err != nil {
		return nil, m.err
	}
	return v, nil
}

func (m *message) fail(format string, args ...any) {
	if m.err == nil {
		m.err = fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
	}
	m.at, m.next = m.end, 0
}

// left is what is left to read.
func (m *message) left() []byte { return m.b[m.at:m.end] }

// take removes n bytes from what is left to read. Negative: it is protowire's code for an error.
func (m *message) take(n int) {
	if n < 0 {
		m.broken(n)
		return
	}
	m.at += n
}

//go:noinline
func (m *message) broken(n int) { m.fail("%v", protowire.ParseError(n)) }

// varint reads a number in protobuf's encoding.
func (m *message) varint() uint64 {
	if m.at < m.end && m.b[m.at] < 0x80 { // most are short
		m.at++
		return uint64(m.b[m.at-1])
	}
	x, n := protowire.ConsumeVarint(m.left())
	m.take(n)
	return x
}

// putVarint writes what varint reads.
func (m *message) putVarint(x uint64) {
	for ; x >= 0x80; x >>= 7 {
		m.b = append(m.b, byte(x)|0x80)
	}
	m.b = append(m.b, byte(x))
}

// has reports whether field num comes next, and takes its tag. Fields before it are skipped.
func (m *message) has(num protowire.Number, typ protowire.Type) bool {
	for {
		if m.next == 0 && !m.takeTag() || m.next > num {
			return false
		}
		if m.next == num && m.typ == typ {
			m.next = 0
			return true
		}
		m.take(protowire.ConsumeFieldValue(m.next, m.typ, m.left()))
		m.next = 0
	}
}

// takeTag reads the next field's tag; false: there is none.
func (m *message) takeTag() bool {
	if m.at == m.end {
		return false
	}
	if c := m.b[m.at]; 8 <= c && c < 0x80 { // nearly always: a field below 16
		m.next, m.typ = protowire.Number(c>>3), protowire.Type(c&7)
		m.at++
		return true
	}
	var n int
	m.next, m.typ, n = protowire.ConsumeTag(m.left())
	m.take(n)
	return m.err == nil
}

// skip reads over all fields that are left.
func (m *message) skip() { m.has(math.MaxInt32, -1) }

// tag writes the tag of a field.
func (m *message) tag(num protowire.Number, typ protowire.Type) {
	m.putVarint(protowire.EncodeTag(num, typ))
}

// number is a field of type uint32, uint64 or bool.
func number[T ~uint8 | ~uint16 | ~uint32 | ~uint64](m *message, num protowire.Number, v *T) {
	switch {
	case !m.reading && *v != 0:
		m.tag(num, protowire.VarintType)
		m.putVarint(uint64(*v))
	case m.reading && m.has(num, protowire.VarintType):
		x := m.varint()
		if uint64(T(x)) != x {
			m.fail("field %d is %d", num, x)
		}
		*v = T(x)
	}
}

// signed is a field of type sint32 or sint64.
func signed[T ~int | ~int32 | ~int64](m *message, num protowire.Number, v *T) {
	u := protowire.EncodeZigZag(int64(*v))
	if number(m, num, &u); !m.reading {
		return
	}
	x := protowire.DecodeZigZag(u)
	if *v = T(x); int64(*v) != x {
		m.fail("field %d is %d", num, x)
	}
}

func (m *message) flag(num protowire.Number, v *bool) {
	u := protowire.EncodeBool(*v)
	if number(m, num, &u); m.reading {
		*v = u != 0
	}
}

func (m *message) fixed32(num protowire.Number, v *uint32) {
	switch {
	case !m.reading && *v != 0:
		m.tag(num, protowire.Fixed32Type)
		m.b = protowire.AppendFixed32(m.b, *v)
	case m.reading && m.has(num, protowire.Fixed32Type):
		x, n := protowire.ConsumeFixed32(m.left())
		m.take(n)
		*v = x
	}
}

func (m *message) fixed64(num protowire.Number, v *uint64) {
	switch {
	case !m.reading && *v != 0:
		m.tag(num, protowire.Fixed64Type)
		m.b = protowire.AppendFixed64(m.b, *v)
	case m.reading && m.has(num, protowire.Fixed64Type):
		x, n := protowire.ConsumeFixed64(m.left())
		m.take(n)
		*v = x
	}
}

// put writes a field of bytes, even if there are none.
func put[T ~string | ~[]byte](m *message, num protowire.Number, v T) {
	m.tag(num, protowire.BytesType)
	m.putVarint(uint64(len(v)))
	m.b = append(m.b, v...)
}

// get reads a field of bytes whose tag was taken. They are b's own.
func (m *message) get() []byte {
	v, n := protowire.ConsumeBytes(m.left())
	m.take(n)
	return v
}

func (m *message) bytes(num protowire.Number, v *[]byte) {
	switch {
	case !m.reading && len(*v) != 0:
		put(m, num, *v)
	case m.reading && m.has(num, protowire.BytesType):
		*v = append([]byte(nil), m.get()...)
	}
}

func (m *message) text(num protowire.Number, v *string) {
	switch {
	case !m.reading && *v != "":
		put(m, num, *v)
	case m.reading && m.has(num, protowire.BytesType):
		*v = string(m.get())
	}
}

func (m *message) texts(num protowire.Number, v *[]string) {
	if !m.reading {
		for _, s := range *v {
			put(m, num, s)
		}
		return
	}
	for m.has(num, protowire.BytesType) {
		appendElement(m, v, string(m.get()))
	}
}

// exactly is a field of len(v) bytes. It may be missing if v can be zero.
func (m *message) exactly(num protowire.Number, v []byte) {
	if !m.reading {
		put(m, num, v)
	} else if m.has(num, protowire.BytesType) {
		if b := m.get(); len(b) == len(v) {
			copy(v, b)
		} else if len(b) != 0 {
			m.fail("field %d has %d bytes, not %d", num, len(b), len(v))
		}
	}
}

func (m *message) gfid(num protowire.Number, g *fop.GFID) {
	if m.reading || !g.IsZero() {
		m.exactly(num, g[:])
	}
}

func (m *message) gfids(num protowire.Number, v *[]fop.GFID) {
	if !m.reading {
		for i := range *v {
			put(m, num, (*v)[i][:])
		}
		return
	}
	for m.has(num, protowire.BytesType) {
		b := m.get()
		if len(b) != len(fop.GFID{}) {
			m.fail("GFID of %d bytes", len(b))
			return
		}
		appendElement(m, v, fop.GFID(b))
	}
}

// numbers is a field of type repeated uint32, uint64 or int64.
func numbers[T ~uint32 | ~uint64 | ~int64](m *message, num protowire.Number, v *[]T) {
	if len(*v) == 0 && !m.reading {
		return
	}
	m.nested(num, true, func() {
		for _, x := range *v {
			m.putVarint(uint64(x))
		}
		for m.reading && m.at < m.end {
			appendElement(m, v, T(m.varint()))
		}
	})
}

// nested is a field that is a message. fields are its fields. It is written if present.
func (m *message) nested(num protowire.Number, present bool, fields func()) {
	if m.reading {
		if m.has(num, protowire.BytesType) {
			m.within(fields)
		}
		return
	}
	if !present {
		return
	}
	m.tag(num, protowire.BytesType)
	at := len(m.b)
	m.b = append(m.b, 0) // the length: nearly always one byte
	fields()
	size := len(m.b) - at - 1
	if size < 0x80 {
		m.b[at] = byte(size)
		return
	}
	var length [binary.MaxVarintLen64]byte
	n := binary.PutUvarint(length[:], uint64(size))
	m.b = append(m.b, length[1:n]...) // room
	copy(m.b[at+n:], m.b[at+1:at+1+size])
	copy(m.b[at:], length[:n])
}

// within reads the fields of a message in the message. Its tag was taken.
func (m *message) within(fields func()) {
	size := m.varint()
	if size > uint64(m.end-m.at) {
		m.broken(-1)
		return
	}
	outer := m.end
	m.end = m.at + int(size)
	fields()
	if m.skip(); m.err == nil {
		m.end = outer
	}
}

// optional is a field that is a message, and a pointer to it.
func optional[T any](m *message, num protowire.Number, v **T, fields func(*T)) {
	m.nested(num, *v != nil, func() {
		if m.reading {
			*v = new(T)
		}
		fields(*v)
	})
}

// list is a field of type repeated message.
func list[T any](m *message, num protowire.Number, v *[]T, fields func(*T)) {
	if !m.reading {
		for i := range *v {
			m.nested(num, true, func() { fields(&(*v)[i]) })
		}
		return
	}
	for m.has(num, protowire.BytesType) {
		if *v == nil {
			*v = make([]T, 0, m.following(num))
		}
		if appendElement(m, v, *new(T)) {
			m.within(func() { fields(&(*v)[len(*v)-1]) })
		}
	}
}

// mostRoom bounds the room that is made ahead: a short message must not take much memory.
const mostRoom = 1024

// following counts the fields num from the present one on, whose tag was taken.
func (m *message) following(num protowire.Number) int {
	rest := m.left()
	for count := 1; ; count++ {
		n := protowire.ConsumeFieldValue(num, protowire.BytesType, rest)
		if n < 0 || count == mostRoom {
			return count
		}
		next, _, k := protowire.ConsumeTag(rest[n:])
		if k < 0 || next != num {
			return count
		}
		rest = rest[n+k:]
	}
}

// Parts of several messages follow.

// req is the part that all requests have. A request that was read has a Caller of its own.
func (m *message) req(q *fop.Req) {
	if m.reading {
		q.Caller = &fop.Caller{}
	}
	c := q.Caller
	m.nested(1, c != nil, func() {
		number(m, 1, &c.UID)
		number(m, 2, &c.GID)
		numbers(m, 3, &c.Groups)
		number(m, 4, &c.PID)
		m.time(5, &c.Time)
		if !m.reading && q.Hash.Known { // zero, too, is a hash
			m.tag(6, protowire.Fixed64Type)
			m.b = protowire.AppendFixed64(m.b, uint64(q.Hash.Commit)<<32|uint64(q.Hash.Sum))
		} else if m.reading && m.has(6, protowire.Fixed64Type) {
			x, n := protowire.ConsumeFixed64(m.left())
			m.take(n)
			q.Hash = fop.NameHash{Known: true, Sum: uint32(x), Commit: uint32(x >> 32)}
		}
		m.flag(7, &q.ReadDelegation)
		m.flag(8, &c.Check)
		m.flag(9, &c.Granted)
		number(m, 10, &c.Role)
		m.flag(14, &q.Hash.Versioned)
		number(m, 15, &q.Hash.Version)
		m.flag(16, &q.Hash.Sole)
		optional(m, 20, &q.Stamp, func(s *fop.Stamp) { stamp(m, s) })
		m.flag(21, &q.Recovers)
		optional(m, 22, &q.Append, func(id *fop.AppendID) {
			m.gfid(1, &id.Client)
			number(m, 2, &id.Number)
			signed(m, 3, &id.Length)
		})
		number(m, 23, &c.Writer)
		optional(m, 24, &q.ID, func(id *fop.RequestID) {
			m.gfid(1, &id.Client)
			number(m, 2, &id.Number)
		})
	})
}

// inode is a request that names an inode and no more.
func (m *message) inode(q *fop.Req, g *fop.GFID) {
	m.req(q)
	m.gfid(2, g)
}

func (m *message) time(num protowire.Number, t *fop.Time) {
	m.nested(num, !t.IsZero(), func() {
		signed(m, 1, &t.Sec)
		m.fixed32(2, &t.Nsec)
	})
}

func (m *message) xattrs(num protowire.Number, v *[]fop.Xattr) {
	list(m, num, v, func(x *fop.Xattr) {
		m.text(1, &x.Name)
		m.bytes(2, &x.Value)
	})
}

func (m *message) iatt(num protowire.Number, a *fop.Iatt) {
	m.nested(num, *a != fop.Iatt{}, func() {
		m.gfid(1, &a.GFID)
		number(m, 2, &a.Type)
		number(m, 3, &a.Flags)
		number(m, 4, &a.Mode)
		number(m, 5, &a.Nlink)
		number(m, 6, &a.UID)
		number(m, 7, &a.GID)
		number(m, 8, &a.Rdev)
		number(m, 9, &a.Size)
		number(m, 10, &a.Blksize)
		number(m, 11, &a.Blocks)
		for i, t := range [...]*fop.Time{&a.Atime, &a.Mtime, &a.Ctime} {
			signed(m, protowire.Number(12+2*i), &t.Sec)
			m.fixed32(protowire.Number(13+2*i), &t.Nsec)
		}
		m.text(18, &a.Sharding)
		number(m, 19, &a.Writer)
	})
	if a.Type > 15 {
		m.fail("iatt of type %d", a.Type)
	}
}

// iatts are the fields 1, 2, ... of a message that has only Iatts.
func (m *message) iatts(as ...*fop.Iatt) {
	for i, a := range as {
		m.iatt(protowire.Number(i+1), a)
	}
}

// spans are the pieces of a fop.Spans: the offset and the end of each.
func (m *message) spans(num protowire.Number, v *[]fop.Span) {
	var ends []int64
	for _, s := range *v {
		ends = append(ends, s.Off, s.End)
	}
	numbers(m, num, &ends)
	if !m.reading {
		return
	}
	if len(ends)%2 != 0 || len(ends) > 2*fop.MostSpans {
		m.fail("%d ends of spans", len(ends))
		return
	}
	for s := range slices.Chunk(ends, 2) {
		if s[0] < 0 || s[0] >= s[1] || len(*v) > 0 && s[0] <= (*v)[len(*v)-1].End {
			m.fail("span %d-%d", s[0], s[1])
			return
		}
		*v = append(*v, fop.Span{Off: s[0], End: s[1]})
	}
}
