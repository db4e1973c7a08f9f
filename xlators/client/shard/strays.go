package shard

import (
	"context"
	"fmt"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A sweep is one walk of the volume in search of stray data.
type sweep struct {
	*sharder
	req   fop.Req
	tails map[fop.GFID]tail
}

// A tail is the last shard of a file, other than its base file.
type tail struct{ n, size int64 }

// RemoveStrays removes whatever crashed clients have left beyond the ends of files. That is for GlusterFS, which would
// show it when it extends them. x must come from New. Other clients may go on working.
func RemoveStrays(ctx context.Context, x xlator.Xlator) error {
	w := &sweep{sharder: x.(*sharder), req: unnoticed(&fop.Req{}), tails: map[fop.GFID]tail{}}
	err := w.visit(ctx, fop.ShardDir, func(name string, a *fop.Iatt) error {
		if g, n, ok := parseName(name); ok && n > w.tails[g].n {
			w.tails[g] = tail{n, int64(a.Size)}
		}
		return nil
	})
	if err == nil {
		err = w.walk(ctx, fop.RootGFID)
	}
	if err != nil {
		return err
	}
	return xlator.SyncFS(ctx, w.Child, w.req)
}

// visit calls f with each entry of a directory, which need not exist.
func (w *sweep) visit(ctx context.Context, dir fop.GFID, f func(name string, a *fop.Iatt) error) error {
	r, err := w.Child.Opendir(ctx, &fop.OpendirReq{Req: w.req, GFID: dir})
	if err != nil {
		return unlessGone(err)
	}
	defer r.Dir.Close()
	list := fop.ReaddirpReq{Req: w.req, Size: 128 << 10}
	return unlessGone(xlator.ListAll(ctx, r.Dir, list, func(es []fop.Dirent) error {
		for _, e := range es {
			if e.Name == "." || e.Name == ".." || isHidden(e.Iatt.GFID) {
				continue
			}
			if e.Iatt.Nlink == 0 { // its attributes are not known
				found, err := w.Child.Lookup(ctx, &fop.LookupReq{Req: w.req, Parent: dir, Name: e.Name})
				if fop.IsGone(err) {
					continue
				} else if err != nil {
					return fmt.Errorf("%s: %w", e.Name, err)
				}
				e.Iatt = found.Iatt
			}
			if err := unlessGone(f(e.Name, &e.Iatt)); err != nil {
				return fmt.Errorf("%s: %w", e.Name, err)
			}
			w.forget(e.Iatt.GFID)
		}
		return nil
	}))
}

func (w *sweep) walk(ctx context.Context, dir fop.GFID) error {
	return w.visit(ctx, dir, func(_ string, a *fop.Iatt) error {
		if a.IsDir() {
			return w.walk(ctx, a.GFID)
		}
		rec, ok := parseRecord(a.Sharding)
		if !ok {
			return nil
		}
		last := w.tails[a.GFID]
		if end := max(int64(a.Size), min(last.n, maxSize/rec.blockSize-1)*rec.blockSize+last.size); end > rec.size {
			return w.trimFile(ctx, a.GFID, end)
		}
		return nil
	})
}

// trimFile is change.trim for a file that is not being changed.
func (w *sweep) trimFile(ctx context.Context, g fop.GFID, end int64) error {
	in := w.get(g)
	defer in.put()
	c, err := in.begin(ctx, &w.req, anywhere)
	if err != nil {
		return err
	}
	defer c.finish()
	if err := w.syncInode(ctx, &c.req, g); err != nil { // as in shrink
		return err
	} else if err := c.trim(ctx, end); err != nil {
		return err
	}
	_, err = c.commit(ctx, c.was)
	return err
}
