package directory

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// merged is what the subvolumes together say about a directory. The lists hold subvolumes.
type merged struct {
	Reply  *fop.LookupReply // what applications see; nil if there is no copy
	Layout layout.Layout
	Down   []int // did not answer

	got     subvols.Lookups
	copies  []int
	missing []int // should have a copy, but have nothing or something else under the name
	clash   bool  // that something is a file
	// bare are copies without a layout, while others have one. They are new, like the root of a brick that was just
	// added, and their attributes mean nothing until they are reconciled.
	bare []int
	// marked is the copy whose sole mark has to be ended before another is made, or -1. If the directory is sole,
	// Layout says so, and missing and Down list what distributing it would meet.
	marked int

	primary        int   // has the right attributes or, if primaryOffline, the best ones available
	primaries      []int // have layout.MDSXattr
	primaryOffline bool
	version        uint64 // the highest version of the attributes
	uneven         bool   // the attributes may differ
}

// merge combines the answers to a lookup. If they show different directories, the hashed subvolume's counts.
func (t *Tree) merge(got subvols.Lookups, hashed int) *merged {
	m := &merged{got: got, Layout: make(layout.Layout, len(got)), marked: -1}
	var g fop.GFID
	for i, a := range got {
		if a.Err == nil && a.Reply.Iatt.IsDir() && (g.IsZero() || i == hashed) {
			g = a.Reply.Iatt.GFID
		}
	}
	for i, a := range got {
		m.Layout[i].Commit = layout.NoCommit
		switch {
		case a.Err == nil && a.Reply.Iatt.GFID == g:
			m.copies = append(m.copies, i)
			t.mergeLayout(m, i)
		case a.Err == nil:
			_, link := t.vol.Linkto(a.Reply)
			m.missing, m.clash = append(m.missing, i), m.clash || !link && !a.Reply.Iatt.IsDir()
		case !fop.IsGone(a.Err) && fop.Errno(a.Err) != syscall.ENODATA:
			m.Down = append(m.Down, i)
		case !t.vol.Arriving.Has(i):
			m.missing = append(m.missing, i)
		}
	}
	if len(m.copies) > 0 {
		t.mergeAttributes(m)
		m.mergeSole(hashed)
	}
	return m
}

func (t *Tree) mergeLayout(m *merged, i int) {
	r := m.got[i].Reply
	e, err := layout.Read(r.Xattrs)
	m.Layout[i].Version = e.Version
	if _, has := fop.XattrOf(r.Xattrs, layout.Xattr); !has {
		m.bare = append(m.bare, i)
	} else if err != nil {
		t.vol.Log.Error("a layout on a subvolume is not valid", "subvol", t.vol.Names[i], "gfid", r.Iatt.GFID, "err",
			err)
	} else if m.Layout[i] = e; e.InUse() {
		t.vol.Arriving.End(i)
	}
}

func (t *Tree) mergeAttributes(m *merged) {
	m.primary = slices.MaxFunc(m.copies, func(a, b int) int { return slices.Compare(m.rank(a), m.rank(b)) })
	best, first := m.got[m.primary].Reply, slices.Index(t.vol.Stays, true)
	if _, marked := MdsOf(best.Xattrs); !marked {
		if best.Iatt.GFID == fop.RootGFID && slices.Contains(m.copies, first) && !slices.Contains(m.bare, first) {
			m.primary = first // nobody created the root, so it starts without the mark
		} else {
			m.primaryOffline = len(m.Down) > 0
		}
	}
	m.Reply = new(*m.got[m.primary].Reply)
	a := &m.Reply.Iatt
	subvols.ShowDir(a)
	if len(m.bare) == len(m.copies) {
		m.bare = nil
	}
	m.version, m.uneven = layout.ReadVersion(m.Reply.Xattrs, layout.AttrVersionXattr), len(m.bare) > 0
	links := make([]uint32, len(m.got))
	for _, i := range m.copies {
		b, xs := &m.got[i].Reply.Iatt, m.got[i].Reply.Xattrs
		count, marked := MdsOf(xs)
		if marked {
			m.primaries = append(m.primaries, i)
		}
		version := layout.ReadVersion(xs, layout.AttrVersionXattr)
		m.uneven = m.uneven || a.Mode != b.Mode || a.UID != b.UID || a.GID != b.GID || version != m.version ||
			len(m.Down) == 0 && (count < 0 || len(m.primaries) > 1) || xattrsDiffer(m.Reply.Xattrs, xs)
		m.version, links[i], a.Flags = max(m.version, version), b.Nlink, a.Flags&b.Flags
		if !slices.Contains(m.bare, i) {
			a.MergeTimes(b)
		}
		if r := layout.ReadRename(xs); r.Number > layout.ReadRename(m.Reply.Xattrs).Number {
			m.Reply.Xattrs = append([]fop.Xattr{r.Xattr()}, m.Reply.Xattrs...) // the first one counts
		}
	}
	a.Nlink = t.LinkCount(m.Layout, links)
}

// rank orders copies by how far their attributes can be trusted. The last three elements matter only for differences
// that GlusterFS left without a version.
func (m *merged) rank(i int) []int64 {
	r := m.got[i].Reply
	count, primary := MdsOf(r.Xattrs)
	return []int64{bit(primary), bit(!slices.Contains(m.bare, i)),
		int64(layout.ReadVersion(r.Xattrs, layout.AttrVersionXattr)),
		-int64(count), r.Iatt.Ctime.Sec, int64(r.Iatt.Ctime.Nsec)}
}

func bit(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// ReadCopies looks up all copies of directory g, and repairs nothing.
func (t *Tree) ReadCopies(ctx context.Context, q *fop.Req, g fop.GFID) (*merged, error) {
	return t.mergeAgain(ctx, &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: g, Want: subvols.LookupWant}, -1, g)
}

// mergeAgain repeats the lookup q, and returns ESTALE if it no longer leads to directory g.
func (t *Tree) mergeAgain(ctx context.Context, q *fop.LookupReq, hashed int, g fop.GFID) (*merged, error) {
	m := t.merge(t.vol.LookupAll(ctx, q), hashed)
	switch {
	case m.Reply != nil && m.Reply.Iatt.GFID == g:
		return m, nil
	case len(m.Down) > 0:
		return nil, syscall.ENOTCONN
	}
	return nil, syscall.ESTALE
}

// PassOverDrained replaces the answers with ENOENT if a directory has only drained copies left.
//
// After remove-brick commit, clients forget the subvolume one by one. Those that have forgotten it leave its copies
// behind, and healing from such a copy would undo their rmdir or rename. This cannot apply while the name still hashes
// to a leaving subvolume, or in a mover, which finishes before the commit.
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

// isDrained reports whether a copy is on a leaving subvolume, has no range and is not the primary.
func (t *Tree) isDrained(i int, r *fop.LookupReply) bool {
	v, _ := fop.XattrOf(r.Xattrs, layout.Xattr)
	e, err := layout.Parse(v)
	_, counts := MdsOf(r.Xattrs)
	return !t.vol.Stays[i] && err == nil && !e.InUse() && !counts
}
