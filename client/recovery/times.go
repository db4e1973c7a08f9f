package recovery

import (
	"context"
	"sync"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A change bears its client's time, and bricks move no time back, so that replicas agree in whichever order changes
// reach them. A change is therefore hidden if the inode already has a later time: another client's clock is ahead, or
// the change has waited out an outage. NFS clients, backups and the replay go by ctime and mtime, and would miss it.
//
// So a client that finds its change hidden touches the inode, with the first time that shows. It does not give the
// change itself that time, because new files would inherit it from their directory.

const (
	// clockTick is how far clocks may differ and count as one. A local filesystem's times can be as coarse.
	clockTick = 10 * time.Millisecond
	// longestOverlap is how far a change may be overtaken and count as simultaneous with the other. Without it, clients
	// that share a directory would touch it all the time.
	longestOverlap = time.Second
	// mostTouches bounds the attempts to pass other clients' times. Beyond it, those keep moving them anyway.
	mostTouches = 3
)

// timesKeeper makes the changes that go through it show in their inodes' times. The Client calls show for those that go
// through an open file.
type timesKeeper struct {
	xlator.Pass
	front FrontEnd

	mu       sync.Mutex
	recalled recent[fop.GFID, bool] // guarded by mu; another client has changed these since latest has asked
}

// What a change has to move.
const (
	ctimeOnly = false
	andMtime  = true
)

// TimeForData returns the Caller.Time for a change of a file's data, given its last known attributes. That is the first
// time that moves the mtime, so that a stream of writes needs no touches. They remain where only the ctime is ahead:
// with that as its mtime, make would take the file for up to date.
func TimeForData(now fop.Time, known fop.Iatt) fop.Time {
	last := known.Mtime
	if known.Ctime.Before(last) { // a program has set mtime into the future
		last = known.Ctime
	}
	return now.Later(last.Add(time.Nanosecond))
}

// isHidden reports whether a change at t has left ctime as it was. before may be zero.
func isHidden(t, before, after fop.Time) bool {
	if !t.Before(after) && before != after {
		return false
	}
	return t.Add(longestOverlap).Before(after) || fop.TimeOf(time.Now().Add(clockTick)).Before(after)
}

// show follows a successful change of g, and updates post. pre may be nil. The change has taken effect, so it does not
// fail if the touch does.
//
// The replay touches only directories, since it would take a later ctime of a file for another client's.
func (k *timesKeeper) show(ctx context.Context, q *fop.Req, g fop.GFID, pre, post *fop.Iatt, mtime bool) {
	if q.Caller == nil || !q.ByProgram() || post.Known() && post.Nlink == 0 {
		return
	}
	t := q.Caller.Time
	if t.IsZero() || t == fop.Unnoticed {
		return
	}
	now, before := k.latest(ctx, q, g, post), fop.Time{}
	if pre != nil {
		before = pre.Ctime
	}
	if !isHidden(t, before, now.Ctime) {
		return
	}
	// The mtime may have moved although the ctime has not.
	mtime = mtime && (now.Mtime != t || pre != nil && pre.Mtime == t)
	for range mostTouches {
		touch := touchAfter(q, g, &now, mtime)
		r, err := k.Child.Setattr(ctx, touch)
		if err != nil || !r.Post.Known() {
			return
		}
		if now = r.Post; post.Known() || post.Flags&fop.IattPartial != 0 {
			post.Mtime, post.Ctime = now.Mtime, now.Ctime
		}
		if now.Ctime == touch.Caller.Time {
			return
		}
	}
}

// touchAfter returns the request that moves the times a on, for the user of q. It leaves the writer stamp alone.
func touchAfter(q *fop.Req, g fop.GFID, a *fop.Iatt, mtime bool) *fop.SetattrReq {
	by := *q.Caller
	by.Role, by.Time = fop.Translator, a.Ctime.Add(time.Nanosecond)
	touch := &fop.SetattrReq{Req: fop.Req{Caller: &by, Breaker: q.Breaker, Acknowledged: q.Acknowledged}, GFID: g}
	if mtime {
		touch.Valid, touch.Mtime = fop.SetMtime|fop.OnlyLater, by.Time
		if a.Ctime.Before(a.Mtime) { // a program has set it into the future, which ends with a change
			touch.Valid = fop.SetMtime
		}
	}
	return touch
}

// latest returns the times of g after a change that has left post. On a distributed volume that is of one copy of a
// directory, and others may have later times. We ask them only if the front end's attributes may be out of date.
func (k *timesKeeper) latest(ctx context.Context, q *fop.Req, g fop.GFID, post *fop.Iatt) fop.Iatt {
	if post.Known() {
		return *post
	}
	if k.takeRecall(g) || q.Acknowledged {
		if r, err := k.Child.Stat(ctx, &fop.StatReq{Req: fop.Req{Caller: q.Caller}, GFID: g}); err == nil {
			return r.Iatt
		}
	}
	a := *post
	if n := k.front.Inode(g); n != nil && n.attrs != nil {
		known := n.attrs.Newest()
		a.MergeTimes(&known)
	}
	return a
}

// noteRecall is called when another client changes g.
func (k *timesKeeper) noteRecall(g fop.GFID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.recalled.put(g, true)
}

// takeRecall reports whether noteRecall has been called for g since the last time.
func (k *timesKeeper) takeRecall(g fop.GFID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	was, _ := k.recalled.get(g)
	if was {
		k.recalled.put(g, false)
	}
	return was
}

// showNames is show for an inode that has gained or lost a name.
func (k *timesKeeper) showNames(ctx context.Context, q *fop.Req, post *fop.Iatt) {
	if !q.Acknowledged && post.Known() {
		k.show(ctx, q, post.GFID, nil, post, ctimeOnly)
	}
}

// inParent follows a request that has made a name in dir, and passes its result on.
func (k *timesKeeper) inParent(ctx context.Context, q *fop.Req, dir fop.GFID, r *fop.EntryReply,
	err error) (*fop.EntryReply, error) {
	if err == nil {
		k.show(ctx, q, dir, &r.PreDir, &r.PostDir, andMtime)
	}
	return r, err
}

// onInode is inParent for a change of the inode g itself.
func (k *timesKeeper) onInode(ctx context.Context, q *fop.Req, g fop.GFID, mtime bool, r *fop.InodeReply,
	err error) (*fop.InodeReply, error) {
	if err == nil && !q.Acknowledged {
		k.show(ctx, q, g, &r.Pre, &r.Post, mtime)
	}
	return r, err
}

func (k *timesKeeper) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	r, err := k.Child.Create(ctx, q)
	if err == nil {
		k.show(ctx, &q.Req, q.Parent, &r.PreDir, &r.PostDir, andMtime)
	}
	return r, err
}

func (k *timesKeeper) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	r, err := k.Child.Mkdir(ctx, q)
	return k.inParent(ctx, &q.Req, q.Parent, r, err)
}

func (k *timesKeeper) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	r, err := k.Child.Mknod(ctx, q)
	return k.inParent(ctx, &q.Req, q.Parent, r, err)
}

func (k *timesKeeper) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	r, err := k.Child.Symlink(ctx, q)
	return k.inParent(ctx, &q.Req, q.Parent, r, err)
}

func (k *timesKeeper) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	r, err := k.Child.Link(ctx, q)
	if err == nil {
		k.showNames(ctx, &q.Req, &r.Iatt)
	}
	return k.inParent(ctx, &q.Req, q.Parent, r, err)
}

func (k *timesKeeper) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	r, err := k.Child.Unlink(ctx, q)
	if err == nil {
		k.showNames(ctx, &q.Req, &r.Iatt)
		k.show(ctx, &q.Req, q.Parent, &r.PreDir, &r.PostDir, andMtime)
	}
	return r, err
}

func (k *timesKeeper) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	r, err := k.Child.Rmdir(ctx, q)
	if err == nil {
		k.show(ctx, &q.Req, q.Parent, &r.PreDir, &r.PostDir, andMtime)
	}
	return r, err
}

func (k *timesKeeper) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	r, err := k.Child.Rename(ctx, q)
	if err != nil {
		return r, err
	}
	k.showNames(ctx, &q.Req, &r.Iatt)
	k.showNames(ctx, &q.Req, &r.Replaced)
	if k.show(ctx, &q.Req, q.NewParent, &r.PreNewDir, &r.PostNewDir, andMtime); q.OldParent == q.NewParent {
		r.PostOldDir = r.PostNewDir
	} else {
		k.show(ctx, &q.Req, q.OldParent, &r.PreOldDir, &r.PostOldDir, andMtime)
	}
	return r, nil
}

func (k *timesKeeper) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	r, err := k.Child.Setattr(ctx, q)
	if q.Valid&(fop.SetCtime|fop.Accessed) != 0 { // these are no changes
		return r, err
	}
	return k.onInode(ctx, &q.Req, q.GFID, ctimeOnly, r, err)
}

func (k *timesKeeper) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	r, err := k.Child.Truncate(ctx, q)
	return k.onInode(ctx, &q.Req, q.GFID, andMtime, r, err)
}

func (k *timesKeeper) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	r, err := k.Child.Setxattr(ctx, q)
	return k.onInode(ctx, &q.Req, q.GFID, ctimeOnly, r, err)
}

func (k *timesKeeper) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	r, err := k.Child.Removexattr(ctx, q)
	return k.onInode(ctx, &q.Req, q.GFID, ctimeOnly, r, err)
}
