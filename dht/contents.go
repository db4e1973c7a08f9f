package dht

import (
	"context"
	"fmt"
	"slices"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Contents are what a directory has on some subvolumes.
type Contents struct {
	Dirs  []Dir // by name; a directory is on all subvolumes
	Files int
	// Misplaced are the files that belong on other subvolumes.
	Misplaced []Group
	Bytes     uint64 // in the misplaced files
	// Room is how many bytes all files take on the disks, and RoomToMove how many the misplaced ones do.
	Room, RoomToMove uint64
	// Needless is how many linkto files are on another subvolume than their name's. Rearrange removes them.
	Needless int
	// Stuck says of each rename that was cut short why it cannot be ended now. Its file may be in none of the groups.
	Stuck []error

	waiting []subvols.Leftover // data of renames that were cut short, or are under way
	// unsized are the misplaced files that were listed without their sizes, by subvolume. Bytes lacks them.
	unsized map[int][]fop.GFID
}

// Dir is a directory in another one.
type Dir struct {
	Name string
	GFID fop.GFID
}

// Contents implements Migrator.
func (d *distribute) Contents(ctx context.Context, dir fop.GFID, subvolumes []string) (*Contents, error) {
	own := subvols.OwnRequest(&fop.Req{})
	lay := layout.Layout{{Stop: 1<<32 - 1}}
	if !d.vol.Single() {
		var err error
		d.tree.Outdate(dir) // other processes change layouts, too
		if lay, err = d.tree.LayoutOf(ctx, &own, dir); err != nil {
			return nil, err
		}
	}
	in, err := d.contents(ctx, &own, dir, subvolumes, lay)
	if err != nil || len(in.waiting) == 0 {
		return in, err
	}
	var stuck []error
	for _, data := range in.waiting {
		if err := d.finder.EndWaiting(ctx, new(subvols.Unnoticed()), dir, data); err != nil {
			stuck = append(stuck, fmt.Errorf("cannot recover an interrupted rename: %w", err))
		}
	}
	if in, err = d.contents(ctx, &own, dir, subvolumes, lay); err == nil {
		in.Stuck = stuck
	}
	return in, err
}

// contents is Contents for the layout lay, whatever the directory has.
func (d *distribute) contents(ctx context.Context, own *fop.Req, dir fop.GFID, subvolumes []string,
	lay layout.Layout) (*Contents, error) {
	out, dirs := &Contents{unsized: map[int][]fop.GFID{}}, map[string]fop.GFID{}
	for _, name := range subvolumes {
		i := slices.Index(d.vol.Names, name)
		if i < 0 {
			return nil, fmt.Errorf("the volume no longer has subvolume %s", name)
		}
		away := make([]Group, len(d.vol.Subs)) // by the subvolume where they belong
		err := d.vol.EachEntry(ctx, own, i, dir, func(e *fop.Dirent) {
			switch {
			case locate.IsWaiting(e):
				out.waiting = append(out.waiting, subvols.Leftover{Sub: i, Dirent: *e})
			case subvols.Hidden(e.Name):
			case !locate.IsMigrating(&e.Iatt, e.Xattrs) && d.vol.IsSurelyLinkto(ctx, own, i, dir, e):
				// A linkto file that a dead mover has left marked counts: only its mark may know the file's sticky bit.
				if lay.Search(d.vol.Munger.Hash(e.Name)) != i {
					out.Needless++
				}
			case e.Iatt.IsDir():
				dirs[e.Name] = e.Iatt.GFID
			default:
				links := uint64(max(e.Iatt.Nlink, 1))
				out.Files++
				out.Room += subvols.Occupied(&e.Iatt) / links
				if to := lay.Search(d.vol.Munger.Hash(e.Name)); to != i && to >= 0 {
					away[to].Names = append(away[to].Names, e.Name)
					out.Bytes += e.Iatt.Size / links
					out.RoomToMove += subvols.Occupied(&e.Iatt) / links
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

// addUnsized adds to in.Bytes what the listings did not tell. A replica set lists no sizes while a brick is away, or
// anything is to be healed, and a dry run would tell 0 bytes. A file that cannot be asked counts as empty.
func (d *distribute) addUnsized(ctx context.Context, own *fop.Req, in *Contents) {
	for i, sub := range d.vol.Subs {
		for _, g := range in.unsized[i] {
			if r, err := sub.Stat(ctx, &fop.StatReq{Req: *own, GFID: g}); err == nil {
				in.Bytes += r.Iatt.Size / uint64(max(r.Iatt.Nlink, 1))
			}
		}
	}
}

// AtWork implements Migrator.
func (d *distribute) AtWork(ctx context.Context) bool {
	for _, a := range xlator.Each(len(d.vol.Subs), func(i int) (*fop.Answer, error) {
		return d.vol.Subs[i].Busy(ctx, new(subvols.OwnRequest(&fop.Req{})))
	}) {
		if a.Err == nil && a.Reply.Yes {
			return true
		}
	}
	return false
}
