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

// SQLite in WAL mode keeps an index of its log in the file DATABASE-shm, which all its processes map and change without
// a lock. Machines share no memory, so two of them would overwrite each other's commits. Each process holds a read lock
// on one byte of that file for as long as it uses the index. We let only one machine at a time hold that lock, and
// SQLite on the others reports that the database is locked.

// walByte is that byte, which SQLite's file format calls the dead man's switch.
const walByte = 128

// isWALIndex reports whether n is such a file.
func (n *node) isWALIndex() bool { return strings.HasSuffix(n.Name().Name, "-shm") }

// usesWALIndex reports whether a program of this machine holds walByte of n, and has not lost it.
func (b *Bridge) usesWALIndex(n *node) bool {
	return slices.ContainsFunc(b.locks.On(n.gfid), func(l fop.HeldLock) bool {
		return !l.Flock && l.Start <= walByte && walByte <= l.End && b.checkLocks(n.gfid, l.Handle) == nil
	})
}

// isWALLock reports whether q is SQLite's request for walByte. It never waits for that.
func isWALLock(n *node, q *fop.LkReq) bool {
	return q.Start == walByte && q.End == walByte && !q.Flock && q.Cmd != fop.LkWait && n.isWALIndex()
}

// lockWALIndex performs such a request while no program of this machine holds the byte. n.attaching is held.
func (b *Bridge) lockWALIndex(ctx context.Context, h *fileHandle, q *fop.LkReq) (*fop.LkReply, error) {
	if q.Type == fop.LkUnlock {
		return h.File.Lk(ctx, q)
	}
	alone := *q
	alone.Type = fop.LkWrite
	r, err := h.File.Lk(ctx, &alone)
	switch {
	case err != nil:
		return nil, err
	case q.Cmd == fop.LkGet && r.Type == fop.LkRead:
		// SQLite would trust the index as it is, even if the other machine then died without having written it.
		r.Type = fop.LkWrite
		fallthrough
	case q.Cmd == fop.LkGet:
		return r, nil
	case q.Type == fop.LkRead:
		if r, err = h.File.Lk(ctx, q); err != nil {
			alone.Type = fop.LkUnlock
			h.File.Lk(ctx, &alone)
			return nil, err
		}
	}
	b.renewDatabase(h.node)
	return r, nil
}

// renewDatabase has the kernel forget what it has of the database and the log that belong to an index, if the machine
// that had the index before has changed them. SQLite may have had both open meanwhile, and takes no new lock on them.
func (b *Bridge) renewDatabase(index *node) {
	at := index.Name()
	dir, database := b.nodes.find(at.Parent), strings.TrimSuffix(at.Name, "-shm")
	for _, name := range []string{database, database + "-wal"} {
		if n := b.names.nodeAt(entry{dir, name}); n != nil {
			b.lockGranted(n)
		}
	}
}
