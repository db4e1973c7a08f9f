package directory

import (
	"cmp"
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A directory is either sole or distributed. A sole directory has one copy, on the subvolume that its name hashes to,
// and that copy has the whole range and a mark (layout.SoleXattr). No other subvolume has anything below it, so
// operations there are those of a volume with one subvolume.
//
// Whatever needs the directory on another subvolume distributes it first: it ends the mark, and ordinary healing then
// creates the other copies. A distributed directory stays so.
//
// Invariants, which tests/model/sole.pml checks:
//
//  1. A directory gets a second copy only after its mark has durably ended, and that of its parent.
//  2. A directory with several copies is moved only into a distributed one.
//  3. A client relies on a mark only if it has read it under the lock on the directory's name, or if the brick checks
//     it together with the request (fop.NameHash.Sole).
//
// For example, /a and /a/b are sole on set 1, and a file on set 2 is renamed into /a/b. Its data stays, so set 2 needs
// /a/b. The client distributes /a, then /a/b, and then renames as between any two distributed directories. Another
// client still believes /a/b to be sole, and asks set 1 to rename that name, which is a linkto file there. The bricks
// refuse, the client looks /a/b up again, and renames the file as well as its linkto file.

// SoleOption lets new directories be sole. If it is off, those that are remain so until Compare distributes them. If it
// is not set, there are none.
const SoleOption = "sole-directories"

// An Owner is the translator that a Tree works for. No brick recalls a client's delegations for its own changes, so
// the Tree tells it of those that give other subvolumes a part in a directory.
type Owner interface {
	// Distributed follows the end of a directory's sole mark.
	Distributed(dir fop.GFID)
	// BeginRelayout comes before a directory's ranges change, and end afterwards.
	BeginRelayout(ctx context.Context, dir fop.GFID) (end func())
}

// WithSoleMark returns the request that creates a directory's first copy, as a sole one if the options allow that.
func (t *Tree) WithSoleMark(first *fop.MkdirReq) *fop.MkdirReq {
	if t.makesSole {
		first.Xattrs = append(first.Xattrs, fop.SoleMark(true))
	}
	return first
}

// IsSole reports whether a lookup that Tree has answered shows a sole directory.
func IsSole(r *fop.LookupReply) bool {
	sole, _ := fop.ReadSoleMark(r.Xattrs)
	return sole
}

// IsMarked reports whether an entry, listed with layout.SoleXattr, is a directory that has not been distributed.
func IsMarked(e *fop.Dirent) bool {
	sole, _ := fop.ReadSoleMark(e.Xattrs)
	return sole
}

// Cached returns the cache entry of an inode, or nil. A listing's knowledge of a sole directory becomes one now.
func (t *Tree) Cached(g fop.GFID) *subvols.Inode {
	c := t.vol.Inodes.Get(g)
	if c == nil {
		if c, _ = t.listed.Take(g); c != nil {
			t.vol.Inodes.Set(g, c)
		}
	}
	return c
}

// SoleOn returns the subvolume with the sole copy of dir, or -1, according to the cache.
func (t *Tree) SoleOn(dir fop.GFID) int {
	if c := t.Cached(dir); c != nil {
		return c.Layout.Sole()
	}
	return -1
}

// MayBeSole reports whether dir has to be distributed before another subvolume can have a part in it.
func (t *Tree) MayBeSole(dir fop.GFID) bool {
	c := t.Cached(dir)
	return c == nil && t.hasSole || c != nil && c.Marked
}

// soleInode returns the cache entry of a sole directory. All those of a subvolume share one layout, so that their
// memory does not grow with the volume.
func (t *Tree) soleInode(sub int, at fop.Link) *subvols.Inode {
	lay := t.soleLayouts[sub].Load()
	if lay == nil {
		lay = new(layout.SoleOn(len(t.vol.Subs), sub))
		t.soleLayouts[sub].Store(lay)
	}
	return &subvols.Inode{Layout: *lay, Marked: true, Ups: t.vol.Ups.Load(), MDS: sub, Parent: at.Parent, Name: at.Name}
}

// NoteListed remembers that a listing has shown the sole directory g.
func (t *Tree) NoteListed(g fop.GFID, sub int, at fop.Link) {
	if t.vol.Inodes.Get(g) == nil {
		t.listed.Remember(g, t.soleInode(sub, at))
	}
}

// AnswerIfSole completes the reply r of subvolume sub to the lookup q, if it shows a sole directory. A name must have
// been looked up on its hashed subvolume.
func (t *Tree) AnswerIfSole(q *fop.LookupReq, sub int, r *fop.LookupReply) bool {
	if e, _ := layout.Read(r.Xattrs); !e.Sole {
		return false
	}
	c := t.soleInode(sub, fop.Link{Parent: q.Parent, Name: q.Name})
	if old := t.Cached(r.Iatt.GFID); old != nil && q.Name == "" {
		c.Parent, c.Name = old.Parent, old.Name
	}
	t.vol.Inodes.Set(r.Iatt.GFID, c)
	t.vol.ShowOnly(&r.Iatt, sub)
	return true
}

// LookupSole answers a lookup by GFID with one request, if the cache is right that it is for a sole directory.
// Otherwise it returns nil.
func (t *Tree) LookupSole(ctx context.Context, q *fop.LookupReq) *fop.LookupReply {
	if sub := t.SoleOn(q.GFID); sub >= 0 {
		if r, err := t.vol.Subs[sub].Lookup(ctx, q); err == nil && t.AnswerIfSole(q, sub, r) {
			return r
		}
	}
	return nil
}

// Distribute makes sure that dir is not sole, and creates the copies that it can. It returns ESTALE if the directory is
// gone, EACCES if this client may not do it and no server does, and otherwise ENOTCONN or EIO.
func (t *Tree) Distribute(ctx context.Context, dir fop.GFID) error {
	err := t.distribute(ctx, dir)
	// The server would wait for a buffered change, which would wait for the server.
	if !forbidden(err) || t.AskServer == nil || xlator.IsAnswered(ctx) {
		return err
	}
	if asked := t.AskServer(ctx, dir); asked != nil {
		t.vol.Log.Warn("cannot have a directory copied to the other subvolumes", "gfid", dir, "error", asked)
		return err
	}
	_, err = t.learn(ctx, new(subvols.Unnoticed()), dir)
	return err
}

// TryToDistribute is Distribute for a caller that can do without, as a buffered change does. The changes behind that
// rely on a delegation from the sole copy alone, and other clients whose delegations it needs may be waiting for it.
func (t *Tree) TryToDistribute(ctx context.Context, dir fop.GFID) bool {
	return !t.MayBeSole(dir) || !xlator.IsAnswered(ctx) && t.Distribute(ctx, dir) == nil
}

// distribute is Distribute without a server's help. The lookup that it makes does the work; see heal.
func (t *Tree) distribute(ctx context.Context, dir fop.GFID) error {
	if c := t.Cached(dir); c != nil && !c.Marked {
		return nil
	}
	_, err := subvols.WhileBusy(func() (*fop.LookupReply, error) {
		// Only a lookup can tell that the directory is gone. A set without a quorum may know none of its names.
		if c, err := t.learn(ctx, new(subvols.Unnoticed()), dir); fop.IsDown(err) {
			assert.Reached("offline-directory-is-not-distributed")
			return nil, err
		} else if err != nil || !c.Marked {
			return nil, err
		}
		_, home, err := t.findCopies(ctx, dir)
		if home.Name == "" {
			return nil, cmp.Or[error](subvols.UnlessGone(err), syscall.EAGAIN)
		}
		r, err := t.lookupName(ctx, home, subvols.Operation{Distributing: true})
		c := t.vol.Inodes.Get(dir)
		switch {
		case fop.IsGone(err), fop.IsMoved(err), fop.Errno(err) == syscall.ENOTDIR:
			return nil, syscall.EAGAIN // it has been renamed
		case err != nil:
			return nil, err
		case r.Iatt.GFID != dir || c == nil:
			return nil, syscall.EAGAIN
		case forbidden(c.Why), forbidden(c.Differ), fop.Errno(c.Differ) == syscall.EPERM:
			return nil, syscall.EACCES
		case c.Marked && c.Why != nil:
			return nil, unhealed(c)
		}
		return r, nil
	})
	return err
}

// endMark durably ends the mark on the first copy of the directory m, whose name op has locked. It does so even if the
// mark reads as ended: after a client's crash only some replicas may say that, and healing could bring it back.
func (t *Tree) endMark(ctx context.Context, op subvols.Operation, m *merged) error {
	assert.Reached("sole-directory-is-distributed")
	g, own := m.Reply.Iatt.GFID, subvols.Unnoticed()
	defer t.Owner.Distributed(g)
	// With the names frozen, all replicas check the mark of a request on the same side of this change.
	_, err := t.vol.Subs[m.marked].Setxattr(ctx, &fop.SetxattrReq{Req: op.Locks.On(own, m.marked), GFID: g,
		Internal: true, Xattrs: []fop.Xattr{fop.SoleMark(false)}, Frozen: []fop.Link{{Parent: g}}})
	if err != nil {
		return err
	}
	return t.vol.MakeDurable(ctx, &own, m.marked, g)
}

// mergeSole decides whether a directory is sole. A mark does not make it so on another subvolume than the name's
// hashed one, as after a change of the parent's layout, or beside copies that GlusterFS has made.
func (m *merged) mergeSole(hashed int) {
	alone := len(m.copies) == 1
	for _, i := range m.copies {
		if sole, present := fop.ReadSoleMark(m.got[i].Reply.Xattrs); sole || present && alone {
			m.marked = i
		}
	}
	if m.marked < 0 || m.Layout[m.marked].Sole && alone && !m.clash && (hashed < 0 || hashed == m.marked) {
		return
	}
	for _, i := range m.copies {
		m.Layout[i].Sole = false
	}
	m.Reply.Xattrs = slices.Concat([]fop.Xattr{fop.SoleMark(false)}, m.Reply.Xattrs) // the first one counts
}

// LinkCount returns the link count of a directory from those of its copies, where 0 stands for no copy.
//
// A copy counts its own subdirectories. If several copies have ranges, none need have all sole ones, and their sum has
// the distributed ones many times. So the count is then 1, which says "unknown" as it does on btrfs.
func (t *Tree) LinkCount(lay layout.Layout, counts []uint32) uint32 {
	most := slices.Max(counts)
	even := !slices.ContainsFunc(counts, func(n uint32) bool { return n != most && n != 0 })
	if !t.hasSole || !t.makesSole && even || len(counts) == 1 || most <= 2 || lay.Home() >= 0 {
		return most
	}
	if !slices.Contains(counts, 2) {
		return 1
	}
	sum := uint32(2) // one copy has no subdirectory, so all are sole
	for _, n := range counts {
		sum += max(n, 2) - 2
	}
	return sum
}
