package dht

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
)

// A dead mover's marks name the subvolume of the file's other copy. That name is gone if the subvolume was removed. But
// it is also gone when a volume gets or loses its replicas: VOL-client-0 becomes VOL-replicate-0. Both copies would
// pass for the file then. So the other copy of a file with such marks is looked for on all subvolumes.

// findOldCopy returns the subvolume that may still have the old copy of file r, which subvolume i has; -1: none was
// found. The error is of a subvolume that could not be asked.
func (d *distribute) findOldCopy(ctx context.Context, i int, r *fop.LookupReply) (from int, unasked error) {
	if _, link := d.linkto(r); link {
		return -1, nil
	}
	if from, marked := d.arrivalMark(i, r.Xattrs); from >= 0 || !marked {
		return from, nil
	}
	for other := range d.except(i) {
		old, err := d.subs[other].Lookup(ctx, &fop.LookupReq{Req: unnoticed(), GFID: r.Iatt.GFID, Want: lookupWant})
		if err == nil && isMigrating(&old.Iatt, old.Xattrs) {
			return other, nil
		} else if err != nil && !fop.IsGone(err) {
			unasked = err
		}
	}
	return -1, unasked
}

// checkOnlyCopy returns an error if file r, on subvolume cached, may have an old copy. That copy would bring the
// file back after its removal. So the file keeps its names until all subvolumes can be asked.
func (d *distribute) checkOnlyCopy(ctx context.Context, cached int, r *fop.LookupReply) error {
	from, err := d.findOldCopy(ctx, cached, r)
	if from >= 0 {
		return &migrating{from, r.Iatt.GFID}
	}
	return err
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
