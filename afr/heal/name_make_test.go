package heal_test

import (
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// mark adds to a mark on a brick; names are those that were missed.
func (r *rig) mark(brick int, g fop.GFID, key string, by changes.Counters, names ...string) {
	r.t.Helper()
	q := &fop.XattropReq{Req: req(), GFID: g, Op: fop.XattropAdd32, Deltas: []fop.Xattr{{Name: key, Value: by.Bytes()}},
		EntryCreate: names}
	if _, err := r.bricks[brick].Xattrop(ctx, q); err != nil {
		r.t.Fatal(err)
	}
}

// healWithout heals what is pending once, while brick i is unreachable for the healer.
func (r *rig) healWithout(i int) {
	r.t.Helper()
	gs := r.pending()
	r.hlinks[i].SetDown(true)
	defer r.hlinks[i].SetDown(false)
	for _, g := range gs {
		if o, err := r.healer.Inode(ctx, g); err != nil || o.Kind == healing.Failed || o.Kind == healing.SplitBrain {
			r.t.Fatalf("healing %v without brick %d: %+v, %v", g, i, o, err)
		}
	}
}

// interruptedUnlink removes a name of the root on one brick, as an unlink that was interrupted does.
func (r *rig) interruptedUnlink(brick int, name string) {
	r.t.Helper()
	for i := range r.bricks {
		r.mark(i, fop.RootGFID, changelog.DirtyKey, changes.One(changes.Entry))
	}
	unlink(r.t, r.bricks[brick], fop.RootGFID, name)
}

// A file that one of the two copies which knew that the third is stale has lost is not made again
// from the stale one: these two would be a quorum.
func TestMakeFromAStaleCopy(t *testing.T) {
	for _, name := range []string{"before", "after"} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 3, false, nil)
			f := create(t, r.client, fop.RootGFID, "f", "old")
			r.without(0, func() { write(t, r.client, f, 0, []byte("new")) })
			r.unmount()
			r.interruptedUnlink(2, "f")
			if name == "after" { // brick 1 is there when the copy is made, and away when it is filled
				if o, err := r.healer.Inode(ctx, fop.RootGFID); err != nil || o.NamesMade != 1 {
					t.Fatalf("healing the names: %+v, %v", o, err)
				}
			}
			r.healWithout(1)
			r.healWithout(1)
			r.healAll()
			r.wantEqual()
			r.wantContent(f, "new")
		})
	}
}

func (r *rig) wantContent(f fop.GFID, want string) {
	r.t.Helper()
	a, err := r.client.Open(ctx, &fop.OpenReq{Req: req(), GFID: f})
	if err != nil {
		r.t.Fatal(err)
	}
	defer a.File.Close()
	got := make([]byte, 100)
	d, err := a.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: got})
	if err == nil {
		got = got[:d.N]
	}
	if string(got) != want {
		r.t.Errorf("the file has %q, %v, want %q", got, err, want)
	}
}

// A client that holds a lease does not take a copy that was lost and made again for the one that
// was there when it took the lease.
func TestMakeUnderALease(t *testing.T) {
	r := newRig(t, 3, false, xlator.Options{"post-op-delay-secs": "60", "read-subvolume-index": "1"})
	f := create(t, r.client, fop.RootGFID, "f", "content")
	d := mkdir(t, r.client, fop.RootGFID, "d")
	create(t, r.client, d, "in", "")
	unlink(t, r.bricks[1], d, "in")
	if _, err := r.bricks[1].Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: "d"}); err != nil {
		t.Fatal(err)
	}
	r.interruptedUnlink(1, "f")
	for range 50 {
		if o, err := r.healer.Compare(ctx, fop.RootGFID); err != nil || o.NamesMade > 0 && o.Kind <= healing.Healed {
			break
		}
	}
	if st, err := r.client.Stat(ctx, &fop.StatReq{Req: req(), GFID: f}); err != nil || st.Iatt.Size != 7 {
		t.Errorf("the file is %+v, %v; want a size of 7", st, err)
	}
	r.wantContent(f, "content")
	if _, err := r.client.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: d, Name: "in"}); err != nil {
		t.Errorf("a name in the directory: %v", err)
	}
	r.healAll()
	r.wantEqual()
}

// A file that only the arbiter has left is not made again, empty, while a brick that may have
// its content is offline. Once all are there it goes: it was being removed.
func TestMakeFromTheArbiter(t *testing.T) {
	for name, lost := range map[string][]int{"it has": {1}, "it has not": {0, 1}} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 3, true, nil)
			f := create(t, r.client, fop.RootGFID, "f", "content")
			r.unmount()
			for _, i := range lost {
				r.interruptedUnlink(i, "f")
			}
			r.healWithout(0)
			r.healAll()
			r.wantEqual()
			if len(lost) == 1 {
				r.wantContent(f, "content")
			} else if _, err := r.client.Stat(ctx, &fop.StatReq{Req: req(), GFID: f}); !fop.IsGone(err) {
				t.Errorf("a file without content: %v", err)
			}
		})
	}
}

// TestOtherType: a symbolic link takes the place, and the GFID, of a linkto file that led to it, or the other way
// round, while a brick is offline. Healing finds that also if it compares all names (everything).
func TestOtherType(t *testing.T) {
	for i := range 4 {
		migratesHere, everything := i%2 == 0, i/2 == 0
		r := newRig(t, 3, false, nil)
		g := fop.NewGFID()
		linkto := func() {
			ok[*fop.EntryReply](t)(r.client.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "f",
				GFID: g, Type: fop.TypeReg, Mode: syscall.S_ISVTX,
				Xattrs: []fop.Xattr{{Name: "trusted.glusterfs.dht.linkto", Value: []byte("v-client-9\x00")}}}))
		}
		symlink := func() {
			ok[*fop.EntryReply](t)(r.client.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f",
				GFID: g, Target: "target"}))
		}
		first, then := linkto, symlink
		if !migratesHere {
			first, then = symlink, linkto
		}
		first()
		r.without(1, func() {
			unlink(t, r.client, fop.RootGFID, "f")
			then()
		})
		r.unmount()
		if everything {
			r.mark(0, fop.RootGFID, "trusted.afr.v-client-1", changes.One(changes.Entry, changes.Data))
		}
		r.healAll()
		r.wantEqual()
	}
}

// TestWantWaitsForClients: a brick has a symbolic link with the GFID of a linkto file, under two names. It can be made
// anew only when no client is at work in the directory of the other name. A program that wants the first one waits.
func TestWantWaitsForClients(t *testing.T) {
	for _, whole := range []bool{true, false} {
		r := newRig(t, 3, false, nil)
		g, d := fop.NewGFID(), mkdir(t, r.client, fop.RootGFID, "d")
		ok[*fop.EntryReply](t)(r.client.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f",
			GFID: g, Target: "target"}))
		ok[*fop.EntryReply](t)(r.client.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: d, Name: "f"}))
		r.without(1, func() {
			unlink(t, r.client, fop.RootGFID, "f")
			unlink(t, r.client, d, "f")
			ok[*fop.EntryReply](t)(r.client.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "f",
				GFID: g, Type: fop.TypeReg, Mode: syscall.S_ISVTX}))
		})
		r.unmount()
		lock := fop.EntrylkReq{Req: req(), GFID: d, Domain: "v-replicate-0", Owner: 77, Cmd: fop.LockTry}
		ok[*fop.LockReply](t)(r.bricks[0].Entrylk(ctx, &lock))
		time.AfterFunc(100*time.Millisecond, func() {
			unlock := lock
			unlock.Cmd = fop.LockUnlock
			ok[*fop.LockReply](t)(r.bricks[0].Entrylk(ctx, &unlock))
		})
		wanted := fop.RootGFID
		if !whole {
			wanted = g
		}
		if o, err := r.healer.Want(ctx, wanted, whole); err != nil || o.Kind > healing.Healed {
			t.Errorf("Want(whole %v) = %+v, %v; want healed", whole, o, err)
		}
		r.healAll()
		r.wantEqual()
	}
}

// TestUnlinkedCopy: a file has migrated away, and a linkto file with its GFID is made. One brick has missed that, and
// still has the old file without a name, as a program has it open. It gets the name, and what the others have.
func TestUnlinkedCopy(t *testing.T) {
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "old")
	r.unmount()
	o, err := r.bricks[1].Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
	if err != nil {
		t.Fatal(err)
	}
	for i, b := range r.bricks {
		unlink(t, b, fop.RootGFID, "f")
		if i == 1 {
			continue
		}
		ok[*fop.EntryReply](t)(b.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: g,
			Type: fop.TypeReg, Mode: syscall.S_ISVTX, Xattrs: []fop.Xattr{fop.Generation(1).Xattr()}}))
		r.mark(i, fop.RootGFID, "trusted.afr.v-client-1", changes.One(changes.Entry), "f")
	}
	r.healAll()
	o.File.Close()
	r.wantEqual()
}

// Brick 0 has missed that a file migrated away and back, and brick 2 has lost its copy. The new copy must not give the
// old generation a majority. If the other two blame each other, nothing says which that is.
func TestNewCopyDecidesNoGeneration(t *testing.T) {
	for _, mutual := range []bool{false, true} {
		t.Run(fmt.Sprint("mutual blame ", mutual), func(t *testing.T) {
			r := newRig(t, 3, false, nil)
			g := create(t, r.client, fop.RootGFID, "f", "old")
			r.without(0, func() { write(t, r.client, g, 0, []byte("new")) })
			r.unmount()
			for i, b := range r.bricks[:2] {
				ok[*fop.InodeReply](t)(b.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g, Internal: true,
					Xattrs: []fop.Xattr{fop.Generation(i + 1).Xattr()}}))
			}
			everything := changes.One(changes.Data, changes.Metadata)
			if r.mark(1, g, "trusted.afr.v-client-0", everything); mutual {
				r.mark(0, g, "trusted.afr.v-client-1", everything)
			}
			unlink(t, r.bricks[2], fop.RootGFID, "f")
			for i := range 2 {
				r.mark(i, fop.RootGFID, "trusted.afr.v-client-2", changes.One(changes.Entry), "f")
			}
			for _, next := range []fop.GFID{fop.RootGFID, g, fop.RootGFID, g} {
				ok[healing.Outcome](t)(r.healer.Inode(ctx, next))
			}
			if got, err := os.ReadFile(r.dirs[1] + "/f"); string(got) != "new" {
				t.Fatalf("the only good copy has become %q, %v", got, err)
			}
			if !mutual {
				r.healAll()
				r.wantEqual()
				r.wantContent(g, "new")
			}
		})
	}
}

// The same, but only the arbiter has the new generation. Its copy is empty, and yet the evidence that brick 0 is stale.
func TestNewCopyDoesNotOutvoteTheArbiter(t *testing.T) {
	r := newRig(t, 3, true, nil)
	g := create(t, r.client, fop.RootGFID, "f", "old")
	r.without(0, func() { write(t, r.client, g, 0, []byte("new")) })
	r.unmount()
	unlink(t, r.bricks[1], fop.RootGFID, "f")
	for _, i := range []int{0, 2} {
		ok[*fop.InodeReply](t)(r.bricks[i].Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g, Internal: true,
			Xattrs: []fop.Xattr{fop.Generation(i + 1).Xattr()}}))
		r.mark(i, g, fmt.Sprint("trusted.afr.v-client-", 2-i), changes.One(changes.Data, changes.Metadata))
		r.mark(i, fop.RootGFID, "trusted.afr.v-client-1", changes.One(changes.Entry), "f")
	}
	for _, next := range []fop.GFID{fop.RootGFID, g, fop.RootGFID, g} {
		ok[healing.Outcome](t)(r.healer.Inode(ctx, next))
	}
	if got, err := os.ReadFile(r.dirs[1] + "/f"); err == nil {
		t.Errorf("the stale copy has got a majority, with %q", got)
	}
}

// outdatedBlame makes a file of which bricks 0 and 1 blame each other. Only brick 2 can tell that brick 1 is right.
func (r *rig) outdatedBlame() fop.GFID {
	f := create(r.t, r.client, fop.RootGFID, "f", "one")
	r.without(1, func() { write(r.t, r.client, f, 0, []byte("two")) })
	r.healWithout(0)
	r.without(0, func() { write(r.t, r.client, f, 0, []byte("new")) })
	return f
}

// An unlink that comes to brick 2 only does not take along what this brick knew.
func TestBlameOutlivesACopy(t *testing.T) {
	r := newRig(t, 3, false, nil)
	f := r.outdatedBlame()
	r.without(0, func() {
		r.links[1].SetRule(cut(fop.OpUnlink, syscall.EIO, false))
		if _, err := r.client.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"}); err == nil {
			t.Fatal("one brick of three has acknowledged an unlink")
		}
	})
	r.healWithout(2)
	r.healAll()
	r.wantEqual()
	r.wantContent(f, "new")
}

// If brick 2 is replaced, nothing tells which copy is right. The healer does not guess.
func TestNoGuessWithoutTheDecidingCopy(t *testing.T) {
	r := newRig(t, 3, false, nil)
	f := r.outdatedBlame()
	r.unmount()
	unlink(t, r.bricks[2], fop.RootGFID, "f")
	for i := range 2 {
		r.mark(i, fop.RootGFID, "trusted.afr.v-client-2", changes.One(changes.Data, changes.Entry))
	}
	if o, err := r.healer.Inode(ctx, fop.RootGFID); err != nil || o.NamesMade != 1 {
		t.Fatalf("healing the names: %+v, %v", o, err)
	}
	if o, err := r.healer.Inode(ctx, f); err != nil || o.Kind != healing.SplitBrain {
		t.Errorf("healing the file: %+v, %v, want a split-brain", o, err)
	}
}

// Brick 1 is stale, and still blames brick 0, which is offline, for data and attributes. Brick 2 has lost the file. It
// does not get it from brick 1: these two would be a quorum.
func TestOldBlameProvesNothing(t *testing.T) {
	r := newRig(t, 3, false, nil)
	f := create(t, r.client, fop.RootGFID, "f", "old")
	r.without(1, func() { write(t, r.client, f, 0, []byte("new")) })
	r.unmount()
	r.mark(1, f, "trusted.afr.v-client-0", changes.One(changes.Data, changes.Metadata))
	unlink(t, r.bricks[2], fop.RootGFID, "f")
	for i := range 2 {
		r.mark(i, fop.RootGFID, "trusted.afr.v-client-2", changes.One(changes.Data, changes.Entry))
	}
	r.hlinks[0].SetDown(true)
	if o, err := r.healer.Inode(ctx, fop.RootGFID); err != nil || o.NamesMade != 0 {
		t.Errorf("healing the names: %+v, %v", o, err)
	}
}

// A link fails on brick 1, after taking effect, while brick 0 is offline. Brick 1 is stale. If the new name outlives
// the old one, it has what was written.
func TestFailedLinkKeepsAGoodCopy(t *testing.T) {
	r := newRig(t, 3, false, nil)
	dir := mkdir(t, r.client, fop.RootGFID, "d")
	f := create(t, r.client, fop.RootGFID, "f", "old")
	r.without(1, func() { write(t, r.client, f, 0, []byte("new")) })
	r.without(0, func() {
		r.links[1].SetRule(cut(fop.OpLink, syscall.EIO, true))
		if _, err := r.client.Link(ctx, &fop.LinkReq{Req: req(), GFID: f, Parent: dir, Name: "g"}); err != nil {
			t.Fatalf("recovery should have found that both bricks have the link: %v", err)
		}
	})
	r.without(1, func() { r.client.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"}) })
	r.healAll()
	r.wantContent(f, "new")
}

// Brick 2 alone has a second name of a file, whose unlink was interrupted. It has also missed a write, and takes no
// part when the first name goes. The file must not live on with its old content (distributed replica 3, seed 3240).
func TestUndecidedNameOnAStaleCopy(t *testing.T) {
	for how, remove := range map[string]func(r *rig){
		"unlink": func(r *rig) { unlink(r.t, r.client, fop.RootGFID, "first") },
		"rename": func(r *rig) { rename(r.t, r.client, fop.RootGFID, "other", fop.RootGFID, "first") },
	} {
		t.Run(how, func(t *testing.T) {
			r := newRig(t, 3, false, nil)
			f, d := create(t, r.client, fop.RootGFID, "first", "old"), mkdir(t, r.client, fop.RootGFID, "d")
			r.without(1, func() {
				ok[*fop.EntryReply](t)(r.client.Link(ctx, &fop.LinkReq{Req: req(), GFID: f, Parent: d, Name: "second"}))
			})
			r.without(2, func() {
				write(t, r.client, f, 0, []byte("new"))
				create(t, r.client, fop.RootGFID, "other", "")
			})
			r.mark(2, f, "trusted.afr.v-client-1", changes.One(changes.Data, changes.Metadata)) // outdated
			r.interruptUnlink(0, d, "second")
			remove(r)
			r.remount()
			r.healWithout(0)
			r.healAll()
			r.wantEqual()
			if len(r.list(d)) > 0 {
				r.wantContent(f, "new")
			}
		})
	}
}
