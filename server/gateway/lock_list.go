package gateway

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"syscall"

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
	maxListedFiles = 256
)

// A lockList keeps a session's list in the pool up to date.
type lockList struct {
	pool Pool

	writing sync.Mutex    // held while the pool is told; guards the fields below
	last    mgmt.LockList // what it was told last
	inDoubt bool          // it may have another list than that

	mu      sync.Mutex        // guards the fields below
	files   map[fop.GFID]bool // the pool's list is certain to cover these
	anyFile bool              // or all
	asking  map[fop.GFID]int  // lock requests in progress
	recent  map[fop.GFID]bool // files that have had one since the last trim; at most maxListedFiles + 1
	added   int               // how many of those were not in files
}

// cover is called before a lock request, and done after its result has been recorded.
func (l *lockList) cover(ctx context.Context, g fop.GFID, all func() []fop.GFID) (done func(), _ error) {
	l.mu.Lock()
	if l.asking[g]++; len(l.recent) <= maxListedFiles && !l.recent[g] {
		if l.recent[g] = true; !l.files[g] {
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
	if err := l.update(ctx, all, false); err != nil {
		done()
		return nil, err
	}
	return done, nil
}

// trim takes the files off the list that have had no lock since the last call.
func (l *lockList) trim(ctx context.Context, all func() []fop.GFID) error {
	err := l.update(ctx, all, false)
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.recent)
	l.added = 0
	return err
}

// close is for a session that ends without a successor. Only the files that have locks now stay on the list.
func (l *lockList) close(ctx context.Context, all func() []fop.GFID) error {
	l.mu.Lock()
	l.recent, l.added = nil, 0
	l.mu.Unlock()
	return l.update(ctx, all, true)
}

// update tells the pool, unless it knows. all returns the files that have locks, or have lost them.
func (l *lockList) update(ctx context.Context, all func() []fop.GFID, orphan bool) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	files, anyFile := l.shrink(all)
	next := l.last
	next.Files, next.AnyFile, next.Orphan = nil, anyFile, orphan && (anyFile || len(files) > 0)
	if !anyFile {
		next.Files = slices.SortedFunc(maps.Keys(files), func(a, b fop.GFID) int { return slices.Compare(a[:], b[:]) })
	}
	if l.inDoubt || !slices.Equal(next.Files, l.last.Files) || anyFile != l.last.AnyFile || next.Orphan {
		next.Serial++
		err := l.pool.ListLocks(ctx, &next)
		if l.last, l.inDoubt = next, err != nil; err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.files, l.anyFile = files, anyFile
	return nil
}

// anyFile stands for all files among those that a lockList is to cover.
var anyFile fop.GFID

// shrink returns what the list has to cover, and stops relying on it for anything else.
func (l *lockList) shrink(all func() []fop.GFID) (files map[fop.GFID]bool, any bool) {
	l.mu.Lock() // so no request can end, and be missed in both places
	defer l.mu.Unlock()
	files = map[fop.GFID]bool{}
	for _, g := range slices.Concat(all(), slices.Collect(maps.Keys(l.asking)), slices.Collect(maps.Keys(l.recent))) {
		files[g] = true
	}
	if any = files[anyFile] || l.added > maxNewFiles || len(files) > maxListedFiles; !any {
		maps.DeleteFunc(l.files, func(g fop.GFID, _ bool) bool { return !files[g] })
		if l.anyFile {
			l.files, l.anyFile = maps.Clone(files), false
		}
	}
	return files, any
}

// lockedFiles returns the files that the session's list has to cover.
func (s *session) lockedFiles() []fop.GFID {
	s.mu.Lock()
	defer s.mu.Unlock()
	files := slices.AppendSeq(s.held.Inodes(), maps.Keys(s.lost))
	if s.anyLost {
		files = append(files, anyFile)
	}
	return files
}

// listFirst is lockList.cover for a client that relies on it. The error is ENOLCK.
func (s *session) listFirst(ctx context.Context, g fop.GFID) (done func(), err error) {
	if !s.listed {
		return func() {}, nil
	} else if s.pool == nil {
		err = errors.New("this gateway has no pool that could keep it")
	} else if done, err = s.list.cover(ctx, g, s.lockedFiles); err == nil {
		return done, nil
	}
	s.log.Warn("refused a lock, since the file cannot be put on the client's list", "volume", s.volume, "gfid", g,
		"reason", err)
	return nil, syscall.ENOLCK
}
