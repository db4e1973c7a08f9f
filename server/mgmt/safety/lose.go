package safety

import (
	"errors"
	"fmt"
	"strings"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/protocol/mgmt"
)

// A Loss is a command's intent to remove or empty some bricks of a set.
type Loss struct {
	Bricks quorum.Set
	Held   quorum.Set // a command has stopped these bricks of the set, and they were judged before that
	Lowers bool       // no other bricks take their place

	Dead     quorum.Set // all that were offline when the command began, if the leaving brick was among them
	GivenUp  quorum.Set // mgmt.LoseChanges names them
	Accepted bool       // it named all of Dead, so what only they have may be lost
}

// AlsoAsk returns the IDs of the bricks about which MayLose needs a second question. If a leaving brick is offline, it
// matters whether any other is being rebuilt. Asked at once, what these have missed could fill the answers.
func (r *Report) AlsoAsk(l Loss) []string {
	if l.Bricks&^l.Held&^r.Online == 0 {
		return nil
	}
	return r.IDs(r.Online & (l.Bricks | r.arbiters))
}

// MayLose returns why the set cannot afford a loss, or nil. The report must have been asked about the data bricks that
// stay, and then about AlsoAsk. anyStale says that the administrator has accepted a loss whose extent nobody knows, so
// that any file of the others may be old.
func (r *Report) MayLose(l Loss) (anyStale bool, err error) {
	if err := r.checkCopies(l); err != nil {
		return false, err
	}
	offline := r.All() &^ r.Online
	for i := range (l.Bricks & offline &^ l.Held).Each {
		why, stale := r.whyBlameUnknown(i)
		switch {
		case why == "":
		case r.arbiters.Has(i) && !l.Lowers: // a new one shows as being rebuilt, but none would leave an ordinary pair
		case l.Lowers && stale:
			return false, mgmt.Errorf("%s. Bring it back if you can. Otherwise replace it, which has you decide about "+
				"the files that may be old, and then remove the new brick: gofs volume replace-brick %s %s NEW-BRICK "+
				"commit force", why, r.volume, r.names[i])
		case offline&^l.GivenUp != 0:
			return false, mgmt.Errorf("%s. %s", why, r.howToConsent(offline))
		default:
			anyStale = anyStale || stale
		}
	}
	return anyStale, r.checkQuorum(l)
}

// checkQuorum refuses to give up a running brick that the set needs for its quorum because another one is offline.
// That is mostly a slip for the offline one, and the set could then neither serve nor heal. Two bricks may be
// reset together, as in GlusterFS, since both come back.
func (r *Report) checkQuorum(l Loss) error {
	offline := r.Known() &^ r.Online &^ l.Bricks
	if !l.Lowers {
		offline &^= l.Held
	}
	if offline == 0 || !r.CouldServe(r.Online) || r.CouldServe(r.Online&^l.Bricks) {
		return nil
	}
	return mgmt.Errorf("Brick %s of the same set is offline, so the set would have no quorum without %s; bring that "+
		"one back, or replace it first", r.first(offline), r.first(r.Online&l.Bricks))
}

// checkCopies refuses if the answers show that an inode would have too few good copies left. An offline brick does not
// count as a copy. Neither does a corrupt copy, as long as a leaving brick is online and might yet repair it.
func (r *Report) checkCopies(l Loss) error {
	const outOfDate = "The only good copy of %d or more files would be lost, because the remaining bricks are out of " +
		"date; "
	stay := r.Data(r.Online &^ l.Bricks)
	stale, more := r.OnlyCopies(stay)
	switch corrupt := r.lacking(stay, r.corrupt, r.missed); {
	case r.failure != nil:
		return r.failure
	case r.rule.Dispersed && stay.Len() < r.need():
		return mgmt.Errorf("Rebuilding a brick takes %d others of its set, and only %d are running; start them "+
			"first: gofs volume start %s force", r.need(), stay.Len(), r.volume)
	case stay == 0:
		return mgmt.Errorf("No other data brick of the replica set is running, so the only copy would be lost; "+
			"start them first: gofs volume start %s force", r.volume)
	case l.Accepted:
	case (len(stale) > 0 || more) && l.Dead == 0:
		return mgmt.Errorf(outOfDate+"wait until they are healed, and resolve any that are in split-brain: gofs "+
			"volume heal %s info", max(len(stale), 1), r.volume)
	case len(stale) > 0 || more:
		return mgmt.Errorf(outOfDate+"gofs volume heal %s info lists them. %s", max(len(stale), 1), r.volume,
			r.howToConsent(l.Dead))
	case len(corrupt) > 0 && r.Data(r.Online&l.Bricks) != 0:
		return mgmt.Errorf("The only good copy of %d files would be lost, because the remaining bricks have "+
			"corrupt blocks; wait until the self-heal daemon has repaired them: gofs volume bitrot %s scrub status",
			len(corrupt), r.volume)
	}
	return nil
}

// whyBlameUnknown says why the online bricks cannot tell what only the offline brick i has, or returns "". stale says
// that one of them may then have old data although nobody blames it.
func (r *Report) whyBlameUnknown(i int) (why string, stale bool) {
	offline, rebuilding := r.All()&^r.Online, r.Online&r.unfilled
	switch {
	case r.leavesBehind(quorum.Of(i)):
		return fmt.Sprintf("Brick %s is offline, and the other brick of its set may lack its latest changes",
			r.names[i]), true
	case r.hidesBlame(offline):
		return "Too much of the replica set is offline to tell whether the rest is up to date, " +
			"and stale files would pass for good", true
	case !r.arbiters.Has(i) && r.hidesBlame(offline|rebuilding):
		stale = r.Forgetful() != 0 && r.Data(r.Online&^r.Forgetful()) != 0
		return fmt.Sprintf("Brick %s is offline and may have the only good copy of some files, which nobody can tell "+
			"while %s is being rebuilt", r.names[i], r.first(rebuilding)), stale
	}
	return "", false
}

// howToConsent ends a refusal to give up one of the offline bricks.
func (r *Report) howToConsent(offline quorum.Set) string {
	names := r.Names(offline)
	return "Bring back " + strings.Join(names, " or ") + " if you can. Otherwise accept the loss, and " +
		"try again: gofs volume set " + r.volume + " " + mgmt.LoseChanges + " " + strings.Join(names, ",")
}

// MayRepair is what the pool asks before MayLose, if it replaces the dead brick i by itself. The report must have been
// asked about the bricks that are not dead, which all have to be up to date. With one good survivor and a stale one, a
// second dead disk would take the last record of what the stale one lacks.
func (r *Report) MayRepair(i int, dead quorum.Set) error {
	if !dead.Has(i) {
		return errors.New("its process is still running")
	} else if r.hidesBlame(dead) {
		return errors.New("too much of its set is offline to tell whether the rest is up to date")
	}
	return r.checkHealed(r.All() &^ dead)
}
