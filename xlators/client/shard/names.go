package shard

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func isReserved(parent fop.GFID, name string) bool {
	return parent == fop.RootGFID && name == fop.ShardDirName
}

// refused reports whether err means that the bricks do not let this client create sharded files. It then creates
// ordinary ones from now on.
func (s *sharder) refused(err error) bool {
	if fop.Errno(err) != syscall.EOPNOTSUPP {
		return false
	}
	if s.enabled.Swap(false) {
		s.log.Warn("this client is squashed or confined to subdirectories, so its new files are not sharded")
	}
	return true
}

func (s *sharder) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	if isReserved(q.Parent, q.Name) {
		return nil, syscall.EPERM
	} else if !s.enabled.Load() {
		return s.Child.Create(ctx, q)
	}
	rec, sharded := record{blockSize: s.blockSize, stamp: newStamp(), accepted: s.losses}, *q
	sharded.Xattrs = slices.Concat(q.Xattrs, rec.xattrs())
	r, err := s.Child.Create(ctx, &sharded)
	if s.refused(err) {
		return s.Child.Create(ctx, q)
	} else if err != nil {
		return nil, err
	}
	s.show(&r.Iatt)
	f := s.newFile(r.File, q.GFID, q.Flags)
	f.in.mu.Lock()
	defer f.in.mu.Unlock()
	if !f.in.locked {
		f.in.ownStamp, f.in.cleanTo = rec.stamp, maxSize
	}
	f.in.unsynced.size = true
	r.File = f
	return r, nil
}

// sharded returns the request that creates the file of q as a sharded one, or q itself if that does not apply.
func (s *sharder) sharded(q *fop.MknodReq) *fop.MknodReq {
	rec := record{blockSize: s.blockSize, accepted: s.losses}
	if q.Copy != nil {
		rec.size = int64(len(q.Copy.Content))
		rec.blocks = (rec.size + 4095) / 4096 * 8
	}
	if !s.enabled.Load() || q.Type != fop.TypeReg || rec.size > rec.blockSize {
		return q
	}
	with := *q
	with.Xattrs = slices.Concat(q.Xattrs, rec.xattrs())
	return &with
}

// createName performs a fop that creates a name.
func createName[Q any](ctx context.Context, s *sharder, parent fop.GFID, name string, q Q,
	do func(context.Context, Q) (*fop.EntryReply, error)) (*fop.EntryReply, error) {
	if isReserved(parent, name) {
		return nil, syscall.EPERM
	}
	r, err := do(ctx, q)
	if err == nil {
		s.changed(&r.Iatt)
	}
	return r, err
}

func (s *sharder) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	with := s.sharded(q)
	r, err := createName(ctx, s, q.Parent, q.Name, with, s.Child.Mknod)
	if with != q && s.refused(err) {
		return s.Child.Mknod(ctx, q)
	}
	return r, err
}

func (s *sharder) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return createName(ctx, s, q.Parent, q.Name, q, s.Child.Mkdir)
}

func (s *sharder) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return createName(ctx, s, q.Parent, q.Name, q, s.Child.Symlink)
}

func (s *sharder) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return createName(ctx, s, q.Parent, q.Name, q, s.Child.Link)
}

// MakeFiles implements xlator.FileMaker.
func (s *sharder) MakeFiles(ctx context.Context, qs []*fop.MknodReq) []xlator.Result[*fop.EntryReply] {
	with := make([]*fop.MknodReq, len(qs))
	for i, q := range qs {
		if with[i] = s.sharded(q); isReserved(q.Parent, q.Name) {
			return xlator.EachFile(qs, func(q *fop.MknodReq) (*fop.EntryReply, error) { return s.Mknod(ctx, q) })
		}
	}
	made := s.volume.MakeFiles(ctx, with)
	for i := range made {
		if r := &made[i]; r.Err == nil {
			s.show(&r.Reply.Iatt)
		} else if with[i] != qs[i] && s.refused(r.Err) {
			r.Reply, r.Err = s.Child.Mknod(ctx, qs[i])
		}
	}
	return made
}

// isSmall reports whether an inode is known, and too small to have a second shard.
func (s *sharder) isSmall(a *fop.Iatt) bool {
	return a.Known() && int64(a.Size) < min(minBlockSize, s.blockSize)
}

// beforeRemoval queues the file that is about to lose a name, if that is its last. known is the file as far as the
// client has it cached. It returns the file's attributes, unless the name is free or the file is small.
func (s *sharder) beforeRemoval(ctx context.Context, q *fop.Req, at fop.Link, known *fop.Iatt) (fop.Iatt, error) {
	if s.isSmall(known) {
		return fop.Iatt{}, nil
	}
	r, err := s.Child.Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: at.Parent, Name: at.Name})
	if fop.MayHaveChanged(err) {
		return fop.Iatt{}, err
	} else if err != nil { // the removal reports it
		return fop.Iatt{}, nil
	} else if r.Iatt.Nlink > 1 {
		return r.Iatt, nil
	}
	return r.Iatt, s.enqueueIfLarge(ctx, q, &r.Iatt)
}

// afterRemoval queues a file again once it has lost its last name. A server may have dequeued it in between because it
// still had one, or another client may have removed another of its links. after is unknown if the reply did not say.
func (s *sharder) afterRemoval(ctx context.Context, q *fop.Req, before fop.Iatt, after *fop.Iatt) {
	if after.Sharding != "" {
		before = *after
	}
	if after.Nlink == 0 {
		if err := s.enqueueIfLarge(ctx, q, &before); err != nil {
			s.log.Warn("the shards of a deleted file may stay in /.shard", "gfid", before.GFID, "error", err)
		}
	}
	s.changed(&before, after)
}

func (s *sharder) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	before, err := s.beforeRemoval(ctx, &q.Req, fop.Link{Parent: q.Parent, Name: q.Name}, &q.Was)
	if err != nil {
		return nil, err
	}
	r, err := s.Child.Unlink(ctx, q)
	if err == nil {
		s.afterRemoval(ctx, &q.Req, before, &r.Iatt)
	}
	return r, err
}

// RemoveFiles implements xlator.FileMaker.
func (s *sharder) RemoveFiles(ctx context.Context, qs []*fop.UnlinkReq) []xlator.Result[*fop.RemoveReply] {
	if slices.ContainsFunc(qs, func(q *fop.UnlinkReq) bool { return !s.isSmall(&q.Was) }) {
		return xlator.EachFile(qs, func(q *fop.UnlinkReq) (*fop.RemoveReply, error) { return s.Unlink(ctx, q) })
	}
	removed := s.volume.RemoveFiles(ctx, qs)
	for i, r := range removed {
		if r.Err == nil {
			s.afterRemoval(ctx, &qs[i].Req, fop.Iatt{}, &r.Reply.Iatt)
		}
	}
	return removed
}

func (s *sharder) Rename(ctx context.Context, q *fop.RenameReq) (_ *fop.RenameReply, err error) {
	if isReserved(q.NewParent, q.NewName) {
		return nil, syscall.EPERM
	}
	var before fop.Iatt
	if q.Flags == 0 && !q.NameFree {
		before, err = s.beforeRemoval(ctx, &q.Req, fop.Link{Parent: q.NewParent, Name: q.NewName}, &q.Over)
		if err != nil {
			return nil, err
		}
	}
	r, err := s.Child.Rename(ctx, q)
	if err == nil {
		s.changed(&r.Iatt)
		s.afterRemoval(ctx, &q.Req, before, &r.Replaced)
	}
	return r, err
}
