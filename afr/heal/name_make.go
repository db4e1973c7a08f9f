package heal

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// holdOff is how long making a copy waits for a client to give the inode up. It waits while
// it keeps others from the directory.
const holdOff = 50 * time.Millisecond

// makeInode makes the inode, empty, on child i, under a name in the directory:
//
//  1. The inode is locked, so that no client is at work on it: a client whose lease is older than the copy would
//     believe the copy.
//  2. The copies that there are must know of all that was acknowledged (knowAll). A copy that was lost took with it
//     its blame of others. A new copy and a stale one would be a quorum that knows nothing
//     (TestMakeFromAStaleCopy).
//  3. These copies blame i for all of the inode.
//  4. The new copy is made. It blames itself, for clients that cannot reach the others, and all that the good copies
//     blame.
func (n *nameHealing) makeInode(ctx context.Context, i int, name string) (done bool, err error) {
	free, ok := n.lockInode(ctx, n.decision.Seen)
	defer free()
	if !ok {
		n.dir.busy("a client is modifying the inode of an entry")
		return false, nil
	}
	c := n.h.look(ctx, n.dir.held, n.decision.GFID)
	holders := c.m.Replied
	from := n.decision.From
	if !holders.Has(from) {
		from = holders.Lowest()
	}
	switch {
	case from < 0:
		n.dir.postpone("the inode of an entry no longer exists")
		return false, nil
	case !c.missing.Has(i):
		n.dir.postpone("an inode was created or removed during the heal")
		return false, nil
	case c.typ() == fop.TypeReg && holders&n.h.stores() == 0:
		n.dir.postpone("no online data brick has the file for an entry; an offline brick may have it")
		return false, nil
	case !n.h.knowAll(c):
		n.dir.postpone("the brick that knows which copies of an inode are good is offline")
		return false, nil
	}
	if !n.blameNewCopy(ctx, i, c) {
		n.dir.postpone("a heal marker could not be stored")
		return false, nil
	}
	err = n.makeEmpty(ctx, i, from, name, &c.iatt[from], n.h.newMarks(c, i))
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

// makeAnew replaces the inode that child i has by one of the right type. It goes with all its names. What has data
// stays, since no such file changes its type.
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

// blameForNames locks the directories of the links, and blames child i there for these names, before it loses them.
// Those directories may count as healed, and nothing else would give the names back: if the healer dies, or in other
// directories than this one (rebalanced replica 3, seeds 60475, 70066 and 71137). free gives the locks up.
//
// In another directory child i may be one of the copies that are right. Blame by a stale copy alone would not count
// there, and the name would be taken for one that was removed (seed 75029). So a right copy has to blame i, too.
func (n *nameHealing) blameForNames(ctx context.Context, i int, links []fop.Link) (free func(), ok bool) {
	locks := map[fop.GFID]*lock{n.dir.gfid: n.dir.held}
	free = func() {
		for _, at := range links {
			if l := locks[at.Parent]; l != nil && at.Parent != n.dir.gfid {
				l.Release(ctx)
				delete(locks, at.Parent)
			}
		}
	}
	blamers := map[fop.GFID]set{n.dir.gfid: n.reference(i)}
	for _, at := range links {
		l := locks[at.Parent]
		if l == nil {
			l = n.h.newLock(at.Parent)
			l.Entry = true
			if l.Take(ctx, fop.LockTry) != nil {
				n.dir.busy("a client is modifying another directory that links to the same inode")
				return free, false
			}
			locks[at.Parent] = l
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

// knowAll reports whether the copies that there are know of all that was acknowledged of an inode. It is so if the
// other children are no quorum, or have all lost it. Children that missed that it was made do not count among them. A
// symbolic link does not change.
func (h *Healer) knowAll(c *copies) bool {
	others := h.all() &^ c.m.Replied
	if c.broken != "" {
		return false
	}
	if c.typ() == fop.TypeLink || others&^c.missing == 0 {
		return true
	}
	return !h.Quorum.Met(others &^ h.neverHad(c, c.missing))
}

// neverHad returns the children in lacking that good copies blame for all of an inode, as if they had missed that it
// was made. A child that is away must not be in lacking: it may have been healed since, and the copy that blames it be
// the stale one (replica 3, seed 17017373).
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

// lockInode takes the locks under which clients change an inode. free gives them up.
func (n *nameHealing) lockInode(ctx context.Context, s changelog.Seen) (free func(), ok bool) {
	inode := n.h.newLock(s.GFID)
	names := n.h.newLock(s.GFID)
	names.Entry = true
	free = func() {
		inode.Release(ctx)
		names.Release(ctx)
	}
	soon, cancel := context.WithTimeout(ctx, holdOff)
	defer cancel()
	ok = inode.Take(soon, fop.LockWait) == nil && (s.Type != fop.TypeDir || names.Take(soon, fop.LockWait) == nil)
	return free, ok
}

// blameNewCopy has the copies that there are blame the one on child i, which is not finished. Stale ones do not, if
// there are others: what i had may have been better (knowAll). false: one of them did not store it.
func (n *nameHealing) blameNewCopy(ctx context.Context, i int, c *copies) bool {
	marks := n.h.blameOfNew(i, c.typ())
	blamers := c.m.Replied &^ c.m.Blamed(changes.Data, changes.Metadata, changes.Entry)
	if blamers == 0 {
		blamers = c.m.Replied
	}
	// A copy that blames i already does it once more. No brick knows which regions this counter stands for, so that all
	// of the file is copied.
	deltas := []fop.Xattr{{Name: n.h.Keys[i], Value: marks.Bytes()}}
	return n.dir.held.addMarks(ctx, n.decision.GFID, blamers, deltas) == nil
}

// newMarks are the marks that a new copy on child i begins with: blame of itself, and that of others which the good
// copies have. Which names these missed is not known here: all. A file's copy also blames what the one before it may
// have blamed (changelog.LostBlame).
func (h *Healer) newMarks(c *copies, i int) []fop.Xattr {
	xs := []fop.Xattr{{Name: h.Keys[i], Value: h.blameOfNew(i, c.typ()).Bytes()}}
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

// maker is the caller that makes a copy of an inode with the attributes a.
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
	// A listing tells xattrs of the copy that it is read from, which is good for the names, and not yet for this inode.
	// So the copy gets them from the start, including its generation.
	r, err := n.h.children[from].Getxattr(ctx, &fop.GetxattrReq{Req: n.dir.held.Req(from), GFID: g, Internal: true})
	if err != nil {
		return err
	}
	_, err = x.Mknod(ctx, &fop.MknodReq{Req: req, Parent: n.dir.gfid, Name: name, GFID: g, Type: a.Type, Mode: a.Mode,
		Rdev: a.Rdev, Xattrs: replicated(r.Xattrs), Mark: mark})
	return err
}
