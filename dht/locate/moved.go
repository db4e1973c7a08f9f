package locate

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// Migrating is the EREMCHG for a file whose migration is running or was interrupted.
type Migrating struct {
	From int // the old subvolume
	GFID fop.GFID
}

func (m *Migrating) Error() string { return fmt.Sprintf("%v migrates: %v", m.GFID, syscall.EREMCHG) }
func (m *Migrating) Unwrap() error { return syscall.EREMCHG }

// LookupAt sends a lookup to subvolume i. It returns a Migrating error if the file is migrating from or to i.
func (f *Finder) LookupAt(ctx context.Context, i int, q *fop.LookupReq) (*fop.LookupReply, error) {
	r, err := f.vol.Subs[i].Lookup(ctx, q)
	if err == nil && r.Iatt.GFID != fop.RootGFID {
		f.vol.Arriving.End(i)
	}
	if err != nil || r.Iatt.IsDir() {
		return r, err
	}
	if IsMigrating(&r.Iatt, r.Xattrs) {
		return nil, &Migrating{i, r.Iatt.GFID}
	}
	// Unreachable subvolumes are ignored. Usually the source has been removed, and the file must remain usable.
	if from, _ := f.findOldCopy(ctx, i, r); from >= 0 {
		return nil, &Migrating{from, r.Iatt.GFID}
	}
	return r, nil
}

// ComesFrom returns the subvolume from which a file has just migrated to subvolume i, or -1. If the file were deleted
// now, the source's copy could bring it back. GlusterFS marks this state with LinktoXattr instead of ArrivedXattr.
func (f *Finder) ComesFrom(i int, r *fop.LookupReply) int {
	if _, link := f.vol.Linkto(r); link {
		return -1
	}
	from, _ := f.ArrivalMark(i, r.Xattrs)
	return from
}

// ArrivalMark reads the arrival record of a file on subvolume i, which must not be a linkto file. from is -1 if there
// is no record, or if it names an unknown subvolume.
func (f *Finder) ArrivalMark(i int, xs []fop.Xattr) (from int, marked bool) {
	for _, name := range []string{layout.ArrivedXattr, layout.LinktoXattr} {
		if v, ok := fop.XattrOf(xs, name); ok {
			if from := f.vol.SubvolumeCalled(v); from != i {
				return from, true
			}
		}
	}
	return -1, false
}

// firstMoved returns the first EREMCHG among answers.
func firstMoved(got subvols.Lookups) error {
	for _, a := range got {
		if fop.IsMoved(a.Err) {
			return a.Err
		}
	}
	return nil
}

// IsMigrating reports whether an inode is about to leave its subvolume, or has just left it. GlusterFS marks such a
// file by both the sticky and the set-group-id bit, and has no layout.MigratingXattr.
func IsMigrating(a *fop.Iatt, xs []fop.Xattr) bool {
	const both = syscall.S_ISVTX | syscall.S_ISGID
	if _, ok := fop.XattrOf(xs, layout.MigratingXattr); ok {
		return true
	}
	_, leads := fop.XattrOf(xs, layout.LinktoXattr)
	return leads && a.Type == fop.TypeReg && a.Mode&both == both
}

// UntilSettled retries an operation while it fails with EREMCHG. dirs are the directories whose layouts it relies on,
// and do receives the number of earlier attempts.
func UntilSettled[R any](ctx context.Context, f *Finder, q *fop.Req, dirs []fop.GFID,
	do func(try int) (R, error)) (R, error) {
	for try := 0; ; try++ {
		r, err := do(try)
		if !fop.IsMoved(err) {
			return r, err
		}
		if try == subvols.SettleTries {
			return r, syscall.ENOTCONN
		}
		if m, ok := errors.AsType[*Migrating](err); !ok {
			for _, g := range dirs {
				f.tree.DoubtLayout(ctx, try, g)
			}
		} else if err := f.migrations.AwaitMigration(ctx, q, m); err != nil {
			return r, err
		}
	}
}

// ClearAfter is the number of failed attempts after which we suspect migration records on only some of the replicas.
const ClearAfter = 5

// ClearLastingMarks calls ClearMarks on every ClearAfter-th retry of an operation that these files keep from finishing.
func (f *Finder) ClearLastingMarks(ctx context.Context, try int, files ...fop.GFID) {
	for _, g := range files {
		if try > 0 && try%ClearAfter == 0 {
			f.migrations.ClearMarks(ctx, g)
		}
	}
}

// A migration record names the subvolume with the file's other copy. That name is unknown if the subvolume was removed,
// but also after a change of the replica count, when VOL-client-0 becomes VOL-replicate-0. Both copies would then look
// like the real file, so we search all subvolumes for the other one.

// findOldCopy returns the subvolume that may still have the source copy of file r on subvolume i, or -1. The error is
// that of a subvolume which did not answer.
func (f *Finder) findOldCopy(ctx context.Context, i int, r *fop.LookupReply) (from int, unasked error) {
	if _, link := f.vol.Linkto(r); link {
		return -1, nil
	}
	if from, marked := f.ArrivalMark(i, r.Xattrs); from >= 0 || !marked {
		return from, nil
	}
	for other := range f.vol.Except(i) {
		old, err := f.vol.Subs[other].Lookup(ctx,
			&fop.LookupReq{Req: subvols.Unnoticed(), GFID: r.Iatt.GFID, Want: subvols.LookupWant})
		if err == nil && IsMigrating(&old.Iatt, old.Xattrs) {
			return other, nil
		} else if err != nil && !fop.IsGone(err) {
			unasked = err
		}
	}
	return -1, unasked
}

// CheckOnlyCopy returns an error if file r, on subvolume cached, may have an old copy. That copy would bring the
// file back after its removal. So the file keeps its names until all subvolumes can be asked.
func (f *Finder) CheckOnlyCopy(ctx context.Context, cached int, r *fop.LookupReply) error {
	from, err := f.findOldCopy(ctx, cached, r)
	if from >= 0 {
		return &Migrating{from, r.Iatt.GFID}
	}
	return err
}
