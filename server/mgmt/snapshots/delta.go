package snapshots

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/gofs/gofs/protocol/geo"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/protocol/snap"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A Delta lists what may differ between two snapshots, for a caller that reads the newer one through a mount. Where
// snapshot diff tries to be exact, a Delta must never miss anything. It therefore asks every data brick: replicas of a
// snapshot can differ in unacknowledged changes, and a mount may have read any of them.
//
// Its methods may be called concurrently.
type Delta struct {
	ss        *Snapshots
	v         *store.Volume
	witnesses []witness
}

// A witness is a brick that holds both snapshots.
type witness struct {
	*reader
	position int
	// partial says that another holder of the older snapshot cannot be asked. Whatever was being changed at that time
	// then counts as wholly different.
	partial    bool
	splitBrain map[string]string // of the older snapshot
}

// Delta finds the bricks that can compare two snapshots. Without from, everything differs.
func (ss *Snapshots) Delta(ctx context.Context, v *store.Volume, from, to *store.Snapshot) (*Delta, error) {
	d := &Delta{ss: ss, v: v}
	from = cmp.Or(from, &store.Snapshot{})
	for set := range v.BrickSets() {
		if !to.Covers(set) {
			continue
		}
		r, err := ss.readerOf(ctx, v, set, from, to, len(set))
		if err != nil {
			return nil, err
		}
		data := set[:len(set)-v.Arbiter]
		for i := range r.sources.Each {
			partial := r.sources.Len() < len(data)-len(from.Lacking(data))
			d.witnesses = append(d.witnesses, witness{r, i, partial, from.SplitBrain})
		}
	}
	return d, nil
}

// askAll returns the answer of each witness.
func askAll[R any](d *Delta, f func(witness) (R, error)) ([]R, error) {
	answers, errs := make([]R, len(d.witnesses)), make([]error, len(d.witnesses))
	inParallel(d.witnesses, func(i int, w witness) { answers[i], errs[i] = f(w) })
	return answers, cmp.Or(errs...)
}

// merged joins sorted pages. The result is no longer than a brick's page, so none of them can have more to add to it.
func merged[T comparable](pages [][]T, compare func(T, T) int) []T {
	all := slices.Concat(pages...)
	slices.SortFunc(all, compare)
	all = slices.Compact(all)
	return all[:min(len(all), diffPage)]
}

func (d *Delta) saved(ctx context.Context, after fop.GFID) ([]fop.GFID, error) {
	pages, err := askAll(d, func(w witness) ([]fop.GFID, error) {
		return query(ctx, w.reader, w.position, snap.Changes, snap.Query{Inode: after})
	})
	return merged(pages, fop.GFID.Compare), err
}

// IsEmpty reports whether nothing has changed.
func (d *Delta) IsEmpty(ctx context.Context) (bool, error) {
	inodes, err := d.saved(ctx, fop.GFID{})
	return len(inodes) == 0 && err == nil, err
}

// page calls describe with each witness's answer about each of the next inodes.
func (d *Delta) page(ctx context.Context, after fop.GFID, question func(witness) snap.Query,
	describe func(fop.GFID, []snap.Difference) (geo.Change, bool)) (page geo.Page, _ error) {
	inodes, err := d.saved(ctx, after)
	if err != nil {
		return page, err
	} else if len(inodes) == diffPage {
		page.Next = inodes[diffPage-1]
	}
	answers, err := askAll(d, func(w witness) ([]snap.Difference, error) {
		q := question(w)
		q.Inodes = inodes
		return w.compareOn(ctx, w.set[w.position], q)
	})
	for k, ranges := 0, 0; k < len(inodes) && err == nil; k++ {
		var copies []snap.Difference
		for _, a := range answers {
			copies = append(copies, a[k])
		}
		if c, ok := describe(inodes[k], copies); ok {
			if page.Changes, ranges = append(page.Changes, c), ranges+len(c.Ranges); ranges > mostRanges {
				page.Next = inodes[k]
				break
			}
		}
	}
	return page, err
}

// isInternal reports whether a name is one that mounts do not show.
func (d *Delta) isInternal(l fop.Link) bool {
	hidden := isHidden(l) && len(d.v.Bricks) > d.v.Replica // with one set, an application may once have created it
	return hidden || fop.IsBricksOwn(l.Parent, l.Name, nil) || l.Parent == fop.ShardDir ||
		l.Parent == fop.ShardQueue || d.v.Sharded && l == fop.Link{Parent: fop.RootGFID, Name: fop.ShardDirName}
}

func (d *Delta) mayBeVisible(in *snap.Inode) bool {
	return in.Known() &&
		(len(in.Links) == 0 || slices.ContainsFunc(in.Links, func(l fop.Link) bool { return !d.isInternal(l) }))
}

// Directories answers geo.Directories.
func (d *Delta) Directories(ctx context.Context, q *snap.Query) (geo.Page, error) {
	onlyNewer := func(w witness) snap.Query { return snap.Query{From: w.to} } // this compares no data
	return d.page(ctx, q.Inode, onlyNewer, func(g fop.GFID, copies []snap.Difference) (geo.Change, bool) {
		return geo.Change{GFID: g}, slices.ContainsFunc(copies,
			func(c snap.Difference) bool { return c.Old.IsDir() && d.mayBeVisible(&c.Old) })
	})
}

// Inodes answers geo.Inodes.
func (d *Delta) Inodes(ctx context.Context, q *snap.Query) (geo.Page, error) {
	return d.page(ctx, q.Inode, func(w witness) snap.Query { return snap.Query{From: w.from, To: w.to} }, d.change)
}

func (d *Delta) change(g fop.GFID, copies []snap.Difference) (c geo.Change, matters bool) {
	c.GFID = g
	var ranges, grown fop.Spans
	var home *reader
	for i, each := range copies {
		w, fragments := d.witnesses[i], int64(d.v.DataBricks())
		for _, l := range slices.Concat(each.Old.Links, each.New.Links) {
			if file, number, ok := shardOf(l); ok {
				c.GFID, c.Shard, matters = file, number, true
			}
		}
		if matters = matters || d.mayBeVisible(&each.New); !holdsData(&each.Old) && !holdsData(&each.New) {
			continue
		}
		if home = cmp.Or(home, w.reader); home != w.reader || !each.New.Known() || w.doubts(&each.Old) {
			ranges.Add(fop.From(0)) // it has migrated, or is a deleted shard
		}
		for _, r := range each.Ranges {
			ranges.Add(fop.Span{Off: r.Off * fragments, End: min(r.End, fop.From(0).End/fragments) * fragments})
		}
		// Shards are written before the size is, so a snapshot may have had them beyond the end of the file.
		_, before := each.Old.ShardSizes()
		if _, after := each.New.ShardSizes(); holdsData(&each.Old) {
			grown.Add(fop.Span{Off: int64(before), End: int64(after)})
		}
	}
	if all := grown.All(); len(all) > 0 {
		c.Grown = fop.Span{Off: all[0].Off, End: all[len(all)-1].End}
	}
	c.Ranges = ranges.All()
	return c, matters
}

// shardOf returns the file and number of the shard with a name.
func shardOf(l fop.Link) (_ fop.GFID, _ int64, ok bool) {
	file, number, _ := strings.Cut(l.Name, ".")
	g, err := fop.ParseGFID(file)
	n, _ := strconv.ParseInt(number, 10, 64)
	return g, n, l.Parent == fop.ShardDir && err == nil && n > 0
}

// holdsData reports whether a copy is a regular file, other than an empty linkto file.
func holdsData(in *snap.Inode) bool {
	_, linkto := fop.XattrOf(in.Xattrs, fop.LinktoXattr)
	return in.Type == fop.TypeReg && !(linkto && in.Mode == syscall.S_ISVTX && in.Size == 0 && in.LogSize == 0)
}

// doubts reports whether a mount may have seen something else of an inode than this copy, or nothing at all.
func (w witness) doubts(old *snap.Inode) bool {
	_, dirty := fop.DirtyMark(old.Xattrs)
	return dirty && w.partial || w.splitBrain[old.GFID.String()] != ""
}

// Names answers geo.Names.
func (d *Delta) Names(ctx context.Context, q *snap.Query) ([]string, error) {
	for after := q.After; ; {
		pages, err := askAll(d, func(w witness) ([]string, error) { return w.names(ctx, q.Inode, after) })
		names := merged(pages, strings.Compare)
		if err != nil || len(names) == 0 {
			return nil, err
		}
		after = names[len(names)-1]
		names = slices.DeleteFunc(names,
			func(n string) bool { return d.isInternal(fop.Link{Parent: q.Inode, Name: n}) })
		if len(names) > 0 {
			return names, nil
		}
	}
}

func (w witness) names(ctx context.Context, dir fop.GFID, after string) (names []string, err error) {
	b, changed := w.set[w.position], snap.Query{From: w.from, To: w.to}
	found, err := w.compareOn(ctx, b, snap.Query{From: w.from, To: w.to, Inodes: []fop.GFID{dir}})
	if err != nil {
		return nil, err
	}
	var lists []snap.Query
	if found[0].Old.IsDir() {
		lists = append(lists, changed)
	}
	if found[0].New.IsDir() && (lists == nil || w.doubts(&found[0].Old)) {
		lists = append(lists, snap.Query{From: w.to})
	}
	for _, q := range lists {
		q.Inode, q.After = dir, after
		page, err := ask(ctx, w.ss, w.v, b, snap.Names, q)
		if err != nil {
			return nil, err
		}
		for _, entry := range page {
			names = append(names, entry.Name)
		}
	}
	return names, nil
}

// CheckSpace returns an error if some brick is nearly full, and a snapshot may take more of its disk than is left.
func (ss *Snapshots) CheckSpace(ctx context.Context, v *store.Volume, n *store.Snapshot) error {
	for _, b := range v.Bricks {
		if st, _ := ask(ctx, ss, v, b, snap.Measure, snap.Step{}); st.DiskFree < st.DiskSize/20 {
			if st, _ = ask(ctx, ss, v, b, snap.Measure, snap.Step{ID: n.ID}); st.Bytes > st.DiskFree {
				return mgmt.Errorf("brick %s is nearly full", b.Name())
			}
		}
	}
	return nil
}
