package rebalance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/internal/rules/throttle"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

const (
	// together is how many small files are moved in one batch, at most.
	together = 64
	// smallPerLarge of them count as one file for orders.atOnce.
	smallPerLarge = 16
)

// moveFiles moves files of a directory to where they belong: small ones many at a time, then the others.
func (w *walker) moveFiles(ctx context.Context, s *stop, in *migrate.Contents) {
	var parts []migrate.Group
	misplaced := 0
	for _, g := range in.Misplaced {
		misplaced += len(g.Names)
		for some := range slices.Chunk(g.Names, together) {
			parts = append(parts, migrate.Group{From: g.From, To: g.To, Names: some})
		}
	}
	w.state.beginShare(&s.share, in, misplaced)
	var mu sync.Mutex
	others := map[string]migrate.Group{}
	var working sync.WaitGroup
	for _, g := range parts {
		w.inLanes(ctx, &working, (len(g.Names)+smallPerLarge-1)/smallPerLarge, func() {
			left := w.moveSmall(ctx, s, g)
			mu.Lock()
			defer mu.Unlock()
			for _, name := range left {
				others[name] = g
			}
		})
	}
	working.Wait()
	for _, name := range slices.Sorted(maps.Keys(others)) {
		w.inLanes(ctx, &working, 1, func() { w.moveFile(ctx, s, name, others[name]) })
	}
	working.Wait()
}

// inLanes starts the move of so many files, once the throttle allows that beside the moves in all directories. It does
// nothing if ctx ends first.
func (w *walker) inLanes(ctx context.Context, working *sync.WaitGroup, files int, move func()) {
	lanes := min(int64(files*mostAtOnce/w.orders.atOnce()), mostAtOnce)
	if w.lanes.Acquire(ctx, lanes) == nil {
		working.Go(func() {
			defer w.lanes.Release(lanes)
			move()
		})
	}
}

// mostWork is how long a slow disk can need to move so many files and bytes. If a piece takes longer, it has waited for
// locks or behind applications. A rest for that time too would leave a few busy files a minute.
func mostWork(files int, size uint64) time.Duration {
	const perPiece, perFile, perKiB = 200 * time.Millisecond, 50 * time.Millisecond, 2 * time.Millisecond
	return perPiece + time.Duration(files)*perFile + time.Duration(size>>10)*perKiB
}

// rest follows a piece of work on the files of g, and reports whether applications are using their bricks.
func (w *walker) rest(ctx context.Context, g migrate.Group, took time.Duration, size uint64) (beside bool) {
	beside = throttle.Rest(ctx, w.orders.asking(func(ctx context.Context, q *fop.BusyReq) fop.BusyReply {
		return w.volume.Busy(ctx, q, g.From, g.To)
	}), took)
	w.orders.keepToLimit(ctx, size)
	return beside
}

// moveSmall moves the small ones of some files, and returns the others.
func (w *walker) moveSmall(ctx context.Context, s *stop, g migrate.Group) (others []string) {
	begin := time.Now()
	moved, size, others := w.volume.MigrateSmall(ctx, s.dir, g)
	w.state.count(func(p *mgmt.JobProgress) {
		p.Files += uint64(moved)
		p.Bytes += size
	})
	w.state.countTried(&s.share, len(g.Names)-len(others))
	w.rest(ctx, g, min(time.Since(begin), mostWork(len(g.Names), size)), size)
	w.orders.awaitResume(ctx)
	return others
}

// moveFile moves one of the files of g.
func (w *walker) moveFile(ctx context.Context, s *stop, name string, g migrate.Group) {
	dir, names := s.dir, s.names
	var rested xlator.Instant // the work since then has not been reported to the throttle
	rested.Set(time.Now())
	var firstPiece sync.Once
	var endLarge func() // nil: the file is not copied in pieces
	rest := func(took time.Duration, bytes uint64) bool {
		firstPiece.Do(func() { endLarge = w.state.beginLarge() })
		beside := w.rest(ctx, g, took, bytes)
		w.state.countCopied(&s.share, bytes)
		rested.Set(time.Now())
		return beside
	}
	moved, size, err := w.volume.Migrate(ctx, dir, name, rest)
	for errors.Is(err, fop.ErrDegraded) && w.awaitBricks(ctx, path.Join(path.Join(names...), name)) {
		moved, size, err = w.volume.Migrate(ctx, dir, name, rest)
	}
	if endLarge != nil {
		endLarge()
	}
	if ctx.Err() != nil {
		return
	}
	w.state.countTried(&s.share, 1)
	if !moved && err == nil {
		err = w.checkOnce(ctx, dir, name)
	}
	w.state.count(func(p *mgmt.JobProgress) {
		switch {
		case moved:
			p.Files++
			p.Bytes += size
		case errors.Is(err, migrate.ErrInUse), errors.Is(err, migrate.ErrFull), errors.Is(err, migrate.ErrNames),
			errors.Is(err, migrate.ErrXattrs):
			p.Skipped++
		case err != nil:
			p.Failed++
		}
	})
	if err != nil {
		w.state.problem("/"+path.Join(append(slices.Clone(names), name)...), err)
	}
	if endLarge != nil { // its pieces have kept to the limit
		size = 0
	}
	w.rest(ctx, g, min(time.Since(rested.Get()), mostWork(1, size)), size)
	w.orders.awaitResume(ctx) // not between pieces: the file's locks would be kept
}

// awaitBricks pauses before another attempt to move a file to or from a degraded set, and shows the reason in the
// status. It returns false if ctx ends.
func (w *walker) awaitBricks(ctx context.Context, file string) bool {
	why := fmt.Sprintf("/%s will move when both bricks of its old and new replica sets are online and healed. "+
		"See: gofs volume heal %s info", file, w.cfg.VolfileID)
	w.state.wait(why)
	defer w.state.endWait(why)
	sleep.For(ctx, patience)
	w.orders.awaitResume(ctx)
	return ctx.Err() == nil
}
