package heal

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// patience is how long the healer holds a directory's entry lock at a time.
	patience = 50 * time.Millisecond
	// atOnceNames is how many names are healed at a time.
	atOnceNames = 16
	// manyNames is the size of a batch, or fewNames while applications are active.
	manyNames, fewNames = 256, 128
	// parkPrefix starts the temporary name of an inode that is waiting to be moved into place on a sink.
	parkPrefix = fop.HealerPrefix
)

// Parked reports whether a name is reserved for the healer and hidden from applications.
func Parked(name string) bool { return strings.HasPrefix(name, parkPrefix) }

// A dirHealing is one round of healing a directory's names (names_rounds.go).
type dirHealing struct {
	h    *Healer
	gfid fop.GFID // the directory's
	job  *job     // that this is a part of
	// aside is set when healing single names without the healers' lock, possibly alongside another healer.
	aside   bool
	haste   haste
	repeats bool      // clients have overtaken an earlier round
	closed  time.Time // since when a closing round has kept clients out, without the time for listings
	inPiece int       // names healed since the last rest

	// The state seen under the entry lock. Clients may get the lock between batches, so lockNames refreshes it.
	held      *lock
	since     time.Time // when the lock was taken
	copies    *copies
	direction changelog.Direction
	voters    set // children that are asked about names: the sources, or those of mergeVoters
	// inOrder are the further locks that healInOrder holds for its name, or close for its directories.
	inOrder map[lockID]*lock

	// What was seen at the beginning. In a split-brain, changes are the names that each child has recorded as missed by
	// others, and complete are the children that have recorded all of them.
	first    *copies
	missed   []string // the names in the indices
	changes  [quorum.MaxBricks]map[string]bool
	complete set

	// moves is a lock that serialises all fixes except creating inodes. It is a channel because it is held across
	// requests, and the simulation's clock stops while a goroutine waits for a Mutex.
	moves    chan struct{}
	indexing chan struct{}   // likewise a lock
	indexed  map[string]bool // guarded by indexing; nil until wasChangedByVoters needs it

	struck int // how many names strikeOff has removed from the indices

	// Results.
	mu         sync.Mutex      // guards all below
	changed    set             // children on which a name was created or removed
	failed     set             // children that returned an error
	unreadable bool            // a child could not say what it has; see markUnreadable
	later      int             // how often a name had to wait
	stuck      bool            // some name waits for more than a client's lock
	conflict   bool            // some name is in split-brain
	recorded   []string        // names that healing entered in the index itself
	unfinished map[string]bool // names to resume in a later batch
	// contended are the locks that lockAlso did not get, by name.
	contended map[string][]lockID
}

// directory begins the healing of names in the job's inode.
func (j *job) directory() *dirHealing {
	return &dirHealing{h: j.h, gfid: j.gfid, job: j, moves: make(chan struct{}, 1), indexing: make(chan struct{}, 1),
		unfinished: map[string]bool{}, inOrder: map[lockID]*lock{}, contended: map[string][]lockID{}}
}

// round heals the names that have been missed so far, and releases d.held.
func (d *dirHealing) round(ctx context.Context) error {
	// 1. Check that the directory has marks and enough copies answer.
	j := d.job
	defer func() { d.held.Release(ctx) }()
	if !j.full && !d.copies.m.Marked(changes.Entry) && !d.copies.m.Marked(changes.Data) {
		d.dropRecord(ctx)
		return nil
	}
	if d.direction.Doubt == changelog.Wait {
		j.doubt(d.direction, changes.Entry)
		return nil
	}

	// 2. Heal the names that were recorded as missed. If some may not be recorded, compare the listings of all copies.
	d.first = d.copies
	var all bool
	var err error
	if d.missed, all = d.recordedNames(ctx); all {
		_, err = d.healNames(ctx, d.missed)
	} else {
		err = d.compareAll(ctx)
	}
	if err != nil || ctx.Err() != nil {
		return err
	}

	// 3. Subtract the marks that were seen first, unless a name has to wait.
	return d.conclude(ctx)
}

// dropRecord removes leftover index entries of a directory without marks.
func (d *dirHealing) dropRecord(ctx context.Context) {
	if names, _ := d.recordedNames(ctx); len(names) > 0 {
		d.held.unmarkAndUnlock(ctx, repair{names: names})
	}
}

// lockNames takes the entry lock and reads the directory's marks.
func (d *dirHealing) lockNames(ctx context.Context) error {
	d.held = d.h.newLock(d.gfid)
	d.held.Entry = true
	if err := d.job.turn.Wait(ctx, d.held.Lock); err != nil {
		return err
	}
	d.readMarks(ctx)
	return nil
}

// readMarks reads the directory's marks under d.held, and picks the voters.
func (d *dirHealing) readMarks(ctx context.Context) {
	d.copies = d.h.look(ctx, d.held, d.gfid)
	d.direction = d.copies.m.Direct(changes.Entry)
	d.voters, d.since = d.direction.Sources, time.Now()
	if d.direction.Doubt == changelog.SplitBrain {
		d.voters = d.mergeVoters()
	}
	if !d.h.Quorum.Met(d.copies.m.Replied) || d.copies.broken != "" {
		d.direction.Doubt = changelog.Wait
	}
}

// mergeVoters returns the copies that are merged if none is good. Normally that is all. But a quorum that has only
// failed to follow verdicts has every acknowledged change, and a stale copy would bring deleted files back to it
// (TestStaleCopyIsNotMergedWithRefusers).
func (d *dirHealing) mergeVoters() set {
	c := d.copies
	var refusers, current set
	for i := range (c.m.Replied &^ c.m.Unread).Each {
		if c.missedVerdict(i) {
			refusers |= only(i)
		}
	}
	for i := range refusers.Each {
		if !c.blamedBy(i, refusers&^only(i), changes.Entry) {
			current |= only(i)
		}
	}
	if d.h.Quorum.Met(current) && d.h.Quorum.InAllQuorums(current) && !c.m.HasDiverged(changes.Entry) {
		return current
	}
	return c.m.Replied
}

// missedVerdict reports whether child i blames its own copy of a directory as xlators/brick/journal does. A new copy
// blames itself for data too.
func (c *copies) missedVerdict(i int) bool {
	own := c.m.Pending[i][i]
	return own[changes.Entry] != 0 && own[changes.Data] == 0
}

// recordedNames returns the names that the indices list as missed, and whether that list is complete. Even a copy that
// blames nobody may list some, from an interrupted heal.
func (d *dirHealing) recordedNames(ctx context.Context) (names []string, all bool) {
	m := &d.copies.m
	blamers := set(0)
	for i := range m.Replied.Each {
		for j := range len(d.h.children) {
			if m.Pending[i][j][changes.Entry] != 0 {
				blamers |= quorum.Of(i)
			}
		}
	}
	all = blamers != 0 && !d.job.full && !m.Marked(changes.Data) && !d.direction.Differ &&
		d.direction.Doubt == changelog.Certain &&
		d.job.source < 0
	got := on(m.Replied, func(i int) (names []string, err error) {
		err = d.h.Indexed(ctx, i, fop.IndexNames(d.gfid), func(e *fop.Dirent) error {
			names = append(names, e.Name)
			return nil
		})
		return names, err
	})
	for i := range m.Replied.Each {
		d.noteChanges(i, got[i], blamers.Has(i))
		names = append(names, got[i].Reply...)
		all = all && (blamers&quorum.Of(i) == 0 || got[i].Err == nil && len(got[i].Reply) > 0)
	}
	slices.Sort(names)
	return slices.Compact(names), all
}

// noteChanges stores the names in child i's index, which in a split-brain show who changed a name last. blames is set
// if i blames another child.
//
// A brick that could not follow a verdict lists the names that it is wrong about (xlators/brick/journal). Its index
// proves nothing, or an aborted unlink would count as the last change (TestEveryBrickIsOverruled).
func (d *dirHealing) noteChanges(i int, got xlator.Result[[]string], blames bool) {
	if d.direction.Doubt != changelog.SplitBrain || got.Err != nil || d.copies.m.Unread.Has(i) ||
		d.copies.missedVerdict(i) {
		return
	}
	d.changes[i] = make(map[string]bool, len(got.Reply))
	for _, name := range got.Reply {
		d.changes[i][name] = true
	}
	all := !blames || len(got.Reply) > 0
	for j := range len(d.h.children) {
		all = all && d.copies.m.Pending[i][j][changes.Data] == 0 // otherwise any name may have been missed
	}
	if all {
		d.complete |= quorum.Of(i)
	}
}

// compareAll compares the listings of all copies and heals the differences. To save memory it keeps only a hash of each
// entry, and lists again to find the names, which are looked up once more before being fixed. The hash includes the
// type and the generation, since a GFID can be used again; see nameHealing.hasOtherType and supersede.
func (d *dirHealing) compareAll(ctx context.Context) error {
	seed := maphash.MakeSeed()
	digest := func(e *fop.Dirent) uint64 {
		var h maphash.Hash
		h.SetSeed(seed)
		h.Write(e.Iatt.GFID[:])
		h.WriteByte(byte(e.Iatt.Type))
		maphash.WriteComparable(&h, fop.GenerationOf(e.Xattrs))
		h.WriteString(e.Name)
		return h.Sum64()
	}
	has := map[uint64]set{}
	all := d.copies.m.Replied
	for i := range all.Each {
		ok, err := d.listed(ctx, i, func(e *fop.Dirent) { has[digest(e)] |= quorum.Of(i) })
		if !ok {
			return err
		}
	}
	var differing set // for each difference, the first child with the entry
	for _, s := range has {
		if s != all {
			differing |= quorum.Of(s.Lowest())
		}
	}
	for i := range differing.Each {
		var differ []string
		ok, err := d.listed(ctx, i, func(e *fop.Dirent) {
			if s := has[digest(e)]; s != all && s.Lowest() == i {
				differ = append(differ, e.Name)
			}
		})
		if !ok {
			return err
		}
		if ok, err := d.healNames(ctx, differ); !ok {
			return err
		}
	}
	return nil
}

// listed calls f for each of child i's entries, releasing the lock meanwhile if the directory is large. For ok, see
// giveWay.
func (d *dirHealing) listed(ctx context.Context, i int, f func(*fop.Dirent)) (ok bool, err error) {
	var failed error
	list := func() {
		failed = d.h.List(ctx, i, fop.Req{Caller: healing.Caller()}, d.gfid, func(es []fop.Dirent) error {
			for k := range es {
				f(&es[k])
			}
			return nil
		}, fop.GenerationXattr)
	}
	if ok = int64(d.copies.iatt[i].Size) <= d.h.Short; ok {
		list()
	} else {
		ok, err = d.whileUnlocked(ctx, list)
	}
	if failed != nil {
		d.job.refused(i, "listing", failed)
		d.postpone("a copy could not be listed")
		return false, err
	}
	return ok, err
}

// healNames heals names in batches. For the result, see giveWay.
func (d *dirHealing) healNames(ctx context.Context, names []string) (bool, error) {
	names = slices.Clip(names) // so that appending leaves the caller's array alone
	for len(names) > 0 && ctx.Err() == nil {
		n := min(len(names), d.job.turn.Much(fewNames, manyNames))
		later := d.later
		d.inPiece += n
		d.healSideBySide(ctx, d.makeMissingFiles(ctx, names[:n]))
		if d.later == later && len(d.unfinished) == 0 && ctx.Err() == nil {
			d.strikeOff(ctx, names[:n])
		}
		names = append(names[n:], slices.Sorted(maps.Keys(d.unfinished))...)
		clear(d.unfinished)
		if ok, err := d.giveWay(ctx, len(names) > 0); !ok {
			return false, err
		}
	}
	return d.healContended(ctx)
}

// healSideBySide heals names in parallel.
func (d *dirHealing) healSideBySide(ctx context.Context, names []string) {
	var wg sync.WaitGroup
	room := make(chan struct{}, atOnceNames)
	for _, n := range names {
		room <- struct{}{}
		wg.Go(func() {
			defer func() { <-room }()
			d.healName(ctx, n)
		})
	}
	wg.Wait()
}

// giveWay lets waiting clients use the directory. more is set if names remain to be healed. It returns false if earlier
// decisions no longer hold, so that the marks must stay: a brick that has reconnected, for example, may have lost our
// fixes in a power failure.
func (d *dirHealing) giveWay(ctx context.Context, more bool) (bool, error) {
	if d.haste == closing && more && time.Since(d.closed) > longestClosing {
		d.busy("too much is left to heal while clients wait")
		return false, nil
	}
	if time.Since(d.since) < patience && !(more && d.job.turn.Beside()) {
		return true, nil
	}
	return d.whileUnlocked(ctx, func() {})
}

// whileUnlocked calls f without the entry lock, unless the round is closing. Clients' changes meanwhile either reach
// all copies or add new blame. For the result, see giveWay.
func (d *dirHealing) whileUnlocked(ctx context.Context, f func()) (bool, error) {
	if d.haste == closing {
		began := time.Now()
		f()
		d.closed, d.since = d.closed.Add(time.Since(began)), time.Now()
		return true, nil
	}
	return d.relock(ctx, func() error {
		if f(); d.haste == yielding {
			d.job.turn.NextNames(ctx, d.inPiece)
			d.inPiece = 0
		}
		return nil
	})
}

// relock releases the entry lock, calls f, and locks again. For the result, see giveWay.
func (d *dirHealing) relock(ctx context.Context, f func() error) (bool, error) {
	voters, replied, session := d.voters, d.copies.m.Replied, d.held.Session
	d.held.Release(ctx)
	if err := f(); err != nil {
		return false, err
	}
	if err := d.lockNames(ctx); err != nil {
		return false, err
	}
	same := d.copies.m.Replied
	for i := range same.Each {
		if d.held.Session[i] != session[i] {
			same &^= quorum.Of(i)
		}
	}
	if d.voters != voters || same&replied != replied || d.direction.Doubt == changelog.Wait {
		d.postpone("bricks connected, disconnected or missed changes")
		return false, nil
	}
	d.copies.m.Replied = replied // a child that came meanwhile has not been compared
	return true, nil
}

// conclude subtracts the marks seen at the start, unless a name has to wait. It may release the lock.
func (d *dirHealing) conclude(ctx context.Context) error {
	if d.conflict && d.unmarked() {
		d.job.reportDiverged(ctx, d.held, d.copies, d.voters, changes.Entry)
	} else if d.conflict {
		d.job.out.Note(healing.SplitBrain, "the replicas have different inodes under the same name, with no majority")
	}
	d.job.out.Unrecorded = d.later > 0 && d.unmarked()
	if d.later > 0 || d.conflict {
		return nil
	}

	// Copies that missed entries have old times, so all get those of one source. That could partly undo a client's
	// concurrent utimes, so we need the inode lock too, which must be taken first.
	now := d.h.look(ctx, d.held, d.gfid)
	if !now.oneTime() && d.haste != closing {
		inode := d.h.newLock(d.gfid)
		defer inode.Release(ctx)
		if ok, err := d.relock(ctx, func() error { return d.job.turn.Wait(ctx, inode.Lock) }); !ok {
			return err
		}
		now = d.h.look(ctx, d.held, d.gfid)
	}
	equal := d.first.m.Replied & now.m.Replied &^ d.failed
	from := d.rightTimes(now, equal)
	if from < 0 {
		return nil
	}
	to := set(0)
	for i := range (equal &^ quorum.Of(from)).Each {
		if !sameTimes(&now.iatt[i], &now.iatt[from]) {
			to |= quorum.Of(i)
		}
	}
	equal &^= to &^ d.job.times(ctx, d.held, to, &now.iatt[from])

	done := d.h.marksAfter(d.first, equal, d.direction.Sources, changes.Entry, changes.Data)
	done.changed = d.changed | to
	// The index must be complete or empty, so it stays as long as any blame does.
	if !d.first.blamesAny(d.h.all()&^equal) && slices.Equal(now.m.Pending, d.first.m.Pending) {
		done.names = slices.Concat(d.missed, d.recorded)
	}
	d.job.recordAndUnlock(ctx, d.held, done)
	return nil
}

// rightTimes returns the child in equal whose directory times the others should get, or -1.
//
// A voter may have missed a dead client's last change, and its times would hide that change from backups. So we pick
// the latest ctime, and an arbiter only as a last resort. In a split-brain each copy has its own entries, and the
// latest mtime wins.
func (d *dirHealing) rightTimes(now *copies, equal set) int {
	split, among := d.direction.Doubt == changelog.SplitBrain, d.voters&equal
	if withData := among &^ only(d.h.Arbiter); withData != 0 && !split {
		among = withData
	}
	later := func(a, b *fop.Iatt) bool {
		if split || a.Ctime == b.Ctime {
			return b.Mtime.Before(a.Mtime)
		}
		return b.Ctime.Before(a.Ctime)
	}
	from := among.Lowest()
	for i := range among.Each {
		if later(&now.iatt[i], &now.iatt[from]) {
			from = i
		}
	}
	return from
}

// postpone notes that a name has to wait, so that the marks of the directory stay.
func (d *dirHealing) postpone(why string) { d.postponeAs(healing.Partly, why) }

// busy is postpone for a lock conflict, after which Want retries soon.
func (d *dirHealing) busy(why string) { d.postponeAs(healing.Busy, why) }

func (d *dirHealing) postponeAs(k healing.Kind, why string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.later++
	d.stuck = d.stuck || k != healing.Busy
	d.job.out.Note(k, why)
}

// noteFirst notes a name that is to be healed before this directory.
func (d *dirHealing) noteFirst(at fop.Link) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.job.out.First) < mostFirst {
		d.job.out.First = append(d.job.out.First, at)
	}
}

// unreachable returns the children that did not answer.
func (d *dirHealing) unreachable() set { return d.h.unheard(d.copies) }

// lose records an error from child i, which stays blamed.
func (d *dirHealing) lose(i int, what string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failed |= quorum.Of(i)
	d.job.refused(i, what, err)
}

// count records names created and removed on child i.
func (d *dirHealing) count(i, made, removed int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.changed |= quorum.Of(i)
	d.job.out.NamesMade += int64(made)
	d.job.out.NamesRemoved += int64(removed)
}
