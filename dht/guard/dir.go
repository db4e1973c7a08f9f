package guard

import (
	"context"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// dir is an open directory.
type dir struct {
	xlator.Dir
	x *Guard
	g fop.GFID
}

// Opendir counts the open handles of each directory, for xlator.Brick.InUse.
func (x *Guard) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	x.count(q.GFID, 1) // first, so that InUse cannot miss an open in progress
	r, err := x.Child.Opendir(ctx, q)
	if err != nil {
		x.count(q.GFID, -1)
		return nil, err
	}
	r.Dir = &dir{r.Dir, x, q.GFID}
	return r, nil
}

func (x *Guard) count(g fop.GFID, n int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.dirs[g] += n; x.dirs[g] == 0 {
		delete(x.dirs, g)
	}
}

func (d *dir) Close() error {
	defer d.x.count(d.g, -1)
	return d.Dir.Close()
}
