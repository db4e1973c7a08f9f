package fop

import (
	"fmt"
	"syscall"
	"time"
)

// A WriterStamp says which client last changed a regular file's data or attributes (docs/design/lost-replies.md). The
// upper half is its random name. The lower half is the second of that change by its clock, so that the stamp also shows
// when the same client has come back. Stamps of different clients have no order.
//
// It is 0 if the file has not changed since it was created, or if the last client has not given its name.
type WriterStamp uint64

// NewWriterStamp returns the stamp for a change that the client with this name makes now. It does not go by
// Caller.Time, which all but stands still for a file whose mtime is ahead of the client's clock.
func NewWriterStamp(name uint32) WriterStamp {
	return WriterStamp(name)<<32 | WriterStamp(uint32(time.Now().Unix()))
}

// Writer returns the client's name.
func (s WriterStamp) Writer() uint32 { return uint32(s >> 32) }

// After returns a file's stamp after a change by c, which may be nil. Replicas agree on it even if they get one
// client's changes in different orders.
func (s WriterStamp) After(c *Caller) WriterStamp {
	switch {
	case c == nil || c.Role != Program || c.Time == Unnoticed:
		return s
	case s.Writer() == c.Writer.Writer():
		return max(s, c.Writer)
	}
	return c.Writer
}

// ErrOtherWriter refuses a request with Req.IfLastWriter or Unchanged, which has had no effect.
var ErrOtherWriter = fmt.Errorf("another client has changed the file: %w", syscall.EBUSY)

// CheckWriter returns ErrOtherWriter if IfLastWriter keeps q from changing a file with the stamp s.
func (q *Req) CheckWriter(s WriterStamp) error {
	if q.IfLastWriter && s != 0 && s.Writer() != q.Caller.Writer.Writer() {
		return ErrOtherWriter
	}
	return nil
}

// Unchanged is a regular file as a client saw it when it decided to delete it. A replica set takes the file's lease for
// that unlink or rename, and refuses it with ErrOtherWriter if another client has changed or replaced the file since.
type Unchanged struct {
	Link
	GFID GFID
	Seen WriterStamp
	Own  uint32 // the client's name, since its own changes do not count
}

// Check returns ErrOtherWriter if the stamp s shows such a change.
func (u *Unchanged) Check(s WriterStamp) error {
	if s != u.Seen && s != 0 && s.Writer() != u.Own {
		return ErrOtherWriter
	}
	return nil
}
