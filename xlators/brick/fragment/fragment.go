// Package fragment is the brick's side of a dispersed set. It keeps several versions of a fragment while its file is
// being changed, so that an interrupted write can never leave too few matching ones (docs/design/dispersal.md).
//
// The file on the brick holds the committed version in GlusterFS's format. Each later change is a record in the file's
// redo log. Data that would overwrite an earlier version goes into the record, and reads overlay it. Data beyond all
// earlier versions goes straight into the file, and the record has only its checksum. Nothing is synced until a client
// asks, since the checksums show after a crash which records are complete.
//
// A version is committed when the file's last dirty mark is cleared, or when a client says so. Either means that it is
// durable on enough bricks. The commit stores the version in the xattrs, syncs, applies the log, syncs again and
// deletes the log. If the xattrs name a version that is in the log, the commit was interrupted, and is repeated.
//
// The translators above see the sizes and offsets of files. Only Readv and file contents are those of fragments.
//
// # Locks
//
// Each inode has a reader-writer lock, which is held across calls to the child. Several are taken in GFID order.
//
// Volfile:
//
//	volume v-fragment
//	    type features/fragment
//	    option bricks 6
//	    option redundancy 2
//	    option log-directory /bricks/b1/.glusterfs/gofs-redo
//	    subvolumes v-index
//	end-volume
package fragment

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

type store struct {
	xlator.Pass
	fop.Geometry
	logs     Logs
	log      *slog.Logger
	buffers  xlator.Pool
	suspect  atomic.Bool // see fop.FragmentState
	readOnly bool        // see ReadOnly

	mu     sync.Mutex
	inodes map[fop.GFID]*inode // guarded by mu; those that are in use, have a log or are being rebuilt
}

// New creates the translator from a volfile's options. It reaches the logs on the disk through what wrap returns.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator,
	wrap func(Logs, fop.Geometry) Logs) (xlator.Xlator, error) {
	bricks, err1 := opts.Int("bricks", 0)
	redundancy, err2 := opts.Int("redundancy", 0)
	g := fop.Geometry{Bricks: int(bricks), Data: int(bricks - redundancy)}
	if err1 != nil || err2 != nil || !g.Valid() || len(subvols) != 1 {
		return nil, fmt.Errorf("features/fragment %s: needs one subvolume, and valid options bricks and redundancy",
			env.Name)
	}
	logs, err := openDirectory(opts.Str("log-directory", ""))
	if err != nil {
		return nil, fmt.Errorf("features/fragment %s: %w", env.Name, err)
	}
	return Over(subvols[0], g, wrap(logs, g), env.Log)
}

// Over creates the translator over child, which must list dirty inodes for the healer. log may be nil.
func Over(child xlator.Xlator, g fop.Geometry, logs Logs, log *slog.Logger) (xlator.Xlator, error) {
	x := &store{Pass: xlator.Pass{Child: child}, Geometry: g, logs: logs, inodes: map[fop.GFID]*inode{},
		log: cmp.Or(log, slog.New(slog.DiscardHandler))}
	left, err := logs.List()
	if err != nil {
		return nil, fmt.Errorf("cannot list the redo logs: %w", err)
	}
	for _, gfid := range left {
		in := x.get(gfid)
		in.logged.Store(true)
		// A log can survive a power failure that the dirty mark did not, and only a healer may decide its fate.
		if err := in.ensureDirty(context.Background()); fop.IsGone(err) {
			in.reset()
		} else if err != nil {
			return nil, fmt.Errorf("cannot mark %v, which has a redo log, for healing: %w", gfid, err)
		}
		x.put(in)
	}
	return x, nil
}

// get returns an inode with a reference, which put releases.
func (x *store) get(g fop.GFID) *inode {
	x.mu.Lock()
	defer x.mu.Unlock()
	in := x.inodes[g]
	if in == nil {
		in = &inode{x: x, gfid: g, lock: semaphore.NewWeighted(int64(exclusive))}
		x.inodes[g] = in
	}
	in.refs++
	return in
}

func (x *store) put(in *inode) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if in.refs--; in.refs == 0 && !in.logged.Load() && !in.following { // nobody else can hold its lock
		delete(x.inodes, in.gfid)
	}
}

// An access is a weight for inode.lock.
type access int64

const (
	shared    access = 1
	exclusive access = 1 << 30
)

// acquire locks an inode until release is called.
func (x *store) acquire(g fop.GFID, how access) (in *inode, release func()) {
	in = x.get(g)
	_ = in.lock.Acquire(context.Background(), int64(how)) // fails only if the context ends
	return in, func() {
		in.lock.Release(int64(how))
		x.put(in)
	}
}

// with calls f with the regular file g, locked and loaded.
func with[R any](ctx context.Context, x *store, g fop.GFID, how access, f func(*inode) (*R, error)) (*R, error) {
	in, release := x.acquire(g, how)
	if how == shared && !in.loaded.Load() {
		release()
		in, release = x.acquire(g, exclusive)
		how = exclusive
	}
	defer release()
	if how == exclusive {
		if err := in.load(ctx); err != nil {
			return nil, err
		}
	}
	return f(in)
}

// own returns the header of the translator's own requests, which leave times alone and may use the disk's reserve.
func own() fop.Req { return fop.Req{Caller: &fop.Caller{Role: fop.Healer, Time: fop.Unnoticed}} }
