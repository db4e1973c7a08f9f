package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/tests/tier"
	diskindex "github.com/gofs/gofs/xlators/brick/index"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// The simulation would say nothing about real bricks if its index answered differently from theirs. So both get the
// same marks, renames and removals, and have to tell a healer the same after each.
func TestIndexAnswersAsOnDisk(t *testing.T) {
	tier.Root(t)
	eachSeed(t, byTier(5, 50, 100), func(t *testing.T, seed uint64) {
		w := newIndexTwins(t, seed)
		defer w.onDisk.Close()
		steps := []func(){w.mkdir, w.mkdir, w.markDirty, w.markDirty, w.markDirty, w.blame, w.rename, w.rename, w.rmdir}
		for range 200 {
			steps[w.rng.IntN(len(steps))]()
			if got, want := w.answers(w.simulated), w.answers(w.onDisk); got != want {
				t.Fatalf("seed %d:\n%s\nsimulated:\n%son disk:\n%s", seed, strings.Join(w.log, "\n"), got, want)
			}
		}
	})
}

// indexTwins are the simulation's index and a real one, each over inodes of its own.
type indexTwins struct {
	simulated, onDisk xlator.Xlator
	rng               *rand.Rand
	dirs              []fop.GFID // in the root, under the text of their GFIDs; they come and go
	log               []string
}

func newIndexTwins(t *testing.T, seed uint64) *indexTwins {
	newDisk := func() *fsJournal {
		disk, err := newFSJournal(nil)
		if err != nil {
			t.Fatal(err)
		}
		return disk
	}
	onDisk, err := diskindex.New(xlator.Env{}, xlator.Options{"index-base": t.TempDir(),
		"xattrop-pending-watchlist": "trusted.afr.v-", "xattrop-dirty-watchlist": changelog.DirtyKey},
		[]xlator.Xlator{newDisk()})
	if err != nil {
		t.Fatal(err)
	}
	disk, rng := newDisk(), rand.New(rand.NewPCG(seed, 0))
	return &indexTwins{simulated: newIndex(disk, disk), onDisk: onDisk, rng: rng,
		dirs: []fop.GFID{gfid(rng), gfid(rng), gfid(rng)}}
}

// both sends a request to both indexes. It may fail, as when its directory is gone.
func (w *indexTwins) both(what string, send func(x xlator.Xlator) error) {
	w.log = append(w.log, fmt.Sprintf("%s: %v, %v", what, send(w.simulated), send(w.onDisk)))
}

func (w *indexTwins) pickDir() fop.GFID { return w.dirs[w.rng.IntN(len(w.dirs))] }

// mkdir has an earlier directory with that GFID purged first. The indexes are known to differ without that: the
// simulation's counts the previous generation's blame for the new one (docs/design/simulation.md).
func (w *indexTwins) mkdir() {
	g := w.pickDir()
	w.both(fmt.Sprint("mkdir ", short(g)), func(x xlator.Xlator) error {
		x.Xattrop(ctx, &fop.XattropReq{Req: req(), GFID: g, Op: fop.XattropAdd32}) // it purges what is gone
		return errorOf(x.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: g.String(), GFID: g}))
	})
}

func (w *indexTwins) rmdir() {
	g := w.pickDir()
	w.both(fmt.Sprint("rmdir ", short(g)), func(x xlator.Xlator) error {
		return errorOf(x.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: g.String()}))
	})
}

// rename needs no file: its directories are recorded before it is tried.
func (w *indexTwins) rename() {
	q := fop.RenameReq{Req: req(), OldParent: w.pickDir(), OldName: "f", NewParent: w.pickDir(), NewName: "g"}
	switch w.rng.IntN(4) {
	case 0:
		q.Flags = fop.RenameExchange
	case 1:
		q.Caller = &fop.Caller{Role: fop.Healer}
	}
	w.both(fmt.Sprint("rename ", short(q.OldParent), short(q.NewParent), q.Flags, q.ByHealer()),
		func(x xlator.Xlator) error { return errorOf(x.Rename(ctx, new(q))) })
}

func (w *indexTwins) markDirty() { w.toggle(changelog.DirtyKey) }
func (w *indexTwins) blame()     { w.toggle(fmt.Sprint("trusted.afr.v-client-", w.rng.IntN(2))) }

// toggle sets a counter of some directory's mark to 1, or back to 0.
func (w *indexTwins) toggle(key string) {
	g, class := w.pickDir(), changes.Entry
	if w.rng.IntN(4) == 0 {
		class = changes.Metadata
	}
	delta := changes.One(class)
	if r, err := w.onDisk.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Internal: true}); err == nil {
		v, _ := fop.XattrOf(r.Xattrs, key)
		if now, _ := changes.Parse(v); now[class] != 0 {
			delta = delta.Negated()
		}
	}
	w.both(fmt.Sprintf("%s of %s: %x", key, short(g), delta.Bytes()), func(x xlator.Xlator) error {
		return errorOf(x.Xattrop(ctx, &fop.XattropReq{Req: req(), GFID: g, Op: fop.XattropAdd32,
			Deltas: []fop.Xattr{{Name: key, Value: delta.Bytes()}}}))
	})
}

// answers returns what an index says of blamed bricks.
func (w *indexTwins) answers(x xlator.Xlator) string {
	var text strings.Builder
	blamed, err := x.Brick().Blamed(ctx, new(req()))
	if err != nil {
		return err.Error()
	}
	slices.Sort(blamed.Blamed)
	fmt.Fprintln(&text, "blamed", blamed.Blamed)
	return text.String()
}
