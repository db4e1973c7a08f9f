package directory

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// merged is what the copies of a directory say together.
type merged struct {
	reply   *fop.LookupReply // nil: there is no copy
	Layout  layout.Layout
	missing []int // subvolumes without a copy
	toMake  []int // those of them that are to get one: all but the arriving ones
	foreign []int // those that have another directory under the name
	Down    []int
	// bare are copies without a layout beside one that has it. They are new, and have not got the directory's
	// attributes yet: see EvenOut. Example: the root of a brick that was just added.
	bare   []int
	uneven bool  // owner or mode differ, or a copy is bare
	differ error // why the copies could not be made equal, if that was tried

	noLayout bool  // no copy that is there has one
	timeless []int // copies that have just been made, and still have the time fop.Unnoticed
	marks    marks
}

// Merge reads the copies. If they are different directories, that of the hashed subvolume counts.
func (t *Tree) Merge(got subvols.Lookups, hashed int) *merged {
	m := &merged{Layout: make(layout.Layout, len(got)), marks: noMarks()}
	var g fop.GFID
	if hashed >= 0 && got[hashed].Err == nil {
		g = got[hashed].Reply.Iatt.GFID
	}
	for i, a := range got {
		m.Layout[i].Commit = layout.NoCommit
		switch {
		case a.Err != nil && (fop.IsGone(a.Err) || fop.Errno(a.Err) == syscall.ENODATA):
			m.missing = append(m.missing, i)
		case a.Err != nil:
			m.Down = append(m.Down, i)
		case !g.IsZero() && a.Reply.Iatt.GFID != g:
			m.foreign = append(m.foreign, i)
		default:
			g = a.Reply.Iatt.GFID
			m.add(t, i, a.Reply)
		}
	}
	m.toMake = slices.DeleteFunc(slices.Clone(m.missing), t.vol.Arriving.Has)
	if m.noLayout = len(m.bare)+len(m.missing)+len(m.foreign)+len(m.Down) == len(got); m.noLayout {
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

func (m *merged) add(t *Tree, i int, r *fop.LookupReply) {
	if v, ok := fop.XattrOf(r.Xattrs, layout.Xattr); ok {
		e, err := layout.Parse(v)
		if err != nil {
			t.vol.Log.Error("a layout on a subvolume is not valid", "subvol", t.vol.Names[i], "gfid", r.Iatt.GFID,
				"err", err)
		} else if m.Layout[i] = e; e.InUse() {
			t.vol.Arriving.End(i)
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
		subvols.ShowDir(&m.reply.Iatt)
		return
	}
	a, b := &m.reply.Iatt, &r.Iatt
	m.uneven = m.uneven || a.Mode != b.Mode || a.UID != b.UID || a.GID != b.GID
	a.MergeTimes(b)
	a.Nlink = max(a.Nlink, b.Nlink)
	a.Flags &= b.Flags
}

// leaveOutBareTimes merges the times anew, of the copies that are not bare. A new brick's root has those of its making.
func (m *merged) leaveOutBareTimes(got subvols.Lookups) {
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
func (m *merged) right(got subvols.Lookups, marked newest) int {
	right := marked.copy
	for i, a := range got {
		if marked.copy < 0 && a.Err == nil && !slices.Contains(m.foreign, i) && !slices.Contains(m.bare, i) &&
			(right < 0 || got[right].Reply.Iatt.Ctime.Before(a.Reply.Iatt.Ctime)) {
			right = i
		}
	}
	return right
}

// PassOverDrained turns the answers about a directory's drained copies into ENOENT, if it has no other copy.
//
// After remove-brick commit, clients forget the subvolume one after the other. Those that have forgotten it leave its
// copies alone. From such a copy a lookup would undo their rmdir or rename. Exception: the name still belongs on a
// subvolume that leaves, as when an rmdir was cut short before the drain came to the parent.
//
// Exception: a mover ends before the commit, so a copy that it meets alone was not removed by any client. If it passed
// over that copy, the drain would never end.
func (t *Tree) PassOverDrained(got subvols.Lookups, hashed int) {
	if hashed < 0 || !t.vol.Stays[hashed] || t.IsMover {
		return
	}
	var drained []int
	for i, a := range got {
		switch {
		case fop.IsGone(a.Err) || a.Err == nil && !a.Reply.Iatt.IsDir():
		case a.Err == nil && t.isDrained(i, a.Reply):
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
func (t *Tree) isDrained(i int, r *fop.LookupReply) bool {
	v, _ := fop.XattrOf(r.Xattrs, layout.Xattr)
	e, err := layout.Parse(v)
	_, counts := MdsOf(r.Xattrs)
	return !t.vol.Stays[i] && err == nil && !e.InUse() && !counts
}

// AnswerDirectory answers a lookup of a directory from its copies, and heals it as far as subvolumes are there. ups is
// what distribute.ups was before the copies were asked.
func (t *Tree) AnswerDirectory(ctx context.Context, q *fop.LookupReq, op subvols.Operation, hashed int, ups uint64,
	got subvols.Lookups) (*fop.LookupReply, error) {
	m := t.Merge(got, hashed)
	if m.reply == nil {
		return nil, syscall.ENOENT
	}
	g := m.reply.Iatt.GFID
	if g == fop.RootGFID {
		t.readCommit(got)
	}
	if q.Name == "" && len(m.toMake) > 0 {
		// Copies can be made only where it is known in which directory, and by what name.
		if r, err := t.findByPlace(ctx, q, op, g, got); err == nil {
			return r, nil
		}
	}
	var why error // it could not be healed
	switch {
	case len(m.Down) == 0 && (len(m.toMake) > 0 || len(m.foreign) > 0 || m.uneven || m.marks.behind ||
		!m.Layout.Whole()):
		var h *merged
		if h, why = t.healDirectory(ctx, q, op, hashed, m); why == nil {
			if m = h; len(m.Down) > 0 { // it was lost while the locks were waited for
				why = syscall.ENOTCONN
			}
		} else if !Forbidden(why) {
			t.vol.Log.Warn("a directory could not be healed", "gfid", g, "op_errno", fop.Errno(why))
		}
	case len(m.Down) > 0:
		why = syscall.ENOTCONN
		if len(m.toMake) > 0 && hashed >= 0 && got[hashed].Err == nil {
			if h, err := t.healMissing(ctx, q, op, hashed, m); err == nil {
				m = h
			}
		} else if m.uneven {
			t.EvenOut(ctx, &q.Req, g) // the next change may find only the copy that is behind
		}
	}

	c := &subvols.Inode{Layout: m.Layout, Ups: ups, MDS: m.marks.attrs.copy, Why: why, Differ: m.differ,
		Parent: q.Parent, Name: q.Name, MaybeBare: m.noLayout && len(m.Down) > 0}
	if old := t.vol.Inodes.Get(g); old != nil {
		c.Tried = old.Tried
		if q.Name == "" {
			c.Parent, c.Name = old.Parent, old.Name
		}
	}
	if c.MDS < 0 { // the copy with the mds xattr is away, or lost
		c.MDS = slices.IndexFunc(got, func(a xlator.Result[*fop.LookupReply]) bool {
			return a.Err == nil && a.Reply.Iatt.GFID == g
		})
	}
	t.vol.Inodes.Set(g, c)
	if why == nil {
		t.Seen(ctx, &m.reply.Iatt)
	}
	if slices.ContainsFunc(got, func(a xlator.Result[*fop.LookupReply]) bool { return a.Err != nil }) {
		m.reply.Iatt.Flags &^= fop.IattKept // a copy that comes later would call nobody back
	}
	return m.reply, nil
}

// findByPlace looks a directory up by its name, which its copies tell. If they disagree, the place that most tell comes
// first.
func (t *Tree) findByPlace(ctx context.Context, q *fop.LookupReq, op subvols.Operation, g fop.GFID,
	got subvols.Lookups) (*fop.LookupReply, error) {
	votes := map[fop.Link]int{}
	var places []fop.Link
	for i, a := range got {
		if a.Err != nil {
			continue
		}
		for _, at := range xlator.LinksOn(ctx, t.vol.Subs[i], subvols.OwnRequest(&q.Req).Caller, g) {
			if subvols.Hidden(at.Name) {
				continue
			}
			if votes[at]++; votes[at] == 1 {
				places = append(places, at)
			}
		}
	}
	slices.SortStableFunc(places, func(a, b fop.Link) int { return votes[b] - votes[a] })
	for _, at := range places {
		r, err := t.lookup(ctx, &fop.LookupReq{Req: q.Req, Parent: at.Parent, Name: at.Name, Want: q.Want}, op)
		if err == nil && r.Iatt.GFID == g {
			return r, nil
		}
	}
	return nil, syscall.ESTALE
}

// NewLayout deals out ranges for a directory. able are the subvolumes that may get one; nil: all.
func (t *Tree) NewLayout(ctx context.Context, q *fop.Req, g, parent fop.GFID, name string, commit uint32,
	able []bool) layout.Layout {
	var stats []*fop.StatfsReply
	if t.weighted && !t.vol.Single() {
		stats = t.vol.Room(ctx, q)
	}
	return layout.New(t.shares(stats, able), t.rotation(g, parent, name), t.spread, commit)
}

// shares are what the subvolumes may get of a layout. stats are their sizes; nil: they count as equal.
func (t *Tree) shares(stats []*fop.StatfsReply, able []bool) []layout.Share {
	shares := make([]layout.Share, len(t.vol.Subs))
	for i := range shares {
		shares[i] = layout.Share{Name: t.vol.Names[i], Able: t.vol.Stays[i] && (able == nil || able[i])}
		if i < len(stats) && stats[i] != nil && stats[i].Frsize > 0 {
			perMiB := max((1<<20)/stats[i].Frsize, 1)
			shares[i].Chunks = uint32((stats[i].Blocks + perMiB - 1) / perMiB)
		}
	}
	return shares
}

// rotation is the hash by which a directory begins with another subvolume than its neighbours.
func (t *Tree) rotation(g, parent fop.GFID, name string) uint32 {
	if !t.byGFID {
		if g == fop.RootGFID {
			return t.vol.Munger.Hash("/")
		} else if p, ok := t.vol.Inodes.Path(parent, name); ok {
			return t.vol.Munger.Hash(p)
		}
	}
	return t.vol.Munger.Hash(g.String())
}
