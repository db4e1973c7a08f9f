package dht

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// The tests use any client as a mover.

func (d *distribute) mover() *migrate.Mover {
	m, _ := migrate.Over(d)
	return m
}

func (d *distribute) Migrate(ctx context.Context, dir fop.GFID, name string, r migrate.Rest) (bool, uint64, error) {
	return d.mover().Migrate(ctx, dir, name, r)
}

func (d *distribute) MigrateSmall(ctx context.Context, dir fop.GFID, g migrate.Group) (int, uint64, []string) {
	return d.mover().MigrateSmall(ctx, dir, g)
}

func (d *distribute) Contents(ctx context.Context, dir fop.GFID, subvolumes []string) (*migrate.Contents, error) {
	return d.mover().Contents(ctx, dir, subvolumes)
}

// freezeAsMover marks a file with mode 0644 as a mover does whose operation has the ID 0.
func freezeAsMover(d *distribute, g fop.GFID, from, to int) error {
	own := subvols.Unnoticed()
	_, err := d.vol.Subs[from].Setxattr(ctx, &fop.SetxattrReq{Req: own, GFID: g, Internal: true,
		Xattrs: []fop.Xattr{{Name: layout.MigratingXattr, Value: []byte{10: 1, 0o244}}, d.vol.LinktoXattr(to)}})
	if err == nil {
		_, err = d.vol.Subs[from].Setattr(ctx, &fop.SetattrReq{Req: own, GFID: g, Valid: fop.SetMode, Mode: 0o3644})
	}
	return err
}

func mustLink(t *testing.T, d *distribute, g, dir fop.GFID, name string) {
	t.Helper()
	_, err := d.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: dir, Name: name})
	must(t, err)
}

// A migration was interrupted before or after its commit.
func TestDeadMoversMigrationIsRecovered(t *testing.T) {
	for want, mode := range []uint32{syscall.S_ISVTX, 0o644} {
		subs, own := newSubs(t, 2), subvols.Unnoticed()
		d := newDHT(t, subs)
		name, g := misplacedWith(t, d, fop.RootGFID, 0)
		_, marked := subs[1].Setxattr(ctx, &fop.SetxattrReq{Req: own, GFID: g, Internal: true,
			Xattrs: []fop.Xattr{d.vol.ArrivedXattr(0)}})
		_, changed := subs[1].Setattr(ctx, &fop.SetattrReq{Req: own, GFID: g, Valid: fop.SetMode, Mode: mode})
		must(t, errors.Join(freezeAsMover(d, g, 0, 1), marked, changed))
		r, err := d.finder.Find(ctx, migration.ByName(fop.Link{Parent: fop.RootGFID, Name: name}), subvols.Operation{})
		must(t, err)
		if at := holder(t, subs, g); !slices.Equal(at, []int{want}) || r.Iatt.Mode != 0o644 || !migration.AtRest(r) {
			t.Errorf("the file is on %v, want %d: %+v", at, want, r)
		}
	}
}

// A file has had more links than its brick could record, and keeps two of the unrecorded ones.
func TestUnrecordedLinksMigrate(t *testing.T) {
	subs := diskSubs(t, nil)
	d := newDHT(t, subs)
	dir, other := dirs(t, d, fop.RootGFID, "dir"), dirs(t, d, fop.RootGFID, "other")
	first, g := misplacedWith(t, d, dir, 100)
	gone := []string{first}
	for i := range fop.MostLinks + 10 {
		gone = append(gone, nameOn(d, dir, 0, fmt.Sprint("link", i, "-")))
		mustLink(t, d, g, dir, gone[i+1])
	}
	a, b := nameOn(d, dir, 1, "a"), nameOn(d, other, 1, "b")
	mustLink(t, d, g, dir, a)
	mustLink(t, d, g, other, b)
	for _, name := range gone {
		_, err := d.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: name})
		must(t, err)
	}
	if moved, _, err := d.Migrate(ctx, dir, a, nil); !moved {
		t.Fatal(err)
	}
	r, err := subs[1].Lookup(ctx, &fop.LookupReq{Req: req(), Parent: other, Name: b})
	if err != nil || r.Iatt.Size != 100 || r.Iatt.Nlink != 2 {
		t.Errorf("the other name on the target: %+v, %v", r, err)
	}
}

// While a file is being copied it gets a name that belongs on its source, so it stays. Its copy is freed, by the next
// rebalance if the mover dies.
func TestAbandonedCopyIsFreed(t *testing.T) {
	for _, dies := range []bool{false, true} {
		subs := newSubs(t, 2)
		d, m := newDHT(t, subs), newMortal(t, subs, 1, math.MaxInt)
		name, g := misplacedWith(t, d, fop.RootGFID, 1<<20)
		m.Migrate(ctx, fop.RootGFID, name, func(time.Duration, uint64) bool {
			mustLink(t, d, g, fop.RootGFID, nameOn(d, fop.RootGFID, 0, "link"))
			if dies {
				m.die()
			}
			return false
		})
		if dies {
			migrateAll(t, d, fop.RootGFID)
		}
		if r, err := subs[1].Lookup(ctx, migration.ByGFID(g)); err != nil || r.Iatt.Size != 0 {
			t.Errorf("mover dies %v: the linkto file is %+v, %v", dies, r, err)
		}
	}
}

// The cost of small files decides how long most rebalances take.
func TestCostOfSmallFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs, group := newSubs(t, 2), migrate.Group{From: 0, To: 1}
		var requests, syncs atomic.Int32
		d := ruled(t, subs, 1, func(_ int, op fop.Fop, q any) faults.Action {
			if r, ok := q.(*fop.ReleaseReq); ok && r.Sync || op == fop.OpFsync {
				syncs.Add(1)
			}
			requests.Add(1)
			return faults.Action{}
		})
		for i := range 64 {
			group.Names = append(group.Names, nameOn(d, fop.RootGFID, 1, fmt.Sprint("f", i, "-")))
			make1(t, subs[0], fop.RootGFID, group.Names[i], fop.NewGFID(), false)
		}
		time.Sleep(time.Minute) // a brick that has just started takes every directory for open
		requests.Store(0)
		moved, _, _ := d.MigrateSmall(ctx, fop.RootGFID, group)
		t.Logf("%d requests, %d syncs", requests.Load(), syncs.Load())
		if moved != 64 || requests.Load() > 64*18 || syncs.Load() > 4 {
			t.Errorf("%d of 64 files moved, or it took too many requests or syncs", moved)
		}
	})
}

// A client that remembers the file on the target deletes it without a lookup. The source's copy does not come back.
func TestCachedUnlinkAfterDeadMover(t *testing.T) {
	afterDeadMover(t, fop.TypeReg, func(t *testing.T, d *distribute, dir, g fop.GFID, name string) {
		look(t, d, fop.RootGFID, "dir")
		must(t, d.RemoveFiles(ctx, []*fop.UnlinkReq{{Req: req(), Parent: dir, Name: name, GFID: g}})[0].Err)
		if _, err := d.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: g}); !fop.IsGone(err) {
			t.Errorf("a lookup after the unlink: %v", err)
		}
	})
}
