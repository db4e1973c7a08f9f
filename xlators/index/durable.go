package index

import (
	"errors"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/gofs/gofs/internal/durable"
)

// Where durable.InOrder holds, the sync of an inode with a mark also commits the link that was added before it.
// Elsewhere a power failure could leave the mark in no list, never to be healed. There the brick calls SyncLinks before
// it syncs an inode.

// unsyncedDirs are the directories of the index that have new links. It is safe for concurrent use.
type unsyncedDirs struct {
	ordered bool // the filesystem commits changes in order, so none is noted

	syncing sync.Mutex // held during sync, so that a second caller does not return before the first; taken before mu
	mu      sync.Mutex
	paths   map[string]bool // guarded by mu
}

func newUnsyncedDirs(base string) *unsyncedDirs {
	return &unsyncedDirs{ordered: durable.InOrder(base), paths: map[string]bool{}}
}

// note is called after links have been added to directories, and before their marks are set.
func (u *unsyncedDirs) note(paths ...string) {
	if u.ordered {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, p := range paths {
		u.paths[p] = true
	}
}

// SyncLinks makes the links durable that have been added so far, unless the next sync of any inode does that anyway.
func (x *Index) SyncLinks() error {
	u := x.unsynced
	if u.ordered {
		return nil
	}
	u.syncing.Lock()
	defer u.syncing.Unlock()
	u.mu.Lock()
	paths := u.paths
	u.paths = map[string]bool{}
	u.mu.Unlock()
	for p := range paths {
		if err := durable.SyncDir(p); err != nil && !errors.Is(err, os.ErrNotExist) {
			u.note(slices.Collect(maps.Keys(paths))...)
			return err
		}
	}
	return nil
}
