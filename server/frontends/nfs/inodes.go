package nfs

import (
	"context"
	"math"
	"syscall"

	"github.com/gofs/gofs/client/recovery"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// stat returns ESTALE for an inode that has no name any more, even if it is still open somewhere.
func (q *request) stat(ctx context.Context, g fop.GFID) (*fop.Iatt, error) {
	r, err := q.view.Stat(ctx, &fop.StatReq{Req: q.header, GFID: g})
	if fop.IsGone(err) || err == nil && r.Iatt.Nlink == 0 {
		return nil, syscall.ESTALE
	} else if err != nil {
		return nil, err
	}
	return &r.Iatt, nil
}

// optional returns the attributes of an inode, for a reply that can do without.
func (q *request) optional(ctx context.Context, g fop.GFID) optional {
	a, err := q.stat(ctx, g)
	if err != nil {
		return optional{}
	}
	return q.volume.optionalOf(a)
}

func (q *request) afterChange(ctx context.Context, g fop.GFID) afterChange {
	return afterChange{After: q.optional(ctx, g)}
}

func (q *request) getattr(ctx context.Context) ([]any, error) {
	a, err := q.stat(ctx, q.gfid)
	if err != nil {
		return nil, err
	}
	return []any{q.volume.attributesOf(a)}, nil
}

func (q *request) setattr(ctx context.Context) ([]any, error) {
	var guard struct{ Ctime *timestamp }
	wanted, err := decodeAttributes(q.Values, q.header.Caller.Time)
	if err == nil {
		err = q.Decode(&guard)
	}
	if err != nil {
		return nil, err
	}
	a, err := q.stat(ctx, q.gfid)
	if err != nil {
		return nil, err
	} else if guard.Ctime != nil && *guard.Ctime != timestampOf(a.Ctime) {
		return nil, errNotInSync
	}
	if err := q.setDurably(ctx, a, wanted); err != nil {
		return nil, err
	}
	return []any{q.afterChange(ctx, q.gfid)}, nil
}

// setDurably changes the attributes of the inode a, and syncs it.
func (q *request) setDurably(ctx context.Context, a *fop.Iatt, wanted newAttributes) error {
	if a.Type == fop.TypeLink {
		wanted.Mode = nil
	}
	if wanted == (newAttributes{}) {
		return nil
	} else if wanted.Size != nil && *wanted.Size != a.Size && a.Type == fop.TypeReg {
		if err := q.beginTruncation(ctx, a); err != nil {
			return err
		}
	}
	return q.durably(ctx, a, func() error { return q.set(ctx, a, wanted) })
}

// durably calls change, and syncs the inode a. It starts over if anything was lost in between.
func (q *request) durably(ctx context.Context, a *fop.Iatt, change func() error) error {
	for {
		before := q.volume.verifier.Load()
		if err := change(); err != nil {
			return err
		}
		if err := q.sync(ctx, a); err != nil || q.volume.verifier.Load() == before {
			return err
		}
	}
}

// set changes the size first, since that also changes the mtime.
func (q *request) set(ctx context.Context, a *fop.Iatt, wanted newAttributes) error {
	if wanted.Size != nil {
		if err := q.truncate(ctx, a, *wanted.Size); err != nil {
			return err
		}
	}
	r := &fop.SetattrReq{Req: q.header, GFID: a.GFID}
	r.Valid = take(&r.Mode, wanted.Mode, fop.SetMode) | take(&r.UID, wanted.UID, fop.SetUID) |
		take(&r.GID, wanted.GID, fop.SetGID) | take(&r.Atime, wanted.Atime, fop.SetAtime) |
		take(&r.Mtime, wanted.Mtime, fop.SetMtime)
	if r.Mode &= 0o7777; r.Valid == 0 {
		return nil
	}
	_, err := q.view.Setattr(ctx, r)
	return err
}

// take copies a value and returns flag, if there is one.
func take[T any](to, from *T, flag fop.SetattrValid) fop.SetattrValid {
	if from == nil {
		return 0
	}
	*to = *from
	return flag
}

func (q *request) truncate(ctx context.Context, a *fop.Iatt, size uint64) error {
	if err := needRegular(a); err != nil {
		return err
	} else if size > math.MaxInt64 {
		return syscall.EFBIG
	} else if err := q.view.AdmitWrite(ctx, &q.header, a.GFID); err != nil {
		return err
	}
	caller := *q.header.Caller
	caller.PID = 0 // in no user's name, since the bricks make no exception for the owner
	return q.underLocks(ctx, a.GFID, func(locked xlator.File, _ bool) error {
		_, err := q.volume.graph.Truncate(recovery.UnderLocks(ctx, locked),
			&fop.TruncateReq{Req: fop.Req{Caller: &caller}, GFID: a.GFID, Size: size})
		return err
	})
}

func needRegular(a *fop.Iatt) error {
	switch a.Type {
	case fop.TypeReg:
		return nil
	case fop.TypeDir:
		return syscall.EISDIR
	}
	return syscall.EINVAL
}

// sync makes an inode of any type durable.
func (q *request) sync(ctx context.Context, a *fop.Iatt) error {
	switch a.Type {
	case fop.TypeReg:
		return q.volume.syncFile(ctx, a.GFID)
	case fop.TypeDir:
		return q.syncDir(ctx, a.GFID)
	default: // it cannot be opened
		return xlator.SyncFS(ctx, q.volume.graph, asServer())
	}
}

func (q *request) syncDir(ctx context.Context, g fop.GFID) error {
	r, err := q.volume.graph.Opendir(ctx, &fop.OpendirReq{Req: fop.OwnRequest(), GFID: g})
	if err != nil {
		return err
	}
	defer r.Dir.Close()
	_, err = r.Dir.Fsync(ctx, &fop.FsyncReq{Req: asServer()})
	return err
}

// The bits of ACCESS.
const (
	mayRead = 1 << iota
	mayLookUp
	mayModify
	mayExtend
	mayDelete
	mayExecute
)

func (q *request) access(ctx context.Context) ([]any, error) {
	var asked, granted uint32
	if err := q.Decode(&asked); err != nil {
		return nil, err
	}
	a, err := q.stat(ctx, q.gfid)
	if err != nil {
		return nil, err
	}
	needs := map[uint32]uint16{mayRead: fop.ToRead, mayModify | mayExtend: fop.ToWrite}
	if a.IsDir() {
		needs = map[uint32]uint16{mayRead: fop.ToRead, mayLookUp: fop.ToExecute,
			mayModify | mayExtend | mayDelete: fop.ToWrite | fop.ToExecute}
	} else if a.Mode&0o111 != 0 { // or not even root may
		needs[mayExecute] = fop.ToExecute
	}
	for bits, need := range needs {
		switch err := q.view.Access(ctx, &q.header, q.gfid, need); fop.Errno(err) {
		case 0:
			granted |= bits
		case syscall.EACCES, syscall.EROFS:
		default:
			return nil, err
		}
	}
	return []any{q.volume.optionalOf(a), asked & granted}, nil
}

func (q *request) readlink(ctx context.Context) ([]any, error) {
	r, err := q.view.Readlink(ctx, &fop.ReadlinkReq{Req: q.header, GFID: q.gfid})
	if err != nil {
		return nil, err
	}
	return []any{q.volume.optionalOf(&r.Iatt), r.Target}, nil
}

func (q *request) fsstat(ctx context.Context) ([]any, error) {
	a, err := q.stat(ctx, q.gfid)
	if err != nil {
		return nil, err
	}
	r, err := q.view.Statfs(ctx, &fop.StatfsReq{Req: q.header, GFID: q.gfid})
	if err != nil {
		return nil, err
	}
	const unchangedFor = uint32(0)
	return []any{q.volume.optionalOf(a), r.Blocks * r.Frsize, r.Bfree * r.Frsize, r.Bavail * r.Frsize, r.Files, r.Ffree,
		r.Favail, unchangedFor}, nil
}

func (q *request) fsinfo(ctx context.Context) ([]any, error) {
	const links, symlinks, homogeneous, setsTimes = 1, 2, 8, 16
	a, err := q.stat(ctx, q.gfid)
	if err != nil {
		return nil, err
	}
	sizes := struct{ Largest, Best, Multiple uint32 }{maxIO, maxIO, 4096} // of reads, and then of writes
	return []any{q.volume.optionalOf(a), sizes, sizes, uint32(maxListing), uint64(math.MaxInt64), timestamp{Nsec: 1},
		uint32(links | symlinks | homogeneous | setsTimes)}, nil
}

func (q *request) pathconf(ctx context.Context) ([]any, error) {
	a, err := q.stat(ctx, q.gfid)
	if err != nil {
		return nil, err
	}
	return []any{q.volume.optionalOf(a), struct {
		MostLinks, LongestName                                    uint32
		RefusesLongNames, OnlyRootGivesAway, FoldsCase, KeepsCase bool
	}{fop.MostLinks, syscall.NAME_MAX, true, true, false, true}}, nil
}
