package gofs

import (
	"io/fs"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/client/snapdir"
	"github.com/gofs/gofs/xlators/fop"
)

// typeModes has the type bits for each fop.FileType, and specialModes the modes for the bits 01000, 02000 and 04000.
// Neither is modified.
var (
	typeModes = [16]fs.FileMode{fop.TypeUnknown: fs.ModeIrregular, fop.TypeDir: fs.ModeDir,
		fop.TypeLink: fs.ModeSymlink, fop.TypeFifo: fs.ModeNamedPipe, fop.TypeSock: fs.ModeSocket,
		fop.TypeBlk: fs.ModeDevice, fop.TypeChr: fs.ModeDevice | fs.ModeCharDevice}
	specialModes = [...]fs.FileMode{fs.ModeSticky, fs.ModeSetgid, fs.ModeSetuid}
)

// modeBits returns what chmod(2) takes for a mode.
func modeBits(mode fs.FileMode) uint32 {
	bits := uint32(mode.Perm())
	for i, special := range specialModes {
		if mode&special != 0 {
			bits |= 0o1000 << i
		}
	}
	return bits
}

// fileInfo implements fs.FileInfo.
type fileInfo struct {
	name   string
	device uint32
	a      fop.Iatt
}

func (i *fileInfo) Name() string       { return i.name }
func (i *fileInfo) Size() int64        { return int64(i.a.Size) }
func (i *fileInfo) IsDir() bool        { return i.a.IsDir() }
func (i *fileInfo) ModTime() time.Time { return time.Unix(i.a.Mtime.Sec, int64(i.a.Mtime.Nsec)) }
func (i *fileInfo) String() string     { return fs.FormatFileInfo(i) }

func (i *fileInfo) Mode() fs.FileMode {
	mode := fs.FileMode(i.a.Mode).Perm() | typeModes[i.a.Type&15]
	for k, special := range specialModes {
		if i.a.Mode&(0o1000<<k) != 0 {
			mode |= special
		}
	}
	return mode
}

func (i *fileInfo) Sys() any {
	a := &i.a
	st := &syscall.Stat_t{Ino: a.GFID.Ino(), Mode: a.StMode(), Uid: a.UID, Gid: a.GID, Size: i.Size(),
		Blocks: int64(a.Blocks), Blksize: maxIO, Atim: timespec(a.Atime), Mtim: timespec(a.Mtime),
		Ctim: timespec(a.Ctime)}
	assign(&st.Dev, i.device)
	assign(&st.Rdev, a.Rdev)
	assign(&st.Nlink, a.Nlink)
	return st
}

func timespec(t fop.Time) (ts syscall.Timespec) {
	assign(&ts.Sec, t.Sec)
	assign(&ts.Nsec, t.Nsec)
	return ts
}

// assign sets a field whose type depends on the architecture.
func assign[F, V int32 | int64 | uint32 | uint64](field *F, value V) { *field = F(value) }

// IsTrash reports whether info, which this package has returned, is that of a trash can: the directory .trashcan.
func IsTrash(info fs.FileInfo) bool {
	i, ok := info.(*fileInfo)
	return ok && i.a.GFID.IsCan()
}

// IsSnapshotDir reports whether info, from this package or from a mount, is that of the virtual .snaps of a directory,
// under whatever name. dirID is that directory's xattr glusterfs.gfid.string.
func IsSnapshotDir(info fs.FileInfo, dirID string) bool {
	dir, err := fop.ParseGFID(dirID)
	st, ok := info.Sys().(*syscall.Stat_t)
	return err == nil && ok && st.Ino == snapdir.HiddenIn(dir).Ino()
}

// SameFile reports whether two infos from this package describe the same file, as os.SameFile does for local ones.
func SameFile(a, b fs.FileInfo) bool {
	x, okX := a.(*fileInfo)
	y, okY := b.(*fileInfo)
	return okX && okY && x.device == y.device && x.a.GFID == y.a.GFID
}

// LastWriter returns the Volume.Writer of the client that has last changed a regular file's data or attributes. No
// program can set it, so it reveals a change after which the mtime was put back. Unlike the ctime, it is not affected
// by links and renames. It is 0 if the file has not changed since it was created, or the bricks keep no such stamp.
func LastWriter(info fs.FileInfo) uint32 {
	if i, ok := info.(*fileInfo); ok {
		return i.a.Writer.Writer()
	}
	return 0
}

// Writer returns the random name of this connection in the results of LastWriter. It is not 0.
func (v *Volume) Writer() uint32 {
	if !v.isValid() {
		return 0
	}
	return v.conn.writer
}

// UploadMark is in the hidden names under which the S3 server keeps unfinished uploads, such as ".NAME.gofs-s3-ID". The
// trash keeps nothing that has such a name, or is below one.
const UploadMark = fop.UploadMark
