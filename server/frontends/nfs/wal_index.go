package nfs

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Only one machine at a time may use the index of a SQLite database in WAL mode (xlator.WALIndex). SQLite locks the
// database, opens its log, and then locks the index, and it lets go in the opposite order. An NFS client caches the log
// from its open to its close, so a machine's turn has to span all that:
//
//   - It is refused the index if another has had that, or has changed the database or its log, since it has locked the
//     database. It stays refused until its programs have closed the database.
//   - It keeps the index for as long as it has locks on the database, since it may have commits yet to send.

// SQLite's SHARED lock is a read lock on these bytes of the database.
const sharedFirst, sharedLast = 0x40000002, 0x40000002 + 509

// lk makes a request of the bricks through the open file. changing is held.
func (f *lockedFile) lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	switch {
	case q.Reclaim:
		if q.Start <= sharedFirst && sharedLast <= q.End {
			f.cached.Store(&databaseVersion{})
		}
	case q.Type == fop.LkUnlock:
		if err := f.keepIndex(ctx, q); err != nil {
			return nil, err
		}
	case xlator.IsForWALByte(q) && len(xlator.WALByteLocks(&f.held, f.id.gfid)) == 0:
		return f.lockIndex(ctx, q)
	case q.Cmd == fop.LkSet && q.Type == fop.LkRead && q.Start == sharedFirst && q.End == sharedLast:
		return f.lockDatabase(ctx, q)
	}
	return f.file.Lk(ctx, q)
}

// lockDatabase notes what the host is about to cache, unless another of its programs may have done so already.
func (f *lockedFile) lockDatabase(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	r, err := f.file.Lk(ctx, q)
	isOthers := func(l fop.HeldLock) bool { return l.Owner != q.Owner }
	if err == nil && !slices.ContainsFunc(f.held.Within(f.id.gfid, q.Start, q.End), isOthers) {
		soon, cancel := context.WithTimeout(ctx, connectTime) // the log's name may be on a set that is offline
		defer cancel()
		now, _ := versionOf(soon, f.volume.graph, f.id.gfid) // a database without an index does not need it
		f.cached.Store(&now)
	}
	return r, err
}

// A databaseVersion differs after each change of a database or its log. The zero value is an unknown one.
type databaseVersion struct{ file, logs string }

// isStill reports whether a cache of this version is current. An unknown one is taken to be so if there is no log.
func (v databaseVersion) isStill(now databaseVersion) bool {
	return v.logs == now.logs && (v.file == now.file || v.file == "")
}

// versionOf returns as much as it has found out, also with an error.
func versionOf(ctx context.Context, graph xlator.Xlator, database fop.GFID) (v databaseVersion, _ error) {
	stat, err := graph.Stat(ctx, &fop.StatReq{Req: asServer(), GFID: database})
	if err != nil {
		return v, err
	}
	v.file = fmt.Sprintln(stat.Iatt.Size, stat.Iatt.Mtime)
	links, err := xlator.AskLinks(ctx, graph, &fop.Caller{}, database)
	if err != nil {
		return v, err
	}
	var logs []string
	for _, at := range links {
		log, err := graph.Lookup(ctx, &fop.LookupReq{Req: asServer(), Parent: at.Parent, Name: at.Name + "-wal"})
		if err == nil && log.Iatt.Size > 0 { // the host creates it if there is none
			logs = append(logs, fmt.Sprintln(log.Iatt.GFID, log.Iatt.Size, log.Iatt.Mtime))
		} else if err != nil && !fop.IsGone(err) && fop.Errno(err) != syscall.ENAMETOOLONG {
			return v, err
		}
	}
	slices.Sort(logs)
	v.logs = strings.Join(logs, "")
	return v, nil
}

// lockIndex is lk for the byte of an index, which none of the host's programs has.
func (f *lockedFile) lockIndex(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	at, isIndex, err := xlator.AskWALDatabase(ctx, f.volume.graph, f.id.gfid)
	if err != nil {
		return nil, err
	} else if !isIndex {
		return f.file.Lk(ctx, q)
	}
	database, err := f.lockedAt(ctx, at)
	switch {
	case err != nil:
		return nil, err
	case database == nil:
		return xlator.WALIndex{File: f.file}.Lk(ctx, q)
	case database.outdated.Load() && q.Cmd == fop.LkGet:
		return &fop.LkReply{Type: fop.LkWrite, Start: q.Start, End: q.End}, nil
	case database.outdated.Load():
		return nil, syscall.EAGAIN
	}
	r, err := xlator.WALIndex{File: f.file}.Lk(ctx, q)
	if err == nil && q.Cmd != fop.LkGet {
		err = f.checkCache(ctx, q, database)
	}
	if fop.Errno(err) == syscall.EAGAIN || err == nil && q.Cmd == fop.LkGet && r.Type != fop.LkUnlock {
		database.outdated.Store(true)
	}
	return r, err
}

// checkCache follows the grant of an index. It takes that back, with EAGAIN if the host has cached another version.
func (f *lockedFile) checkCache(ctx context.Context, granted *fop.LkReq, database *lockedFile) error {
	cached := database.cached.Load()
	if cached == nil {
		return nil
	}
	now, err := versionOf(ctx, f.volume.graph, database.id.gfid)
	if err == nil && cached.isStill(now) {
		return nil
	}
	unlock := *granted
	unlock.Type = fop.LkUnlock
	_, _ = f.file.Lk(f.volume.life, &unlock) // it waits through an outage, so the lock is gone if it fails
	return cmp.Or[error](err, syscall.EAGAIN)
}

// keepIndex precedes an unlock. If that would end the host's turn before it has unlocked the database, the host
// takes the byte in its own name, until tidyIndex.
func (f *lockedFile) keepIndex(ctx context.Context, unlock *fop.LkReq) error {
	users := xlator.WALByteLocks(&f.held, f.id.gfid)
	if len(users) != 1 || !xlator.HasWALByte(fop.HeldLock{LkReq: *unlock}) || f.keptFor != nil {
		return nil
	}
	last := users[0]
	if last.Owner != unlock.Owner || last.Handle != valid || last.Type != fop.LkRead || last.Start != last.End {
		return nil
	}
	at, _, err := xlator.AskWALDatabase(ctx, f.volume.graph, f.id.gfid)
	var database *lockedFile
	if err == nil {
		database, err = f.lockedAt(ctx, at)
	}
	if database != nil {
		keep := f.host.asHost(&last.LkReq)
		keep.Cmd, keep.Reclaim, keep.Owner = fop.LkSet, false, f.host.owner()
		if _, err = f.file.Lk(ctx, keep); err == nil {
			f.held.Record(f.id.gfid, valid, keep)
			f.keptFor = database
		}
	}
	if statusOf(err) == errLater {
		return err
	}
	return nil // the unlock must not fail
}

// owner is that of the locks by which the host keeps indexes.
func (h *host) owner() fop.LkOwner { return fop.LkOwner(hashOf(h.id.Client.String())) }

// tidyIndex undoes keepIndex once the host has unlocked the database. changing is held.
func (f *lockedFile) tidyIndex() {
	if f.keptFor == nil || f.keptFor.count() > 0 {
		return
	}
	unlock := f.host.asHost(&fop.LkReq{Cmd: fop.LkSet, Type: fop.LkUnlock, Owner: f.host.owner(), End: math.MaxInt64})
	if f.file != nil {
		_, _ = f.file.Lk(f.volume.life, unlock) // as in checkCache
	}
	f.held.Record(f.id.gfid, valid, unlock)
	f.keptFor = nil
}

// lockedAt returns the file with a name in the same volume, or nil unless the host has locks on it.
func (f *lockedFile) lockedAt(ctx context.Context, at fop.Link) (*lockedFile, error) {
	if at.Name == "" {
		return nil, nil
	}
	r, err := f.volume.graph.Lookup(ctx, &fop.LookupReq{Req: asServer(), Parent: at.Parent, Name: at.Name})
	if fop.IsGone(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	f.host.mu.Lock()
	defer f.host.mu.Unlock()
	if other := f.host.files[fileID{f.id.export, r.Iatt.GFID}]; other != nil && other.count() > 0 {
		return other, nil
	}
	return nil, nil
}
