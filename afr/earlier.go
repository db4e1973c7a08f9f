package afr

import (
	"context"
	"syscall"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/replicas"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Distribution makes inodes with GFIDs that were used before. The earlier copies must not pass for new ones.

// earlier is what the replicas have under the GFID of an inode that is about to be made.
type earlier struct {
	// differing are the replicas that have an inode with the GFID if most have none, or the other way round. The new
	// inode blames them from the beginning: a client that dies right after it was made could not do so any more.
	// Example: a brick has missed that a file migrated away, and the file comes back. Under its name the brick has the
	// old file, which programs would read (rebalanced replica 3, seed 76137).
	differing set
	// holding, of differing: the replicas that have the inode, where mknod makes it anew on most.
	holding set
	// linked: most replicas have the inode under another name, so that mknod only links it.
	linked bool
	// anew: most replicas lack the inode, so that a copy which is made now has missed nothing.
	anew bool
	// missed: half of the replicas have the inode, and blame the others, which lack it.
	missed bool
	// equals: mknod links an earlier linkto file on some replicas, and makes one on others that are no majority. Either
	// will do. Blame could hit the only one that stays (rebalanced replica 2, seed 1000002580). So new copies are
	// merely dirty, and a healer evens them out.
	equals bool
	// marks are those of the copies that there are.
	marks changelog.Matrix
	// alike are the replicas whose inode has the mode that mknod asks for.
	alike set
}

// blamedBy returns which of the differing replicas a new copy on replica i blames.
//
// If the change fails, one copy may stay alone. If that blamed itself, no copy made from it would ever be good (replica
// 3, seed 31895). So a copy that has missed nothing does not. An earlier inode never gets these marks.
func (e earlier) blamedBy(i int) set {
	if e.anew {
		return e.differing &^ changelog.Of(i)
	}
	return e.differing
}

// blamingNewCopies returns the replicas whose earlier inode blames the data of one that is to make the file anew.
//
// If those two were mknod's quorum, no copy would have good data, and healing would remove the file. So such replicas
// take no part (rebalanced replica 3, seed 100029809). For blame of metadata, see newEntry.blameMissed.
func (e earlier) blamingNewCopies() (s set) {
	for i := range e.holding.Each {
		for j := range (changelog.All(e.marks.N) &^ e.differing).Each {
			if e.marks.Pending[i][j][changelog.Data] != 0 {
				s |= changelog.Of(i)
			}
		}
	}
	return s
}

// dirtyMark returns the mark that has a healer even out the copies of a new inode; none if they cannot differ.
func dirtyMark(mayDiffer bool) []fop.Xattr {
	if !mayDiffer {
		return nil
	}
	return []fop.Xattr{{Name: changelog.DirtyKey, Value: changelog.One(changelog.Data, changelog.Metadata).Bytes()}}
}

// markTie marks the copies of g dirty if mknod has made some and linked others, and no majority tells which are right.
// Else they would keep different times, and no healer would come.
// Example: another client removed a linkto file with that GFID just then (rebalanced replica 3, seed 3000000180).
func (t *transaction) markTie(ctx context.Context, g fop.GFID) {
	if !t.tied {
		return
	}
	// Bricks would take any other caller's mark for that of a lease, and wait for its end (seed 1473).
	asHealer := fop.Req{Caller: &fop.Caller{Role: fop.Healer}}
	replicas.AskFop(context.WithoutCancel(ctx), t.r.group, t.done, xlator.Xlator.Xattrop, func(int) *fop.XattropReq {
		return &fop.XattropReq{Req: asHealer, GFID: g, Op: fop.XattropAdd32, Deltas: dirtyMark(true)}
	})
}

// wentBefore reports whether mknod has made a new inode although it was to link the earlier one. Another client has
// removed that meanwhile. A replica that missed the removal is not blamed for the inode, and would keep other times. So
// this counts as a tie (rebalanced replica 3, seed 100030864).
func (e earlier) wentBefore(made *fop.EntryReply) bool {
	return e.linked && !e.missed && made.Iatt.Nlink == 1
}

// blameTakenOver returns the blame that the copies of a linked inode have of the replicas, those in except aside. A
// replica that lacks the inode begins its copy with that. Else it could confirm a stale copy (rebalanced replica 3,
// seed 162).
func (r *replicate) blameTakenOver(e earlier, except set) (marks []fop.Xattr) {
	if !e.linked {
		return nil
	}
	for j := range (r.group.All() &^ except).Each {
		marks = append(marks, r.group.Blame(e.blameOf(j), changelog.Of(j))...)
	}
	return marks
}

// blameOf returns for what a new copy of a linked inode blames replica j: for all that a source does.
//
// Copies may blame each other, where the one that was lost had decided. Then the mode that mknod asks for tells which
// is right. Example: a linkto file is made, and one copy is still the file that has migrated away.
func (e earlier) blameOf(j int) changelog.Counters {
	c := e.marks.BlameBySources(j)
	for _, k := range []changelog.Class{changelog.Data, changelog.Metadata} {
		rivals := e.marks.PossibleSources(k)
		if e.marks.Direct(k).Sources == 0 && rivals&e.alike != 0 && (rivals &^ e.alike).Has(j) {
			c[k] = 1
		}
	}
	return c
}

// lacking returns which of the replicas that miss the new name are to be blamed for the inode. A replica that misses
// only a link may have the one good copy, and its blame would be a split-brain (rebalanced replica 3, seed 26576).
func (e earlier) lacking(missName set) set {
	if e.linked {
		return 0
	}
	return missName
}

// earlierInode asks the replicas for GFID g. mknod makes the new inode; nil: it is a directory.
func (r *replicate) earlierInode(ctx context.Context, g fop.GFID, mknod *fop.MknodReq) earlier {
	if r.group.Clean.Now() {
		return earlier{} // all copies have the same inodes, and are good
	}
	var have, lack, links, alike, unknown set
	marks := r.group.Matrix()
	for i, a := range replicas.AskFop(ctx, r.group, r.group.View().Up, xlator.Xlator.Lookup, func(int) *fop.LookupReq {
		return &fop.LookupReq{Req: fop.Req{Caller: replicas.Internal}, GFID: g, Want: r.group.Marks}
	}).Each {
		switch {
		case fop.IsGone(a.Err) || a.Err == nil && givesWay(&a.Reply.Iatt, mknod):
			lack |= changelog.Of(i)
		case a.Err == nil:
			have |= changelog.Of(i)
			r.group.EnterMarks(&marks, i, a.Reply.Xattrs)
			if mknod != nil && a.Reply.Iatt.Type == mknod.Type && a.Reply.Iatt.Nlink > 0 {
				links |= changelog.Of(i)
			}
			if mknod != nil && a.Reply.Iatt.Mode&07777 == mknod.Mode&07777 {
				alike |= changelog.Of(i)
			}
		default:
			unknown |= changelog.Of(i)
		}
	}
	n := r.group.All().Len()
	e := earlier{differing: minority(n, have, lack), linked: 2*links.Len() > n, anew: 2*lack.Len() > n, marks: marks,
		alike: alike}
	if 2*have.Len() == n && 2*lack.Len() == n { // no majority tells, as in a set of two
		if fop.IsGone(r.reader.CheckNotRemoved(ctx, g, &e.marks, lack)) {
			e.differing, e.anew = have, true
		} else if e.marks.Blamed(changelog.Metadata)&lack != 0 {
			e.differing, e.linked, e.missed = lack, links == have, true
		} else if alike == have && mknod.Mode&07777 == syscall.S_ISVTX {
			e.equals = true // a linkto file whose making was cut short (seed 11462)
		}
	}
	if mknod != nil && mknod.Copy == nil && !e.anew && have == 0 && unknown != 0 {
		e.equals = true // a failing disk may have one (rebalanced replica 2, seed 33031)
	}
	if e.anew { // a failing disk may have an old inode, too (rebalanced replica 3, seed 12751)
		e.differing |= unknown
	}
	if mknod != nil {
		e.holding = e.differing & have
	}
	return e
}

// givesWay reports whether a brick replaces the old inode with the one that mknod makes. An old inode that stays, and
// is not blamed, could become a healer's source. So only one without a name, and of the same mode, counts as replaced.
// Example: a file has migrated away, and a program still has it open. The brick refuses a linkto file in its place
// (rebalanced replica 3, seed 2715).
func givesWay(old *fop.Iatt, mknod *fop.MknodReq) bool {
	return old.Nlink == 0 && (mknod == nil || old.Mode&07777 == mknod.Mode&07777)
}

// lockEarlierInode keeps healers off the GFID of a file that a mover makes with its content. EAGAIN: it is locked. The
// lock is not waited for, as the caller holds the directory.
//
// The file may have been here before, and its old copies stay while a program has them open. A healer of these would
// cut a new copy to the old size (rebalanced arbiter, seed 2162). Other files get their content under a lease, or have
// a GFID that was never used.
func (r *replicate) lockEarlierInode(ctx context.Context, q *fop.MknodReq) (unlock func(), err error) {
	if q.Copy == nil || q.ByProgram() {
		return func() {}, nil
	}
	lock := &fop.InodelkReq{Req: fop.Req{Caller: q.Caller}, GFID: q.GFID, Domain: r.group.Name,
		Owner: r.leases.NewOwner(), Cmd: fop.LockTry, Type: fop.LkWrite}
	if _, err := r.Inodelk(ctx, lock); err != nil {
		return nil, err
	}
	return func() {
		lock.Cmd = fop.LockUnlock
		r.Inodelk(ctx, lock) // where that fails, the lock has gone with its connection
	}, nil
}

// outvote finds out on which replicas mknod has given the name to the right inode. The others are outvoted, and get
// ESTALE in errs.
//
// Another client may make a linkto file with the same GFID just then, and come first on one brick of two. That brick
// would be blamed without a fault, and lack the file if it had to serve alone. So its refusal outvotes the other one
// (rebalanced replica 2, seed 100002956).
func outvote[R any](t *transaction, answers replicas.Answers[R], errs []error) {
	fresh, old := freshAndOld(t.makes, answers)
	t.outvoted = minority(t.r.group.All().Len(), fresh, old)
	if failedWith(errs, syscall.EEXIST)&t.vetoing&t.good != 0 {
		t.outvoted = fresh | old
	}
	t.tied = t.outvoted == 0 && fresh != 0 && old != 0
	for i := range t.outvoted.Each {
		errs[i] = syscall.ESTALE
	}
}

// freshAndOld returns the replicas on which mknod made an inode, and those on which it did not. A brick that has the
// GFID already gives that inode one more name. Example: it has missed that a FIFO migrated away, and now gets the
// linkto file for its new name.
func freshAndOld[R any](made fop.FileType, answers replicas.Answers[R]) (fresh, old set) {
	for i, a := range answers.Each {
		r, ok := any(a.Reply).(*fop.EntryReply)
		switch {
		case a.Err != nil || !ok:
		case r.Iatt.Nlink > 1 || r.Iatt.Type != made:
			old |= changelog.Of(i)
		default:
			fresh |= changelog.Of(i)
		}
	}
	return fresh, old
}

// minority returns one of the sets if more than half of n replicas are in the other one.
func minority(n int, a, b set) set {
	switch {
	case 2*a.Len() > n:
		return b
	case 2*b.Len() > n:
		return a
	}
	return 0
}
