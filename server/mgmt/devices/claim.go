package devices

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/brickfs"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/diskcopy"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// measure returns the size of the filesystem of dir, and how much more volumes could store there, in bytes.
func measure(dir string) (total, available uint64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	total, available = st.Blocks*uint64(st.Frsize), st.Bavail*uint64(st.Frsize)
	return total, available - min(available, total/store.KeptShare), nil
}

// claim answers mgmt.MemberClaimDevice. What has a device's mark keeps its ID, so a claim can be repeated.
func (ds *Devices) claim(ctx context.Context, q *mgmt.ClaimReq) (r *mgmt.Claim, err error) {
	if err := ds.pool.Await(ctx, q.Index); err != nil {
		return nil, err
	}
	if err := ds.pool.CheckWipe(); err != nil && q.Wipe {
		return nil, err
	}
	ds.claiming.Lock()
	defer ds.claiming.Unlock()
	if q.Beside {
		if q.Path, err = ds.makeBeside(q.Path); err != nil {
			return nil, err
		}
	}
	path, st, err := locate(q)
	switch {
	case err != nil:
		return nil, err
	case st.Mode&unix.S_IFMT == unix.S_IFBLK:
		if r, err = ds.claimDisk(ctx, path, q.Thin, q.Wipe); err == nil {
			err = ds.refuseImportable(ctx, path, r)
		}
		if err == nil {
			err = ds.pool.GrantDevice(r.Dir, true)
		}
	default:
		if err := diskcopy.CheckDevice(ds.pool.State(), ds.pool.Self(), path); err != nil {
			return nil, err
		}
		if r, err = ds.claimDirectory(path, q.Force || q.Beside); err == nil {
			err = ds.pool.GrantDevice(r.Dir, false)
		}
	}
	if err == nil && markOf(r.Dir) != r.ID {
		err = writeMark(r.Dir, r.ID)
	}
	if err == nil {
		err = makePrivate(r.Dir)
	}
	if err == nil {
		r.Total, r.Available, err = measure(r.Dir)
	}
	return r, err
}

// locate follows the path of q to a directory or a raw disk.
func locate(q *mgmt.ClaimReq) (path string, st unix.Stat_t, err error) {
	if path, err = filepath.EvalSymlinks(q.Path); err == nil {
		err = unix.Stat(path, &st)
	}
	switch kind := st.Mode & unix.S_IFMT; {
	case err != nil:
		err = mgmt.BadRequest("%s cannot be used (%v); specify an existing directory or disk", q.Path, err)
	case kind != unix.S_IFBLK && q.Thin:
		err = mgmt.BadRequest("%s is not a raw disk, so it cannot be used for LVM; omit 'thin'", q.Path)
	case kind != unix.S_IFBLK && kind != unix.S_IFDIR:
		err = mgmt.BadRequest("%s is neither a directory nor a disk", q.Path)
	}
	return path, st, err
}

func writeMark(dir, id string) error {
	return durable.WriteFile(filepath.Join(dir, markFile), []byte(id+"\n"), 0o600)
}

// makePrivate closes a device's directory to local users, who could otherwise run a setuid file that a client has
// created on a brick. A directory that also holds other data, such as /srv, is left for gofs doctor to report.
func makePrivate(dir string) error {
	if bricks.IsPrivate(dir) {
		return nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if isData(e.Name()) && !isBrick(filepath.Join(dir, e.Name())) {
			return nil
		}
	}
	return errors.Join(os.Chown(dir, 0, -1), os.Chmod(dir, 0o700))
}

// isData reports whether name is more than what an empty device contains.
func isData(name string) bool {
	return name != "lost+found" && name != brickfs.Scratch && !strings.HasPrefix(name, markFile)
}

func (ds *Devices) claimDirectory(dir string, force bool) (*mgmt.Claim, error) {
	id, err := fop.ParseGFID(markOf(dir))
	if err != nil {
		id = fop.NewGFID()
	}
	r := &mgmt.Claim{ID: id.String(), Dir: dir}
	if ds.pool.State().Devices[r.ID] != nil {
		return r, nil // the node that asks says so
	}
	if err := ds.checkFit(dir); err != nil || force {
		return r, err
	}
	return r, ds.checkAlone(dir)
}

// longestDir leaves room in the names of pid files and logs, which hold the path of a brick.
const longestDir = 140

// checkFit refuses a directory that cannot hold bricks.
func (ds *Devices) checkFit(dir string) error {
	if dir == "/" || len(dir) > longestDir || strings.ContainsAny(dir, " \t\n\"`") {
		return mgmt.BadRequest("%q cannot be a device: the path must not be /, contain spaces or quotes, or "+
			"exceed %d bytes", dir, longestDir)
	}
	for d := dir; d != "/"; d = filepath.Dir(d) {
		if isBrick(d) {
			return mgmt.BadRequest("%s is already part of a volume; choose another directory", d)
		}
	}
	for _, d := range ds.own(ds.pool.State()) {
		if strings.HasPrefix(dir+"/", d.Dir+"/") || strings.HasPrefix(d.Dir, dir+"/") {
			return mgmt.BadRequest("%s overlaps with device %s; choose another directory", dir, d.Name())
		}
	}
	if err := brickfs.Check(dir); err != nil {
		return mgmt.BadRequest("%s cannot hold bricks: %v", dir, err)
	}
	return nil
}

// checkAlone refuses a directory whose space others use too, or that is in memory: what is promised there might not be
// there.
func (ds *Devices) checkAlone(dir string) error {
	const override = "; choose an empty directory on a dedicated disk, or add 'force'"
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if isData(e.Name()) {
			return mgmt.BadRequest("%s has data (%s)"+override, dir, e.Name())
		}
	}
	if sameFilesystem(dir, "/") {
		return mgmt.BadRequest("%s is on the root filesystem"+override, dir)
	}
	if brickfs.InMemory(dir) {
		return mgmt.BadRequest("%s is on a tmpfs, so a reboot would erase it"+override, dir)
	}
	for _, d := range ds.own(ds.pool.State()) {
		if sameFilesystem(dir, d.Dir) {
			return mgmt.BadRequest("%s is on the filesystem of device %s"+override, dir, d.Name())
		}
	}
	return nil
}

func sameFilesystem(a, b string) bool {
	var sa, sb unix.Stat_t
	return unix.Stat(a, &sa) == nil && unix.Stat(b, &sb) == nil && sa.Dev == sb.Dev
}

// release answers mgmt.MemberReleaseDevice. A raw disk keeps its filesystem.
func (ds *Devices) release(ctx context.Context, q *mgmt.ReleaseReq) error {
	if err := ds.pool.Await(ctx, q.Index); err != nil {
		return err
	}
	ds.claiming.Lock()
	defer ds.claiming.Unlock()
	if ds.pool.State().Devices[q.ID] != nil || markOf(q.Dir) != q.ID {
		return nil
	}
	if err := errors.Join(os.Remove(filepath.Join(q.Dir, markFile)), diskcopy.RemoveFromDevice(q.Dir)); err != nil ||
		!q.Raw {
		return err
	}
	if err := unmount(ctx, q.Dir); err != nil {
		return err
	}
	if err := os.Remove(q.Dir); err != nil || !q.Thin {
		return err
	}
	return activate(ctx, q.ID, "n")
}

// unmount waits for a busy filesystem for as long as a survey may take. One that began before the device was removed
// still has files open there.
func unmount(ctx context.Context, dir string) error {
	patient, cancel := context.WithTimeout(ctx, examineTime)
	defer cancel()
	_, err := tool(ctx, "umount", dir)
	for isBusy(err) && sleep.For(patient, 100*time.Millisecond) == nil {
		_, err = tool(ctx, "umount", dir)
	}
	return err
}
