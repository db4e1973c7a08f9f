package heal

import (
	"context"
	"slices"
	"sync"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A nameHealing is the healing of one name.
type nameHealing struct {
	h    *Healer
	dir  *dirHealing // that this is a part of
	name string
	seen [quorum.MaxBricks]changelog.Seen // what each child has under it
	iatt [quorum.MaxBricks]fop.Iatt
	// reused is set if one of these has a generation, so that equal GFIDs may be different inodes.
	reused bool
	// decision is what the name should refer to, and removes is set if that is nothing.
	decision changelog.Decision
	removes  bool

	mu     sync.Mutex
	looked map[fop.GFID]*copies // guarded by mu; see copiesOf
	kept   set                  // guarded by mu; children whose directory under the name has to stay: see errNotEmpty
}

// healName makes one name refer to the same inode on all copies.
func (d *dirHealing) healName(ctx context.Context, name string) {
	n := &nameHealing{h: d.h, dir: d, name: name, looked: map[fop.GFID]*copies{}}

	// 1. Look the name up on every copy.
	if !n.look(ctx) {
		return
	}

	// 2. Vote, except that parked names always go. In a split-brain the user or the policy may choose.
	if !Parked(name) {
		if mustWait := n.vote(ctx); mustWait {
			return
		}
	}
	if n.decision.Conflict && !n.chooseConflict() {
		d.mu.Lock()
		d.conflict = true
		d.mu.Unlock()
		return
	}

	// 3. Fix the copies that differ. Some have to wait for the others.
	wrong := n.wrong()
	if (wrong != 0 || n.reused) && !n.supersede(ctx) {
		return
	}
	last := n.fixedLast(wrong)
	n.fixAll(ctx, wrong&^last)
	if n.kept != 0 {
		n.restoreDirectory(ctx, n.kept.Lowest())
		return
	}
	if last == 0 {
		return
	}
	if first := wrong &^ last; n.isFixedOn(ctx, first) {
		n.fixAll(ctx, last)
	} else if !n.fixPastRefusing(ctx, first, last) {
		n.dir.postpone("an entry must be healed on another brick first")
	}
}

// fixedLast returns the children in wrong that must wait until the others are fixed.
//
// For a removal that is the arbiter. It may be the only child to know that a copy is stale, and loses that record with
// the inode.
//
// If the name stays, it is the non-voters. Otherwise applications could use the inode on a quorum while a voter without
// it could still decide alone (TestUndecidedDirectoryGoesToVotersFirst).
func (n *nameHealing) fixedLast(wrong set) set {
	switch {
	case n.removes:
		return wrong &^ n.h.stores()
	case wrong&n.dir.voters != 0 && !n.decision.GFID.IsZero():
		return wrong &^ n.dir.voters
	}
	return 0
}

// fixPastRefusing creates the name on the children in last although the voters in refusing have failed to. Otherwise
// one failing disk plus one stale brick would block the directory (TestSinkBesideFailingVoter). Those voters are blamed
// first, so that they cannot decide alone. It returns false if the name still has to wait.
//
// One voter without any failure must remain, since two that blamed each other would leave no source. If the children in
// last fail too, the blame is withdrawn, or no file could be deleted from two full disks.
func (n *nameHealing) fixPastRefusing(ctx context.Context, refusing, last set) bool {
	n.dir.mu.Lock()
	failed := n.dir.failed
	n.dir.mu.Unlock()
	others := n.dir.copies.m.Replied &^ refusing
	if n.removes || refusing&^failed != 0 || others&n.dir.voters&^failed == 0 || !n.h.Quorum.Met(others&^failed) {
		return false
	}
	blame := func(c changes.Counters) error {
		return n.dir.held.addMarks(ctx, n.dir.gfid, others, n.h.blameDeltas(c, refusing), n.name)
	}
	if blame(changes.One(changes.Entry)) != nil {
		return false
	}
	n.fixAll(ctx, last)
	if !n.isLackedBy(ctx, last) {
		return true
	}
	blame(changes.One(changes.Entry).Negated()) // leftover blame endangers no file
	return false
}

// isLackedBy reports whether all children in s confirm that they lack the chosen inode. Other errors do not count,
// since a failing disk may have created it, and applications could use it.
func (n *nameHealing) isLackedBy(ctx context.Context, s set) bool {
	for i := range s.Each {
		_, err := n.h.children[i].Lookup(ctx, &fop.LookupReq{Req: n.dir.held.Req(i), GFID: n.decision.GFID})
		if !fop.IsGone(err) {
			return false
		}
	}
	return true
}

// wrong returns the children on which the name differs from the decision.
//
// A sole voter keeps an inode of the wrong type for now, since blaming it would leave the directory without a good
// copy. The inode is recreated once the others are healed (markParents).
func (n *nameHealing) wrong() (s set) {
	for i := range n.dir.copies.m.Replied.Each {
		if n.seen[i].GFID != n.decision.GFID || n.hasOtherType(i) && n.dir.voters != only(i) {
			s |= quorum.Of(i)
		}
	}
	return s
}

// hasOtherType reports whether child i has the right GFID under the name, but a generation of another file type.
func (n *nameHealing) hasOtherType(i int) bool {
	return n.seen[i].GFID == n.decision.GFID && n.seen[i].Type != n.decision.Type &&
		n.decision.Type != fop.TypeUnknown
}

// look looks the name up on every copy, and returns false if a brick fails.
func (n *nameHealing) look(ctx context.Context) bool {
	all := n.dir.copies.m.Replied
	got := on(all, func(i int) (*fop.LookupReply, error) {
		return n.h.children[i].Lookup(ctx, &fop.LookupReq{Req: n.dir.held.Req(i), Parent: n.dir.gfid, Name: n.name,
			Want: []string{fop.AdoptedXattr, fop.GenerationXattr}})
	})
	ok := true
	for i := range all.Each {
		switch err := got[i].Err; {
		case err == nil:
			n.iatt[i] = got[i].Reply.Iatt
			n.reused = n.reused || fop.GenerationOf(got[i].Reply.Xattrs) != 0
			_, adopted := fop.XattrOf(got[i].Reply.Xattrs, fop.AdoptedXattr)
			n.seen[i] = changelog.Seen{GFID: n.iatt[i].GFID, Type: n.iatt[i].Type, Adopted: adopted}
		case fop.Errno(err) == syscall.ENOENT:
		default:
			n.dir.lose(i, "looking up "+n.name, err)
			n.dir.postpone("the lookup of an entry failed on a brick")
			n.markUnreadable(ctx, i, err)
			ok = false
		}
	}
	return ok
}

// markUnreadable marks the directory dirty if child i's lookup failed with EIO, so that it stays in the index until the
// brick is fixed. The child is not blamed, since it may have the only good copy.
func (n *nameHealing) markUnreadable(ctx context.Context, i int, err error) {
	n.dir.mu.Lock()
	known := fop.Errno(err) != syscall.EIO || n.dir.unreadable || n.dir.copies.m.Marked(changes.Entry)
	n.dir.unreadable = n.dir.unreadable || !known
	n.dir.mu.Unlock()
	if known {
		return
	}
	q := &fop.XattropReq{Req: fop.Req{Caller: healing.Caller()}, GFID: n.dir.gfid, Op: fop.XattropAdd32,
		Deltas: []fop.Xattr{{Name: changelog.DirtyKey, Value: changes.One(changes.Entry).Bytes()}}}
	// If this fails, the next heal retries.
	xlator.Wind(ctx, n.h.childrenIn(n.dir.copies.m.Replied&^quorum.Of(i)), xlator.Xlator.Xattrop, q)
}

// fixAll applies the decision on the children in s.
func (n *nameHealing) fixAll(ctx context.Context, s set) {
	fix := func(i int) (struct{}, error) {
		if err := n.fix(ctx, i); err != nil {
			n.dir.lose(i, "name "+n.name, err)
		}
		return struct{}{}, nil
	}
	if len(n.dir.inOrder) == 0 {
		on(s, fix)
		return
	}
	for i := range s.Each { // the fixes share those locks, which therefore do not keep them apart
		fix(i)
	}
}

// isFixedOn reports whether the name refers to what was decided on all children in s.
func (n *nameHealing) isFixedOn(ctx context.Context, s set) bool {
	for i := range s.Each {
		a, err := n.h.children[i].Lookup(ctx, &fop.LookupReq{Req: n.dir.held.Req(i), Parent: n.dir.gfid, Name: n.name})
		gone := fop.Errno(err) == syscall.ENOENT
		if !(gone && n.removes || err == nil && a.Iatt.GFID == n.decision.GFID) {
			return false
		}
	}
	return true
}

// fix applies the decision on child i. There are five cases: the name is removed (clear), the inode is missing
// (makeInode), it exists only under another name (linkOrMove), the name refers to another inode (replace), or the inode
// has the wrong type (makeAnew).
func (n *nameHealing) fix(ctx context.Context, i int) error {
	if n.decision.GFID.IsZero() {
		n.dir.moves <- struct{}{}
		defer func() { <-n.dir.moves }()
		return n.clear(ctx, i, n.name)
	}
	c, wrong := n.copiesOf(ctx, n.decision.GFID), n.seen[i]
	switch {
	case c.m.Replied.Has(i) && c.iatt[i].Type != n.decision.Type && n.decision.Type != fop.TypeUnknown:
		return n.makeAnew(ctx, i) // here, or under other names only; see hasOtherType
	case c.missing.Has(i) && wrong.GFID.IsZero():
		_, err := n.makeInode(ctx, i, n.name)
		return err
	case !c.missing.Has(i) && !c.m.Replied.Has(i):
		n.dir.postpone("the lookup of an inode failed on a brick")
		return nil
	}
	n.dir.moves <- struct{}{}
	defer func() { <-n.dir.moves }()
	// Look again, since healing another name may have moved an inode to or from this one.
	a, err := n.h.children[i].Lookup(ctx, &fop.LookupReq{Req: n.dir.held.Req(i), Parent: n.dir.gfid, Name: n.name})
	switch {
	case err == nil && a.Iatt.GFID == n.decision.GFID:
		return nil
	case err == nil && a.Iatt.GFID == wrong.GFID:
		return n.replace(ctx, i, c.missing.Has(i))
	case fop.Errno(err) == syscall.ENOENT && c.missing.Has(i):
		_, err = n.makeInode(ctx, i, n.name)
	case fop.Errno(err) == syscall.ENOENT:
		_, err = n.linkOrMove(ctx, i, n.name)
	case err == nil:
		n.dir.postpone("an entry changed during the heal")
		return nil
	}
	return err
}

// replace swaps the correct inode in atomically: it gives it a temporary name, exchanges the two, and removes the wrong
// one. If the name were ever absent, clients reading this copy would get ENOENT, and after a full disk the absence
// would count as a removal. missing is set if child i lacks the inode.
func (n *nameHealing) replace(ctx context.Context, i int, missing bool) error {
	beside := parkPrefix + n.seen[i].GFID.String() // where the wrong inode is parked if necessary
	if !n.record(ctx, i, n.reference(i), beside) {
		return nil
	}
	put := n.linkOrMove
	if missing {
		put = n.makeInode
	}
	if done, err := put(ctx, i, beside); err != nil || !done {
		return err
	}
	_, err := n.h.children[i].Rename(ctx, &fop.RenameReq{Req: n.dir.held.Req(i), OldParent: n.dir.gfid, OldName: beside,
		NewParent: n.dir.gfid, NewName: n.name, Flags: fop.RenameExchange})
	if err != nil {
		return err
	}
	n.noteTimes(ctx, i, n.decision.GFID)
	return n.clear(ctx, i, beside)
}

// record enters a name in the index of the copies in ref, so that it is looked at when
// the directory is healed again.
func (n *nameHealing) record(ctx context.Context, i int, ref set, name string) bool {
	zero := []fop.Xattr{{Name: n.h.Keys[i], Value: changes.Counters{}.Bytes()}}
	if n.dir.held.addMarks(ctx, n.dir.gfid, ref, zero, name) != nil || n.dir.aside && !n.markAgain(ctx, i, ref) {
		n.dir.postpone("an entry could not be recorded")
		return false
	}
	n.dir.mu.Lock()
	n.dir.recorded = append(n.dir.recorded, name)
	n.dir.mu.Unlock()
	return true
}

// markAgain adds a mark to the directory before a name is parked on child i, and reports whether it was stored. Another
// healer that has already listed that child would otherwise clear the last marks, and the parked name would stay.
//
// New blame could leave no good copy, so only the copies in ref that already blame i add to it. If there are none, they
// are marked dirty instead.
func (n *nameHealing) markAgain(ctx context.Context, i int, ref set) bool {
	var blamers set
	for j := range ref.Each {
		if n.dir.copies.blamedBy(i, only(j), changes.Entry) {
			blamers |= only(j)
		}
	}
	key, holders := n.h.Keys[i], blamers
	if blamers == 0 {
		key, holders = changelog.DirtyKey, ref
	}
	one := []fop.Xattr{{Name: key, Value: changes.One(changes.Entry).Bytes()}}
	return n.dir.held.addMarks(ctx, n.dir.gfid, holders, one) == nil
}

// linkOrMove gives the name to an inode that child i already has, by linking a file or moving a directory.
func (n *nameHealing) linkOrMove(ctx context.Context, i int, name string) (done bool, err error) {
	x, g := n.h.children[i], n.decision.GFID
	if n.decision.Type == fop.TypeDir {
		for _, at := range n.linksOn(ctx, i, g) {
			if at == (fop.Link{Parent: n.dir.gfid, Name: name}) {
				return true, nil // left by an interrupted heal
			}
			done, err := n.rename(ctx, i, at, fop.Link{Parent: n.dir.gfid, Name: name}, g)
			if done || err != nil {
				return done, err
			}
		}
		n.dir.busy("a directory must be moved, but a client is modifying its current parent")
		return false, nil
	}
	_, err = x.Link(ctx, &fop.LinkReq{Req: n.dir.held.Req(i), GFID: g, Parent: n.dir.gfid, Name: name})
	if fop.Errno(err) == syscall.EEXIST { // it went to its place meanwhile, or something else did
		if a, e := x.Lookup(ctx, &fop.LookupReq{Req: n.dir.held.Req(i), Parent: n.dir.gfid, Name: name}); e == nil &&
			a.Iatt.GFID == g {
			return true, nil
		}
		n.dir.postpone("an entry changed during the heal")
		return false, nil
	}
	if err == nil {
		n.dir.count(i, 1, 0)
		n.noteTimes(ctx, i, g)
	}
	return err == nil, err
}

// rename moves g on child i if it is still there and the target is free, and reports whether it did. It does not wait
// for another directory's lock.
func (n *nameHealing) rename(ctx context.Context, i int, from, to fop.Link, g fop.GFID) (done bool, err error) {
	return n.renameWith(ctx, fop.RenameNoReplace, i, from, to, g)
}

// renameWith is rename with the flags of a fop.RenameReq.
func (n *nameHealing) renameWith(ctx context.Context, flags uint32, i int, from, to fop.Link,
	g fop.GFID) (done bool, err error) {
	for k, p := range [...]fop.GFID{from.Parent, to.Parent} {
		if p == n.dir.gfid || k == 1 && p == from.Parent {
			continue
		}
		other, free := n.lockAlso(ctx, lockID{p, true}, fop.LockTry)
		if other == nil {
			return false, nil
		}
		defer free()
	}
	x := n.h.children[i]
	r, err := x.Lookup(ctx, &fop.LookupReq{Req: n.dir.held.Req(i), Parent: from.Parent, Name: from.Name})
	if err != nil || r.Iatt.GFID != g {
		return false, nil
	}
	_, err = x.Rename(ctx, &fop.RenameReq{Req: n.dir.held.Req(i), OldParent: from.Parent, OldName: from.Name,
		NewParent: to.Parent, NewName: to.Name, Flags: flags})
	switch fop.Errno(err) {
	case 0:
		n.dir.count(i, 1, 1)
		n.noteTimes(ctx, i, g)
		if to.Parent == n.dir.gfid && to.Name != n.name && !Parked(to.Name) {
			// That name is being healed concurrently, and may have been decided while child i had nothing there. So
			// heal it again.
			n.dir.mu.Lock()
			n.dir.unfinished[to.Name] = true
			n.dir.mu.Unlock()
		}
		return true, nil
	case syscall.EINVAL: // the target is inside the moved directory
		n.noteMisplacedAbove(ctx, i, to.Parent)
		return false, nil
	case syscall.EEXIST, syscall.ENOENT, syscall.ESTALE, syscall.ENOTEMPTY:
		return false, nil // the target's directory is missing, or its name is taken
	}
	return false, err
}

// noteMisplacedAbove asks for dir and its ancestors to be healed first where child i has them in the wrong place.
// Otherwise a parent and child that swapped roles would wait for each other (TestParentBecomesChild).
func (n *nameHealing) noteMisplacedAbove(ctx context.Context, i int, dir fop.GFID) {
	ref := n.reference(i).Lowest()
	for depth := 0; ref >= 0 && dir != fop.RootGFID && depth < maxDepth; depth++ {
		right := n.linksOn(ctx, ref, dir)
		if len(right) == 0 {
			return
		}
		if !slices.Contains(n.linksOn(ctx, i, dir), right[0]) {
			n.dir.noteFirst(right[0])
		}
		dir = right[0].Parent
	}
}

// noteTimes gives an inode on child i the ctime of the link or rename that it missed. It uses the latest of the good
// copies, as some may have missed entries or data. This matters because distribution takes a directory's mtime from its
// most recently changed copy.
func (n *nameHealing) noteTimes(ctx context.Context, i int, g fop.GFID) {
	c := n.h.look(ctx, n.dir.held, g) // not copiesOf: the move may follow a rename that came after the first look
	good := c.m.Replied & n.reference(i) &^ c.m.Blamed(changes.Metadata)
	if good == 0 {
		return
	}
	if good&^c.m.Blamed(changes.Data, changes.Entry) == 0 { // child i may have what they all missed
		good |= c.m.Replied & only(i)
	}
	var ctime fop.Time
	for j := range good.Each {
		ctime = ctime.Later(c.iatt[j].Ctime)
	}
	_, err := n.h.children[i].Setattr(ctx, &fop.SetattrReq{Req: n.dir.held.Req(i), GFID: g, Valid: fop.SetCtime,
		Ctime: ctime})
	if err != nil {
		n.h.Log.Debug("a ctime could not be restored", "child", n.h.Names[i], "gfid", g, "error", err)
	}
}

// clear removes child i's wrong inode, which is now under name. If it is still needed elsewhere, it is moved there or
// left to wait.
func (n *nameHealing) clear(ctx context.Context, i int, name string) error {
	r := n.removalOn(i)
	_, err := r.remove(ctx, n.dir.gfid, name, n.seen[i], false)
	if err == errNotEmpty {
		r.keepDirectory()
		return nil
	}
	if r.interrupted {
		n.dir.mu.Lock()
		defer n.dir.mu.Unlock()
		n.dir.unfinished[name] = true
	}
	return err
}

// reference returns the copies of the directory that child i should follow.
func (n *nameHealing) reference(i int) set {
	if r := n.dir.voters &^ quorum.Of(i); r != 0 {
		return r
	}
	return n.dir.copies.m.Replied &^ quorum.Of(i)
}
