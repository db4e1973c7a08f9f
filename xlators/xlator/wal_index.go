package xlator

import (
	"context"
	"slices"
	"strings"

	"github.com/gofs/gofs/xlators/fop"
)

// SQLite in WAL mode keeps an index of its log in the file DATABASE-shm, which all its processes map and change without
// a lock. Machines share no memory, so two of them would overwrite each other's commits. Each process holds a read lock
// on one byte of that file for as long as it uses the index. A front end lets only one machine at a time hold that
// lock, and SQLite on the others reports that the database is locked.

// walByte is that byte, which SQLite's file format calls the dead man's switch.
const walByte = 128

// WALDatabase returns the name of the database, if name is that of an index.
func WALDatabase(name string) (database string, isIndex bool) { return strings.CutSuffix(name, "-shm") }

// AskWALDatabase is WALDatabase for a front end that knows only the inode. A file whose names the bricks do not know
// counts as an index, of the zero Link.
func AskWALDatabase(ctx context.Context, x Xlator, g fop.GFID) (database fop.Link, isIndex bool, _ error) {
	links, err := AskLinks(ctx, x, &fop.Caller{}, g)
	for _, at := range links {
		if at.Name, isIndex = WALDatabase(at.Name); isIndex {
			return at, true, nil
		}
	}
	return fop.Link{}, err == nil && len(links) == 0, err
}

// IsForWALByte reports whether q could be SQLite's request for that byte. It never waits for it.
func IsForWALByte(q *fop.LkReq) bool {
	return q.Start == walByte && q.End == walByte && !q.Flock && q.Cmd != fop.LkWait
}

// HasWALByte reports whether a lock includes that byte.
func HasWALByte(l fop.HeldLock) bool { return !l.Flock && l.Start <= walByte && walByte <= l.End }

// WALByteLocks returns the locks on g that include that byte.
func WALByteLocks(t *fop.LockTable, g fop.GFID) []fop.HeldLock {
	return slices.DeleteFunc(t.Within(g, walByte, walByte), func(l fop.HeldLock) bool { return l.Flock })
}

// A WALIndex is an open index that no program of its machine is using. The caller keeps it so until it has recorded
// the result of Lk.
type WALIndex struct{ File }

// Lk performs a request that IsForWALByte. Even a read lock conflicts with those of other machines.
func (f WALIndex) Lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	if q.Type == fop.LkUnlock {
		return f.File.Lk(ctx, q)
	}
	alone := *q
	alone.Type = fop.LkWrite
	r, err := f.File.Lk(ctx, &alone)
	switch {
	case err != nil:
	case q.Cmd == fop.LkGet && r.Type == fop.LkRead:
		// SQLite would trust the index as it is, even if the other machine then died without having written it.
		r.Type = fop.LkWrite
	case q.Cmd != fop.LkGet && q.Type == fop.LkRead:
		if r, err = f.File.Lk(ctx, q); err != nil {
			alone.Type = fop.LkUnlock
			f.File.Lk(ctx, &alone)
		}
	}
	return r, err
}
