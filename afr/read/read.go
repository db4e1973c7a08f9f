// Package read serves reading fops from good copies.
//
// The pending counters show which copies are good. No request is needed for them if the client holds the inode's lease,
// if a sound brick will do, or if it read them recently and the bricks have not recalled them. Otherwise it asks a
// quorum (Survey).
//
// If enough bricks are online but too few copies are good, the application waits while the inode is healed.
package read

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

type set = quorum.Set

// A Reader reads from the copies of one set. It is safe for concurrent use.
type Reader struct {
	Leases *lease.Table
	Healer *heal.Healer // heals inodes on demand
	Chosen Chosen

	group  *replicas.Group
	wanted wanted
}

// New creates a reader for g, along with this client's lease table. The caller must call Close.
func New(g *replicas.Group, postOpDelay time.Duration) *Reader {
	r := &Reader{group: g}
	r.Leases = lease.NewTable(g.Group, ledger{r}, postOpDelay)
	r.Healer = heal.New(heal.Config{Name: g.Name, Names: g.Names, Keys: g.Keys, Arbiter: g.Arbiter, Quorum: g.Quorum,
		NewOwner: r.Leases.NewOwner, Blamed: r.noteBlame, Urgent: true, Format: g.Format, Log: g.Log}, g.Children)
	r.wanted.init()
	return r
}

// noteBlame drops what this client knows of the copies that its own healer has blamed.
func (r *Reader) noteBlame(g fop.GFID, blamed set) {
	r.group.NoteBlame(blamed) // first: see lease.Table.Remember
	r.Leases.Forget(g)
}

// Close cancels on-demand heals and releases all leases.
func (r *Reader) Close() {
	r.wanted.cancel()
	r.Leases.Close()
}

// GoodCopies returns the children whose copy of g is good for class, or none in a split-brain. It returns ENOTCONN
// without a quorum, or if the good copy may be offline.
func (r *Reader) GoodCopies(ctx context.Context, g fop.GFID, class changes.Class) (set, error) {
	v := r.group.View()
	if !r.group.Usable(v.Up) {
		return 0, members.ErrDown
	}
	if good, members, leased := r.Leases.Good(g, class, v); leased {
		return r.unlessOffline(good, members)
	}
	// A brick that is being healed has good copies of most files, and a read may need one to get past a bad block.
	if sound := r.Leases.SoundFor(g, v); sound == v.Up || sound != 0 && class == changes.Entry {
		return sound, nil
	}
	if good, ok := r.Leases.RecentlyGood(g, class, v); ok && (good == 0 || good&r.group.Storing() != 0) {
		return r.unlessOffline(good, v.Up) // an arbiter alone may have begun to trail since
	}
	return r.goodByMarks(ctx, g, class, v)
}

// goodWithArbiter is GoodCopies for a caller that is going to believe an arbiter, against a data brick or in its place.
// Even a sound arbiter may be trailing, which only the inode's own marks tell.
func (r *Reader) goodWithArbiter(ctx context.Context, g fop.GFID, class changes.Class) (set, error) {
	v := r.group.View()
	if _, _, leased := r.Leases.Good(g, class, v); leased || r.group.Arbiter < 0 || !r.group.Usable(v.Up) {
		return r.GoodCopies(ctx, g, class)
	}
	return r.goodByMarks(ctx, g, class, v)
}

// goodByMarks is GoodCopies according to the marks that the online children have now.
func (r *Reader) goodByMarks(ctx context.Context, g fop.GFID, class changes.Class, v *members.View) (set, error) {
	s, err := r.survey(ctx, &fop.LookupReq{Req: fop.Req{Caller: members.Internal}, GFID: g}, v, frozen)
	if err != nil {
		return 0, err
	}
	good, err := r.unlessOffline(s.Marks.Readable(class), s.Marks.Replied)
	if err != nil && s.partlyRemoved {
		err = &partlyRemoved{err}
	}
	return good, err
}

// partlyRemoved means that no copy is good because unlinked ones count as stale (preferNamed). Another client's unlink
// may simply not have reached the rest yet, for example the arbiter.
type partlyRemoved struct{ error }

func (e *partlyRemoved) Unwrap() error { return e.error }

// goodAfterRemovers is GoodCopies, but waits for an unlink in progress, which could otherwise fail a read of the open
// file with ENOTCONN. The caller must hold nothing that the unlinking client needs.
func (r *Reader) goodAfterRemovers(ctx context.Context, q *fop.Req, g fop.GFID, class changes.Class) (set, error) {
	good, err := r.GoodCopies(ctx, g, class)
	if _, partly := errors.AsType[*partlyRemoved](err); !partly {
		return good, err
	}
	r.AwaitRemovers(ctx, q, g, r.group.View().Up)
	return r.GoodCopies(ctx, g, class)
}

// unlessOffline returns good, or ErrDown if it is empty and some child was not asked. That child may have a good copy,
// so we cannot call it a split-brain.
func (r *Reader) unlessOffline(good, asked set) (set, error) {
	if good == 0 && asked != r.group.All() {
		return 0, members.ErrDown
	}
	return good, nil
}

// From performs a read on one good copy of g, and on the next if that one fails. q is its header. do may be called
// again after it has succeeded.
//
// The copy may become stale, or be replaced by another generation, while the request is in flight. So the read is
// repeated if the bricks have reported such a change meanwhile, or if the copy turns out to be stale afterwards.
func From[R any](ctx context.Context, r *Reader, q *fop.Req, g fop.GFID, class changes.Class,
	do func(i int) (R, error)) (R, error) {
	return from(ctx, r, q, g, class, func(i int, _ set) (R, int, error) {
		reply, err := do(i)
		return reply, i, err
	})
}

// Data is From for a read of the file with these runs, which may go to any good copy.
func (r *Reader) Data(ctx context.Context, q *fop.ReadvReq, g fop.GFID, runs *members.Runs,
	do func(i int) (*fop.ReadvReply, error)) (*fop.ReadvReply, error) {
	return from(ctx, r, &q.Req, g, changes.Data, func(usual int, good set) (*fop.ReadvReply, int, error) {
		read := r.group.BeginRead(q, runs, usual, good)
		reply, err := do(read.Child)
		read.End(reply, err)
		return reply, read.Child, err
	})
}

// An attempt reads from the usual copy or from another good one, and says which it has asked.
type attempt[R any] func(usual int, good set) (reply R, asked int, err error)

// from is From for an attempt.
func from[R any](ctx context.Context, r *Reader, q *fop.Req, g fop.GFID, class changes.Class,
	do attempt[R]) (R, error) {
	in := r.Leases.Get(g) // reports are kept only for inodes with a reference
	defer r.Leases.Put(in)
	began, doubts, asked := r.group.Clean.Moment(), in.Doubts(), -1
	reply, err := fromGood(ctx, r, q, g, class, func(usual int, good set) (reply R, _ int, err error) {
		reply, asked, err = do(usual, good)
		return reply, asked, err
	})
	if began.Outdated() || in.Doubts() != doubts || asked >= 0 && !r.stillGood(ctx, g, class, asked) {
		return fromGood(ctx, r, q, g, class, do)
	}
	return reply, err
}

// stillGood reports whether child i's copy is good after a read. It costs a round trip only if the watch on its marks
// has expired.
func (r *Reader) stillGood(ctx context.Context, g fop.GFID, class changes.Class, i int) bool {
	if r.group.Clean.Sound().Has(i) {
		return true
	}
	good, err := r.GoodCopies(ctx, g, class)
	return err == nil && (good.Has(i) || good == 0) // in a split-brain, the user has chosen the copy
}

// fromGood tries the copies that are good now.
func fromGood[R any](ctx context.Context, r *Reader, q *fop.Req, g fop.GFID, class changes.Class,
	do attempt[R]) (R, error) {
	var zero R
	good, err := r.goodAfterRemovers(ctx, q, g, class)
	for tries := 0; err != nil; tries++ {
		if !r.Healed(ctx, err, tries) {
			return zero, err
		}
		good, err = r.GoodCopies(ctx, g, class)
	}
	if good == 0 {
		good = r.Chosen.Of(g)
	}
	if good == 0 {
		r.group.LogSplitBrain(g, class)
		return zero, syscall.EIO
	}
	if class == changes.Data {
		if good &= r.group.Storing(); good == 0 {
			return zero, members.ErrDown
		}
		if good, err = r.unlessFenced(ctx, q, g, good); err != nil {
			return zero, err
		}
	}
	errs := make([]error, quorum.MaxBricks)
	for good != 0 {
		i := r.group.Prefer(g, good)
		if i == r.group.Arbiter && members.Worst(errs) != nil {
			if marked, _ := r.goodWithArbiter(ctx, g, class); !marked.Has(i) {
				break
			}
		}
		reply, i, err := do(i, good)
		if err == nil || !members.TryAnother(err) || ctx.Err() != nil {
			return reply, err
		}
		errs[i] = err
		good &^= quorum.Of(i)
	}
	return zero, r.group.Explained(members.Worst(errs), g, "", errs)
}

// unlessFenced narrows the copies with good data to those that may be read. A fence is part of the metadata, so a copy
// with stale metadata may not know of it. If there are only such copies, another one is asked.
func (r *Reader) unlessFenced(ctx context.Context, q *fop.Req, g fop.GFID, data set) (set, error) {
	meta, err := r.GoodCopies(ctx, g, changes.Metadata)
	switch {
	case err != nil || meta == 0:
		// The copy with good data may be the one that has missed the fence.
		if moved, _ := r.AskFenced(ctx, q, g); moved != 0 {
			return 0, syscall.EREMCHG
		}
		return data, nil
	case meta&data != 0:
		return meta & data, nil
	}
	_, err = From(ctx, r, q, g, changes.Metadata, func(i int) (*fop.StatReply, error) {
		return r.group.Children[i].Stat(ctx, &fop.StatReq{Req: fop.Req{Caller: q.Caller}, GFID: g})
	})
	return data, err
}

// AskFenced returns the online replicas that refuse the caller of q with EREMCHG, and those that lack the inode.
func (r *Reader) AskFenced(ctx context.Context, q *fop.Req, g fop.GFID) (moved, gone set) {
	for i, a := range r.StatEach(ctx, r.group.View().Up, q.Caller, g).Each {
		if fop.IsMoved(a.Err) {
			moved |= quorum.Of(i)
		} else if fop.IsGone(a.Err) {
			gone |= quorum.Of(i)
		}
	}
	return moved, gone
}

// StatEach asks these children for the attributes of g. Unlike a lookup, a stat is subject to fences.
func (r *Reader) StatEach(ctx context.Context, on set, by *fop.Caller, g fop.GFID) members.Answers[*fop.StatReply] {
	return members.Ask(on, func(i int) (*fop.StatReply, error) {
		return r.group.Children[i].Stat(ctx, &fop.StatReq{Req: fop.Req{Caller: by}, GFID: g})
	})
}

// Stat is a lookup by GFID, unless one good copy is known.
func (r *Reader) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	began := r.group.Clean.Moment()
	if i := r.knownGood(q.GFID); i >= 0 {
		reply, certain, err := r.statOn(ctx, q, i)
		certain = certain && r.knownGood(q.GFID) == i
		if certain && !began.Outdated() && !members.TryAnother(err) && (err != nil || !isUnlinked(&reply.Iatt)) {
			return reply, err
		}
	}
	// A lookup combines the good copies, but also answers for a fenced inode, whose mode may be part of the fence. So a
	// stat has to confirm that the caller may see the inode, and that this was its real mode.
	for try := 0; ; try++ {
		l, err := r.Lookup(ctx, &fop.LookupReq{Req: q.Req, GFID: q.GFID})
		if err != nil {
			return nil, err
		}
		now, err := From(ctx, r, &q.Req, q.GFID, changes.Metadata, func(i int) (*fop.StatReply, error) {
			return r.group.Children[i].Stat(ctx, q)
		})
		if fop.IsMoved(err) || fop.IsGone(err) || fop.IsDown(err) {
			return nil, err
		}
		if err != nil { // a failing disk is an error, but attributes in split-brain may be shown
			if good, _ := r.GoodCopies(ctx, q.GFID, changes.Metadata); good != 0 && !l.Iatt.IsDir() {
				return nil, err
			}
		}
		if err != nil || now.Iatt.Mode == l.Iatt.Mode || l.Iatt.IsDir() || try == statTries {
			return &fop.StatReply{Iatt: l.Iatt}, nil
		}
	}
}

// statTries limits how often Stat starts over, because the copies may have different modes for other reasons.
const statTries = 5

// knownGood returns a child whose attributes of g are right without asking others, or -1.
func (r *Reader) knownGood(g fop.GFID) int {
	v := r.group.View()
	if !r.group.Usable(v.Up) {
		return -1
	}
	if good, leased := r.Leases.GoodForAll(g, v); leased {
		return r.group.Prefer(g, good)
	}
	return r.group.Prefer(g, r.Leases.SoundFor(g, v))
}
