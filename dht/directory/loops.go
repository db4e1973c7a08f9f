package directory

import (
	"cmp"
	"context"
	"path"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// A brick refuses to move a directory below itself, but it knows only its own tree. Two renames that commit on
// different subvolumes could each be accepted, and together form a loop. So the caller of Rename holds the tree lock,
// and under it checkAncestors makes sure that all subvolumes agree on where the destination is.

// checkAncestors finishes any interrupted rename of the directories from q.NewParent upwards. It returns EINVAL if the
// directory g, which q moves, is one of them.
func (t *Tree) checkAncestors(ctx context.Context, q *fop.RenameReq, op subvols.Operation, g fop.GFID) error {
	// The directories above the old parent cannot be below g.
	for dir, depth := q.NewParent, 0; dir != q.OldParent && dir != fop.RootGFID; depth++ {
		if dir == g {
			return syscall.EINVAL
		}
		places, home, err := t.findCopies(ctx, dir)
		if err != nil {
			return err
		} else if home.Name == "" || depth == maxDepth {
			return syscall.ESTALE
		}
		if slices.ContainsFunc(places, func(at fop.Link) bool { return at != home && at.Name != "" }) {
			if err := t.checkHealed(ctx, home, op); err != nil {
				return err
			}
		}
		dir = home.Parent
	}
	return nil
}

// maxDepth ends a walk towards the root that has met a loop.
const maxDepth = 1 << 16

// checkHealed looks a directory up, and returns the error of unhealed if some copy is still not in place.
func (t *Tree) checkHealed(ctx context.Context, at fop.Link, op subvols.Operation) error {
	r, err := t.lookupName(ctx, at, op)
	if fop.IsGone(err) || fop.IsMoved(err) {
		return syscall.EAGAIN
	} else if err != nil {
		return err
	}
	if c := t.vol.Inodes.Get(r.Iatt.GFID); c != nil && c.Why != nil && !forbidden(c.Why) {
		return unhealed(c)
	}
	return nil
}

// isBelow reports whether directory dir would be below directory g, once all committed renames were finished.
func (t *Tree) isBelow(ctx context.Context, dir, g fop.GFID) bool {
	seen := map[fop.GFID]bool{fop.RootGFID: true}
	for dir != g && !seen[dir] {
		_, home, err := t.findCopies(ctx, dir)
		if err != nil || home.Name == "" {
			return false
		}
		seen[dir], dir = true, home.Parent
	}
	return dir == g
}

// takeBack commits a rename that returns a directory to the name here, where the copies m still are. moved is a lookup
// of the other copies. This is the only way out of a loop, such as a client without the tree lock may have left.
func (t *Tree) takeBack(ctx context.Context, m *merged, moved *fop.LookupReply, here fop.Link) error {
	last := layout.ReadRename(m.Reply.Xattrs)
	last.Number = max(last.Number, layout.ReadRename(moved.Xattrs).Number)
	t.vol.Log.Warn("two renames have moved directories below each other; undoing one of them", "gfid", moved.Iatt.GFID,
		"name", here.Name)
	return subvols.OnEach(m.copies,
		func(i int) error { return t.setXattrs(ctx, i, moved.Iatt.GFID, last.Next(here).Xattr()) })
}

// A Difference is a directory that is not in the same place on all subvolumes.
type Difference struct {
	Path string // from the volume's root, on a subvolume that has it there
	Err  error  // why it could not be repaired; nil if it was
}

// Compare compares the subdirectories of dir, whose path is given, on all subvolumes, and then those below them. It
// tries to repair each difference, and calls found. A repair may move a directory to where the walk has already been.
// If SoleOption is off, a sole directory counts as a difference, and is distributed.
//
// Lookups and listings are not enough for this, since they trust a name's hashed subvolume to have it.
func (t *Tree) Compare(ctx context.Context, dir fop.GFID, dirPath string, found func(Difference)) error {
	return t.compareBelow(ctx, []fop.GFID{dir}, dirPath, found)
}

// compareBelow is Compare for the last directory of a path. The walk takes its steps from all subvolumes, so a loop
// that could not be repaired would lead it back onto that path.
func (t *Tree) compareBelow(ctx context.Context, walked []fop.GFID, dirPath string, found func(Difference)) error {
	dir := walked[len(walked)-1]
	defer t.vol.Inodes.Drop(dir)
	subdirs, differing, err := t.listSubdirs(ctx, dir)
	if err == nil && len(differing) > 0 {
		for _, name := range differing {
			t.compareName(ctx, fop.Link{Parent: dir, Name: name}, path.Join(dirPath, name), found)
		}
		subdirs, _, err = t.listSubdirs(ctx, dir)
	}
	for _, d := range subdirs {
		if err == nil && !subvols.Hidden(d.name) && !slices.Contains(walked, d.gfid) {
			err = t.compareBelow(ctx, append(walked, d.gfid), path.Join(dirPath, d.name), found)
		}
	}
	return err
}

// compareName repairs a name on which the listings disagree, and calls found with the result.
func (t *Tree) compareName(ctx context.Context, at fop.Link, atPath string, found func(Difference)) {
	if subvols.Hidden(at.Name) { // a lookup of its real name fetches it, if it has one
		found(Difference{atPath, syscall.EEXIST})
		return
	}
	_, err := subvols.WhileBusy(func() (struct{}, error) {
		r, err := t.lookupName(ctx, at, subvols.Operation{Distributing: !t.makesSole})
		if fop.IsGone(err) || fop.IsMoved(err) { // its copies have left this name
			return struct{}{}, nil
		} else if err != nil {
			return struct{}{}, err
		}
		if c := t.vol.Inodes.Get(r.Iatt.GFID); c != nil {
			err = c.Why
		}
		return struct{}{}, err
	})
	found(Difference{atPath, err})
}

type subdir struct {
	name string
	gfid fop.GFID
}

// listSubdirs returns the subdirectories that any copy of dir has, and the names of those with too few copies, or too
// many for a sole one. Both are sorted by name.
func (t *Tree) listSubdirs(ctx context.Context, dir fop.GFID) (all []subdir, differing []string, err error) {
	own, subs, copies, sole := subvols.Unnoticed(), t.vol.WithCopies(), map[subdir]int{}, map[subdir]bool{}
	for _, i := range subs {
		err := t.vol.EachEntry(ctx, &own, i, dir, func(e *fop.Dirent) {
			if e.Iatt.IsDir() {
				d := subdir{e.Name, e.Iatt.GFID}
				if copies[d]++; IsMarked(e) && t.makesSole {
					sole[d] = true
				}
			}
		})
		if subvols.UnlessGone(err) != nil {
			return nil, nil, err
		}
	}
	for d, n := range copies {
		if all = append(all, d); sole[d] && n > 1 || !sole[d] && n < len(subs) {
			differing = append(differing, d.name)
		}
	}
	slices.SortFunc(all, func(a, b subdir) int { return cmp.Compare(a.name, b.name) })
	slices.Sort(differing)
	return all, slices.Compact(differing), nil
}
