package brick

import (
	"maps"

	"github.com/gofs/gofs/xlators/arbiter"
	"github.com/gofs/gofs/xlators/barrier"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/fragment"
	"github.com/gofs/gofs/xlators/freeze"
	"github.com/gofs/gofs/xlators/index"
	"github.com/gofs/gofs/xlators/iostats"
	"github.com/gofs/gofs/xlators/journal"
	"github.com/gofs/gofs/xlators/locks"
	"github.com/gofs/gofs/xlators/posix"
	"github.com/gofs/gofs/xlators/snapshot"
	"github.com/gofs/gofs/xlators/upcall"
	"github.com/gofs/gofs/xlators/xlator"
)

// translators are those of the graph that the daemon's requests need. Each is set while the graph is built. It is nil
// or false if the graph has none.
type translators struct {
	stats     *iostats.Stats
	barrier   *barrier.Barrier
	gate      freeze.Gate
	snapshots *snapshot.Store
	journal   *journal.Journal
	geometry  fop.Geometry // zero unless the brick is in a dispersed set
	index     *index.Index
	locks     locks.Table
	locksName string // its name in the volfile
	posix     xlator.Xlator
	upcall    *upcall.Upcall
	arbiter   bool // the brick stores no data

	// These two are set beforehand, for the locks translator.
	holders          locks.HolderList
	inheritedHolders []uint64
}

// types returns the types of translators that a volfile of a brick may have. New ones are kept in t.
func (t *translators) types() map[string]xlator.New {
	return map[string]xlator.New{
		"storage/posix": func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (x xlator.Xlator,
			err error) {
			own := xlator.Options{"keep-nameless": "on"} // until process.endNamelessGrace
			maps.Copy(own, opts)
			x, err = posix.New(env, own, subvols)
			t.posix = x
			return x, err
		},
		"features/arbiter": func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
			t.arbiter = true
			return arbiter.New(env, opts, subvols)
		},
		"features/snapshot": func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
			x, err := snapshot.New(env, opts, subvols)
			t.snapshots, _ = x.(*snapshot.Store)
			return freeze.Over(x, &t.gate), err
		},
		"features/index": func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
			x, err := index.New(env, opts, subvols)
			t.index, _ = x.(*index.Index)
			return x, err
		},
		"features/upcall": func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
			x, err := upcall.New(env, opts, subvols)
			t.upcall, _ = x.(*upcall.Upcall)
			return x, err
		},
		"features/locks": func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
			x, err := locks.NewListing(env, subvols, t.holders, t.inheritedHolders)
			if err == nil {
				t.locks, t.locksName = locks.Of(x), env.Name
			}
			return x, err
		},
		"features/fragment": func(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
			return fragment.NewWrapped(env, opts, subvols, func(logs fragment.Logs, g fop.Geometry) fragment.Logs {
				if t.geometry = g; t.snapshots == nil {
					return logs
				}
				return savedLogs{logs, &t.gate, t.snapshots}
			})
		},
		"debug/io-stats": iostats.Into(t.stats),
	}
}
