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

// A migrating error says that a file is changing its subvolume, or that this was cut short. It is an EREMCHG.
type Migrating struct {
	From int // the old subvolume
	GFID fop.GFID
}

func (m *Migrating) Error() string { return fmt.Sprintf("%v migrates: %v", m.GFID, syscall.EREMCHG) }
func (m *Migrating) Unwrap() error { return syscall.EREMCHG }

// LookupAt looks up on subvolume i. The error is migrating if the file is leaving it, or coming there.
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
	// A subvolume that cannot be asked is passed over. Mostly the old one was removed, and the file has to stay in use.
	if from, _ := f.findOldCopy(ctx, i, r); from >= 0 {
		return nil, &Migrating{from, r.Iatt.GFID}
	}
	return r, nil
}

// ComesFrom returns the subvolume from which a file has just migrated to subvolume i; -1: none. Its old copy could be
// taken for the file if this one were removed. GlusterFS has no layout.ArrivedXattr, and leaves LinktoXattr until then.
func (f *Finder) ComesFrom(i int, r *fop.LookupReply) int {
	if _, link := f.vol.Linkto(r); link {
		return -1
	}
	from, _ := f.ArrivalMark(i, r.Xattrs)
	return from
}

// ArrivalMark reads the mark that a file on subvolume i has kept from its arrival. from is -1 if it has none, or if no
// subvolume has the name in it. The file is no linkto file.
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

// UntilSettled does an operation again as long as it meets something that has moved. dirs are the directories whose
// layouts it relies on. do is told how often it was tried before.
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
		var m *Migrating
		if !errors.As(err, &m) {
			for _, g := range dirs {
				f.tree.DoubtLayout(ctx, try, g)
			}
		} else if err := f.migrations.AwaitMigration(ctx, q, m); err != nil {
			return r, err
		}
	}
}

// ClearAfter is how often a file is looked up in vain, before it is taken for one that only some replicas call moved.
const ClearAfter = 5

// ClearLastingMarks is ClearMarks, now and then, for files that keep an operation from ending. try is how often that
// was tried before.
func (f *Finder) ClearLastingMarks(ctx context.Context, try int, files ...fop.GFID) {
	for _, g := range files {
		if try > 0 && try%ClearAfter == 0 {
			f.migrations.ClearMarks(ctx, g)
		}
	}
}

// A dead mover's marks name the subvolume of the file's other copy. That name is gone if the subvolume was removed. But
// it is also gone when a volume gets or loses its replicas: VOL-client-0 becomes VOL-replicate-0. Both copies would
// pass for the file then. So the other copy of a file with such marks is looked for on all subvolumes.

// findOldCopy returns the subvolume that may still have the old copy of file r, which subvolume i has; -1: none was
// found. The error is of a subvolume that could not be asked.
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
