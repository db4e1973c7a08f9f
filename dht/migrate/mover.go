// Package migrate is the mover. It finds the files that belong elsewhere, copies them, and takes them through the
// states of package migration. Only servers run it.
package migrate

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A Mover moves the files of one volume while applications use them. It is safe for concurrent use.
type Mover struct {
	*directory.Tree // for FixLayout
	*locate.Finder  // for BeginMoves, Arrange and duplicate names

	vol *migration.Volume
	// scanned holds the latest result of migration.Volume.Scan for each subvolume. The maps are never modified.
	scanned []atomic.Pointer[map[fop.GFID][]fop.Link]
	// incoming has the bytes of the files that Migrate is moving to each subvolume. Bricks do not hold movers to their
	// size limits, so large files that each fit could otherwise fill a disk together.
	incoming []atomic.Int64
	// moving has a channel for each GFID that Migrate is working on, which is closed when it returns.
	moving sync.Map
	// planned has the layouts that a dry run of BalanceSubtrees would have written. The map is never modified.
	planned atomic.Pointer[map[fop.GFID]layout.Layout]
}

// Over returns a Mover that works through x, or false if x is not a distribute translator.
func Over(x xlator.Xlator) (*Mover, bool) {
	d, ok := x.(interface{ Migrations() *migration.Volume })
	if !ok {
		return nil, false
	}
	v := d.Migrations()
	return &Mover{Tree: v.Tree, Finder: v.Finder, vol: v, incoming: make([]atomic.Int64, len(v.Subs)),
		scanned: make([]atomic.Pointer[map[fop.GFID][]fop.Link], len(v.Subs))}, true
}

// Offline lists the subvolumes that are offline. No layout is changed without them.
func (m *Mover) Offline() (names []string) {
	for i, name := range m.vol.Names {
		if !m.vol.IsUp(i) {
			names = append(names, name)
		}
	}
	return names
}

// Used returns the inodes and bytes in use on the disks of these subvolumes, or zero if that is unknown.
func (m *Mover) Used(ctx context.Context, subvolumes []string) (inodes, bytes uint64) {
	own := subvols.OwnRequest(&fop.Req{})
	for i, s := range m.vol.AskSpace(ctx, &own) {
		if s != nil && slices.Contains(subvolumes, m.vol.Names[i]) {
			inodes += s.Files - min(s.Ffree, s.Files)
			bytes += (s.Blocks - min(s.Bfree, s.Blocks)) * s.Frsize
		}
	}
	return inodes, bytes
}

// Plan reports what a rebalance of a directory would move, and whether it would change the layout. It modifies nothing,
// so it avoids an ordinary lookup, which would heal the directory. The path has no leading slash.
func (m *Mover) Plan(ctx context.Context, dir fop.GFID, path string, subvolumes []string) (*Contents, bool,
	error) {
	own := subvols.OwnRequest(&fop.Req{})
	now, err := m.Tree.ReadCopies(ctx, &own, dir)
	if err != nil {
		return nil, false, err
	} else if len(now.Down) > 0 {
		return nil, false, syscall.ENOTCONN
	}
	want, relayout, err := m.layoutAfter(ctx, dir, path, now.Layout)
	if err != nil {
		return nil, false, err
	}
	in, err := m.contents(ctx, &own, dir, subvolumes, want)
	if err != nil {
		return nil, false, err
	}
	m.addUnsized(ctx, &own, in)
	return in, relayout, ctx.Err()
}

// layoutAfter returns the layout that a rebalance leaves a directory with, and whether that differs from now.
func (m *Mover) layoutAfter(ctx context.Context, dir fop.GFID, path string, now layout.Layout) (layout.Layout, bool,
	error) {
	if planned := m.planned.Load(); planned != nil && (*planned)[dir] != nil {
		return (*planned)[dir], true, nil
	}
	want, err := m.Tree.WantedLayout(ctx, new(subvols.OwnRequest(&fop.Req{})), dir,
		&subvols.Inode{Layout: now, Parent: fop.RootGFID, Name: path}, nil)
	if err != nil || !m.Tree.Changes(now, want) {
		return now, false, err
	}
	return want, true, nil
}
