package dht

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"syscall"
	"testing"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// interruptedRenames has a rename of "old" over "new" stopped at each request, wherever the data of both files is. No
// client has looked at the names when then is called.
func interruptedRenames(t *testing.T, then func(subs []xlator.Xlator, src fop.GFID)) {
	for birth := range 36 {
		for left, dead := 0, true; dead && !t.Failed(); left++ {
			subs := newSubs(t, 3)
			first, src := newDHT(t, subs), fop.NewGFID()
			born := func(as, name string, g fop.GFID) {
				make1(t, first, fop.RootGFID, as, g, false)
				if err := move1(first, fop.RootGFID, as, name); err != nil {
					t.Fatal(err)
				}
			}
			born(fmt.Sprint("a", birth/6), "old", src)
			born(fmt.Sprint("b", birth%6), "new", fop.NewGFID())
			m := newMortal(t, subs, 7, left)
			move1(m, fop.RootGFID, "old", "new")
			dead = m.die()
			if then(subs, src); t.Failed() {
				t.Logf("born as a%d and b%d, stopped after %d requests", birth/6, birth%6, left)
			}
		}
	}
}

// Another file is renamed over the old name of a rename that was interrupted. The new name keeps a file.
func TestSecondRenameKeepsTheFirst(t *testing.T) {
	for birth := range 3 {
		interruptedRenames(t, func(subs []xlator.Xlator, _ fop.GFID) {
			d, other := newDHT(t, subs), fmt.Sprint("c", birth)
			make1(t, d, fop.RootGFID, other, fop.NewGFID(), false)
			if err := move1(d, fop.RootGFID, other, "old"); err != nil {
				t.Fatal(err)
			}
			if len(look(t, d, fop.RootGFID, "new")) == 0 {
				t.Error("the new name is gone")
			}
		})
	}
}

// A subvolume is drained after a rename was interrupted. No data stays there, which would keep commit from it.
func TestDrainAfterInterruptedRename(t *testing.T) {
	for leaving := range 3 {
		interruptedRenames(t, func(subs []xlator.Xlator, src fop.GFID) {
			name := fmt.Sprint("v-dht-client-", leaving)
			mover := drainer(t, subs, name)
			if err := mover.tree.FixLayout(ctx, fop.RootGFID); err != nil {
				t.Fatal(err)
			}
			in, err := mover.Contents(ctx, fop.RootGFID, []string{name})
			if err != nil || len(in.Stuck) > 0 {
				t.Fatal(in, err)
			}
			for _, g := range in.Misplaced {
				for _, file := range g.Names {
					if _, _, err := mover.Migrate(ctx, fop.RootGFID, file, nil); err != nil {
						t.Errorf("migrating %s: %v", file, err)
					}
				}
			}
			if err := mover.finder.Arrange(ctx, fop.RootGFID); err != nil {
				t.Fatal(err)
			}
			seen := look(t, mover, fop.RootGFID, "old", "new")
			if seen["new"].IsZero() || seen["old"] != src && seen["new"] != src {
				t.Errorf("there is %v", seen)
			}
			for g := range maps.Values(seen) {
				if at, err := mover.finder.DataOf(ctx, new(req()), g); err != nil || at == leaving {
					t.Errorf("%v of %v is on subvolume %d: %v", g, seen, at, err)
				}
			}
			must(t, mover.vol.EachEntry(ctx, new(req()), leaving, fop.RootGFID, func(e *fop.Dirent) {
				if !e.Iatt.IsDir() && !subvols.IsLinkto(e) {
					t.Errorf("%s is left on subvolume %d", e.Name, leaving)
				}
			}))
		})
	}
}

// A rename that cannot be ended, as the disks are full, does not keep a mover from the other files.
func TestStuckRenameIsTold(t *testing.T) {
	stuck := 0
	interruptedRenames(t, func(subs []xlator.Xlator, _ fop.GFID) {
		mover := newMortal(t, subs, 8, 0)
		for _, l := range mover.links {
			l.SetRule(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpRename {
					a.Err = syscall.ENOSPC
				}
				return a
			})
		}
		in, err := mover.Contents(ctx, fop.RootGFID, mover.vol.Names)
		if err != nil {
			t.Fatal(err)
		}
		stuck += len(in.Stuck)
	})
	if stuck == 0 {
		t.Error("no rename was told of")
	}
}

// drainer is a client that takes all ranges from a subvolume.
func drainer(t *testing.T, subs []xlator.Xlator, name string) *distribute {
	x, err := New(xlator.Env{Name: "v-dht"}, xlator.Options{"decommissioned-bricks": name}, subs)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { x.Close() })
	return x.(*distribute)
}

// A rename was interrupted. Then a mover marks the file, and dies. Programs do not see the mark in the file's mode.
func TestInterruptedRenameOfMarkedFile(t *testing.T) {
	interruptedRenames(t, func(subs []xlator.Xlator, src fop.GFID) {
		d, from := newDHT(t, subs), holder(t, subs, src)[0]
		if err := freezeAsMover(d, src, from, (from+1)%len(subs)); err != nil {
			t.Fatal(err)
		}
		r, err := d.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "new"})
		if err != nil {
			t.Fatal(err)
		}
		if r.Iatt.Mode != 0o644 {
			t.Errorf("the mode is %o, want 644", r.Iatt.Mode)
		}
	})
}

// staleLinkto makes a linkto file on subvolume i, of a file that does not exist. It returns the name, which belongs on
// another subvolume.
func staleLinkto(t *testing.T, d *distribute, i int) string {
	t.Helper()
	name := elsewhere(d, fop.RootGFID, i, "new")
	if _, err := d.vol.Subs[i].Mknod(ctx, &fop.MknodReq{Req: subvols.Unnoticed(), Parent: fop.RootGFID, Name: name,
		GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: syscall.S_ISVTX,
		Xattrs: []fop.Xattr{d.vol.LinktoXattr((i + 1) % len(d.vol.Subs))}}); err != nil {
		t.Fatal(err)
	}
	return name
}

// A file is removed while it is renamed. Its subvolume has a stale linkto file under the new name. That is no sign
// that the rename was done, and the program is told what happened.
func TestRenameBesideStaleLinkto(t *testing.T) {
	subs := newSubs(t, 3)
	m, g := newMortal(t, subs, 7, 1000), fop.NewGFID()
	make1(t, m, fop.RootGFID, "old", g, false)
	data := holder(t, subs, g)[0]
	name := staleLinkto(t, m.distribute, data)
	m.links[data].SetRule(func(op fop.Fop, _ any) faults.Action {
		if op == fop.OpRename {
			subs[data].Unlink(ctx, &fop.UnlinkReq{Req: subvols.Unnoticed(), Parent: fop.RootGFID, Name: "old"})
		}
		return faults.Action{}
	})
	if err := move1(m, fop.RootGFID, "old", name); fop.Errno(err) != syscall.ENOENT {
		t.Errorf("the rename: %v, want ENOENT", err)
	}
	if seen := look(t, m, fop.RootGFID, "old", name); len(seen) > 0 {
		t.Errorf("there is %v", seen)
	}
}

// A stale linkto file on a file's subvolume does not keep the file from getting that name.
func TestLinkBesideStaleLinkto(t *testing.T) {
	subs := newSubs(t, 3)
	d, g := newDHT(t, subs), fop.NewGFID()
	make1(t, d, fop.RootGFID, "old", g, false)
	name := staleLinkto(t, d, holder(t, subs, g)[0])
	_, err := d.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: fop.RootGFID, Name: name})
	if seen := look(t, d, fop.RootGFID, name); err != nil || seen[name] != g {
		t.Errorf("the link: %v; there is %v", err, seen)
	}
}

// A file has left its name's subvolume. The old inode is still there, marked, and has only a hidden name. It does not
// keep the name from getting a linkto file.
func TestOldInodeInTheWayOfLinkto(t *testing.T) {
	subs := newSubs(t, 3)
	d, g, own := newDHT(t, subs), fop.NewGFID(), subvols.Unnoticed()
	make1(t, d, fop.RootGFID, "old", g, false)
	data := holder(t, subs, g)[0]
	name, hashed := "", data
	for hashed == data {
		name += "n"
		hashed, _ = d.tree.HashedOf(ctx, &own, fop.RootGFID, name)
	}
	if err := move1(subs[data], fop.RootGFID, "old", name); err != nil {
		t.Fatal(err)
	}
	standIn := &fop.Iatt{GFID: fop.NewGFID()}
	make1(t, subs[hashed], fop.RootGFID, subvols.HiddenName(g), g, false)
	if err := errors.Join(freezeAsMover(d, g, hashed, data),
		d.vol.MakeLinkto(ctx, &own, hashed, data, fop.RootGFID, name, standIn)); err != nil {
		t.Fatal(err)
	}

	for range 2 { // the first lookup clears the way
		if seen := look(t, d, fop.RootGFID, name); seen[name] != g {
			t.Errorf("there is %v", seen)
		}
	}
	if at := holder(t, subs, g); len(at) != 1 || look(t, subs[hashed], fop.RootGFID, name)[name] != g {
		t.Errorf("the file is on subvolumes %v, or its name has no linkto file", at)
	}
}

// undecided is a replica set that undoes a rename in the root when its replicas are told to agree.
type undecided struct {
	xlator.Pass
	old, name string
}

func (u *undecided) Decide(ctx context.Context, q *fop.DecideReq) (*fop.Answer, error) {
	if q.What == fop.DecideNames {
		move1(u.Child, fop.RootGFID, u.name, u.old)
	}
	return u.Child.Decide(ctx, q)
}

// The commit of an interrupted rename is only on the replica that is read, and healing undoes it. The replaced file
// must still be there then.
func TestInterruptedRenameOnOneReplica(t *testing.T) {
	subs := newSubs(t, 2)
	c := connect(t, subs, 1)
	old, _ := placeEntry(t, c.distribute, "old", "00")
	name, _ := placeEntry(t, c.distribute, "new", "11")
	before := list(t, c, fop.RootGFID)
	c.links[0].SetRule(func(op fop.Fop, _ any) faults.Action {
		if op == fop.OpRename {
			c.links[1].SetDown(true)
		}
		return faults.Action{}
	})
	move1(c, fop.RootGFID, old, name)
	set := &undecided{xlator.Pass{Child: subs[0]}, old, name}
	if seen := look(t, newDHT(t, []xlator.Xlator{set, subs[1]}), fop.RootGFID, name, old); !maps.Equal(seen, before) {
		t.Errorf("found %v, want %v", seen, before)
	}
}

// A rename over another file was interrupted, and is tried again, in vain. The subvolume with the data has a stale
// linkto file under the new name. That name keeps a file.
func TestInterruptedRenameFailsAgain(t *testing.T) {
	interruptedRenames(t, func(subs []xlator.Xlator, src fop.GFID) {
		m := newMortal(t, subs, 8, 1000)
		data := holder(t, subs, src)[0]
		subs[data].Mknod(ctx, &fop.MknodReq{Req: subvols.Unnoticed(), Parent: fop.RootGFID, Name: "new",
			GFID: fop.NewGFID(),
			// Or EEXIST.
			Type: fop.TypeReg, Mode: syscall.S_ISVTX, Xattrs: []fop.Xattr{m.vol.LinktoXattr((data + 1) % 3)}})
		m.links[data].SetRule(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpRename {
				a.Err = syscall.EIO
			}
			return a
		})
		move1(m, fop.RootGFID, "old", "new")
		if seen := look(t, newDHT(t, subs), fop.RootGFID, "old", "new"); seen["new"].IsZero() {
			t.Errorf("there is %v", seen)
		}
	})
}

// halfLinks is a subvolume that makes its first link, and says that only some replicas have.
type halfLinks struct {
	xlator.Pass
	once sync.Once
}

func (h *halfLinks) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	r, err := h.Child.Link(ctx, q)
	h.once.Do(func() { r, err = nil, &fop.HalfDone{Why: syscall.EREMCHG} })
	return r, err
}

// A replica set refuses a link, as one replica says that the file has moved. Another one has made it, and healing keeps
// it. The next try meets its own name, which is not EEXIST.
func TestLinkMeetsItsOwnName(t *testing.T) {
	for k := range 6 { // the name belongs where the file is, or elsewhere
		subs := newSubs(t, 3)
		for i := range subs {
			subs[i] = &halfLinks{Pass: xlator.Pass{Child: subs[i]}}
		}
		d, g, name := newDHT(t, subs), fop.NewGFID(), fmt.Sprint("new", k)
		make1(t, d, fop.RootGFID, "old", g, false)
		_, err := d.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: fop.RootGFID, Name: name})
		if seen := look(t, d, fop.RootGFID, name); err != nil || seen[name] != g {
			t.Errorf("the link as %s: %v; there is %v", name, err, seen)
		}
	}
}

// A lookup gives a file its name back, which a rename was about to replace. The file keeps its ctime: else the mount's
// next process would take it for another client's, and give the rename up.
func TestLookupAfterInterruptedRenameKeepsCtime(t *testing.T) {
	const late = 4e9
	interruptedRenames(t, func(subs []xlator.Xlator, _ fop.GFID) {
		d := newDHT(t, subs)
		r, err := d.Lookup(ctx, &fop.LookupReq{Req: reqAt(late), Parent: fop.RootGFID, Name: "new"})
		must(t, err)
		if attributesOf(t, d, r.Iatt.GFID).Ctime.Sec == late {
			t.Error("the file has the time of the lookup")
		}
	})
}

// After a drain, a client that has forgotten the subvolume changes a directory's mode. One that still knows it does not
// undo that.
func TestChmodWhileSubvolumeGoes(t *testing.T) {
	for _, n := range []int{2, 3} {
		subs := newSubs(t, n)
		first := newDHT(t, subs)
		name := nameOn(first, fop.RootGFID, n-1, "d")
		dir, behind := dirs(t, first, fop.RootGFID, name), drainer(t, subs, fmt.Sprint("v-dht-client-", n-1))
		for _, g := range []fop.GFID{fop.RootGFID, dir} {
			must(t, behind.tree.FixLayout(ctx, g))
			must(t, behind.finder.Arrange(ctx, g))
		}
		ahead := newDHT(t, subs[:n-1])
		_, err := ahead.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: dir, Valid: fop.SetMode, Mode: 0o700})
		must(t, err)
		for _, d := range []*distribute{behind, ahead} {
			if mode := attributesOf(t, d, dir).Mode; mode != 0o700 {
				t.Errorf("with %d of %d subvolumes its mode is %o", len(d.vol.Subs), n, mode)
			}
		}
	}
}
