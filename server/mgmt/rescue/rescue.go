// Package rescue brings a pool back from its data disks (docs/manual/import.md).
//
//   - copier.go writes the copies of the configuration (package diskcopy).
//   - search.go finds disks on this node, and found.go says what is reported of them.
//   - plan.go and plan_volume.go decide what an import does with them. They are pure.
//   - import.go is the command, which ends in a single entry of the log.
//   - backup.go has what may not lie on the disks.
//
// The new servers stay the nodes that they are, in a pool with its own secret. An import only tells that pool where
// each device and brick is now. So it is the same for all disks of a lost pool as for one server's in a living one.
//
// A copy is written after the change, so the bricks may know more. Invariants:
//
//  1. No directory is deleted because of a copy, which has no discards, reservations or moves.
//  2. A disk is left alone if its copy has a change that the imported configuration lacks.
//  3. Snapshots and restores that bricks have and the copy lacks are added to it.
//  4. A brick does not serve if its disk is older than another disk remembers it, unless the user forces that.
package rescue

import (
	"context"
	"log/slog"
	"maps"
	"sync"

	"golang.org/x/sync/singleflight"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/devices"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// AwaitServing waits until the bricks of a started volume serve, or returns why one does not.
type AwaitServing func(context.Context, *store.Volume) error

// Rescue is a daemon's part in that. All methods may be called concurrently.
type Rescue struct {
	pool    *pool.Pool
	devices *devices.Devices
	log     *slog.Logger
	serving AwaitServing
	flush   chan chan struct{} // Run closes the one that it gets when it has nothing left to write

	searching singleflight.Group

	mu      sync.Mutex
	seen    map[string]uint64 // guarded by mu; diskcopy.Header.Seen
	writing map[string]bool   // guarded by mu; the mount points below which a copy is being written
}

// New creates the Rescue of a daemon, and adds to routes what it answers.
func New(p *pool.Pool, ds *devices.Devices, serving AwaitServing, routes mgmt.Routes, log *slog.Logger) *Rescue {
	r := &Rescue{pool: p, devices: ds, log: log, serving: serving, seen: map[string]uint64{},
		writing: map[string]bool{}, flush: make(chan chan struct{})}
	mgmt.PoolImport.Handle(routes, r.importDisks)
	mgmt.PoolBackup.Handle(routes, r.backup)
	mgmt.PoolRestore.Handle(routes, r.restore)
	memberSearch.Handle(routes, r.search)
	memberSerials.Handle(routes, mgmt.Done(r.hearSerials))
	return r
}

// remember notes that disks have reached these serial numbers, and returns all that are known.
func (r *Rescue) remember(serials map[string]uint64) map[string]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	raise(r.seen, serials)
	return maps.Clone(r.seen)
}

// raise gives each disk in known the higher of its two serial numbers.
func raise(known, serials map[string]uint64) {
	for disk, serial := range serials {
		known[disk] = max(known[disk], serial)
	}
}
