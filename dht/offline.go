package dht

import (
	"context"
	"slices"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// A listing has all names, or it fails: a backup takes a name that it is not shown for a deleted file. While a
// subvolume that may have names is offline, Readdirp fails with ENOTCONN, and can be repeated with the same offset.
//
// Where it can, a listing fails before its first name. A shell ignores the error when it expands a pattern, and would
// pass on the names that it has got so far.

// PartialListingsOption makes a listing leave out the names of offline subvolumes, and end with missingNames instead.
// It is set by a mount option, and appears in no volfile.
const PartialListingsOption = "partial-listings"

// missingNames ends a partial listing. Looking it up always fails with ENOTCONN, so a program that examines each entry
// gets an error. The entry has a type, because many programs would otherwise stat it just for that.
const missingNames = fop.MissingNames

// openAbsentCopies opens the copies on subvolumes that have come back since the directory was opened. It fails if the
// listing is sure to lack names without the others. The caller holds mu.
func (x *dir) openAbsentCopies(ctx context.Context, q *fop.Req) error {
	if !slices.Contains(x.absent, true) {
		return nil
	}
	wasBlocked, absent := x.needsAbsent(x.lay), slices.Clone(x.absent)
	for i := range absent {
		if absent[i] {
			x.openCopy(ctx, q, i)
		}
	}
	if !wasBlocked && !slices.Equal(absent, x.absent) {
		x.resumed = true // the listing may be past that subvolume
	}
	if wasBlocked { // no name has been listed by this layout, which may lack the ranges of the absent subvolumes
		x.d.tree.Outdate(x.gfid)
		lay, err := x.d.tree.LayoutOf(ctx, q, x.gfid)
		if err != nil {
			x.absent = absent // so that the next call tries again
			return err
		}
		x.lay = lay
	}
	if x.needsAbsent(x.lay) {
		return syscall.ENOTCONN
	}
	return nil
}

// needsAbsent reports whether a layout lets names be on a subvolume that could not be opened. The caller holds mu.
func (x *dir) needsAbsent(lay layout.Layout) bool {
	for i, absent := range x.absent {
		if absent && (!x.d.tree.Arranged(lay) || lay[i].InUse()) {
			return true
		}
	}
	return false
}

// incomplete reports whether the listing may lack names. A subvolume that was offline from the start has none if no
// linkto file points to it, and it has no range in either the initial or the current layout.
func (x *dir) incomplete(ctx context.Context, q *fop.Req) bool {
	if slices.Contains(x.unreachable, true) {
		return true
	}
	if !slices.Contains(x.absent, true) {
		return false
	}
	for i := range x.dirs {
		if x.absent[i] && x.ledTo[i] {
			return true
		}
	}
	x.d.tree.Outdate(x.gfid)
	lay, err := x.d.tree.LayoutOf(ctx, q, x.gfid)
	return err != nil || x.needsAbsent(lay) || x.needsAbsent(x.lay)
}

// markPartial adds missingNames to the listing. The caller holds mu.
func (x *dir) markPartial() {
	if lost := x.d.vol.Losses(); x.d.saidIncomplete.Swap(lost) != lost {
		x.d.vol.Log.Warn("a subvolume is offline: directory listings omit its entries and end with "+missingNames,
			"gfid", x.gfid)
	}
	x.late = append(x.late, fop.Dirent{Name: missingNames, Off: afterMissing, Iatt: fop.Iatt{Type: fop.TypeReg}})
}
