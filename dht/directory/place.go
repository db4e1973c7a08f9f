package directory

import (
	"context"
	"fmt"
	"hash/fnv"
	"strings"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/placement"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Options of placement; see docs/design/placement.md. Only tests set the limits.
const (
	SubtreesOption   = "subtree-placement" // keeps each subtree on one subvolume
	WidenNamesOption = "widen-names"       // placement.Limits.Names
	WidenSizeOption  = "widen-size"        // placement.Limits.Bytes
)

const (
	// youngFor is how long a directory that this client has made keeps its new subdirectories.
	youngFor = time.Minute
	// sampleFor is how long it is remembered whether a directory has large files.
	sampleFor = time.Minute
)

// placing is what a Tree knows about placement.
type placing struct {
	// Limits are those beyond which a narrow directory is widened.
	Limits placement.Limits

	young      recent[fop.GFID] // the directories that this client has made, with their parents
	largeFiles recent[bool]
	tooLarge   recent[struct{}] // see placement.Limits.MostNames
}

// configurePlacement reads the options.
func (t *Tree) configurePlacement(opts xlator.Options) (err error) {
	if t.subtrees, err = opts.Bool(SubtreesOption, false); err != nil {
		return err
	}
	names, err := opts.Int(WidenNamesOption, placement.DefaultNames)
	if err != nil {
		return err
	} else if names < 1 {
		return fmt.Errorf("option %s: %d is not a positive number", WidenNamesOption, names)
	}
	t.Limits.Names = uint64(names)
	t.Limits.Bytes, err = opts.Size(WidenSizeOption, placement.DefaultBytes)
	return err
}

// PlacesSubtrees reports whether there are several subvolumes, and each subtree is kept on one of them.
func (t *Tree) PlacesSubtrees() bool { return t.subtrees && !t.vol.Single() }

// AlwaysWide reports whether a directory is wide however little it has. A file that is deleted gets a name in the trash
// that hashes to where the file is, so every subvolume needs a range there.
func AlwaysWide(g fop.GFID) bool {
	return g == fop.RootGFID || g == fop.ShardDir || g == fop.ShardQueue || g.IsTrash()
}

// Lot returns an inode's random number.
func Lot(g fop.GFID) uint64 {
	h := fnv.New64a()
	h.Write(g[:])
	return h.Sum64() ^ h.Sum64()>>32 // the low bits of FNV alone are poor
}

// spaceToPlace returns the numbers by which a new directory is placed. If it is going to stay with its parent, the
// other subvolumes are not asked.
func (t *Tree) spaceToPlace(ctx context.Context, q *fop.MkdirReq, hashed int) []*fop.StatfsReply {
	if t.subtrees && t.ArrangedLayout(q.Parent).Home() == hashed && !t.Sheds(q.Parent, hashed) {
		return t.vol.SpaceFor(ctx, &q.Req, hashed)
	}
	return t.vol.Space(ctx, &q.Req)
}

// place returns the layout of a new directory whose name hashes to subvolume hashed. Only able subvolumes get a range.
func (t *Tree) place(ctx context.Context, q *fop.MkdirReq, hashed int, space []*fop.StatfsReply,
	able []bool) layout.Layout {
	if t.subtrees && !AlwaysWide(q.GFID) {
		if home := t.chooseHome(ctx, q, hashed, t.vol.Sets(space)); home != placement.Wide && able[home] {
			return layout.Narrow(len(t.vol.Subs), home, t.NewCommit())
		}
	}
	return t.NewLayout(ctx, &q.Req, q.GFID, q.Parent, q.Name, t.NewCommit(), able)
}

// chooseHome returns the subvolume for a new directory, or placement.Wide.
func (t *Tree) chooseHome(ctx context.Context, q *fop.MkdirReq, hashed int, sets placement.Sets) int {
	d := placement.NewDir{Name: q.Name, Hashed: hashed, Lot: Lot(q.GFID)}
	_, d.Young = t.young.get(q.Parent)
	parentOf := func(g fop.GFID) (fop.GFID, bool) { return t.parentOf(ctx, g, hashed) }
	if sets.MayBeginTree(d) && placement.NearRoot(q.Parent, fop.RootGFID, parentOf) {
		d.Turn, sets = t.vol.TakeTurn(ctx), t.vol.Sets(t.vol.Space(ctx, &q.Req))
	}
	t.noteYoung(q)
	return sets.Home(d)
}

// Sheds reports whether new directories in dir may have to leave its home, by the numbers that are at hand.
func (t *Tree) Sheds(dir fop.GFID, home int) bool {
	d := placement.NewDir{Hashed: home, Lot: 1} // a lot with which it leaves an overloaded subvolume
	_, d.Young = t.young.get(dir)
	if !t.subtrees {
		return false
	}
	sets := t.vol.Sets(t.vol.LastSpace())
	return sets.Home(d) != home || sets.MayBeginTree(d) && placement.NearRoot(dir, fop.RootGFID, t.cachedParent)
}

// cachedParent returns the parent of a directory that was found by name.
func (t *Tree) cachedParent(g fop.GFID) (fop.GFID, bool) {
	if c := t.vol.Inodes.Get(g); c != nil && c.Name != "" {
		return c.Parent, true
	}
	return fop.GFID{}, false
}

// noteYoung remembers a directory that is being made. The ancestors of a maildir are no longer young, or a script that
// makes a thousand empty mailboxes would put them all on one subvolume.
func (t *Tree) noteYoung(q *fop.MkdirReq) {
	t.young.put(q.GFID, q.Parent, youngFor)
	if q.Name != "cur" {
		return
	}
	if c := t.vol.Inodes.Get(q.Parent); c != nil && strings.HasPrefix(c.Name, ".") { // a folder in a mailbox
		return
	}
	for g, young := t.young.get(q.Parent); young; {
		above, ok := t.young.get(g)
		t.young.drop(g)
		g, young = above, ok
	}
}

// parentOf returns a directory's parent. If the directory was not found by name, it asks subvolume sub, once.
func (t *Tree) parentOf(ctx context.Context, g fop.GFID, sub int) (fop.GFID, bool) {
	if parent, known := t.cachedParent(g); known {
		return parent, true
	}
	links, err := xlator.AskLinks(ctx, t.vol.Subs[sub], subvols.Unnoticed().Caller, g)
	if err != nil || len(links) != 1 {
		return fop.GFID{}, false
	}
	t.update(g, func(c *subvols.Inode) { c.Parent, c.Name = links[0].Parent, links[0].Name })
	return links[0].Parent, true
}

// PlaceFile returns where the data of the new file g goes, whose name in dir hashes to subvolume hashed.
//
// Hashing balances thousands of files, but not a few dozen disk images. So a file avoids a subvolume that is ahead if
// it is likely to be large, since those beside it are.
func (t *Tree) PlaceFile(ctx context.Context, dir, g fop.GFID, hashed int, stats []*fop.StatfsReply) int {
	if sub := t.vol.Place(hashed, stats); sub != hashed || !t.subtrees || dir != fop.RootGFID && AlwaysWide(dir) {
		return sub
	}
	if c := t.vol.Inodes.Get(dir); c == nil || !c.IsDir() || c.Layout.Home() >= 0 {
		return hashed
	}
	if sets := t.vol.Sets(stats); sets.IsAhead(hashed) && t.hasLargeFiles(ctx, dir, hashed) {
		return sets.ForLargeFile(hashed, Lot(g))
	}
	return hashed
}

// hasLargeFiles reports whether the first few files of a directory on subvolume sub are large, on average.
func (t *Tree) hasLargeFiles(ctx context.Context, dir fop.GFID, sub int) bool {
	if large, known := t.largeFiles.get(dir); known {
		return large
	}
	files, bytes := uint64(0), uint64(0)
	for _, e := range t.firstEntries(ctx, dir, sub) {
		if e.Iatt.Type == fop.TypeReg && e.Iatt.Size > 0 {
			files, bytes = files+1, bytes+e.Iatt.Size
		}
	}
	large := t.Limits.IsLarge(bytes / max(files, 1))
	t.largeFiles.put(dir, large, sampleFor)
	return large
}

// firstEntries returns a few dozen entries of a directory on subvolume sub, or none if that takes long or fails.
func (t *Tree) firstEntries(ctx context.Context, dir fop.GFID, sub int) []fop.Dirent {
	ctx, cancel := context.WithTimeout(ctx, subvols.HealPatience)
	defer cancel()
	own := subvols.Unnoticed()
	o, err := t.vol.Subs[sub].Opendir(ctx, &fop.OpendirReq{Req: own, GFID: dir})
	if err != nil {
		return nil
	}
	defer o.Dir.Close()
	r, err := o.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: own, Size: 8 << 10, Plus: true})
	if err != nil {
		return nil
	}
	return r.Entries
}
