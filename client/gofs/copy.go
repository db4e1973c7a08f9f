package gofs

import (
	"cmp"
	"io/fs"
	"os"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// CreateBeside creates a file that is to become a copy of original, and opens it for reading and writing. If it can, it
// puts the file on the same bricks, where CopyRange works. The name must not exist.
func (v *Volume) CreateBeside(name string, perm fs.FileMode, original *File) (*File, error) {
	f := &openFile{name: name, flag: os.O_RDWR | os.O_CREATE | os.O_EXCL}
	if v.isValid() && original.isValid() && original.open.conn == v.conn && original.open.file != nil {
		f.beside = original.open.gfid
	}
	return v.open(f, perm)
}

// CopyRange has the servers copy up to n bytes from the offset srcOff of src to the offset off of f, like
// copy_file_range(2). It returns how many it has copied, which is 0 only if n is or src ends there, and how many of
// those take no space because the bricks' filesystem shares their blocks.
//
// After EXDEV the caller has to read and write instead. That happens between volumes or connections, within one file,
// from a snapshot, on a dispersed volume, while a brick is offline, and if the files cannot be put on the same bricks.
func (f *File) CopyRange(off int64, src *File, srcOff, n int64) (copied, shared int64, err error) {
	err = f.do("copy", func(c call) error {
		if !src.isValid() {
			return fs.ErrInvalid
		}
		to, from := f.open, src.open
		if err := cmp.Or(to.checkIO(to.isWritable() && !to.has(os.O_APPEND), off, n),
			from.checkIO(from.isReadable(), srcOff, n)); err != nil || n == 0 {
			return err
		} else if from.conn != to.conn || from.gfid == to.gfid {
			return syscall.EXDEV
		}
		return from.calls.admit(c, func(c call) error {
			r, err := from.file.CopyFileRange(c.ctx, &fop.CopyRangeReq{Req: c.req(), Off: srcOff, DstOff: off,
				Len: min(n, fop.CopyStep(to.shares.Load()))}, to.file)
			if c.changed(r, err) == nil {
				copied, shared = r.N, r.Shared
				to.shares.CompareAndSwap(false, shared > 0)
			}
			return err
		})
	})
	return copied, shared, err
}
