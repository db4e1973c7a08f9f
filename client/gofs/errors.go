package gofs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// These are the errors that a mount gives in the same situations. See the package's documentation.
const (
	ErrUnreachable = syscall.ENOTCONN
	ErrLocked      = syscall.EAGAIN
	ErrLockLost    = syscall.EBADFD
)

// ErrChanged matches the error of RenameOver and RemoveSame if the name is not that of the expected file. The call has
// had no effect.
var ErrChanged = errors.New("another file has the name now")

var errEscapes = also{errors.New("the path leads out of the top directory"), syscall.EXDEV}

// also makes an error match another one, without changing its message.
type also struct {
	error
	kind error
}

func (a also) Unwrap() []error { return []error{a.error, a.kind} }

// explain turns the graph's error into the one that a program gets.
func explain(err error) error {
	switch errno := fop.Errno(err); {
	case errors.Is(err, recovery.ErrRefused):
		return also{err, fs.ErrPermission}
	case err == ErrUnreachable:
		return also{errors.New("too few of the volume's servers or bricks can be reached"), err}
	case errno == ErrLockLost:
		return also{errors.New("the file's lock was lost while the servers were unreachable"), err}
	case errno == syscall.ENOENT, errno == syscall.EEXIST, errno == syscall.EACCES:
		return errno // os.IsNotExist and its relatives do not unwrap
	}
	return err
}

// explainDial is explain for an error of connecting.
func explainDial(ctx context.Context, err error) error {
	switch code := mgmt.ErrorCode(err); {
	case ctx.Err() != nil:
		return fmt.Errorf("no connection to the volume yet: %w", ctx.Err())
	case code == mgmt.CodeNotAdmitted:
		return also{fmt.Errorf("%w (without a mount, pass a token as --invite or Options.Invitation)", err),
			fs.ErrPermission}
	case code == mgmt.CodeNoVolume, code == mgmt.CodeNoFile:
		return also{err, fs.ErrNotExist}
	}
	return also{err, ErrUnreachable}
}

func pathError(op, name string, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}

func linkError(op, oldname, newname string, err error) error {
	if err == nil {
		return nil
	}
	return &os.LinkError{Op: op, Old: oldname, New: newname, Err: err}
}
