package trash

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Users own their bins, so that they can take files out. They may not put any in, which would evade their quotas and
// have a restore create them elsewhere. Nor may they change a bin's mode. Write-behind buffers nothing in the trash.

// change passes on a change of the inode g, unless that is the trash's own (EPERM).
func change[Q, R any](ctx context.Context, t *translator, g fop.GFID, do func(context.Context, Q) (*R, error),
	q Q) (*R, error) {
	if g.IsTrash() {
		return nil, syscall.EPERM
	}
	defer t.mtimes.forget(g)
	return do(ctx, q)
}

// checkFinal refuses root the deletion of a file in the root's can (EPERM), or "rsync --delete" at the top of the
// volume would empty everybody's trash.
func (t *translator) checkFinal(ctx context.Context, q *fop.UnlinkReq) error {
	if !q.Parent.IsTrash() || q.Parent.IsCan() || q.Caller == nil || !q.ByProgram() || t.squashed(q.Caller.UID) != 0 {
		return nil
	}
	lineage, err := t.lineage(ctx, fop.Link{Parent: q.Parent})
	if err == nil && lineage[1].Parent == fop.TrashCan {
		return syscall.EPERM
	}
	return err
}

func (t *translator) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	t.deletions.end(q.Caller, q.Parent)
	return change(ctx, t, q.Parent, t.Child.Create, q)
}

func (t *translator) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	t.deletions.end(q.Caller, q.Parent)
	return change(ctx, t, q.Parent, t.Child.Mkdir, q)
}

func (t *translator) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	t.deletions.end(q.Caller, q.Parent)
	return change(ctx, t, q.Parent, t.Child.Mknod, q)
}

func (t *translator) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	t.deletions.end(q.Caller, q.Parent)
	return change(ctx, t, q.Parent, t.Child.Symlink, q)
}

func (t *translator) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	if q.GFID.IsTrash() {
		return nil, syscall.EPERM
	}
	t.deletions.end(q.Caller, q.Parent)
	return change(ctx, t, q.Parent, t.Child.Link, q)
}

func (t *translator) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if q.GFID.IsTrash() && q.Flags&(syscall.O_ACCMODE|syscall.O_TRUNC) != syscall.O_RDONLY {
		return nil, syscall.EPERM
	}
	return t.Child.Open(ctx, q)
}

func (t *translator) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return change(ctx, t, q.GFID, t.Child.Truncate, q)
}

// Setattr lets a directory's atime advance, which listing it does.
func (t *translator) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	if q.Valid == fop.SetAtime|fop.Accessed {
		return t.Child.Setattr(ctx, q)
	}
	return change(ctx, t, q.GFID, t.Child.Setattr, q)
}

func (t *translator) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return change(ctx, t, q.GFID, t.Child.Setxattr, q)
}

func (t *translator) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return change(ctx, t, q.GFID, t.Child.Removexattr, q)
}

// The rest of xlator.Volume is the child's.

func (t *translator) Watch(f func(xlator.Event)) {
	t.watchers.Add(f)
	t.Child.Watch(f)
}

func (t *translator) DelegationTerm() (term uint64, now bool) { return t.volume.DelegationTerm() }

func (t *translator) RecallsSince(sets fop.Sets) (term uint64, now bool) {
	return t.volume.RecallsSince(sets)
}

func (t *translator) Delegate(ctx context.Context, q *fop.DelegateReq) (*fop.Answer, error) {
	return t.volume.Delegate(ctx, q)
}

func (t *translator) KeepDelegation(dir fop.GFID) { t.volume.KeepDelegation(dir) }

func (t *translator) Quota(ctx context.Context, q *fop.QuotaReq) (*fop.QuotaReply, error) {
	return t.volume.Quota(ctx, q)
}

func (t *translator) CountSets() int { return t.volume.CountSets() }

func (t *translator) Place(dir fop.GFID, name string) (hashed, data fop.Sets, known bool) {
	return t.volume.Place(dir, name)
}

func (t *translator) Grant(ctx context.Context, q *fop.GrantReq) (*fop.Space, error) {
	return t.volume.Grant(ctx, q)
}

func (t *translator) MakeFiles(ctx context.Context, qs []*fop.MknodReq) []xlator.Result[*fop.EntryReply] {
	if len(qs) > 0 {
		defer t.mtimes.forget(qs[0].Parent)
	}
	for _, q := range qs {
		t.deletions.end(q.Caller, q.Parent)
	}
	return t.volume.MakeFiles(ctx, qs)
}
