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

	connections *Connections // set by New
}

// CommittingNames returns a graph for New in which namespace operations are durable when they are answered, as long as
// commits says so. Creations of open files are exempt, since the front end syncs those files when they are closed.
func CommittingNames(top xlator.Xlator, commits func() bool) xlator.Xlator {
	return &syncedDirs{Pass: xlator.Pass{Child: top}, commits: commits}
}

// unknownBefore stands for a count of disconnects that is long past.
const unknownBefore = 0

// after syncs the directories of a change, unless that has failed with err. before is Connections.disconnects from
// before the change. If a brick has gone since, its set may have the change, and must not be passed over.
func (s *syncedDirs) after(ctx context.Context, q *fop.Req, before uint64, err error, dirs ...fop.GFID) error {
	if s.commits != nil && !s.commits() {
		return err
	}
	own := fop.Req{Caller: &fop.Caller{Role: fop.Translator, Time: q.Caller.Time}} // the program may not read them
	for _, g := range slices.Compact(dirs) {
		if err == nil {
			err = syncDir(ctx, s.Child, own, g, false)
		}
		if err == nil && before != s.connections.disconnects() { // a set that was passed over may be back already
			err = syncDir(ctx, s.Child, own, g, s.connections.lostSince(before))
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
			*err = unlessGone(s.after(o.ctx, &fop.Req{Caller: o.caller}, unknownBefore, nil, g))
		}
	}
}

// syncDir opens the directory g, and syncs it. everySet is that of fop.FsyncReq.
func syncDir(ctx context.Context, x xlator.Xlator, q fop.Req, g fop.GFID, everySet bool) error {
	r, err := x.Opendir(ctx, &fop.OpendirReq{Req: q, GFID: g})
	if err != nil {
		return err
	}
	defer r.Dir.Close()
	_, err = r.Dir.Fsync(ctx, &fop.FsyncReq{Req: q, EverySet: everySet})
	return err
}

func (s *syncedDirs) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	before := s.connections.disconnects()
	r, err := s.Child.Create(ctx, q)
	if err == nil && s.commits == nil {
		if err = s.after(ctx, &q.Req, before, nil, q.Parent); err != nil {
			r.File.Close()
		}
	}
	return r, err
}

func (s *syncedDirs) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	before := s.connections.disconnects()
	r, err := s.Child.Mkdir(ctx, q)
	return r, s.after(ctx, &q.Req, before, err, q.Parent)
}

func (s *syncedDirs) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	before := s.connections.disconnects()
	r, err := s.Child.Mknod(ctx, q)
	return r, s.after(ctx, &q.Req, before, err, q.Parent)
}

func (s *syncedDirs) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	before := s.connections.disconnects()
	r, err := s.Child.Symlink(ctx, q)
	return r, s.after(ctx, &q.Req, before, err, q.Parent)
}

func (s *syncedDirs) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	before := s.connections.disconnects()
	r, err := s.Child.Link(ctx, q)
	return r, s.after(ctx, &q.Req, before, err, q.Parent)
}

func (s *syncedDirs) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	before := s.connections.disconnects()
	r, err := s.Child.Unlink(ctx, q)
	return r, s.after(ctx, &q.Req, before, err, q.Parent)
}

func (s *syncedDirs) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	before := s.connections.disconnects()
	r, err := s.Child.Rmdir(ctx, q)
	return r, s.after(ctx, &q.Req, before, err, q.Parent)
}

func (s *syncedDirs) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	before := s.connections.disconnects()
	r, err := s.Child.Rename(ctx, q)
	return r, s.after(ctx, &q.Req, before, err, q.OldParent, q.NewParent)
}
