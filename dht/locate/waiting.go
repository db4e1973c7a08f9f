package locate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
)

// During a rename over another file, the data of either may have a hidden name, in the place of the new one. If the
// client dies then, the data waits there until the new name is looked up (finishRename).

// WaitingName is the hidden name of file g's data while a rename to name is under way. With one such name for a file,
// a second rename would take away what the first one has left (distributed, seed 17008926).
func WaitingName(g fop.GFID, name string) string {
	return fmt.Sprintf("%s.%08x", subvols.HiddenName(g), layout.Hash(name))
}

// IsWaiting reports whether an entry has a WaitingName.
func IsWaiting(e *fop.Dirent) bool {
	return subvols.Hidden(e.Name) && strings.HasPrefix(e.Name, subvols.HiddenName(e.Iatt.GFID)+".")
}

// EndWaiting ends the rename for which data waits in directory dir. Else a drain would leave that file behind, or wait
// for it for ever.
func (f *Finder) EndWaiting(ctx context.Context, own *fop.Req, dir fop.GFID, data subvols.Leftover) error {
	g := data.Iatt.GFID
	var names []string
	for i := range f.vol.Subs {
		if err := f.vol.EachEntry(ctx, own, i, dir, func(e *fop.Dirent) {
			if WaitingName(g, e.Name) == data.Name {
				names = append(names, e.Name)
			}
		}); err != nil && !fop.IsGone(err) {
			return err
		}
	}
	for _, name := range names {
		hashed, err := f.tree.HashedOf(ctx, own, dir, name)
		if err != nil {
			return err
		}
		lock, err := f.vol.LockName(ctx, own, hashed, dir, name) // its client may be alive
		if err != nil {
			return err
		}
		q := &fop.LookupReq{Req: *own, Parent: dir, Name: name}
		_, err = f.Find(ctx, q, subvols.Operation{}.With(q))
		lock.Unlock(ctx)
		if err != nil && !fop.IsGone(err) {
			return err
		}
	}
	_, err := f.vol.Subs[data.Sub].Unlink(ctx, &fop.UnlinkReq{Req: *own, Parent: dir, Name: data.Name, GFID: g,
		NotLast: true})
	if fop.Errno(err) == syscall.EBUSY {
		err = f.dropReplaced(ctx, own, dir, data)
	}
	if fop.IsGone(err) {
		return nil
	}
	return err
}

// dropReplaced removes data that has no name but its WaitingName, if a rename has replaced that file. Else remove-brick
// could never be committed. The file is not replaced while another subvolume has its linkto file.
//
// Healing or a loss of power could bring the linkto file back, and the name would lead nowhere. So the subvolumes agree
// on the directory's names before, and make them durable.
func (f *Finder) dropReplaced(ctx context.Context, own *fop.Req, dir fop.GFID, data subvols.Leftover) error {
	g, others := data.Iatt.GFID, slices.Collect(f.vol.Except(data.Sub))
	if linked, err := f.isOnAny(ctx, own, others, g); linked || err != nil {
		return err
	}
	if err := f.vol.DecideNames(ctx, own, dir, ""); err != nil {
		return err
	}
	if err := f.vol.MakeDurableOn(ctx, own, others, dir); err != nil {
		return err
	}
	if linked, err := f.isOnAny(ctx, own, others, g); linked || err != nil {
		return err
	}
	_, err := f.vol.Subs[data.Sub].Unlink(ctx, &fop.UnlinkReq{Req: *own, Parent: dir, Name: data.Name, GFID: g})
	return err
}

// isOnAny reports whether one of the subvolumes has an inode with GFID g.
func (f *Finder) isOnAny(ctx context.Context, own *fop.Req, subs []int, g fop.GFID) (bool, error) {
	for _, i := range subs {
		if _, err := f.vol.Subs[i].Lookup(ctx, &fop.LookupReq{Req: *own, GFID: g}); !fop.IsGone(err) {
			return err == nil, err
		}
	}
	return false, nil
}
