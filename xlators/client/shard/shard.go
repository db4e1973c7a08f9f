// Package shard cuts files into pieces of a fixed size, which distribution then spreads over the volume. A file can
// thus be larger than any brick.
//
// The format is GlusterFS's. Shard 0 is the base file, which has the file's names and attributes, and its size in an
// xattr. Shard N is the file /.shard/GFID.N. A shard that is missing or short is a hole, but see losses.go.
// Bricks report the xattrs with every stat (fop.Iatt.Sharding), so the size costs no extra request.
//
// A writer locks the file, writes the shards, and then commits the new size and mtime to the base file in one request.
// It keeps the lock until it is idle or another client wants it (lock.go). Readers take no lock.
//
// Since only the holder commits, it can store the size itself. GlusterFS adds up increments instead, which doubles the
// size when two clients extend a file at once. The lock is taken on every replica set, so that it stays exclusive when
// the base file migrates.
//
// Truncation, hole punching and SEEK_DATA look up at most 1,024 possible shards by name at a time, and otherwise list
// /.shard. Their cost depends on the data in the volume, not on the size of the file.
//
// # Invariants
//
//  1. Only the holder of the lock changes a file's data or size.
//  2. The size grows after the data is written, and shrinks before the data is removed. So a client that crashes can
//     leave stray data beyond the end of the file, but never a size that covers missing data.
//  3. Stray data is removed before the size grows over it (change.trim).
//  4. The file's stamp changes before another client changes anything, and before a shard that readers may have open
//     is removed. Whatever a client remembers about shards is valid for one stamp.
//  5. No other client sees the base file without the mtime of an acknowledged write. So a read delegation for the base
//     file covers all shards. The commit of an overwrite is deferred only under a write delegation (commit.go).
//  6. A file is queued before it loses its last name, and a server deletes its shards only once it is durably gone and
//     no client has it open (purge.go).
//
// Intercepts: every fop that returns attributes, and all I/O on sharded files. Other files are not on its data path.
//
// Lock order: inode.gate, the lock on the bricks, inode.committing, inode.mu. All but the last are held across calls to
// the child.
//
// Volfile:
//
//	volume v-shard
//	    type features/shard
//	    option shard on
//	    option shard-block-size 64MB
//	    option losses 0
//	    option copy-on-bricks on
//	    subvolumes v-dht
//	end-volume
//
// The first two options only concern new files.
package shard

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// sharder is the translator.
type sharder struct {
	xlator.Pass
	volume    xlator.Volume // the child
	log       *slog.Logger
	blockSize int64       // of new files
	losses    uint64      // option losses
	copies    bool        // option copy-on-bricks
	enabled   atomic.Bool // new files are sharded
	watchers  xlator.Watchers
	closing   chan struct{}
	tasks     sync.WaitGroup // the goroutines that hold locks

	sawDirectories atomic.Bool // awaitDirectories has succeeded

	openShards atomic.Int64
	// recalls counts the recalls of read delegations, by the last byte of the GFID.
	recalls    [256]atomic.Uint64
	complained xlator.Instant

	mu     sync.Mutex
	inodes map[fop.GFID]*inode // guarded by mu; the sharded files that are open, locked or in use
}

var _ xlator.Volume = (*sharder)(nil)

// New creates a shard translator over one subvolume, which must implement fop.InodelkReq.Everywhere.
func New(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (xlator.Xlator, error) {
	s, err := newSharder(env, opts, subvols)
	if err != nil {
		return nil, fmt.Errorf("features/shard %s: %w", env.Name, err)
	}
	return s, nil
}

func newSharder(env xlator.Env, opts xlator.Options, subvols []xlator.Xlator) (*sharder, error) {
	if len(subvols) != 1 {
		return nil, fmt.Errorf("needs one subvolume, has %d", len(subvols))
	}
	volume, err := xlator.As[xlator.Volume](subvols[0])
	if err != nil {
		return nil, err
	}
	enabled, err := opts.Bool("shard", false)
	if err != nil {
		return nil, err
	}
	size, err := opts.Size("shard-block-size", 64<<20)
	if err != nil || size == 0 || size > maxBlockSize {
		return nil, fmt.Errorf("option shard-block-size: %q is not a size of up to 4TB", opts["shard-block-size"])
	}
	losses, err := opts.Int("losses", 0)
	if err != nil {
		return nil, err
	}
	s := &sharder{Pass: xlator.Pass{Child: subvols[0]}, volume: volume, blockSize: int64(size), losses: uint64(losses),
		log: cmp.Or(env.Log, slog.New(slog.DiscardHandler)), closing: make(chan struct{}),
		inodes: map[fop.GFID]*inode{}}
	if s.copies, err = opts.Bool("copy-on-bricks", false); err != nil {
		return nil, err
	}
	s.enabled.Store(enabled)
	s.Child.Watch(s.event)
	return s, nil
}

func (s *sharder) event(e xlator.Event) {
	if e.Kind == xlator.Recall {
		s.recalls[e.GFID[15]].Add(1)
	}
	switch {
	case e.Kind == xlator.Contention && e.Domain == lockDomain:
		if in := s.find(e.GFID); in != nil {
			signal(in.contended)
		}
	case e.Kind != xlator.RecallWrite && e.Kind != xlator.Recall:
	case e.GFID.IsZero():
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, in := range s.inodes {
			if in.endDeferring() {
				signal(in.contended) // releasing the lock commits
			}
		}
	default:
		if in := s.find(e.GFID); in != nil && in.endDeferring() && e.Before != nil {
			e.Before.Go(in.flush)
		}
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// complain logs an error whose errno would not explain it to the user, at most once a minute.
func (s *sharder) complain(text string, args ...any) {
	if time.Since(s.complained.Get()) > time.Minute {
		s.complained.Set(time.Now())
		s.log.Error(text, args...)
	}
}

// Watch adds f for events from here and from below.
func (s *sharder) Watch(f func(xlator.Event)) {
	s.watchers.Add(f)
	s.Child.Watch(f)
}

// DelegationTerm implements xlator.Delegator.
func (s *sharder) DelegationTerm() (term uint64, now bool) { return s.volume.DelegationTerm() }

// RecallsSince implements xlator.Delegator.
func (s *sharder) RecallsSince(sets fop.Sets) (term uint64, now bool) {
	return s.volume.RecallsSince(sets)
}

// Delegate implements xlator.Delegator.
func (s *sharder) Delegate(ctx context.Context, q *fop.DelegateReq) (*fop.Answer, error) {
	return s.volume.Delegate(ctx, q)
}

// KeepDelegation implements xlator.Volume.
func (s *sharder) KeepDelegation(dir fop.GFID) { s.volume.KeepDelegation(dir) }

// Quota implements xlator.Quotas. Bricks count a sharded file by the size in its base file.
func (s *sharder) Quota(ctx context.Context, q *fop.QuotaReq) (*fop.QuotaReply, error) {
	return s.volume.Quota(ctx, q)
}

// CountSets implements xlator.Volume.
func (s *sharder) CountSets() int { return s.volume.CountSets() }

// Place implements xlator.Volume, for a file's first shard.
func (s *sharder) Place(dir fop.GFID, name string) (hashed, data fop.Sets, known bool) {
	return s.volume.Place(dir, name)
}

// Grant implements xlator.Volume.
func (s *sharder) Grant(ctx context.Context, q *fop.GrantReq) (*fop.Space, error) {
	return s.volume.Grant(ctx, q)
}

// Release sends the deferred commits before a sync of the whole volume.
func (s *sharder) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if q.SyncsAll() {
		var flushes sync.WaitGroup
		s.mu.Lock()
		for _, in := range s.inodes {
			if in.endDeferring() {
				flushes.Go(in.flush)
			}
		}
		s.mu.Unlock()
		flushes.Wait()
	}
	return s.Child.Release(ctx, q)
}

// Close releases all locks, and closes the child.
func (s *sharder) Close() error {
	close(s.closing)
	s.tasks.Wait()
	return s.Child.Close()
}

// internal returns the header for a request that is made on behalf of q. It names no user, since shards belong to root
// and the application's access was checked when it opened the base file. Its role is still that of an application, so
// that size limits and the migration guard apply.
func internal(q *fop.Req) fop.Req {
	c := &fop.Caller{}
	if q.Caller != nil {
		c.Time, c.Granted, c.Writer = q.Caller.Time, q.Caller.Granted, q.Caller.Writer
	}
	return fop.Req{Caller: c, Guards: q.Guards}
}

// unnoticed is internal for a request that leaves all times as they are.
func unnoticed(q *fop.Req) fop.Req {
	h := internal(q)
	h.Caller.Time = fop.Unnoticed
	return h
}

// fanOut is how many shards one operation works on at a time.
const fanOut = 32

// each calls do for the items, fanOut at a time, and stops after the first batch with an error.
func each[T any](items []T, do func(T) error) (err error) {
	for ; len(items) > 0 && err == nil; items = items[min(len(items), fanOut):] {
		for _, r := range xlator.Each(min(len(items), fanOut), func(i int) (struct{}, error) {
			return struct{}{}, do(items[i])
		}) {
			err = cmp.Or(err, r.Err)
		}
	}
	return err
}
