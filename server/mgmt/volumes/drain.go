package volumes

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// removeSubvolumes is volume remove-brick for whole subvolumes: start drains them, and commit removes them when nothing
// is left there. With force they go with what they hold.
func (vs *Volumes) removeSubvolumes(
	ctx context.Context, v *store.Volume, q *mgmt.RemoveReq, leaving []int) (*mgmt.RemoveReply, error) {

	r := &mgmt.RemoveReply{VolumeReply: mgmt.VolumeReply{Name: v.Name, ID: v.ID}}
	var ids []string
	for _, i := range leaving {
		ids = append(ids, v.Bricks[i].ID)
	}
	j := vs.pool.State().Rebalance(v.Name)
	if !j.IsDrain() || !slices.Equal(j.Leaving, ids) {
		j = nil // it is about other bricks
	}
	if first := &v.Bricks[leaving[0]]; j == nil && q.What != "start" && q.What != "force" {
		return nil, mgmt.Errorf("Brick %s is not decommissioned. Use start or force option; force loses the "+
			"files on it", first.Name())
	}
	var err error
	switch q.What {
	case "start":
		if err = vs.checkServing(ctx, v, leaving); err == nil {
			err = vs.checkSpace(ctx, v, ids)
		}
		if err == nil {
			r.Job, err = vs.startJob(ctx, v, &store.Job{Kind: jobkind.Drain, Leaving: ids})
		}
	case "stop":
		r.Job, err = vs.stopJob(ctx, v, j)
	case "commit":
		if j.State != store.JobEnded {
			return nil, mgmt.Errorf(store.StillMigrating)
		}
		if why := j.Failure(); why != "" {
			return nil, mgmt.Errorf("use 'force' option as migration has failed: %s. But force loses the files "+
				"that have not moved; stop it and start it again instead", why)
		}
		if err := vs.checkDrained(ctx, v, ids); err != nil {
			return nil, err
		}
		if why := vs.whyInUse(ctx, v, ids); why != "" {
			return nil, mgmt.Errorf("%s", why)
		}
		r.Warning, err = vs.letGo(ctx, v, &store.ChangeJob{Job: j.ID})
	case "force":
		known := func(i int) bool { return v.Bricks[i].Stage != store.Starting }
		used := slices.ContainsFunc(leaving, known)
		loses := used && v.Level >= feature.Losses
		if v.Sharded && used && !loses { // a client takes a missing shard for a hole
			return nil, mgmt.Errorf("Volume %s may have sharded files. Their shards on these bricks would turn into "+
				"zeros, without any error. Drain the bricks with remove-brick start instead. If they are lost for "+
				"good, first run: gofs pool level raise", v.Name)
		}
		if j == nil && (v.Status != store.Started || !used) {
			return r, vs.dropUnused(ctx, v, ids, loses)
		}
		if j == nil {
			// The volume's job may be another administrator's by the time startJob returns. So this one is kept.
			j = &store.Job{Kind: jobkind.Drain, Leaving: ids}
			if _, err = vs.startJob(ctx, v, j); err != nil {
				return nil, err
			}
		}
		r.Warning, err = vs.letGo(ctx, v, &store.ChangeJob{Job: j.ID, Force: true, Loses: loses})
		if v.Sharded && loses {
			r.Warning += "Files that had shards on these bricks now give I/O errors there, and so do the holes of " +
				"large sparse files. Restore each from a backup, or accept zeros by running on a mount: setfattr -n " +
				fop.AcceptLossXattr + " FILE\n"
		}
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// letGo removes the bricks of a drain. First clients are told to forget them, so that no program meets their end.
func (vs *Volumes) letGo(ctx context.Context, v *store.Volume, q *store.ChangeJob) (warning string, err error) {
	q.Volume, q.Do = v.Name, store.CommitJob
	index, err := vs.orderJob(ctx, q)
	if err != nil {
		return "", err
	}
	if err := vs.pool.Await(ctx, index); err != nil {
		return "", err
	}
	if why := vs.awaitSettled(ctx, v.Name); why != "" {
		warning = why + "\n"
	}
	return warning, nil
}

// dropUnused removes bricks that no client uses: those of a stopped volume, or new ones that have never served.
func (vs *Volumes) dropUnused(ctx context.Context, v *store.Volume, ids []string, loses bool) error {
	if err := v.CheckSomeStay(ids); err != nil {
		return mgmt.Errorf("%v", err)
	}
	after, numbers := without(v, func(b *store.Brick) bool { return slices.Contains(ids, b.ID) })
	c := &brickChange{vs: vs, v: v}
	_, err := c.commit(ctx, after, func(q *store.ChangeBricks) { q.Sets, q.Graph, q.Loses = numbers, q.Graph+1, loses })
	return err
}

// checkDrained refuses if a brick still holds files: they would be gone with it.
func (vs *Volumes) checkDrained(ctx context.Context, v *store.Volume, ids []string) error {
	nodes := vs.nodesWith(v, ids)
	q := &mgmt.LeftReq{Volume: v.Name, Bricks: ids}
	answers, errs := pool.Each(ctx, vs.pool, nodes, bricks.LookTime, mgmt.MemberLeft, q)
	if err := vs.pool.FirstRefusal(nodes, errs.Reached(), pool.Prevalidation); err != nil {
		return err
	}
	var left []string
	for _, id := range nodes {
		left = append(left, answers[id]...)
	}
	if len(left) == 0 {
		if err := vs.pool.FirstRefusal(nodes, errs, pool.Prevalidation); err != nil {
			return mgmt.Errorf("%v, so files may be left on its bricks; the reachable bricks have none. Start it, or "+
				"use 'force' if it is permanently lost: files that exist only there will be lost", err)
		}
		return nil
	}
	some := strings.Join(left[:min(3, len(left))], ", ")
	if vs.healing(ctx, v) != nil { // a brick that was offline has missed that files and hash ranges left it
		return mgmt.Errorf("Files are left on the bricks, such as %s, and not all bricks are healed. Try again when "+
			"gofs volume heal %s info shows nothing", some, v.Name)
	}
	return mgmt.Errorf("Files are left on the bricks, such as %s; gofs volume remove-brick %s BRICKS status shows "+
		"why. Stop and start it again to move them; 'force' would lose them", some, v.Name)
}

// whyInUse names the deleted files that are still open on these bricks, and who holds them, or returns "" if there are
// none. A drain goes by names and cannot move such files, so it has to wait until they are closed.
func (vs *Volumes) whyInUse(ctx context.Context, v *store.Volume, ids []string) string {
	held, err := vs.deletedButOpen(ctx, v, ids)
	if err != nil {
		return err.Error()
	} else if held == "" {
		return ""
	}
	return "Deleted files are still open on the bricks, and cannot be moved: " + held +
		". Close them on those clients (host-process), where lsof +L1 lists them; 'force' would lose them"
}

// deletedButOpen lists up to ten such files of these bricks, each with its former path and a client, for a message.
func (vs *Volumes) deletedButOpen(ctx context.Context, v *store.Volume, ids []string) (string, error) {
	var held []string
	for _, b := range v.Bricks {
		if !slices.Contains(ids, b.ID) {
			continue
		}
		a := ask(ctx, vs, v, b.Name(), mgmt.AskUnlinked, &mgmt.None{})[0]
		if a.Err != nil && (a.Online || a.Silent) {
			return "", mgmt.Errorf("Cannot tell whether deleted files are still open on brick %s: %v", a.Name(), a.Err)
		}
		for _, f := range a.Reply {
			if len(f.Clients) == 0 {
				held = append(held, f.Path+" (by a disconnected client)")
			}
			for _, name := range f.Clients {
				held = append(held, fmt.Sprintf("%s (by %s)", f.Path, strings.TrimSuffix(name, "-"+a.ID)))
			}
		}
	}
	slices.Sort(held)
	held = slices.Compact(held)
	return strings.Join(held[:min(10, len(held))], ", "), nil
}

// nodesWith lists the nodes of the bricks with these IDs.
func (vs *Volumes) nodesWith(v *store.Volume, ids []string) []string {
	return vs.nodesOf(only(v, slices.DeleteFunc(slices.Clone(v.Bricks),
		func(b store.Brick) bool { return !slices.Contains(ids, b.ID) })...))
}

// checkServing refuses to drain bricks of which no copy serves.
func (vs *Volumes) checkServing(ctx context.Context, v *store.Volume, leaving []int) error {
	if v.Status != store.Started {
		return nil // startJob refuses
	}
	serving := vs.serving(ctx, v)
	for first := 0; first < len(leaving); first += v.Replica {
		set := leaving[first : first+v.Replica]
		if !slices.ContainsFunc(set, func(i int) bool { return serving[v.Bricks[i].ID] && !v.IsArbiter(i) }) {
			return mgmt.Errorf("Brick %s is not running, so its files cannot be moved. Start it first, or use "+
				"'force' if it is permanently lost: files that exist only on this brick will be lost",
				v.Bricks[set[0]].Name())
		}
	}
	return nil
}

// checkSpace refuses to drain bricks whose files do not fit on the others. What the disks say is enough to see that
// they do. Only if not, the files are counted: a disk may hold other things, too.
func (vs *Volumes) checkSpace(ctx context.Context, v *store.Volume, leaving []string) error {
	disks := vs.disks(ctx, v)
	room := spaceFor(v, disks, leaving)
	used := map[string]uint64{}
	for id, d := range disks {
		if d != nil {
			used[id] = d.Total - min(d.Free, d.Total)
		}
	}
	if sizeOf(v, disks, leaving, used) <= room {
		return nil
	}
	nodes := vs.nodesWith(v, leaving)
	q := &mgmt.LeftReq{Volume: v.Name, Bricks: leaving}
	answers, errs := pool.Each(ctx, vs.pool, nodes, bricks.LookTime, mgmt.MemberSize, q)
	if err := vs.pool.FirstRefusal(nodes, errs.Reached(), pool.Prevalidation); err != nil {
		return err
	}
	sizes := map[string]uint64{}
	for _, a := range answers {
		maps.Copy(sizes, a)
	}
	if size := sizeOf(v, disks, leaving, sizes); size > room {
		return mgmt.Errorf("There is not enough free space on the remaining bricks: %s must be moved, but only %s is "+
			"free. Add bricks first, or delete files", amount(size), amount(room))
	}
	return nil
}

// disks asks the nodes for the filesystems below the bricks of v, by the bricks' IDs.
func (vs *Volumes) disks(ctx context.Context, v *store.Volume) map[string]*mgmt.Disk {
	out := map[string]*mgmt.Disk{}
	q := &mgmt.StatusReq{Name: v.Name, Detail: true}
	parts, _ := pool.Each(ctx, vs.pool, vs.nodesOf(v), bricks.StatusTime(q, 1), mgmt.MemberStatus, q)
	for _, p := range parts {
		for _, of := range p.Volumes {
			for _, b := range of.Bricks {
				out[b.ID] = b.Disk
			}
		}
	}
	return out
}

// A filesystem is where several bricks may be.
type filesystem struct{ node, device string }

func filesystemOf(b *store.Brick, disks map[string]*mgmt.Disk) filesystem {
	if d := disks[b.ID]; d != nil {
		return filesystem{b.Node, d.Device}
	}
	return filesystem{b.Node, b.Path}
}

// spaceFor returns the free bytes of the subvolumes that stay. Bricks on one filesystem share its space.
func spaceFor(v *store.Volume, disks map[string]*mgmt.Disk, leaving []string) (room uint64) {
	counted := map[filesystem]bool{}
	for first := 0; first < len(v.Bricks); first += v.Replica {
		least, shared := uint64(math.MaxUint64), false
		var on []filesystem
		for i := first; i < first+v.Replica; i++ {
			b := &v.Bricks[i]
			d := disks[b.ID]
			if d == nil || v.IsArbiter(i) || b.Stage == store.Going || slices.Contains(leaving, b.ID) {
				continue
			}
			f := filesystemOf(b, disks)
			on, shared = append(on, f), shared || counted[f]
			least = min(least, d.Free-min(d.Free, keptFree(v, d.Total)))
		}
		if on == nil || shared {
			continue
		}
		for _, f := range on {
			counted[f] = true
		}
		room += least
	}
	return room
}

// keptFree returns the bytes of a disk that a drain must leave free.
func keptFree(v *store.Volume, total uint64) uint64 {
	text, set := v.Option("cluster.min-free-disk")
	if !set {
		text = "10%"
	}
	percent, size, _ := parse.PercentOrSize(text) // volume set has checked it
	return size + uint64(percent/100*float64(total))
}

// sizeOf is how much has to be moved: the largest of the bricks of each subvolume that leaves. One that shares its
// filesystem with a brick that stays needs no space, unless that is an arbiter: it takes no data.
func sizeOf(v *store.Volume, disks map[string]*mgmt.Disk, leaving []string, sizes map[string]uint64) (sum uint64) {
	stays := map[filesystem]bool{}
	for i := range v.Bricks {
		if b := &v.Bricks[i]; !slices.Contains(leaving, b.ID) && !v.IsArbiter(i) {
			stays[filesystemOf(b, disks)] = true
		}
	}
	for first := 0; first < len(v.Bricks); first += v.Replica {
		most := uint64(0)
		for i := first; i < first+v.Replica; i++ {
			b := &v.Bricks[i]
			if slices.Contains(leaving, b.ID) && !v.IsArbiter(i) && !stays[filesystemOf(b, disks)] {
				most = max(most, sizes[b.ID])
			}
		}
		sum += most
	}
	return sum
}

// amount is a number of bytes for a sentence.
func amount(n uint64) string {
	const units = "KMGTP"
	if n < 1024 {
		return fmt.Sprintf("%d bytes", n)
	}
	f, u := float64(n)/1024, 0
	for f >= 1024 && u < len(units)-1 {
		f, u = f/1024, u+1
	}
	return fmt.Sprintf("%.1f %ciB", f, units[u])
}
