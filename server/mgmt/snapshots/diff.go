package snapshots

import (
	"cmp"
	"context"
	"path"
	"reflect"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// diffPage is how many inodes one request examines, and mostRanges after how many ranges it stops early.
const diffPage, mostRanges = 256, 50000

// diff answers mgmt.SnapshotDiff. It visits only the inodes that the bricks have saved, in the order of their GFIDs.
func (ss *Snapshots) diff(ctx context.Context, q *mgmt.DiffReq) (*mgmt.DiffReply, error) {
	d, err := ss.newDiffer(ctx, q)
	if err != nil {
		return nil, err
	}
	after, err := fop.ParseGFID(cmp.Or(q.After, fop.GFID{}.String()))
	if err != nil {
		return nil, mgmt.BadRequest("%.100v", err)
	}
	var inodes []fop.GFID
	for _, r := range d.sets {
		page, err := r.changes(ctx, after)
		if inodes = append(inodes, page...); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(inodes, fop.GFID.Compare)
	inodes = slices.Compact(inodes)
	d.load(ctx, inodes[:min(len(inodes), diffPage)]...)
	reply, ranges := &mgmt.DiffReply{Changes: []mgmt.Change{}}, 0
	for i, g := range inodes {
		if i == diffPage || ranges > mostRanges {
			reply.Next = inodes[i-1].String()
			break
		}
		c := d.describe(ctx, g)
		if c.Modified || c.Ranges != nil || !slices.Equal(c.OldPaths, c.Paths) {
			reply.Changes, ranges = append(reply.Changes, c), ranges+len(c.Ranges)
		}
	}
	return reply, d.err
}

// A differ puts together what the sets say about inodes.
type differ struct {
	v      *store.Volume
	sets   []*reader
	inodes map[fop.GFID]*history
	err    error // the first one, after which inodes appear not to exist
}

// A history is an inode of the volume in the two snapshots.
type history struct {
	sides    [2]setInode // old and new; their sizes are those of files, not of fragments
	sets     [2]int      // where they are
	ranges   []fop.Span
	modified bool
}

func (ss *Snapshots) newDiffer(ctx context.Context, q *mgmt.DiffReq) (*differ, error) {
	s := ss.pool.State()
	v, from, err := Find(s, q.From)
	other, to, e := Find(s, q.To)
	switch {
	case err != nil || e != nil:
		return nil, cmp.Or(err, e)
	case v != other || from.ID > to.ID:
		return nil, mgmt.BadRequest("%s must be a later snapshot of the same volume as %s", q.To, q.From)
	case v.Status != store.Started:
		return nil, mgmt.Errorf("volume %s is not started", v.Name)
	}
	d := &differ{v: v, inodes: map[fop.GFID]*history{}}
	for set := range v.BrickSets() {
		if to.Covers(set) {
			r, err := ss.newReader(ctx, v, set, from, to)
			if d.sets = append(d.sets, r); err != nil {
				return nil, err
			}
		}
	}
	return d, nil
}

func (d *differ) load(ctx context.Context, inodes ...fop.GFID) {
	answers, errs := make([][]difference, len(d.sets)), make([]error, len(d.sets))
	if d.err == nil {
		inParallel(d.sets, func(i int, r *reader) { answers[i], errs[i] = r.compare(ctx, inodes) })
		d.err = cmp.Or(errs...)
	}
	for k, g := range inodes {
		h := &history{}
		if d.inodes[g] = h; d.err != nil {
			continue
		}
		for set := range d.sets {
			for side, in := range []setInode{answers[set][k].old, answers[set][k].new} {
				if d.v.Redundancy > 0 {
					in.Size = uint64(in.version.Size)
				}
				best := &h.sides[side]
				if outranks(&in, best) {
					*best, in, h.sets[side] = in, *best, set
				}
				if in.IsDir() {
					best.MergeTimes(&in.Iatt)
				}
			}
		}
		h.compare(&answers[h.sets[1]][k], int64(d.v.DataBricks()))
	}
}

func (d *differ) get(ctx context.Context, g fop.GFID) *history {
	if d.inodes[g] == nil {
		d.load(ctx, g)
	}
	return d.inodes[g]
}

// outranks reports whether copy a stands for the inode, rather than b. Linkto files and hidden copies never do.
func outranks(a, b *setInode) bool {
	_, linkto := fop.XattrOf(a.Xattrs, fop.LinktoXattr)
	a.Links = slices.DeleteFunc(slices.Clone(a.Links), isHidden)
	return a.Known() && !(linkto && a.Mode == syscall.S_ISVTX) &&
		(!b.Known() || len(a.Links) > len(b.Links) || len(a.Links) == len(b.Links) && b.Ctime.Before(a.Ctime))
}

func isHidden(l fop.Link) bool { return strings.HasPrefix(l.Name, fop.HiddenPrefix) }

// compare fills in the result. there is the difference in the set that has the new version.
func (h *history) compare(there *difference, fragments int64) {
	a, b := &h.sides[0], &h.sides[1]
	visible := func(in *setInode) (list []fop.Xattr) {
		for _, x := range in.Xattrs {
			if !fop.XattrIs(x.Name, fop.XattrInternal) || x.Name == fop.StoredLabel {
				list = append(list, x)
			}
		}
		return list
	}
	h.modified = a.Mode != b.Mode || a.UID != b.UID || a.GID != b.GID || a.Mtime != b.Mtime || sizeOf(a) != sizeOf(b) ||
		!reflect.DeepEqual(visible(a), visible(b))
	switch {
	case a.Type != fop.TypeReg && b.Type != fop.TypeReg:
	case !b.Known() || a.Known() && h.sets[0] != h.sets[1]:
		h.ranges = []fop.Span{{End: int64(max(a.Size, b.Size))}}
	case fragments == 1 || a.version != b.version:
		for _, s := range there.ranges.All() {
			h.ranges, h.modified = append(h.ranges, fop.Span{Off: s.Off * fragments, End: s.End * fragments}), true
		}
	}
}

// sharding returns the size of a file's shards, or 0, and the size of the whole file.
func sharding(in *setInode) (shard, size uint64) {
	if shard, size = in.ShardSizes(); shard != 0 {
		return shard, size
	}
	return 0, uint64(in.Length(fop.DataStream))
}

func sizeOf(in *setInode) uint64 {
	_, size := sharding(in)
	return size
}

// describe reports the change of a shard as one of its file.
func (d *differ) describe(ctx context.Context, g fop.GFID) mgmt.Change {
	part := d.get(ctx, g)
	h, start := part, int64(0)
	for _, l := range slices.Concat(part.sides[0].Links, part.sides[1].Links) {
		if g == fop.ShardDir || g == fop.ShardQueue || l.Parent == fop.ShardQueue {
			return mgmt.Change{}
		} else if file, n, _ := shardOf(l); l.Parent == fop.ShardDir {
			g, h = file, d.get(ctx, file)
			shard, _ := sharding(&h.sides[1])
			if start = n * int64(shard); start <= 0 {
				return mgmt.Change{}
			}
		}
	}
	old, now := &h.sides[0], &h.sides[1]
	c := mgmt.Change{GFID: g.String(), Directory: old.IsDir() || now.IsDir(), Size: sizeOf(now),
		Modified: part.modified && old.Known() && now.Known(),
		OldPaths: d.oldPaths(ctx, old, now), Paths: d.paths(ctx, now, 1, 0)}
	for _, s := range part.ranges {
		if off, end := start+s.Off, min(start+s.End, int64(c.Size)); off < end {
			c.Ranges = append(c.Ranges, mgmt.ByteRange{Offset: off, Length: end - off})
		}
	}
	return c
}

// oldPaths returns the paths that an inode had. A name that it still has gets its new path, since only a directory
// above it can have been renamed, which is reported by itself.
func (d *differ) oldPaths(ctx context.Context, old, now *setInode) (list []string) {
	switch {
	case old.Known() && now.Known() && slices.Equal(old.Links, now.Links):
		return d.paths(ctx, now, 1, 0)
	case !old.Known() || !now.Known() || len(old.Links) == 0:
		return d.paths(ctx, old, 0, 0)
	}
	for _, l := range old.Links {
		name, side := *old, 0
		if name.Links = []fop.Link{l}; slices.Contains(now.Links, l) {
			side = 1
		}
		list = append(list, d.paths(ctx, &name, side, 0)...)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// paths returns the paths of an inode on one side. A part that is not recorded appears as <gfid:…>, as in heal info.
func (d *differ) paths(ctx context.Context, in *setInode, side, depth int) (list []string) {
	const deepest = 4096 // the sets may disagree about a rename, and together form a cycle
	switch {
	case !in.Known():
		return nil
	case in.GFID == fop.RootGFID:
		return []string{"/"}
	}
	for i := 0; i < len(in.Links) && depth < deepest; i++ {
		for _, dir := range d.paths(ctx, &d.get(ctx, in.Links[i].Parent).sides[side], side, depth+1) {
			list = append(list, path.Join(dir, in.Links[i].Name))
		}
	}
	if slices.Sort(list); list == nil {
		return []string{"<gfid:" + in.GFID.String() + ">"}
	}
	return list
}
