package fuse

import (
	"syscall"
	"time"

	gofuse "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Lookup resolves a name. "." and ".." are asked for by file handles.
func (b *Bridge) Lookup(_ <-chan struct{}, h *gofuse.InHeader, name string, out *gofuse.EntryOut) gofuse.Status {
	if name == "." || name == ".." {
		return b.lookupHandle(h, name, out)
	}
	dir, st := b.node(h)
	if !st.Ok() {
		return st
	}
	at, shut := entry{dir, name}, b.mayHaveACL(dir)
	if shut {
		if st := b.refused(h, dir, fop.ToExecute); !st.Ok() {
			return st
		}
	}
	q, asked := &fop.LookupReq{Req: b.req(h), Parent: dir.gfid, Name: name}, time.Now()
	delegation := b.names.delegation(dir.gfid)
	r, err := b.lookupAndPin(h, q)
	if fop.IsGone(err) {
		return b.missing(h, at, err, shut, out)
	} else if err != nil {
		return status(err)
	}
	if n := b.nodes.find(r.Iatt.GFID); n != nil {
		if st := b.checkRename(h, at, n, &r.Iatt); !st.Ok() {
			return st
		}
	}
	b.nodes.noticeRollback(&r.Iatt, asked)
	if b.entryOut(&r.Iatt, 0, out); shut {
		out.SetEntryTimeout(0) // the next walk may be another user's
	}
	b.noteEntry(out, at, delegation)
	return gofuse.OK
}

// missing answers a lookup that has found no such name, or no such directory.
func (b *Bridge) missing(h *gofuse.InHeader, at entry, err error, shut bool, out *gofuse.EntryOut) gofuse.Status {
	if fop.Errno(err) != syscall.ENOENT {
		if !b.names.refused(at, nil) {
			b.sentBack(h)
		}
		return status(err)
	}
	if b.noteMissing(h, at); b.opts.NegativeTimeout == 0 || shut {
		return gofuse.ENOENT
	}
	out.SetEntryTimeout(b.opts.NegativeTimeout) // node id 0: does not exist
	return gofuse.OK
}

// lookupHandle answers what the kernel asks when a program opens a file handle. First it asks for the inode of a node
// id. Then it asks for the directory above, again and again, up to one that it knows.
func (b *Bridge) lookupHandle(h *gofuse.InHeader, name string, out *gofuse.EntryOut) gofuse.Status {
	var r *fop.LookupReply
	var err error
	if n := b.nodes.get(h.NodeId); n != nil {
		r, err = b.top.Lookup(background, &fop.LookupReq{Req: b.req(h), GFID: n.gfid})
	} else {
		r, err = b.find(h, h.NodeId)
	}
	if err == nil && name == ".." {
		r, err = b.parent(h, r.Iatt.GFID)
	}
	if err != nil {
		return status(err)
	}
	b.entryOut(&r.Iatt, 0, out)
	return gofuse.OK
}

// parent looks the directory up that has a name of g.
func (b *Bridge) parent(h *gofuse.InHeader, g fop.GFID) (*fop.LookupReply, error) {
	q := b.req(h)
	for _, l := range xlator.LinksOn(background, b.top, q.Caller, g) {
		r, err := b.top.Lookup(background, &fop.LookupReq{Req: q, GFID: l.Parent})
		if err == nil || !fop.IsGone(err) {
			return r, err
		}
	}
	return nil, syscall.ESTALE
}

// changing returns a directory in which a process wants to change a name.
func (b *Bridge) changing(h *gofuse.InHeader, id uint64) (*node, gofuse.Status) {
	dir, st := b.nodeOf(h, id)
	if st.Ok() {
		st = b.refused(h, dir, fop.ToWrite|fop.ToExecute)
	}
	return dir, st
}

// creating is changing for a request that makes a name, for a new inode or for old.
func (b *Bridge) creating(h *gofuse.InHeader, name string, old ...*node) (*node, gofuse.Status) {
	dir, st := b.changing(h, h.NodeId)
	if st.Ok() {
		st = b.checkEntry(h, entry{dir, name}, old...)
	}
	return dir, st
}

// entry is a name in a directory.
type entry struct {
	dir  *node
	name string
}

// namesChanged is the result of a namespace operation.
type namesChanged struct {
	dirs [2]*fop.Iatt // what the directories are now, in the order of the names; nil: not known
	// What the kernel was told of other inodes' links may not hold any more: of all files, of all directories.
	fileLinks, dirLinks bool
}

// changeNames performs a fop, do, that gives or takes names in one directory or two. A lookup at the same time may get
// an answer from before the change, and the kernel would keep it. So such answers are made to count no more, before the
// change and after it.
func (b *Bridge) changeNames(names []entry, do func() namesChanged) {
	var changes [2]change
	twoDirs := len(names) == 2 && names[1].dir != names[0].dir
	changes[0] = b.begin(names[0].dir)
	if twoDirs {
		changes[1] = b.begin(names[1].dir)
	}
	done := do()
	if done.fileLinks {
		b.renamed.files.Add(1)
	}
	if done.dirLinks && twoDirs {
		b.renamed.moves.Add(1)
	}
	if done.dirLinks {
		b.renamed.dirs.Add(1)
		changes[0].dirs++ // this one: what it answers of the directories holds
		changes[1].dirs++
	}
	b.end(names[0].dir, changes[0], done.dirs[0])
	if twoDirs {
		b.end(names[1].dir, changes[1], done.dirs[1])
	}
}

// makeName performs a fop, do, that gives an inode a name, and answers the kernel.
func (b *Bridge) makeName(at entry, out *gofuse.EntryOut, do func() (*fop.EntryReply, error)) gofuse.Status {
	var r *fop.EntryReply
	var err error
	delegation := b.names.delegation(at.dir.gfid)
	b.changeNames([]entry{at}, func() (c namesChanged) {
		if r, err = do(); err == nil {
			c.dirs[0] = &r.PostDir
		}
		return c
	})
	if err != nil {
		return status(err)
	}
	b.entryOut(&r.Iatt, 0, out)
	b.noteEntry(out, at, delegation)
	return gofuse.OK
}

// Mknod creates a file without opening it, a fifo, a socket or a device.
func (b *Bridge) Mknod(_ <-chan struct{}, in *gofuse.MknodIn, name string, out *gofuse.EntryOut) gofuse.Status {
	dir, st := b.creating(&in.InHeader, name)
	if !st.Ok() {
		return st
	}
	typ := fop.TypeOfMode(in.Mode)
	if typ == fop.TypeUnknown {
		typ = fop.TypeReg
	}
	g := b.newGFID(&in.InHeader)
	return b.makeName(entry{dir, name}, out, func() (*fop.EntryReply, error) {
		return b.client.Mknod(background, attemptOf(&in.InHeader), &fop.MknodReq{Req: b.req(&in.InHeader),
			Parent: dir.gfid, Name: name, GFID: g, Type: typ, Mode: in.Mode & 07777, Umask: in.Umask,
			Rdev: decodeDev(in.Rdev)})
	})
}

// Mkdir creates a directory.
func (b *Bridge) Mkdir(_ <-chan struct{}, in *gofuse.MkdirIn, name string, out *gofuse.EntryOut) gofuse.Status {
	dir, st := b.creating(&in.InHeader, name)
	if !st.Ok() {
		return st
	}
	g := b.newGFID(&in.InHeader)
	return b.makeName(entry{dir, name}, out, func() (*fop.EntryReply, error) {
		q := &fop.MkdirReq{Req: b.req(&in.InHeader), Parent: dir.gfid, Name: name, GFID: g, Mode: in.Mode & 07777,
			Umask: in.Umask}
		return b.client.Mkdir(background, attemptOf(&in.InHeader), q)
	})
}

// Symlink makes a symbolic link.
func (b *Bridge) Symlink(_ <-chan struct{}, h *gofuse.InHeader, target, name string,
	out *gofuse.EntryOut) gofuse.Status {
	dir, st := b.creating(h, name)
	if !st.Ok() {
		return st
	}
	g := b.newGFID(h)
	return b.makeName(entry{dir, name}, out, func() (*fop.EntryReply, error) {
		return b.client.Symlink(background, attemptOf(h),
			&fop.SymlinkReq{Req: b.req(h), Parent: dir.gfid, Name: name, GFID: g, Target: target})
	})
}

// Link gives an inode another name.
func (b *Bridge) Link(_ <-chan struct{}, in *gofuse.LinkIn, name string, out *gofuse.EntryOut) gofuse.Status {
	old, st := b.nodeOf(&in.InHeader, in.Oldnodeid)
	if !st.Ok() {
		return st
	}
	dir, st := b.creating(&in.InHeader, name, old)
	if !st.Ok() {
		return st
	}
	defer b.renamed.files.Add(1)
	old.stale()
	defer old.stale()
	return b.makeName(entry{dir, name}, out, func() (*fop.EntryReply, error) {
		return b.client.Link(background, attemptOf(&in.InHeader),
			&fop.LinkReq{Req: b.req(&in.InHeader), GFID: old.gfid, Parent: dir.gfid, Name: name})
	})
}

// Unlink removes a name.
func (b *Bridge) Unlink(_ <-chan struct{}, h *gofuse.InHeader, name string) gofuse.Status {
	dir, st := b.changing(h, h.NodeId)
	if !st.Ok() {
		return st
	}
	return b.removeName(h, entry{dir, name}, namesChanged{fileLinks: true}, func() (*fop.RemoveReply, error) {
		q := &fop.UnlinkReq{Req: b.remover(h), Parent: dir.gfid, Name: name}
		return b.client.Unlink(background, attemptOf(h), q)
	})
}

// Rmdir removes an empty directory.
func (b *Bridge) Rmdir(_ <-chan struct{}, h *gofuse.InHeader, name string) gofuse.Status {
	dir, st := b.changing(h, h.NodeId)
	if !st.Ok() {
		return st
	}
	return b.removeName(h, entry{dir, name}, namesChanged{dirLinks: true}, func() (*fop.RemoveReply, error) {
		q := &fop.RmdirReq{Req: b.remover(h), Parent: dir.gfid, Name: name}
		done := b.keepIfOpen(h, entry{dir, name})
		r, err := b.client.Rmdir(background, attemptOf(h), q)
		done(err)
		return r, err
	})
}

// removeName performs a fop, do, that takes a name away and changes links as c says.
func (b *Bridge) removeName(h *gofuse.InHeader, at entry, c namesChanged,
	do func() (*fop.RemoveReply, error)) gofuse.Status {
	if st := b.checkRemoval(h, at, at); !st.Ok() {
		return st
	}
	var err error
	ch := b.names.beginChange(nameChange{from: at})
	b.changeNames([]entry{at}, func() namesChanged {
		var r *fop.RemoveReply
		if r, err = do(); err == nil {
			c.dirs[0] = &r.PostDir
		}
		return c
	})
	b.names.endChange(ch, err)
	return status(err)
}

// Rename is renameat2(2).
func (b *Bridge) Rename(_ <-chan struct{}, in *gofuse.RenameIn, oldName, newName string) gofuse.Status {
	st := b.rename(in, oldName, newName)
	if recovery.IsTransient(syscall.Errno(st)) && !resent(&in.InHeader) && in.Flags&fop.RenameExchange == 0 {
		b.client.NoteSource(attemptOf(&in.InHeader), func() fop.GFID { return b.nodes.named(in.NodeId, oldName) })
	}
	return st
}

func (b *Bridge) rename(in *gofuse.RenameIn, oldName, newName string) gofuse.Status {
	from, st := b.changing(&in.InHeader, in.NodeId)
	if !st.Ok() {
		return st
	}
	to, st := b.changing(&in.InHeader, in.Newdir)
	if !st.Ok() {
		return st
	}
	if !b.supportsRename(in.Flags) {
		return gofuse.EINVAL
	}
	source, target := entry{from, oldName}, entry{to, newName}
	if st := b.checkRemoval(&in.InHeader, source, target); !st.Ok() {
		return st
	}
	var err error
	ch := b.names.beginChange(nameChange{from: source, to: target, exchange: in.Flags&fop.RenameExchange != 0})
	b.changeNames([]entry{source, target}, func() namesChanged {
		var r *fop.RenameReply
		q := &fop.RenameReq{Req: b.remover(&in.InHeader), OldParent: from.gfid, OldName: oldName,
			NewParent: to.gfid, NewName: newName, Flags: in.Flags}
		if in.Flags&fop.RenameExchange == 0 {
			done := b.keepIfOpen(&in.InHeader, target)
			defer func() { done(err) }()
		}
		r, err = b.client.Rename(background, attemptOf(&in.InHeader), q)
		if err != nil {
			return namesChanged{fileLinks: true, dirLinks: true}
		}
		return namesChanged{dirs: [2]*fop.Iatt{&r.PostOldDir, &r.PostNewDir}, fileLinks: true,
			dirLinks: r.Iatt.Type == fop.TypeUnknown || r.Iatt.IsDir() || in.Flags&fop.RenameExchange != 0}
	})
	b.names.endChange(ch, err)
	return status(err)
}

// supportsRename reports whether the mount can rename with these flags of renameat2(2).
//
// An overlay has to exchange directories, which several sets cannot do atomically. It does not test for that when it is
// mounted, but it does for whiteouts, so we refuse those there.
func (b *Bridge) supportsRename(flags uint32) bool {
	if flags&fop.RenameExchange == 0 && (b.opts.ManySets == nil || !b.opts.ManySets.Load()) {
		flags &^= unix.RENAME_WHITEOUT
	}
	return flags&^(fop.RenameNoReplace|fop.RenameExchange) == 0
}

// Create makes and opens a file. The kernel asks for it when it does not know the name.
// Another client may have made the file since, which is then opened instead.
func (b *Bridge) Create(_ <-chan struct{}, in *gofuse.CreateIn, name string, out *gofuse.CreateOut) gofuse.Status {
	dir, st := b.creating(&in.InHeader, name)
	if !st.Ok() {
		return st
	}
	q := &fop.CreateReq{Req: b.req(&in.InHeader), Parent: dir.gfid, Name: name, GFID: b.newGFID(&in.InHeader),
		Mode: in.Mode & 07777, Umask: in.Umask, Flags: b.openFlags(in.Flags) | in.Flags&syscall.O_EXCL}
	b.closeUnanswered(&in.InHeader)
	defer b.noteEntry(&out.EntryOut, entry{dir, name}, b.names.delegation(dir.gfid))
	var r *xlator.CreateReply
	var err error
	b.changeNames([]entry{{dir, name}}, func() (c namesChanged) {
		if r, err = b.client.Create(background, attemptOf(&in.InHeader), q); err == nil {
			c.dirs[0] = &r.PostDir
		}
		return c
	})
	if err == recovery.ErrAlreadyDone {
		// Another client may have written to it since, or renamed it.
		st = b.openExisting(&in.InHeader, q, &fop.LookupReq{Req: q.Req, GFID: q.GFID}, in.Flags&^syscall.O_TRUNC, out)
		if fop.IsGone(syscall.Errno(st)) {
			return status(recovery.ErrTakenAway)
		}
		return st
	}
	if fop.Errno(err) == syscall.EEXIST && in.Flags&syscall.O_EXCL == 0 {
		return b.openExisting(&in.InHeader, q, &fop.LookupReq{Req: q.Req, Parent: q.Parent, Name: name}, in.Flags, out)
	}
	if err != nil {
		return status(err)
	}
	n := b.entryOut(&r.Iatt, 0, &out.EntryOut)
	b.opened(&in.InHeader, newHandle(n, r.File, in.Flags|flagMade), nil, &out.OpenOut)
	return gofuse.OK
}

// openExisting is the other half of O_CREAT, for the file that find leads to.
func (b *Bridge) openExisting(h *gofuse.InHeader, q *fop.CreateReq, find *fop.LookupReq, flags uint32,
	out *gofuse.CreateOut) gofuse.Status {
	l, err := b.top.Lookup(background, find)
	if fop.Errno(err) == syscall.ENOENT {
		return gofuse.Status(syscall.ESTALE) // another client has removed it since: the kernel begins anew
	} else if err != nil {
		return status(err)
	}
	if l.Iatt.Type != fop.TypeReg {
		// Not for us to follow: ESTALE makes the kernel look the name up again.
		return gofuse.Status(syscall.ESTALE)
	}
	if l.Iatt.GFID != q.GFID && !b.surelyPermits(&l.Iatt, q.Caller, openWants(flags)) {
		// The kernel checks no rights on a file that it takes for new. After the next lookup it does.
		return gofuse.Status(syscall.ESTALE)
	}
	r, err := b.top.Open(background, &fop.OpenReq{Req: q.Req, GFID: l.Iatt.GFID, Flags: b.openFlags(flags)})
	if err != nil {
		return status(err)
	}
	iatt := l.Iatt
	if flags&syscall.O_TRUNC != 0 {
		// The kernel takes the file for new and does not truncate it itself.
		t, err := b.client.Truncate(background, &fop.TruncateReq{Req: q.Req, GFID: iatt.GFID})
		if err != nil {
			r.File.Close()
			return status(err)
		}
		iatt.Size = 0
		if t.Post.Known() {
			iatt = t.Post
		}
	}
	n := b.entryOut(&iatt, 0, &out.EntryOut)
	n.stale()
	b.opened(h, newHandle(n, r.File, flags), nil, &out.OpenOut)
	return gofuse.OK
}

// Tmpfile is O_TMPFILE, which no fop offers.
func (b *Bridge) Tmpfile(<-chan struct{}, *gofuse.CreateIn, *gofuse.CreateOut) gofuse.Status {
	return gofuse.ENOSYS // the kernel answers EOPNOTSUPP, and does not ask again
}
