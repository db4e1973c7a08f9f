// Package stack builds a brick's whole graph, for the brick process and for tests alike. From the top down:
//
//	quarantine → witness → barrier → regions → journal → guard →
//	io-stats → locks → upcall → worm → appends → (fragment) → index → (arbiter) → freeze → snapshot → posix
//
// Open builds the second line, which the volfile describes except for worm, appends and freeze. Finish adds the first.
// These are two steps because Finish must know how the brick last stopped, which is certain only once posix has locked
// it.
package stack

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"

	"github.com/gofs/gofs/dht/guard"
	"github.com/gofs/gofs/xlators/brick/appends"
	"github.com/gofs/gofs/xlators/brick/arbiter"
	"github.com/gofs/gofs/xlators/brick/barrier"
	"github.com/gofs/gofs/xlators/brick/fragment"
	"github.com/gofs/gofs/xlators/brick/index"
	"github.com/gofs/gofs/xlators/brick/journal"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/brick/quarantine"
	"github.com/gofs/gofs/xlators/brick/regions"
	"github.com/gofs/gofs/xlators/brick/snapshot"
	"github.com/gofs/gofs/xlators/brick/upcall"
	"github.com/gofs/gofs/xlators/brick/witness"
	"github.com/gofs/gofs/xlators/brick/worm"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/freeze"
	"github.com/gofs/gofs/xlators/graph"
	"github.com/gofs/gofs/xlators/iostats"
	"github.com/gofs/gofs/xlators/xlator"
)

// Config is what Open needs besides the volfile. Every field may be zero.
type Config struct {
	Log *slog.Logger
	// Holders keeps the list of mounts that hold locks, and InheritedHolders are those that the last process left on
	// it. See locks.NewListing.
	Holders          locks.HolderList
	InheritedHolders []uint64
	// Pool is needed before Stack.Witness is told that the brick is paired.
	Pool witness.Log

	// Substitutes lets a test replace the constructors of volfile types, such as "storage/posix".
	Substitutes map[string]xlator.New
	// LargeFile lets a test replace regions.Large, the size in bytes from which a file's missed regions are tracked.
	LargeFile int64
}

// Restart is what a brick inherits from its last process. The zero value is a new brick with a journal in memory.
type Restart struct {
	Journal journal.Store
	Records []*fop.EpochState // what the last process left in Journal
	// LostPower discards Records, which may be ahead of the disk or behind it. If the brick is also Redundant, that
	// is, in a replicated or dispersed set, it starts in quarantine.
	LostPower, Redundant bool
	// Confirmed is called when the quarantine ends, which it prevents by returning an error. It must be set if the
	// brick starts in quarantine.
	Confirmed func() error
}

// A Stack is a brick's graph, with the translators that its process addresses directly. A field is zero if the graph
// has no such translator. After Finish the fields are constant, and the translators are safe for concurrent use.
type Stack struct {
	// Finish sets these four.
	Quarantine *quarantine.Quarantine
	Witness    *witness.Witness
	Barrier    *barrier.Barrier
	Journal    *journal.Journal

	Base      xlator.Xlator // the top of what Open has built
	Stats     *iostats.Stats
	Locks     locks.Table
	LocksName string // its name in the volfile
	Upcall    *upcall.Upcall
	WORM      *worm.Enforcer
	Geometry  fop.Geometry // of the brick's dispersed set
	Index     *index.Index
	Arbiter   bool        // the brick stores no data
	Gate      freeze.Gate // holds back changes of files and of redo logs
	Snapshots *snapshot.Store
	Posix     xlator.Xlator

	pool      witness.Log
	largeFile int64
	log       *slog.Logger
}

// Open builds the translators of a brick's volfile. It skips protocol/server, since serving is up to the caller, who
// must either call Finish or close Base. The error matches syscall.EWOULDBLOCK if another process has the brick.
//
// Files that were unlinked but open when the last process ended stay until the caller calls posix.ReleaseUnlinked.
func Open(volfile string, cfg Config) (_ *Stack, err error) {
	s := &Stack{pool: cfg.Pool, largeFile: cmp.Or(cfg.LargeFile, regions.Large),
		log: cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))}
	types := map[string]xlator.New{
		"storage/posix":     newPosix,
		"features/snapshot": snapshot.New,
		"features/arbiter":  arbiter.New,
		"features/index":    index.New,
		"features/fragment": s.newFragment,
		"features/upcall":   upcall.New,
		"features/locks":    cfg.newLocks,
		"debug/io-stats":    iostats.New,
		"protocol/server":   Omit,
	}
	maps.Copy(types, cfg.Substitutes)
	for typ, create := range types {
		types[typ] = func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
			x, err := create(env, opts, s.below(typ, subvols))
			if err != nil {
				return nil, err
			}
			return s.add(typ, env.Name, x), nil
		}
	}
	if s.Base, err = graph.Build(volfile, types, s.log); err != nil {
		return nil, err
	}
	if s.Stats == nil { // a handwritten volfile may lack io-stats, and the daemon asks for counters all the same
		s.Stats = iostats.NewStats()
	}
	return s, nil
}

// below returns what a new translator of the volfile is stacked on. worm and appends go below upcall, or below
// locks if there is no upcall.
func (s *Stack) below(typ string, subvols []xlator.Xlator) []xlator.Xlator {
	if s.WORM != nil || len(subvols) != 1 || typ != "features/upcall" && typ != "features/locks" {
		return subvols
	}
	s.WORM = worm.Over(appends.Over(subvols[0]), s.log)
	return []xlator.Xlator{s.WORM}
}

// add notes a new translator of the volfile, and returns what the next one is stacked on.
func (s *Stack) add(typ, name string, x xlator.Xlator) xlator.Xlator {
	switch typ {
	case "storage/posix":
		s.Posix = x
	case "features/snapshot":
		s.Snapshots, _ = x.(*snapshot.Store)
		return freeze.Over(x, &s.Gate)
	case "features/arbiter":
		s.Arbiter, s.largeFile = true, 0 // it does not know how large files are
	case "features/index":
		s.Index, _ = x.(*index.Index)
	case "features/upcall":
		s.Upcall, _ = x.(*upcall.Upcall)
	case "features/locks":
		s.Locks, s.LocksName = locks.Of(x), name
	case "debug/io-stats":
		s.Stats = iostats.Of(x)
	}
	return x
}

// Finish adds the translators above the volfile's, and returns the top one, which is what clients are served. Closing
// it closes the whole graph. Finish may be called once.
func (s *Stack) Finish(r Restart) xlator.Xlator {
	if r.LostPower {
		r.Records = nil
	}
	guarded := guard.Over(s.Base)
	if s.Upcall != nil {
		guarded.Delegations = s.Upcall
	}
	s.Journal = journal.Over(guarded, r.Journal, r.Records)
	if s.WORM != nil {
		s.Journal.Vet = s.WORM.Vet
	}
	s.Barrier = barrier.Over(regions.Over(s.Journal, s.largeFile))
	s.Witness = witness.Over(s.Barrier, s.pool, s.log)
	s.Quarantine = quarantine.Over(s.Witness, r.LostPower && r.Redundant, func() error {
		if err := s.Witness.BeforeQuarantineEnds(); err != nil {
			return err
		}
		return r.Confirmed()
	})
	return s.Quarantine
}

// Omit is the substitute that leaves a translator out. It fails unless there is exactly one subvolume.
func Omit(env xlator.Env, _ xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	if len(subvols) != 1 {
		return nil, fmt.Errorf("volume %s: needs one subvolume, has %d", env.Name, len(subvols))
	}
	return subvols[0], nil
}

// newPosix creates a posix translator that keeps unlinked files for the clients that had them open.
func newPosix(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	own := xlator.Options{"keep-unlinked": "on"}
	maps.Copy(own, opts)
	return posix.New(env, own, subvols)
}

// newLocks creates a locks translator that knows who held locks before the restart.
func (c Config) newLocks(env xlator.Env, _ xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	return locks.NewListing(env, subvols, c.Holders, c.InheritedHolders)
}

// newFragment creates a fragment translator whose redo logs are part of the brick's snapshots.
func (s *Stack) newFragment(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	return fragment.New(env, opts, subvols, func(logs fragment.Logs, g fop.Geometry) fragment.Logs {
		if s.Geometry = g; s.Snapshots == nil {
			return logs
		}
		return savedLogs{logs, &s.Gate, s.Snapshots}
	})
}

// savedLogs are redo logs whose changes are frozen and saved for snapshots, like those of the brick's files.
type savedLogs struct {
	fragment.Logs
	gate  *freeze.Gate
	store *snapshot.Store
}

func (l savedLogs) change(g fop.GFID, off int64, do func() error) error {
	l.gate.Enter()
	defer l.gate.Leave()
	if err := l.store.BeforeLogChange(g, off); err != nil {
		return err
	}
	defer l.store.AfterLogChange(g)
	return do()
}

func (l savedLogs) WriteAt(g fop.GFID, b []byte, off int64) error {
	return l.change(g, off, func() error { return l.Logs.WriteAt(g, b, off) })
}

func (l savedLogs) Truncate(g fop.GFID, size int64) error {
	return l.change(g, size, func() error { return l.Logs.Truncate(g, size) })
}
