package dht

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestMissingNameTakesOneRequest: after a finished rebalance only the hashed subvolume is asked for a name that nothing
// has. Programs look for many of those, such as libraries in each directory of a path.
func TestMissingNameTakesOneRequest(t *testing.T) {
	subs := newSubs(t, 3)
	asked := make([]*counted, len(subs))
	for i := range subs {
		asked[i] = &counted{Xlator: subs[i]}
		subs[i] = asked[i]
	}
	small := newDHT(t, subs[:2])
	dir := dirs(t, small, fop.RootGFID, "dir")
	for i := range 20 {
		make1(t, small, dir, fmt.Sprint("f", i), fop.NewGFID(), false)
	}
	grow(t, subs, fop.RootGFID, 3)
	grow(t, subs, dir, 3)
	migrateAll(t, newDHT(t, subs), dir)

	var user xlator.Xlator = newDHT(t, subs)
	look(t, user, dir, "f0") // it knows the directory from now on
	for _, in := range []fop.GFID{fop.RootGFID, dir} {
		for i := range 50 {
			before := total(asked)
			name := fmt.Sprint("missing", i)
			_, err := user.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: in, Name: name})
			if fop.Errno(err) != syscall.ENOENT {
				t.Fatalf("%s: %v", name, err)
			}
			if n := total(asked) - before; n != 1 {
				t.Errorf("%s in %v: %d requests, want 1", name, in, n)
			}
		}
	}
}

func total(all []*counted) (n int64) {
	for _, c := range all {
		n += c.lookups.Load()
	}
	return n
}

// A name is looked for in vain, made under the next layout, and the first layout is back. The client does not make the
// name a second time.
func TestAbsenceEndsWhenNameIsMade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := newSubs(t, 2)
		d := newDHT(t, subs)
		dir := dirs(t, d, fop.RootGFID, "dir")
		drain := func(name string) *distribute {
			mover := drainer(t, subs, name)
			if err := mover.tree.FixLayout(ctx, dir); err != nil {
				t.Fatal(err)
			}
			return mover
		}
		drain("v-dht-client-1")
		look(t, d, dir, "f")
		if err := drain("v-dht-client-0").finder.Arrange(ctx, dir); err != nil {
			t.Fatal(err)
		}
		d.tree.Outdate(dir)
		make1(t, d, dir, "f", fop.NewGFID(), false)
		end, err := drain("v-dht-client-1").finder.BeginMoves(ctx, dir) // or the client would arrange the directory
		if err != nil {
			t.Fatal(err)
		}
		defer end()
		_, err = d.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: "f", GFID: fop.NewGFID(),
			Type: fop.TypeFifo})
		if fop.Errno(err) != syscall.EEXIST {
			t.Errorf("making it again: %v, want EEXIST", err)
		}
	})
}

// A rename finds its new name nowhere, and makes it. The file migrates away, and the first layout is back. The client
// does not make the name a second time.
func TestAbsenceEndsWithRename(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := newSubs(t, 2)
		d := newMortal(t, subs, 1, math.MaxInt).distribute
		dir := dirs(t, d, fop.RootGFID, "dir")
		drain := func(name string) *distribute {
			mover := drainer(t, subs, name)
			if err := mover.tree.FixLayout(ctx, dir); err != nil {
				t.Fatal(err)
			}
			return mover
		}
		end, err := drain("v-dht-client-1").finder.BeginMoves(ctx, dir) // or the client would arrange the directory
		if err != nil {
			t.Fatal(err)
		}
		d.tree.Outdate(dir)
		make1(t, d, dir, "old", fop.NewGFID(), false)
		_, renamed := d.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: dir, OldName: "old", NewParent: dir,
			NewName: "f"})
		end()
		moved, _, err := drain("v-dht-client-0").Migrate(ctx, dir, "f", nil)
		_, dropped := subs[0].Unlink(ctx, &fop.UnlinkReq{Req: subvols.Unnoticed(), Parent: dir, Name: "f",
			OnlyLinkto: true})
		if err := errors.Join(renamed, err, dropped); err != nil || !moved {
			t.Fatalf("the file has moved: %v, %v", moved, err)
		}
		drain("v-dht-client-1")
		_, err = d.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: "f", GFID: fop.NewGFID(),
			Type: fop.TypeFifo})
		if fop.Errno(err) != syscall.EEXIST {
			t.Errorf("making it again: %v, want EEXIST", err)
		}
	})
}

// While an rmdir is under way, the directory gets another layout and a file. The copy that was removed in vain does not
// come back with its old range, which would hide the file.
func TestRmdirInVainAfterNewLayout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := newSubs(t, 2)
		d := newMortal(t, subs, 1, math.MaxInt)
		name := nameOn(d.distribute, fop.RootGFID, 0, "dir") // that copy goes last
		dir := dirs(t, d.distribute, fop.RootGFID, name)
		file := nameOn(d.distribute, dir, 1, "f")
		var once sync.Once
		d.links[1].SetRule(func(op fop.Fop, _ any) faults.Action {
			if op == fop.OpRmdir {
				once.Do(func() {
					mover := drainer(t, subs, "v-dht-client-1")
					if err := mover.tree.FixLayout(ctx, dir); err != nil {
						t.Error(err)
					}
					make1(t, mover, dir, file, fop.NewGFID(), false)
				})
			}
			return faults.Action{}
		})
		_, err := d.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: name})
		if fop.Errno(err) != syscall.ENOTEMPTY {
			t.Fatalf("rmdir: %v, want ENOTEMPTY", err)
		}
		if _, err := d.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: file}); err != nil {
			t.Errorf("the file: %v", err)
		}
	})
}

// A name is found absent. Before its create is sent, or while that is in flight, the name's range moves away, another
// client creates the name, and the range comes back. No time passes.
func TestAbsenceEndsBetweenJobs(t *testing.T) {
	for _, inFlight := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			subs := newSubs(t, 2)
			d := connect(t, subs, 1)
			dir := dirs(t, d, fop.RootGFID, "dir")
			end, err := newDHT(t, subs).finder.BeginMoves(ctx, dir) // or clients would arrange the directory
			must(t, err)
			defer end()
			drain := func(name string) { must(t, drainer(t, subs, name).tree.FixLayout(ctx, dir)) }
			drain("v-dht-client-1")
			look(t, d, dir, "f")
			meanwhile := sync.OnceFunc(func() {
				drain("v-dht-client-0")
				make1(t, newDHT(t, subs), dir, "f", fop.NewGFID(), false)
				drain("v-dht-client-1")
			})
			d.links[0].SetRule(func(op fop.Fop, _ any) faults.Action {
				if op == fop.OpMknod {
					meanwhile()
				}
				return faults.Action{}
			})
			if !inFlight {
				meanwhile()
			}
			_, err = d.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: "f", GFID: fop.NewGFID(),
				Type: fop.TypeFifo})
			if fop.Errno(err) != syscall.EEXIST {
				t.Errorf("in flight %v: the second create returned %v, want EEXIST", inFlight, err)
			}
		})
	}
}
