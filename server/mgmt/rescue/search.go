package rescue

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/brickid"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/devices"
	"github.com/gofs/gofs/server/mgmt/diskcopy"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// An effort bounds the search of one filesystem.
type effort struct {
	directories int
	time        time.Duration
	rawTime     time.Duration // to list the raw disks, with several programs that systemd may have to start
}

func thorough() effort { return effort{20000, 30 * time.Second, 30 * time.Second} }
func glance() effort   { return effort{300, 500 * time.Millisecond, bricks.AnswerTime} }

const (
	// deepest is how far below a mount point bricks are looked for, as in /data/glusterfs/vol/brick1/brick.
	deepest = 5
	// replayTime is how long it may take to mount a raw disk after a crash.
	replayTime = 5 * time.Minute
)

// search answers memberSearch.
func (r *Rescue) search(ctx context.Context, q *searchReq) (*findings, error) {
	own := slices.Sorted(maps.Keys(placesOf(r.pool.State(), r.pool.Self())))
	raw, listed := r.unmounted(ctx, thorough())
	if r.pool.OnProbation() { // the pool may be a stranger's, which is to see only what it has been given
		others := len(r.leftByOthers(thorough()))+len(raw) > 0
		return &findings{Disks: r.mounted(own, thorough()), Unconfirmed: others}, nil
	}
	// In this order, a directory that is mounted twice keeps the path that the pool or the user has for it.
	roots := slices.Concat(own, q.From[r.pool.Self()], r.dataMounts())
	f := &findings{Disks: r.mounted(roots, thorough()), Configurations: map[string][]byte{}}
	if !listed {
		f.Disks = append(f.Disks, &disk{Path: "/dev", Problem: "a raw disk does not respond, so none was searched"})
	}
	for _, u := range raw {
		d, ok := within(r, u.Path, replayTime, func() *disk {
			return r.visit(context.WithoutCancel(ctx), u, q)
		})
		if !ok {
			d = &disk{Path: u.Path, Problem: "it does not respond"}
		}
		f.Disks = append(f.Disks, d)
	}
	for _, d := range f.Disks {
		if d.Copy != nil && d.Copy.Lineage.Pool != r.pool.State().Lineage.Pool {
			f.Configurations[d.Configuration] = d.packed
		}
	}
	return f, nil
}

// Importable returns mgmt.NodeHealth.Importable. It mounts nothing.
func (r *Rescue) Importable(ctx context.Context) []string {
	s := r.pool.WholeState()
	if len(s.Volumes) > 0 {
		return nil
	}
	paths := r.leftByOthers(glance())
	if s.Lineage.Pool == "" { // or else a raw disk may be a device that was removed
		raw, _ := r.unmounted(ctx, glance())
		for _, u := range raw {
			paths = append(paths, u.Path)
		}
	}
	return paths
}

// leftByOthers returns the paths of the mounted disks that have idle bricks of another pool or node.
func (r *Rescue) leftByOthers(e effort) (paths []string) {
	for _, d := range r.mounted(r.dataMounts(), e) {
		if d.Copy != nil && d.Copy.Node.UUID != r.pool.Self() && d.InUse == "" && len(d.Bricks) > 0 {
			paths = append(paths, d.Path)
		}
	}
	return paths
}

func (r *Rescue) unmounted(ctx context.Context, e effort) (_ []devices.Unmounted, ok bool) {
	return within(r, "raw disks", e.rawTime, func() []devices.Unmounted {
		return r.devices.Unmounted(context.WithoutCancel(ctx))
	})
}

// dataMounts returns the mount points of local disks, other than those of the system's programs and settings.
func (r *Rescue) dataMounts() (dirs []string) {
	for dir, kind := range mountTable() {
		isSystem := pool.IsSystemPath(dir) && !strings.HasPrefix(dir, "/var/") && !strings.HasPrefix(dir, "/run/media/")
		isDisk := slices.Contains([]string{"xfs", "ext4", "ext3", "btrfs", "zfs", "bcachefs", "f2fs"}, kind)
		if isDisk && !isSystem && dir != r.devices.VisitDir() {
			dirs = append(dirs, dir)
		}
	}
	slices.Sort(dirs)
	return dirs
}

// within gives up on a disk that hangs. Nothing can end that system call, so later callers share it.
func within[T any](r *Rescue, what string, limit time.Duration, look func() T) (found T, ok bool) {
	select {
	case result := <-r.searching.DoChan(fmt.Sprint(what, limit), func() (any, error) { return look(), nil }):
		return result.Val.(T), true
	case <-time.After(limit):
		return found, false
	}
}

// A sighting is a device or a brick.
type sighting struct {
	dir   string
	inode [2]uint64 // filesystem and number
	disk  *disk     // with only this brick, unless it is a device
	tag   diskcopy.Tag
}

// mounted returns the disks in and below some directories.
func (r *Rescue) mounted(roots []string, e effort) (disks []*disk) {
	mounts := mountTable()
	found, answered := make([][]sighting, len(roots)), make([]bool, len(roots))
	var wg sync.WaitGroup
	for i, root := range roots {
		wg.Go(func() {
			found[i], answered[i] = within(r, root, e.time, func() []sighting { return r.walk(root, mounts, e) })
		})
	}
	wg.Wait()
	for i, root := range roots {
		if !answered[i] {
			disks = append(disks, &disk{Path: root, Problem: "it does not respond"})
		}
	}
	return append(disks, gather(slices.Concat(found...))...)
}

// walk searches one filesystem, breadth first. It enters no brick.
func (r *Rescue) walk(root string, mounts map[string]string, e effort) (found []sighting) {
	level := []string{root}
	for depth := 0; depth <= deepest; depth++ {
		var below []string
		for _, dir := range level[:min(len(level), e.directories)] {
			s, ok := r.sight(dir)
			if ok {
				found = append(found, s)
			}
			if ok && s.disk.Device == "" {
				continue
			}
			e.directories--
			// A device such as /srv comes with its own bricks, and may have named ones further down.
			below = append(below, slices.DeleteFunc(subdirectories(dir), func(sub string) bool {
				return mounts[sub] != "" || dir == "/" && (pool.IsSystemPath(sub) || sub == "/tmp") ||
					ok && diskcopy.VolumeOf(sub) != ""
			})...)
		}
		level = below
	}
	return found
}

// subdirectories lists those of dir. One with more entries than a disk has bricks holds something else.
func subdirectories(dir string) (paths []string) {
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil
	}
	defer f.Close()
	entries, _ := f.ReadDir(1 << 16)
	for _, e := range entries {
		if e.IsDir() {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	slices.Sort(paths)
	return paths
}

// sight examines a directory, if that is a brick or a device. In this order: any client can put the mark of a device,
// and a configuration, into the root of a brick.
func (r *Rescue) sight(dir string) (s sighting, ok bool) {
	if b := readBrick(dir, dir); b != nil {
		s.disk, s.tag = &disk{Path: dir, Bricks: []*brick{b}, InUse: r.userOf(b)}, diskcopy.TagOf(dir)
		s.disk.readCopy(diskcopy.InBrick(dir))
	} else if id := devices.FoundID(dir); id != "" {
		s.disk = r.readDevice(dir, dir, id)
	}
	var st unix.Stat_t
	if s.disk == nil || unix.Stat(dir, &st) != nil {
		return s, false
	}
	s.dir, s.inode = dir, [2]uint64{st.Dev, st.Ino}
	return s, true
}

// gather puts the named bricks that share a copy into one disk, and drops what was seen twice.
func gather(all []sighting) (disks []*disk) {
	seen, shared := map[[2]uint64]bool{}, map[string]*disk{}
	for _, s := range all {
		if seen[s.inode] {
			continue
		}
		seen[s.inode] = true
		key := fmt.Sprint(s.inode[0], s.tag.Disk)
		if s.disk.Device != "" {
			key = s.dir
		} else if s.tag.Disk == "" && s.disk.Copy != nil { // the copy is written before the tags
			key = fmt.Sprint(s.inode[0], s.disk.Copy.Disk)
		}
		d := shared[key]
		if d == nil {
			shared[key] = new(*s.disk) // another search may have got the same one
			disks = append(disks, shared[key])
			continue
		}
		d.Bricks = append(slices.Clip(d.Bricks), s.disk.Bricks...)
		if s.disk.InUse != "" {
			d.InUse = s.disk.InUse
		}
		if s.disk.Copy != nil && s.disk.Copy.Disk == s.tag.Disk {
			d.Copy, d.Configuration, d.packed, d.Damage = s.disk.Copy, s.disk.Configuration, s.disk.packed, ""
		}
	}
	return disks
}

// visit examines a raw disk. Replaying its journal would corrupt a shared disk that its server still has mounted.
func (r *Rescue) visit(ctx context.Context, u devices.Unmounted, q *searchReq) *disk {
	var d *disk
	var owner store.Node
	look := func() {
		d = r.readDevice(r.devices.VisitDir(), r.devices.MountPoint(u.ID), u.ID)
		owner = diskcopy.OwnerOf(r.devices.VisitDir())
	}
	err := r.devices.Visit(ctx, u, false, look)
	switch {
	case owner.UUID != "" && r.stillHas(ctx, owner, u.ID):
		d.InUse = "server " + owner.Name()
	case !slices.Contains(q.Replay[r.pool.Self()], u.Path):
	case owner.UUID != "" || q.Force:
		err = r.devices.Visit(ctx, u, true, look)
	default:
		err = errors.New("it shows no server; if it was a device for only a minute, and no machine has it mounted, " +
			"add 'force'")
	}
	if err != nil {
		d = &disk{Device: u.ID, Problem: err.Error()}
	}
	d.Path, d.Unmounted = u.Path, true
	return d
}

// stillHas reports whether another node may be using a device.
func (r *Rescue) stillHas(ctx context.Context, n store.Node, device string) bool {
	if _, member := r.pool.State().Nodes[n.UUID]; !member {
		return r.pool.Answers(ctx, n)
	}
	surveys, _ := pool.Each(ctx, r.pool, []string{n.UUID}, thorough().time, mgmt.MemberDevices, &mgmt.SurveyReq{})
	survey, has := surveys[n.UUID][device]
	return has && survey.Problem == ""
}

// readDevice examines the device that can be read in dir, and belongs at home.
func (r *Rescue) readDevice(dir, home, id string) *disk {
	d := &disk{Path: home, Device: id, Dir: home, Raw: home == r.devices.MountPoint(id)}
	d.readCopy(diskcopy.OnDevice(dir))
	for _, sub := range subdirectories(dir) {
		if b := readBrick(sub, filepath.Join(home, filepath.Base(sub))); b != nil {
			if d.Bricks = append(d.Bricks, b); d.InUse == "" {
				d.InUse = r.userOf(b)
			}
		}
	}
	return d
}

func (d *disk) readCopy(f diskcopy.File) {
	h, packed, err := f.Read()
	if err == nil {
		_, err = diskcopy.Unpack(packed)
	}
	if err == nil {
		d.Copy, d.packed, d.Configuration = h, packed, fmt.Sprintf("%x", sha256.Sum256(packed))
	} else if !errors.Is(err, fs.ErrNotExist) {
		d.Damage = err.Error()
	}
}

// readBrick examines the brick that can be read in dir, and belongs at home. It returns nil if that is none.
func readBrick(dir, home string) *brick {
	b := &brick{Path: home, Volume: diskcopy.VolumeOf(dir)}
	if b.Volume == "" {
		return nil
	}
	hidden := filepath.Join(dir, fop.HiddenDir)
	_, neverStarted := os.Lstat(filepath.Join(hidden, "staging"))
	_, notFilling := os.Lstat(filepath.Join(hidden, snap.CloningMarker))
	_, notSetBack := os.Lstat(filepath.Join(hidden, brickid.SetBackFile))
	b.Served, b.SetBack = neverStarted == nil && notFilling != nil, notSetBack == nil
	b.Holder, b.Timeline = diskcopy.HolderOf(dir), brickid.Timeline(dir)
	for _, layer := range subdirectories(filepath.Join(hidden, "gofs-snapshots")) {
		id, err := strconv.ParseUint(filepath.Base(layer), 10, 64)
		// The sticky bit marks a deleted one (xlators/brick/snapshot).
		if info, _ := os.Stat(layer); err == nil && info != nil && info.Mode()&fs.ModeSticky == 0 {
			b.Snapshots = append(b.Snapshots, id)
		}
	}
	return b
}

// userOf says who serves a brick that is not this node's, or returns "". A brick's process locks its .glusterfs.
func (r *Rescue) userOf(b *brick) string {
	if _, own := r.pool.State().BrickAt(b.Volume, r.pool.Self(), b.Path); own {
		return ""
	}
	f, err := os.Open(filepath.Join(b.Path, fop.HiddenDir))
	if err != nil {
		return ""
	}
	defer f.Close()
	if unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) == unix.EWOULDBLOCK {
		return "a running process of brick " + b.Path
	}
	return ""
}
