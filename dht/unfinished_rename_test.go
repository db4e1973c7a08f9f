package dht

import (
	"fmt"
	"maps"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// An unfinishedRename of directory g is committed, but the copy on one of three subvolumes still has the old name.
type unfinishedRename struct {
	subs     []xlator.Xlator
	c        *linked // its renames still fail on that subvolume
	g        fop.GFID
	from, to string
}

// leaveCopyBehind renames a directory to a name that hashes to subvolume 0. The copy on subvolume 1 stays behind.
func leaveCopyBehind(t *testing.T, oldHashed int) *unfinishedRename {
	u := &unfinishedRename{subs: newSubs(t, 3)}
	u.c = connect(t, u.subs, 1)
	u.from = nameOn(u.c.distribute, fop.RootGFID, oldHashed, "old")
	u.to = nameOn(u.c.distribute, fop.RootGFID, 0, "new")
	u.g = dirs(t, u.c, fop.RootGFID, u.from)
	u.c.links[1].SetRule(func(op fop.Fop, _ any) (a faults.Action) {
		if op == fop.OpRename {
			a.Err = syscall.ENOTCONN
		}
		return a
	})
	if err := move1(u.c, fop.RootGFID, u.from, u.to); !fop.IsDown(err) {
		t.Fatalf("the first rename returns %v", err)
	}
	return u
}

// wantName checks that a new client lists and finds the directory under that name alone.
func (u *unfinishedRename) wantName(t *testing.T, name string) {
	t.Helper()
	x, want := newDHT(t, u.subs), tree{name: u.g}
	if got := list(t, x, fop.RootGFID); !maps.Equal(got, want) {
		t.Errorf("%v is listed, want %v", got, want)
	}
	if got := look(t, x, fop.RootGFID, u.to, u.from); !maps.Equal(got, want) {
		t.Errorf("%v is found, want %v", got, want)
	}
}

func eachOldHashed(t *testing.T, run func(*testing.T, *unfinishedRename)) {
	for oldHashed := range 3 {
		t.Run(fmt.Sprint(oldHashed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { run(t, leaveCopyBehind(t, oldHashed)) })
		})
	}
}

// A rename back must not pass for one between two names of an inode, which succeeds and changes nothing.
func TestRenameBackOverCopyLeftBehind(t *testing.T) {
	eachOldHashed(t, func(t *testing.T, u *unfinishedRename) {
		if move1(u.c, fop.RootGFID, u.to, u.from) == nil {
			u.wantName(t, u.from)
		} else {
			u.wantName(t, u.to)
		}
	})
}

// If the old name led to the directory, the kernel would answer that rename by itself.
func TestCopyLeftBehindIsNotFound(t *testing.T) {
	for why, hinder := range map[string]func(*testing.T, *unfinishedRename){
		"it cannot be moved":           func(*testing.T, *unfinishedRename) {},
		"another subvolume is offline": func(_ *testing.T, u *unfinishedRename) { u.c.links[2].SetDown(true) },
		"its new name is locked": func(t *testing.T, u *unfinishedRename) {
			_, err := connect(t, u.subs, 2).vol.LockName(ctx, new(subvols.Unnoticed()), 0, fop.RootGFID, u.to)
			must(t, err)
		},
	} {
		t.Run(why, func(t *testing.T) {
			eachOldHashed(t, func(t *testing.T, u *unfinishedRename) {
				hinder(t, u)
				_, err := u.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: u.from})
				if !fop.IsDown(err) && fop.Errno(err) != syscall.ENOENT {
					t.Errorf("a lookup of the old name returns %v", err)
				}
				if look(t, u.c, fop.RootGFID, u.to)[u.to] != u.g {
					t.Error("the new name is not found")
				}
			})
		})
	}
}

// A lookup is about to move the copy when it loses its lock. Another client moves it, and renames the directory back.
func TestLateRepairOfRename(t *testing.T) {
	eachOldHashed(t, func(t *testing.T, u *unfinishedRename) {
		late := connect(t, u.subs, 2)
		u.c.links[1].SetRule(nil)
		var came atomic.Bool
		late.links[2].SetRule(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpRelease && !came.Swap(true) { // the sync before the move
				synctest.Wait()
				late.links[0].SetDown(true)
				late.links[0].SetDown(false)
				if err := move1(u.c, fop.RootGFID, u.to, u.from); err != nil {
					t.Errorf("renaming it back: %v", err)
				}
			}
			return a
		})
		late.links[1].SetRule(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpRename {
				t.Error("the lookup moves the copy without its lock")
			}
			return a
		})
		late.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: u.to})
		u.wantName(t, u.from)
	})
}

// A client that walks a tree has the names from its listings, and looks the directories up only by their GFIDs.
func TestLookupByGFIDFinishesRename(t *testing.T) {
	eachOldHashed(t, func(t *testing.T, u *unfinishedRename) {
		look(t, u.c, fop.RootGFID, u.to) // which cannot move the copy yet
		u.c.links[1].SetRule(nil)
		_, err := u.c.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: u.g})
		must(t, err)
		for i, sub := range u.subs {
			if got := look(t, sub, fop.RootGFID, u.to, u.from); !maps.Equal(got, tree{u.to: u.g}) {
				t.Errorf("subvolume %d has %v", i, got)
			}
		}
	})
}
