package dht

import (
	"maps"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A client loses its name lock while the request that makes the name is on its way to another subvolume, and dies.
// Meanwhile another client looks the name up, or removes it. If the name exists in the end, a lookup finds it.
func TestLateNameHasItsLinktoFile(t *testing.T) {
	for _, newAt := range []string{"1-", "10"} { // a link, and a rename over a file next to the data
		synctest.Test(t, func(t *testing.T) {
			subs, root := newSubs(t, 2), fop.RootGFID
			c, other := connect(t, subs, 1), connect(t, subs, 2)
			old, g := placeEntry(t, c.distribute, "old", "00")
			name, _ := placeEntry(t, c.distribute, "new", newAt)
			c.links[0].SetRule(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpLink || op == fop.OpRename {
					a.Delay = time.Second
				}
				return a
			})
			var late sync.WaitGroup
			late.Go(func() {
				if newAt == "1-" {
					c.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: root, Name: name})
				} else {
					move1(c, root, old, name)
				}
			})
			time.Sleep(time.Second / 2)
			c.links[1].SetDown(true)
			if look(t, other, root, name); newAt != "1-" {
				_, err := other.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: root, Name: name})
				must(t, err)
			}
			late.Wait()
			if stored, found := look(t, subs[0], root, name), look(t, other, root, name); !maps.Equal(stored, found) {
				t.Errorf("%s: the subvolume has %v, and a lookup finds %v", newAt, stored, found)
			}
		})
	}
}

// With one subvolume, a directory takes the place of the file that the caches know.
func TestDirectoryNeverMovesWithoutTreeLock(t *testing.T) {
	subs, root, locked := newSubs(t, 1), fop.RootGFID, false
	d := ruled(t, subs, 1, func(_ int, _ fop.Fop, q any) (_ faults.Action) {
		l, is := q.(*fop.InodelkReq)
		locked = locked || is && l.Domain == treeDomain
		return
	})
	to, g := dirs(t, d, root, "to"), dirs(t, d, root, "a")
	_, err := d.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: root, OldName: "a", NewParent: to, NewName: "a",
		Was: fop.Iatt{GFID: fop.NewGFID(), Type: fop.TypeReg, Nlink: 1}})
	if err != nil || !locked || look(t, d, to, "a")["a"] != g {
		t.Errorf("the rename returns %v; it has taken the tree lock: %v", err, locked)
	}
}

// Without RENAME_EXCHANGE, another client replaces the target of a rename while that is being parked. The rename fails.
func TestFailedRenameKeepsNewerTarget(t *testing.T) {
	subs, root := newSubs(t, 2), fop.RootGFID
	d, newer := newDHT(t, subs), fop.NewGFID()
	old, _ := placeEntry(t, d, "old", "00")
	name, _ := placeEntry(t, d, "new", "11")
	replace := sync.OnceFunc(func() {
		_, err := d.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: root, Name: name})
		must(t, err)
		make1(t, d, root, name, newer, false)
	})
	c := ruled(t, subs, 1, func(_ int, _ fop.Fop, q any) (a faults.Action) {
		switch r, is := q.(*fop.RenameReq); {
		case !is:
		case r.Flags == fop.RenameExchange:
			a.Err = syscall.EINVAL
		case r.OldName == old:
			a.Err = syscall.ENOSPC
		case r.NewName == name:
			replace()
		}
		return a
	})
	if err := move1(c, root, old, name); fop.Errno(err) != syscall.ENOSPC || look(t, d, root, name)[name] != newer {
		t.Errorf("the rename returns %v, and leaves %v instead of %v", err, list(t, d, root), newer)
	}
	if left := list(t, subs[1], root); len(left) != 1 {
		t.Errorf("the subvolume has %v", left)
	}
}

// The subvolume with the intent is removed by force. Neither an rmdir nor a rebalance deletes the parked file.
func TestParkedFileOutlivesItsIntent(t *testing.T) {
	for _, rebalances := range []bool{false, true} {
		subs, root := newSubs(t, 3), fop.RootGFID
		d, g := newDHT(t, subs), fop.NewGFID()
		dirName, dir := placeEntry(t, d, "dir", "0d")
		old, born, name := nameOn(d, dir, 0, "old"), nameOn(d, dir, 1, "born"), nameOn(d, dir, 2, "new")
		make1(t, d, dir, old, fop.NewGFID(), false)
		make1(t, d, dir, born, g, false)
		must(t, move1(d, dir, born, name))
		crashBeforeCommit(t, subs, dir, old, name)

		x, err := New(xlator.Env{Name: "v-dht"}, xlator.Options{"losses": "1"}, subs[:2])
		must(t, err)
		defer x.Close()
		d = x.(*distribute)
		_, err = d.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: root})
		must(t, err)
		_, err = d.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: old})
		must(t, err)
		if rebalances {
			_, err = d.Contents(ctx, dir, d.vol.Names)
			must(t, err)
		} else if e := rmdir(d, root, dirName); e != syscall.ENOTEMPTY {
			t.Fatalf("rmdir: %v", e)
		}
		names := slices.Collect(maps.Keys(list(t, d, dir)))
		if len(names) != 1 || look(t, d, dir, names[0])[names[0]] != g {
			t.Errorf("rebalance %v: the directory has %v", rebalances, names)
		}
	}
}
