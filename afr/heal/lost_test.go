package heal_test

import (
	"syscall"
	"testing"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
)

// loseDisks accepts the loss of some bricks, gives them new disks, and heals until only lost files are pending.
func (r *rig) loseDisks(dead quorum.Set) {
	r.t.Helper()
	r.remount()
	survivors := quorum.All(len(r.bricks)) &^ dead
	for i := range survivors.Each {
		must(r.t, r.healer.MarkLost(ctx, i, survivors))
	}
	for i := range dead.Each {
		r.resetBrick(i, false)
	}
	for range 100 {
		done := true
		for _, g := range r.pending() {
			s, err := r.healer.Inspect(ctx, g)
			must(r.t, err)
			done = done && s.Lost
			_, err = r.healer.Inode(ctx, g)
			must(r.t, err)
		}
		if done {
			r.remount()
			return
		}
	}
	r.t.Fatalf("still pending: %v", r.pending())
}

// wantLost checks that a file gives EIO, and has the content left once brick 1's copy is accepted.
func (r *rig) wantLost(f fop.GFID, left string) {
	r.t.Helper()
	if got, err := readAll(r.client, f); fop.Errno(err) != syscall.EIO {
		r.t.Fatalf("a lost file reads as %q, %v", got, err)
	}
	must(r.t, r.healer.Resolve(ctx, f, heal.Resolution{How: heal.SourceChild, Child: 1, Force: left == ""}))
	r.remount()
	r.wantContent(f, left)
}

// The last replica has not been filled yet, and so looks just like the new ones.
func TestLostBeforeFilled(t *testing.T) {
	for _, n := range []int{2, 3} {
		r := newRig(t, n, false, nil)
		intact, f := create(t, r.client, fop.RootGFID, "intact", "old"), create(t, r.client, fop.RootGFID, "f", "")
		r.without(1, func() { write(t, r.client, f, 0, []byte("new")) })
		r.mark(1, f, changelog.KeyPrefix+r.keys()[1], changes.One(changes.Data))
		r.loseDisks(quorum.All(n) &^ quorum.Of(1))
		r.wantContent(intact, "old")
		r.wantLost(f, "")
		r.healAll()
	}
}

// A synced file that was still open looks like an interrupted creation, but must not vanish. A linkto file has lost
// nothing.
func TestLostWhileDirty(t *testing.T) {
	r := newRig(t, 3, true, nil)
	create(t, r.client, fop.RootGFID, "linkto", "replaced by a file on another set")
	var f fop.GFID
	r.without(1, func() {
		unlink(t, r.client, fop.RootGFID, "linkto")
		f = create(t, r.client, fop.RootGFID, "f", "synced")
		ok[*fop.EntryReply](t)(r.client.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "linkto",
			GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: syscall.S_ISVTX}))
	})
	r.mark(2, f, changelog.DirtyKey, changes.One(changes.Data))
	r.loseDisks(quorum.Of(0))
	r.wantLost(f, "")
	r.healAll()
}

// Nothing but the root says that brick 1 lacks the file, and the dirty mark is also that of an interrupted creation.
func TestLostDuringRebuild(t *testing.T) {
	r := newRig(t, 3, true, nil)
	f := create(t, r.client, mkdir(t, r.client, mkdir(t, r.client, fop.RootGFID, "d"), "e"), "f", "synced")
	r.resetBrick(1, false)
	r.mark(2, f, changelog.DirtyKey, changes.One(changes.Data))
	r.loseDisks(quorum.Of(0))
	r.wantLost(f, "")
}

// Of three replicas, another one has what the stale one lacks.
func TestNothingIsLost(t *testing.T) {
	r := newRig(t, 3, false, nil)
	f := create(t, r.client, fop.RootGFID, "f", "old")
	r.without(1, func() { write(t, r.client, f, 0, []byte("new")) })
	r.loseDisks(quorum.Of(0))
	r.wantContent(f, "new")
}
