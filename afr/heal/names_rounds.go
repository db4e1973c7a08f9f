package heal

import (
	"context"
	"math"
	"slices"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
)

// Clients write data and attributes to stale copies too, so one pass heals those under any load. Names are different: a
// stale copy of a directory takes no part in links, unlinks and renames, and so misses more of them whenever the healer
// lets clients in. The healer therefore works in rounds. Each heals what was missed during the one before, and the last
// keeps clients out until it has cleared the marks.

// A haste says how much regard a round has for clients.
type haste int

const (
	yielding haste = iota // it lets them in between batches, and rests as the throttle requires
	hurrying              // it lets them in, but does not rest
	closing               // it keeps them out, so it is the last (names_closing.go)
)

// after returns the haste of the next round, given how many names were left before this one and are left now. Every
// round either cuts the backlog by a quarter or raises the haste, so the rounds end.
func (h haste) after(before, left int) haste {
	switch {
	case left <= fewNames:
		return closing
	case left > before/4*3:
		return h + 1
	}
	return h
}

// names heals a directory's names.
func (j *job) names(ctx context.Context) error {
	kind, why := j.out.Kind, j.out.Why
	for d, before := j.directory(), math.MaxInt; ; {
		if err := d.run(ctx); err != nil || ctx.Err() != nil || !d.needsAnotherRound() {
			return err
		}
		left := len(d.missed) - d.struck + d.missedMeanwhile()
		next := j.directory()
		next.haste, next.repeats = d.haste.after(before, left), true
		if next.haste == closing && left > mostClosing { // the next heal begins anew
			return nil
		}
		d, before = next, left
		j.out.Kind, j.out.Why = kind, why // the next round has the last word
	}
}

// run takes the locks for a round, and runs it.
func (d *dirHealing) run(ctx context.Context) error {
	if d.haste == closing {
		return d.close(ctx)
	}
	if err := d.lockNames(ctx); err != nil {
		return err
	}
	return d.round(ctx)
}

// needsAnotherRound reports whether clients are all that has kept this round from healing the directory. A
// full heal or a resolution would compare all names again, and leaves the rest to an ordinary heal.
func (d *dirHealing) needsAnotherRound() bool {
	if d.haste == closing || d.first == nil || d.job.full || d.job.source >= 0 {
		return false
	}
	return !d.stuck && !d.conflict && d.failed == 0 && d.missedMeanwhile() > 0
}

// missedMeanwhile returns how many namespace operations a reachable copy has missed since the round began.
func (d *dirHealing) missedMeanwhile() (most int) {
	both := d.first.m.Replied & d.copies.m.Replied
	for i := range both.Each {
		for k := range both.Each {
			more := d.copies.m.Pending[i][k][changes.Entry] - d.first.m.Pending[i][k][changes.Entry]
			most = max(most, int(int32(more)))
		}
	}
	return most
}

// strikeOff removes a batch of names from the indices, so that the next round need not look at them. They have just
// been healed under d.held, and none had to wait. Without a client in the directory it does nothing, since conclude
// then removes all names at once.
//
// An index has to list every name in which the copies may differ, and it still does. These names are the same on every
// brick of the set, and durably so. A client can change them only after the lock is released, and lists them again if
// a brick misses that. The marks stay, so no copy looks better than before.
//
// One name stays too. A brick does not begin a list while it has marks, so it would stop recording.
func (d *dirHealing) strikeOff(ctx context.Context, names []string) {
	all := d.h.all()
	if len(d.missed) == 0 || d.haste == closing || !d.repeats && d.missedMeanwhile() == 0 {
		return
	}
	if d.copies.m.Replied != all || d.direction.Doubt != changelog.Certain || d.failed != 0 || d.conflict {
		return
	}
	// Healing one name can take another away from a sink, which is then blamed for it (blameForNames).
	now := d.h.look(ctx, d.held, d.gfid)
	if now.m.Replied != all || !slices.Equal(now.m.Pending, d.copies.m.Pending) || d.held.Sync(ctx, all) != all {
		return
	}
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == d.missed[0] })
	d.held.unlist(ctx, all, names)
	d.struck += len(names)
}

// unlist removes names from the directory's index on the children in s. Errors are ignored, since a name too many is
// harmless.
func (l *lock) unlist(ctx context.Context, s set, names []string) {
	for some := range slices.Chunk(names, mostNames) {
		on(s, func(i int) (*fop.ReleaseReply, error) {
			it := fop.ReleaseItem{GFID: l.GFID, NoUnlock: true, EntryDelete: some}
			return l.h.children[i].Release(ctx, &fop.ReleaseReq{Req: l.Req(i), Items: []fop.ReleaseItem{it}})
		})
	}
}
