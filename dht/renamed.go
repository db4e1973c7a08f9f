package dht

import (
	"context"

	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/xlators/fop"
)

// findNewCopy returns the subvolume where the file has arrived; -1: none. All have to answer, or the old copy could
// become the file again beside the new one.
func (m *migration) findNewCopy(ctx context.Context) (int, error) {
	for i := range m.d.vol.Except(m.from) {
		r, err := m.lookupDecided(ctx, i)
		if fop.IsGone(err) {
			continue
		} else if err != nil {
			return -1, err
		}
		if _, link := m.d.vol.Linkto(r); !link && !locate.IsMigrating(&r.Iatt, r.Xattrs) {
			return i, nil
		}
	}
	return -1, nil
}
