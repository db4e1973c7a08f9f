package directory

import (
	"cmp"
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/internal/assert"
	"github.com/gofs/gofs/xlators/fop"
)

// tooLargeFor is how long a client leaves alone a directory that it has found too large to widen.
const tooLargeFor = time.Hour

var errTooLarge = errors.New("the directory has too many names")

// WidenIfDue counts a narrow directory, and widens it if package placement says so. It reports whether it has; the
// caller then arranges the directory.
func (t *Tree) WidenIfDue(ctx context.Context, dir fop.GFID) (bool, error) {
	own := subvols.Unnoticed()
	lay, err := t.LayoutOf(ctx, &own, dir)
	home := lay.Home()
	if err != nil || home < 0 || t.isFixed(lay) || !t.vol.AllUp() || t.vol.Arriving.Any() {
		return false, err
	}
	sets := t.vol.Sets(t.vol.SpaceFor(ctx, &own, home))
	if _, tooLarge := t.tooLarge.get(dir); tooLarge && sets[home].Open {
		return false, nil
	}
	var c Census
	err = t.vol.List(ctx, &own, home, dir, func(e *fop.Dirent) error {
		if c.Add(t.vol.Munger.Hash(e.Name), &e.Iatt); c.Names > t.Limits.MostNames() {
			return errTooLarge
		}
		return nil
	})
	switch {
	case err == errTooLarge && sets[home].Open:
		t.tooLarge.put(dir, struct{}{}, tooLargeFor)
		return false, nil
	case err != nil && err != errTooLarge:
		return false, err
	case !t.Limits.Widens(sets, home, c.Names, c.Bytes):
		return false, nil
	}
	stats := t.vol.Space(ctx, &own) // the other subvolumes may have caught up
	if !t.Limits.Widens(t.vol.Sets(stats), home, c.Names, c.Bytes) {
		return false, nil
	}
	able, began := t.vol.WithInodes(stats, t.vol.Stays), false
	err = t.changeNarrow(ctx, dir, able, func(home int) (layout.Layout, error) {
		lay, err := t.Widened(ctx, home, c.Largest, able)
		began = err == nil
		return lay, err
	})
	if began && err == nil {
		assert.Reached("client-widens-directory")
	} else if began {
		assert.Reached("widening-is-interrupted")
	}
	return err == nil, err
}

// Widen gives each subvolume a range of a narrow directory (steps 1 to 3 of a layout change). The hash keep stays where
// it is. able is as for WantedLayout.
func (t *Tree) Widen(ctx context.Context, dir fop.GFID, keep uint32, able []bool) error {
	return t.changeNarrow(ctx, dir, able, func(home int) (layout.Layout, error) {
		return t.Widened(ctx, home, keep, able)
	})
}

// Widened returns the layout that Widen gives a directory on subvolume home.
func (t *Tree) Widened(ctx context.Context, home int, keep uint32, able []bool) (layout.Layout, error) {
	shares, err := t.Shares(ctx, new(subvols.Unnoticed()), able)
	if err != nil {
		return nil, err
	}
	return layout.Widened(shares, home, keep), nil
}

// Rehome gives the whole range of a narrow directory to another subvolume (steps 1 to 3 of a layout change).
func (t *Tree) Rehome(ctx context.Context, dir fop.GFID, to int) error {
	return t.changeNarrow(ctx, dir, nil, func(int) (layout.Layout, error) {
		assert.Reached("directory-gets-another-home")
		return layout.Narrow(len(t.vol.Subs), to, layout.NoCommit), nil
	})
}

// changeNarrow changes a directory's layout, unless somebody has widened it meanwhile. So no layout ever flips back.
func (t *Tree) changeNarrow(ctx context.Context, dir fop.GFID, able []bool,
	want func(home int) (layout.Layout, error)) error {
	own := subvols.Unnoticed()
	known, err := t.learn(ctx, &own, dir)
	if err != nil || !t.vol.AllUp() {
		return cmp.Or[error](err, syscall.ENOTCONN)
	} else if known.Layout.Home() < 0 {
		return nil
	}
	if err := t.healDirectories(ctx, &own, dir, able); err != nil {
		return err
	}
	return t.changeLayout(ctx, own, dir, func(now *subvols.Inode) (layout.Layout, error) {
		if home := now.Layout.Home(); home >= 0 {
			return want(home)
		}
		return now.Layout, nil
	})
}

// Home returns the subvolume of a directory that is narrow by placement, or -1 if it is wide or has to become so.
func (t *Tree) Home(dir fop.GFID, lay layout.Layout) int {
	if !t.subtrees || AlwaysWide(dir) || t.isFixed(lay) {
		return -1
	}
	return lay.Home()
}
