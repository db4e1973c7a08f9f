package oncrpc

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
)

// maxReply is how many bytes of a reply Ask accepts.
const maxReply = 4096

// Ask makes one call on a stream on which no other is in progress, without a credential, and decodes its results into
// pointers. The caller sets the deadline.
func Ask(stream io.ReadWriter, p Procedure, args any, results ...any) error {
	if err := Tell(stream, p, args); err != nil {
		return err
	}
	values, err := ReadReply(stream, maxReply)
	if err != nil {
		return err
	}
	return values.Decode(results...)
}

// Tell is Ask for a procedure that may not reply. The stream is of no further use.
func Tell(stream io.Writer, p Procedure, args any) error {
	_, err := NewCall(rand.Uint32(), p, nil, args).WriteTo(stream)
	return err
}

// NewCall returns the record of a call. user may be nil.
func NewCall(xid uint32, p Procedure, user *User, args ...any) Record {
	h := callHeader{XID: xid, Kind: kindCall, Version: version, Procedure: p}
	if user != nil {
		h.Credential = credential{AuthSys, newRecord(nil, user).Datagram()}
	}
	return newRecord(nil, h, args)
}

// ReadReply reads a reply of up to limit bytes. It fails unless the procedure has run.
func ReadReply(r io.Reader, limit int) (results Values, err error) {
	m, err := ReadMark(r)
	if err != nil {
		return results, err
	} else if m.Last {
		limit = min(limit, m.Size)
	}
	record, err := ReadRecord(r, m, make([]byte, limit))
	if err != nil {
		return results, err
	}
	var h struct{ XID, Kind, Denied uint32 }
	var status uint32
	switch results = valuesIn(record); {
	case results.Decode(&h) != nil || h.Kind != kindReply:
		err = errors.New("a record is not an RPC reply")
	case h.Denied != accepted:
		err = errors.New("the call was denied")
	case results.Decode(new(credential), &status) != nil || status != success:
		err = fmt.Errorf("the call was not run, with status %d", status)
	}
	return results, err
}
