package devices

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/diskcopy"
)

// check answers mgmt.MemberCheckDevice. A file is applied long after it was written, and with nobody watching, when
// /dev/sdb may be another disk. So it has no way to ask for wipe.
func (ds *Devices) check(ctx context.Context, q *mgmt.ClaimReq) (*mgmt.DiskCheck, error) {
	if err := ds.pool.Await(ctx, q.Index); err != nil {
		return nil, err
	}
	ds.claiming.Lock() // opening a disk exclusively would make its claim fail
	defer ds.claiming.Unlock()
	path, st, err := locate(q)
	if err != nil {
		return nil, err
	} else if st.Mode&unix.S_IFMT == unix.S_IFBLK {
		return ds.checkDisk(ctx, path, &mgmt.DiskCheck{Raw: true, Identity: fmt.Sprint("disk ", st.Rdev)})
	}
	r := &mgmt.DiskCheck{Identity: fmt.Sprint("filesystem ", st.Dev)}
	claim, err := ds.claimDirectory(path, true)
	if err != nil {
		return nil, err
	} else if ds.pool.State().Devices[claim.ID] != nil {
		r.Device = claim.ID
		return r, nil
	}
	if err := cmp.Or(diskcopy.CheckDevice(ds.pool.State(), ds.pool.Self(), path), checkNoBricks(path)); err != nil {
		return nil, err
	} else if err := ds.checkAlone(path); err != nil && !q.Force {
		return nil, err
	}
	_, r.Size, err = measure(path)
	return r, err
}

// checkDisk completes r for a raw disk.
func (ds *Devices) checkDisk(ctx context.Context, path string, r *mgmt.DiskCheck) (*mgmt.DiskCheck, error) {
	found, err := examine(ctx, path)
	if err != nil {
		return nil, err
	}
	id, thin, err := found.device(ctx)
	disk, _ := describeDisk(path)
	switch dir := ds.rawClaim(id, thin).Dir; {
	case err != nil:
		return nil, err
	case ds.pool.State().Devices[id.String()] != nil:
		r.Device = id.String()
		return r, nil
	case !id.IsZero() && isMounted(dir): // its claim was interrupted
		r.Size = disk.Size
		return r, checkNoBricks(dir)
	case !id.IsZero():
		return nil, hasBeenDevice(path)
	case found.inUse:
		return nil, found.checkFree(ctx, false)
	case disk.Size < leastDisk:
		return nil, mgmt.BadRequest("%s has only %s, and a disk needs %s", path, mgmt.FormatSize(disk.Size),
			mgmt.FormatSize(leastDisk))
	}
	if err := found.checkFree(ctx, false); mgmt.ErrorCode(err) == mgmt.CodeBadRequest {
		return nil, mgmt.BadRequest("%s is not empty; correct the name, or destroy its data with 'gofs device add "+
			"HOST:%[1]s wipe'", path)
	} else if err != nil {
		return nil, err
	}
	r.Format, r.Size = true, disk.Size
	return r, nil
}

// checkNoBricks keeps a lost pool's file from creating empty volumes beside the bricks of the old ones.
func checkNoBricks(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if isBrick(filepath.Join(dir, e.Name())) {
			return hasBeenDevice(dir)
		}
	}
	return err
}

func hasBeenDevice(path string) error {
	return mgmt.BadRequest("%s has been part of a pool, and may hold its files; bring those back with 'gofs pool "+
		"import', or add it with 'gofs device add'", path)
}
