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
	// patience is how long the lock of a directory's names is kept from its users.
	patience = 50 * time.Millisecond
	// atOnceNames is how many names are healed at a time.
	atOnceNames = 16
	// manyNames is how many are looked at in one piece of work, fewNames beside programs.
	manyNames, fewNames = 256, 128
	// parkPrefix begins the name, on a sink, of what waits for its right place there.
	parkPrefix = ".gofs-heal-"
)

// Parked reports whether a name is the healer's own, and nothing for programs.
func Parked(name string) bool { return strings.HasPrefix(name, parkPrefix) }

// A dirHealing is the healing of one directory's names.
type dirHealing struct {
	h    *Healer
	gfid fop.GFID // the directory's
	job  *job     // that this is a part of
	// aside: single names are healed without the healers' lock. Another healer may be halfway through the directory.
	aside bool

	// What is seen under the lock of the directory's names. Clients may have the directory between two portions. Then
	// these are set anew (lockNames).
	held      *lock
	since     time.Time // when the lock was taken
	copies    *copies
	direction changelog.Direction
	voters    set // children that are asked about names: the sources, or in a split-brain all

	// What was seen at the beginning. In a split-brain, changes are the names that each child has recorded as missed by
	// others, and complete are the children that have recorded all of them.
	first    *copies
	changes  [quorum.MaxBricks]map[string]bool
	complete set

	// moves is a lock: new inodes are made side by side, and all else is done one by one. It is a channel, since
	// requests are made under it: the clock of the simulation stands still while a goroutine waits for a Mutex.
	moves    chan struct{}
	indexing chan struct{}   // likewise a lock
	indexed  map[string]bool // guarded by indexing; nil until wasChangedByVoters needs it

	// What comes of it.
	mu         sync.Mutex      // guards all below
	changed    set             // children on which a name was made or removed
	failed     set             // children that did not do what was asked
	unreadable bool            // a child could not say what it has; see markUnreadable
	later      bool            // some name has to wait
	conflict   bool            // some name is in split-brain
	recorded   []string        // names that healing entered in the index itself
	unfinished map[string]bool // names to go on with when others have had the directory
}

// directory begins the healing of names in the job's inode.
func (j *job) directory() *dirHealing {
	return &dirHealing{h: j.h, gfid: j.gfid, job: j, moves: make(chan struct{}, 1), indexing: make(chan struct{}, 1),
		unfinished: map[string]bool{}}
}

// names heals a directory's names.
func (j *job) names(ctx context.Context) error {
	// 1. Lock all names. Is anything marked, and do enough copies say what they know?
	d := j.directory()
	if err := d.lockNames(ctx); err != nil {
		return err
	}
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
	recorded, all := d.recordedNames(ctx)
	var err error
	if all {
		_, err = d.healNames(ctx, recorded)
	} else {
		err = d.compareAll(ctx)
	}
	if err != nil || ctx.Err() != nil {
		return err
	}

	// 3. Subtract the marks that were seen first, unless a name has to wait.
	return d.conclude(ctx, recorded)
}

// dropRecord forgets names that were once recorded in a directory without marks.
func (d *dirHealing) dropRecord(ctx context.Context) {
	if names, _ := d.recordedNames(ctx); len(names) > 0 {
		d.held.unmarkAndUnlock(ctx, repair{names: names})
	}
}

// lockNames takes the lock of the directory's names and looks.
func (d *dirHealing) lockNames(ctx context.Context) error {
	d.held = d.h.newLock(d.gfid)
	d.held.Entry = true
	if err := d.job.turn.Wait(ctx, d.held.Lock); err != nil {
		return err
	}
	d.copies = d.h.look(ctx, d.held, d.gfid)
	d.direction = d.copies.m.Direct(changes.Entry)
	d.voters, d.since = d.direction.Sources, time.Now()
	if d.direction.Doubt == changelog.Split {
		d.voters = d.copies.m.Replied
	}
	if !d.h.Quorum.Met(d.copies.m.Replied) || d.copies.broken != "" {
		d.direction.Doubt = changelog.Wait
	}
	return nil
}

// recordedNames returns the names that the copies have recorded as missed by others. all: no other was missed. A copy
// that blames no other may have recorded names, too, for a healing that was cut short.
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

// noteChanges notes which names child i has recorded as missed by others. If copies blame one another, that tells
// which of them changed a name last. blames: child i blames another one.
func (d *dirHealing) noteChanges(i int, got xlator.Result[[]string], blames bool) {
	if d.direction.Doubt != changelog.Split || got.Err != nil || d.copies.m.Unread.Has(i) {
		return
	}
	d.changes[i] = make(map[string]bool, len(got.Reply))
	for _, name := range got.Reply {
		d.changes[i][name] = true
	}
	all := !blames || len(got.Reply) > 0
	for j := range len(d.h.children) {
		all = all && d.copies.m.Pending[i][j][changes.Data] == 0 // else any name may have been missed
	}
	if all {
		d.complete |= quorum.Of(i)
	}
}

// compareAll compares the listings of all copies and heals where they differ. In memory is one
// number for each name; which names differ is found by listing again. Names are looked at once more
// before anything is done about them. Types count, too: see nameHealing.hasOtherType.
func (d *dirHealing) compareAll(ctx context.Context) error {
	seed := maphash.MakeSeed()
	digest := func(e *fop.Dirent) uint64 {
		var h maphash.Hash
		h.SetSeed(seed)
		h.Write(e.Iatt.GFID[:])
		h.WriteByte(byte(e.Iatt.Type))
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
	var differing set // the first that has what some lack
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

// listed calls f with each name that child i has; in a large directory, which takes long, apart. false: as
// giveWay.
func (d *dirHealing) listed(ctx context.Context, i int, f func(*fop.Dirent)) (ok bool, err error) {
	var failed error
	list := func() {
		failed = d.h.List(ctx, i, fop.Req{Caller: healing.Caller()}, d.gfid, func(es []fop.Dirent) error {
			for k := range es {
				f(&es[k])
			}
			return nil
		})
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

// healNames heals the names given. false: as for giveWay.
func (d *dirHealing) healNames(ctx context.Context, names []string) (bool, error) {
	for len(names) > 0 && ctx.Err() == nil {
		n := min(len(names), d.job.turn.Much(fewNames, manyNames))
		d.healSideBySide(ctx, d.makeMissingFiles(ctx, names[:n]))
		names = slices.Concat(names[n:], slices.Sorted(maps.Keys(d.unfinished)))
		clear(d.unfinished)
		if ok, err := d.giveWay(ctx, len(names) > 0); !ok {
			return false, err
		}
	}
	return true, nil
}

// healSideBySide heals names side by side.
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

// giveWay lets clients have the directory that wait for it. more: further names are to be healed. false: what was
// decided does not hold any more, and no marks are subtracted. Example: a brick was away meanwhile. Its machine may
// have lost power, and with that what was healed there before.
func (d *dirHealing) giveWay(ctx context.Context, more bool) (bool, error) {
	if time.Since(d.since) < patience && !(more && d.job.turn.Beside()) {
		return true, nil
	}
	return d.whileUnlocked(ctx, func() {})
}

// whileUnlocked does f while clients may have the directory. What they change meanwhile is the same on all copies, or
// they blame a copy for it anew. false: as for giveWay.
func (d *dirHealing) whileUnlocked(ctx context.Context, f func()) (bool, error) {
	return d.relock(ctx, func() error {
		f()
		d.job.turn.Next(ctx)
		return nil
	})
}

// relock gives the lock of the names up, does f, and takes it again. false: as for giveWay.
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

// conclude subtracts the marks that were seen first, unless some name has to wait. recorded are names that copies had
// recorded as missed. The lock may be given up.
func (d *dirHealing) conclude(ctx context.Context, recorded []string) error {
	if d.conflict && d.unmarked() {
		d.job.reportDiverged(ctx, d.held, d.copies, d.voters, changes.Entry)
	} else if d.conflict {
		d.job.out.Note(healing.SplitBrain, "the replicas have different inodes under the same name, with no majority")
	}
	if d.later || d.conflict {
		return nil
	}

	// Copies that had missed names have old times: all copies get those of one. A client could set them meanwhile, and
	// that would be undone on some copies. So the inode's lock is needed, too, and it comes first
	// (rebalanced replica 3, seed 12466).
	now := d.h.look(ctx, d.held, d.gfid)
	if !now.oneTime() {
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
	// A list of names must be whole or empty: if blame stays, so do they.
	if !d.first.blamesAny(d.h.all()&^equal) && slices.Equal(now.m.Pending, d.first.m.Pending) {
		done.names = slices.Concat(recorded, d.recorded)
	}
	d.job.recordAndUnlock(ctx, d.held, done)
	return nil
}

// rightTimes returns the child in equal whose copy of the directory has the right times; -1: there is none.
//
// A voter may have missed the last change of a client that died. With its times, backups would miss that change, too.
// So the voter with the latest ctime is taken, and an arbiter only if there is no other. Exception: in a split-brain
// each copy has names of its own, and the latest mtime of all decides.
func (d *dirHealing) rightTimes(now *copies, equal set) int {
	split, among := d.direction.Doubt == changelog.Split, d.voters&equal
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

// busy is postpone where another client, or healer, has a lock. What a program waits for is tried again soon (Want).
func (d *dirHealing) busy(why string) { d.postponeAs(healing.Busy, why) }

func (d *dirHealing) postponeAs(k healing.Kind, why string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.later = true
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

// away are the children that cannot say what they have.
func (d *dirHealing) away() set { return d.h.unheard(d.copies) }

// lose notes that child i did not do what was asked: it stays blamed.
func (d *dirHealing) lose(i int, what string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failed |= quorum.Of(i)
	d.job.refused(i, what, err)
}

// count counts names that were made and removed on child i.
func (d *dirHealing) count(i, made, removed int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.changed |= quorum.Of(i)
	d.job.out.NamesMade += int64(made)
	d.job.out.NamesRemoved += int64(removed)
}
