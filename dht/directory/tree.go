// Package directory keeps the copies of each directory consistent: their names, their attributes and their layout. It
// knows nothing about the files in them. A directory has a copy on every subvolume, or else a sole one (sole.go).
//
// # Attributes
//
// One copy is the primary (the MDS), to which a change goes first. If another copy misses a change, those that got it
// raise their version, and a later lookup reconciles them all from the primary. While that is offline, lookups serve
// the highest version they can reach. A client that dies in the middle of a change raises no version. So a lookup also
// compares the copies' owner, mode and ACLs, and a client that reads another xattr compares that.
//
// The root starts with its first subvolume as the primary. For any other directory without one, such as one that
// predates the volume, the first reconciliation picks the copy that changed last. A new copy supplies no attributes
// until it has a layout, which it gets last; otherwise a new brick would reset those of the volume's root.
package directory

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Tree is a client's access to the directories of a volume. It is safe for concurrent use.
type Tree struct {
	// Optimize lets the hashed subvolume alone report a name as missing in an arranged directory (option
	// lookup-optimize).
	Optimize bool
	// IsMover is set before use in a rebalance process; see PassOverDrained.
	IsMover bool
	// Seen is set before use. It is called when a lookup has found all copies of a directory in order.
	Seen  func(context.Context, *fop.Iatt)
	Owner Owner // set before use
	// AskServer may be set before use. It has a server distribute a directory, for a client that is not allowed to.
	AskServer func(context.Context, fop.GFID) error
	Commit    atomic.Uint32 // the volume's commit hash, from the root's xattr
	placing

	vol      *subvols.Volume
	rootDone atomic.Bool // the root's layout has been read or written
	spread   int         // option directory-layout-spread
	weighted bool        // option weighted-rebalance
	byGFID   bool        // option randomize-hash-range-by-gfid
	subtrees bool        // SubtreesOption

	// finished has the number of the last rename of which FinishRename has found nothing left, by directory.
	finished *lru.Cache[fop.GFID, uint64]

	hasSole     bool                            // SoleOption is set, so sole directories may exist
	makesSole   bool                            // SoleOption
	soleLayouts []atomic.Pointer[layout.Layout] // by subvolume; see soleInode
	listed      subvols.Listed[*subvols.Inode]  // sole directories
}

// New reads the options that concern directories.
func New(vol *subvols.Volume, opts xlator.Options) (t *Tree, err error) {
	t = &Tree{vol: vol}
	if t.finished, err = lru.New[fop.GFID, uint64](4096); err != nil {
		return nil, err
	}
	if t.Optimize, err = opts.Bool("lookup-optimize", true); err != nil {
		return nil, err
	}
	if t.weighted, err = opts.Bool("weighted-rebalance", true); err != nil {
		return nil, err
	}
	if t.byGFID, err = opts.Bool("randomize-hash-range-by-gfid", false); err != nil {
		return nil, err
	}
	if err = t.configurePlacement(opts); err != nil {
		return nil, err
	}
	if t.makesSole, err = opts.Bool(SoleOption, false); err != nil {
		return nil, err
	}
	t.hasSole = opts.Str(SoleOption, "") != ""
	t.makesSole = t.makesSole && t.Optimize // without that, names may be expected on any subvolume
	t.soleLayouts = make([]atomic.Pointer[layout.Layout], len(vol.Subs))
	spread, err := opts.Int("directory-layout-spread", 0)
	t.spread = int(spread)
	return t, err
}

// lookup finds and heals a directory, by name or by GFID. It returns ENOTDIR if it finds only other kinds of inodes.
func (t *Tree) lookup(ctx context.Context, q *fop.LookupReq, op subvols.Operation) (*fop.LookupReply, error) {
	hashed, err := -1, error(syscall.ESTALE)
	if q.Name != "" {
		lay, e := t.LayoutOf(ctx, &q.Req, q.Parent)
		if e != nil {
			return nil, e
		}
		hashed, err = lay.Search(t.vol.Munger.Hash(q.Name)), syscall.ENOENT
	} else if r := t.LookupSole(ctx, q); r != nil {
		return r, nil
	} else if q.GFID == fop.RootGFID {
		q = &fop.LookupReq{Req: q.Req, GFID: q.GFID, Want: append(slices.Clone(q.Want), layout.CommitHashXattr)}
	}
	ups := t.vol.Ups.Load()
	got := t.vol.LookupAll(ctx, q)
	t.PassOverDrained(got, hashed)
	for _, a := range got {
		switch {
		case a.Err == nil && a.Reply.Iatt.IsDir():
			return t.AnswerDirectory(ctx, q, op, hashed, ups, got)
		case !fop.IsGone(a.Err):
			err = cmp.Or[error](a.Err, syscall.ENOTDIR)
		}
	}
	return nil, err
}

// lookupName is lookup for the package's own purposes.
func (t *Tree) lookupName(ctx context.Context, at fop.Link, op subvols.Operation) (*fop.LookupReply, error) {
	return t.lookup(ctx, &fop.LookupReq{Req: subvols.Unnoticed(), Parent: at.Parent, Name: at.Name,
		Want: subvols.LookupWant}, op)
}

// learn looks a directory up and returns its cache entry. It repeats that if a concurrent Forget drops the entry.
func (t *Tree) learn(ctx context.Context, q *fop.Req, g fop.GFID) (*subvols.Inode, error) {
	for range subvols.SettleTries {
		look := &fop.LookupReq{Req: fop.Req{Caller: q.Caller}, GFID: g, Want: subvols.LookupWant}
		if _, err := t.lookup(ctx, look, subvols.Operation{}); err != nil {
			return nil, err
		}
		if c := t.vol.Inodes.Get(g); c != nil {
			return c, nil
		}
	}
	return nil, syscall.ENOTCONN
}

// HashedDecides reports whether a name that its hashed subvolume lacks exists nowhere. All known ranges need the commit
// hash, because GlusterFS stamps a copy as soon as its own files have left, before others have arrived.
func (t *Tree) HashedDecides(lay layout.Layout, hashed int) bool {
	return hashed >= 0 && (lay[hashed].Sole || t.Optimize && t.hasCommitHash(lay))
}

// Arranged reports whether a layout is complete, and every name can be found through its hashed subvolume.
func (t *Tree) Arranged(lay layout.Layout) bool {
	return lay.Sole() >= 0 || lay.Whole() && t.hasCommitHash(lay)
}

// hasCommitHash reports whether all known ranges of a layout have the volume's commit hash.
func (t *Tree) hasCommitHash(lay layout.Layout) bool {
	c := lay.Commit()
	return c != layout.NoCommit && c == t.Commit.Load()
}

// ArrangedLayout returns the cached layout of an arranged directory, or nil.
func (t *Tree) ArrangedLayout(dir fop.GFID) layout.Layout {
	c := t.Cached(dir)
	if c == nil || !c.IsDir() || c.Outdated || !t.Optimize || !t.Arranged(c.Layout) {
		return nil
	}
	return c.Layout
}

// LayoutOf returns a directory's layout.
func (t *Tree) LayoutOf(ctx context.Context, q *fop.Req, dir fop.GFID) (layout.Layout, error) {
	if err := t.vol.Reports.Wait(ctx); err != nil {
		return nil, err
	}
	if c := t.Cached(dir); c != nil && c.IsDir() && !c.Outdated &&
		(c.Ups == t.vol.Ups.Load() || c.Layout.Whole()) {
		return c.Layout, nil
	}
	c, err := t.learn(ctx, q, dir)
	if err != nil {
		return nil, err
	}
	if !c.IsDir() {
		return nil, syscall.ENOTDIR
	}
	return c.Layout, nil
}

// HashedOf returns a name's hashed subvolume. The errors are those of LayoutFor.
func (t *Tree) HashedOf(ctx context.Context, q *fop.Req, parent fop.GFID, name string) (int, error) {
	if t.vol.Single() {
		return 0, nil
	}
	hash := t.vol.Munger.Hash(name)
	lay, err := t.LayoutFor(ctx, q, parent, hash)
	return max(lay.Search(hash), 0), err
}

// LayoutFor is LayoutOf, but heals the layout if no range contains hash. If that fails it returns ENOTCONN when a
// subvolume is offline or another client keeps the layout locked, and EIO otherwise.
func (t *Tree) LayoutFor(ctx context.Context, q *fop.Req, dir fop.GFID, hash uint32) (layout.Layout, error) {
	if lay, err := t.LayoutOf(ctx, q, dir); err != nil || lay.Search(hash) >= 0 {
		return lay, err
	}
	return subvols.WhileBusy(func() (layout.Layout, error) {
		if !t.vol.AllUp() {
			return nil, syscall.ENOTCONN
		}
		c, err := t.learn(ctx, q, dir)
		if err != nil {
			return nil, err
		} else if c.Layout.Search(hash) < 0 {
			return nil, unhealed(c)
		}
		return c.Layout, nil
	})
}

// readCommit takes the volume's commit hash from the first copy of the root that has one. Subvolumes added since
// GlusterFS's last rebalance do not.
func (t *Tree) readCommit(root subvols.Lookups) {
	for _, a := range root {
		if a.Err != nil {
			continue
		}
		v, _ := fop.XattrOf(a.Reply.Xattrs, layout.CommitHashXattr)
		if n, err := strconv.ParseUint(string(bytes.TrimRight(v, "\x00")), 10, 32); err == nil {
			t.Commit.Store(uint32(n))
			return
		}
	}
}

// DoubtLayout is Outdate for an operation that bricks have refused try times before. Now and then it also makes the
// replicas agree, since a crashed mover may have left them with different layouts (TestLayoutOnOneReplica).
func (t *Tree) DoubtLayout(ctx context.Context, try int, dir fop.GFID) {
	if try > 0 && try%decideLayoutAfter == 0 { // if this fails, so will the operation
		xlator.Wind(ctx, t.vol.Subs, xlator.Subvolume.Decide, &fop.DecideReq{Req: subvols.Unnoticed(), GFID: dir,
			What: fop.DecideAttributes})
	}
	t.Outdate(dir)
}

// decideLayoutAfter is high, because a migrating file is the more likely reason for a refusal.
const decideLayoutAfter = 15

// Outdate has a directory's layout read again before its next use.
func (t *Tree) Outdate(dir fop.GFID) { t.update(dir, func(c *subvols.Inode) { c.Outdated = true }) }

// NoteRenamed records a directory's new name.
func (t *Tree) NoteRenamed(dir fop.GFID, to fop.Link) {
	t.update(dir, func(c *subvols.Inode) { c.Parent, c.Name = to.Parent, to.Name })
}

// update changes a directory's cache entry, if it has one.
func (t *Tree) update(dir fop.GFID, change func(*subvols.Inode)) {
	if c := t.Cached(dir); c != nil && c.IsDir() {
		c = new(*c)
		change(c)
		t.vol.Inodes.Set(dir, c)
	}
}
