package heal_test

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// A tree that was removed without a brick may be large. Clients that want the directory in which it was do not
// wait until it has gone there.
func TestTreeGoesInPieces(t *testing.T) {
	r := newRig(t, 3, false, nil)
	d := mkdir(t, r.client, fop.RootGFID, "d")
	top := mkdir(t, r.client, d, "top")
	sub := mkdir(t, r.client, top, "sub")
	kept := create(t, r.client, top, "kept", "has another name")
	ok[*fop.EntryReply](t)(r.client.Link(ctx, &fop.LinkReq{Req: req(), GFID: kept, Parent: d, Name: "other"}))
	const files = 50
	for k := range files {
		create(t, r.client, sub, fmt.Sprint("f", k), "")
	}
	r.without(1, func() {
		for k := range files {
			unlink(t, r.client, sub, fmt.Sprint("f", k))
		}
		rmdir(t, r.client, top, "sub")
		unlink(t, r.client, top, "kept")
		rmdir(t, r.client, d, "top")
		create(t, r.client, d, "top", "is a file now")
	})
	r.remount()
	var locks atomic.Int64
	r.hlinks[1].SetRule(func(_ fop.Fop, q any) faults.Action {
		switch q := q.(type) {
		case *fop.EntrylkReq:
			if q.GFID == d && q.Cmd != fop.LockUnlock {
				locks.Add(1)
			}
		case *fop.UnlinkReq:
			return faults.Action{Delay: 10 * time.Millisecond}
		}
		return faults.Action{}
	})
	if o, err := r.healer.Inode(ctx, d); err != nil || o.Kind != healing.Healed {
		t.Errorf("healing the directory: %+v, %v", o, err)
	}
	if n := locks.Load(); n < 5 {
		t.Errorf("the directory was locked %d times while half a second's work was done in it", n)
	}
	r.hlinks[1].SetRule(nil)
	r.healAll()
	r.wantEqual()
}

// A rename over an empty directory came to brick 1 only, and is taken back. That brick cannot make the other directory
// again. It does not pass for a copy that has all names.
func TestGapIsBlamed(t *testing.T) {
	r := newRig(t, 3, false, nil)
	mkdir(t, r.client, fop.RootGFID, "a")
	mkdir(t, r.client, fop.RootGFID, "b")
	r.without(2, func() {
		r.links[0].SetRule(cut(fop.OpRename, syscall.EIO, false))
		if _, err := r.client.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "a",
			NewParent: fop.RootGFID, NewName: "b"}); err == nil {
			t.Fatal("one brick of three has acknowledged a rename")
		}
	})
	r.hlinks[1].SetRule(cut(fop.OpMkdir, syscall.ENOSPC, false))
	if _, err := r.healer.Inode(ctx, fop.RootGFID); err != nil {
		t.Fatal(err)
	}
	const key = "trusted.afr.v-client-1"
	root, err := r.bricks[0].Lookup(ctx, &fop.LookupReq{Req: req(), GFID: fop.RootGFID, Want: []string{key}})
	if err != nil {
		t.Fatal(err)
	}
	value, _ := fop.XattrOf(root.Xattrs, key)
	blame, _ := changes.Parse(value)
	_, err = r.bricks[1].Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "b"})
	if err != nil && blame[changes.Entry] == 0 {
		t.Errorf("brick 1 is not blamed, and says of b: %v", err)
	}
	r.hlinks[1].SetRule(nil)
	r.healAll()
	r.wantEqual()
}

// As in TestGapIsBlamed, but the stale brick 2 still blames brick 1 for the directory. Clients believe brick 1 in spite
// of that. So it is blamed for the gap, too (arbiter, seed 1000000707).
func TestGapBesideOldBlame(t *testing.T) {
	r := newRig(t, 3, false, nil)
	mkdir(t, r.client, fop.RootGFID, "a")
	dir := mkdir(t, r.client, fop.RootGFID, "dir")
	mkdir(t, r.client, dir, "b")
	r.without(2, func() {
		r.links[0].SetRule(cut(fop.OpRename, syscall.EIO, false))
		if _, err := r.client.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "a",
			NewParent: dir, NewName: "b"}); err == nil {
			t.Fatal("one brick of three has acknowledged a rename")
		}
	})
	old := fop.Xattr{Name: "trusted.afr.v-client-1", Value: changes.One(changes.Entry).Bytes()}
	if _, err := r.bricks[2].Xattrop(ctx, &fop.XattropReq{Req: req(), GFID: dir, Op: fop.XattropAdd32,
		Deltas: []fop.Xattr{old}}); err != nil {
		t.Fatal(err)
	}
	if _, err := r.healer.Inode(ctx, fop.RootGFID); err != nil {
		t.Fatal(err)
	}
	if _, err := r.client.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: "b"}); err != nil {
		t.Errorf("looking up b: %v", err)
	}
	r.healAll()
	r.wantEqual()
}

// Brick 1 has missed a write, and brick 2 a rename. Then an unlink comes to brick 0 only. The copy on brick 2 is the
// last good one, and does not go with its stale name while brick 1 is offline.
func TestLastGoodCopyUnderAStaleName(t *testing.T) {
	r := newRig(t, 3, false, nil)
	from, to := mkdir(t, r.client, fop.RootGFID, "from"), mkdir(t, r.client, fop.RootGFID, "to")
	f := create(t, r.client, from, "f", "old")
	r.without(1, func() { write(t, r.client, f, 0, []byte("new")) })
	r.without(2, func() { rename(t, r.client, from, "f", to, "f") })
	r.links[1].SetRule(cut(fop.OpUnlink, syscall.EIO, false))
	if _, err := r.client.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: to, Name: "f"}); err == nil {
		t.Fatal("one brick of three has acknowledged an unlink")
	}
	r.unmount()
	r.hlinks[1].SetDown(true)
	if _, err := r.healer.Inode(ctx, from); err != nil {
		t.Fatal(err)
	}
	r.hlinks[1].SetDown(false)
	r.healAll()
	r.wantEqual()
	r.wantContent(f, "new")
}

// A healer has listed brick 0, and lets others have the directory. A client heals one name, and what that led to stays
// parked there. The healer has not seen it, and must leave a mark (replica 3, seed 23915).
func TestParkedBehindAHealer(t *testing.T) {
	for name, differ := range map[string]func(*testing.T, *rig){
		"blamed": func(t *testing.T, r *rig) {
			r.without(0, func() { rename(t, r.client, fop.RootGFID, "a", fop.RootGFID, "b") })
		},
		"dirty": func(t *testing.T, r *rig) {
			rename(t, r.bricks[0], fop.RootGFID, "a", fop.RootGFID, "b") // without a record, as GlusterFS does it
			for i := range r.bricks {
				r.mark(i, fop.RootGFID, changelog.DirtyKey, changes.One(changes.Entry))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 3, false, nil)
			create(t, r.client, fop.RootGFID, "a", "one")
			create(t, r.client, fop.RootGFID, "b", "two")
			r.remount()
			differ(t, r)
			r.unmount()
			other, links := r.newHealer(3, heal.PolicyNone)
			links[0].SetRule(cut(fop.OpUnlink, syscall.EIO, false))
			var came atomic.Bool
			r.hlinks[1].SetRule(func(_ fop.Fop, q any) (a faults.Action) {
				if o, is := q.(*fop.OpendirReq); is && o.GFID == fop.RootGFID && !came.Swap(true) {
					if err := other.BeforeRepeat(ctx, fop.Link{Parent: fop.RootGFID, Name: "b"}); err != nil {
						t.Error(err)
					}
				}
				return a
			})
			r.healer.Short = 1 // the directory is listed without its lock
			if _, err := r.healer.Compare(ctx, fop.RootGFID); err != nil || !came.Load() {
				t.Fatalf("healing the directory: %v; or it was not listed", err)
			}
			r.healAll()
			r.wantEqual()
		})
	}
}
