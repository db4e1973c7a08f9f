package afr

import (
	"strings"
	"sync"

	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/xlators/xlator"
)

// Unsynced remembers, across graph switches, which bricks have a mount's unsynced changes. Otherwise a new graph would
// neither wait for an offline brick that has the only copy of one, nor report its rollback. The zero value is ready,
// and it is safe for concurrent use.
type Unsynced struct {
	sets sync.Map // *lease.Unsynced, by the names of the set's bricks
}

// Sharing wraps New or the constructor of a translator that embeds a Set, so that the translators for the same bricks
// share that knowledge.
func (u *Unsynced) Sharing(create xlator.New) xlator.New {
	return func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
		x, err := create(env, opts, subvols)
		if err == nil {
			x.(interface{ share(*Unsynced) }).share(u)
		}
		return x, err
	}
}

// share has a new set use its entry in u.
func (r *replicaSet) share(u *Unsynced) {
	ours, _ := u.sets.LoadOrStore(strings.Join(r.group.Names, " "), &lease.Unsynced{})
	r.leases.UseUnsynced(ours.(*lease.Unsynced))
}
