package safety

import (
	"errors"
	"fmt"
	"strings"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/protocol/mgmt"
)

// MayStop returns the reasons not to stop some bricks of an Observed set, while those in going may stop at any moment
// too. Each Problem continues a sentence about the set. onlyCopy says that an offline brick has the only good copy of
// something.
func (r *Report) MayStop(stopping, going quorum.Set, onlyCopy bool) (out []mgmt.Obstacle) {
	gone := stopping | going | r.Filling | r.All()&^r.Online
	without := func(s quorum.Set) string { return "no quorum without " + strings.Join(r.Names(s&r.Known()), ", ") }
	if !r.CouldServe(r.All() &^ stopping) {
		out = append(out, mgmt.Obstacle{Lasting: true, Problem: "has " + without(stopping)})
	} else if !r.CouldServe(r.All() &^ gone) {
		return []mgmt.Obstacle{{Problem: "would have " + without(gone)}}
	}
	if onlyCopy {
		return append(out, mgmt.Obstacle{
			Problem: "depends on an offline brick for the only good copy of something; see gofs doctor"})
	} else if why := r.whyLagging(stopping); why != "" {
		return append(out, mgmt.Obstacle{Problem: why})
	}
	return out
}

// whyLagging says in what the rest of the set may depend on the bricks that are stopping, or returns "".
func (r *Report) whyLagging(stopping quorum.Set) string {
	if len(r.names) == 1 || stopping&r.Online == 0 { // then the pending heals are their own
		return ""
	}
	first := (stopping & r.Online).Lowest()
	leaving := r.health[first]
	for i := range r.Online.Each {
		switch b := r.health[i]; {
		case b.Reason != "": // as in quarantine, when nobody has counted yet what it has lost
			return "waits for " + b.Name() + ": " + b.Reason
		case b.Heal == nil:
			return "may need healing: the heal daemon has no count for " + b.Name()
		case b.Heal.Total > 0:
			return "has " + mgmt.FormatCount(b.Heal.Total, "entry", "entries") + " to heal"
		case b.Behind && i != first:
			return "waits for the pool to confirm that " + b.Name() + " has caught up"
		case r.Hung.Has(i) && !stopping.Has(i):
			return "waits for " + b.Name() + ": its disk hangs"
		case b.Mounts < leaving.Mounts:
			return "has " + mgmt.FormatCount(leaving.Mounts-b.Mounts, "mount that is", "mounts that are") +
				" not connected to " + b.Name()
		}
	}
	return ""
}

// ErrUnhealed is wrapped by a refusal that healing ends.
var ErrUnhealed = errors.New("the other bricks of its set have to be healed first")

// checkHealed refuses unless all bricks in s are online and up to date.
func (r *Report) checkHealed(s quorum.Set) error {
	if good, err := r.GoodCopies(s); err != nil || good == s.Len() {
		return err
	}
	return fmt.Errorf("%w: gofs volume heal %s info", ErrUnhealed, r.volume)
}

// MayRestart returns why brick i may not stop for the last step of its move, or nil. Applications must notice nothing,
// so all other bricks have to be online and complete, and the report must have been asked about them. They need not be
// a quorum, or some bricks could never move.
func (r *Report) MayRestart(i int) error {
	brick, others := quorum.Of(i), r.All()&^quorum.Of(i)
	if others&^r.Online != 0 {
		return fmt.Errorf("brick %s of its set is offline", r.first(others&^r.Online))
	} else if err := r.checkHealed(others); err != nil {
		return err
	} else if r.leavesBehind(brick) {
		return errors.New("the other brick of its set may not serve alone yet")
	} else if err := r.checkCopies(Loss{Bricks: brick}); err != nil || r.Hung&others == 0 {
		return err
	}
	return fmt.Errorf("brick %s of its set is online, but its disk does not answer", r.first(r.Hung&others))
}
