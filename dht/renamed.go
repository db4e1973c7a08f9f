package dht

import (
	"context"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// A dead mover's marks name the subvolume of the file's other copy. That name is gone if the subvolume was removed. But
// it is also gone when a volume gets or loses its replicas: VOL-client-0 becomes VOL-replicate-0. Both copies would
// pass for the file then. So the other copy of a file with such marks is looked for on all subvolumes.

// arrivedFromUnknown reports whether a file has a mark of its arrival, with a name that no subvolume has.
// comesFrom finds no old copy for such a file, though one may be left.
func (d *distribute) arrivedFromUnknown(r *fop.LookupReply) bool {
	if _, link := d.linkto(r); link {
		return false
	}
	for _, name := range []string{layout.ArrivedXattr, layout.LinktoXattr} {
		if v, ok := fop.XattrOf(r.Xattrs, name); ok {
			return d.subvolumeCalled(v) < 0
		}
	}
	return false
}

// findOldCopy returns the subvolume that file g has left for subvolume to, if its copy there is still marked; else -1.
// A subvolume that does not answer is passed over. Mostly the old one was removed, and the file has to stay in use.
func (d *distribute) findOldCopy(ctx context.Context, g fop.GFID, to int) int {
	for i := range d.except(to) {
		r, err := d.subs[i].Lookup(ctx, &fop.LookupReq{Req: unnoticed(), GFID: g, Want: lookupWant})
		if err == nil && isMigrating(&r.Iatt, r.Xattrs) {
			return i
		}
	}
	return -1
}

// findNewCopy returns the subvolume where the file has arrived; -1: none. All have to answer, or the old copy could
// become the file again beside the new one.
func (m *migration) findNewCopy(ctx context.Context) (int, error) {
	for i := range m.d.except(m.from) {
		r, err := m.lookupDecided(ctx, i)
		if fop.IsGone(err) {
			continue
		} else if err != nil {
			return -1, err
		}
		if _, link := m.d.linkto(r); !link && !isMigrating(&r.Iatt, r.Xattrs) {
			return i, nil
		}
	}
	return -1, nil
}
