package nfs

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Only one machine at a time may use the index of a SQLite database in WAL mode (xlator.WALIndex). A machine that has
// been refused cannot simply take over later: SQLite has the database and its log open by then, and takes no new lock
// on them, so the client would serve both from its cache. It is refused until its programs have closed the database.

// lk makes a request of the bricks through the open file. changing is held.
func (f *lockedFile) lk(ctx context.Context, q *fop.LkReq) (*fop.LkReply, error) {
	asks := xlator.IsForWALByte(q) && q.Type != fop.LkUnlock && !q.Reclaim
	if !asks || slices.ContainsFunc(f.locks(), xlator.HasWALByte) {
		return f.file.Lk(ctx, q)
	}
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
	case database != nil && database.outdated.Load() && q.Cmd == fop.LkGet:
		return &fop.LkReply{Type: fop.LkWrite, Start: q.Start, End: q.End}, nil
	case database != nil && database.outdated.Load():
		return nil, syscall.EAGAIN
	}
	r, err := xlator.WALIndex{File: f.file}.Lk(ctx, q)
	inUse := fop.Errno(err) == syscall.EAGAIN || err == nil && q.Cmd == fop.LkGet && r.Type != fop.LkUnlock
	if inUse && database != nil {
		database.outdated.Store(true)
	}
	return r, err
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
	if other := f.host.files[fileID{f.id.export, r.Iatt.GFID}]; other != nil && len(other.locks()) > 0 {
		return other, nil
	}
	return nil, nil
}
