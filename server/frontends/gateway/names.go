package gateway

import (
	"cmp"
	"context"
	"strings"
	"syscall"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/xlator"
)

// checkName refuses what a kernel would never pass to a filesystem as a name.
func checkName(name string) error {
	switch {
	case len(name) > syscall.NAME_MAX:
		return syscall.ENAMETOOLONG
	case name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\x00"):
		return syscall.EINVAL
	}
	return nil
}

func (q *request) lookup(ctx context.Context) (err error) {
	ask := &fop.LookupReq{Req: q.header}
	switch {
	case q.Name == "" || q.Dir.IsZero():
		ask.GFID = q.GFID
	case q.Name == ".":
		ask.GFID = q.Dir
	case q.Name == "..":
		ask.GFID, err = q.parentOf(ctx, q.Dir)
	default:
		ask.Parent, ask.Name, err = q.Dir, q.Name, checkName(q.Name)
	}
	if err != nil {
		return err
	}
	r, err := q.view.Lookup(ctx, ask)
	if err != nil {
		q.noteFailedLookup(err)
		return err
	}
	q.out.Attr = r.Iatt
	q.out.Xattrs, err = permit.ACLsOf(ctx, q.view, &r.Iatt, q.wantedACLs()...)
	if err != nil {
		q.noteFailedLookup(err)
	}
	return err
}

// wantedACLs returns the ACLs that a client asks for along with attributes, as it does when mounted with -o acl.
func (q *request) wantedACLs() (names []string) {
	for _, name := range []string{fop.ACLAccess, fop.ACLDefault} {
		if _, wanted := fop.XattrOf(q.Extra, name); wanted {
			names = append(names, name)
		}
	}
	return names
}

// parentOf returns the directory above another, or the mounted one for itself.
func (s *session) parentOf(ctx context.Context, dir fop.GFID) (fop.GFID, error) {
	if dir == s.root {
		return dir, nil
	}
	links, err := xlator.AskLinks(ctx, s.graph, asGateway().Caller, dir)
	if len(links) == 0 {
		return fop.GFID{}, cmp.Or[error](err, syscall.ESTALE)
	}
	return links[0].Parent, nil
}

// changeName performs the operations that create, remove or rename a name. The client's proposal for a new GFID is
// ignored; it takes the one in the reply.
func (q *request) changeName(ctx context.Context) error {
	err := checkName(q.Name)
	if err != nil {
		return err
	}
	h, g, mode := q.header, q.newGFID(), q.Mode&0o7777
	var made *fop.EntryReply
	switch q.Procedure {
	case gluster.Create:
		return q.create(ctx)
	case gluster.Rename:
		return q.rename(ctx)
	case gluster.Unlink: // a client names only its thread, and the trash would take each for a deletion of its own
		h.Caller.PID = fop.AnyProcess
		_, err = q.view.Unlink(ctx, &fop.UnlinkReq{Req: h, Parent: q.Dir, Name: q.Name})
	case gluster.Rmdir:
		h.Caller.PID = fop.AnyProcess
		_, err = q.view.Rmdir(ctx, &fop.RmdirReq{Req: h, Parent: q.Dir, Name: q.Name})
	case gluster.Mkdir:
		made, err = q.view.Mkdir(ctx,
			&fop.MkdirReq{Req: h, Parent: q.Dir, Name: q.Name, GFID: g, Mode: mode, Umask: q.Umask})
	case gluster.Mknod:
		made, err = q.view.Mknod(ctx, &fop.MknodReq{Req: h, Parent: q.Dir, Name: q.Name, GFID: g, Mode: mode,
			Umask: q.Umask, Type: cmp.Or(fop.TypeOfMode(q.Mode), fop.TypeReg), Rdev: q.Rdev})
	case gluster.Symlink:
		if len(q.Target) >= syscall.PathMax {
			return syscall.ENAMETOOLONG
		}
		made, err = q.view.Symlink(ctx, &fop.SymlinkReq{Req: h, Parent: q.Dir, Name: q.Name, GFID: g, Target: q.Target})
	case gluster.Link:
		g = q.GFID
		made, err = q.view.Link(ctx, &fop.LinkReq{Req: h, GFID: g, Parent: q.Dir, Name: q.Name})
	}
	if err != nil || made == nil {
		return err
	}
	q.GFID = g
	return q.returnAttr(ctx, &made.Iatt)
}

func (q *request) rename(ctx context.Context) error {
	if err := checkName(q.NewName); err != nil {
		return err
	}
	r, err := q.view.Rename(ctx,
		&fop.RenameReq{Req: q.header, OldParent: q.Dir, OldName: q.Name, NewParent: q.NewDir, NewName: q.NewName})
	if err == nil {
		q.out.Attr = r.Iatt
	}
	return err
}

// create creates a file, or opens the one that another client has created since the caller looked.
func (q *request) create(ctx context.Context) error {
	if err := q.checkHandleLimit(); err != nil {
		return err
	}
	if q.Flags == 0 { // Ganesha sends that, and then writes
		q.Flags = syscall.O_RDWR | gluster.Exclusive
	}
	r, err := q.view.Create(ctx, &fop.CreateReq{Req: q.header, Parent: q.Dir, Name: q.Name, GFID: q.newGFID(),
		Mode: q.Mode & 0o7777, Umask: q.Umask, Flags: openFlags(q.Flags)})
	if err == nil {
		q.out.Attr, q.out.FD = r.Iatt, q.add(&handle{gfid: r.Iatt.GFID, file: r.File, flags: q.Flags})
	}
	if fop.Errno(err) != syscall.EEXIST || q.Flags&gluster.Exclusive != 0 {
		return err
	}
	if err = q.lookup(ctx); err == nil {
		q.GFID = q.out.Attr.GFID
		err = q.open(ctx)
	}
	if !fop.IsGone(err) {
		return err
	}
	return syscall.ESTALE // it has been removed again, and the client starts over
}

// maxListing bounds the bytes in one reply.
const maxListing = 128 << 10

func (q *request) readdir(ctx context.Context, h *handle) error {
	off := uint64(q.Off)
	dot := func(name string, g fop.GFID, next uint64) {
		q.out.Entries = append(q.out.Entries,
			fop.Dirent{Name: name, Off: next, Iatt: fop.Iatt{GFID: g, Type: fop.TypeDir}})
		off = next
	}
	if off == 0 {
		dot(".", h.gfid, fop.AfterDot)
	}
	if off == fop.AfterDot {
		parent, _ := q.parentOf(ctx, h.gfid) // a directory that has been removed has none
		dot("..", parent, fop.AfterDotDot)
	}
	if off == fop.AfterDotDot {
		off = 0
	}
	r, err := h.dir.Readdirp(ctx, &fop.ReaddirpReq{Req: q.header, Off: off, Size: int(min(q.Size, maxListing)),
		Plus: q.Procedure == gluster.Readdirp})
	if err != nil {
		return err
	}
	for _, e := range r.Entries {
		if e.Xattrs, err = permit.ACLsOf(ctx, q.view, &e.Iatt, q.wantedACLs()...); err != nil {
			e.Iatt.Nlink = 0
		}
		q.out.Entries = append(q.out.Entries, e)
	}
	q.out.EOF = r.EOF
	return nil
}
