package fop

import (
	"fmt"
	"syscall"
)

// A WriterStamp says which client last changed a regular file's data or attributes (docs/recovery.md). The upper half
// is its Caller.Writer. The lower half is the second of that change by its clock, so that the stamp also shows when the
// same client has come back. Stamps of different clients have no order.
//
// It is 0 if the file has not changed since it was created, or if the last client has not given its name.
type WriterStamp uint64

// Writer returns the Caller.Writer of the change.
func (s WriterStamp) Writer() uint32 { return uint32(s >> 32) }

// After returns a file's stamp after a change by c, which may be nil. Replicas agree on it even if they get one
// client's changes in different orders.
func (s WriterStamp) After(c *Caller) WriterStamp {
	switch {
	case c == nil || c.Role != Program || c.Time == Unnoticed:
		return s
	case c.Writer == 0:
		return 0
	}
	next := WriterStamp(c.Writer)<<32 | WriterStamp(uint32(c.Time.Sec))
	if s.Writer() == c.Writer {
		return max(s, next)
	}
	return next
}

// ErrOtherWriter refuses a request with Req.IfLastWriter, which has had no effect.
var ErrOtherWriter = fmt.Errorf("another client has changed the file: %w", syscall.EBUSY)

// CheckWriter returns ErrOtherWriter if IfLastWriter keeps q from changing a file with the stamp s.
func (q *Req) CheckWriter(s WriterStamp) error {
	if q.IfLastWriter && s != 0 && s.Writer() != q.Caller.Writer {
		return ErrOtherWriter
	}
	return nil
}
