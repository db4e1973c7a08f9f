// Package gluster decodes the calls of GlusterFS's clients and encodes the replies. It keeps no state.
//
// The protocol is ONC RPC 2 over TCP (RFC 5531) with XDR (RFC 4506). It departs from both in one place: the data of a
// read or write follows the message without a length or padding. Error numbers are Linux's. Only version 400 of the
// file operations is covered, which clients have had since GlusterFS 4.0.
//
// Decoding never allocates more than a small multiple of the record's size (FuzzCall).
package gluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
)

// A Program is an RPC program in one version.
type Program uint64

// The programs that a client calls.
const (
	Dump      Program = 123451501<<32 | 1
	Handshake Program = 14398633<<32 | 2
	Fops      Program = 1298437<<32 | 400
)

// The procedures of Dump and Handshake.
const (
	DumpPrograms, DumpPing                       = 1, 2
	SetVolume, GetSpec, HandshakePing, GetVolume = 1, 2, 3, 6
)

const lastFragment = 1 << 31

// FirstByte is how a client's connection begins, since its first record is short and in one fragment.
const FirstByte = lastFragment >> 24

// ReadMark reads a record mark, and returns the length of the record, which may not exceed limit.
func ReadMark(r io.Reader, limit int) (int, error) {
	var b [4]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return 0, err
	}
	mark := binary.BigEndian.Uint32(b[:])
	switch n := int(mark &^ lastFragment); {
	case mark&lastFragment == 0:
		return 0, errors.New("this is not a GlusterFS client, or it uses TLS")
	case n > limit:
		return 0, fmt.Errorf("a request has %d bytes, and the limit is %d", n, limit)
	default:
		return n, nil
	}
}

// A Credential is what a client says about the user. Nothing proves it.
type Credential struct {
	PID, UID, GID uint32
	Groups        []uint32
	Owner         string // of POSIX locks; it is unique only within one client
}

const (
	fopFlavor     = 390040 // of the credential that comes with file operations
	maxCredential = 2048
)

// A Call is a request whose header has been decoded. It refers to the record's memory.
type Call struct {
	Program   Program
	Procedure uint32
	User      *Credential // always there for Fops

	xid  uint32
	args *decoder
}

// ParseCall decodes the header of a record.
func ParseCall(record []byte) (*Call, error) {
	c := &Call{args: newDecoder(record)}
	var kind, version, flavor uint32
	var credential []byte
	c.args.read(&c.xid, &kind, &version, (*uint64)(&c.Program), &c.Procedure, &flavor, &credential, new(uint32),
		new([]byte))
	switch {
	case c.args.err != nil:
		return nil, c.args.err
	case kind != 0 || version != 2 || len(credential) > maxCredential:
		return nil, errors.New("a record is not a valid RPC call")
	case c.Program != Fops:
		return c, nil
	case flavor != fopFlavor:
		return nil, fmt.Errorf("a file operation has a credential of the unknown kind %d", flavor)
	}
	c.User = &Credential{}
	d := newDecoder(credential)
	d.read(&c.User.PID, &c.User.UID, &c.User.GID, new([16]byte), &c.User.Groups, &c.User.Owner) // skips the time
	return c, d.err
}

// A Record is an encoded reply, with its record mark.
type Record = net.Buffers

// The values of RFC 5531's accept_stat.
const success, procedureUnavailable = 0, 3

// record returns a reply with these fields, which data follows unpadded.
func (c *Call) record(status int, fields []any, data []byte) Record {
	return newRecord([]any{c.xid, 1, 0, 0, 0, status, fields}, data) // an accepted reply with a null verifier
}

func newRecord(fields []any, data []byte) Record {
	e := newEncoder()
	e.write(0, fields) // after room for the mark
	binary.BigEndian.PutUint32(e.buf.Bytes(), lastFragment|uint32(e.buf.Len()-4+len(data)))
	return Record{e.buf.Bytes(), data}
}

// outcome is how most replies begin.
func outcome(result int, errno syscall.Errno) []any {
	if errno != 0 {
		result = -1
	}
	return []any{result, int(errno)}
}

// Unavailable is the reply to a call of an unknown program or procedure.
func (c *Call) Unavailable() Record { return c.record(procedureUnavailable, nil, nil) }
