package afr

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The bricks of a set may be on filesystems with different limits: ext4 stores 4 KiB of xattrs and files of 16 TiB,
// and XFS stores symlinks of 1,023 bytes. A brick that refuses a change for such a reason could never be healed, so a
// quorum must not outvote it. The change is undone on the other bricks, and the application gets the error.

// An undoer reverts a change on replica i, which answered with reply. unchanged is a good copy that refused it.
type undoer[R any] func(ctx context.Context, q fop.Req, i, unchanged int, reply R) error

// withinLimits is send, but fails on every replica if a good copy refuses an application's change with one of limits.
func withinLimits[R any](t *transaction, send sender[R], undo undoer[R], limits ...syscall.Errno) sender[R] {
	return func(ctx context.Context, to set, header func(i int) fop.Req) members.Answers[R] {
		answers := send(ctx, to, header)
		for unchanged, refusal := range answers.Each {
			if !t.good.Has(unchanged) || !slices.Contains(limits, fop.Errno(refusal.Err)) {
				continue
			}
			if q := header(unchanged); !q.ByProgram() || answers.OK() == 0 {
				break
			}
			for i := range answers.OK().Each {
				q := fop.Req{Caller: &fop.Caller{Role: fop.Translator, Time: fop.Unnoticed}}
				q.Session = header(i).Session
				err := refusal.Err
				if undo(ctx, q, i, unchanged, answers.Of(i)) != nil {
					err = syscall.EIO // this copy is in an unknown state
				}
				answers.Set(i, xlator.Result[R]{Err: err})
			}
			t.leaveToHealer() // the timestamps differ now
			break
		}
		return answers
	}
}

// undoSetxattr copies the old values from the unchanged replica, and restores the mode, which an ACL may have changed.
func (r *replicate) undoSetxattr(change *fop.SetxattrReq) undoer[*fop.InodeReply] {
	return func(ctx context.Context, q fop.Req, i, unchanged int, reply *fop.InodeReply) (err error) {
		child, g := r.group.Children[i], change.GFID
		for _, x := range change.Xattrs {
			old, err := r.group.Children[unchanged].Getxattr(ctx, &fop.GetxattrReq{Req: fop.Req{Caller: q.Caller},
				GFID: g, Name: x.Name})
			switch fop.Errno(err) {
			case 0:
				_, err = child.Setxattr(ctx, &fop.SetxattrReq{Req: q, GFID: g, Xattrs: old.Xattrs})
			case syscall.ENODATA, syscall.EOPNOTSUPP:
				_, err = child.Removexattr(ctx, &fop.RemovexattrReq{Req: q, GFID: g, Names: []string{x.Name}})
			}
			if err != nil {
				return err
			}
		}
		if reply.Pre.Known() && reply.Pre.Mode != reply.Post.Mode {
			_, err = child.Setattr(ctx, &fop.SetattrReq{Req: q, GFID: g, Valid: fop.SetMode,
				Mode: uint32(reply.Pre.Mode)})
		}
		return err
	}
}

// undoGrowth restores the size of a file that a truncate has extended.
func (r *replicate) undoGrowth(ctx context.Context, q fop.Req, i, _ int, reply *fop.InodeReply) error {
	if !reply.Pre.Known() || reply.Post.Size < reply.Pre.Size {
		return syscall.EIO
	}
	_, err := r.group.Children[i].Truncate(ctx, &fop.TruncateReq{Req: q, GFID: reply.Pre.GFID, Size: reply.Pre.Size})
	return err
}

// undoName removes the new name.
func (n *newEntry) undoName(ctx context.Context, _ fop.Req, i, _ int, _ *fop.EntryReply) error {
	_, err := n.r.removeNew(ctx, i, n.at, n.made)
	return err
}
