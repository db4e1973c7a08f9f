package dht

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// merged is what the copies of a directory say together.
type merged struct {
	reply   *fop.LookupReply // nil: there is no copy
	layout  layout.Layout
	missing []int // subvolumes without a copy
	toMake  []int // those of them that are to get one: all but the arriving ones
	foreign []int // those that have another directory under the name
	down    []int
	// bare are copies without a layout beside one that has it. They are new, and have not got the directory's
	// attributes yet: see evenOut. Example: the root of a brick that was just added.
	bare   []int
	uneven bool  // owner or mode differ, or a copy is bare
	differ error // why the copies could not be made equal, if that was tried

	noLayout bool  // no copy that is there has one
	timeless []int // copies that have just been made, and still have the time fop.Unnoticed
	marks    marks
}

// merge reads the copies. If they are different directories, that of the hashed subvolume counts.
func (d *distribute) merge(got lookups, hashed int) *merged {
	m := &merged{layout: make(layout.Layout, len(got)), marks: noMarks()}
	var g fop.GFID
	if hashed >= 0 && got[hashed].Err == nil {
		g = got[hashed].Reply.Iatt.GFID
	}
	for i, a := range got {
		m.layout[i].Commit = layout.NoCommit
		switch {
		case a.Err != nil && (fop.IsGone(a.Err) || fop.Errno(a.Err) == syscall.ENODATA):
			m.missing = append(m.missing, i)
		case a.Err != nil:
			m.down = append(m.down, i)
		case !g.IsZero() && a.Reply.Iatt.GFID != g:
			m.foreign = append(m.foreign, i)
		default:
			g = a.Reply.Iatt.GFID
			m.add(d, i, a.Reply)
		}
	}
	m.toMake = slices.DeleteFunc(slices.Clone(m.missing), d.arriving.has)
	if m.noLayout = len(m.bare)+len(m.missing)+len(m.foreign)+len(m.down) == len(got); m.noLayout {
		m.bare = nil
	}
	if len(m.bare) > 0 {
		m.uneven = true
		m.leaveOutBareTimes(got)
	}
	if m.reply != nil {
		right := &got[m.right(got, m.marks.attrs)].Reply.Iatt
		m.reply.Iatt.Mode, m.reply.Iatt.UID, m.reply.Iatt.GID = right.Mode, right.UID, right.GID
	}
	return m
}

func (m *merged) add(d *distribute, i int, r *fop.LookupReply) {
	if v, ok := fop.XattrOf(r.Xattrs, layout.Xattr); ok {
		e, err := layout.Parse(v)
		if err != nil {
			d.log.Error("a layout on a subvolume is not valid", "subvol", d.names[i], "gfid", r.Iatt.GFID, "err", err)
		} else if m.layout[i] = e; e.InUse() {
			d.arriving.end(i)
		}
	} else {
		m.bare = append(m.bare, i)
	}
	if r.Iatt.Mtime == fop.Unnoticed {
		m.timeless = append(m.timeless, i)
	}
	m.marks.add(i, r.Xattrs)
	if m.reply == nil {
		c := *r
		m.reply = &c
		showDir(&m.reply.Iatt)
		return
	}
	a, b := &m.reply.Iatt, &r.Iatt
	m.uneven = m.uneven || a.Mode != b.Mode || a.UID != b.UID || a.GID != b.GID
	a.MergeTimes(b)
	a.Nlink = max(a.Nlink, b.Nlink)
	a.Flags &= b.Flags
}

// leaveOutBareTimes merges the times anew, of the copies that are not bare. A new brick's root has those of its making.
func (m *merged) leaveOutBareTimes(got lookups) {
	a := &m.reply.Iatt
	first := true
	for i, c := range got {
		switch {
		case c.Err != nil || slices.Contains(m.foreign, i) || slices.Contains(m.bare, i):
		case first:
			a.Atime, a.Mtime, a.Ctime, first = c.Reply.Iatt.Atime, c.Reply.Iatt.Mtime, c.Reply.Iatt.Ctime, false
		default:
			a.MergeTimes(&c.Reply.Iatt)
		}
	}
}

// right returns the copy that is right by its marks. If no copy that is there has any, it is the one that was changed
// last, and is not bare.
func (m *merged) right(got lookups, marked newest) int {
	right := marked.copy
	for i, a := range got {
		if marked.copy < 0 && a.Err == nil && !slices.Contains(m.foreign, i) && !slices.Contains(m.bare, i) &&
			(right < 0 || got[right].Reply.Iatt.Ctime.Before(a.Reply.Iatt.Ctime)) {
			right = i
		}
	}
	return right
}

// passOverDrained turns the answers about a directory's drained copies into ENOENT, if it has no other copy.
//
// After remove-brick commit, clients forget the subvolume one after the other. Those that have forgotten it leave its
// copies alone. From such a copy a lookup would undo their rmdir or rename. Exception: the name still belongs on a
// subvolume that leaves, as when an rmdir was cut short before the drain came to the parent.
//
// Exception: a mover ends before the commit, so a copy that it meets alone was not removed by any client. If it passed
// over that copy, the drain would never end.
func (d *distribute) passOverDrained(got lookups, hashed int) {
	if hashed < 0 || !d.stays[hashed] || d.isMover {
		return
	}
	var drained []int
	for i, a := range got {
		switch {
		case fop.IsGone(a.Err) || a.Err == nil && !a.Reply.Iatt.IsDir():
		case a.Err == nil && d.isDrained(i, a.Reply):
			drained = append(drained, i)
		default:
			return
		}
	}
	for _, i := range drained {
		got[i].Reply, got[i].Err = nil, syscall.ENOENT
	}
}

// isDrained reports whether a directory's copy is as a drain leaves it: with an empty range, and without the mds xattr.
func (d *distribute) isDrained(i int, r *fop.LookupReply) bool {
	v, _ := fop.XattrOf(r.Xattrs, layout.Xattr)
	e, err := layout.Parse(v)
	_, counts := mdsOf(r.Xattrs)
	return !d.stays[i] && err == nil && !e.InUse() && !counts
}

// answerDirectory answers a lookup of a directory from its copies, and heals it as far as subvolumes are there. ups is
// what distribute.ups was before the copies were asked.
func (d *distribute) answerDirectory(ctx context.Context, q *fop.LookupReq, op operation, hashed int, ups uint64,
	got lookups) (*fop.LookupReply, error) {
	m := d.merge(got, hashed)
	if m.reply == nil {
		return nil, syscall.ENOENT
	}
	g := m.reply.Iatt.GFID
	if g == fop.RootGFID {
		d.readCommit(got)
	}
	if q.Name == "" && len(m.toMake) > 0 {
		// Copies can be made only where it is known in which directory, and by what name.
		if r, err := d.findByPlace(ctx, q, op, g, got); err == nil {
			return r, nil
		}
	}
	var why error // it could not be healed
	switch {
	case len(m.down) == 0 && (len(m.toMake) > 0 || len(m.foreign) > 0 || m.uneven || m.marks.behind ||
		!m.layout.Whole()):
		var h *merged
		if h, why = d.healDirectory(ctx, q, op, hashed, m); why == nil {
			if m = h; len(m.down) > 0 { // it was lost while the locks were waited for
				why = syscall.ENOTCONN
			}
		} else if !forbidden(why) {
			d.log.Warn("a directory could not be healed", "gfid", g, "op_errno", fop.Errno(why))
		}
	case len(m.down) > 0:
		why = syscall.ENOTCONN
		if len(m.toMake) > 0 && hashed >= 0 && got[hashed].Err == nil {
			if h, err := d.healMissing(ctx, q, op, hashed, m); err == nil {
				m = h
			}
		} else if m.uneven {
			d.evenOut(ctx, &q.Req, g) // the next change may find only the copy that is behind
		}
	}

	c := &knownInode{layout: m.layout, ups: ups, mds: m.marks.attrs.copy, why: why, differ: m.differ,
		parent: q.Parent, name: q.Name, maybeBare: m.noLayout && len(m.down) > 0}
	if old := d.inodes.get(g); old != nil {
		c.tried = old.tried
		if q.Name == "" {
			c.parent, c.name = old.parent, old.name
		}
	}
	if c.mds < 0 { // the copy with the mds xattr is away, or lost
		c.mds = slices.IndexFunc(got, func(a xlator.Result[*fop.LookupReply]) bool {
			return a.Err == nil && a.Reply.Iatt.GFID == g
		})
	}
	d.inodes.set(g, c)
	if why == nil {
		d.arrangeSoon(ctx, &m.reply.Iatt)
	}
	if slices.ContainsFunc(got, func(a xlator.Result[*fop.LookupReply]) bool { return a.Err != nil }) {
		m.reply.Iatt.Flags &^= fop.IattKept // a copy that comes later would call nobody back
	}
	return m.reply, nil
}

// findByPlace looks a directory up by its name, which its copies tell. If they disagree, the place that most tell comes
// first.
func (d *distribute) findByPlace(ctx context.Context, q *fop.LookupReq, op operation, g fop.GFID,
	got lookups) (*fop.LookupReply, error) {
	votes := map[fop.Link]int{}
	var places []fop.Link
	for i, a := range got {
		if a.Err != nil {
			continue
		}
		for _, at := range xlator.LinksOn(ctx, d.subs[i], ownRequest(&q.Req).Caller, g) {
			if hidden(at.Name) {
				continue
			}
			if votes[at]++; votes[at] == 1 {
				places = append(places, at)
			}
		}
	}
	slices.SortStableFunc(places, func(a, b fop.Link) int { return votes[b] - votes[a] })
	for _, at := range places {
		r, err := d.find(ctx, &fop.LookupReq{Req: q.Req, Parent: at.Parent, Name: at.Name, Want: q.Want}, op)
		if err == nil && r.Iatt.GFID == g {
			return r, nil
		}
	}
	return nil, syscall.ESTALE
}

// newLayout deals out ranges for a directory. able are the subvolumes that may get one; nil: all.
func (d *distribute) newLayout(ctx context.Context, q *fop.Req, g, parent fop.GFID, name string, commit uint32,
	able []bool) layout.Layout {
	var stats []*fop.StatfsReply
	if d.weighted && !d.single() {
		stats = d.room(ctx, q)
	}
	return layout.New(d.shares(stats, able), d.rotation(g, parent, name), d.spread, commit)
}

// shares are what the subvolumes may get of a layout. stats are their sizes; nil: they count as equal.
func (d *distribute) shares(stats []*fop.StatfsReply, able []bool) []layout.Share {
	shares := make([]layout.Share, len(d.subs))
	for i := range shares {
		shares[i] = layout.Share{Name: d.names[i], Able: d.stays[i] && (able == nil || able[i])}
		if i < len(stats) && stats[i] != nil && stats[i].Frsize > 0 {
			perMiB := max((1<<20)/stats[i].Frsize, 1)
			shares[i].Chunks = uint32((stats[i].Blocks + perMiB - 1) / perMiB)
		}
	}
	return shares
}

// rotation is the hash by which a directory begins with another subvolume than its neighbours.
func (d *distribute) rotation(g, parent fop.GFID, name string) uint32 {
	if !d.byGFID {
		if g == fop.RootGFID {
			return d.munger.Hash("/")
		} else if p, ok := d.inodes.path(parent, name); ok {
			return d.munger.Hash(p)
		}
	}
	return d.munger.Hash(g.String())
}
