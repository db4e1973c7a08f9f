package heal

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
)

// makeInode creates an empty copy of the inode under name on child i:
//
//  1. Lock the inode, since a client whose lease predates the copy would trust it.
//  2. Check that the existing copies know of every acknowledged change (knowAll). A lost copy takes its blame of others
//     with it, and a new copy and a stale one would be a quorum that looks clean (TestMakeFromAStaleCopy).
//  3. Have these copies blame i for the whole inode.
//  4. Create the copy. It blames everyone whom the good copies blame, and also itself, for clients that cannot reach
//     the others.
func (n *nameHealing) makeInode(ctx context.Context, i int, name string) (done bool, err error) {
	free, ok := n.lockInode(ctx, n.decision.Seen)
	defer free()
	if !ok {
		n.dir.busy("a client is modifying the inode of an entry")
		return false, nil
	}
	c := n.h.look(ctx, n.dir.held, n.decision.GFID)
	holders, from := c.m.Replied, c.model(n.decision.From)
	switch {
	case from < 0:
		n.dir.postpone("the inode of an entry no longer exists")
		return false, nil
	case !c.missing.Has(i):
		n.dir.postpone("an inode was created or removed during the heal")
		return false, nil
	case c.wouldSupersedeData(from):
		n.dir.postpone("the other bricks have different generations of a file, and nothing says which is current")
		return false, nil
	case c.typ() == fop.TypeReg && n.h.Format.IsBeyondRepair(ctx, n.h.file(n.decision.GFID, c)):
		if n.dir.held.markLost(ctx, n.decision.GFID, c) != nil {
			n.dir.postpone("a file whose data is gone could not be marked as lost")
			return false, nil
		}
	case c.typ() == fop.TypeReg && holders&n.h.stores() == 0:
		n.dir.postpone("no online data brick has the file for an entry; an offline brick may have it")
		return false, nil
	case !n.knowAll(c):
		n.dir.postpone("the brick that knows which copies of an inode are good is offline")
		return false, nil
	}
	if !n.blameNewCopy(ctx, i, c) {
		n.dir.postpone("a heal marker could not be stored")
		return false, nil
	}
	own := n.h.blameOfNew(i, c.typ())
	if c.typ() == fop.TypeDir && n.dir.overruled().Has(i) { // it may have removed the directory with its files
		own[changes.Data] = overruled
	}
	err = n.makeEmpty(ctx, i, from, name, &c.iatt[from], n.h.newMarks(c, i, own))
	if fop.Errno(err) == syscall.EEXIST {
		n.dir.postpone("an entry changed during the heal")
		return false, nil
	}
	if err == nil {
		n.dir.count(i, 1, 0)
		if c.iatt[from].Type == fop.TypeDir {
			n.dir.mu.Lock()
			n.dir.job.out.Made = append(n.dir.job.out.Made, n.decision.GFID)
			n.dir.mu.Unlock()
		}
	}
	return err == nil, err
}

// model returns the child from which a new copy takes its attributes and generation, or -1 if none has the inode. It
// prefers named, which is good for the directory.
//
// Between two generations, the new copy makes a majority, which supersedes the other. So a good copy comes first then.
// Every creation blames the bricks that miss it, so a good copy is never of an earlier generation.
func (c *copies) model(named int) int {
	choices := c.m.Replied
	if good := choices &^ c.m.Blamed(changes.Metadata); c.m.Mixed() && good != 0 {
		choices = good
	}
	if choices.Has(named) {
		return named
	}
	assert.Reached("new-copy-of-good-generation")
	return choices.Lowest()
}

// wouldSupersedeData reports whether a new copy of from's generation could supersede one that has data, and that the
// marks do not show to be worse than from's (TestNewCopyDecidesNoGeneration). The arbiter's copy stands for data that
// was elsewhere, so it counts if from's data would be served instead (TestNewCopyDoesNotOutvoteTheArbiter).
func (c *copies) wouldSupersedeData(from int) bool {
	rivals := c.m.Replied &^ c.m.OfGeneration(c.m.Generation[from]) &^ c.m.Superseded
	if stale := c.m.Blamed(changes.Metadata); !stale.Has(from) {
		rivals &^= stale
	}
	for i := range rivals.Each {
		if holdsSomething(&c.iatt[i]) || c.m.Arbiter.Has(i) && holdsSomething(&c.iatt[from]) {
			return true
		}
	}
	return false
}

// makeAnew removes child i's inode with all its names, and recreates it with the correct type. An inode with data is
// left alone, since those never change type.
func (n *nameHealing) makeAnew(ctx context.Context, i int) error {
	if holdsSomething(&n.copiesOf(ctx, n.decision.GFID).iatt[i]) {
		n.dir.postpone("the copies of an entry have different file types, and one holds data")
		return nil
	}
	g, here := n.decision.GFID, fop.Link{Parent: n.dir.gfid, Name: n.name}
	links := n.linksOn(ctx, i, g)
	if !slices.Contains(links, here) {
		links = append(links, here)
	}
	free, ok := n.blameForNames(ctx, i, links)
	defer free()
	if !ok {
		return nil
	}
	for _, at := range links {
		if _, err := n.h.children[i].Unlink(ctx, &fop.UnlinkReq{Req: n.dir.held.Req(i), Parent: at.Parent,
			Name: at.Name, GFID: g}); err != nil && !fop.IsGone(err) {
			return err
		}
	}
	_, err := n.makeInode(ctx, i, n.name)
	return err
}

// blameForNames locks the links' directories and blames child i for these names before it loses them. Nothing else
// would restore them in other directories, or in this one if the healer dies. free releases the locks.
//
// Child i may be a source in another directory. Blame from a stale copy alone would not count there, and the name would
// look deleted, so a good copy has to blame i too.
func (n *nameHealing) blameForNames(ctx context.Context, i int, links []fop.Link) (free func(), ok bool) {
	locks := map[fop.GFID]*lock{n.dir.gfid: n.dir.held}
	var frees []func()
	free = func() {
		for _, f := range frees {
			f()
		}
	}
	blamers := map[fop.GFID]set{n.dir.gfid: n.reference(i)}
	for _, at := range links {
		l := locks[at.Parent]
		if l == nil {
			var freeOne func()
			if l, freeOne = n.lockAlso(ctx, lockID{at.Parent, true}, fop.LockTry); l == nil {
				n.dir.busy("a client is modifying another directory that links to the same inode")
				return free, false
			}
			locks[at.Parent], frees = l, append(frees, freeOne)
			m := &n.h.look(ctx, l, at.Parent).m
			if m.Direct(changes.Entry).Sources&^quorum.Of(i) == 0 {
				n.dir.postpone("another directory that links to the same inode has only one good copy")
				return free, false
			}
			blamers[at.Parent] = m.Replied &^ quorum.Of(i)
		}
		deltas := []fop.Xattr{{Name: n.h.Keys[i], Value: changes.One(changes.Entry).Bytes()}}
		if l.blameWithOwn(ctx, at.Parent, i, blamers[at.Parent], deltas, at.Name) != nil {
			n.dir.postpone("pending counters could not be stored")
			return free, false
		}
	}
	return free, true
}

// knowAll reports whether the existing copies know of every acknowledged change to an inode. They do if the other
// children have all lost it, or are not a quorum once those that never had it are left out. Symlinks never change.
func (n *nameHealing) knowAll(c *copies) bool {
	h := n.h
	others := h.all() &^ c.m.Replied
	if c.broken != "" {
		return false
	}
	if c.typ() == fop.TypeLink || others&^c.missing == 0 {
		return true
	}
	return !h.Quorum.Met(others &^ (h.neverHad(c, c.missing) | n.dir.neverReached()&c.missing))
}

// neverReached returns the arbiter if it was trailing when a client that changed the directory died. An inode that it
// lacks there was then still in that client's queue. A new disk lacks everything, but its root blames itself.
func (d *dirHealing) neverReached() set {
	c := d.copies
	newDisk := d.gfid == fop.RootGFID && d.h.Arbiter >= 0 && c.blamedBy(d.h.Arbiter, c.m.Arbiter, changes.Data)
	if c.m.Trailed(changes.Entry)&d.voters == 0 || newDisk {
		return 0
	}
	return c.m.Arbiter
}

// neverHad returns the children in lacking that good copies blame for the whole inode, as after a missed creation.
// lacking must not include offline children, which may have been healed without their accuser knowing.
func (h *Healer) neverHad(c *copies, lacking set) (s set) {
	for j := range lacking.Each {
		never := true
		for k, n := range h.blameOfNew(h.stores().Lowest(), c.typ()) {
			never = never && (n == 0 || c.blamedBy(j, c.m.Replied&^c.m.Blamed(changes.Class(k)),
				changes.Class(k)))
		}
		if never {
			s |= quorum.Of(j)
		}
	}
	return s
}

// lockInode takes the locks under which clients change an inode. free releases them.
func (n *nameHealing) lockInode(ctx context.Context, s changelog.Seen) (free func(), ok bool) {
	inode, freeInode := n.lockAlso(ctx, lockID{s.GFID, false}, fop.LockWait)
	if inode == nil || s.Type != fop.TypeDir {
		return freeInode, inode != nil
	}
	names, freeNames := n.lockAlso(ctx, lockID{s.GFID, true}, fop.LockWait)
	return func() {
		freeInode()
		freeNames()
	}, names != nil
}

// blameNewCopy has the existing copies blame child i's unfinished one, and reports whether all stored that. Stale
// copies take part only if there are no others, since i's lost copy may have been better (knowAll).
func (n *nameHealing) blameNewCopy(ctx context.Context, i int, c *copies) bool {
	marks := n.h.blameOfNew(i, c.typ())
	blamers := c.m.Replied &^ c.m.Blamed(changes.Data, changes.Metadata, changes.Entry)
	if blamers == 0 {
		blamers = c.m.Replied
	}
	// Add to any existing blame. The extra count has no recorded regions, so the whole file is copied.
	deltas := []fop.Xattr{{Name: n.h.Keys[i], Value: marks.Bytes()}}
	return n.dir.held.addMarks(ctx, n.decision.GFID, blamers, deltas) == nil
}

// newMarks returns the initial marks for a new copy on child i. It blames itself for own, and everyone whom the good
// copies blame, in a directory for all names since we do not know which were missed. A file also blames those whom its
// predecessor may have blamed (changelog.LostBlame).
func (h *Healer) newMarks(c *copies, i int, own changes.Counters) []fop.Xattr {
	if c.m.ChangesLost() {
		own[changes.Data] += changelog.Lost
	}
	xs := []fop.Xattr{{Name: h.Keys[i], Value: own.Bytes()}}
	for j, key := range h.Keys {
		if j == i {
			continue
		}
		d := c.m.BlameBySources(j)
		for k := changes.Data; k <= changes.Entry; k++ {
			if c.typ() == fop.TypeReg && c.m.LostBlame(k).Has(j) {
				d[k] = 1
			}
		}
		if d[changes.Entry] != 0 {
			d[changes.Data] = 1
		}
		if !d.IsZero() {
			xs = append(xs, fop.Xattr{Name: key, Value: d.Bytes()})
		}
	}
	return xs
}

// maker returns the caller for creating a copy with a's owner.
func maker(a *fop.Iatt) *fop.Caller {
	c := healing.Caller()
	c.UID, c.GID = a.UID, a.GID
	return c
}

func (n *nameHealing) makeEmpty(ctx context.Context, i, from int, name string, a *fop.Iatt, mark []fop.Xattr) error {
	x, g := n.h.children[i], n.decision.GFID
	req := n.dir.held.Req(i)
	req.Caller = maker(a)
	switch a.Type {
	case fop.TypeDir:
		_, err := x.Mkdir(ctx, &fop.MkdirReq{Req: req, Parent: n.dir.gfid, Name: name, GFID: g, Mode: a.Mode,
			Mark: mark})
		return err
	case fop.TypeLink:
		r, err := n.h.children[from].Readlink(ctx, &fop.ReadlinkReq{Req: n.dir.held.Req(from), GFID: g})
		if err != nil {
			return err
		}
		var xs []fop.Xattr
		if generation := n.copiesOf(ctx, g).m.Generation[from]; generation != 0 {
			xs = append(xs, generation.Xattr())
		}
		_, err = x.Symlink(ctx, &fop.SymlinkReq{Req: req, Parent: n.dir.gfid, Name: name, GFID: g, Target: r.Target,
			Mark: mark, Xattrs: xs})
		return err
	}
	// Listings take xattrs from a brick that is good for the directory, even before this inode is healed there. So
	// create the copy with its xattrs, including the generation.
	r, err := n.h.children[from].Getxattr(ctx, &fop.GetxattrReq{Req: n.dir.held.Req(from), GFID: g, Internal: true})
	if err != nil {
		return err
	}
	_, err = x.Mknod(ctx, &fop.MknodReq{Req: req, Parent: n.dir.gfid, Name: name, GFID: g, Type: a.Type, Mode: a.Mode,
		Rdev: a.Rdev, Xattrs: replicated(r.Xattrs), Mark: mark})
	return err
}
