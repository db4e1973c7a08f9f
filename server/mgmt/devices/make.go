package devices

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pkg/xattr"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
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
	if err := checkPresent(s.Devices[b.Device]); err != nil {
		return err
	}
	if q.Step == mgmt.MakeRoot {
		return makeRoot(b.Path, r.VolumeID, q.GID)
	}
	source := s.Volumes[q.Source]
	if source == nil || len(source.Bricks) != len(r.Bricks) || source.Bricks[i].Node != b.Node {
		return fmt.Errorf("volume %s was changed in the meantime", q.Source)
	}
	if err := checkSource(source, source.Bricks[i].Path); err != nil {
		return err
	}
	c := &cloning{from: source.Bricks[i].Path, to: b.Path, source: source.Name, name: r.Volume,
		stopped: source.Status != store.Started, progress: ds.progressOf(r)}
	switch q.Step {
	case mgmt.MakeDraft:
		return c.draft(ctx)
	case mgmt.MakeCopy:
		return c.copy(ctx)
	case mgmt.MakeDurable:
		return c.finish()
	}
	return fmt.Errorf("unknown step %q", q.Step)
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

// makeRoot makes the empty directory of a brick, durably.
func makeRoot(dir, volumeID string, gid uint32) error {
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
	return errors.Join(makeProject(dir), xattr.LSet(dir, fop.VolumeIDXattr, id[:]), os.Lchown(dir, 0, int(gid)),
		os.Chmod(dir, mode), durable.SyncDir(dir), durable.SyncDir(filepath.Dir(dir)))
}
