package rescue

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/internal/utab"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/devices"
	"github.com/gofs/gofs/server/mgmt/diskcopy"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/xlators/fop"
)

const (
	// After a copy, the next one waits for leastPause, and for so long that a disk gets bytesPerSecond at most.
	leastPause     = time.Second
	bytesPerSecond = 16 << 10
	// renewal is how often copies are written although nothing has changed. An image of a disk is known as old once it
	// has missed two.
	renewal = 5 * time.Minute
	// retry is when a disk that has failed or hung is tried again.
	retry = 30 * time.Second
	// writeTime is how long the other disks' next copy waits for a disk that hangs.
	writeTime = 2 * time.Second
	// witnesses is how many other nodes are told of each copy.
	witnesses = 4
)

// A place is a device, or a brick outside the devices.
type place struct {
	dir    string
	device string // its ID
	volume string // its ID
	brick  store.Brick
}

// placesOf returns the places of a node, by their directories.
func placesOf(s *store.State, node string) map[string]place {
	out := map[string]place{}
	if s.Handover != "" { // the bricks may go back to GlusterFS
		return out
	}
	for _, d := range s.Devices {
		if d.Node == node {
			out[d.Dir] = place{dir: d.Dir, device: d.ID}
		}
	}
	for _, v := range s.Volumes {
		for _, b := range v.Bricks {
			if b.Node == node && out[filepath.Dir(b.Path)].device == "" {
				out[b.Path] = place{dir: b.Path, volume: v.ID, brick: b}
			}
		}
	}
	return out
}

// A copier is the state of Run.
type copier struct {
	*Rescue
	last     *store.State // that was written
	places   map[string]place
	notUntil time.Time // the end of the pause
	again    time.Time // when the copies are written even without a change
	said     string
}

// Run keeps the copies on this node's disks current until ctx ends.
func (r *Rescue) Run(ctx context.Context) {
	c := &copier{Rescue: r, last: &store.State{}}
	var wg sync.WaitGroup
	defer wg.Wait()
	tell := func(serials map[string]uint64) {
		if len(serials) > 0 {
			wg.Go(func() { pool.Each(ctx, r.pool, r.neighbors(), pool.Attempt, memberSerials, &serials) })
		}
	}
	for ctx.Err() == nil {
		changed, s := r.pool.Changed(), r.pool.WholeState()
		select {
		case <-time.After(time.Until(c.due(s))):
			tell(c.write(r.pool.WholeState()))
		case done := <-r.flush:
			tell(c.writeIfNew())
			close(done)
		case <-changed:
		case <-ctx.Done():
		}
	}
	c.writeIfNew()
}

// Flush has the present configuration written without the usual pause, and waits for that. Otherwise a copy could make
// an umount fail a second after the last brick has stopped. A disk that hangs delays it by writeTime, once.
func (r *Rescue) Flush(ctx context.Context) {
	done := make(chan struct{})
	select {
	case r.flush <- done:
		<-done
	case <-ctx.Done():
	}
}

// writeIfNew is write for the present state, unless the disks have it.
func (c *copier) writeIfNew() map[string]uint64 {
	if s := c.pool.WholeState(); !c.last.Lineage.Includes(s.Lineage) {
		return c.write(s)
	}
	return nil
}

// due returns when s is to be written.
func (c *copier) due(s *store.State) time.Time {
	switch {
	case s.Lineage.Pool == "" || c.last.Lineage.Includes(s.Lineage):
		return c.again
	case bricksDiffer(c.last, s): // an import cannot make up for such a change
		return time.Time{}
	}
	return c.notUntil
}

// bricksDiffer reports whether a volume of a has other bricks in b, has been restored, or has been deleted and left its
// bricks behind. Those would keep their tags for good if the next command detached this node.
func bricksDiffer(a, b *store.State) bool {
	for name, was := range a.Volumes {
		v := b.Volumes[name]
		if v == nil && was.KeepsFiles() || v != nil && was != v && !slices.Equal(was.Bricks, v.Bricks) {
			return true
		}
	}
	return false
}

// write gives each disk a copy of s, and returns the serial numbers of those that have it.
func (c *copier) write(s *store.State) map[string]uint64 {
	c.again = time.Now().Add(renewal)
	if s.Lineage.Pool == "" || c.last.Lineage.IsAfter(s.Lineage) { // the node is reading the log from its start
		return nil
	}
	places, before := placesOf(c.pool.State(), c.pool.Self()), c.places
	isNew := !c.last.Lineage.Includes(s.Lineage)
	if c.last, c.places = s, places; len(places)+len(before) == 0 || !isNew && c.said == "" && !anyStarted(s) {
		return nil // idle disks may sleep
	}
	packed, err := diskcopy.Pack(s.Portable())
	var serials map[string]uint64
	if err == nil {
		serials, err = c.writeAll(&round{Rescue: c.Rescue, state: s, packed: packed}, byMountPoint(places, before))
	}
	c.notUntil = time.Now().Add(max(leastPause, time.Duration(len(packed))*time.Second/bytesPerSecond))
	if err == nil {
		c.said = ""
	} else if c.again = c.notUntil.Add(retry); err.Error() != c.said {
		c.said = err.Error()
		c.log.Warn("a data disk lacks the newest copy of the configuration; will retry", "error", err)
	}
	return serials
}

func anyStarted(s *store.State) bool {
	return slices.ContainsFunc(s.Names(), func(name string) bool { return s.Volumes[name].Status == store.Started })
}

// A batch is the work below one mount point, so that a disk which hangs holds up no other.
type batch struct{ current, former []place }

// byMountPoint divides the places, and those that no longer are, without touching a disk.
func byMountPoint(places, before map[string]place) map[string]batch {
	mounts, out := mountTable(), map[string]batch{}
	all := map[string]place{}
	maps.Copy(all, before)
	maps.Copy(all, places)
	for _, dir := range slices.Sorted(maps.Keys(all)) {
		top := dir
		for mounts[top] == "" && top != filepath.Dir(top) {
			top = filepath.Dir(top)
		}
		b := out[top]
		if p, ok := places[dir]; ok {
			b.current = append(b.current, p)
		} else {
			b.former = append(b.former, all[dir])
		}
		out[top] = b
	}
	return out
}

// mountTable returns the types of the mounted filesystems, by their mount points.
func mountTable() map[string]string {
	text, _ := os.ReadFile("/proc/self/mounts")
	types := map[string]string{}
	for _, m := range utab.ParseMounts(string(text)) {
		types[m.Dir] = m.Type
	}
	return types
}

// writeAll does the batches side by side. Nothing ends a system call on a disk that hangs, so such a goroutine is left
// behind, and its mount point gets no other until it returns.
func (c *copier) writeAll(r *round, batches map[string]batch) (map[string]uint64, error) {
	type outcome struct {
		top     string
		serials map[string]uint64
		err     error
	}
	done, errs, running := make(chan outcome, len(batches)), map[string]error{}, 0
	for top, b := range batches {
		if errs[top] = fmt.Errorf("%s does not respond", top); c.setWriting(top, true) {
			continue
		}
		running++
		go func() {
			serials, err := r.do(b)
			c.setWriting(top, false)
			done <- outcome{top, serials, err}
		}()
	}
	serials := map[string]uint64{}
	for timeout := time.After(writeTime); running > 0; running-- {
		select {
		case o := <-done:
			errs[o.top] = o.err
			maps.Copy(serials, o.serials)
		case <-timeout:
			running = 0
		}
	}
	var err error
	for _, top := range slices.Sorted(maps.Keys(errs)) {
		err = errors.Join(err, errs[top])
	}
	return serials, err
}

func (r *Rescue) setWriting(top string, now bool) (was bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	was, r.writing[top] = r.writing[top], now
	return was
}

// neighbors returns the nodes that are told of this node's copies: the next few that are alive.
func (r *Rescue) neighbors() []string {
	ids := r.pool.State().NodeIDs()
	self := slices.Index(ids, r.pool.Self())
	ids = slices.DeleteFunc(slices.Concat(ids[self+1:], ids[:max(self, 0)]), func(id string) bool {
		alive, _ := r.pool.Alive(id)
		return !alive
	})
	return ids[:min(len(ids), witnesses)]
}

// hearSerials answers memberSerials.
func (r *Rescue) hearSerials(_ context.Context, serials *map[string]uint64) error {
	r.remember(*serials)
	return nil
}

// A round writes one state.
type round struct {
	*Rescue
	state  *store.State
	packed []byte
}

// do returns the new serial numbers of the batch's disks.
func (r *round) do(b batch) (serials map[string]uint64, err error) {
	serials = map[string]uint64{}
	named := map[uint64][]place{} // by filesystem, since a symlink may lead to another one
	for _, p := range b.current {
		var st unix.Stat_t
		switch {
		case p.brick.Held == store.HeldReset: // a new file would make the rm -r of its directory fail
		case !p.isPresent() || unix.Stat(p.dir, &st) != nil:
			err = errors.Join(err, mgmt.Errorf("%s is not mounted, or holds something else", p.dir))
		case p.device != "":
			err = errors.Join(err, diskcopy.WriteOwner(p.dir, r.state.Nodes[r.pool.Self()]),
				r.writeCopy(diskcopy.OnDevice(p.dir), p.device, serials))
		default:
			named[st.Dev] = append(named[st.Dev], p)
		}
	}
	for _, bricks := range named {
		err = errors.Join(err, r.writeToBricks(bricks, serials))
	}
	for _, p := range b.former {
		if p.device != "" && p.isPresent() {
			err = errors.Join(err, diskcopy.RemoveFromDevice(p.dir))
		} else if diskcopy.TagOf(p.dir).Pool == r.state.Lineage.Pool && p.isPresent() {
			err = errors.Join(err, diskcopy.RemoveTag(p.dir), diskcopy.InBrick(p.dir).Remove())
		}
	}
	return serials, err
}

// isPresent reports whether the directory is what the configuration means. A fresh copy would vouch for any other.
func (p place) isPresent() bool {
	if p.device != "" {
		return devices.IDOf(p.dir) == p.device
	}
	h := diskcopy.HolderOf(p.dir)
	return diskcopy.VolumeOf(p.dir) == p.volume && (h == p.brick.Holder() || h.ID == "")
}

// writeToBricks gives one copy to the named bricks of a filesystem. It stays with the brick that has it, or else each
// new brick could change all tags.
func (r *round) writeToBricks(bricks []place, serials map[string]uint64) error {
	holder, id := bricks[0], fop.NewGFID().String()
	for _, p := range bricks {
		if h, err := diskcopy.InBrick(p.dir).Header(); err == nil && h.Lineage.Pool == r.state.Lineage.Pool {
			holder, id = p, h.Disk
			break
		}
	}
	if err := r.writeCopy(diskcopy.InBrick(holder.dir), id, serials); err != nil {
		return err
	}
	for _, p := range bricks {
		tag := diskcopy.Tag{Pool: r.state.Lineage.Pool, Disk: id, Brick: volfiles.Brick(&p.brick).Identity()}
		err := tag.Write(p.dir)
		if err == nil && p != holder {
			err = diskcopy.InBrick(p.dir).Remove()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// writeCopy replaces the copy of a disk, unless that is newer, and adds its number to serials.
func (r *round) writeCopy(f diskcopy.File, id string, serials map[string]uint64) error {
	h := &diskcopy.Header{Lineage: r.state.Lineage, Node: r.state.Nodes[r.pool.Self()], Disk: id,
		Written: time.Now().UTC().Truncate(time.Second)}
	old, err := f.Header()
	if err != nil || old.Lineage.Pool != h.Lineage.Pool {
		old = &diskcopy.Header{}
	} else if old.Lineage.IsAfter(h.Lineage) { // this node runs on an old state
		return nil
	}
	h.Seen = r.remember(old.Seen)
	h.Serial = max(old.Serial, h.Seen[id]) + 1
	if err := f.Write(h, r.packed); err != nil {
		return err
	}
	serials[id] = h.Serial
	r.remember(serials)
	return nil
}
