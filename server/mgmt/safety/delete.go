package safety

import "github.com/gofs/gofs/cluster/quorum"

// IsFilled reports whether the new brick i is online, and no online brick blames it. It does not wait for an offline
// one, whose own repair comes next. The report must have been asked about brick i alone.
func (r *Report) IsFilled(i int) bool {
	return r.Online.Has(i) && r.failed == 0 && len(r.missed) == 0 && r.Data(r.Online&^quorum.Of(i)).Len() >= r.need()
}

// MayDelete reports whether the brick that brick i has replaced may be deleted. If the other copies were lost
// meanwhile, it would be all that is left, and likewise for blocks that have rotted elsewhere. The report must have
// been asked about brick i alone.
//
// All bricks of the set have to vouch for the new one. But if the old one takes the space in which a silent brick among
// wanting could be rebuilt, it is enough that the others know of every change.
func (r *Report) MayDelete(i int, wanting quorum.Set) bool {
	switch silent := r.silent(); {
	case len(r.missed)+len(r.corrupt) > 0 || r.sampled != 0 || r.unrepairable:
		return false
	case silent == 0:
		return true
	case silent.Has(i) || silent&wanting == 0:
		return false
	case r.pair.Has(i):
		return !r.behind.Has(i)
	default:
		return !r.mayActAlone(silent) && (r.All()&^silent).Len() >= r.need()
	}
}
