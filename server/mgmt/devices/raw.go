package devices

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A raw disk gets one XFS, whose UUID is the device's ID. It is found by that, since /dev/sdb may be /dev/sdc after a
// reboot.

// label is that of the filesystems that are made here.
const label = "gofs-device"

// tool runs a program of util-linux or xfsprogs and returns what it prints.
func tool(ctx context.Context, name string, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, name, args...).Output()
	var exit *exec.ExitError
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return "", fmt.Errorf("raw disks need the program %s; install util-linux and xfsprogs", name)
	case errors.As(err, &exit):
		first, _, _ := strings.Cut(string(exit.Stderr), "\n")
		return "", fmt.Errorf("%s: %w: %s", name, err, first)
	}
	return strings.TrimSpace(string(out)), err
}

// claimDisk formats and mounts a disk. One that was formatted here before is taken as it is, unless it is to be wiped.
func (ds *Devices) claimDisk(ctx context.Context, disk string, wipe bool) (*mgmt.Claim, error) {
	fd, inUse := unix.Open(disk, unix.O_RDWR|unix.O_EXCL|unix.O_CLOEXEC, 0)
	if inUse == nil {
		unix.Close(fd)
	} else if inUse != unix.EBUSY {
		return nil, mgmt.BadRequest("the daemon cannot open %s (%v); under systemd, allow it raw disks as "+
			"docs/provisioning.md says", disk, inUse)
	}
	found, err := tool(ctx, "wipefs", "--noheadings", "--output", "TYPE,UUID,LABEL", disk)
	if err != nil {
		return nil, err
	}
	signature, id, ours := strings.Fields(found), fop.GFID{}, false
	if len(signature) == 3 && signature[0] == "xfs" && signature[2] == label {
		id, err = fop.ParseGFID(signature[1])
		ours = err == nil
	}
	if r := ds.rawClaim(id); ours && (isMounted(r.Dir) || ds.pool.State().Devices[r.ID] != nil) {
		return r, nil
	}
	if inUse != nil {
		return nil, mgmt.BadRequest("%s is mounted elsewhere or in use; release it, or name its mount point", disk)
	}
	if len(signature) > 0 && !ours && !wipe {
		return nil, mgmt.BadRequest("%s has data (%s); name an empty disk, or destroy the data with 'wipe'", disk,
			signature[0])
	}
	if wipe || !ours {
		id = fop.NewGFID()
		if err := format(ctx, disk, id); err != nil {
			return nil, err
		}
	}
	r := ds.rawClaim(id)
	return r, mount(disk, r.Dir)
}

func (ds *Devices) rawClaim(id fop.GFID) *mgmt.Claim {
	return &mgmt.Claim{ID: id.String(), Dir: filepath.Join(ds.mounts, id.String()), Raw: true}
}

func format(ctx context.Context, disk string, id fop.GFID) error {
	if _, err := tool(ctx, "wipefs", "--all", disk); err != nil {
		return err
	}
	_, err := tool(ctx, "mkfs.xfs", "-q", "-f", "-i", "size=512", "-m", "reflink=1,uuid="+id.String(), "-L", label,
		disk)
	return err
}

func isMounted(dir string) bool {
	_, err := os.Stat(dir)
	return err == nil && !sameFilesystem(dir, filepath.Dir(dir))
}

func mount(disk, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := unix.Mount(disk, dir, "xfs", unix.MS_NOATIME|unix.MS_NOSUID|unix.MS_NODEV, ""); err != nil {
		return fmt.Errorf("mounting %s at %s: %w", disk, dir, err)
	}
	return nil
}

// keepMounted mounts a raw device that is not mounted, as after a reboot.
func (ds *Devices) keepMounted(ctx context.Context, d *store.Device) error {
	if !d.Raw || isMounted(d.Dir) {
		return nil
	}
	ds.claiming.Lock()
	defer ds.claiming.Unlock()
	if ds.pool.State().Devices[d.ID] == nil {
		return nil // released just now
	}
	disks, err := tool(ctx, "blkid", "--cache-file", os.DevNull, "--output", "device", "--match-token", "UUID="+d.ID)
	if err != nil {
		return fmt.Errorf("no disk has the filesystem of device %s: %w", d.Name(), err)
	}
	for disk := range strings.FieldsSeq(disks) { // of a disk with several paths only one can be mounted
		if err = mount(disk, d.Dir); err == nil {
			break
		}
	}
	return err
}
