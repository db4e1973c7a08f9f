package afr

import (
	"context"
	"errors"
	"sync"
	"syscall"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Link returns the inode's attributes, which may be stale on a brick whose directory is good. So if a brick needs
// healing we fetch them separately, after ending our use of the lease because a lookup may wait for other clients. If
// the file has been fenced by then they are left unknown, since an error would make the layer above repeat the link.
func (r *namespace) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	clean := r.group.OnlineAreSound()
	if !clean {
		if err := r.healForLink(ctx, q); err != nil {
			return nil, err
		}
	}
	reply, err := r.link(ctx, q)
	if err != nil || clean && reply.Iatt.Known() {
		return reply, err
	}
	a, err := r.reader.Stat(ctx, &fop.StatReq{Req: q.Req, GFID: q.GFID})
	// A file that is gone may be on another subvolume, if distribution has sent the link.
	distributed := q.Hash.Known || q.Guards != nil
	if fop.IsMoved(err) || fop.IsGone(err) && distributed {
		reply.Iatt = fop.Iatt{}
		return reply, nil
	}
	if fop.IsGone(err) { // the link succeeded, but the file or its bricks have gone since
		return reply, nil
	}
	if err != nil {
		return nil, err
	}
	reply.Iatt = a.Iatt
	return reply, nil
}

// link creates the name. A brick that misses it is blamed in the directory only.
func (r *namespace) link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	held, err := r.holdNew(ctx, &q.Req, place{q.Parent, []string{q.Name}})
	if err != nil {
		return nil, err
	}
	defer r.letGo(held)
	t := r.changeNames(held[0])
	// Otherwise the replay would take a link that is undone for made. A brick that has refused it says so too.
	retract := sync.OnceValue(func() error { return r.writer.Retract(context.WithoutCancel(ctx), t.targets, q.ID) })
	undo := func(ctx context.Context, _ fop.Req, i, _ int, _ *fop.EntryReply) error {
		err := retract()
		if err == nil {
			_, err = r.removeNew(ctx, i, held[0], fop.TypeReg)
		}
		return err
	}
	send := recorded(t, sending(t, q, xlator.Xlator.Link, nil), noAttributes[fop.EntryReply])
	reply, err := run(ctx, t, &q.Req, withinLimits(t, send, undo, syscall.ENAMETOOLONG, syscall.EMLINK))
	if err == nil {
		r.allowWriteBack(held[0].lease, &q.Req, &reply.PostDir)
	}
	return reply, err
}

// healForLink heals until a quorum has both the inode and a good copy of the directory, or returns Unhealed. In a
// rolling reboot one brick may miss the file and the next a name in the directory, and the link would fail with all
// bricks online (TestLinkBetweenStaleCopies).
func (r *namespace) healForLink(ctx context.Context, q *fop.LinkReq) error {
	for tries := 0; ; tries++ {
		err := r.checkLinkable(ctx, q)
		if _, unhealed := errors.AsType[*members.Unhealed](err); !unhealed {
			return nil // the bricks say why, if the link fails
		}
		if !r.reader.Healed(ctx, err, tries) {
			return err
		}
	}
}

// checkLinkable returns Unhealed if healForLink has something to heal.
func (r *namespace) checkLinkable(ctx context.Context, q *fop.LinkReq) error {
	good, err := r.reader.GoodCopies(ctx, q.Parent, changes.Entry)
	if err != nil || good == 0 {
		return err
	}
	s, err := r.reader.Survey(ctx, &fop.LookupReq{Req: fop.Req{Caller: members.Internal}, GFID: q.GFID},
		r.group.View())
	if err == nil && s.Present&^good != 0 && !r.group.Quorum.Met(s.Present&good) {
		return &members.Unhealed{GFID: q.Parent, Whole: true, Why: members.ErrDown}
	}
	return err
}
