// Package oncrpc decodes the calls of ONC RPC 2 (RFC 5531) and encodes their replies. It keeps no state.
//
// Arguments and results are Go values in the mapping of stellar/go-xdr (RFC 4506): a struct is its fields in order, and
// a pointer inside one is optional data. Strings may hold any bytes. Decoding never allocates more than a small
// multiple of the record's size.
//
// buildbarn/go-xdr would not do. Its generated code refuses file names that are not ASCII, and its server neither
// bounds the calls in progress nor passes on the XID, which the reply cache needs.
package oncrpc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	xdr "github.com/stellar/go-xdr/xdr3"
)

const (
	version             = 2
	kindCall, kindReply = 0, 1
	accepted, denied    = 0, 1
	lastFragment        = 1 << 31
	markSize            = 4
)

// A Mark precedes each fragment of a record on a stream.
type Mark struct {
	Size int  // of the fragment, in bytes
	Last bool // it ends the record
}

// ReadMark reads a Mark. It returns io.EOF if the stream ends before it.
func ReadMark(r io.Reader) (Mark, error) {
	var b [markSize]byte
	_, err := io.ReadFull(r, b[:])
	word := binary.BigEndian.Uint32(b[:])
	return Mark{int(word &^ lastFragment), word&lastFragment != 0}, err
}

// ReadRecord reads the record that first begins into buf, and returns that part of buf. It fails if the record does
// not fit.
func ReadRecord(r io.Reader, first Mark, buf []byte) (record []byte, err error) {
	for m, n := first, 0; ; {
		if m.Size > len(buf)-n {
			return nil, fmt.Errorf("a request has more than %d bytes", len(buf))
		} else if m.Size == 0 && !m.Last {
			return nil, errors.New("a request has an empty fragment")
		}
		if _, err := io.ReadFull(r, buf[n:n+m.Size]); err != nil {
			return nil, err
		}
		if n += m.Size; m.Last {
			return buf[:n], nil
		}
		if m, err = ReadMark(r); err != nil {
			return nil, err
		}
	}
}

// A Procedure is what a call asks for.
type Procedure struct{ Program, Version, Number uint32 }

// A User is a credential of the flavor AUTH_SYS. Nothing proves it.
type User struct {
	Stamp    uint32
	Machine  string `xdrmaxsize:"255"`
	UID, GID uint32
	Groups   []uint32 `xdrmaxsize:"16"`
}

// AuthSys is the number of that flavor. The only other one that is accepted is AUTH_NONE.
const AuthSys = 1

type credential struct {
	Flavor uint32
	Body   []byte `xdrmaxsize:"400"`
}

type callHeader struct {
	XID, Kind, Version   uint32
	Procedure            Procedure
	Credential, Verifier credential
}

// A Call is a request whose header has been decoded. It refers to the record's memory.
type Call struct {
	Procedure
	XID  uint32 // the client's number for it, which a retransmission repeats
	User *User  // nil with AUTH_NONE
	Values
}

// ParseCall decodes the header of a record. If it has a version or a credential that we do not accept, refusal is the
// reply. An error means that the record is no call at all.
func ParseCall(record []byte) (c *Call, refusal Record, err error) {
	const mismatch, authError, badCredential = 0, 1, 1
	var h callHeader
	c = &Call{Values: valuesIn(record)}
	if err := c.Decode(&h); err != nil || h.Kind != kindCall {
		return nil, nil, errors.New("a record is not an RPC call")
	}
	c.Procedure, c.XID = h.Procedure, h.XID
	if h.Version != version {
		return nil, newRecord(nil, [...]uint32{c.XID, kindReply, denied, mismatch, version, version}), nil
	}
	if h.Credential.Flavor != 0 {
		if c.User = new(User); h.Credential.Flavor != AuthSys || valuesIn(h.Credential.Body).Decode(c.User) != nil {
			return nil, newRecord(nil, [...]uint32{c.XID, kindReply, denied, authError, badCredential}), nil
		}
	}
	return c, nil, nil
}

// Values are the arguments of a call or the results of a reply, which are read from first to last.
type Values struct {
	record []byte
	rest   *bytes.Reader
	xdr    *xdr.Decoder
}

func valuesIn(record []byte) Values {
	rest := bytes.NewReader(record) // the library checks lengths against what is left of it
	return Values{record, rest, xdr.NewDecoder(rest)}
}

// ErrGarbage is the error for values that cannot be decoded.
var ErrGarbage = errors.New("the arguments are malformed")

// Decode reads the next values into pointers, or returns ErrGarbage.
func (v Values) Decode(pointers ...any) error {
	for _, p := range pointers {
		if _, err := v.xdr.Decode(p); err != nil {
			return ErrGarbage
		}
	}
	return nil
}

// Rest returns what has not been decoded yet.
func (v Values) Rest() []byte { return v.record[len(v.record)-v.rest.Len():] }

// Data returns opaque data that is the last value, without copying it, or ErrGarbage.
func (v Values) Data() ([]byte, error) {
	var size uint32
	if v.Decode(&size) != nil || uint64(size) > uint64(v.rest.Len()) {
		return nil, ErrGarbage
	}
	return v.Rest()[:size], nil
}

// A Record is an encoded message in one fragment. It is not changed by being sent.
type Record [][]byte

// WriteTo sends the record on a stream.
func (r Record) WriteTo(w io.Writer) (int64, error) {
	buffers := append(net.Buffers(nil), r...) // sending uses them up
	return buffers.WriteTo(w)
}

// Datagram returns the record without its mark.
func (r Record) Datagram() []byte { return bytes.Join(r, nil)[markSize:] }

// newRecord encodes values, which data follows with its padding. A []any stands for its elements.
func newRecord(data []byte, values ...any) Record {
	head := bytes.NewBuffer(make([]byte, markSize, 256))
	encode(xdr.NewEncoder(head), values)
	padding := make([]byte, -len(data)&3)
	binary.BigEndian.PutUint32(head.Bytes(), lastFragment|uint32(head.Len()-markSize+len(data)+len(padding)))
	return Record{head.Bytes(), data, padding}
}

func encode(e *xdr.Encoder, values []any) {
	for _, v := range values {
		if list, ok := v.([]any); ok {
			encode(e, list)
		} else if _, err := e.Encode(v); err != nil {
			panic(err) // the caller has passed a type that XDR lacks
		}
	}
}

// The values of accept_stat.
const (
	success = iota
	noProgram
	noVersion
	noProcedure
	garbage
)

func (c *Call) accepted(status uint32) [6]uint32 {
	return [...]uint32{c.XID, kindReply, accepted, 0, 0, status} // with a null verifier
}

// Reply returns the reply of a procedure that has run. A []any among the results stands for its elements.
func (c *Call) Reply(results ...any) Record { return newRecord(nil, c.accepted(success), results) }

// ReplyWithData is Reply with opaque data as the last result. The record refers to its memory.
func (c *Call) ReplyWithData(data []byte, results ...any) Record {
	return newRecord(data, c.accepted(success), results, uint32(len(data)))
}

// NoProgram is the reply to a call of an unknown program.
func (c *Call) NoProgram() Record { return newRecord(nil, c.accepted(noProgram)) }

// NoVersion is the reply to a call of a program that exists only in the versions from low to high.
func (c *Call) NoVersion(low, high uint32) Record {
	return newRecord(nil, c.accepted(noVersion), low, high)
}

// NoProcedure is the reply to a call of an unknown procedure.
func (c *Call) NoProcedure() Record { return newRecord(nil, c.accepted(noProcedure)) }

// Garbage is the reply after ErrGarbage.
func (c *Call) Garbage() Record { return newRecord(nil, c.accepted(garbage)) }
