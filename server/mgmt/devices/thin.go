package devices

import (
	"context"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
)

// A thin device is a raw disk with LVM below its XFS: a volume group, a thin pool, and one thin volume as large as the
// pool. With a volume for each brick, as heketi had, clones could not share blocks by reflink, and each new volume
// would wait for LVM and mkfs.

const (
	groupPrefix = "gofs_" // the device's ID follows
	thinPool    = "pool"
	thinVolume  = "bricks"
)

// thinDisk is where the filesystem of a thin device is. Its UUID would lead to its snapshots too.
func thinDisk(id string) string { return "/dev/" + groupPrefix + id + "/" + thinVolume }

// thinID returns the ID of the thin device that was made, or begun, on a disk; zero: none was.
func thinID(ctx context.Context, disk string) (id fop.GFID) {
	group, _ := tool(ctx, "lvm", "pvs", "--noheadings", "--options", "vg_name", disk)
	if name, ok := strings.CutPrefix(group, groupPrefix); ok {
		id, _ = fop.ParseGFID(name)
	}
	return id
}

// activate makes a thin device's volume appear ("y") or go ("n").
func activate(ctx context.Context, id, how string) error {
	_, err := tool(ctx, "lvm", "vgchange", "--activate", how, groupPrefix+id)
	return err
}

// claimThin is claimDisk for a thin device. It finishes one that a dead daemon began.
func (ds *Devices) claimThin(ctx context.Context, disk string, wipe bool) (_ *mgmt.Claim, err error) {
	if _, err := tool(ctx, "dmsetup", "version"); err != nil {
		return nil, mgmt.BadRequest("LVM does not work on this node (%v); add %s without 'thin'", err, disk)
	}
	id := thinID(ctx, disk)
	if r := ds.rawClaim(id, true); !id.IsZero() && ds.isTaken(r) {
		return r, nil
	}
	if !id.IsZero() && wipe {
		if err := activate(ctx, id.String(), "n"); err != nil {
			return nil, err
		}
	}
	if id.IsZero() || wipe {
		if id, err = makeGroup(ctx, disk, wipe); err != nil {
			return nil, err
		}
	}
	if err := completeGroup(ctx, id); err != nil {
		return nil, err
	}
	r := ds.rawClaim(id, true)
	return r, mount(thinDisk(r.ID), r.Dir)
}

// makeGroup makes the volume group of a new device.
func makeGroup(ctx context.Context, disk string, wipe bool) (fop.GFID, error) {
	id := fop.NewGFID()
	found, err := examine(ctx, disk)
	if err == nil {
		err = found.checkFree(wipe)
	}
	if err == nil {
		_, err = tool(ctx, "wipefs", "--all", disk)
	}
	if err == nil {
		_, err = tool(ctx, "lvm", "vgcreate", groupPrefix+id.String(), disk)
	}
	return id, err
}

// completeGroup makes what a device's group lacks of pool, volume and filesystem.
func completeGroup(ctx context.Context, id fop.GFID) error {
	group := groupPrefix + id.String()
	names, err := tool(ctx, "lvm", "lvs", "--noheadings", "--options", "lv_name", group)
	if err == nil && !slices.Contains(strings.Fields(names), thinPool) {
		// The rest is for repairs of the pool's metadata, and for its growth.
		_, err = tool(ctx, "lvm", "lvcreate", "--yes", "--extents", "98%FREE", "--thinpool", thinPool, group)
	}
	if err == nil && !slices.Contains(strings.Fields(names), thinVolume) {
		err = makeThinVolume(ctx, group+"/"+thinPool)
	}
	if err == nil {
		err = activate(ctx, id.String(), "y")
	}
	if err != nil {
		return err
	}
	found, err := examine(ctx, thinDisk(id.String()))
	if err != nil || len(found.signature) > 0 {
		return err
	}
	return format(ctx, found.path, id)
}

// makeThinVolume makes the volume no larger than its pool: XFS shuts down when a pool runs full.
func makeThinVolume(ctx context.Context, pool string) error {
	size, err := tool(ctx, "lvm", "lvs", "--noheadings", "--units", "b", "--options", "lv_size", pool)
	if err == nil {
		_, err = tool(ctx, "lvm", "lvcreate", "--thin", "--virtualsize", size, "--name", thinVolume, pool)
	}
	return err
}
