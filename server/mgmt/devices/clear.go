package devices

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/pkg/xattr"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/internal/disk/healindex"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/safety"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// servedDir is in the .glusterfs of a brick from its first start on.
const servedDir = "staging"

// lostAndFound belongs to the filesystem if a brick is a mount point.
const lostAndFound = "lost+found"

// errForeign: the directory at a discard's path is not what the state means.
var errForeign = errors.New("cannot verify that it is the discarded brick")

// clear removes a discarded brick, and gives its space back. A directory that is something else stays, as a stray.
func (ds *Devices) clear(ctx context.Context, d *store.Device, x *store.Discard) error {
	done, ok := ds.take(x.Path)
	if !ok {
		return nil // it is still being made
	}
	defer done()
	if x.Device != "" {
		if err := checkPresent(d); err != nil {
			return err
		}
	}
	if err := ds.bricks.Forget(ctx, x); err != nil || ds.stillNeeded(ctx, x) {
		return err
	}
	if !slices.Contains(ds.pool.State().Discards, *x) { // deleting a volume with named bricks takes its discards back
		return nil
	}
	if ds.mayBeNewer(x) {
		return ds.keep(ctx, x)
	}
	switch err := remove(x); {
	case errors.Is(err, errForeign):
		ds.log.Warn("not removing a directory", "brick", x.Path, "volume", x.Volume, "reason", err)
	case err != nil:
		return fmt.Errorf("removing brick %s: %w", x.Path, err)
	default:
		ds.log.Info("removed a discarded brick", "brick", x.Path, "volume", x.Volume)
	}
	_, err := ds.pool.Commit(ctx, &store.Command{Cleared: x})
	return err
}

// mayBeNewer reports whether a brick that was replaced while offline has come back blaming others. In a set without
// quorum, or after a loss was accepted, it then has changes that exist nowhere else.
func (ds *Devices) mayBeNewer(x *store.Discard) bool {
	return x.Replaced.Unasked && ds.pool.State().VolumeWithID(x.VolumeID) != nil &&
		healindex.ListsInodes(healindex.Pending(x.Path))
}

// keep makes such a brick a stray, which only a person deletes.
func (ds *Devices) keep(ctx context.Context, x *store.Discard) error {
	e := store.Event{Time: time.Now(), Severity: string(mgmt.Warning), Kind: "brick-kept", Volume: x.Volume,
		Node:    x.Host,
		Subject: x.Name(), Message: fmt.Sprintf("The replaced brick %s is back, and may have changes that volume %s "+
			"lacks. Compare it with a mount, and then delete it.", x.Name(), x.Volume)}
	_, err := ds.pool.Commit(ctx, &store.Command{Cleared: x, Events: []store.Event{e}})
	return err
}

// stillNeeded tells whether x was replaced by a brick that is not known to have all its files and snapshots.
func (ds *Devices) stillNeeded(ctx context.Context, x *store.Discard) bool {
	s := ds.pool.State()
	v := s.VolumeWithID(x.VolumeID)
	if v == nil || x.Unused {
		return false
	}
	i := slices.IndexFunc(v.Bricks, func(b store.Brick) bool { return b.ID == x.ID })
	if i < 0 {
		return false
	} else if v.RebuildOf(i) != nil || v.LacksSnapshots(i) {
		return true
	}
	r, blame := safety.Configured(v, i), &mgmt.BlameAsk{Bricks: []string{x.ID}, Any: true}
	var wanting quorum.Set
	for k, b := range v.SetOf(i) {
		q := mgmt.AskBlame.Question(v.Name, b.Name(), blame)
		answers, _ := pool.Each(ctx, ds.pool, []string{b.Node}, bricks.Limit(q), mgmt.MemberAskBricks, q)
		if len(answers[b.Node]) == 1 {
			r.Hear(blame, &answers[b.Node][0])
		}
		if isInTheWay(s, x, b) {
			wanting |= quorum.Of(k)
		}
	}
	return !r.MayDelete(i%v.Replica, wanting)
}

// isInTheWay reports whether the device of x has room for b only without x.
func isInTheWay(s *store.State, x *store.Discard, b store.Brick) bool {
	d := s.Devices[x.Device]
	if d == nil {
		return false
	}
	free := d.Size - min(d.Size, s.Uses()[d.ID].Promised)
	return free < b.Size && b.Size <= free+x.Size
}

// remove removes the directory of x if it has the volume's mark, which goes last.
//
// After cluster recover the state may be so old that it has a volume in use as a mere reservation. So an Unused brick
// that has ever served is kept.
func remove(x *store.Discard) error {
	want, err := fop.ParseGFID(x.VolumeID)
	if err != nil {
		return errForeign
	}
	id, err := xattr.LGet(x.Path, fop.VolumeIDXattr)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case errors.Is(err, xattr.ENOATTR):
		if hasFiles(x.Path) {
			return errForeign
		}
	case err != nil:
		return err
	case !bytes.Equal(id, want[:]):
		return errForeign
	}
	_, err = os.Lstat(filepath.Join(x.Path, fop.HiddenDir, servedDir))
	_, notCloning := os.Lstat(filepath.Join(x.Path, fop.HiddenDir, snap.CloningMarker))
	if (x.Unused || id == nil) && !errors.Is(err, fs.ErrNotExist) && notCloning != nil {
		return errForeign
	} else if x.Unused && x.Device == "" && notCloning != nil && hasFiles(x.Path) { // no move has put them there
		return errForeign
	}
	if err = errors.Join(limitProject(x.Path, 0), removeTree(x.Path)); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(x.Path))
}

// hasFiles reports whether a directory may have more than an empty brick has.
func hasFiles(dir string) bool {
	entries, err := os.ReadDir(dir)
	return err != nil || slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.Name() != fop.HiddenDir && e.Name() != lostAndFound
	})
}

// removeTree removes a brick. What says which brick it is goes last, so that an interrupted removal can be resumed. Of
// a mount point, only the directory and its lost+found stay.
func removeTree(brick string) error {
	hidden := filepath.Join(brick, fop.HiddenDir)
	if err := emptyExcept(brick, fop.HiddenDir, lostAndFound); err != nil {
		return err
	} else if err := emptyExcept(hidden, snap.CloningMarker); err != nil {
		return err
	} else if err := os.RemoveAll(hidden); err != nil {
		return err
	} else if syscall.Rmdir(brick) != syscall.EBUSY {
		return os.RemoveAll(brick)
	} else if err := xattr.LRemove(brick, fop.VolumeIDXattr); !errors.Is(err, xattr.ENOATTR) {
		return err
	}
	return nil
}

// emptyExcept removes the entries of a directory, which need not exist.
func emptyExcept(dir string, spared ...string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if err == nil && !slices.Contains(spared, e.Name()) {
			err = os.RemoveAll(filepath.Join(dir, e.Name()))
		}
	}
	return err
}
