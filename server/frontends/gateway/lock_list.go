package gateway

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sync/semaphore"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// A client never asks whether it still has its locks, so its next session must know on which files to fail it, even if
// this gateway has crashed and the client returns a week later. The pool keeps that fact in a mgmt.LockList.
//
// Invariant: the pool's list covers a file from before the client gets a lock on it until the client has no lock there,
// and no descriptor that has lost one (TestLockIsListedFirst).
//
// Changing the list takes a round of Raft. So a file stays on it until it has had no lock for a while, and the list of
// a client that keeps locking new files says "any file".
const (
	// maxNewFiles is how many files may be added one by one between two calls of trim.
	maxNewFiles    = 8
	maxListedFiles = 128
)

// A lockedFiles returns the files that have locks or have lost them, and whether that may be true of any file.
type lockedFiles func() (files []fop.GFID, anyFile bool)

// A lockList keeps a session's list in the pool up to date.
type lockList struct {
	pool   Pool
	locked lockedFiles

	writing *semaphore.Weighted // is held while the pool is told; guards the fields below
	last    mgmt.LockList       // what it was told last
	inDoubt bool                // it may have another list than that

	mu      sync.Mutex        // guards the fields below
	files   map[fop.GFID]bool // the pool's list is certain to cover these
	anyFile bool              // or all
	asking  map[fop.GFID]int  // lock requests in progress
	recent  map[fop.GFID]bool // files that have had one since the last trim; at most maxListedFiles + 1
	added   int               // how many of those were not in files
}

// cover is called before a lock request, and done after its result has been recorded.
func (l *lockList) cover(ctx context.Context, g fop.GFID) (done func(), _ error) {
	l.mu.Lock()
	l.asking[g]++
	if len(l.recent) <= maxListedFiles && !l.recent[g] {
		l.recent[g] = true
		if !l.files[g] {
			l.added++
		}
	}
	covered := l.anyFile || l.files[g]
	l.mu.Unlock()
	done = func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.asking[g]--; l.asking[g] == 0 {
			delete(l.asking, g)
		}
	}
	if covered {
		return done, nil
	}
	if err := l.update(ctx, l.locked, false); err != nil {
		done()
		return nil, err
	}
	return done, nil
}

// trim takes the files off the list that have had no lock since the last call.
func (l *lockList) trim(ctx context.Context) error {
	defer l.forgetRecent()
	return l.update(ctx, l.locked, false)
}

// close is for a session that ends without a successor. Only the files that had locks at its end stay on the list.
func (l *lockList) close(ctx context.Context, files []fop.GFID, anyFile bool) error {
	l.forgetRecent()
	return l.update(ctx, func() ([]fop.GFID, bool) { return files, anyFile }, true)
}

func (l *lockList) forgetRecent() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.recent)
	l.added = 0
}

// update tells the pool, unless it knows. It gives up after outageTimeout.
func (l *lockList) update(ctx context.Context, locked lockedFiles, orphan bool) error {
	ctx, cancel := context.WithTimeout(ctx, outageTimeout)
	defer cancel()
	if err := l.writing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer l.writing.Release(1)
	files, anyFile := l.shrink(locked)
	next := l.last
	next.Files, next.AnyFile, next.Orphan = nil, anyFile, orphan && (anyFile || len(files) > 0)
	if !anyFile {
		next.Files = sortedTexts(files)
	}
	if l.inDoubt || !slices.Equal(next.Files, l.last.Files) || anyFile != l.last.AnyFile || next.Orphan {
		next.Serial++
		err := l.pool.ListLocks(ctx, &next)
		l.last, l.inDoubt = next, err != nil
		if err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.files, l.anyFile = files, anyFile
	return nil
}

// shrink returns what the list has to cover, and stops relying on it for anything else.
func (l *lockList) shrink(locked lockedFiles) (files map[fop.GFID]bool, anyFile bool) {
	l.mu.Lock() // so no request can end, and be missed in both places
	defer l.mu.Unlock()
	now, anyFile := locked()
	files = maps.Clone(l.recent)
	for _, g := range slices.AppendSeq(now, maps.Keys(l.asking)) {
		files[g] = true
	}
	switch {
	case anyFile || l.added > maxNewFiles || len(files) > maxListedFiles:
		return files, true
	case l.anyFile:
		l.files, l.anyFile = maps.Clone(files), false
	default:
		maps.DeleteFunc(l.files, func(g fop.GFID, _ bool) bool { return !files[g] })
	}
	return files, false
}

// lockedFiles is lockList.locked.
func (s *session) lockedFiles() (files []fop.GFID, anyFile bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.AppendSeq(s.held.Inodes(), maps.Keys(s.lost)), s.anyLost
}

// listFirst is lockList.cover for a client that relies on it. The error is ENOLCK.
func (s *session) listFirst(ctx context.Context, g fop.GFID) (done func(), err error) {
	if !s.needsList {
		return func() {}, nil
	}
	ctx, cancel := s.whileServing(ctx)
	defer cancel()
	if s.pool == nil {
		err = errors.New("this gateway has no pool that could keep it")
	} else if done, err = s.list.cover(ctx, g); err == nil {
		return done, nil
	}
	s.log.Warn("refused a lock, since the file cannot be put on the client's list", "volume", s.volume, "gfid", g,
		"reason", err)
	return nil, syscall.ENOLCK
}
