package afr

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The translators above may create an inode with a GFID that the set has had before, and a brick that missed the
// removal then still has the previous generation. So such a request says whether it creates a new generation or links
// a particular existing one, and a brick that holds something else refuses. A success therefore leaves one generation
// on a quorum. changelog.Matrix ignores the others, and the healer overwrites them.

// A reuse is the plan for creating a name with a GFID that may have been used before.
type reuse struct {
	generation fop.Generation
	existing   bool // the name is linked to that generation
	others     set  // bricks that take no part, because they may hold something else or have nothing to link to
}

// stamp adds the generation to a request's xattrs.
func (p *reuse) stamp(xs []fop.Xattr) []fop.Xattr {
	return append(slices.Clip(xs), p.generation.Xattr())
}

const (
	// reuseTries is how often a plan is made, if other clients create or remove the same GFID meanwhile.
	reuseTries = 8
	reusePause = 5 * time.Millisecond
)

// A conflict is the error of a creation that found something else under its GFID than planned, and was undone.
type conflict struct{ error }

func (c *conflict) Unwrap() error { return c.error }

// reusing calls create until its plan holds. want has the GFID, type and mode of the inode. If the GFID is in use the
// name is linked to it, or the error is EEXIST if the creation is exclusive.
func (r *namespace) reusing(ctx context.Context, q *fop.Req, want *fop.Iatt, exclusive bool,
	create func(*reuse) (*fop.EntryReply, error)) (*fop.EntryReply, error) {
	if err := r.leases.Retire(ctx, want.GFID); err != nil {
		return nil, err
	}
	defer r.leases.Forget(want.GFID) // what we knew about good copies was about another generation
	for tries := 0; ; tries++ {
		plan := &reuse{}
		blind := tries == 0 && r.group.OnlineAreSound() // the usual case needs no extra round trip
		if !blind {
			var err error
			if plan, err = r.planReuse(ctx, want); err != nil {
				return nil, err
			}
			if plan.existing && exclusive {
				return nil, syscall.EEXIST
			}
		}
		if q.ByProgram() && !plan.existing && plan.others == 0 { // as always, unless the request is being repeated
			plan = nil
		} else if !plan.existing {
			plan.generation = fop.NewGeneration()
		}
		reply, err := create(plan)
		if c, ok := errors.AsType[*conflict](err); ok {
			if tries == reuseTries || exclusive && c.error == syscall.EEXIST {
				return nil, c.error
			}
			if !blind { // a random pause, so that two clients do not collide again
				time.Sleep(time.Duration(fop.NewGeneration() % fop.Generation(reusePause)))
			}
		} else if !errors.Is(err, errTooFew) || !r.reader.Healed(ctx, err, tries) {
			return reply, err
		}
	}
}

// planReuse asks the bricks what they hold under a GFID. Unless a majority agrees, it has that healed first.
func (r *namespace) planReuse(ctx context.Context, want *fop.Iatt) (*reuse, error) {
	g := r.group
	for healed := false; ; healed = true {
		up := g.View().Up
		m, free := r.holdersOfGFID(ctx, up, want)
		heard := m.Replied | free
		agreed := func(s set) bool { return g.Quorum.Met(s) && (s == heard || !g.Quorum.Met(heard&^s)) }
		create := &reuse{others: up &^ free}
		if m.Replied == 0 || agreed(free) {
			return create, nil
		}
		good := m.Readable(changes.Metadata)
		link := &reuse{generation: m.Generation[cmp.Or(good, m.Replied).Lowest()], existing: true}
		holders := m.OfGeneration(link.generation)
		if g.Quorum.Divides() { // a stale copy would be a quorum, and accept what the good one refuses
			holders &= good
		}
		link.others = up &^ holders
		switch {
		case agreed(holders):
			return link, nil
		case !healed && !xlator.IsAnswered(ctx):
			r.healGFID(ctx, want.GFID, m.Replied)
		case g.Quorum.Met(free) && fop.IsGone(r.reader.CheckNotRemoved(ctx, want.GFID, &m, free)):
			return create, nil
		case g.Quorum.Met(holders):
			return link, nil
		default:
			return nil, members.ErrDown
		}
	}
}

// holdersOfGFID returns the counters of the copies that the bricks in s have, and the bricks that are free to create
// a new one. An unlinked inode that is merely still open gives way to a new one of the same kind.
func (r *namespace) holdersOfGFID(ctx context.Context, s set, want *fop.Iatt) (m changelog.Matrix, free set) {
	m = r.group.Matrix()
	for i, a := range members.AskFop(ctx, r.group.Group, s, xlator.Xlator.Lookup, func(int) *fop.LookupReq {
		return &fop.LookupReq{Req: fop.Req{Caller: members.Internal}, GFID: want.GFID, Want: r.group.Marks}
	}).Each {
		if fop.IsGone(a.Err) || a.Err == nil && a.Reply.Iatt.Nlink == 0 &&
			(want.Type != fop.TypeReg || a.Reply.Iatt.Mode == want.Mode) {
			free |= quorum.Of(i)
		} else if a.Err == nil {
			r.group.EnterMarks(&m, i, a.Reply.Xattrs)
		}
	}
	return m, free
}

// healGFID heals the directories in which the holders have an inode, and then the inode, as far as that is possible.
func (r *namespace) healGFID(ctx context.Context, g fop.GFID, holders set) {
	links, _ := r.linksOf(ctx, g, holders)
	var inodes []fop.GFID
	for _, l := range links {
		if !slices.Contains(inodes, l.Parent) {
			inodes = append(inodes, l.Parent)
		}
	}
	for _, g := range append(inodes, g) {
		r.reader.Healed(ctx, &members.Unhealed{GFID: g, Whole: true, Why: members.ErrDown}, 0)
	}
}

// planDirectory is planReuse for a directory, which has no generations and cannot be linked. The plan only leaves out
// the bricks that still have a removed directory with this GFID.
func (r *namespace) planDirectory(ctx context.Context, g fop.GFID) (*reuse, error) {
	if r.group.OnlineAreSound() {
		return nil, nil
	}
	m, free := r.holdersOfGFID(ctx, r.group.View().Up, &fop.Iatt{GFID: g, Type: fop.TypeDir})
	switch {
	case m.Replied == 0 || !r.group.Quorum.Met(free):
		return nil, nil
	case r.group.Quorum.Met(m.Replied) && !fop.IsGone(r.reader.CheckNotRemoved(ctx, g, &m, free)):
		return nil, syscall.EEXIST
	}
	return &reuse{others: m.Replied}, nil
}

// lockAgainstHealers locks a GFID that is about to be created with content, and so without a lease. A healer that is
// working on unlinked copies of the previous generation would truncate the new ones. The error is EAGAIN if one is.
func (r *namespace) lockAgainstHealers(ctx context.Context, q *fop.MknodReq) (unlock func(), err error) {
	lock := &fop.InodelkReq{Req: fop.Req{Caller: q.Caller}, GFID: q.GFID, Domain: r.group.Name,
		Owner: r.leases.NewOwner(), Cmd: fop.LockTry, Type: fop.LkWrite}
	if _, err := r.Inodelk(ctx, lock); err != nil {
		return nil, err
	}
	return func() {
		lock.Cmd = fop.LockUnlock
		r.Inodelk(ctx, lock) // if this fails, the lock has gone with its connection
	}, nil
}

// veto notes whether a good brick has refused a creation because of what it holds under the GFID. Where bricks may
// serve alone, that fails the creation on all of them: the brick is not at fault, and must not be left stale.
func (t *transaction) veto(done set, errs []error) error {
	if !t.reuses {
		return nil
	}
	refusing := failedWith(errs, syscall.EEXIST) | failedWith(errs, syscall.ESTALE) | fenced(errs)&t.current()
	refusing &= t.good
	if t.vetoed = refusing != 0; !t.vetoed || done == 0 || !t.r.group.Quorum.Divides() {
		return nil
	}
	t.done = done
	t.leaveToHealer()
	return errs[refusing.Lowest()]
}
