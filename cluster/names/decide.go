// Package names makes link, unlink, rmdir and rename atomic across the bricks of a set, even if the client dies or
// loses its connections halfway. It knows nothing about how the set stores data or which copies are good.
//
// A Writer numbers its operations within an epoch, and each brick records an operation as it applies it
// (xlators/brick/journal). As long as all bricks give the same answer, that is all. Otherwise, or when a brick loses
// the writer, any client recovers the epoch:
//
//  1. It fences the epoch on a quorum, which then accepts no more of its operations, and collects their records.
//  2. Decide computes a verdict from these records: which operations are committed, and which are aborted.
//  3. A quorum accepts the verdict.
//  4. Each brick carries it out, now or when it returns. It replays a committed operation that it lacks. If that fails,
//     or it has applied an aborted one, it marks its own directories stale for the healer.
//
// Steps 1 and 3 are the two phases of Paxos, so an epoch has one verdict however many clients recover it. The whole
// resembles ledger recovery in Apache BookKeeper. docs/design/replication.md has the invariants, and
// tests/model/names.pml checks them.
//
// Epochs belong to clients, so one can be decided without any lock, including the operations that the deciding bricks
// have never heard of. An epoch for each directory lease would have to be stored for every directory, would vanish with
// it, and would not fit directories that clients share name by name.
//
// Deleted inodes are not kept until the outcome is known, which would delay freeing space and add a third kind of
// unlinked inode. In a healthy set the other bricks have the inode anyway, and in a degraded one the deletion is
// prepared on a quorum first.
package names

import (
	"maps"
	"slices"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// Decide returns the verdict to propose for an epoch. reports has, for each brick, its state after fencing, or nil if
// it did not answer. A quorum must have granted the ballot. The function is pure.
//
//  1. If verdicts were proposed before, the one with the highest ballot stands, since it may have been carried out.
//  2. An operation is aborted if so many bricks refused it that it cannot have reached a quorum. In a dispersed set,
//     one that a brick has applied takes a quorum of refusals, or a file that it deletes could not be restored.
//  3. It is committed if a brick has applied it: it may have been acknowledged, or seen by another client.
//  4. It is committed if a brick has prepared it and another one may have applied it, and deleted the only good copy.
//     So is one that may have taken effect on a failing brick, unless all targets have answered and one refused it.
//  5. Any other operation is aborted, including those that no brick reported. The exception is when the bricks whose
//     records are unavailable are a quorum themselves, and may have gone ahead; then nothing is aborted.
func Decide(q quorum.Rule, reports []*fop.EpochState) *fop.Verdict {
	var latest *fop.EpochState
	for _, s := range reports {
		if s != nil && s.Verdict != nil && (latest == nil || s.Accepted > latest.Accepted) {
			latest = s
		}
	}
	if latest != nil {
		return latest.Verdict
	}

	v, ops := &fop.Verdict{}, map[uint64]*tally{}
	var reporters quorum.Set
	for i, s := range reports {
		// Positions in a record mean nothing once bricks have been added to the set or removed from it.
		if s == nil || s.Members == 0 || int(s.Self) != i || int(s.Bricks) != len(reports) {
			continue
		}
		reporters, v.Members, v.Done = reporters|quorum.Of(i), s.Members, max(v.Done, s.Done)
		for _, r := range s.Records {
			if ops[r.Seq] == nil {
				ops[r.Seq] = &tally{r, map[fop.Progress]quorum.Set{}}
			}
			ops[r.Seq].on[r.Progress] |= quorum.Of(i)
		}
	}
	silent := quorum.Set(v.Members) &^ reporters
	v.Complete = reporters != 0 && (!q.Met(silent) || q.Witnessed() && q.Prevails(reporters))
	for _, seq := range slices.Sorted(maps.Keys(ops)) {
		op := ops[seq]
		targets, doubtful := quorum.Set(op.Targets), op.on[fop.Started]|op.on[fop.Apparent]
		irreversible := q.Dispersed && op.on[fop.Applied] != 0 && !q.Met(op.on[fop.Refused])
		switch {
		case seq <= v.Done, !q.Met(targets&^op.on[fop.Refused]) && !irreversible:
			continue
		case op.on[fop.Applied] != 0:
			op.Progress = fop.Applied
		case targets&silent != 0 && op.on[fop.Prepared]|doubtful != 0, doubtful != 0 && op.on[fop.Refused] == 0:
			op.Progress = fop.Prepared
		default:
			continue
		}
		v.Commit = append(v.Commit, op.Record)
	}
	return v
}

// A tally is an operation, and the bricks that have reported it by their progress.
type tally struct {
	fop.Record
	on map[fop.Progress]quorum.Set
}
