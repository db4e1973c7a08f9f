package posix

import (
	"fmt"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

// virtual answers the virtual xattrs that GlusterFS's users ask for. ok is false for other names.
func (b *brick) virtual(in *inode, name string) (r *fop.GetxattrReply, ok bool, err error) {
	switch {
	case fop.IsPathinfo(name):
		host, err := os.Hostname()
		if err != nil {
			return nil, true, err
		}
		return fop.VirtualReply(name, fmt.Sprintf("<POSIX(%s):%s:%s>", b.dir, host, b.dir+b.somePath(in))), true, nil
	case name == fop.NodeXattr:
		if b.node == "" {
			return nil, true, syscall.ENODATA
		}
		return fop.VirtualReply(name, b.node), true, nil
	case fop.IsRealName(name):
		r, err := b.realName(in, name)
		return r, true, err
	case name == "glusterfs.gfid2path", name == "glusterfs.ancestry.path" && in.typ == fop.TypeDir:
		return fop.VirtualReply(name, b.somePath(in)), true, nil
	}
	return nil, false, nil
}

// somePath returns a path of in below the brick; that of its handle, if none is known.
func (b *brick) somePath(in *inode) string {
	if paths, err := b.paths(in); err == nil {
		return paths[0]
	}
	return "/" + fop.HiddenDir + "/" + string(appendRel(nil, in.gfid))
}

// realName finds the name in a directory that equals the one asked for but for the case. An exactly equal one is
// preferred.
func (b *brick) realName(in *inode, xattr string) (*fop.GetxattrReply, error) {
	if in.typ != fop.TypeDir {
		return nil, syscall.ENOTDIR
	}
	want := strings.TrimPrefix(xattr, fop.RealNamePrefix)
	if err := fop.CheckName(want); err != nil {
		return nil, err
	}
	fd, err := unix.Openat(in.fd, ".", dirFlags, 0)
	if err != nil {
		return nil, staleDir(in, err)
	}
	dir := os.NewFile(uintptr(fd), b.dir)
	defer dir.Close()
	found := ""
	for {
		names, err := dir.Readdirnames(1024)
		for _, n := range names {
			if strings.EqualFold(n, want) && !fop.IsBricksOwn(in.gfid, n, nil) &&
				(found == "" || n == want || n < found && found != want) {
				found = n
			}
		}
		if err != nil || len(names) == 0 || found == want {
			break
		}
	}
	if found == "" {
		return nil, syscall.ENODATA
	}
	return fop.VirtualReply(xattr, found), nil
}
