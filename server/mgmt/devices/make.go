package devices

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pkg/xattr"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/usagefile"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/snapshots"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
)

// makeBricks answers mgmt.MemberMakeBricks.
func (ds *Devices) makeBricks(ctx context.Context, q *mgmt.MakeReq) error {
	if err := ds.pool.Await(ctx, q.Index); err != nil {
		return err
	}
	r, err := ds.reservation(q)
	if err != nil {
		return err
	}
	for i, b := range r.Bricks {
		if b.Node != ds.pool.Self() {
			continue
		}
		if err := ds.makeBrick(ctx, q, r, i); err != nil {
			return fmt.Errorf("cannot create brick %s: %w", b.Name(), err)
		}
	}
	return nil
}

func (ds *Devices) reservation(q *mgmt.MakeReq) (*store.Reservation, error) {
	if r := ds.pool.State().Reservations[q.Volume]; r != nil && r.Order == q.Order {
		return r, nil
	}
	return nil, mgmt.Errorf("the space reserved for volume %s was released in the meantime; try again", q.Volume)
}

// makeBrick does one step for brick i of r.
func (ds *Devices) makeBrick(ctx context.Context, q *mgmt.MakeReq, r *store.Reservation, i int) error {
	b, s := r.Bricks[i], ds.pool.State()
	done, ok := ds.take(b.Path)
	if !ok {
		return errors.New("its directory is busy")
	}
	defer done()
	// A directory made after its discard was cleared would stay for ever. So the reservation is looked at again here.
	if _, err := ds.reservation(q); err != nil {
		return err
	}
	if b.Device != "" {
		if err := checkPresent(s.Devices[b.Device]); err != nil {
			return err
		}
	}
	switch q.Step {
	case mgmt.MakeRoot:
		return makeRoot(b, r.VolumeID, q.GID)
	case mgmt.MakeCopy:
		return ds.fill(ctx, q, r, i)
	}
	return nil
}

// fill makes brick i of r a clone of the same brick of the source.
func (ds *Devices) fill(ctx context.Context, q *mgmt.MakeReq, r *store.Reservation, i int) error {
	source, clone := ds.pool.State().Volumes[q.Source], new(store.Volume)
	if err := json.Unmarshal(q.Clone, clone); err != nil {
		return err
	}
	if source == nil || len(source.Bricks) != len(r.Bricks) || source.Bricks[i].Node != r.Bricks[i].Node {
		return fmt.Errorf("volume %s was changed in the meantime", q.Source)
	}
	from, n := &source.Bricks[i], new(store.Snapshot)
	if err := cmp.Or(json.Unmarshal(q.Snapshot, n), checkSameDisk(from.Path, r.Bricks[i].Path)); err != nil {
		return err
	}
	clone.Level = source.Level // a volfile needs one, and a daemon of 0.10 sends the clone without
	task := snapshots.TaskFor(snap.Clone, source, n, clone, i)
	if task.ID == 0 {
		return nil
	}
	if err := checkSource(source, from.Path); err != nil {
		return err
	}
	task.SourceVolfile = volgen.BrickGraph(volfiles.Definition(source), i).String()
	p := ds.progressOf(r)
	if p.total.Add(usagefile.Total(from.Path)); source.Status != store.Started {
		from = nil
	}
	return ds.bricks.RunTask(ctx, task, from, p.add)
}

// checkSameDisk keeps a clone from filling the filesystem on which its source is mounted.
func checkSameDisk(source, clone string) error {
	var a, b unix.Stat_t
	if unix.Stat(source, &a) == nil && unix.Stat(clone, &b) == nil && a.Dev != b.Dev {
		return fmt.Errorf("%s is the root of its filesystem, which leaves no place for a clone next to it; mount the "+
			"snapshot and copy its files instead", source)
	}
	return nil
}

// checkSource refuses a directory that has lost the mark of its volume. Its clone would have a mark, and pass for a
// good copy.
func checkSource(v *store.Volume, dir string) error {
	want, _ := fop.ParseGFID(v.ID)
	if id, err := xattr.LGet(dir, fop.VolumeIDXattr); err != nil || !bytes.Equal(id, want[:]) {
		return fmt.Errorf("%s is not a brick of volume %s, or cannot be read; if it was emptied, rebuild it with "+
			"volume start force and volume reset-brick", dir, v.Name)
	}
	return nil
}

// makeRoot creates the empty directory of a brick, durably.
func makeRoot(b store.Brick, volumeID string, gid uint32) error {
	dir := b.Path
	id, err := fop.ParseGFID(volumeID)
	if err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	mode := fs.FileMode(0o755)
	if gid != 0 {
		mode = 0o775 | fs.ModeSetgid
	}
	if b.Device != "" {
		err = makeProject(dir)
	}
	return errors.Join(err, xattr.LSet(dir, fop.VolumeIDXattr, id[:]), os.Lchown(dir, 0, int(gid)),
		os.Chmod(dir, mode), durable.SyncDir(dir), durable.SyncDir(filepath.Dir(dir)))
}
