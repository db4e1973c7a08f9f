package dht

import (
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// eachStep calls try with a client whose nth change fails, for every n until the operation needs no more. Either
// the client crashes there, or that request and the next one meet disk errors.
func eachStep(t *testing.T, try func(subs []xlator.Xlator, failing func(do func(*linked)))) {
	for _, how := range []string{"crash", "refuse", "fail after taking effect"} {
		for n, reached := int64(0), true; reached && !t.Failed(); n++ {
			subs := newSubs(t, 3)
			try(subs, func(do func(*linked)) {
				c := connect(t, subs, 7)
				var count atomic.Int64
				for _, l := range c.links {
					l.SetRule(func(op fop.Fop, _ any) (a faults.Action) {
						if op == fop.OpLookup || op == fop.OpEntrylk || op == fop.OpInodelk {
							return a
						}
						if k := count.Add(1) - 1; k >= n && how == "crash" {
							a.Err = syscall.ENOTCONN
						} else if k == n || k == n+1 {
							a.Err, a.After = syscall.EIO, how != "refuse"
						}
						return a
					})
					defer l.SetDown(true)
				}
				do(c)
				reached = count.Load() > n
			})
			if t.Failed() {
				t.Logf("%s at request %d", how, n)
			}
		}
	}
}

// TestRenameIsAtomic interrupts renames of files and directories at every step, in every placement (see TestCost).
// Whichever name is looked up first, both are as before or as after the rename, and stay so.
func TestRenameIsAtomic(t *testing.T) {
	root := fop.RootGFID
	for _, c := range []string{"00 1-", "01 2-", "00 10", "00 11", "01 00", "00 01", "00 12", "0d 0-", "0d 1-", "0d 0d",
		"0d 1d"} {
		for first := range 2 {
			t.Run(fmt.Sprint(c, " ", first), func(t *testing.T) {
				eachStep(t, func(subs []xlator.Xlator, failing func(func(*linked))) {
					d := newDHT(t, subs)
					old, g := placeEntry(t, d, "old", c[:2])
					name, _ := placeEntry(t, d, "new", c[3:])
					before, after := list(t, d, root), tree{name: g}
					var err error
					failing(func(c *linked) { err = move1(c, root, old, name) })
					readOnly := look(t, newLimited(t, subs, permit.Rights{ReadOnly: true}), root, old, name)
					names := []string{old, name, old}[first:][:2]
					seen := look(t, d, root, names...)
					if !maps.Equal(seen, after) && (err == nil || !maps.Equal(seen, before)) {
						t.Errorf("the rename returned %v; found %v, want %v or %v", err, seen, before, after)
					}
					if listed := list(t, d, root); !maps.Equal(listed, seen) ||
						!maps.Equal(look(t, d, root, names...), seen) {
						t.Errorf("found %v at first, but then %v is listed", seen, listed)
					}
					if c[1] != 'd' && !maps.Equal(readOnly, seen) {
						t.Errorf("a read-only client found %v, and others %v", readOnly, seen)
					}
				})
			})
		}
	}
}

// A name is unlinked after an interrupted rename, on bricks that refuse to remove xattrs. A stale linkto file for the
// name, as a mover may create, brings back neither of the files, although hard links keep both alive.
func TestRemovedAfterInterruptedRename(t *testing.T) {
	root := fop.RootGFID
	for _, where := range []string{"11", "01", "12"} {
		eachStep(t, func(subs []xlator.Xlator, failing func(func(*linked))) {
			d := ruled(t, subs, 1, func(_ int, op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpRemovexattr {
					a.Err = syscall.EIO
				}
				return a
			})
			hashed := int(where[0] - '0')
			old, src := placeEntry(t, d, "old", "00")
			name, dst := placeEntry(t, d, "new", where)
			for _, g := range []fop.GFID{src, dst} {
				_, err := d.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: root,
					Name: nameOn(d, root, hashed, g.String())})
				must(t, err)
			}
			failing(func(c *linked) { move1(c, root, old, name) })
			_, err := d.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: root, Name: name})
			must(t, err)
			for _, g := range []fop.GFID{src, dst} {
				if data := holder(t, subs, g)[0]; data != hashed {
					must(t, d.vol.MakeLinkto(ctx, new(req()), hashed, data, root, name, &fop.Iatt{GFID: g}))
				}
				if seen := look(t, d, root, name); len(seen) > 0 {
					t.Errorf("%s: %v is back", where, seen)
				}
			}
		})
	}
}

// A client loses the new name's lock while its commit is on the way. Recovery waits for the commit.
func TestRecoveryWaitsForCommit(t *testing.T) {
	for _, where := range []string{"1-", "11", "12"} {
		synctest.Test(t, func(t *testing.T) {
			subs := newSubs(t, 3)
			c, other := connect(t, subs, 1), connect(t, subs, 2)
			old, g := placeEntry(t, other.distribute, "old", "00")
			name, _ := placeEntry(t, other.distribute, "new", where)
			c.links[0].SetRule(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpRename {
					a.Delay = time.Minute
				}
				return a
			})
			var renaming sync.WaitGroup
			renaming.Go(func() { move1(c, fop.RootGFID, old, name) })
			synctest.Wait()
			c.links[1].SetDown(true)
			look(t, other, fop.RootGFID, name)
			renaming.Wait()
			if seen := look(t, other, fop.RootGFID, old, name); !maps.Equal(seen, tree{name: g}) {
				t.Errorf("%s: found %v", where, seen)
			}
		})
	}
}

// Some filesystems, such as ZFS before 2.2, have no RENAME_EXCHANGE.
func TestRenameWithoutExchange(t *testing.T) {
	subs := newSubs(t, 2)
	d := ruled(t, subs, 1, func(_ int, _ fop.Fop, q any) (a faults.Action) {
		if r, is := q.(*fop.RenameReq); is && r.Flags == fop.RenameExchange {
			a.Err = syscall.EINVAL
		}
		return a
	})
	old, g := placeEntry(t, d, "old", "00")
	name, _ := placeEntry(t, d, "new", "11")
	must(t, move1(d, fop.RootGFID, old, name))
	for i, sub := range subs {
		if got := list(t, sub, fop.RootGFID); !maps.Equal(got, tree{name: g}) {
			t.Errorf("subvolume %d has %v", i, got)
		}
	}
}

// Before intents, gofs parked a file under its own GFID. Such a file gets its name back, even if a stale linkto file
// is in the way, and keeps its directory from being removed.
func TestFileParkedByOlderVersion(t *testing.T) {
	subs := newSubs(t, 2)
	d, g := newDHT(t, subs), fop.NewGFID()
	dir := dirs(t, d, fop.RootGFID, "dir")
	name := nameOn(d, dir, 1, "new")
	make1(t, subs[0], dir, fmt.Sprintf(".gofs-dht-%v.%08x", g, layout.Hash(name)), g, false)
	must(t, d.vol.MakeLinkto(ctx, new(req()), 1, 0, dir, name, &fop.Iatt{GFID: g}))
	_, err := subs[0].Mknod(ctx, &fop.MknodReq{Req: subvols.Unnoticed(), Parent: dir, Name: name, GFID: fop.NewGFID(),
		Type: fop.TypeReg, Mode: syscall.S_ISVTX, Xattrs: []fop.Xattr{d.vol.LinktoXattr(1)}})
	must(t, err)
	if e := rmdir(d, fop.RootGFID, "dir"); e != syscall.ENOTEMPTY || look(t, d, dir, name)[name] != g {
		t.Errorf("rmdir: %v; the directory has %v", e, list(t, d, dir))
	}
}

// GlusterFS renamed only the first copy of a directory over an empty one, and left no record, or garbage in its place.
func TestDirectoryRenameWithoutRecord(t *testing.T) {
	for k := range 8 {
		subs, root, hashed := newSubs(t, 3), fop.RootGFID, k&1
		d := newDHT(t, subs)
		old, g := placeEntry(t, d, "old", fmt.Sprint(1-hashed, "d"))
		name, _ := placeEntry(t, d, "new", fmt.Sprint(hashed, "d"))
		for i := range 9 {
			make1(t, d, g, fmt.Sprint("f", i), fop.NewGFID(), false)
		}
		before := list(t, d, root)
		must(t, move1(subs[hashed], root, old, name))
		if k&4 != 0 {
			_, err := subs[hashed].Setxattr(ctx, &fop.SetxattrReq{Req: subvols.Unnoticed(), GFID: g, Internal: true,
				Xattrs: []fop.Xattr{{Name: layout.RenameXattr, Value: []byte("torn")}}})
			must(t, err)
		}
		seen := look(t, d, root, []string{old, name, old}[k>>1&1:][:2]...)
		if !maps.Equal(seen, before) && !maps.Equal(seen, tree{name: g}) || len(list(t, d, g)) != 9 {
			t.Errorf("case %d: found %v, with the files %v", k, seen, list(t, d, g))
		}
	}
}

// A file is created in a directory just after a rename over it has found it empty.
func TestRenameOverDirectoryThatFills(t *testing.T) {
	for on := range 2 {
		subs, root := newSubs(t, 2), fop.RootGFID
		d := newDHT(t, subs)
		old, _ := placeEntry(t, d, "old", "0d")
		name, dst := placeEntry(t, d, "new", "1d")
		before, file := list(t, d, root), nameOn(d, dst, on, "f")
		create := sync.OnceFunc(func() { make1(t, d, dst, file, fop.NewGFID(), false) })
		err := move1(ruled(t, subs, 1, func(_ int, op fop.Fop, _ any) faults.Action {
			if op == fop.OpRmdir {
				create()
			}
			return faults.Action{}
		}), root, old, name)
		if fop.Errno(err) != syscall.ENOTEMPTY || !maps.Equal(list(t, d, root), before) ||
			len(look(t, d, dst, file)) != 1 {
			t.Errorf("file on %d: the rename returned %v, and left %v", on, err, list(t, d, root))
		}
	}
}

// The bricks fill up after an interrupted rename. The name can still be unlinked.
func TestUnlinkIntentOnFullBricks(t *testing.T) {
	eachStep(t, func(subs []xlator.Xlator, failing func(func(*linked))) {
		d := newDHT(t, subs)
		old, _ := placeEntry(t, d, "old", "00")
		name, _ := placeEntry(t, d, "new", "12")
		failing(func(c *linked) { move1(c, fop.RootGFID, old, name) })
		_, err := ruled(t, subs, 1, func(_ int, op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpMknod {
				a.Err = syscall.ENOSPC
			}
			return a
		}).Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: name})
		if seen := look(t, d, fop.RootGFID, name); err != nil || len(seen) > 0 {
			t.Errorf("the unlink returned %v, and left %v", err, seen)
		}
	})
}
