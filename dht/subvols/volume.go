// Package subvols is the bottom layer of distribution. It knows a volume's subvolumes, which of them are online and
// how full they are, and provides the single steps that the other parts combine: locking, syncing, and reading or
// writing a linkto file. Subvolumes are identified by their index in the volfile.
package subvols

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Volume is a client's view of the subvolumes. It is safe for concurrent use; its fields are not reassigned after
// Start.
type Volume struct {
	Log    *slog.Logger
	Subs   []xlator.Subvolume
	Names  []string
	Munger *layout.Munger
	// Stays is false for subvolumes that are being added or removed, and so get no new files (option
	// decommissioned-bricks).
	Stays    []bool
	Arriving arrivals // option arriving-subvolumes
	// HasLost says that a subvolume may have lost names without a trace (option losses).
	HasLost bool
	Inodes  inodeTable
	Reports *xlator.FirstReports
	// Ups counts how often any subvolume came online. What was read at a lower count may be incomplete.
	Ups atomic.Uint64
	// Work holds background goroutines. Close cancels Life and waits for them.
	Work sync.WaitGroup
	Life context.Context
	end  context.CancelFunc

	minFree           float64 // option min-free-disk as a fraction
	minFreeSize       uint64  // the same option in bytes
	minInodes         float64 // option min-free-inodes as a fraction
	ensuresDurability bool    // option ensure-durability
	disks             disks
	finishing         finishing
	owners            atomic.Uint64 // the last lock owner handed out
	downs             atomic.Uint64 // how often any subvolume went offline

	mu      sync.Mutex
	up      []bool         // guarded by mu
	offline []*fop.Breaker // guarded by mu; tripped and replaced when a subvolume goes offline and so loses its locks
	changed *fop.Breaker   // guarded by mu; tripped and replaced when any subvolume goes offline or comes online
}

// New reads the options that concern subvolumes. Call Start before using the result.
func New(env xlator.Env, opts xlator.Options, subs []xlator.Xlator) (v *Volume, err error) {
	n := len(subs)
	if n == 0 {
		return nil, errors.New("needs at least one subvolume")
	}
	v = &Volume{Log: cmp.Or(env.Log, slog.New(slog.DiscardHandler)), Arriving: make(arrivals, n),
		Names: opts.SubvolumeNames(env.Name+"-client", n), up: make([]bool, n), changed: &fop.Breaker{}}
	for _, x := range subs {
		sub, err := xlator.As[xlator.Subvolume](x)
		if err != nil {
			return nil, err
		}
		v.Subs, v.offline = append(v.Subs, sub), append(v.offline, &fop.Breaker{})
	}
	v.Inodes.init()
	v.disks.checked = map[int]time.Time{}
	v.finishing.locks = map[fop.Link]*NameLock{}
	leaving := strings.Fields(opts.Str("decommissioned-bricks", ""))
	arriving := strings.Fields(opts.Str("arriving-subvolumes", ""))
	for i, name := range v.Names {
		v.Stays = append(v.Stays, !slices.Contains(leaving, name))
		v.Arriving[i].Store(!v.Stays[i] && slices.Contains(arriving, name))
	}
	if !slices.Contains(v.Stays, true) {
		return nil, errors.New("option decommissioned-bricks: no subvolume would be left")
	}
	v.Munger, err = layout.NewMunger(opts.Str("extra-hash-regex", ""), opts.Str("rsync-hash-regex", layout.RsyncRegex))
	if err != nil {
		return nil, err
	}
	if v.ensuresDurability, err = opts.Bool("ensure-durability", true); err != nil {
		return nil, err
	}
	losses, err := opts.Int("losses", 0)
	if v.HasLost = losses > 0; err != nil {
		return nil, err
	}
	if v.minFree, v.minFreeSize, err = parseMinFree(opts.Str("min-free-disk", "10%")); err != nil {
		return nil, err
	}
	v.minInodes, err = parsePercent("min-free-inodes", opts.Str("min-free-inodes", "5%"))
	return v, err
}

// Start watches the subvolumes and passes their events to tell. ChildUp is passed on only for the first subvolume to
// come online, and ChildDown for the last to go offline.
func (v *Volume) Start(tell func(xlator.Event)) {
	v.Life, v.end = context.WithCancel(context.Background())
	v.Reports = xlator.NewFirstReports(len(v.Subs), func() {})
	for i, s := range v.Subs {
		s.Watch(func(e xlator.Event) {
			if e.Kind != xlator.ChildUp && e.Kind != xlator.ChildDown || v.setUp(i, e.Kind == xlator.ChildUp) {
				tell(e)
			}
		})
	}
}

// setUp records a subvolume's state, and reports whether that changed the result of AnyUp.
func (v *Volume) setUp(i int, up bool) bool {
	defer v.Reports.Note(i)
	v.mu.Lock()
	defer v.mu.Unlock()
	before := slices.Contains(v.up, true)
	if v.up[i] != up {
		v.changed.Trip()
		v.changed = &fop.Breaker{}
	}
	if v.up[i] = up; up {
		v.Ups.Add(1)
	} else {
		v.downs.Add(1)
		v.offline[i].Trip()
		v.offline[i] = &fop.Breaker{}
	}
	return before != slices.Contains(v.up, true)
}

// Close ends the background work and closes the subvolumes. It returns the first error.
func (v *Volume) Close() (err error) {
	v.Reports.Stop()
	v.end()
	v.Work.Wait()
	for _, s := range v.Subs {
		err = cmp.Or(err, s.Close())
	}
	return err
}

// LookupAll sends a lookup to all subvolumes in parallel.
func (v *Volume) LookupAll(ctx context.Context, q *fop.LookupReq) Lookups {
	return xlator.Each(len(v.Subs), func(i int) (*fop.LookupReply, error) {
		r, err := v.Subs[i].Lookup(ctx, q)
		if err == nil && r.Iatt.GFID != fop.RootGFID {
			v.Arriving.End(i)
		}
		return r, err
	})
}

// CheckOwn is for an interrupted unlink or rename q whose effect shows on subvolume i. It returns ENOENT if that is
// another client's doing, and ENOTCONN if the bricks cannot tell.
func (v *Volume) CheckOwn(ctx context.Context, i int, q *fop.Req) error {
	if q.ID == nil {
		return nil
	}
	switch a, err := v.Subs[i].Decide(ctx, &fop.DecideReq{Req: *q, What: fop.DecideOutcome, Began: q.Caller.Time}); {
	case err != nil || a.Outcome == fop.OutcomeUnknown:
		return syscall.ENOTCONN
	case a.Outcome == fop.OutcomeNotDone:
		return syscall.ENOENT
	}
	return nil
}

// DecideNames has the replicas of every subvolume agree on the names in directory g. again is fop.DecideReq.Again.
func (v *Volume) DecideNames(ctx context.Context, q *fop.Req, g fop.GFID, again string) error {
	return OnEach(v.InLockOrder(), func(i int) error { return v.DecideNamesOn(ctx, q, i, g, again) })
}

// DecideName has the replicas of subvolume i agree on one name. If they already do, nothing needs to be healed.
func (v *Volume) DecideName(ctx context.Context, i int, parent fop.GFID, name string) error {
	_, err := v.Subs[i].Decide(ctx, &fop.DecideReq{Req: Unnoticed(), GFID: parent, Only: name, What: fop.DecideNames})
	return err
}

// DecideNamesOn is DecideNames for one subvolume.
func (v *Volume) DecideNamesOn(ctx context.Context, q *fop.Req, i int, g fop.GFID, again string) error {
	_, err := v.Subs[i].Decide(ctx, &fop.DecideReq{Req: *q, GFID: g, Again: again, What: fop.DecideNames})
	if fop.IsGone(err) && v.Arriving.Has(i) { // it gets no copy of the directory
		return nil
	}
	return err
}

// EachEntry is List for a function that cannot fail.
func (v *Volume) EachEntry(ctx context.Context, q *fop.Req, i int, g fop.GFID, f func(e *fop.Dirent)) error {
	return v.List(ctx, q, i, g, func(e *fop.Dirent) error { f(e); return nil })
}

// List calls f for each entry of directory g on subvolume i, until f returns an error.
func (v *Volume) List(ctx context.Context, q *fop.Req, i int, g fop.GFID, f func(e *fop.Dirent) error) error {
	o, err := v.Subs[i].Opendir(ctx, &fop.OpendirReq{Req: *q, GFID: g})
	if err != nil {
		return err
	}
	defer o.Dir.Close()
	return xlator.ListAll(ctx, o.Dir, fop.ReaddirpReq{Req: *q, Size: 64 << 10, Plus: true,
		Want: []string{layout.LinktoXattr, layout.MigratingXattr, layout.SoleXattr}}, func(es []fop.Dirent) error {
		for k := range es {
			if err := f(&es[k]); err != nil {
				return err
			}
		}
		return nil
	})
}

// Losses counts how often any subvolume went offline. It starts at 1, as one may have been offline from the start.
func (v *Volume) Losses() uint64 { return 1 + v.downs.Load() }

// AnyUp reports whether at least one subvolume is online.
func (v *Volume) AnyUp() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Contains(v.up, true)
}

// IsUp reports whether subvolume i is online.
func (v *Volume) IsUp(i int) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.up[i]
}

// Online lists the online subvolumes in lock order, with a breaker that is tripped as soon as that list changes.
func (v *Volume) Online() ([]int, *fop.Breaker) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.DeleteFunc(v.InLockOrder(), func(i int) bool { return !v.up[i] }), v.changed
}

// AllUp reports whether all subvolumes are online.
func (v *Volume) AllUp() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return !slices.Contains(v.up, false)
}

// Single reports whether there is nothing to distribute.
func (v *Volume) Single() bool { return len(v.Subs) == 1 }

// Except yields all subvolumes but those given.
func (v *Volume) Except(skip ...int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range v.Subs {
			if !slices.Contains(skip, i) && !yield(i) {
				return
			}
		}
	}
}

// LookupWant lists the xattrs that distribution reads with every lookup.
var LookupWant = []string{layout.Xattr, layout.VersionXattr, layout.MDSXattr, layout.AttrVersionXattr,
	layout.RenameXattr, layout.IntentXattr, layout.SoleXattr,
	layout.LinktoXattr, layout.MigratingXattr, layout.ArrivedXattr}

// Lookups are the subvolumes' answers to a lookup, by subvolume.
type Lookups = []xlator.Result[*fop.LookupReply]

// dirSize is the size that every directory reports, since those of its copies differ.
const dirSize = 4096

// ShowDir gives a directory the size that applications see.
func ShowDir(a *fop.Iatt) { a.Size, a.Blocks = dirSize, 8 }

// ShowOnly is ShowDir for a directory whose only copy is on subvolume sub, so that what is cached of it depends on
// no other.
func (v *Volume) ShowOnly(a *fop.Iatt, sub int) {
	if ShowDir(a); !v.Single() {
		a.Sets = fop.OneSet(sub)
	}
}

// OwnRequest returns the header for an internal request on behalf of q, with the same time stamp.
func OwnRequest(q *fop.Req) fop.Req {
	c := fop.Caller{Role: fop.Translator}
	if q.Caller != nil {
		c.Time, c.Granted = q.Caller.Time, q.Caller.Granted
	}
	return fop.Req{Caller: &c, Guards: q.Guards}
}

// Unnoticed returns the header for an internal request that leaves all times unchanged.
func Unnoticed() fop.Req { return OwnRequest(&fop.Req{Caller: &fop.Caller{Time: fop.Unnoticed}}) }

// HashOf returns a hash with which a brick checks only that the name is in its range. Hidden names may be anywhere.
func (v *Volume) HashOf(name string) fop.NameHash {
	if name == AllNames || Hidden(name) {
		return fop.NameHash{}
	}
	return fop.NameHash{Known: true, Sum: v.Munger.Hash(name), Commit: fop.NoCommit}
}

// InLockOrder lists all subvolumes in the order in which locks on several of them are taken.
func (v *Volume) InLockOrder() []int {
	return slices.SortedFunc(v.Except(), func(a, b int) int { return cmp.Compare(v.Names[a], v.Names[b]) })
}

// UnnoticedFor is Unnoticed for a step of the request q, which may use the space that was granted for q.
func UnnoticedFor(q *fop.Req) fop.Req {
	own := OwnRequest(q)
	own.Caller.Time = fop.Unnoticed
	return own
}

// OnEach calls do for all items in parallel, and returns the first error in their order.
func OnEach[T any](items []T, do func(T) error) (err error) {
	for _, a := range xlator.Each(len(items), func(k int) (struct{}, error) { return struct{}{}, do(items[k]) }) {
		err = cmp.Or(err, a.Err)
	}
	return err
}

// UnlessGone returns err, or nil if it only says that a name or inode does not exist.
func UnlessGone(err error) error {
	if fop.IsGone(err) {
		return nil
	}
	return err
}
