package devices

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/diskcopy"
	"github.com/gofs/gofs/xlators/fop"
)

// An Unmounted is a raw disk that some pool has formatted, and that is not one of this node's devices.
type Unmounted struct {
	Path string
	ID   string // of its device
	thin bool
}

// MountPoint returns where this node mounts a raw device.
func (ds *Devices) MountPoint(id string) string { return filepath.Join(ds.mounts, id) }

// IDOf returns the ID of the device in dir, or "" if it is none.
func IDOf(dir string) string { return markOf(dir) }

// FoundID is IDOf for a directory that a search has come to, where a user may have written the mark.
func FoundID(dir string) string {
	if text, isOwn := diskcopy.ReadSmall(filepath.Join(dir, markFile)); isOwn {
		return strings.TrimSpace(string(text))
	}
	return ""
}

// Unmounted lists such disks. A machine without the programs for raw disks has none.
func (ds *Devices) Unmounted(ctx context.Context) (found []Unmounted) {
	ds.endVisit(ctx)
	var thin []string
	if _, err := exec.LookPath("lvm"); err == nil {
		table, _ := tool(ctx, "lvm", "pvs", "--readonly", "--noheadings", "--options", "pv_name,vg_name")
		for line := range strings.Lines(table) {
			if f := strings.Fields(line); len(f) == 2 && strings.HasPrefix(f[1], groupPrefix) {
				id := strings.TrimPrefix(f[1], groupPrefix)
				found, thin = append(found, Unmounted{f[0], id, true}), append(thin, id)
			}
		}
	}
	disks, _ := tool(ctx, "blkid", "--cache-file", os.DevNull, "--output", "device", "--match-token", "LABEL="+label)
	for disk := range strings.FieldsSeq(disks) {
		id, _ := tool(ctx, "blkid", "--cache-file", os.DevNull, "--output", "value", "--match-tag", "UUID", disk)
		if !slices.Contains(thin, id) { // its volume, or a snapshot of that
			found = append(found, Unmounted{Path: disk, ID: id})
		}
	}
	return slices.DeleteFunc(found, func(u Unmounted) bool {
		_, err := fop.ParseGFID(u.ID)
		d := ds.pool.State().Devices[u.ID]
		return err != nil || d != nil && d.Node == ds.pool.Self() || ds.isHeld(ctx, u.filesystem())
	})
}

// filesystem returns the block device that has it.
func (u Unmounted) filesystem() string {
	if u.thin {
		return thinDisk(u.ID)
	}
	return u.Path
}

// isHeld reports whether a disk is mounted, or is a part of another block device.
func (ds *Devices) isHeld(ctx context.Context, disk string) bool {
	ds.claiming.Lock() // opening a disk exclusively would make its claim, or a visit, fail
	defer ds.claiming.Unlock()
	found, err := examine(ctx, disk)
	return err == nil && found.inUse
}

// VisitDir is where Visit mounts a disk. At a device's own mount point, one that a dying daemon has left read-only
// would pass for the device.
func (ds *Devices) VisitDir() string { return filepath.Join(ds.mounts, "import") }

// Visit has a disk mounted at VisitDir while it calls look. Unless replay is set, nothing is written to the filesystem,
// which another machine may have mounted, but the changes just before a crash are missing.
func (ds *Devices) Visit(ctx context.Context, u Unmounted, replay bool, look func()) error {
	ds.claiming.Lock()
	defer ds.claiming.Unlock()
	if _, err := os.Stat(u.filesystem()); u.thin && err != nil {
		if err := activate(ctx, u.ID, "y"); err != nil {
			return err
		}
		defer activate(ctx, u.ID, "n") // it does no harm if it stays
	}
	options := []string{"ro", "norecovery", "nouuid"}
	if replay {
		options = []string{"nouuid"}
	}
	if err := mount(ctx, u.filesystem(), ds.VisitDir(), options...); err != nil {
		return err
	}
	look()
	return unmount(ctx, ds.VisitDir())
}

// endVisit unmounts what a daemon that died has left, unless a visit is under way.
func (ds *Devices) endVisit(ctx context.Context) {
	if !ds.claiming.TryLock() {
		return
	}
	defer ds.claiming.Unlock()
	if isMounted(ds.VisitDir()) {
		if err := unmount(ctx, ds.VisitDir()); err != nil {
			ds.log.Warn("a disk that an import has examined stays mounted", "error", err)
		}
	}
}

// refuseImportable unmounts a raw disk that has just been claimed, if it has bricks that an import could bring back.
func (ds *Devices) refuseImportable(ctx context.Context, disk string, r *mgmt.Claim) error {
	brick, why, _ := diskcopy.ImportableIn(ds.pool.State(), ds.pool.Self(), r.Dir)
	if why == "" {
		return nil
	}
	if err := unmount(ctx, r.Dir); err != nil {
		ds.log.Warn("a disk that was refused stays mounted", "disk", disk, "error", err)
	}
	return mgmt.BadRequest("%s on %s %s. Run 'gofs pool import' to bring its volumes back, or destroy them with 'wipe'",
		brick, disk, why)
}
