package dht

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Migrator is how a rebalance uses distribution. The translator implements it.
type Migrator interface {
	// Migrate moves the file with a name to the name's hashed subvolume, while programs use it. If that is full, and
	// the file's own is being removed, the file goes where room is. The size is 0 and moved false if it is there
	// already, or is a directory. Errors: ErrInUse, ErrFull, ErrNames, ErrXattrs; others tell of bricks. rest may be
	// nil.
	Migrate(ctx context.Context, parent fop.GFID, name string, rest Rest) (moved bool, size uint64, err error)
	// BeginMoves keeps clients from arranging directory dir until end is called: they would make linkto files for what
	// is about to move. Several movers may be at work there.
	BeginMoves(ctx context.Context, dir fop.GFID) (end func(), err error)
	// MigrateSmall is Migrate for those of a group of files that are small, all at once. others are the names that it
	// leaves to Migrate. BeginMoves was called.
	MigrateSmall(ctx context.Context, dir fop.GFID, g Group) (moved int, size uint64, others []string)
	// FixLayout gives each subvolume its range of directory dir. From then on its names are looked for on all
	// subvolumes, until Arrange has ended.
	FixLayout(ctx context.Context, dir fop.GFID) error
	// Arrange has each name of dir found through its hashed subvolume. If other movers are at work there, it leaves
	// that to the last one.
	Arrange(ctx context.Context, dir fop.GFID) error
	// Rearrange is Arrange, also if that was done before. Needless linkto files had to stay then if a program was
	// listing dir, or a brick was away.
	Rearrange(ctx context.Context, dir fop.GFID) error
	// Contents lists what directory dir has on some subvolumes. It ends renames that were cut short there first.
	Contents(ctx context.Context, dir fop.GFID, subvolumes []string) (*Contents, error)
	// AtWork reports whether programs are at work on the volume, or were a moment ago.
	AtWork(ctx context.Context) bool
	// Plan tells what a rebalance of directory dir would do, and changes nothing. In the Contents files are misplaced
	// that are to move from these subvolumes. relayout: subvolumes are to get other ranges.
	// path leads there from the root, without a slash at its beginning.
	Plan(ctx context.Context, dir fop.GFID, path string, subvolumes []string) (in *Contents, relayout bool, err error)
	// Away lists the subvolumes that are not connected. Without them no layout is changed.
	Away() []string
	// FilesNamed lists the subvolumes that have a file with a name. Programs see one of them only. More than one comes
	// from files that were put on bricks past the volume.
	FilesNamed(ctx context.Context, parent fop.GFID, name string) (subvolumes []string)
	// NamesTwice lists the names in dir of which this client has met several files, for example in Arrange. They may
	// have one only by now.
	NamesTwice(dir fop.GFID) []string
	// Used is how many inodes and bytes are in use on the disks of these subvolumes; 0: not known.
	Used(ctx context.Context, subvolumes []string) (inodes, bytes uint64)
}

// A Rest is called after each piece of a large file's first copy, with how long that took and how large it was. It may
// slow the copy, as programs go on meanwhile. Several goroutines call it at once.
type Rest func(took time.Duration, bytes uint64)

// Reasons why a file stays where it is.
var (
	ErrInUse = errors.New("an application has locked the file, or another client is moving it")
	ErrFull  = errors.New("the target subvolume does not have enough free space")
	ErrNames = errors.New("its names are changing, or it has more hard links than its brick has recorded; if this " +
		"persists, replace it with a copy")
	ErrXattrs = errors.New("its extended attributes leave no space for the migration markers (ext4 allows about 4 " +
		"KiB per file); remove or shorten one (getfattr -d -m - FILE lists them)")
)

// MoverOption is "on" for the translator of a rebalance process, and is in no volfile. That one believes copies of
// directories that a mount would not (PassOverDrained).
const MoverOption = "mover"

// MigratorOf returns x as a Migrator, if it is a distribute translator.
func MigratorOf(x xlator.Xlator) (Migrator, bool) {
	d, ok := x.(*distribute)
	if !ok {
		return nil, false
	}
	return migrator{d, d.tree, d.finder}, true
}

// Away implements Migrator.
func (d *distribute) Away() (names []string) {
	for i, name := range d.vol.Names {
		if !d.vol.IsUp(i) {
			names = append(names, name)
		}
	}
	return names
}

// Used implements Migrator.
func (d *distribute) Used(ctx context.Context, subvolumes []string) (inodes, bytes uint64) {
	own := subvols.OwnRequest(&fop.Req{})
	for i, s := range d.vol.AskRoom(ctx, &own) {
		if s != nil && slices.Contains(subvolumes, d.vol.Names[i]) {
			inodes += s.Files - min(s.Ffree, s.Files)
			bytes += (s.Blocks - min(s.Bfree, s.Blocks)) * s.Frsize
		}
	}
	return inodes, bytes
}

// Plan implements Migrator. It does not look the directory up as programs do, for that would heal it.
func (d *distribute) Plan(ctx context.Context, dir fop.GFID, path string, subvolumes []string) (*Contents, bool,
	error) {
	own := subvols.OwnRequest(&fop.Req{})
	m, err := d.tree.MergeAgain(ctx, &fop.LookupReq{Req: own, GFID: dir, Want: subvols.LookupWant}, -1, dir)
	if err != nil {
		return nil, false, err
	} else if len(m.Down) > 0 {
		return nil, false, syscall.ENOTCONN
	}
	want, err := d.tree.WantedLayout(ctx, &own, dir, &subvols.Inode{Layout: m.Layout, Parent: fop.RootGFID, Name: path})
	if err != nil {
		return nil, false, err
	}
	relayout := d.tree.Changes(m.Layout, want)
	if !relayout {
		want = m.Layout
	}
	in, err := d.contents(ctx, &own, dir, subvolumes, want)
	if err != nil {
		return nil, false, err
	}
	d.addUnsized(ctx, &own, in)
	return in, relayout, ctx.Err()
}

// ErrFixed and ErrTwice are the errors of the parts that a rebalance reports.
var ErrFixed, ErrTwice = directory.ErrFixed, locate.ErrTwice

// migrator collects the methods of Migrator from the parts.
type migrator struct {
	*distribute
	*directory.Tree
	*locate.Finder
}
