package read

import (
	"context"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// ledger is the lease.Ledger of a replica set: GlusterFS's dirty and pending counters.
type ledger struct{ *Reader }

func (l ledger) Xattrs() []string { return l.group.Marks }

func (ledger) Dirty(c changes.Counters) fop.Xattr {
	return fop.Xattr{Name: changelog.DirtyKey, Value: c.Bytes()}
}

func (l ledger) Blame(c changes.Counters, missed set) []fop.Xattr { return l.group.Blame(c, missed) }

func (l ledger) Assess(ctx context.Context, g fop.GFID, own changes.Counters,
	answers []xlator.Result[*fop.LockReply]) (lease.Condition, error) {
	m, gone := l.group.Matrix(), set(0)
	for i, a := range answers {
		if a.Reply != nil && a.Err == nil {
			l.group.EnterMarks(&m, i, a.Reply.Xattrs)
		} else if fop.IsGone(a.Err) {
			gone |= quorum.Of(i)
		}
	}
	found := conditionOf(&m, m.DiscountTrailing(own))
	if found.Gone = gone; !l.group.Quorum.Met(m.Replied) {
		return found, nil
	}
	return found, l.CheckNotRemoved(ctx, g, &m, gone)
}

func (l ledger) Review(ctx context.Context, g fop.GFID) (named, unlinked set, err error) {
	s, err := l.Survey(ctx, &fop.LookupReq{Req: fop.Req{Caller: members.Internal}, GFID: g}, l.group.View())
	if err != nil {
		return 0, 0, err
	}
	for i := range s.Present.Each {
		if isUnlinked(&s.Replies[i].Iatt) {
			unlinked |= quorum.Of(i)
		}
	}
	return s.Present &^ unlinked, unlinked, nil
}

// conditionOf interprets the counters of an inode, apart from the caller's own dirty mark.
//
// A full or failing disk can keep its copy dirty indefinitely, so for data and metadata a dirty mark does not count as
// an interruption if that copy can never be a source, or if a quorum of good copies is clean. The healer compares the
// names of all copies, so for entries every mark counts.
func conditionOf(m *changelog.Matrix, own changes.Counters) lease.Condition {
	found := lease.Condition{Present: m.Replied, Stale: m.Blamed(changes.Data, changes.Metadata),
		StaleData: m.Blamed(changes.Data)}
	for c := range changes.Class(changes.Classes) {
		var dirty set
		for i := range m.Replied.Each {
			if m.Dirty[i][c] != own[c] {
				dirty |= quorum.Of(i)
			}
		}
		found.Good[c], found.Dirty[c] = m.Readable(c), dirty
		found.Interrupted[c] = dirty != 0 &&
			(c == changes.Entry || dirty&m.PossibleSources(c) != 0 && !m.Quorum.Met(found.Good[c]&^dirty))
	}
	found.Blameless = found.Stale|m.Blamed(changes.Entry) == 0
	found.Identical = found.OnlyOwnMarks() && m.Replied == quorum.All(m.N) && found.Blameless
	return found
}

// Remember caches which copies of g are good according to m, which was read since look.
func (r *Reader) Remember(g fop.GFID, m *changelog.Matrix, look members.Look) {
	r.Leases.Remember(g, conditionOf(m, changes.Counters{}), look)
}
