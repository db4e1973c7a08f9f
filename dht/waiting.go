package dht

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
)

// During a rename over another file, the data of either may have a hidden name, in the place of the new one. If the
// client dies then, the data waits there until the new name is looked up (finishRename).

// waitingName is the hidden name of file g's data while a rename to name is under way. With one such name for a file,
// a second rename would take away what the first one has left (distributed, seed 17008926).
func waitingName(g fop.GFID, name string) string {
	return fmt.Sprintf("%s.%08x", hiddenName(g), layout.Hash(name))
}

// isWaiting reports whether an entry has a waitingName.
func isWaiting(e *fop.Dirent) bool {
	return hidden(e.Name) && strings.HasPrefix(e.Name, hiddenName(e.Iatt.GFID)+".")
}

// endWaiting ends the rename for which data waits in directory dir. Else a drain would leave that file behind, or wait
// for it for ever.
func (d *distribute) endWaiting(ctx context.Context, own *fop.Req, dir fop.GFID, data leftover) error {
	g := data.Iatt.GFID
	var names []string
	for i := range d.subs {
		if err := d.eachEntry(ctx, own, i, dir, func(e *fop.Dirent) {
			if waitingName(g, e.Name) == data.Name {
				names = append(names, e.Name)
			}
		}); err != nil && !fop.IsGone(err) {
			return err
		}
	}
	for _, name := range names {
		hashed, err := d.hashedOf(ctx, own, dir, name)
		if err != nil {
			return err
		}
		lock, err := d.lockName(ctx, own, hashed, dir, name) // its client may be alive
		if err != nil {
			return err
		}
		q := &fop.LookupReq{Req: *own, Parent: dir, Name: name}
		_, err = d.find(ctx, q, operation{}.with(q))
		lock.unlock(ctx)
		if err != nil && !fop.IsGone(err) {
			return err
		}
	}
	_, err := d.subs[data.sub].Unlink(ctx, &fop.UnlinkReq{Req: *own, Parent: dir, Name: data.Name, GFID: g,
		NotLast: true})
	if fop.Errno(err) == syscall.EBUSY {
		err = d.dropReplaced(ctx, own, dir, data)
	}
	if fop.IsGone(err) {
		return nil
	}
	return err
}

// dropReplaced removes data that has no name but its waitingName, if a rename has replaced that file. Else remove-brick
// could never be committed. The file is not replaced while another subvolume has its linkto file.
//
// Healing or a loss of power could bring the linkto file back, and the name would lead nowhere. So the subvolumes agree
// on the directory's names before, and make them durable.
func (d *distribute) dropReplaced(ctx context.Context, own *fop.Req, dir fop.GFID, data leftover) error {
	g, others := data.Iatt.GFID, slices.Collect(d.except(data.sub))
	if linked, err := d.isOnAny(ctx, own, others, g); linked || err != nil {
		return err
	}
	if err := d.decideNames(ctx, own, dir, ""); err != nil {
		return err
	}
	if err := d.makeDurableOn(ctx, own, others, dir); err != nil {
		return err
	}
	if linked, err := d.isOnAny(ctx, own, others, g); linked || err != nil {
		return err
	}
	_, err := d.subs[data.sub].Unlink(ctx, &fop.UnlinkReq{Req: *own, Parent: dir, Name: data.Name, GFID: g})
	return err
}

// isOnAny reports whether one of the subvolumes has an inode with GFID g.
func (d *distribute) isOnAny(ctx context.Context, own *fop.Req, subs []int, g fop.GFID) (bool, error) {
	for _, i := range subs {
		if _, err := d.subs[i].Lookup(ctx, &fop.LookupReq{Req: *own, GFID: g}); !fop.IsGone(err) {
			return err == nil, err
		}
	}
	return false, nil
}
