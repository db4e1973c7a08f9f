package nfs

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/xlators/fop"
)

// This file has the types of RFC 1813, sections 2.5 and 2.6.

// A status is an nfsstat3. Those that have no errno are errors themselves.
type status uint32

const (
	errBadHandle status = 10001
	errNotInSync status = 10002
	errTooSmall  status = 10005
	errBadType   status = 10007
	errLater     status = 10008 // JUKEBOX: the client waits some seconds, and calls again
)

func (s status) Error() string { return fmt.Sprint("NFS status ", uint32(s)) }

// statusOf returns the status for the error of a call.
func statusOf(err error) (s status) {
	if errors.As(err, &s) {
		return s
	}
	switch errno := fop.ForProgram(err); errno {
	case 0, syscall.EPERM, syscall.ENOENT, syscall.ENXIO, syscall.EACCES, syscall.EEXIST, syscall.EXDEV, syscall.ENODEV,
		syscall.ENOTDIR, syscall.EISDIR, syscall.EINVAL, syscall.EFBIG, syscall.ENOSPC, syscall.EROFS, syscall.EMLINK:
		return status(errno)
	case syscall.ENAMETOOLONG:
		return 63
	case syscall.ENOTEMPTY:
		return 66
	case syscall.EDQUOT:
		return 69
	case syscall.ESTALE:
		return 70
	case syscall.EOPNOTSUPP:
		return 10004
	case syscall.ENOTCONN, syscall.EINTR, syscall.ETIMEDOUT:
		return errLater
	}
	return status(syscall.EIO)
}

// fileTypes has each type at the index that is its ftype3.
var fileTypes = []fop.FileType{fop.TypeUnknown, fop.TypeReg, fop.TypeDir, fop.TypeBlk, fop.TypeChr, fop.TypeLink,
	fop.TypeSock, fop.TypeFifo}

type timestamp struct{ Sec, Nsec uint32 }

// timestampOf returns the nearest time between 1970 and 2106.
func timestampOf(t fop.Time) timestamp {
	return timestamp{uint32(min(max(t.Sec, 0), math.MaxUint32)), t.Nsec}
}

type device struct{ Major, Minor uint32 }

// attributes is fattr3.
type attributes struct {
	Type, Mode, Nlink, UID, GID uint32
	Size, Used                  uint64
	Device                      device
	FSID, FileID                uint64
	Atime, Mtime, Ctime         timestamp
}

func (v *volume) attributesOf(a *fop.Iatt) *attributes {
	return &attributes{uint32(slices.Index(fileTypes, a.Type)), a.Mode, a.Nlink, a.UID, a.GID, a.Size, a.Blocks * 512,
		device{unix.Major(a.Rdev), unix.Minor(a.Rdev)}, v.id, a.GFID.Ino(), timestampOf(a.Atime),
		timestampOf(a.Mtime), timestampOf(a.Ctime)}
}

// optional is post_op_attr.
type optional struct{ Attributes *attributes }

func (v *volume) optionalOf(a *fop.Iatt) optional {
	if !a.Known() || a.Nlink == 0 {
		return optional{}
	}
	return optional{v.attributesOf(a)}
}

// afterChange is wcc_data. It never has the attributes from before, because a client would conclude from them that
// nobody else has changed the inode in between.
type afterChange struct {
	HasBefore bool
	After     optional
}

// newAttributes is sattr3.
type newAttributes struct {
	Mode, UID, GID *uint32
	Size           *uint64
	Atime, Mtime   *fop.Time
}

// decodeAttributes reads an sattr3, whose times may be now.
func decodeAttributes(args oncrpc.Values, now fop.Time) (a newAttributes, err error) {
	var first struct {
		Mode, UID, GID *uint32
		Size           *uint64
	}
	err = args.Decode(&first)
	a = newAttributes{Mode: first.Mode, UID: first.UID, GID: first.GID, Size: first.Size}
	if err == nil {
		a.Atime, err = decodeTime(args, now)
	}
	if err == nil {
		a.Mtime, err = decodeTime(args, now)
	}
	return a, err
}

func decodeTime(args oncrpc.Values, now fop.Time) (*fop.Time, error) {
	const unchanged, serverTime, clientTime = 0, 1, 2
	var how uint32
	var t timestamp
	switch err := args.Decode(&how); {
	case err != nil || how == unchanged:
		return nil, err
	case how == serverTime:
		return &now, nil
	case how != clientTime || args.Decode(&t) != nil:
		return nil, oncrpc.ErrGarbage
	case t.Nsec >= 1e9:
		return nil, syscall.EINVAL
	}
	return &fop.Time{Sec: int64(t.Sec), Nsec: t.Nsec}, nil
}
