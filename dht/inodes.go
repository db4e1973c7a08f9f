package dht

import (
	"context"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// where returns what is known about an inode, asking all subvolumes if nothing is.
func (d *distribute) where(ctx context.Context, q *fop.Req, g fop.GFID) (*knownInode, error) {
	if c := d.inodes.get(g); c != nil {
		return c, nil
	}
	if sub, ok := d.listed.take(g); ok {
		d.arriving.end(sub)
		c := &knownInode{cached: sub}
		d.inodes.set(g, c)
		return c, nil
	}
	return d.learn(ctx, q, g)
}

// learn looks an inode up, and returns what is known of it then. Another fop may forget that at once, for example
// since the file migrates. So it is looked up again (rebalanced replica 3, seed 1000009744).
func (d *distribute) learn(ctx context.Context, q *fop.Req, g fop.GFID) (*knownInode, error) {
	for range settleTries {
		if _, err := d.lookupGFID(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: g,
			Want: lookupWant}); err != nil {
			return nil, err
		}
		if c := d.inodes.get(g); c != nil {
			return c, nil
		}
	}
	return nil, syscall.ENOTCONN
}

// dataOf returns the subvolume with the data of a file that was just looked up. Its context may be gone all the same:
// Forget may come late, after the layer above has looked the file up again.
func (d *distribute) dataOf(ctx context.Context, q *fop.Req, g fop.GFID) (int, error) {
	c, err := d.where(ctx, q, g)
	if err != nil {
		return 0, err
	}
	return c.cached, nil
}

// forgetPlace forgets on which subvolume a file is.
func (d *distribute) forgetPlace(g fop.GFID) {
	d.inodes.drop(g)
	d.listed.take(g)
}

// onFile does a fop on the subvolume that has the file. If it is not there any more it is looked for once. While it
// migrates it is waited for.
func onFile[R any](ctx context.Context, d *distribute, q *fop.Req, g fop.GFID, do func(i int) (R, error)) (R, error) {
	return untilSettled(ctx, d, q, nil, func(try int) (R, error) {
		d.clearLastingMarks(ctx, try, g)
		return onFileOnce(ctx, d, q, g, do)
	})
}

// onFileOnce is one try of onFile. EREMCHG: the file migrates, or has done so.
func onFileOnce[R any](ctx context.Context, d *distribute, q *fop.Req, g fop.GFID, do func(i int) (R, error)) (R,
	error) {
	var zero R
	c, err := d.where(ctx, q, g)
	if err != nil {
		return zero, err
	}
	r, err := do(c.cached)
	if fop.IsMoved(err) {
		d.forgetPlace(g)
	}
	if !fop.IsGone(err) {
		return r, err
	}
	d.forgetPlace(g)
	now, e := d.lookupGFID(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: g, Want: lookupWant})
	switch {
	case fop.IsGone(e) || e == nil && now.Iatt.IsDir():
		return zero, err
	case e != nil:
		return zero, e // it may have migrated to a subvolume that is away
	}
	return zero, syscall.EREMCHG // it has migrated, perhaps away and back
}

var attrsChanged, xattrsChanged = []string{layout.ChangedXattr}, []string{layout.XattrsChangedXattr}

// change does a modifying fop on a file's subvolume or on all copies of a directory; timeIn as for changeCopies.
func change[R any](ctx context.Context, d *distribute, q *fop.Req, g fop.GFID, timeIn []string,
	do func(i int) (R, error)) (R, error) {
	if d.single() {
		return onSingle(ctx, d, fop.LookupReq{Req: *q, GFID: g}, do)
	}
	c, err := d.where(ctx, q, g)
	if err != nil {
		var zero R
		return zero, err
	}
	if c.isDir() {
		// A change that comes first to another copy than the mds may be evened out, and that copy may become the mds.
		// So a lookup finds the mds anew, and evens out copies that are behind. The change itself reports any error.
		d.lookupGFID(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: g, Want: lookupWant})
		if now := d.inodes.get(g); now != nil {
			c = now
		}
		if c.maybeBare { // with the change they would count as right, and the others would lose their attributes
			var zero R
			return zero, syscall.ENOTCONN
		}
		return changeCopies(ctx, d, q, g, c, timeIn, do)
	}
	return onFile(ctx, d, q, g, do)
}

// read does a reading fop on a file's subvolume or on one copy of a directory.
func read[R any](ctx context.Context, d *distribute, q *fop.Req, g fop.GFID, do func(i int) (R, error)) (R, error) {
	if d.single() {
		return onSingle(ctx, d, fop.LookupReq{Req: *q, GFID: g}, do)
	}
	c, err := d.where(ctx, q, g)
	if err != nil {
		var zero R
		return zero, err
	}
	if !c.isDir() {
		return onFile(ctx, d, q, g, do)
	}
	r, _, err := onCopy(d, c, do)
	return r, err
}

// onCopy does a fop on the copy of a directory whose attributes count, or, if that is away, on another one; at says
// which. A copy may be missing since its subvolume was away when the directory was made. So ENOENT from another copy
// does not mean that the directory is gone.
func onCopy[R any](d *distribute, c *knownInode, do func(i int) (R, error)) (r R, at int, err error) {
	if r, err = do(c.mds); !fop.IsDown(err) {
		return r, c.mds, err
	}
	for i := range d.except(c.mds) {
		if o, e := do(i); !fop.IsDown(e) && !fop.IsGone(e) {
			return o, i, e
		}
	}
	return r, c.mds, err
}

func (d *distribute) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	if d.single() {
		r, err := read(ctx, d, &q.Req, q.GFID, func(i int) (*fop.StatReply, error) { return d.subs[i].Stat(ctx, q) })
		if err == nil && r.Iatt.IsDir() {
			showDir(&r.Iatt)
		}
		return r, err
	}
	c, err := d.where(ctx, &q.Req, q.GFID)
	if err != nil {
		return nil, err
	}
	if c.isDir() {
		l, err := d.lookupGFID(ctx, &fop.LookupReq{Req: q.Req, GFID: q.GFID, Want: lookupWant})
		if err != nil {
			return nil, err
		}
		return &fop.StatReply{Iatt: l.Iatt}, nil
	}
	return onFile(ctx, d, &q.Req, q.GFID, func(i int) (*fop.StatReply, error) { return d.subs[i].Stat(ctx, q) })
}

// Setattr answers for a directory with the latest times of its copies and their highest link count, as lookup does.
// Names are made on one copy, whose times then are later than those of the others. A copy may lack a subdirectory.
func (d *distribute) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	var mu sync.Mutex
	var latest fop.Iatt // guarded by mu
	r, err := change(ctx, d, &q.Req, q.GFID, attrsChanged, func(i int) (*fop.InodeReply, error) {
		r, err := d.subs[i].Setattr(ctx, q)
		if err == nil && r.Post.IsDir() {
			mu.Lock()
			defer mu.Unlock()
			if !latest.Known() { // times before 1970 are earlier than those of no copy
				latest = r.Post
			}
			latest.MergeTimes(&r.Post)
			latest.Nlink = max(latest.Nlink, r.Post.Nlink)
		}
		return r, err
	})
	if err == nil && r.Post.IsDir() {
		r.Post.Atime, r.Post.Mtime, r.Post.Ctime = latest.Atime, latest.Mtime, latest.Ctime
		r.Post.Nlink = latest.Nlink
		showDir(&r.Pre)
		showDir(&r.Post)
	}
	return r, err
}

func (d *distribute) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return growing(ctx, d, q.GFID, 0, func() (*fop.InodeReply, error) {
		return read(ctx, d, &q.Req, q.GFID, func(i int) (*fop.InodeReply, error) { return d.subs[i].Truncate(ctx, q) })
	})
}

func (d *distribute) Readlink(ctx context.Context, q *fop.ReadlinkReq) (*fop.ReadlinkReply, error) {
	return read(ctx, d, &q.Req, q.GFID, func(i int) (*fop.ReadlinkReply, error) { return d.subs[i].Readlink(ctx, q) })
}

func (d *distribute) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	if isVirtual(q.Name) && !d.single() {
		return d.virtual(ctx, q)
	}
	return read(ctx, d, &q.Req, q.GFID, func(i int) (*fop.GetxattrReply, error) { return d.subs[i].Getxattr(ctx, q) })
}

// State answers questions about inodes. Those about a brick are for its own clients.
func (d *distribute) State(ctx context.Context, q *fop.StateReq) (*fop.StateReply, error) {
	switch q.Ask {
	case fop.AskEarly:
		return &fop.StateReply{Yes: d.askEarly(ctx, q)}, nil
	case fop.AskGrant:
		return &fop.StateReply{Grant: d.askGrant(ctx, q)}, nil
	case fop.AskLinks:
		return read(ctx, d, &q.Req, q.GFID, func(i int) (*fop.StateReply, error) { return d.subs[i].State(ctx, q) })
	case fop.AskOthersOpen, fop.TellHeal, fop.TellDecideAttributes: // where Inodelk goes
		if d.single() {
			return d.subs[0].State(ctx, q)
		}
		c, err := d.where(ctx, &q.Req, q.GFID)
		if err != nil {
			return nil, err
		}
		if !c.isDir() {
			return d.subs[c.cached].State(ctx, q)
		}
	case fop.AskScarce: // no subvolume would own to such a file
		for _, sub := range d.subs {
			if r, err := sub.State(ctx, q); err == nil && r.Yes {
				return r, nil
			}
		}
		return &fop.StateReply{}, nil
	case fop.TellDecideNames:
		if err := d.decideNames(ctx, &q.Req, q.GFID, q.Again); err != nil {
			return nil, err
		}
		return &fop.StateReply{}, nil
	}
	return nil, syscall.EOPNOTSUPP
}

func (d *distribute) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	changed := xattrsChanged
	if slices.ContainsFunc(q.Xattrs, func(x fop.Xattr) bool { return strings.HasPrefix(x.Name, "system.posix_acl_") }) {
		changed = slices.Concat(xattrsChanged, attrsChanged) // an ACL changes the mode
	}
	return d.inodeReply(change(ctx, d, &q.Req, q.GFID, changed, func(i int) (*fop.InodeReply, error) {
		return d.subs[i].Setxattr(ctx, q)
	}))
}

// inodeReply finishes the reply of a subvolume that changed an inode. Of a directory, one copy does not know the times.
func (d *distribute) inodeReply(r *fop.InodeReply, err error) (*fop.InodeReply, error) {
	if err == nil && r.Post.IsDir() {
		d.showParent(&r.Pre, &r.Post)
	}
	return r, err
}

func (d *distribute) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return d.inodeReply(change(ctx, d, &q.Req, q.GFID, xattrsChanged, func(i int) (*fop.InodeReply, error) {
		return d.subs[i].Removexattr(ctx, q)
	}))
}

func (d *distribute) Xattrop(ctx context.Context, q *fop.XattropReq) (*fop.XattropReply, error) {
	return change(ctx, d, &q.Req, q.GFID, xattrsChanged, func(i int) (*fop.XattropReply, error) {
		return d.subs[i].Xattrop(ctx, q)
	})
}

// Inodelk and Entrylk of the layers above go where the inode's state lives.
func (d *distribute) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	return d.locked(ctx, &q.Req, q.GFID, func(i int) (*fop.LockReply, error) { return d.subs[i].Inodelk(ctx, q) })
}

func (d *distribute) Entrylk(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	return d.locked(ctx, &q.Req, q.GFID, func(i int) (*fop.LockReply, error) { return d.subs[i].Entrylk(ctx, q) })
}

// locked takes a lock on a file's subvolume, or on the copy of a directory that
// counts, and nowhere else: two clients must meet.
func (d *distribute) locked(ctx context.Context, q *fop.Req, g fop.GFID,
	do func(i int) (*fop.LockReply, error)) (*fop.LockReply, error) {
	if d.single() {
		return do(0)
	}
	c, err := d.where(ctx, q, g)
	if err != nil {
		return nil, err
	}
	if c.isDir() {
		return do(c.mds)
	}
	return do(c.cached)
}

// Release makes all subvolumes durable if there are no items, which would say what is meant, or if one is about names,
// which are on all. If a subvolume is away or cannot, the marks stay, and the locks go.
func (d *distribute) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if d.single() {
		return d.subs[0].Release(ctx, q)
	}
	var failed error
	if q.Sync && (len(q.Items) == 0 || slices.ContainsFunc(q.Items, func(it fop.ReleaseItem) bool {
		return it.Entry
	})) {
		for _, a := range xlator.Each(len(d.subs), func(i int) (*fop.ReleaseReply, error) {
			return d.subs[i].Release(ctx, &fop.ReleaseReq{Req: q.Req, Sync: true})
		}) {
			if a.Err != nil {
				failed = a.Err
			}
		}
	}
	out := &fop.ReleaseReply{Errnos: make([]uint32, len(q.Items))}
	for k, it := range q.Items {
		if failed != nil {
			it.Undo, it.EntryDelete = nil, nil
		}
		one := &fop.ReleaseReq{Req: q.Req, Sync: q.Sync, Items: []fop.ReleaseItem{it}}
		r, err := read(ctx, d, &q.Req, it.GFID, func(i int) (*fop.ReleaseReply, error) {
			return d.subs[i].Release(ctx, one)
		})
		if err != nil {
			out.Errnos[k] = uint32(fop.Errno(err))
		} else if len(r.Errnos) == 1 {
			out.Errnos[k] = r.Errnos[0]
		}
	}
	if failed != nil {
		return nil, failed
	}
	return out, nil
}

func (d *distribute) Forget(ctx context.Context, q *fop.ForgetReq) (*fop.Empty, error) {
	for _, g := range q.GFIDs {
		d.inodes.drop(g)
	}
	for _, s := range d.subs {
		s.Forget(ctx, q) // a hint; nothing depends on it
	}
	return &fop.Empty{}, nil
}

// Disconnect tells all subvolumes.
func (d *distribute) Disconnect(ctx context.Context, q *fop.DisconnectReq) (*fop.Empty, error) {
	xlator.Wind(ctx, d.subs, xlator.Xlator.Disconnect, q)
	return &fop.Empty{}, nil
}
