package index

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
)

// An inode that has lost its last name stays in the index until a healer finds that it is gone. It still counts as
// pending, since a program may have it open. But it no longer blames other bricks: they need no copy of it. Else a
// single such inode would keep clients from giving up a brick that hangs.

// noteUnlinked ends the blame by an inode if it has just lost its last name.
func (x *Index) noteUnlinked(a *fop.Iatt) {
	if a.Known() && a.Nlink == 0 {
		x.sets[Pending].clearBlame(a.GFID)
	}
}

// clearBlame notes that g blames no brick.
func (s *linkSet) clearBlame(g fop.GFID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.known[g]; ok {
		s.setBlame(g, 0)
	}
}

// Link implements xlator.Entries. A file that had no name blames again what its marks say.
func (x *Index) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	defer x.conflicts.creating(ctx, q.Parent, q.Name)()
	r, err := x.Child.Link(ctx, q)
	if err != nil || r.Iatt.Nlink != 1 {
		return r, err
	}
	if marks, err := x.Child.Getxattr(ctx, &fop.GetxattrReq{Req: q.Req, GFID: q.GFID, Internal: true}); err == nil {
		s := x.sets[Pending]
		s.mu.Lock()
		defer s.mu.Unlock()
		s.noteBlame(q.GFID, marks.Xattrs, false)
	}
	return r, nil
}

// Unlink implements xlator.Entries.
func (x *Index) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	r, err := x.Child.Unlink(ctx, q)
	x.conflicts.verify(ctx, fop.Link{Parent: q.Parent, Name: q.Name})
	if err == nil {
		x.noteUnlinked(&r.Iatt)
	}
	return r, err
}

// Rmdir implements xlator.Entries.
func (x *Index) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	r, err := x.Child.Rmdir(ctx, q)
	x.conflicts.verify(ctx, fop.Link{Parent: q.Parent, Name: q.Name})
	if err == nil {
		x.noteUnlinked(&r.Iatt)
	}
	return r, err
}

// Rename implements xlator.Entries.
func (x *Index) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	defer x.conflicts.creating(ctx, q.NewParent, q.NewName)()
	r, err := x.Child.Rename(ctx, q)
	x.conflicts.verify(ctx, fop.Link{Parent: q.OldParent, Name: q.OldName})
	if err == nil {
		x.noteUnlinked(&r.Replaced)
	}
	return r, err
}
