package heal_test

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// corrupt replaces the contents of file "f" directly on a brick. The times that clients see stay the same.
func (r *rig) corrupt(brick int, text string) {
	r.remount()
	must(r.t, os.WriteFile(r.dirs[brick]+"/f", []byte(text), 0))
}

// wantCopies checks the contents of file "f" on the first bricks.
func (r *rig) wantCopies(want ...string) {
	r.t.Helper()
	for i := range want {
		if got, err := os.ReadFile(r.dirs[i] + "/f"); err != nil || string(got) != want[i] {
			r.t.Fatalf("brick %d has %.20q, %v; want %.20q", i, got, err, want[i])
		}
	}
}

// wantSplitBrain checks that a full heal reports a split-brain, and that later heals do not decide it either.
func (r *rig) wantSplitBrain(g fop.GFID) {
	r.t.Helper()
	for range 2 {
		if o, err := r.healer.Compare(ctx, g); err != nil || o.Kind != healing.SplitBrain {
			r.t.Fatalf("full heal: %+v, %v; want a split-brain", o, err)
		}
		if o, err := r.healer.Inode(ctx, g); err != nil || o.Kind != healing.SplitBrain {
			r.t.Fatalf("index heal: %+v, %v; want a split-brain", o, err)
		}
	}
	if got := r.pending(); len(got) != 1 || got[0] != g {
		r.t.Fatalf("the index lists %v, want %v", got, g)
	}
}

func TestFullHealFollowsMajority(t *testing.T) {
	large := string(random(9<<20, 1))
	for name, c := range map[string]struct {
		good, bad string
		brick     int
		dirty     bool
	}{
		"first brick": {good: "good", bad: "gold"},
		"last brick":  {good: "good", bad: "gold", brick: 2},
		"longer":      {good: "good", bad: "goodness", brick: 1},
		"empty":       {good: "good"},
		"large":       {good: large + "a", bad: large + "b"},
		"dirty":       {good: "good", bad: "gold", dirty: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 3, false, nil)
			g := create(t, r.client, fop.RootGFID, "f", c.good)
			r.corrupt(c.brick, c.bad)
			for i := 0; c.dirty && i < 3; i++ {
				r.mark(i, g, changelog.DirtyKey, changes.One(changes.Data))
			}
			if o, err := r.healer.Compare(ctx, g); err != nil || o.Kind != healing.Healed {
				t.Errorf("full heal: %v, %v", o.Kind, err)
			}
			r.wantCopies(c.good, c.good, c.good)
			if kept, _ := filepath.Glob(r.dirs[c.brick] + "/.glusterfs/gofs-evidence/*"); kept == nil {
				t.Error("the outvoted bytes were not kept")
			}
			r.wantEqual()
		})
	}
}

// An outvoted copy is neither read nor overwritten while its brick cannot keep the old bytes.
func TestOutvotedCopyWaitsForEvidence(t *testing.T) {
	for _, bad := range []string{"gold", "goodness"} {
		r := newRig(t, 3, false, xlator.Options{"read-subvolume-index": "0"})
		g := create(t, r.client, fop.RootGFID, "f", "good")
		r.corrupt(0, bad)
		evidence := r.dirs[0] + "/.glusterfs/gofs-evidence"
		must(t, os.WriteFile(evidence, nil, 0o600)) // in the directory's way
		if o, err := r.healer.Compare(ctx, g); err != nil || o.Kind != healing.Failed {
			t.Errorf("full heal: %+v, %v; want a failure", o, err)
		}
		ok[healing.Outcome](t)(r.healer.Inode(ctx, g))
		r.remount()
		r.wantContent(g, "good")
		r.wantCopies(bad)

		must(t, os.Remove(evidence))
		r.healAll()
		r.wantCopies("good", "good", "good")
		if kept, _ := filepath.Glob(evidence + "/*"); kept == nil {
			t.Error("the outvoted bytes were not kept")
		}
	}
}

func TestFullHealWithoutMajority(t *testing.T) {
	for name, c := range map[string]struct {
		bricks int
		copies []string
	}{
		"replica 2": {2, []string{"gold", "good"}},
		"arbiter":   {3, []string{"gold", "good"}},
		"replica 3": {3, []string{"gold", "good", "goods"}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, c.bricks, len(c.copies) < c.bricks, nil)
			g := create(t, r.client, fop.RootGFID, "f", "good")
			for i, text := range c.copies {
				r.corrupt(i, text)
			}
			r.wantSplitBrain(g)
			if got, err := readAll(r.client, g); fop.Errno(err) != syscall.EIO {
				t.Errorf("a client reads %q, %v; want EIO", got, err)
			}
			r.wantCopies(c.copies...)
			must(t, r.healer.Resolve(ctx, g, heal.Resolution{How: heal.SourceChild, Child: 1}))
			r.wantCopies("good", "good")
			r.wantEqual()
		})
	}
}

// A brick that fails during the comparison, or cannot record its result, must not decide which copy survives.
func TestFullHealWithFailingBrick(t *testing.T) {
	for _, op := range []fop.Fop{fop.OpOpen, fop.OpRchecksum, fop.OpXattrop} {
		for brick := range 2 {
			t.Run(fmt.Sprint(op, brick), func(t *testing.T) {
				r := newRig(t, 3, true, nil)
				g := create(t, r.client, fop.RootGFID, "f", "good")
				r.corrupt(0, "gold")
				healer, links := r.newHealer(3, heal.PolicyNone)
				links[brick].SetRule(func(got fop.Fop, _ any) (a faults.Action) {
					if got == op {
						a.Err = syscall.EIO
					}
					return a
				})
				if o, _ := healer.Compare(ctx, g); o.Kind <= healing.Healed {
					t.Errorf("full heal: %v", o.Kind)
				}
				r.wantSplitBrain(g)
				r.wantCopies("gold", "good")
			})
		}
	}
}

func TestFullHealWaitsForDecidingCopy(t *testing.T) {
	r := newRig(t, 3, false, nil)
	g := create(t, r.client, fop.RootGFID, "f", "good")
	r.corrupt(0, "gold")
	r.hlinks[2].SetDown(true)
	ok[healing.Outcome](t)(r.healer.Compare(ctx, g))
	r.wantCopies("gold", "good", "good")
	r.hlinks[2].SetDown(false)
	ok[healing.Outcome](t)(r.healer.Compare(ctx, g))
	r.wantCopies("good", "good", "good")
}

func TestFullHealOfAttributesWithoutMajority(t *testing.T) {
	r := newRig(t, 2, false, nil)
	f, d := create(t, r.client, fop.RootGFID, "f", "text"), mkdir(t, r.client, fop.RootGFID, "d")
	r.remount()
	must(t, os.Chmod(r.dirs[0]+"/f", 0o777))
	r.wantSplitBrain(f)
	must(t, r.healer.Resolve(ctx, f, heal.Resolution{How: heal.SourceChild, Child: 1}))
	r.wantEqual()

	must(t, os.Chmod(r.dirs[0]+"/d", 0o707))
	before := r.tree(0) + r.tree(1)
	if o, err := r.healer.Compare(ctx, d); err != nil || o.Kind != healing.SplitBrain {
		t.Errorf("full heal of a directory: %+v, %v", o, err)
	}
	if after := r.tree(0) + r.tree(1); after != before {
		t.Errorf("the directory was changed:\n%s", diff(before, after))
	}
}
