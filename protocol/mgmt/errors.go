package mgmt

import (
	"errors"
	"fmt"
)

// Error is a refusal by the other side: a sentence for a person, and GlusterFS's
// operation errno for programs.
type Error struct {
	Code    int    `json:"code"`
	Message string `json:"message"`
}

func (e *Error) Error() string { return e.Message }

// Codes of Error.
const (
	CodeInternal      = 30800 // the general one
	CodeNoVolume      = 30806 // no such volume, from volume info
	CodeBadRequest    = 22    // unknown method or parameters that cannot be read
	CodeNotAllowed    = 1     // only root on the daemon's own machine may ask for this
	CodeNotAdmitted   = 13    // the volume does not admit this machine, or does not exist
	CodeNotStarted    = 251   // volume heal info of a volume that is not started
	CodeNotReplicated = 234   // volume heal info of a volume without copies
	CodeNotPaused     = 253   // geo-replication resume without a pause
	CodeHasBricks     = 3     // the node to detach hosts bricks
	CodeOffline       = 107   // the brick asked for is not running
	CodeStopped       = 108   // nor is it meant to: its volume is not started
)

// NoQuorum begins the message of a change that has found no majority. GlusterFS has no code for it.
const NoQuorum = "Quorum not met. Volume operation not allowed."

// Errorf makes an Error of the general code.
func Errorf(format string, a ...any) *Error {
	return &Error{Code: CodeInternal, Message: fmt.Sprintf(format, a...)}
}

// BadRequest makes an Error of code CodeBadRequest.
func BadRequest(format string, a ...any) *Error {
	return &Error{Code: CodeBadRequest, Message: fmt.Sprintf(format, a...)}
}

// ErrorCode returns the code of the Error in err's chain. It is 0 if there is none: err then comes from the connection
// and not from the other side.
func ErrorCode(err error) int {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return 0
}
