package nfsclient

import (
	"cmp"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"time"
)

// The procedures of NFS.
const (
	setattr, lookup, read, write, create, mkdir = 2, 3, 6, 7, 8, 9
	remove, rename, link, commit                = 12, 14, 15, 21
)

type (
	attributes struct{ Words *[21]uint32 } // post_op_attr
	change     struct {                    // wcc_data
		Before *[6]uint32
		After  attributes
	}
)

// withMode is an sattr3.
func withMode(mode uint32) []any { return []any{true, mode, [5]uint32{}} }

// Lookup returns the handle for a path from the top of the mount.
func (c *Client) Lookup(name string) (handle []byte, err error) { return c.LookupAt(c.root, name) }

// LookupAt returns the handle for a path from the directory that has the handle dir.
func (c *Client) LookupAt(dir []byte, name string) (handle []byte, err error) {
	handle = dir
	for part := range strings.FieldsFuncSeq(name, func(r rune) bool { return r == '/' }) {
		results, err := c.do(lookup, handle, part)
		if handle = nil; err == nil {
			err = results.Decode(&handle)
		}
		if err != nil {
			return nil, &os.PathError{Op: "lookup", Path: name, Err: err}
		}
	}
	return handle, nil
}

// at returns the diropargs3 of a path.
func (c *Client) at(name string) ([]any, error) {
	dir, err := c.Lookup(path.Dir(name))
	return []any{dir, path.Base(name)}, err
}

// onName makes a call whose first argument is a path.
func (c *Client) onName(procedure uint32, name string, args ...any) error {
	at, err := c.at(name)
	if err == nil {
		_, err = c.do(procedure, at, args)
	}
	return err
}

// Mkdir is mkdir(2).
func (c *Client) Mkdir(name string) error { return c.onName(mkdir, name, withMode(0o755)) }

// Remove is unlink(2).
func (c *Client) Remove(name string) error { return c.onName(remove, name) }

// Rename is rename(2).
func (c *Client) Rename(from, to string) error {
	at, err := c.at(to)
	if err != nil {
		return err
	}
	return c.onName(rename, from, at)
}

// Link is link(2).
func (c *Client) Link(from, to string) error {
	handle, err := c.Lookup(from)
	at, failed := c.at(to)
	if err = cmp.Or(err, failed); err == nil {
		_, err = c.do(link, handle, at)
	}
	return err
}

// Chtimes is os.Chtimes. It syncs the file first, since a write that is made again would change its mtime.
func (c *Client) Chtimes(name string, atime, mtime time.Time) error {
	const clientTime = 2
	handle, err := c.Lookup(name)
	for _, f := range c.openFiles() {
		if err == nil && string(f.handle) == string(handle) {
			err = f.Sync()
		}
	}
	if err == nil {
		_, err = c.do(setattr, handle, [4]uint32{}, [3]uint32{clientTime, uint32(atime.Unix())},
			[3]uint32{clientTime, uint32(mtime.Unix())}, false)
	}
	return err
}

func (c *Client) openFiles() []*File {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.files))
}

// A File is an open file, with a lock owner of its own. One goroutine uses it.
type File struct {
	c       *Client
	handle  []byte
	pid     int32
	granted chan struct{} // has a token after a GRANTED

	syncing  sync.Mutex // guards unsynced
	unsynced []unsynced

	// These are guarded by Client.mu.
	waiting bool
	held    *Lock
	refused bool // a reclaim of held has failed, so there is no other
}

type unsynced struct {
	off      int64
	data     []byte
	verifier uint64
}

// Open understands os.O_CREATE, which fails if the file exists.
func (c *Client) Open(name string, flags int) (_ *File, err error) {
	const guarded = uint32(1)
	if flags&os.O_CREATE != 0 {
		if err := c.onName(create, name, guarded, withMode(0o644)); err != nil {
			return nil, &os.PathError{Op: "create", Path: name, Err: err}
		}
	}
	f := &File{c: c, granted: make(chan struct{}, 1)}
	if f.handle, err = c.Lookup(name); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastPID++
	f.pid, c.files[f] = c.lastPID, true
	return f, nil
}

// ReadAt syncs first, in place of a page cache.
func (f *File) ReadAt(p []byte, off int64) (int, error) {
	if err := f.Sync(); err != nil {
		return 0, err
	}
	var data []byte
	results, err := f.c.do(read, f.handle, uint64(off), uint32(len(p)))
	if err == nil {
		err = results.Decode(new(attributes), new(uint32), new(bool), &data)
	}
	if err == nil && len(data) < len(p) {
		err = io.EOF
	}
	return copy(p, data), err
}

// WriteAt makes an unstable write of up to 1 MiB.
func (f *File) WriteAt(p []byte, off int64) (int, error) {
	f.syncing.Lock()
	defer f.syncing.Unlock()
	w := unsynced{off: off, data: slices.Clone(p)}
	if err := f.send(&w); err != nil {
		return 0, err
	}
	f.unsynced = append(f.unsynced, w)
	return len(p), nil
}

func (f *File) send(w *unsynced) error {
	results, err := f.c.do(write, f.handle, uint64(w.off), uint32(len(w.data)), uint32(0), w.data)
	if err != nil {
		return err
	}
	return results.Decode(new(change), new([2]uint32), &w.verifier)
}

// Sync commits, and writes again for as long as the verifier changes.
func (f *File) Sync() error {
	f.syncing.Lock()
	defer f.syncing.Unlock()
	defer func() { f.unsynced = nil }()
	for len(f.unsynced) > 0 {
		var verifier uint64
		results, err := f.c.do(commit, f.handle, uint64(0), uint32(0))
		if err == nil {
			err = results.Decode(new(change), &verifier)
		}
		if !slices.ContainsFunc(f.unsynced, func(w unsynced) bool { return w.verifier != verifier }) {
			return err
		}
		for i := 0; i < len(f.unsynced) && err == nil; i++ {
			err = f.send(&f.unsynced[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Close syncs and unlocks.
func (f *File) Close() error {
	err := f.Unlock()
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	delete(f.c.files, f)
	return err
}
