package migrate

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/gofs/gofs/dht/intent"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/internal/rules/throttle"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Contents are what a directory has on some subvolumes.
type Contents struct {
	Dirs  []Dir // by name; those that are sole on other subvolumes are missing
	Files int
	// Misplaced are the files that belong on other subvolumes. A file with several names appears once.
	Misplaced []Group
	Bytes     uint64 // in the misplaced files
	// Space is how many bytes all files take on the disks, and SpaceToMove how many the misplaced ones do.
	Space, SpaceToMove uint64
	// Needless is how many linkto files are on another subvolume than their name's. Rearrange removes them.
	Needless int
	// Stuck has an error for each interrupted rename that cannot be recovered now. Misplaced may lack its file.
	Stuck []error

	waiting []locate.Leftover // files parked by running or interrupted renames
	// unsized are the misplaced files that were listed without their sizes, by subvolume. Bytes lacks them.
	unsized map[int][]fop.GFID
}

// Dir is a directory in another one.
type Dir struct {
	Name string
	GFID fop.GFID
}

// Contents lists a directory on the given subvolumes, after recovering any interrupted renames in it.
func (m *Mover) Contents(ctx context.Context, dir fop.GFID, subvolumes []string) (*Contents, error) {
	own := subvols.OwnRequest(&fop.Req{})
	lay := layout.Layout{{Stop: 1<<32 - 1}}
	if !m.vol.Single() {
		var err error
		m.Tree.Outdate(dir) // other processes change layouts, too
		if lay, err = m.Tree.LayoutOf(ctx, &own, dir); err != nil {
			return nil, err
		}
	}
	in, err := m.contents(ctx, &own, dir, subvolumes, lay)
	if err == nil {
		err = m.addParkedElsewhere(ctx, &own, dir, subvolumes, in)
	}
	if err != nil {
		return nil, err
	}
	if len(in.waiting) == 0 {
		return in, nil
	}
	var stuck []error
	for _, data := range in.waiting {
		if err := m.Finder.Unpark(ctx, dir, data); err != nil {
			stuck = append(stuck, fmt.Errorf("cannot recover an interrupted rename: %w", err))
		}
	}
	if in, err = m.contents(ctx, &own, dir, subvolumes, lay); err == nil {
		in.Stuck = stuck
	}
	return in, err
}

// addParkedElsewhere adds the files that are parked on the staying subvolumes, if removing the drained ones could make
// them unrecoverable. A linkto file on a drained subvolume may be such a file's intent, and a volume that shrinks to
// one subvolume no longer recovers intents at all.
func (m *Mover) addParkedElsewhere(ctx context.Context, own *fop.Req, dir fop.GFID, listed []string,
	in *Contents) error {
	staying := slices.DeleteFunc(m.vol.InLockOrder(), func(i int) bool { return !m.vol.Stays[i] })
	draining := slices.ContainsFunc(listed, func(s string) bool { return !m.vol.Stays[slices.Index(m.vol.Names, s)] })
	if !draining || in.Needless == 0 && len(staying) > 1 {
		return nil
	}
	for _, i := range staying {
		err := m.vol.EachEntry(ctx, own, i, dir, func(e *fop.Dirent) {
			if intent.IsParked(e.Name) {
				in.waiting = append(in.waiting, locate.Leftover{Sub: i, Dirent: *e})
			}
		})
		if subvols.UnlessGone(err) != nil {
			return err
		}
	}
	return nil
}

// contents is Contents for the layout lay, whatever the directory has.
func (m *Mover) contents(ctx context.Context, own *fop.Req, dir fop.GFID, subvolumes []string,
	lay layout.Layout) (*Contents, error) {
	out, dirs := &Contents{unsized: map[int][]fop.GFID{}}, map[string]fop.GFID{}
	for _, name := range subvolumes {
		i := slices.Index(m.vol.Names, name)
		if i < 0 {
			return nil, fmt.Errorf("the volume no longer has subvolume %s", name)
		}
		listed := map[fop.GFID]bool{}
		away := make([]Group, len(m.vol.Subs)) // by the subvolume where they belong
		err := m.vol.EachEntry(ctx, own, i, dir, func(e *fop.Dirent) {
			switch {
			case intent.IsParked(e.Name):
				out.waiting = append(out.waiting, locate.Leftover{Sub: i, Dirent: *e})
			case subvols.Hidden(e.Name):
			case !locate.IsMigrating(&e.Iatt, e.Xattrs) && m.vol.IsSurelyLinkto(ctx, own, i, dir, e):
				// A linkto file that a dead mover has left marked counts: only its mark may know the file's sticky bit.
				if lay.Search(m.vol.Munger.Hash(e.Name)) != i {
					out.Needless++
				}
			case e.Iatt.IsDir():
				dirs[e.Name] = e.Iatt.GFID
			default:
				links := uint64(max(e.Iatt.Nlink, 1))
				out.Files++
				out.Space += subvols.Occupied(&e.Iatt) / links
				if to := lay.Search(m.vol.Munger.Hash(e.Name)); to != i && to >= 0 {
					if !listed[e.Iatt.GFID] {
						away[to].Names = append(away[to].Names, e.Name)
					}
					listed[e.Iatt.GFID] = true
					out.Bytes += e.Iatt.Size / links
					out.SpaceToMove += subvols.Occupied(&e.Iatt) / links
					if e.Iatt.Nlink == 0 {
						out.unsized[i] = append(out.unsized[i], e.Iatt.GFID)
					}
				}
			}
		})
		if err != nil && !fop.IsGone(err) { // a copy that is missing has nothing
			return nil, err
		}
		for to, g := range away {
			if len(g.Names) > 0 {
				slices.Sort(g.Names)
				out.Misplaced = append(out.Misplaced, Group{i, to, slices.Compact(g.Names)})
			}
		}
	}
	for name, g := range dirs {
		out.Dirs = append(out.Dirs, Dir{name, g})
	}
	slices.SortFunc(out.Dirs, func(a, b Dir) int {
		if a.Name < b.Name {
			return -1
		}
		return 1
	})
	return out, nil
}

// addUnsized adds the sizes that the listings lacked to in.Bytes. A replica set lists no sizes while a brick is offline
// or anything needs healing. A file that cannot be reached counts as empty.
func (m *Mover) addUnsized(ctx context.Context, own *fop.Req, in *Contents) {
	for i, sub := range m.vol.Subs {
		for _, g := range in.unsized[i] {
			if r, err := sub.Stat(ctx, &fop.StatReq{Req: *own, GFID: g}); err == nil {
				in.Bytes += r.Iatt.Size / uint64(max(r.Iatt.Nlink, 1))
			}
		}
	}
}

// Busy is xlator.Storage.Busy for some subvolumes, or for all if none is given.
func (m *Mover) Busy(ctx context.Context, q *fop.BusyReq, subvolumes ...int) (all fop.BusyReply) {
	for _, a := range xlator.Each(cmp.Or(len(subvolumes), len(m.vol.Subs)), func(i int) (*fop.BusyReply, error) {
		if len(subvolumes) > 0 {
			i = subvolumes[i]
		}
		return m.vol.Subs[i].Busy(ctx, q)
	}) {
		if a.Err == nil {
			all = throttle.Join(q, all, *a.Reply)
		}
	}
	return all
}
