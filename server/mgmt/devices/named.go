package devices

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/store"
)

// When a volume with named bricks gets a size, their disks become devices. Such a device is a directory beside the
// brick, /brick/gofs-device for /brick/vol. So the person can go on naming bricks in /brick, which a device would own.

// BesideDir is the name of that directory.
const BesideDir = "gofs-device"

// brickDisks answers mgmt.MemberBrickDisks.
func (ds *Devices) brickDisks(ctx context.Context, q *mgmt.BrickDisksReq) (map[string]mgmt.BrickDisk, error) {
	if err := ds.pool.Await(ctx, q.Index); err != nil {
		return nil, err
	}
	s, out := ds.pool.State(), map[string]mgmt.BrickDisk{}
	v := s.Volumes[q.Volume]
	if v == nil {
		return nil, mgmt.Errorf("%v", store.NoVolume(q.Volume))
	}
	for _, b := range v.Bricks {
		if b.Node != ds.pool.Self() || b.Device != "" {
			continue
		} else if err := checkSource(v, b.Path); err != nil {
			return nil, err
		}
		total, available, err := measure(b.Path)
		if err != nil {
			return nil, err
		}
		disk := mgmt.BrickDisk{Filesystem: bricks.SpaceOf(b.Path).Filesystem, Total: total, Available: available}
		for _, d := range ds.own(s) {
			if checkPresent(d) == nil && sameFilesystem(d.Dir, b.Path) {
				disk.Device = d.ID
			}
		}
		// The root filesystem is no place for bricks that nobody has asked for.
		disk.MayBeDevice = sameFilesystem(b.Path, filepath.Dir(b.Path)) && !sameFilesystem(b.Path, "/")
		out[b.Path] = disk
	}
	return out, nil
}

// makeBeside creates the directory of a device beside one of this node's bricks, and returns it.
func (ds *Devices) makeBeside(brick string) (string, error) {
	if !slices.ContainsFunc(ds.namedBricks(), func(b store.Brick) bool { return b.Path == brick }) {
		return "", mgmt.BadRequest("%s is not a brick of this server", brick)
	}
	dir := filepath.Join(filepath.Dir(brick), BesideDir)
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return dir, durable.SyncDir(filepath.Dir(dir))
}

func (ds *Devices) namedBricks() (out []store.Brick) {
	for _, v := range ds.pool.State().Volumes {
		for _, b := range v.Bricks {
			if b.Node == ds.pool.Self() && !b.IsPools() {
				out = append(out, b)
			}
		}
	}
	return out
}

// keepBeside makes a device's directory again if a person has swapped its disk, and has rebuilt a named brick there
// with reset-brick. The device could otherwise neither be used, nor be removed while it has that brick.
func keepBeside(s *store.State, d *store.Device) error {
	if filepath.Base(d.Dir) != BesideDir {
		return nil
	} else if _, err := os.Lstat(d.Dir); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, v := range s.Volumes {
		for _, b := range v.Bricks {
			if b.Device == d.ID && b.Named && checkSource(v, b.Path) == nil &&
				sameFilesystem(b.Path, filepath.Dir(d.Dir)) {
				return errors.Join(os.Mkdir(d.Dir, 0o700), writeMark(d.Dir, d.ID), durable.SyncDir(filepath.Dir(d.Dir)))
			}
		}
	}
	return nil
}
