package dht

import (
	"context"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestLayoutChangesWhileRenamed: a client wants to lock all names of a directory, to change its layout, while another
// one has locked the first name of a rename there. That gets the second one nevertheless.
func TestLayoutChangesWhileRenamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := newSubs(t, 2)
		other := newMortal(t, subs, 1, math.MaxInt)
		dir := dirs(t, other.distribute, fop.RootGFID, "dir")
		name, _, _ := fileOn(t, other.distribute, dir, 0, "f", 0)
		locked, got := 0, make(chan error, 1)
		above := slices.Clone(subs)
		above[0] = &beforeLock{xlator.Pass{Child: subs[0]}, func() {
			if locked++; locked != 2 {
				return
			}
			go func() {
				l, err := other.vol.LockName(ctx, &fop.Req{Caller: req().Caller}, 0, dir, subvols.AllNames)
				if err == nil {
					l.Unlock(ctx)
				}
				got <- err
			}()
			time.Sleep(time.Second) // it waits by then
		}}
		d := newMortal(t, above, 2, math.MaxInt)
		in, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		if _, err := d.Rename(in, &fop.RenameReq{Req: req(), OldParent: dir, OldName: name, NewParent: dir,
			NewName: nameOn(other.distribute, dir, 0, "g")}); err != nil {
			t.Error(err)
		}
		if err := <-got; err != nil {
			t.Error(err)
		}
	})
}

// A rename needs a directory's copy that is missing, while another client holds the directory's name for longer than
// healing waits. The program must not get EIO for that.
func TestMissingCopyWhileNameIsHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := newSubs(t, 2)
		d, other := newDHT(t, subs), newDHT(t, subs)
		dirName, old := nameOn(d, fop.RootGFID, 1, "dir"), nameOn(d, fop.RootGFID, 0, "f")
		dir := dirs(t, d, fop.RootGFID, dirName)
		name := nameOn(d, dir, 1, "g")
		make1(t, d, fop.RootGFID, old, fop.NewGFID(), false)
		_, err := subs[0].Rmdir(ctx, &fop.RmdirReq{Req: subvols.Unnoticed(), Parent: fop.RootGFID, Name: dirName})
		must(t, err)
		lock, err := other.vol.LockName(ctx, new(subvols.Unnoticed()), 1, fop.RootGFID, dirName)
		must(t, err)
		time.AfterFunc(subvols.HealPatience*3/2, func() { lock.Unlock(ctx) })
		_, err = d.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: old, NewParent: dir,
			NewName: name})
		must(t, err)
	})
}

// A mover has written a part of a directory's layout, and is held up for longer than healing waits. The directory can
// be removed or replaced nevertheless.
func TestDirectoryGoesWhileLayoutIsHeld(t *testing.T) {
	for how, remove := range map[string]func(d *distribute) error{
		"rmdir": func(d *distribute) error {
			_, err := d.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: "dir"})
			return err
		},
		"rename": func(d *distribute) error { return move1(d, fop.RootGFID, "other", "dir") },
	} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				subs := newSubs(t, 2)
				d, mover := newDHT(t, subs), newDHT(t, subs)
				dirs(t, d, fop.RootGFID, "other")
				dir := dirs(t, d, fop.RootGFID, "dir")
				lock, err := mover.tree.LockLayout(ctx, new(subvols.Unnoticed()), dir)
				must(t, err)
				_, err = subs[1].Setxattr(ctx, &fop.SetxattrReq{Req: subvols.Unnoticed(), GFID: dir, Internal: true,
					Xattrs: []fop.Xattr{{Name: layout.Xattr, Value: layout.Entry{}.Bytes()}}})
				must(t, err)
				time.AfterFunc(subvols.HealPatience*5/2, func() { lock.Unlock(ctx) })
				must(t, remove(d))
			})
		})
	}
}

// The copy that decides a directory's rename has another name, of a rename that was interrupted. Another client holds
// that name for longer than healing waits. The program must not get EIO for that.
func TestDecidingCopyUnderHeldName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := newSubs(t, 2)
		d, other := newDHT(t, subs), newDHT(t, subs)
		root := fop.RootGFID
		name, stray, to := nameOn(d, root, 1, "dir"), nameOn(d, root, 1, "stray"), nameOn(d, root, 0, "to")
		dirs(t, d, root, name)
		_, err := subs[0].Rename(ctx, &fop.RenameReq{Req: subvols.Unnoticed(), OldParent: root, OldName: name,
			NewParent: root,
			NewName:   stray})
		must(t, err)
		lock, err := other.vol.LockName(ctx, new(subvols.Unnoticed()), 1, root, stray)
		must(t, err)
		time.AfterFunc(subvols.HealPatience*3/2, func() { lock.Unlock(ctx) })
		must(t, move1(d, root, name, to))
	})
}
