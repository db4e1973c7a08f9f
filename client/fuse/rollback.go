package fuse

import (
	"path"
	"syscall"
	"time"
)

// When all data bricks of a replica set lose power, they forget unsynced writes that have already left the journal. A
// program that was only paused meanwhile would carry on, and get success from close and fsync for a file with a hole in
// it. So each file that this mount wrote shortly before counts as having lost a change (losses.go). We know neither
// which writes had reached the disks nor which set a file is on, so some of those files are in fact intact.

// flushedWithin is how long a write is assumed to stay in a server's page cache at most. Linux starts to write after 30
// s.
const flushedWithin = 2 * time.Minute

// rolledBack handles xlator.Rollback for bricks that were lost at the given time.
func (b *Bridge) rolledBack(lost time.Time) {
	var affected []*node
	b.nodes.mu.RLock()
	for _, n := range b.nodes.byID {
		at := n.written.Get()
		if at.After(lost.Add(-flushedWithin)) && at.After(n.synced.Get()) && at.After(b.syncedAt.Get()) {
			n.written.Clear()
			affected = append(affected, n)
		}
	}
	b.nodes.mu.RUnlock()
	for _, n := range affected {
		b.log.Error("the servers lost power, and may have lost unsynced writes to a file", "path", n.lastPath(),
			"gfid", n.gfid.String())
		b.lose(&unsentChange{GFID: n.gfid}, syscall.EIO)
	}
}

// lastPath returns the path that the lastName of n and of its ancestors make up.
func (n *node) lastPath() (p string) {
	for at := n.lastName(); at != nil && len(p) < syscall.PathMax; at = at.dir.lastName() {
		p = path.Join("/", at.name, p)
	}
	return p
}
