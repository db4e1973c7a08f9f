package bricks

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/disk/usagefile"
	"github.com/gofs/gofs/internal/utab"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/store"
)

// StatusTime is how long nodes may take for a status. It is short: a status is shown at once, without the nodes that do
// not answer. It is longer if bricks have to look into their memory or at their disks.
// It grows with the number of volumes that are asked about.
func StatusTime(q *mgmt.StatusReq, volumes int) time.Duration {
	more := time.Duration(volumes) * 3 * time.Millisecond
	if q.View != "" || q.Detail {
		return AnswerTime + more
	}
	return 150*time.Millisecond + more
}

// status answers mgmt.MemberStatus: the states of this node's bricks.
func (b *Bricks) status(ctx context.Context, q *mgmt.StatusReq) (*mgmt.StatusReply, error) {
	volumes := b.pool.State().Volumes
	if q.Name != "" && q.Name != "all" {
		volumes = map[string]*store.Volume{q.Name: volumes[q.Name]}
	}
	ctx, cancel := context.WithTimeout(ctx, StatusTime(q, len(volumes))*2/3)
	defer cancel()
	r := &mgmt.StatusReply{Volumes: []mgmt.VolumeProcesses{}}
	for name, v := range volumes {
		if v != nil && v.Status == store.Started {
			r.Volumes = append(r.Volumes, mgmt.VolumeProcesses{Name: name, Bricks: b.states(ctx, v, q)})
		}
	}
	return r, nil
}

// states asks this node's bricks of v, or the one of q, all at once.
func (b *Bricks) states(ctx context.Context, v *store.Volume, q *mgmt.StatusReq) []mgmt.BrickState {
	out := []mgmt.BrickState{}
	for _, brick := range b.described(v, q.Brick) {
		out = append(out, mgmt.BrickState{Brick: brick})
	}
	var wg sync.WaitGroup
	for i := range out {
		s := &out[i]
		wg.Go(func() {
			st := b.procs.State(ctx, s.Path)
			s.Online, s.Reason, s.Clients = st.Online, st.Reason, st.Clients
			if st.Online {
				s.Port, s.PID = st.Port, st.PID
			}
			if why := b.whyStopped(v, s.ID); why != "" {
				s.Reason = why
			}
			if b.pool.Misaddressed(s.Host) {
				s.Online, s.Reason = false, misaddressed(s.Host)+"; run 'gofs peer rename "+s.Host+" NEW-ADDRESS'"
			}
			if q.Detail {
				s.Disk = Capacity(v, s.ID, st.Used)
			}
			if q.View != "" && st.Online {
				s.View = b.view(ctx, s.Path, q.View)
			}
		})
	}
	wg.Wait()
	return out
}

// misaddressed explains why a brick counts as offline even if its process is running.
func misaddressed(host string) string {
	return "clients cannot reach it, because " + host + " no longer leads to its server"
}

// view asks a brick what is in its memory; nil if it does not answer.
func (b *Bricks) view(ctx context.Context, path, kind string) *mgmt.BrickView {
	q := mgmt.AskView.Question("", "", &mgmt.ViewAsk{Kind: kind})
	body, err := b.procs.Ask(ctx, path, q.Method, q.Args)
	r := new(mgmt.BrickView)
	if err != nil || json.Unmarshal(body, r) != nil {
		return nil
	}
	return r
}

// State is the state of the process of a brick of this node.
func (b *Bricks) State(ctx context.Context, path string) brickproc.State {
	return b.procs.State(ctx, path)
}

// WhyHidden is what is said of a brick that clients do not know yet.
func WhyHidden(volume string) string {
	return fmt.Sprintf("it will join automatically once the other bricks of its replica set are healed (gofs volume "+
		"heal %s info), and all clients reach them (gofs volume status %[1]s clients)", volume)
}

// whyStopped says why the configuration does not want a brick of this node to run; "": it does.
func (b *Bricks) whyStopped(v *store.Volume, id string) string {
	i := slices.IndexFunc(v.Bricks, func(b store.Brick) bool { return b.ID == id })
	switch brick := &v.Bricks[i]; {
	case !mgmt.Handover(b.pool.State().Handover).RunsBricks():
		return "stopped until 'gofs adopt' has finished"
	case brick.Held == store.HeldReset:
		return "stopped by volume reset-brick"
	case brick.Held != "":
		return "stopped while the volume's bricks are being changed"
	case brick.Waits:
		return WhyHidden(v.Name)
	case brick.Joins:
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.waiting[brick.Path]
	}
	return ""
}

// NoteWaiting notes why a new brick of this node does not run yet, for the status.
func (b *Bricks) NoteWaiting(path, why string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting[path] = why
}

// Capacity is DiskOf for the brick of v with this ID, but shows the brick's size limit if it has one. used is how many
// bytes the brick has counted against that limit; 0, as for an offline brick, means the count that it last saved.
// Arbiters have no limit.
func Capacity(v *store.Volume, id string, used uint64) *mgmt.Disk {
	i := slices.IndexFunc(v.Bricks, func(b store.Brick) bool { return b.ID == id })
	disk, limit := DiskOf(v.Bricks[i].Path), v.Limit(i)
	if disk != nil && limit > 0 {
		if used == 0 {
			used = usagefile.Total(v.Bricks[i].Path)
		}
		disk.Total, disk.Free = limit, min(disk.Free, limit-min(used, limit))
	}
	return disk
}

// DiskOf describes the filesystem that dir is on; nil if it cannot be had.
func DiskOf(dir string) *mgmt.Disk {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil {
		return nil
	}
	size := uint64(st.Bsize)
	disk := &mgmt.Disk{BlockSize: int64(st.Bsize), Total: st.Blocks * size, Free: st.Bfree * size, Inodes: st.Files,
		FreeInodes: st.Ffree}
	if m := utab.MountOf(dir); m != nil {
		disk.Device, disk.FS, disk.Options = m.Source, m.Type, m.Options
	}
	if disk.FS == "xfs" {
		disk.InodeSize = xfsInodeSize(dir)
	}
	return disk
}

// FilesystemOf names the filesystem that dir is on, or would be on if it existed.
func FilesystemOf(dir string) (fs mgmt.Filesystem) {
	if m := utab.MountOf(dir); m != nil {
		fs.Device, fs.MountPoint = m.Source, m.Dir
	}
	return fs
}
