package devices

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A raw disk gets one XFS, whose UUID is the device's ID. It is found by that, since /dev/sdb may be /dev/sdc after a
// reboot.

// label is that of the filesystems that are made here.
const label = "gofs-device"

// launcherVariable names the environment variable with a command that runs a program with access to disks. The systemd
// unit sets it. That unit keeps the daemon from opening or mounting disks, because bricks inherit its rights, and an
// exploited brick could otherwise read any disk through a device file of its own.
const launcherVariable = "GOFS_DISK_LAUNCHER"

// tool runs a program of util-linux, xfsprogs or LVM and returns what it prints. Nothing else here touches a raw disk.
func tool(ctx context.Context, name string, args ...string) (string, error) {
	program, err := exec.LookPath(name)
	if err != nil {
		return "", fmt.Errorf("raw disks need the program %s; install util-linux, xfsprogs or lvm2", name)
	}
	words := slices.Concat(strings.Fields(os.Getenv(launcherVariable)), []string{"env", "LC_ALL=C", program}, args)
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.WaitDelay = time.Second // a program that a launcher has started outlives it, and keeps the pipes open
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		first, _, _ := strings.Cut(strings.TrimSpace(string(exit.Stderr)), "\n")
		return "", fmt.Errorf("%s: %w: %s", name, err, first)
	}
	return strings.TrimSpace(string(out)), err
}

// isBusy reports whether a tool has failed because a disk or a filesystem is in use.
func isBusy(err error) bool { return err != nil && strings.Contains(err.Error(), " busy") }

// A rawDisk is what was found of a disk.
type rawDisk struct {
	path      string
	inUse     bool
	signature []string // type, UUID and label of what is on it; none: it is empty
}

// examine looks at a disk before anything is written to it: formatting would destroy what another program keeps there.
func examine(ctx context.Context, disk string) (*rawDisk, error) {
	_, err := tool(ctx, "wipefs", "--no-act", "--all", "--types", "none", disk) // opens it exclusively
	inUse := isBusy(err)
	if err != nil && !inUse {
		return nil, mgmt.BadRequest("the daemon cannot open %s (%v)", disk, err)
	}
	found, err := tool(ctx, "wipefs", "--noheadings", "--output", "TYPE,UUID,LABEL", disk)
	return &rawDisk{disk, inUse, strings.Fields(found)}, err
}

// device returns the ID of the device that was made, or begun, on the disk; zero: none was.
func (d *rawDisk) device(ctx context.Context) (id fop.GFID, thin bool, err error) {
	switch s := d.signature; {
	case len(s) == 3 && s[0] == "xfs" && s[2] == label:
		id, _ = fop.ParseGFID(s[1])
	case len(s) > 0 && s[0] == "LVM2_member":
		id, err = thinID(ctx, d.path)
		thin = true
	}
	return id, thin, err
}

// checkFree refuses a disk that is in use, and one with data unless that is allowed.
func (d *rawDisk) checkFree(ctx context.Context, mayHaveData bool) error {
	const advice = "; choose an empty disk, or destroy the data with 'wipe'"
	switch {
	case d.inUse:
		return mgmt.BadRequest("%s is mounted elsewhere or in use; release it, or specify its mount point", d.path)
	case mayHaveData:
		return nil
	case len(d.signature) > 0:
		return mgmt.BadRequest("%s has data (%s)"+advice, d.path, d.signature[0])
	}
	blank, err := isBlank(ctx, d.path)
	if err == nil && !blank {
		return mgmt.BadRequest("%s has no filesystem, but does have data of an unknown kind"+advice, d.path)
	}
	return err
}

// claimDisk formats and mounts a disk. One that was formatted here before is taken as it is, unless it is to be wiped.
// A device of the pool is never wiped, under whatever name it is offered.
func (ds *Devices) claimDisk(ctx context.Context, disk string, thin, wipe bool) (*mgmt.Claim, error) {
	found, err := examine(ctx, disk)
	if err != nil {
		return nil, err
	}
	id, wasThin, err := found.device(ctx)
	if err != nil {
		return nil, err
	}
	if r := ds.rawClaim(id, wasThin); !id.IsZero() && isMounted(r.Dir) {
		return r, nil // it was claimed before, and not released
	}
	// A claim would put the mark into the empty mount point, which would then pass for the disk.
	if d := ds.pool.State().Devices[id.String()]; d != nil {
		return nil, &mgmt.Error{Code: mgmt.CodeExists, Message: "it is device " + d.Name() + " already"}
	}
	if !id.IsZero() && wasThin && activate(ctx, id.String(), "n") == nil {
		found.inUse = false // only its own group had it open
	}
	keep := !id.IsZero() && thin == wasThin && !wipe
	if err := found.checkFree(ctx, keep || wipe); err != nil {
		return nil, err
	}
	if !keep {
		id = fop.NewGFID()
	}
	if thin {
		disk, err = makeThin(ctx, disk, id, keep)
	} else if !keep {
		err = format(ctx, disk, id)
	}
	if err != nil {
		return nil, err
	}
	r := ds.rawClaim(id, thin)
	return r, mount(ctx, disk, r.Dir)
}

func (ds *Devices) rawClaim(id fop.GFID, thin bool) *mgmt.Claim {
	return &mgmt.Claim{ID: id.String(), Dir: filepath.Join(ds.mounts, id.String()), Raw: true, Thin: thin}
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

func mount(ctx context.Context, disk, dir string, more ...string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	options := strings.Join(append(more, "noatime,nosuid,nodev"), ",")
	_, err := tool(ctx, "mount", "--types", "xfs", "--options", options+",prjquota", disk, dir)
	if err != nil { // the kernel may have no quota
		_, err = tool(ctx, "mount", "--types", "xfs", "--options", options, disk, dir)
	}
	if err != nil {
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
	if d.Thin {
		if err := activate(ctx, d.ID, "y"); err != nil {
			return fmt.Errorf("no disk has the volume group of device %s: %w", d.Name(), err)
		}
		return mount(ctx, thinDisk(d.ID), d.Dir)
	}
	disks, err := tool(ctx, "blkid", "--cache-file", os.DevNull, "--output", "device", "--match-token", "UUID="+d.ID)
	if err != nil {
		return fmt.Errorf("no disk has the filesystem of device %s: %w", d.Name(), err)
	}
	for disk := range strings.FieldsSeq(disks) { // of a disk with several paths only one can be mounted
		if err = mount(ctx, disk, d.Dir); err == nil {
			break
		}
	}
	return err
}
