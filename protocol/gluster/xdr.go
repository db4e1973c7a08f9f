package gluster

import (
	"bytes"
	"fmt"

	xdr "github.com/stellar/go-xdr/xdr3"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// A decoder reads fields from a record. After the first error it does nothing.
type decoder struct {
	record []byte
	rest   *bytes.Reader
	xdr    *xdr.Decoder
	err    error
}

func newDecoder(record []byte) *decoder {
	rest := bytes.NewReader(record) // the library checks lengths against what is left of it
	return &decoder{record: record, rest: rest, xdr: xdr.NewDecoder(rest)}
}

// read decodes into pointers. The common types bypass the library's reflection.
func (d *decoder) read(fields ...any) {
	for _, field := range fields {
		if d.err != nil {
			return
		}
		switch p := field.(type) {
		case *uint32:
			*p, _, d.err = d.xdr.DecodeUint()
		case *uint64:
			*p, _, d.err = d.xdr.DecodeUhyper()
		case *int64:
			*p, _, d.err = d.xdr.DecodeHyper()
		case *string:
			*p, _, d.err = d.xdr.DecodeString(maxValue)
		case *[]byte:
			*p, _, d.err = d.xdr.DecodeOpaque(maxValue)
		case *fop.GFID:
			_, d.err = d.xdr.DecodeFixedOpaqueInplace(p[:])
		case *fop.Iatt:
			d.read(new([attrTimes]byte), &p.Atime.Sec, &p.Mtime.Sec, new([16]byte), &p.Atime.Nsec, &p.Mtime.Nsec,
				new([12]byte), &p.UID, &p.GID, new(uint32), &p.Mode)
		case *Dict:
			*p = d.dict()
		default:
			_, d.err = d.xdr.Decode(p)
		}
	}
}

const (
	maxValue = 128 << 10 // bytes in a string or an xattr
	maxPairs = 1024      // in a dictionary

	attrSize  = 148 // bytes in encoded attributes
	attrTimes = 80  // of them precede the times
	attrValid = 0x17ff
)

// A Dict is a dictionary of a file operation. A value that is not a string or bytes is decoded as nil.
type Dict []fop.Xattr

// The kinds of value in a Dict.
const (
	kindOldBytes = iota + 1
	kindInt
	kindUint
	kindDouble
	kindString
	kindBytes
	kindGFID
	kindAttr
	kindTimes
)

func (d *decoder) dict() (pairs Dict) {
	var count uint32
	if d.read(new(uint64), &count); count > maxPairs { // it follows a length and another count
		d.err = fmt.Errorf("a dictionary has %d entries, and the limit is %d", count, maxPairs)
	}
	for ; count > 0 && d.err == nil; count-- {
		var key, value []byte
		var kind uint32
		switch d.read(&key, &kind); kind {
		case kindOldBytes, kindString, kindBytes:
			d.read(&value)
		case kindInt, kindUint, kindDouble:
			d.read(new(uint64))
		case kindGFID:
			d.read(new(fop.GFID))
		case kindAttr:
			d.read(new([attrSize]byte))
		case kindTimes:
			d.read(new([36]byte))
		default:
			d.err = fmt.Errorf("a dictionary is truncated or has a value of the unknown kind %d", kind)
		}
		pairs = append(pairs, fop.Xattr{Name: cString(key), Value: value})
	}
	return pairs
}

// cString returns what precedes the first NUL.
func cString(b []byte) string {
	b, _, _ = bytes.Cut(b, []byte{0})
	return string(b)
}

// An encoder writes fields to memory, which cannot fail.
type encoder struct {
	buf *bytes.Buffer
	xdr *xdr.Encoder
}

func newEncoder() *encoder {
	buf := bytes.NewBuffer(make([]byte, 0, 1024))
	return &encoder{buf, xdr.NewEncoder(buf)}
}

// write encodes values. An int takes 32 bits, and a []any stands for its elements.
func (e *encoder) write(fields ...any) {
	for _, field := range fields {
		switch v := field.(type) {
		case []any:
			e.write(v...)
		case int:
			e.xdr.EncodeInt(int32(v))
		case uint32:
			e.xdr.EncodeUint(v)
		case uint64:
			e.xdr.EncodeUhyper(v)
		case *fop.Iatt:
			e.attr(v)
		case Dict:
			e.dict(v)
		default:
			if _, err := e.xdr.Encode(v); err != nil {
				panic(err) // the caller has passed a type that XDR lacks
			}
		}
	}
}

func (e *encoder) attr(a *fop.Iatt) {
	if !a.Known() {
		e.buf.Write(make([]byte, attrSize))
		return
	}
	e.xdr.EncodeFixedOpaque(a.GFID[:])
	for _, v := range [...]uint64{attrValid, a.GFID.Ino(), 0, deviceToWire(a.Rdev), a.Size, a.Blocks, 0, 0,
		uint64(a.Atime.Sec), uint64(a.Mtime.Sec), uint64(a.Ctime.Sec), 0} {
		e.xdr.EncodeUhyper(v)
	}
	for _, v := range [...]uint32{a.Atime.Nsec, a.Mtime.Nsec, a.Ctime.Nsec, 0, a.Nlink, a.UID, a.GID, a.Blksize,
		a.StMode()} {
		e.xdr.EncodeUint(v)
	}
}

// deviceToWire returns a device number as attributes have it, with the major number in the upper half.
func deviceToWire(dev uint64) uint64 { return uint64(unix.Major(dev))<<32 | uint64(unix.Minor(dev)) }

// dict encodes a dictionary, or its absence if it is nil.
func (e *encoder) dict(d Dict) {
	if d == nil {
		e.write(0, -1, 0)
		return
	}
	pairs := newEncoder()
	for _, x := range d {
		kind := kindBytes
		if fop.IsVirtual(x.Name) && bytes.IndexByte(x.Value, 0) == len(x.Value)-1 { // libgfapi asks for a string
			kind = kindString
		}
		pairs.write(x.Name+"\x00", kind, x.Value)
	}
	e.write(pairs.buf.Len(), len(d), len(d))
	e.buf.Write(pairs.buf.Bytes())
}
