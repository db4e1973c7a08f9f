package gofs

import (
	"bytes"
	"cmp"
	"io/fs"
	"os"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
)

const (
	// graphFlags are the flags of OpenFile that the graph needs to know.
	graphFlags = syscall.O_ACCMODE | os.O_APPEND | os.O_SYNC
	knownFlags = graphFlags | os.O_CREATE | os.O_EXCL | os.O_TRUNC | syscall.O_DIRECTORY | syscall.O_NOFOLLOW |
		syscall.O_CLOEXEC | syscall.O_NONBLOCK
)

// Open opens a file or directory for reading.
func (v *Volume) Open(name string) (*File, error) { return v.OpenFile(name, os.O_RDONLY, 0) }

// Create creates or truncates a file, and opens it for reading and writing. A new one has mode 0666, less the umask.
func (v *Volume) Create(name string) (*File, error) {
	return v.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o666)
}

// OpenFile opens a file or directory. It takes the flags of package os, and O_DSYNC, O_DIRECTORY and O_NOFOLLOW of
// package syscall. A new file has the permissions perm, less the umask; other bits need Chmod. Pipes, sockets and
// devices cannot be opened (ENXIO).
func (v *Volume) OpenFile(name string, flag int, perm fs.FileMode) (*File, error) {
	return v.open(&openFile{name: name, flag: flag}, perm)
}

func (v *Volume) open(f *openFile, perm fs.FileMode) (*File, error) {
	name := f.name
	if f.flag&^knownFlags != 0 || f.has(syscall.O_ACCMODE) || f.has(os.O_CREATE|syscall.O_DIRECTORY) ||
		f.has(os.O_TRUNC) && !f.isWritable() {
		return nil, pathError("open", name, fs.ErrInvalid)
	}
	if err := v.do(func(c call) error {
		err := f.openAt(c, v.top, perm)
		if err == nil {
			f.conn, f.manner = c.conn, c.manner
			f.owner, f.turn = fop.LkOwner(c.owners.Add(1)), make(chan struct{}, 1)
			f.calls.open()
			c.files.Store(f, nil)
		}
		return err
	}); err != nil {
		return nil, pathError("open", name, err)
	}
	return &File{f, v.ctx}, nil
}

func (f *openFile) has(flags int) bool { return f.flag&flags == flags }
func (f *openFile) isWritable() bool   { return f.flag&syscall.O_ACCMODE != os.O_RDONLY }
func (f *openFile) isReadable() bool   { return f.flag&syscall.O_ACCMODE != os.O_WRONLY }

// openAt finds or creates the file below top, and opens it in the graph.
func (f *openFile) openAt(c call, top fop.GFID, perm fs.FileMode) error {
	exclusive := f.has(os.O_CREATE | os.O_EXCL)
	p, err := c.walk(top, f.name, lastLink(!exclusive && !f.has(syscall.O_NOFOLLOW)))
	if err != nil {
		return err
	}
	switch f.gfid = p.inode.GFID; {
	case !p.inode.Known() && !f.has(os.O_CREATE):
		return syscall.ENOENT
	case !p.inode.Known() && p.dirOnly:
		return syscall.EISDIR
	case !p.inode.Known():
		return c.dirs.with(c.ctx, p.dir(), p.dir(), func() error { return f.create(c, p, perm) })
	case exclusive:
		return syscall.EEXIST
	case p.inode.IsDir():
		return f.openDir(c)
	case f.has(syscall.O_DIRECTORY):
		return syscall.ENOTDIR
	case p.inode.Type == fop.TypeLink:
		return syscall.ELOOP
	case p.inode.Type != fop.TypeReg:
		return syscall.ENXIO
	}
	return f.openRegular(c)
}

func (f *openFile) create(c call, p *place, perm fs.FileMode) error {
	f.gfid = c.newGFID()
	r, err := c.view.Create(c.ctx, &fop.CreateReq{Req: c.req(), Parent: p.dir(), Name: p.name, GFID: f.gfid,
		Mode: uint32(perm.Perm()), Umask: c.umask, Flags: uint32(f.flag & (graphFlags | os.O_EXCL)), Beside: f.beside})
	if c.changed(r, err) == nil {
		f.file = r.File
	} else if fop.Errno(err) == syscall.EEXIST && !f.has(os.O_EXCL) {
		return syscall.ESTALE // another program was quicker, so start over and open its file
	}
	return err
}

func (f *openFile) openDir(c call) error {
	if f.isWritable() || f.has(os.O_CREATE) {
		return syscall.EISDIR
	}
	r, err := c.view.Opendir(c.ctx, &fop.OpendirReq{Req: c.req(), GFID: f.gfid})
	if err == nil {
		f.dir = r.Dir
	}
	return err
}

func (f *openFile) openRegular(c call) error {
	q := &fop.OpenReq{Req: c.req(), GFID: f.gfid, Flags: uint32(f.flag & graphFlags)}
	if f.isReadable() { // Open alone would admit a user who may only execute the file
		if err := c.view.Access(c.ctx, &q.Req, f.gfid, fop.ToRead); err != nil {
			return err
		}
	}
	r, err := c.view.Open(c.ctx, q)
	switch {
	case err != nil:
		return err
	case r.Iatt.Known() && r.Iatt.Nlink == 0: // it has been removed or replaced since the lookup
		err = syscall.ESTALE
	case f.has(os.O_TRUNC):
		err = c.changed(c.view.Truncate(c.ctx, &fop.TruncateReq{Req: c.req(), GFID: f.gfid}))
	}
	if err != nil {
		r.File.Close()
		return err
	}
	f.file = r.File
	return nil
}

// ReadFile returns the contents of a file.
func (v *Volume) ReadFile(name string) ([]byte, error) {
	f, err := v.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var data bytes.Buffer
	_, err = f.WriteTo(&data)
	return data.Bytes(), err
}

// WriteFile creates or truncates a file, writes data and closes it. Like os.WriteFile, it is not atomic, and does not
// sync.
func (v *Volume) WriteFile(name string, data []byte, perm fs.FileMode) error {
	f, err := v.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return cmp.Or(err, f.Close())
}
