package dht

import (
	"fmt"
	"maps"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// crossingRenames creates a/c and b/d/e, and returns "mv a b/d/e/" and "mv b/d a/c/", which commit on subvolumes 0 and
// 1. The old names of a and d hash to the subvolumes given.
func crossingRenames(t *testing.T, x *distribute, aOn, dOn int) (moves [2]*fop.RenameReq, moved [2]fop.GFID) {
	root := fop.RootGFID
	b := dirs(t, x, root, "b")
	aName, dName := nameOn(x, root, aOn, "a"), nameOn(x, b, dOn, "d")
	a, d := dirs(t, x, root, aName), dirs(t, x, b, dName)
	c, e := dirs(t, x, a, "c"), dirs(t, x, d, "e")
	return [2]*fop.RenameReq{
		{Req: req(), OldParent: root, OldName: aName, NewParent: e, NewName: nameOn(x, e, 0, "a")},
		{Req: req(), OldParent: b, OldName: dName, NewParent: c, NewName: nameOn(x, c, 1, "d")},
	}, [2]fop.GFID{a, d}
}

// pathsOn returns everything below a directory of a tree that has only directories.
func pathsOn(t *testing.T, x xlator.Xlator, dir fop.GFID, prefix string) tree {
	all := tree{}
	for name, g := range list(t, x, dir) {
		all[prefix+name] = g
		maps.Copy(all, pathsOn(t, x, g, prefix+name+"/"))
	}
	return all
}

// checkOneTree checks that both subvolumes have the five directories of crossingRenames in the same places.
func checkOneTree(t *testing.T, subs []xlator.Xlator) {
	t.Helper()
	first, second := pathsOn(t, subs[0], fop.RootGFID, ""), pathsOn(t, subs[1], fop.RootGFID, "")
	if len(first) != 5 || !maps.Equal(first, second) {
		t.Errorf("the subvolumes have different trees:\n%v\n%v", first, second)
	}
}

func TestCrossingRenames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := newSubs(t, 2)
		clients := []*linked{connect(t, subs, 1), connect(t, subs, 2)}
		moves, _ := crossingRenames(t, clients[0].distribute, 0, 1)
		for _, c := range clients {
			for _, l := range c.links {
				l.SetRule(func(op fop.Fop, _ any) (a faults.Action) {
					if op == fop.OpRename {
						a.Delay = time.Second / 10
					}
					return a
				})
			}
		}
		got := xlator.Each(2, func(i int) (*fop.RenameReply, error) { return clients[i].Rename(ctx, moves[i]) })
		if a, b := fop.Errno(got[0].Err), fop.Errno(got[1].Err); min(a, b) != 0 || max(a, b) != syscall.EINVAL {
			t.Errorf("the renames return %v and %v, want one success and one EINVAL", got[0].Err, got[1].Err)
		}
		checkOneTree(t, subs)
	})
}

// The first client dies after its commit, so the subvolume that commits the second rename has not heard of it.
func TestRenameCrossesInterruptedRename(t *testing.T) {
	subs := newSubs(t, 2)
	first, second := connect(t, subs, 1), connect(t, subs, 2)
	moves, _ := crossingRenames(t, second.distribute, 0, 1)
	first.links[1].SetRule(func(op fop.Fop, _ any) (a faults.Action) {
		if op == fop.OpRename {
			a.Err = syscall.ENOTCONN
		}
		return a
	})
	if _, err := first.Rename(ctx, moves[0]); !fop.IsDown(err) {
		t.Fatalf("the first rename returns %v", err)
	}
	if _, err := second.Rename(ctx, moves[1]); fop.Errno(err) != syscall.EINVAL {
		t.Errorf("the second rename returns %v, want EINVAL", err)
	}
	checkOneTree(t, subs)
}

// newLoop returns two subvolumes, each of which has committed one of the crossing renames.
func newLoop(t *testing.T, aOn, dOn int) []xlator.Xlator {
	subs := newSubs(t, 2)
	moves, moved := crossingRenames(t, newDHT(t, subs), aOn, dOn)
	for i, q := range moves {
		record := layout.Rename{}.Next(fop.Link{Parent: q.NewParent, Name: q.NewName})
		_, err := subs[i].Setxattr(ctx, &fop.SetxattrReq{Req: subvols.Unnoticed(), GFID: moved[i],
			Internal: true, Xattrs: []fop.Xattr{record.Xattr()}})
		must(t, err)
		_, err = subs[i].Rename(ctx, q)
		must(t, err)
	}
	return subs
}

func TestCompareRepairsLoop(t *testing.T) {
	for hashes := range 4 {
		t.Run(fmt.Sprint(hashes), func(t *testing.T) {
			subs := newLoop(t, hashes/2, hashes%2)
			found := 0
			must(t, newDHT(t, subs).tree.Compare(ctx, fop.RootGFID, "/", func(d directory.Difference) {
				if found++; d.Err != nil {
					t.Errorf("%s: %v", d.Path, d.Err)
				}
			}))
			if found == 0 {
				t.Error("no difference was reported")
			}
			checkOneTree(t, subs)
		})
	}
}

func TestCompareEndsInLoopThatStays(t *testing.T) {
	c, requests := connect(t, newLoop(t, 0, 1), 1), atomic.Int32{}
	for _, l := range c.links {
		l.SetRule(func(op fop.Fop, _ any) (a faults.Action) {
			if requests.Add(1) > 5000 {
				a.Err = syscall.ELOOP
			} else if op == fop.OpSetxattr || op == fop.OpRename {
				a.Err = syscall.EROFS
			}
			return a
		})
	}
	left := 0
	must(t, c.tree.Compare(ctx, fop.RootGFID, "/", func(d directory.Difference) {
		if d.Err != nil {
			left++
		}
	}))
	if left == 0 {
		t.Error("no difference was reported")
	}
}

// The tree lock is on the root, and the walk from the destination ends there too.
func TestLimitedClientMovesDirectory(t *testing.T) {
	confined := rootSquash
	confined.Dirs = []string{"/home/ann"}
	for _, rights := range []permit.Rights{rootSquash, {Dirs: confined.Dirs}, confined} {
		for width := 1; width <= 2; width++ {
			subs := newSubs(t, width)
			server := newDHT(t, subs)
			home := dirs(t, server, fop.RootGFID, "home")
			ann := dirs(t, server, home, "ann")
			from, to := dirs(t, server, ann, "from"), dirs(t, server, ann, "to")
			g := dirs(t, server, from, "d")
			if giveToRoot(t, server, home, 0o711); rights.Dirs != nil {
				giveToRoot(t, server, home, 0o700)
			}
			_, err := newLimited(t, subs, rights).Rename(ctx,
				&fop.RenameReq{Req: req(), OldParent: from, OldName: "d", NewParent: to, NewName: "d"})
			if err != nil || look(t, newDHT(t, subs), to, "d")["d"] != g {
				t.Errorf("%+v on %d subvolumes: %v", rights, width, err)
			}
		}
	}
}
