package gofs

import (
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

// listBytes is about how many bytes of a directory one request lists.
const listBytes = 64 << 10

// A listing is the position in an open directory.
type listing struct {
	unread []fop.Dirent
	next   uint64 // the offset after the last entry that was returned
	ended  bool   // nothing follows unread
}

// ReadDir returns all entries of a directory, sorted by name. After an error it returns those that it has read.
func (v *Volume) ReadDir(name string) ([]fs.DirEntry, error) {
	dir, err := v.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	entries, err := dir.ReadDir(-1)
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, err
}

// ReadDir implements fs.ReadDirFile. The entries are in no particular order, and their Info usually costs no request.
// While a part of a distributed volume is offline, a listing pauses like any other call, and then fails with
// ErrUnreachable.
func (f *File) ReadDir(n int) ([]fs.DirEntry, error) { return f.readDir(n, true) }

// ScanDir is ReadDir for a program that needs little more than names and types. It spares the servers the reading of
// each inode, so an entry's Info may cost a request.
func (f *File) ScanDir(n int) ([]fs.DirEntry, error) { return f.readDir(n, false) }

func (f *File) readDir(n int, withAttributes bool) (entries []fs.DirEntry, err error) {
	err = f.inTurn("readdir", func(c call) error {
		dir := &Volume{c.conn, f.open.gfid, f.ctx, *c.manner}
		for n <= 0 || len(entries) < n {
			e, err := f.open.nextEntry(c, withAttributes)
			if err == io.EOF && (n <= 0 || len(entries) > 0) {
				break
			} else if err != nil {
				return err
			}
			entries = append(entries, &dirEntry{fileInfo{e.Name, c.device, e.Iatt}, dir})
		}
		return nil
	})
	return entries, err
}

// nextEntry advances the listing. It returns io.EOF at the end.
func (f *openFile) nextEntry(c call, withAttributes bool) (*fop.Dirent, error) {
	if f.dir == nil {
		return nil, syscall.ENOTDIR
	}
	l := &f.listing
	if len(l.unread) == 0 && !l.ended {
		if c.ctx.Err() != nil {
			return nil, syscall.EINTR
		}
		r, err := f.dir.Readdirp(c.ctx,
			&fop.ReaddirpReq{Req: c.req(), Off: l.next, Size: listBytes, Plus: withAttributes})
		if err != nil {
			return nil, err
		}
		l.unread, l.ended = r.Entries, r.EOF
	}
	if len(l.unread) == 0 {
		return nil, io.EOF
	}
	e := &l.unread[0]
	if fop.CheckName(e.Name) != nil { // programs build paths of these names
		return nil, syscall.EIO
	}
	l.unread, l.next = l.unread[1:], e.Off
	return e, nil
}

// dirEntry implements fs.DirEntry.
type dirEntry struct {
	listed fileInfo // has only the type if the link count is 0
	dir    *Volume
}

func (e *dirEntry) Name() string      { return e.listed.name }
func (e *dirEntry) IsDir() bool       { return e.listed.IsDir() }
func (e *dirEntry) Type() fs.FileMode { return e.listed.Mode().Type() }
func (e *dirEntry) String() string    { return fs.FormatDirEntry(e) }

func (e *dirEntry) Info() (fs.FileInfo, error) {
	if e.listed.a.Nlink == 0 || e.IsDir() { // a listing shows the times of only one set's copy of a directory
		return e.dir.Lstat(e.Name())
	}
	return &e.listed, nil
}
