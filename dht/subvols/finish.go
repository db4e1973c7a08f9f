package subvols

import (
	"context"
	"sync"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A linkto file may be removed only once the removal of its name is durable, which takes a sync. But the application
// need not wait for that: a linkto file without a file is what a crashed client leaves, and any lookup removes it. So
// in a delegated directory, where no other client is likely to wait for the name, it is removed in the background. The
// name stays locked until then.

// mostFinishing bounds the linkto files that are being removed in the background.
const mostFinishing = 256

// finishing has the locks on the names whose linkto files are being removed in the background.
type finishing struct {
	mu    sync.Mutex
	locks map[fop.Link]*NameLock // guarded by mu
}

// DropLinktoOnUnlock has Unlock remove the locked name's linkto file, which has the GFID g. The name is gone from
// subvolume data, by a change of the directories dirs that is made durable first: a power loss must not bring the name
// back without its linkto file. If a step fails, the linkto file is left for a lookup.
func (l *NameLock) DropLinktoOnUnlock(q fop.Req, g fop.GFID, data int, dirs ...fop.GFID) {
	l.linkto = g
	l.last = func(ctx context.Context) {
		if l.v.MakeDurable(ctx, &q, data, dirs...) == nil {
			l.v.DropLinkto(ctx, new(NameLocks{l}.On(q, l.sub)), l.sub, l.q.GFID, l.q.Name, g)
		}
	}
}

// finishLater starts finishNow in the background, or returns false.
func (l *NameLock) finishLater() bool {
	f, name := &l.v.finishing, fop.Link{Parent: l.q.GFID, Name: l.q.Name}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !l.IsDelegated() || len(f.locks) >= mostFinishing || f.locks[name] != nil {
		return false
	}
	earlier := f.pending(removing(l.sub, l.linkto))
	f.locks[name], l.finished = l, make(chan struct{})
	l.v.Work.Go(func() {
		awaitAll(earlier)
		l.finishNow(xlator.Answered()) // a buffered change may wait for it
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.locks, name)
		close(l.finished)
	})
	return true
}

// AwaitFinish waits for this client's background work on a name, or on AllNames. A request that overtook it would be
// correct, but would stumble over the linkto file and the lock.
func (v *Volume) AwaitFinish(dir fop.GFID, name string) {
	f := &v.finishing
	if name == AllNames {
		f.await(func(l *NameLock) bool { return l.q.GFID == dir })
		return
	}
	f.mu.Lock()
	l := f.locks[fop.Link{Parent: dir, Name: name}]
	f.mu.Unlock()
	if l != nil {
		<-l.finished
	}
}

// removing selects the locks under which a linkto file of g is removed from sub. Those of one file are links to one
// inode, so their changes have to take turns: replicas must agree on which of them deletes it.
func removing(sub int, g fop.GFID) func(*NameLock) bool {
	return func(l *NameLock) bool { return l.sub == sub && l.linkto == g }
}

// await waits for the background work under the locks for which due is true.
func (f *finishing) await(due func(*NameLock) bool) {
	f.mu.Lock()
	pending := f.pending(due)
	f.mu.Unlock()
	awaitAll(pending)
}

// pending returns the locks for which due is true. mu is held.
func (f *finishing) pending(due func(*NameLock) bool) (locks []*NameLock) {
	for _, l := range f.locks {
		if due(l) {
			locks = append(locks, l)
		}
	}
	return locks
}

func awaitAll(locks []*NameLock) {
	for _, l := range locks {
		<-l.finished
	}
}
