// Package safety decides whether a set can spare a brick, for doctor, maintenance, the planner and the commands. It is
// pure: a caller gathers a Report of one set, and asks MayStop, MayLose or MayDelete.
//
// The rule is that the bricks that stay must have a good copy of everything, and must be able to know that. So:
//
//  1. A brick may stop only if the others are a quorum, and need nothing from it.
//  2. A brick may be lost only if each inode keeps a good copy, or if the administrator has accepted the loss.
//  3. A replaced brick may be deleted only if its successor is complete.
//
// Example: of three copies, A has died, and B blames C for a file. A may be lost, since B has the file. If C has died
// too, neither may be lost: A and C are a quorum, and may have changed files without B's knowledge.
//
// These cases complicate it:
//
//   - An arbiter has no data, and a dispersed set needs several good copies of an inode.
//   - A brick that is being rebuilt lacks files that nobody blames it for, and has forgotten whom it blamed.
//   - Either brick of a witnessed pair can serve alone. The pool's log says whether one has (xlators/brick/witness).
//   - Without a quorum or a witness, any offline brick may be ahead. A command replaces a single one all the same,
//     since consent would mark all files of the set as lost. Only the planner asks MayServeAlone.
//   - The pool is more careful on its own initiative (MayRestart, MayRepair).
//
// The store guards snapshots, since it has to refuse their loss when it applies a change.
package safety

import (
	"slices"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A Report is what is known of one set. It identifies bricks by their position in the set.
type Report struct {
	Online  quorum.Set
	Hung    quorum.Set // they are online, but their disks do not answer
	Filling quorum.Set // the pool is rebuilding them; set only by Observed

	volume     string
	names, ids []string
	rule       quorum.Rule        // for the bricks that are not hidden
	lax        bool               // cluster.quorum-type is none or fixed
	health     []mgmt.BrickHealth // nil unless the report is Observed

	arbiters quorum.Set
	hidden   quorum.Set // clients do not know them
	pair     quorum.Set // both bricks of a witnessed pair
	behind   quorum.Set // those of pair that may lack changes
	replaced quorum.Set // they are not the first disk in their place

	answers
}

// Configured begins a report of the set that has brick i of v. No brick is online until Hear has its answer.
func Configured(v *store.Volume, i int) *Report {
	r := &Report{volume: v.Name}
	for k, b := range v.SetOf(i) {
		at := i - i%v.Replica + k
		_, paired := v.Partner(at)
		r.names, r.ids = append(r.names, b.Name()), append(r.ids, b.ID)
		r.arbiters |= bit(k, v.IsArbiter(at))
		r.hidden |= bit(k, b.Hidden())
		r.pair |= bit(k, paired)
		r.behind |= bit(k, v.IsBehind(at))
		r.replaced |= bit(k, b.Disk > 0)
	}
	kind, _ := v.Option("cluster.quorum-type")
	count, _ := v.Option("cluster.quorum-count")
	r.setRule(v.Redundancy, kind, count)
	return r
}

// Observed returns the report of a set whose health has been gathered.
func Observed(v *mgmt.VolumeHealth, set *mgmt.SetHealth) *Report {
	r := &Report{volume: v.Name, health: set.Bricks}
	for k, b := range set.Bricks {
		r.names = append(r.names, b.Name())
		r.Online |= bit(k, b.State == mgmt.BrickOnline)
		r.Hung |= bit(k, b.State == mgmt.BrickOnline && b.Hang != nil && !b.Hang.Over)
		r.Filling |= bit(k, b.Filling)
		r.arbiters |= bit(k, b.Arbiter)
		r.hidden |= bit(k, b.State == mgmt.BrickJoining)
		r.behind |= bit(k, b.Behind)
	}
	r.setRule(v.Redundancy, v.QuorumType, v.QuorumCount)
	return r
}

// bit is the set of brick i if it is included, and otherwise empty.
func bit(i int, included bool) quorum.Set {
	if included {
		return quorum.Of(i)
	}
	return 0
}

// setRule works out the clients' rule from the volume's options.
func (r *Report) setRule(redundancy int, kind, count string) {
	if r.lax = kind == "none" || kind == "fixed"; kind == "witness" {
		kind = "" // the default
	}
	var err error
	n := r.Known().Len()
	switch r.rule, err = quorum.Parse(kind, count, n); {
	case redundancy > 0:
		r.rule = quorum.Dispersed(len(r.names), redundancy)
	case err != nil && r.rule.Count > n: // further bricks are joining
		r.rule = quorum.Rule{N: n, Type: quorum.Fixed, Count: n}
	case err != nil: // fixed, and the count is not set yet
		r.rule = quorum.Rule{N: n, Type: quorum.Auto}
	}
}

// All returns the bricks of the set.
func (r *Report) All() quorum.Set { return quorum.All(len(r.names)) }

// Known returns the bricks that clients know.
func (r *Report) Known() quorum.Set { return r.All() &^ r.hidden }

// Data returns those bricks in s that are not arbiters.
func (r *Report) Data(s quorum.Set) quorum.Set { return s &^ r.arbiters }

// Named returns the bricks that have one of these names.
func (r *Report) Named(names ...string) quorum.Set { return positions(r.names, names) }

// WithIDs returns the bricks that have one of these IDs.
func (r *Report) WithIDs(ids ...string) quorum.Set { return positions(r.ids, ids) }

// Names returns the names of the bricks in s.
func (r *Report) Names(s quorum.Set) []string { return pick(r.names, s) }

// IDs returns the IDs of the bricks in s.
func (r *Report) IDs(s quorum.Set) []string { return pick(r.ids, s) }

func positions(all, some []string) (s quorum.Set) {
	for i, word := range all {
		s |= bit(i, slices.Contains(some, word))
	}
	return s
}

func pick(all []string, s quorum.Set) (some []string) {
	for i := range s.Each {
		some = append(some, all[i])
	}
	return some
}

// first returns the name of the first brick in s.
func (r *Report) first(s quorum.Set) string { return r.names[s.Lowest()] }
