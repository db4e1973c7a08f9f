package recovery

import (
	"context"
	"slices"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// syncedDirs makes each namespace operation durable before it is answered. The kernel leaves the mount options sync and
// dirsync to the filesystem.
type syncedDirs struct {
	xlator.Pass
	commits func() bool // of CommittingNames; nil for those options
}

// CommittingNames returns a graph for New in which namespace operations are durable when they are answered, as long as
// commits says so. Creations of open files are exempt, since the front end syncs those files when they are closed.
func CommittingNames(top xlator.Xlator, commits func() bool) xlator.Xlator {
	return &syncedDirs{Pass: xlator.Pass{Child: top}, commits: commits}
}

// after syncs the directories of a change, unless that has failed with err.
func (s *syncedDirs) after(ctx context.Context, q *fop.Req, err error, dirs ...fop.GFID) error {
	if s.commits != nil && !s.commits() {
		return err
	}
	own := fop.Req{Caller: &fop.Caller{Role: fop.Translator, Time: q.Caller.Time}} // the program may not read them
	for _, g := range slices.Compact(dirs) {
		if err == nil {
			err = syncDir(ctx, s.Child, own, g)
		}
	}
	return err
}

// syncRepeated follows each namespace operation, and gets its result. A repeated attempt may succeed because it finds
// the work of an earlier one, which has not got as far as its sync (TestDirSyncAfterLostReply).
func (o *operation) syncRepeated(err *error, dirs ...fop.GFID) {
	s, wanted := o.c.top.(*syncedDirs)
	if !wanted || !o.Repeated {
		return
	}
	for _, g := range slices.Compact(dirs) {
		if *err == nil { // one of them may have been removed since
			*err = unlessGone(s.after(o.ctx, &fop.Req{Caller: o.caller}, nil, g))
		}
	}
}

// syncDir opens the directory g, and syncs it.
func syncDir(ctx context.Context, x xlator.Xlator, q fop.Req, g fop.GFID) error {
	r, err := x.Opendir(ctx, &fop.OpendirReq{Req: q, GFID: g})
	if err != nil {
		return err
	}
	defer r.Dir.Close()
	_, err = r.Dir.Fsync(ctx, &fop.FsyncReq{Req: q})
	return err
}

func (s *syncedDirs) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	r, err := s.Child.Create(ctx, q)
	if err == nil && s.commits == nil {
		if err = s.after(ctx, &q.Req, nil, q.Parent); err != nil {
			r.File.Close()
		}
	}
	return r, err
}

func (s *syncedDirs) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	r, err := s.Child.Mkdir(ctx, q)
	return r, s.after(ctx, &q.Req, err, q.Parent)
}

func (s *syncedDirs) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	r, err := s.Child.Mknod(ctx, q)
	return r, s.after(ctx, &q.Req, err, q.Parent)
}

func (s *syncedDirs) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	r, err := s.Child.Symlink(ctx, q)
	return r, s.after(ctx, &q.Req, err, q.Parent)
}

func (s *syncedDirs) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	r, err := s.Child.Link(ctx, q)
	return r, s.after(ctx, &q.Req, err, q.Parent)
}

func (s *syncedDirs) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	r, err := s.Child.Unlink(ctx, q)
	return r, s.after(ctx, &q.Req, err, q.Parent)
}

func (s *syncedDirs) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	r, err := s.Child.Rmdir(ctx, q)
	return r, s.after(ctx, &q.Req, err, q.Parent)
}

func (s *syncedDirs) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	r, err := s.Child.Rename(ctx, q)
	return r, s.after(ctx, &q.Req, err, q.OldParent, q.NewParent)
}
