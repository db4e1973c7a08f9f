package fuse

import (
	"bytes"
	"context"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// writeMapped has the kernel write the pages of n that the process pid may have changed in a mapping, while other
// programs of this machine hold locks on n.
//
// The kernel drops an answer that a notice overtakes, so one of them that is asking for a new size would go on with the
// old one. In that moment the notice is sent only if the process has such a mapping.
func (b *Bridge) writeMapped(n *node, pid uint32) {
	n.renewing.Lock()
	defer n.renewing.Unlock()
	n.mu.Lock()
	learns := time.Since(n.resized) < sizeSettles
	n.mu.Unlock()
	if !learns || mayHaveMapped(pid, b.ino(n.gfid)) {
		b.invalidateAll(n.id)
	}
}

// mayHaveMapped reports whether a process has a shared mapping of an inode with this number, or cannot be seen.
func mayHaveMapped(pid uint32, ino uint64) bool {
	maps, err := os.ReadFile("/proc/" + strconv.Itoa(int(pid)) + "/maps")
	for line := range bytes.Lines(maps) {
		// The fields are the addresses, permissions, offset, device and inode number.
		if f := strings.Fields(string(line)); len(f) > 4 && strings.HasSuffix(f[1], "s") && isIno(f[4], ino) {
			return true
		}
	}
	return err != nil || len(maps) == 0
}

// isWALIndex reports whether n is the index of a SQLite database in WAL mode; see xlator.WALIndex.
func (n *node) isWALIndex() bool {
	_, isIndex := xlator.WALDatabase(n.Name().Name)
	return isIndex
}

// usesWALIndex reports whether a program of this machine has the lock on the index n, and has not lost it.
func (b *Bridge) usesWALIndex(n *node) bool {
	return slices.ContainsFunc(xlator.WALByteLocks(&b.locks, n.gfid), func(l fop.HeldLock) bool {
		return b.checkLocks(n.gfid, l.Handle) == nil
	})
}

// isWALLock reports whether q is SQLite's request for that lock.
func isWALLock(n *node, q *fop.LkReq) bool { return xlator.IsForWALByte(q) && n.isWALIndex() }

// lockWALIndex performs such a request while no program of this machine has the lock. n.attaching is held.
func (b *Bridge) lockWALIndex(ctx context.Context, h *fileHandle, q *fop.LkReq) (*fop.LkReply, error) {
	r, err := xlator.WALIndex{File: h.File}.Lk(ctx, q)
	if err == nil && q.Cmd != fop.LkGet && q.Type != fop.LkUnlock {
		b.renewDatabase(h.node)
	}
	return r, err
}

// renewDatabase has the kernel forget what it has of the database and the log that belong to an index, if the machine
// that had the index before has changed them. SQLite may have had both open meanwhile, and takes no new lock on them.
func (b *Bridge) renewDatabase(index *node) {
	at := index.Name()
	dir := b.nodes.find(at.Parent)
	database, _ := xlator.WALDatabase(at.Name)
	for _, name := range []string{database, database + "-wal"} {
		if n := b.names.nodeAt(entry{dir, name}); n != nil {
			b.lockGranted(n)
		}
	}
}
