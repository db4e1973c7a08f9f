package heal_test

import (
	"testing"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// Bricks 1 and 2 write a file and remove it, while brick 0 is away. That has it under the name of a cut rename.
func TestTombstonesStayAsLongAsAStaleCopy(t *testing.T) {
	r := newRig(t, 3, false, nil)
	one, two := mkdir(t, r.client, fop.RootGFID, "one"), mkdir(t, r.client, fop.RootGFID, "two")
	f := create(t, r.client, one, "first", "old")
	r.without(0, func() {
		write(t, r.client, f, 0, []byte("new"))
		unlink(t, r.client, one, "first")
	})
	r.remount()
	rename(t, r.bricks[0], one, "first", two, "second")
	r.undecided(two)
	wantAfterDrop := func(when string, want bool) {
		t.Helper()
		r.healer.Inode(ctx, f)
		r.healer.DropTombstones(ctx, 1)
		got, err := r.bricks[1].Brick().Tombstone(ctx, &fop.TombstoneReq{Req: req(), GFID: f})
		if err != nil || got.Yes != want {
			t.Errorf("a tombstone %s: %+v, %v", when, got, err)
		}
	}

	r.hlinks[0].SetDown(true)
	wantAfterDrop("while a brick is away", true)
	r.hlinks[0].SetDown(false)
	wantAfterDrop("beside a stale copy", true)
	r.healAll()
	if names := r.list(two); len(names) > 0 {
		t.Errorf("the removed file is back: %v", names)
	}
	wantAfterDrop("after healing", false)
}

// Brick 1 has lost a new file with its power, and was not blamed for that. Brick 2 was away.
func TestLastCopyStaysWithoutTombstones(t *testing.T) {
	r := newRig(t, 3, false, nil)
	dir := mkdir(t, r.client, fop.RootGFID, "dir")
	r.remount()
	f := create(t, r.bricks[0], dir, "f", "content")
	r.undecided(dir)
	r.healAll()
	r.wantContent(f, "content")
}

// undecided gives a directory the marks of a change that was cut short while brick 2 was away.
func (r *rig) undecided(dir fop.GFID) {
	for i := range 2 {
		r.mark(i, dir, changelog.DirtyKey, changelog.One(changelog.Entry))
		r.mark(i, dir, "trusted.afr.v-client-2", changelog.One(changelog.Entry))
	}
}
