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

// Readdirp checks a sole mark first. A directory that is distributed just afterwards has had all its names here.
func (d *dir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	if q.Hash.Sole {
		if err := d.x.belongs(ctx, q.Hash, d.g); err != nil && !fop.IsGone(err) {
			return nil, err
		}
	}
	return d.Dir.Readdirp(ctx, q)
}

func (d *dir) Close() error {
	defer d.x.count(d.g, -1)
	return d.Dir.Close()
}
