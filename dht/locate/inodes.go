package locate

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// Where returns what is known about an inode, asking all subvolumes if nothing is.
func (f *Finder) Where(ctx context.Context, q *fop.Req, g fop.GFID) (*subvols.Inode, error) {
	if c := f.tree.Cached(g); c != nil {
		return c, nil
	}
	if sub, ok := f.Listed.Take(g); ok {
		f.vol.Arriving.End(sub)
		c := &subvols.Inode{Cached: sub}
		f.vol.Inodes.Set(g, c)
		return c, nil
	}
	return f.learn(ctx, q, g)
}

// learn looks an inode up and returns its cache entry. It repeats that if a concurrent fop drops the entry.
func (f *Finder) learn(ctx context.Context, q *fop.Req, g fop.GFID) (*subvols.Inode, error) {
	for range subvols.SettleTries {
		if _, err := f.LookupGFID(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: g,
			Want: subvols.LookupWant}); err != nil {
			return nil, err
		}
		if c := f.vol.Inodes.Get(g); c != nil {
			return c, nil
		}
	}
	return nil, syscall.ENOTCONN
}

// DataOf returns the subvolume with a file's data.
func (f *Finder) DataOf(ctx context.Context, q *fop.Req, g fop.GFID) (int, error) {
	c, err := f.Where(ctx, q, g)
	if err != nil {
		return 0, err
	}
	return c.Cached, nil
}

// ForgetPlace drops a file's cached location.
func (f *Finder) ForgetPlace(g fop.GFID) {
	f.vol.Inodes.Drop(g)
	f.Listed.Take(g)
}

// OnFile runs a fop on the subvolume that has the file. It waits for a migration, and follows the file.
func OnFile[R any](ctx context.Context, f *Finder, q *fop.Req, g fop.GFID, do func(i int) (R, error)) (R, error) {
	return UntilSettled(ctx, f, q, nil, func(try int) (R, error) {
		f.ClearLastingMarks(ctx, try, g)
		return onFileOnce(ctx, f, q, g, do)
	})
}

// onFileOnce is one attempt of OnFile. It returns EREMCHG if the file is migrating or has moved.
func onFileOnce[R any](ctx context.Context, f *Finder, q *fop.Req, g fop.GFID, do func(i int) (R, error)) (R,
	error) {
	var zero R
	c, err := f.Where(ctx, q, g)
	if err != nil {
		return zero, err
	}
	r, err := do(c.Cached)
	if fop.IsMoved(err) {
		f.ForgetPlace(g)
	}
	if !fop.IsGone(err) {
		return r, err
	}
	f.ForgetPlace(g)
	now, e := f.LookupGFID(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: g, Want: subvols.LookupWant})
	switch {
	case fop.IsGone(e) || e == nil && now.Iatt.IsDir():
		return zero, err
	case e != nil:
		return zero, e // it may have migrated to a subvolume that is offline
	}
	return zero, syscall.EREMCHG // it has migrated, perhaps away and back
}
