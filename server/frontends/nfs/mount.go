package nfs

import (
	"context"
	"log/slog"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/protocol/oncrpc"
	"github.com/gofs/gofs/xlators/fop"
)

// The procedures of MOUNT (RFC 1813, appendix I).
const (
	mount = iota + 1
	listMounts
	unmount
	unmountAll
	listExports
)

// mountTime is how long a MNT waits for a volume. Its client gives up soon afterwards.
const mountTime = 15 * time.Second

// answerMount answers a call other than NULL. Nothing records who has mounted what, since clients change servers, and
// often do not say when they leave.
func (c *conn) answerMount(ctx context.Context, call *oncrpc.Call) oncrpc.Record {
	switch call.Number {
	case mount:
		var asked struct {
			Path string `xdrmaxsize:"1024"`
		}
		if call.Decode(&asked) != nil {
			return call.Garbage()
		} else if call.Version != version { // its handle would be for version 2 of NFS
			return call.Reply(status(syscall.EINVAL))
		}
		h, err := c.mount(ctx, path.Join("/", asked.Path))
		if err != nil {
			c.visit.Log(c.log, slog.LevelWarn, "refused a mount", "path", asked.Path, "reason", err)
			return call.Reply(mountStatusOf(err))
		}
		c.visit.Log(c.log, slog.LevelInfo, "a client has mounted", "path", asked.Path)
		return call.Reply(status(0), h, []uint32{oncrpc.AuthSys})
	case listMounts:
		return call.Reply(false)
	case unmount, unmountAll:
		return call.Reply()
	case listExports:
		return call.Reply(c.exportList(), false)
	}
	return call.NoProcedure()
}

// mountStatusOf returns a mountstat3, which has fewer values than an nfsstat3.
func mountStatusOf(err error) status {
	switch fop.Errno(err) {
	case syscall.ENOENT, syscall.EACCES, syscall.ENOTDIR, syscall.EINVAL, syscall.ENAMETOOLONG:
		return statusOf(err)
	}
	return status(syscall.EIO)
}

// mount returns the handle of the directory at a clean absolute path. An export that does not exist gives the same
// error as one that refuses the client, so that strangers cannot try out names.
func (c *conn) mount(ctx context.Context, p string) ([]byte, error) {
	e, dir := c.exports.Load().at(p)
	if e == nil {
		return nil, &noExport{}
	}
	if rights, err := e.admit(c.nc.RemoteAddr()); err == nil && !rights.Covers(dir) {
		return nil, &noExport{allowed: rights.Dirs}
	}
	ctx, cancel := context.WithTimeout(ctx, mountTime)
	defer cancel()
	s, err := c.attach(ctx, e)
	if err != nil {
		return nil, err
	}
	defer c.release(s.volume)
	g, err := s.walk(ctx, dir)
	if err != nil {
		return nil, err
	}
	return s.volume.handleOf(g), nil
}

// noExport is the EACCES of a path that is not exported, or not to this client.
type noExport struct{ allowed []string }

func (e *noExport) Unwrap() error { return syscall.EACCES }
func (e *noExport) Error() string {
	if e.allowed != nil {
		return "the client may mount only " + strings.Join(e.allowed, ", ")
	}
	return "no volume of that name has nfs.disable off, and no such snapshot is activated"
}

// at returns the innermost export that has a path, and the path within it.
func (all exports) at(p string) (e *Export, dir string) {
	for _, other := range all {
		rest, within := strings.CutPrefix(p+"/", "/"+other.Name+"/")
		if within && (e == nil || len(other.Name) > len(e.Name)) {
			e, dir = other, path.Join("/", rest)
		}
	}
	return e, dir
}

// walk finds a directory. It follows no symlinks, and needs no permission to search, as with exports(5).
func (s session) walk(ctx context.Context, dir string) (fop.GFID, error) {
	g := fop.RootGFID
	for name := range strings.FieldsFuncSeq(dir, func(r rune) bool { return r == '/' }) {
		if err := fop.CheckName(name); err != nil {
			return g, err
		}
		r, err := s.view.Lookup(ctx, &fop.LookupReq{Req: asServer(), Parent: g, Name: name})
		if err != nil {
			return g, err
		} else if !r.Iatt.IsDir() {
			return g, syscall.ENOTDIR
		}
		g = r.Iatt.GFID
	}
	return g, nil
}

// exportList returns the paths that the client's machine may mount, each with that machine as its only group.
func (c *conn) exportList() (list []any) {
	var paths []string
	for _, e := range *c.exports.Load() {
		rights, err := e.rightsOf(c.nc.RemoteAddr())
		if err == nil && rights.Dirs == nil {
			paths = append(paths, "/"+e.Name)
		}
		for _, dir := range rights.Dirs {
			paths = append(paths, "/"+e.Name+dir)
		}
	}
	slices.Sort(paths)
	for _, p := range paths {
		list = append(list, true, p, true, c.machine, false)
	}
	return list
}
