package devices

import (
	"context"
	"os/exec"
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
func thinID(ctx context.Context, disk string) (id fop.GFID, err error) {
	if _, err := exec.LookPath("lvm"); err != nil {
		return id, nil // this node has no thin devices
	}
	group, err := tool(ctx, "lvm", "pvs", "--noheadings", "--options", "vg_name", disk)
	if name, ok := strings.CutPrefix(group, groupPrefix); ok {
		id, _ = fop.ParseGFID(name)
	}
	return id, err
}

// activate makes a thin device's volume appear ("y") or go ("n").
func activate(ctx context.Context, id, how string) error {
	_, err := tool(ctx, "lvm", "vgchange", "--activate", how, groupPrefix+id)
	return err
}

// makeThin makes a thin device on a disk, and returns where its filesystem is. begun: the disk has its group already.
func makeThin(ctx context.Context, disk string, id fop.GFID, begun bool) (string, error) {
	if _, err := tool(ctx, "dmsetup", "version"); err != nil {
		return "", mgmt.BadRequest("LVM does not work on this node (%v); add %s without 'thin'", err, disk)
	}
	if !begun {
		if _, err := tool(ctx, "wipefs", "--all", disk); err != nil {
			return "", err
		}
		if _, err := tool(ctx, "lvm", "vgcreate", groupPrefix+id.String(), disk); err != nil {
			return "", err
		}
	}
	return thinDisk(id.String()), completeGroup(ctx, id)
}

// completeGroup makes what a device's group lacks of pool, volume and filesystem.
func completeGroup(ctx context.Context, id fop.GFID) error {
	group := groupPrefix + id.String()
	names, err := tool(ctx, "lvm", "lvs", "--noheadings", "--options", "lv_name", group)
	if err == nil && !slices.Contains(strings.Fields(names), thinPool) {
		// The rest is for repairs of the pool's metadata, and for its growth.
		_, err = tool(ctx, "lvm", "lvcreate", "--yes", "--extents", "98%FREE", "--thinpool", thinPool, group)
	}
	hadVolume := slices.Contains(strings.Fields(names), thinVolume)
	if err == nil && !hadVolume {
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
	if hadVolume { // a filesystem with a damaged superblock looks like none
		return mgmt.BadRequest("%s has no recognizable filesystem, but may have data; repair it with xfs_repair, or "+
			"destroy the data with 'wipe'", thinDisk(id.String()))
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
