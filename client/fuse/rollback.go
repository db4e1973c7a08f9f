package fuse

import (
	"maps"
	"path"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// Bricks that lose power forget unsynced changes that have already left the journal. If no other brick has them, a
// program that was only paused meanwhile would carry on, and get success from close and fsync for a file with a hole in
// it. So each file and directory that this mount changed shortly before counts as having lost a change (losses.go). We
// know neither which changes had reached the disks nor which set a file is on, so some of them are in fact intact.

// flushedWithin is how long a write is assumed to stay in a server's page cache at most. Linux starts to write after 30
// s.
const flushedWithin = 2 * time.Minute

// noteUnsynced is called after a change of n that is not durable yet.
func (b *Bridge) noteUnsynced(n *node) {
	now := time.Now()
	n.written.Set(now)
	b.written.Set(now)
}

// noteUnsyncedAttrs is noteUnsynced for a change that fdatasync need not cover.
func (b *Bridge) noteUnsyncedAttrs(n *node) {
	n.attrsSet.Set(time.Now())
	b.noteUnsynced(n)
}

// rolledBack handles xlator.Rollback for bricks that were lost at the given time.
func (b *Bridge) rolledBack(lost time.Time) {
	mayBeLost := func(at time.Time) bool { return at.After(lost.Add(-flushedWithin)) && at.After(b.syncedAt.Get()) }
	if mayBeLost(b.written.Get()) {
		b.losses.add(fop.GFID{}, syscall.EIO) // for syncfs, which also stands for inodes that the kernel has forgotten
	}
	var affected []*node
	b.nodes.mu.RLock()
	for _, n := range b.nodes.byID {
		if at := n.written.Get(); mayBeLost(at) && at.After(n.synced.Get()) {
			n.written.Clear()
			affected = append(affected, n)
		}
	}
	b.nodes.mu.RUnlock()
	for _, n := range affected {
		b.reportRollback(n)
	}
}

func (b *Bridge) reportRollback(n *node) {
	b.log.Error("the servers lost power, and may have lost unsynced changes", "path", n.lastPath(),
		"gfid", n.gfid.String())
	b.lose(&unsentChange{GFID: n.gfid}, syscall.EIO)
}

// A process that takes the mount up knows neither what its predecessor has left unsynced nor which bricks have it. So
// it syncs each file that is open for writing. If it meets a brick that has lost power before that has succeeded, the
// file counts as having lost a change.

// inheritedFiles are those files, until they are synced or reported.
type inheritedFiles struct {
	mu   sync.Mutex
	left map[fop.GFID]bool // guarded by mu
}

// judgeInherited is called before a program hears whether g has lost a change. synced says that g has just been synced.
func (b *Bridge) judgeInherited(g fop.GFID, synced bool) {
	b.inherited.mu.Lock()
	defer b.inherited.mu.Unlock()
	if b.inherited.left[g] && b.memory.sawCrash.Load() {
		b.reportRollback(b.nodes.ensure(g))
	} else if !synced {
		return
	}
	delete(b.inherited.left, g)
}

// syncInherited returns when no inherited file is left, or at the unmount.
func (b *Bridge) syncInherited() {
	for b.mounted.Err() == nil {
		b.inherited.mu.Lock()
		left := slices.Collect(maps.Keys(b.inherited.left))
		b.inherited.mu.Unlock()
		if len(left) == 0 {
			return
		}
		for _, g := range left {
			if b.mounted.Err() == nil {
				b.judgeInherited(g, !fop.IsDown(b.syncInode(g)))
			}
		}
		select {
		case <-b.mounted.Done():
		case <-time.After(reopenPause):
		}
	}
}

func (b *Bridge) syncInode(g fop.GFID) error {
	q := fop.Req{Caller: &fop.Caller{Role: fop.Translator}}
	r, err := b.top.Open(background, &fop.OpenReq{Req: q, GFID: g})
	if err != nil {
		return err
	}
	defer r.File.Close()
	if _, err = r.File.Fsync(background, &fop.FsyncReq{Req: q}); err != nil && !fop.IsDown(err) {
		b.lose(&unsentChange{GFID: g}, err) // a disk reports its failure only once
	}
	return err
}

// lastPath returns the path that the lastName of n and of its ancestors make up.
func (n *node) lastPath() (p string) {
	for at := n.lastName(); at != nil && len(p) < syscall.PathMax; at = at.dir.lastName() {
		p = path.Join("/", at.name, p)
	}
	return p
}
