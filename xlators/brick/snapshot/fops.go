package snapshot

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// create performs an operation that gives inode g, which may be new, a new name.
func create[Q, R any](ctx context.Context, s *Store, by *fop.Caller, at fop.Link, g fop.GFID,
	do func(context.Context, Q) (*R, error), q Q) (r *R, err error) {
	defer func() { s.tracker().noteNames(err, []fop.Link{at}, g) }()
	if !s.active() {
		return do(ctx, q)
	}
	defer s.lockNames(at)()
	name, err := s.saveName(ctx, by, at)
	if err != nil {
		return nil, err
	}
	defer s.lockInode(g)()
	v, err := s.saveInode(ctx, by, g, true)
	if err != nil {
		return nil, err
	}
	r, err = do(ctx, q)
	if err != nil { // a client that keeps trying on a full disk must not fill the reserve with records
		if now, err := s.liveName(ctx, at); err == nil && !now.Known() {
			s.forgetName(&name)
		}
		if now, err := s.liveInode(ctx, g); err == nil && !now.Known() {
			s.forgetInode(&now.Iatt, v)
		}
	}
	return r, err
}

func (s *Store) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	r, err := create(ctx, s, q.Caller, fop.Link{Parent: q.Parent, Name: q.Name}, q.GFID, s.disk.Create, q)
	if err == nil {
		s.tracker().noteData(q.GFID, fop.From(0)) // an earlier file may have had its GFID
		r.File = &file{xlator.PassFile{Child: r.File}, s, q.GFID, q.Flags}
	}
	return r, err
}

func (s *Store) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return create(ctx, s, q.Caller, fop.Link{Parent: q.Parent, Name: q.Name}, q.GFID, s.disk.Mkdir, q)
}

func (s *Store) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	r, err := create(ctx, s, q.Caller, fop.Link{Parent: q.Parent, Name: q.Name}, q.GFID, s.disk.Mknod, q)
	if err == nil && r.Iatt.Nlink == 1 { // otherwise it has only linked a file
		s.tracker().noteData(q.GFID, fop.From(0))
	}
	return r, err
}

func (s *Store) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return create(ctx, s, q.Caller, fop.Link{Parent: q.Parent, Name: q.Name}, q.GFID, s.disk.Symlink, q)
}

func (s *Store) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return create(ctx, s, q.Caller, fop.Link{Parent: q.Parent, Name: q.Name}, q.GFID, s.disk.Link, q)
}

// remove performs an unlink or rmdir.
func remove[Q any](ctx context.Context, s *Store, by *fop.Caller, at fop.Link,
	do func(context.Context, Q) (*fop.RemoveReply, error), q Q) (r *fop.RemoveReply, err error) {
	defer func() {
		if t := s.tracker(); t != nil {
			t.noteNames(err, []fop.Link{at}, cmp.Or(r, &fop.RemoveReply{}).Iatt.GFID)
		}
	}()
	if !s.active() {
		return do(ctx, q)
	}
	defer s.lockNames(at)()
	name, err := s.saveName(ctx, by, at)
	if err != nil {
		return nil, err
	}
	err = s.removing(ctx, by, &name.now, func() (uint32, error) {
		if r, err = do(ctx, q); err != nil {
			return 0, err
		}
		return r.Iatt.Nlink, nil
	})
	if err == nil || !name.now.Known() {
		s.forgetName(&name)
	}
	return r, err
}

func (s *Store) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return remove(ctx, s, q.Caller, fop.Link{Parent: q.Parent, Name: q.Name}, s.disk.Unlink, q)
}

func (s *Store) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	return remove(ctx, s, q.Caller, fop.Link{Parent: q.Parent, Name: q.Name}, s.disk.Rmdir, q)
}

func (s *Store) Rename(ctx context.Context, q *fop.RenameReq) (r *fop.RenameReply, err error) {
	defer func() { s.noteRename(ctx, q, r, err) }()
	if !s.active() {
		return s.disk.Rename(ctx, q)
	}
	links := []fop.Link{{Parent: q.OldParent, Name: q.OldName}, {Parent: q.NewParent, Name: q.NewName}}
	defer s.lockNames(links...)()
	var names [2]savedName
	for i, at := range links {
		if names[i], err = s.saveName(ctx, q.Caller, at); err == nil && names[i].now.Known() {
			err = s.beforeAttributes(ctx, q.Caller, names[i].now.GFID)
		}
		if err != nil {
			return nil, err
		}
	}
	from, to := &names[0], &names[1]
	switch {
	case q.Flags == fop.RenameExchange || from.now.GFID == to.now.GFID: // both names remain
		return s.disk.Rename(ctx, q)
	case !to.now.Known():
		r, err = s.disk.Rename(ctx, q)
	default:
		err = s.removing(ctx, q.Caller, &to.now, func() (uint32, error) {
			if r, err = s.disk.Rename(ctx, q); err != nil {
				return 0, err
			}
			return r.Replaced.Nlink, nil
		})
	}
	if err == nil {
		s.forgetName(from)
	}
	return r, err
}

func (s *Store) noteRename(ctx context.Context, q *fop.RenameReq, r *fop.RenameReply, err error) {
	t := s.tracker()
	if t == nil {
		return
	}
	links := []fop.Link{{Parent: q.OldParent, Name: q.OldName}, {Parent: q.NewParent, Name: q.NewName}}
	r = cmp.Or(r, &fop.RenameReply{})
	other := r.Replaced
	if q.Flags == fop.RenameExchange { // if it has moved on since, that operation notes it
		other, _ = s.liveName(ctx, links[0])
	}
	t.noteNames(err, links, r.Iatt.GFID, other.GFID)
}

// changed notes a change of attributes when it has ended. Only then is it known whether there is a tracker.
func (s *Store) changed(g fop.GFID) { s.tracker().noteInode(g) }

// changedData is changed for a range of data.
func (s *Store) changedData(g fop.GFID, span fop.Span) { s.tracker().noteData(g, span) }

// unless performs a change, unless saving the old state has failed with err.
func unless[Q, R any](ctx context.Context, err error, do func(context.Context, Q) (*R, error), q Q) (*R, error) {
	if err != nil {
		return nil, err
	}
	return do(ctx, q)
}

func (s *Store) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	defer s.changed(q.GFID)
	return unless(ctx, s.beforeAttributes(ctx, q.Caller, q.GFID), s.disk.Setattr, q)
}

func (s *Store) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	defer s.changed(q.GFID)
	return unless(ctx, s.beforeAttributes(ctx, q.Caller, q.GFID), s.disk.Setxattr, q)
}

func (s *Store) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	defer s.changed(q.GFID)
	return unless(ctx, s.beforeAttributes(ctx, q.Caller, q.GFID), s.disk.Removexattr, q)
}

func (s *Store) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	defer s.changedData(q.GFID, fop.From(int64(q.Size)))
	return unless(ctx, s.beforeChange(ctx, q.Caller, q.GFID, fop.DataStream, int64(q.Size), 0), s.disk.Truncate, q)
}

// beforeCounters is beforeAttributes for an xattrop. Replication's marks go ahead even on a full disk, because the
// live volume depends on them and no reader of a snapshot does.
func (s *Store) beforeCounters(ctx context.Context, by *fop.Caller, g fop.GFID, deltas []fop.Xattr) error {
	if len(deltas) == 0 {
		return nil
	}
	err := s.beforeAttributes(ctx, by, g)
	if err != nil && !slices.ContainsFunc(deltas, func(x fop.Xattr) bool { return !isMark(x) }) {
		s.tracker().noteUnsaved(g, fop.Span{})
		return nil
	}
	return err
}

func (s *Store) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	if q.Op == fop.XattropAdd32 && hasDispute(q.Deltas) {
		if err := s.markSuspect(q.GFID); err != nil { // the live file needs its mark all the same
			s.log.Error("cannot mark a disputed file in the snapshots, where it may read wrong", "gfid", q.GFID,
				"error", err)
		}
	}
	defer s.changed(q.GFID)
	return unless(ctx, s.beforeCounters(ctx, q.Caller, q.GFID, q.Deltas), s.disk.Xattrop, q)
}

func (s *Store) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	for i := range q.Items {
		if err := s.beforeCounters(ctx, q.Caller, q.Items[i].GFID, q.Items[i].Undo); err != nil {
			return nil, err
		}
	}
	r, err := s.disk.Release(ctx, q)
	for i := range q.Items {
		if len(q.Items[i].Undo) > 0 {
			s.changed(q.Items[i].GFID)
		}
	}
	return r, err
}

func (s *Store) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if q.Flags&syscall.O_TRUNC != 0 {
		defer s.changedData(q.GFID, fop.From(0))
		if err := s.beforeChange(ctx, q.Caller, q.GFID, fop.DataStream, 0, 0); err != nil {
			return nil, err
		}
	}
	lock := s.inodeLock(q.GFID) // removing relies on the number of opens
	lock.RLock()
	defer lock.RUnlock()
	r, err := s.disk.Open(ctx, q)
	if err == nil {
		r.File = &file{xlator.PassFile{Child: r.File}, s, q.GFID, q.Flags}
	}
	return r, err
}

// A file is open on the live brick.
type file struct {
	xlator.PassFile
	s     *Store
	gfid  fop.GFID
	flags uint32
}

func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	off := q.Off
	if (f.flags|q.Flags)&syscall.O_APPEND != 0 && q.Flags&fop.WriteInPlace == 0 {
		off = attributesOnly
	}
	err := f.s.beforeChange(ctx, q.Caller, f.gfid, fop.DataStream, off, int64(len(q.Data)))
	r, err := unless(ctx, err, f.Child.Writev, q)
	switch {
	case off != attributesOnly:
		f.s.changedData(f.gfid, spanOf(off, int64(len(q.Data))))
	case err == nil:
		f.s.changedData(f.gfid, fop.From(int64(r.Pre.Size)))
	case fop.MayHaveChanged(err):
		f.s.changedData(f.gfid, fop.From(0))
	}
	return r, err
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	off := q.Off
	if q.Mode&^unix.FALLOC_FL_KEEP_SIZE == 0 {
		off = attributesOnly
	}
	defer f.s.changedData(f.gfid, spanOf(q.Off, q.Len))
	return unless(ctx, f.s.beforeChange(ctx, q.Caller, f.gfid, fop.DataStream, off, 0), f.Child.Fallocate, q)
}

func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	to, ok := dst.(*file)
	if !ok {
		return nil, syscall.EXDEV
	}
	if err := to.s.beforeChange(ctx, q.Caller, to.gfid, fop.DataStream, q.DstOff, 0); err != nil {
		return nil, err
	}
	defer to.s.changedData(to.gfid, spanOf(q.DstOff, q.Len))
	return f.Child.CopyFileRange(ctx, q, to.Child)
}

// control adds this translator's part of xlator.Brick to its child's.
type control struct {
	xlator.Brick
	s *Store
}

// Brick implements xlator.Xlator.
func (s *Store) Brick() xlator.Brick { return control{s.disk.Brick(), s} }

// Grant refuses write-back while a buffered change could fail for lack of space. Without reflinks, overwriting one byte
// takes a copy of the whole file, so that is the case once the disk could not hold all of its contents a second time.
func (c control) Grant(ctx context.Context, q *fop.GrantReq) (*fop.Space, error) {
	if c.s.Copies() {
		if fs := new(unix.Statfs_t); unix.Statfs(c.s.dir, fs) != nil || fs.Bavail < fs.Blocks-fs.Bfree {
			q = &fop.GrantReq{Req: q.Req, Committed: q.Committed}
		}
	}
	return c.Brick.Grant(ctx, q)
}

// Rot saves a file before a healer condemns a block of it. That block may be right for a snapshot, and is going to be
// replaced with the present data without passing through here.
//
// A healer asks for evidence when the copy has been outvoted. With checksums, snapshots find the bad blocks themselves.
func (c control) Rot(ctx context.Context, q *fop.RotReq) (*fop.RotReply, error) {
	var err error
	if q.Step == fop.RotRepair {
		defer func() { c.s.tracker().noteUnsaved(q.GFID, q.Span) }()
	} else if q.Step == fop.RotCondemn {
		defer c.s.changedData(q.GFID, q.Span)
		err = c.s.beforeChange(ctx, q.Caller, q.GFID, fop.DataStream, q.Span.Off, 0)
	} else if q.Step == fop.RotKeep && !c.s.disk.KeepsChecksums() {
		err = c.s.markSuspect(q.GFID)
	}
	return unless(ctx, err, c.Brick.Rot, q)
}
