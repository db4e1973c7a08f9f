package upcall

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A keeper is a client that keeps what it reads of an inode: its attributes, the names in a directory, that a name is
// missing. It uses that without asking until the brick calls it back (xlator.Recall).
//
// What always holds:
//
//  1. A client is noted as a keeper before it gets what it keeps.
//  2. Before another client changes the inode, its keepers are called back, and have acknowledged that. No client
//     becomes a keeper until the change is over.
//  3. A replica set changes an inode under a lock, whose grant stores a dirty mark. That mark counts as the beginning
//     of the changes, and the unlocking as their end. So keepers have forgotten what they read before any replica is
//     changed. Else one client could see a change, and another one not yet.
//  4. A keeper that does not acknowledge is waited for as long as it may rely on a brick that it does not hear of
//     (fop.PromiseTime). After that Upcall.breaks tells it that it has missed something.
//  5. Clients do not say what they have forgotten. So a table that is full is emptied, after all were told (makeRoom).
type keepers struct {
	mu sync.Mutex
	of map[fop.GFID][]keeper // guarded by mu; the keepers of inodes
	// changing are the clients that change an inode, once for each change under way and for each dirty mark of their
	// leases. Under anyInode are those that take a name from an inode which is not known. Guarded by mu.
	changing map[fop.GFID][]uint64
	// kept counts the inodes of which each client is a keeper. Guarded by mu.
	kept map[uint64]int
	// called are inodes of which keepers were called back lately. Guarded by mu. Clients that take turns with an inode
	// would otherwise call each other back each time.
	called    map[fop.GFID]time.Time
	clearedAt time.Time // guarded by mu; when old entries were last removed from called
	// emptyAt is when a table that was full may be emptied; zero: it was not full. Until then keepers are still called
	// back, but nothing is flagged for them. Guarded by mu.
	emptyAt time.Time
	most    int // mostKept; tests have less
	// changes counts beginnings and ends of changes.
	changes atomic.Uint64
	// alone is the latest run of changes that were all ended by one client's endAlone: the values of changes before
	// and after it. That client knows of them, and may keep what it has read meanwhile. Guarded by mu.
	alone struct{ client, from, to uint64 }
}

// A keeper is called back for the changes that begin after keepers.changes was since. What was read earlier may have
// been changed without a callback.
type keeper struct{ client, since uint64 }

// recalled is keeper.since of one that is called back, and has not acknowledged that. It may still use what it has
// read, so further changes call it back, too.
const recalled = math.MaxUint64

// find returns where a client is among keepers, or -1.
func find(of []keeper, client uint64) int {
	return slices.IndexFunc(of, func(o keeper) bool { return o.client == client })
}

const (
	// mostKept bounds the inodes that have keepers.
	mostKept = 1 << 19
	// emptyAfter is how long keepers may rely on a table that is full. They need fop.PromiseTime to hear of a break.
	emptyAfter = 2 * fop.PromiseTime
	// calledFor is how long an inode has no keepers after they were called back.
	calledFor = 2 * time.Second
	// mostCalled is the size of keepers.called from which entries older than calledFor are removed.
	mostCalled = 1 << 12
)

func (k *keepers) init() {
	k.of, k.changing = map[fop.GFID][]keeper{}, map[fop.GFID][]uint64{}
	k.kept, k.called = map[uint64]int{}, map[fop.GFID]time.Time{}
	k.most = mostKept
}

// makeRoom empties a table that is full, in two steps. Else one search of a large tree would end all keeping for good.
// The first step returns the keepers, which have to be told that all their promises end. A call after emptyAfter does
// the second.
func (k *keepers) makeRoom() (toTell []uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.emptyAt.IsZero() && len(k.of) >= k.most:
		k.emptyAt = time.Now().Add(emptyAfter)
		return slices.Sorted(maps.Keys(k.kept))
	case !k.emptyAt.IsZero() && time.Now().After(k.emptyAt):
		k.changes.Add(1)
		k.of, k.kept, k.emptyAt = map[fop.GFID][]keeper{}, map[uint64]int{}, time.Time{}
	}
	return nil
}

// add makes client a keeper of g, unless another client changes g.
func (k *keepers) add(g fop.GFID, client uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if i := find(k.of[g], client); i >= 0 && k.of[g][i].since != recalled {
		return
	}
	other := func(c uint64) bool { return c != client }
	if slices.ContainsFunc(k.changing[g], other) || slices.ContainsFunc(k.changing[anyInode], other) ||
		!k.emptyAt.IsZero() {
		return
	}
	if at, called := k.called[g]; called && time.Since(at) < calledFor {
		return
	}
	k.remove(g, client) // the change that called it back was given up
	since := k.changes.Load()
	if k.alone.client == client && k.alone.to == since { // else rm -r could keep none of its listings
		since = k.alone.from
	}
	k.of[g] = append(k.of[g], keeper{client, since})
	k.kept[client]++
}

// has reports whether client is a keeper of g, and was one when keepers.changes was before.
func (k *keepers) has(g fop.GFID, client, before uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := find(k.of[g], client)
	return i >= 0 && k.of[g][i].since <= before && k.emptyAt.IsZero()
}

// beginAlone begins a change of anyInode, unless another client keeps anything. Until endAlone no other client
// becomes a keeper: that one could keep the very inode that changes, and would get no call-back.
func (k *keepers) beginAlone(client uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.kept) > 1 || len(k.kept) == 1 && k.kept[client] == 0 {
		return false
	}
	k.changing[anyInode] = append(k.changing[anyInode], client)
	return true
}

// endAlone ends what beginAlone began. Other clients cannot keep what they have read before.
func (k *keepers) endAlone(client uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if now := k.changes.Load(); k.alone.client != client || k.alone.to != now {
		k.alone.client, k.alone.from = client, now
	}
	k.endOne(anyInode, client)
	k.alone.to = k.changes.Load()
}

// remove takes client from the keepers of g, if it is one. mu is held.
func (k *keepers) remove(g fop.GFID, client uint64) {
	i := find(k.of[g], client)
	if i < 0 {
		return
	}
	if k.of[g] = slices.Delete(k.of[g], i, i+1); len(k.of[g]) == 0 {
		delete(k.of, g)
	}
	if k.kept[client]--; k.kept[client] == 0 {
		delete(k.kept, client)
	}
}

// begin notes that client is about to change g, and returns the others that keep something of it. Nothing is flagged
// for them any more.
func (k *keepers) begin(g fop.GFID, client uint64) (callees []uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.changes.Add(1)
	k.changing[g] = append(k.changing[g], client)
	of := k.of[g]
	if len(of) == 0 || len(of) == 1 && of[0].client == client {
		return nil
	}
	for i := range of {
		if o := &of[i]; o.client != client {
			callees, o.since = append(callees, o.client), recalled
		}
	}
	k.call(g)
	return callees
}

// dismiss removes keepers of g that rely on nothing of it any more.
func (k *keepers) dismiss(g fop.GFID, clients []uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, c := range clients {
		k.remove(g, c)
	}
}

// call notes that clients are called back about g now. mu is held.
func (k *keepers) call(g fop.GFID) {
	now := time.Now()
	// With more than mostCalled fresh ones, each call would go through them all. So that is done once in calledFor.
	if len(k.called) >= mostCalled && now.Sub(k.clearedAt) >= calledFor {
		maps.DeleteFunc(k.called, func(_ fop.GFID, at time.Time) bool { return now.Sub(at) >= calledFor })
		k.clearedAt = now
	}
	k.called[g] = now
}

// end ends one change of client's that begin began.
func (k *keepers) end(g fop.GFID, client uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.endOne(g, client)
}

// endOne is end with mu held. false: there was no such change.
func (k *keepers) endOne(g fop.GFID, client uint64) bool {
	k.changes.Add(1)
	by := k.changing[g]
	i := slices.Index(by, client)
	switch {
	case i < 0:
	case len(by) == 1:
		delete(k.changing, g)
	default:
		k.changing[g] = slices.Delete(by, i, i+1)
	}
	return i >= 0
}

// countMarks notes that client has added n dirty marks to g, or taken them away if n is negative. Each is a change that
// lasts until then. It calls no keeper back: so a caller adds marks only between begin and end.
func (k *keepers) countMarks(g fop.GFID, client uint64, n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for range n {
		k.changing[g] = append(k.changing[g], client)
	}
	for n < 0 && k.endOne(g, client) {
		n++
	}
}

// announced reports whether client has a dirty mark on g, or a change of it under way.
func (k *keepers) announced(g fop.GFID, client uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Contains(k.changing[g], client)
}

// prepared is announced, and no keeper is waited for any more: nothing is left to be done before a change.
func (k *keepers) prepared(g fop.GFID, client uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Contains(k.changing[g], client) &&
		!slices.ContainsFunc(k.of[g], func(o keeper) bool { return o.client != client })
}

// disconnect forgets a client.
func (k *keepers) disconnect(client uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.changes.Add(1)
	for g := range k.of {
		k.remove(g, client)
	}
	forgetClient(k.changing, client)
}

// forgetClient takes a client away from all inodes that have it.
func forgetClient(of map[fop.GFID][]uint64, client uint64) {
	for g, cs := range of {
		if !slices.Contains(cs, client) {
			continue
		}
		if cs = slices.DeleteFunc(cs, func(c uint64) bool { return c == client }); len(cs) == 0 {
			delete(of, g)
		} else {
			of[g] = cs
		}
	}
}

// clientOf returns the client that makes a request; 0: the brick's own process does.
func clientOf(q *fop.Req) uint64 {
	if q.Caller == nil {
		return 0
	}
	return q.Caller.Client
}

// keep makes the client of a request a keeper of g, if it asks for that. It returns keepers.changes afterwards.
func (x *Upcall) keep(q *fop.Req, g fop.GFID) (before uint64) {
	if q.Keep && !g.IsZero() {
		x.endPromises(x.keepers.makeRoom())
		x.keepers.add(g, clientOf(q))
	}
	return x.keepers.changes.Load()
}

// endPromises has clients forget all that they keep: they hear of the break when they next ask for promises. A client
// that is idle does not ask, but may have files open that the brick does not know. The event has it open these here.
func (x *Upcall) endPromises(clients []uint64) {
	if len(clients) == 0 {
		return
	}
	x.mu.Lock()
	x.breaks++
	x.mu.Unlock()
	for _, c := range clients {
		x.w.Tell(xlator.Event{Kind: xlator.Recall, Client: c})
	}
}

// keepFound is keep for an inode that was found with others, since keepers.changes was before, and is a. If it was
// changed meanwhile, it is not flagged: the client asks again when it needs it.
func (x *Upcall) keepFound(q *fop.Req, a *fop.Iatt, before uint64) {
	if !q.Keep || !a.Known() || a.Nlink == 0 {
		return
	}
	x.keep(q, a.GFID)
	x.toldSince(q, before, a)
}

// told flags what the reply to a change says of inodes that the client keeps.
func (x *Upcall) told(q *fop.Req, as ...*fop.Iatt) { x.toldSince(q, recalled-1, as...) }

// toldSince is told for what was read after keepers.changes was before. Another request may have made the client a
// keeper since: that does not count.
func (x *Upcall) toldSince(q *fop.Req, before uint64, as ...*fop.Iatt) {
	if !q.Keep {
		return
	}
	for _, a := range as {
		if a.Known() && x.keepers.has(a.GFID, clientOf(q), before) {
			a.Flags |= fop.IattKept
		}
	}
}

// announce calls back the keepers of g before client changes it. end must follow, unless it fails.
func (x *Upcall) announce(ctx context.Context, client uint64, g fop.GFID) error {
	callees := x.keepers.begin(g, client)
	early := x.early.others(g, client)
	for _, c := range early {
		if !slices.Contains(callees, c) {
			callees = append(callees, c)
		}
	}
	if len(callees) == 0 {
		return nil
	}
	cs := x.callbacksTo(callees, xlator.Recall, g)
	if !x.callToYield(ctx, cs, len(early) > 0) {
		x.keepers.end(g, client)
		return syscall.EINTR
	}
	x.keepers.dismiss(g, callees)
	return nil
}

// changed does a fop that changes the inodes gs. Zero GFIDs do not count.
func changed[R any](ctx context.Context, x *Upcall, q *fop.Req, do func() (R, error), gs ...fop.GFID) (R, error) {
	client := clientOf(q)
	for _, g := range gs {
		if g.IsZero() || x.keepers.prepared(g, client) {
			continue
		}
		if err := x.announce(ctx, client, g); err != nil {
			var none R
			return none, err
		}
		defer x.keepers.end(g, client)
	}
	return do()
}

// changedNames does a fop that changes directories, and the inodes that names in them lead to. These are looked up only
// if another client may have to be called back.
func changedNames[R any](ctx context.Context, x *Upcall, q *fop.Req, do func() (R, error), names ...fop.Link) (R,
	error) {
	gs := make([]fop.GFID, 0, 4)
	for _, at := range names {
		gs = append(gs, at.Parent)
	}
	if x.keepers.beginAlone(clientOf(q)) {
		defer x.keepers.endAlone(clientOf(q))
	} else {
		for _, at := range names {
			gs = append(gs, x.named(ctx, q, at))
		}
	}
	return changed(ctx, x, q, do, gs...)
}

// named returns the inode that a name leads to; zero: there is none.
func (x *Upcall) named(ctx context.Context, q *fop.Req, at fop.Link) fop.GFID {
	r, err := x.Child.Lookup(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, Parent: at.Parent, Name: at.Name})
	if err != nil {
		return fop.GFID{}
	}
	return r.Iatt.GFID
}

func (x *Upcall) Stat(ctx context.Context, q *fop.StatReq) (*fop.StatReply, error) {
	if err := x.see(ctx, &q.Req, q.GFID); err != nil {
		return nil, err
	}
	before := x.keep(&q.Req, q.GFID)
	r, err := x.Child.Stat(ctx, q)
	if err == nil {
		x.toldSince(&q.Req, before, &r.Iatt)
	}
	return r, err
}

// Create begins the changes of the new file, if it comes with a lock.
func (x *Upcall) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	x.keep(&q.Req, q.GFID)
	if q.Lock != nil {
		x.keepers.begin(q.GFID, clientOf(&q.Req)) // no client knows it yet
		defer x.keepers.end(q.GFID, clientOf(&q.Req))
	}
	r, err := changed(ctx, x, &q.Req, func() (*xlator.CreateReply, error) { return x.Child.Create(ctx, q) }, q.Parent)
	if err != nil {
		return nil, err
	}
	if q.Lock != nil {
		x.keepers.countMarks(q.GFID, clientOf(&q.Req), leaseMarks(&q.Req, q.Mark))
	}
	x.told(&q.Req, &r.Iatt, &r.PostDir)
	if q.Lock != nil && q.Lock.Early && x.grantEarly(&q.Req, q.GFID) {
		r.Iatt.Flags |= fop.IattEarly
	}
	r.File = &file{xlator.PassFile{Child: r.File}, x, q.GFID}
	return r, nil
}

// makes does a fop that makes the inode g, or gives it one more name.
func (x *Upcall) makes(ctx context.Context, q *fop.Req, parent, g fop.GFID,
	do func() (*fop.EntryReply, error)) (*fop.EntryReply, error) {
	before := x.keep(q, g)
	r, err := changed(ctx, x, q, do, parent, g)
	if err == nil {
		x.toldSince(q, before, &r.Iatt, &r.PostDir)
	}
	return r, err
}

func (x *Upcall) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	return x.makes(ctx, &q.Req, q.Parent, q.GFID, func() (*fop.EntryReply, error) { return x.Child.Mkdir(ctx, q) })
}

func (x *Upcall) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	return x.makes(ctx, &q.Req, q.Parent, q.GFID, func() (*fop.EntryReply, error) { return x.Child.Mknod(ctx, q) })
}

func (x *Upcall) Symlink(ctx context.Context, q *fop.SymlinkReq) (*fop.EntryReply, error) {
	return x.makes(ctx, &q.Req, q.Parent, q.GFID, func() (*fop.EntryReply, error) { return x.Child.Symlink(ctx, q) })
}

func (x *Upcall) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	return x.makes(ctx, &q.Req, q.Parent, q.GFID, func() (*fop.EntryReply, error) { return x.Child.Link(ctx, q) })
}

// unnamed ends the keeping of a file that has lost its last name. Else files that a client makes and removes would
// add up to mostKept. A request without Keep may be a translator's own, of which the client's cache hears nothing.
// Directories stay: distribution makes a copy again if another one cannot be removed, and the client keeps its names.
func (x *Upcall) unnamed(q *fop.Req, a *fop.Iatt) {
	if q.Keep && a.Known() && !a.IsDir() && a.Nlink == 0 {
		x.keepers.dismiss(a.GFID, []uint64{clientOf(q)})
	}
}

// removes does a fop that takes a name away.
func (x *Upcall) removes(ctx context.Context, q *fop.Req, parent fop.GFID, name string,
	do func() (*fop.RemoveReply, error)) (*fop.RemoveReply, error) {
	r, err := changedNames(ctx, x, q, do, fop.Link{Parent: parent, Name: name})
	if err == nil {
		x.told(q, &r.Iatt, &r.PostDir)
		x.unnamed(q, &r.Iatt)
	}
	return r, err
}

func (x *Upcall) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	return x.removes(ctx, &q.Req, q.Parent, q.Name, func() (*fop.RemoveReply, error) { return x.Child.Unlink(ctx, q) })
}

func (x *Upcall) Rmdir(ctx context.Context, q *fop.RmdirReq) (*fop.RemoveReply, error) {
	return x.removes(ctx, &q.Req, q.Parent, q.Name, func() (*fop.RemoveReply, error) { return x.Child.Rmdir(ctx, q) })
}

func (x *Upcall) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	r, err := changedNames(ctx, x, &q.Req, func() (*fop.RenameReply, error) { return x.Child.Rename(ctx, q) },
		fop.Link{Parent: q.OldParent, Name: q.OldName}, fop.Link{Parent: q.NewParent, Name: q.NewName})
	if err == nil {
		x.told(&q.Req, &r.Iatt, &r.PostOldDir, &r.PostNewDir, &r.Replaced)
		x.unnamed(&q.Req, &r.Replaced)
	}
	return r, err
}

// inode does a fop that changes one inode.
func (x *Upcall) inode(ctx context.Context, q *fop.Req, g fop.GFID,
	do func() (*fop.InodeReply, error)) (*fop.InodeReply, error) {
	r, err := changed(ctx, x, q, do, g)
	if err == nil {
		x.told(q, &r.Post)
	}
	return r, err
}

// Setattr calls no keeper back for an access time: each reader of a file would call all others back.
func (x *Upcall) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	if q.Valid == fop.SetAtime|fop.Accessed {
		return x.Child.Setattr(ctx, q)
	}
	return x.inode(ctx, &q.Req, q.GFID, func() (*fop.InodeReply, error) { return x.Child.Setattr(ctx, q) })
}

func (x *Upcall) Truncate(ctx context.Context, q *fop.TruncateReq) (*fop.InodeReply, error) {
	return x.inode(ctx, &q.Req, q.GFID, func() (*fop.InodeReply, error) { return x.Child.Truncate(ctx, q) })
}

func (x *Upcall) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	return x.inode(ctx, &q.Req, q.GFID, func() (*fop.InodeReply, error) { return x.Child.Setxattr(ctx, q) })
}

func (x *Upcall) Removexattr(ctx context.Context, q *fop.RemovexattrReq) (*fop.InodeReply, error) {
	return x.inode(ctx, &q.Req, q.GFID, func() (*fop.InodeReply, error) { return x.Child.Removexattr(ctx, q) })
}

// Release ends the changes that dirty marks announced, whether the marks are undone or stay.
func (x *Upcall) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	r, err := x.Child.Release(ctx, q)
	for i := range q.Items {
		if it := &q.Items[i]; !it.NoUnlock {
			// An int may have 32 bits. A bad client's numbers must not wrap around, and count as marks that are added.
			n := int64(min(leaseMarks(&q.Req, it.Undo), 0)) - int64(it.MarksLeft)
			x.keepers.countMarks(it.GFID, clientOf(&q.Req), int(max(n, math.MinInt32)))
			x.early.endAfterUnlock(it.GFID, clientOf(&q.Req), &x.keepers)
		}
	}
	return r, err
}

// Opendir makes the client a keeper of the names, which it is about to list.
func (x *Upcall) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	if err := x.see(ctx, &q.Req, q.GFID); err != nil {
		return nil, err
	}
	before := x.keep(&q.Req, q.GFID)
	r, err := x.Child.Opendir(ctx, q)
	if err == nil {
		x.toldSince(&q.Req, before, &r.Iatt)
		r.Dir = &dir{r.Dir, x, q.GFID}
	}
	return r, err
}

// A dir is an open directory.
type dir struct {
	xlator.Dir
	x    *Upcall
	gfid fop.GFID
}

// Readdirp makes the client a keeper of the inodes that it lists with attributes.
func (d *dir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	if err := d.x.see(ctx, &q.Req, d.gfid); err != nil {
		return nil, err
	}
	before := d.x.keepers.changes.Load()
	s := d.x.early.beginSearch(clientOf(&q.Req))
	defer s.end()
	r, err := d.Dir.Readdirp(ctx, q)
	if err == nil && q.Plus {
		s.hide(r.Entries)
		for i := range r.Entries {
			d.x.keepFound(&q.Req, &r.Entries[i].Iatt, before)
		}
	}
	return r, err
}

// A file is an open file.
type file struct {
	xlator.PassFile
	x    *Upcall
	gfid fop.GFID
}

func (f *file) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	r, err := changed(ctx, f.x, &q.Req, func() (*fop.WritevReply, error) { return f.Child.Writev(ctx, q) }, f.gfid)
	if err == nil {
		f.x.told(&q.Req, &r.Post)
	}
	return r, err
}

func (f *file) Fallocate(ctx context.Context, q *fop.FallocateReq) (*fop.InodeReply, error) {
	return f.x.inode(ctx, &q.Req, f.gfid, func() (*fop.InodeReply, error) { return f.Child.Fallocate(ctx, q) })
}

// CopyFileRange hands the child its own file.
func (f *file) CopyFileRange(ctx context.Context, q *fop.CopyRangeReq, dst xlator.File) (*fop.CopyRangeReply, error) {
	d, ok := dst.(*file)
	if !ok {
		return nil, syscall.EXDEV
	}
	r, err := changed(ctx, f.x, &q.Req, func() (*fop.CopyRangeReply, error) {
		return f.Child.CopyFileRange(ctx, q, d.Child)
	}, d.gfid)
	if err == nil {
		f.x.told(&q.Req, &r.Post)
	}
	return r, err
}
