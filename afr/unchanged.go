package afr

import (
	"cmp"
	"context"
	"math"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/lease"
	"github.com/gofs/gofs/xlators/fop"
)

// holdToDelete is hold for an unlink or rename. If u is not nil, it also leases that file, so that no other client can
// change it between the check of its stamp and its deletion. The caller must call letGo for both results.
func (r *replicaSet) holdToDelete(ctx context.Context, q *fop.Req, u *fop.Unchanged,
	places ...place) (held, file []heldPlace, err error) {
	if held, err = r.hold(ctx, q, places...); err != nil || u == nil {
		return held, nil, err
	}
	r.letGo(held) // hold has healed the directories, which could wait for the file's lease; and that comes first

	in, touches := r.leases.Get(u.GFID), lease.Range(0, math.MaxInt64).Exclusive()
	l, err := r.leases.Begin(ctx, q, in, changes.Data, touches)
	if err != nil {
		r.leases.Put(in)
		return nil, nil, err
	}
	file = []heldPlace{{in: in, lease: l, touches: touches}}
	if held, err = r.holdOnce(ctx, q, places); err == nil {
		err = r.checkUnchanged(ctx, l, u)
	}
	if err != nil {
		r.letGo(held)
		r.letGo(file)
		return nil, nil, err
	}
	return held, file, nil
}

// checkUnchanged checks the stamp of a file under its lease, which a lost connection may have ended by now.
func (r *replicaSet) checkUnchanged(ctx context.Context, l *lease.Lease, u *fop.Unchanged) error {
	if err := r.reader.CheckLease(l, changes.Data); err != nil {
		return err
	}
	members := l.Members(r.group.View())
	return cmp.Or(r.checkWriter(ctx, l, changes.Data, u.Check),
		r.leases.Enough(l, l.Good(changes.Data)&members, members))
}

// checkStillNamed returns fop.ErrOtherWriter if u's name, which is held in h, no longer leads to it. u may be nil.
func (r *replicaSet) checkStillNamed(ctx context.Context, q *fop.Req, u *fop.Unchanged, h heldPlace) error {
	if u == nil {
		return nil
	}
	found, err := r.lookupLeased(ctx, q, h.lease, u.Parent, u.Name)
	if err == nil && found.GFID != u.GFID {
		return fop.ErrOtherWriter
	}
	return err
}
