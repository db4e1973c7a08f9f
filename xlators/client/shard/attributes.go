package shard

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func isHidden(g fop.GFID) bool { return g == fop.ShardDir || g == fop.ShardQueue }

// Lookup implements xlator.Xlator. Like GlusterFS, it answers EPERM for /.shard.
func (s *sharder) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	r, err := s.Child.Lookup(ctx, q)
	if err == nil && isHidden(r.Iatt.GFID) || fop.IsGone(err) && isReserved(q.Parent, q.Name) {
		return nil, syscall.EPERM
	} else if err != nil {
		return nil, err
	}
	if s.show(&r.Iatt); r.Iatt.Sharding != "" { // the content is that of the base file
		r.Content, r.HasContent = wholeOrNil(r.Content, &r.Iatt), r.HasContent && isWhole(r.Content, &r.Iatt)
	}
	return r, nil
}

// isWhole reports whether the content of a base file is all of the file with the attributes a.
func isWhole(content []byte, a *fop.Iatt) bool {
	rec, ok := parseRecord(a.Sharding)
	return ok && int64(len(content)) == rec.size
}

func wholeOrNil(content []byte, a *fop.Iatt) []byte {
	if !isWhole(content, a) {
		return nil
	}
	return content
}

func (s *sharder) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	r, err := s.Child.Stat(ctx, q)
	if err == nil {
		s.show(&r.Iatt)
	}
	return r, err
}

// Open implements xlator.Xlator. It returns the child's own file unless that is sharded.
func (s *sharder) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if q.Flags&syscall.O_TRUNC != 0 {
		if _, err := s.Truncate(ctx, &fop.TruncateReq{Req: q.Req, GFID: q.GFID}); err != nil {
			return nil, err
		}
		q = fop.With(q, q.Req)
		q.Flags &^= syscall.O_TRUNC
	}
	r, err := s.Child.Open(ctx, q)
	if err != nil || r.Iatt.Sharding == "" {
		return r, err
	}
	if _, err := s.recordOf(&r.Iatt); err != nil {
		r.File.Close()
		return nil, err
	}
	s.show(&r.Iatt)
	r.File, r.Content = s.newFile(r.File, q.GFID, q.Flags), wholeOrNil(r.Content, &r.Iatt)
	return r, nil
}

// changed is show for inodes that this client has just changed, other than through a commit.
func (s *sharder) changed(as ...*fop.Iatt) {
	for _, a := range as {
		if in := s.find(a.GFID); in != nil {
			in.endDeferring() // inode.base is out of date
		}
	}
	s.show(as...)
}

// changeInode performs a fop that changes the attributes of g. A deferred commit goes first, or it would later
// overwrite an mtime that the application sets now.
func changeInode[Q any](ctx context.Context, s *sharder, g fop.GFID, q Q,
	do func(context.Context, Q) (*fop.InodeReply, error)) (*fop.InodeReply, error) {
	if in := s.find(g); in != nil {
		in.endDeferring()
		in.flush()
		defer in.endDeferring()
	}
	r, err := do(ctx, q)
	if err == nil {
		s.changed(&r.Pre, &r.Post)
	}
	return r, err
}

func (s *sharder) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	return changeInode(ctx, s, q.GFID, q, s.Child.Setattr)
}

func (s *sharder) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	if len(q.Xattrs) == 1 && q.Xattrs[0].Name == fop.AcceptLossXattr {
		return &fop.InodeReply{}, s.acceptLoss(ctx, &q.Req, q.GFID)
	}
	return changeInode(ctx, s, q.GFID, q, s.Child.Setxattr)
}

func (s *sharder) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return changeInode(ctx, s, q.GFID, q, s.Child.Removexattr)
}

func (s *sharder) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	if isHidden(q.GFID) {
		return nil, syscall.EPERM
	}
	r, err := s.Child.Opendir(ctx, q)
	if err == nil {
		r.Dir = &dir{r.Dir, s}
	}
	return r, err
}

// A dir is an open directory.
type dir struct {
	xlator.Dir
	s *sharder
}

// Readdirp leaves out /.shard.
func (d *dir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	r, err := d.Dir.Readdirp(ctx, q)
	if err != nil {
		return nil, err
	}
	if len(r.Entries) == 1 && isHidden(r.Entries[0].Iatt.GFID) && !r.EOF { // an empty reply would end the listing
		rest := *q
		rest.Off = r.Entries[0].Off
		return d.Readdirp(ctx, &rest)
	}
	r.Entries = slices.DeleteFunc(r.Entries, func(e fop.Dirent) bool { return isHidden(e.Iatt.GFID) })
	for i := range r.Entries {
		d.s.show(&r.Entries[i].Iatt)
	}
	return r, nil
}

// Decide implements xlator.Xlator. With a Span it also settles the shards that this covers.
func (s *sharder) Decide(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	if q.Span.Off >= q.Span.End {
		return s.Child.Decide(ctx, q)
	}
	base, err := s.Child.Stat(ctx, &fop.StatReq{Req: q.Req, GFID: q.GFID})
	if err != nil {
		return nil, err
	}
	if rec, ok := parseRecord(base.Iatt.Sharding); ok {
		for n := max(q.Span.Off/rec.blockSize, 1); n <= (q.Span.End-1)/rec.blockSize; n++ {
			shard, err := s.lookupShard(ctx, &q.Req, q.GFID, n)
			if shard != nil {
				_, err = s.Child.Decide(ctx, &fop.DecideReq{Req: internal(&q.Req), GFID: shard.GFID, What: q.What})
			}
			if err != nil {
				return nil, err
			}
		}
	}
	return s.Child.Decide(ctx, q)
}
