package safety

import "github.com/gofs/gofs/cluster/quorum"

// Divides reports whether two parts of the set can both be quorums.
func (r *Report) Divides() bool { return r.rule.Divides() }

// isQuorum applies the clients' rule, whose positions leave out the hidden bricks.
func (r *Report) isQuorum(s quorum.Set) bool {
	var seen quorum.Set
	for i := range (s & r.Known()).Each {
		seen |= quorum.Of((r.Known() & quorum.All(i)).Len())
	}
	return r.rule.Met(seen)
}

// CouldServe reports whether the bricks in s are enough for clients, once they are online and have caught up.
func (r *Report) CouldServe(s quorum.Set) bool {
	return r.Known() == 0 || r.Data(s&r.Known()) != 0 && r.isQuorum(s)
}

// Serves reports whether the bricks in s are enough for clients now.
func (r *Report) Serves(s quorum.Set) bool {
	return r.CouldServe(s) && (s.Len() != 1 || s&r.behind == 0)
}

// mayActAlone reports whether the bricks in s can have taken a change without the others. The options or the size of
// the set may have been different at the time, so any half of it counts too, as if that had the first brick.
func (r *Report) mayActAlone(s quorum.Set) bool {
	return !r.rule.Dispersed && (r.isQuorum(s) || r.isHalf(s))
}

// isHalf reports whether s has half of the set or more.
func (r *Report) isHalf(s quorum.Set) bool { return 2*s.Len() >= len(r.names) }

// MayAdmit reports whether a new, empty brick may serve, if the bricks in marked have recorded that it lacks everything
// and those in unmarked have not. It must have a source to be healed from, and must not pass for good in a majority.
func (r *Report) MayAdmit(marked, unmarked quorum.Set) bool {
	return r.Data(marked).Len() >= r.need() && !r.isHalf(unmarked)
}

// NeedsMajority reports whether every change has taken several bricks, of which any other quorum has one. A fixed count
// does not qualify, since it may have been lower.
func (r *Report) NeedsMajority() bool { return r.rule.Dispersed || len(r.names) > 2 && !r.lax }

// leavesBehind reports whether s has one brick of a pair, and the other may lack changes.
func (r *Report) leavesBehind(s quorum.Set) bool { return s&r.pair != 0 && r.behind&^s != 0 }

// hidesBlame reports whether several bricks may have taken a change of which the others know nothing.
func (r *Report) hidesBlame(s quorum.Set) bool { return s.Len() > 1 && r.mayActAlone(s) }

// MayBeAhead reports whether the bricks in s may have changes that the others lack without knowing it.
func (r *Report) MayBeAhead(s quorum.Set) bool { return r.leavesBehind(s) || r.hidesBlame(s) }

// MayServeAlone reports whether brick i can have changes of which no other brick has a record.
func (r *Report) MayServeAlone(i int) bool {
	if r.pair.Has(i) {
		return r.leavesBehind(quorum.Of(i))
	}
	return !r.arbiters.Has(i) && r.mayActAlone(quorum.Of(i))
}

// need is how many good copies it takes to read a file.
func (r *Report) need() int {
	if r.rule.Dispersed {
		return r.rule.Count
	}
	return 1
}
