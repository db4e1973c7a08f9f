package rebalance

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A forest is a volume that keeps subtrees together.
type forest struct {
	t     *testing.T
	subs  []xlator.Xlator
	opts  xlator.Options
	files int
	jobs  int
}

// newForest makes trees of 130 files on the first few of n subvolumes, as if the others were added later.
func newForest(t *testing.T, n, first, trees int) *forest {
	f := &forest{t: t, subs: subvolumes(t, n), opts: xlator.Options{directory.SubtreesOption: "on",
		directory.SoleOption: "on"}}
	x := volume(t, f.subs[:first], f.opts)
	for i := range trees {
		f.files += fill(t, x, f.mkdir(x, fop.RootGFID, fmt.Sprint("tree", i)), 2)
	}
	return f
}

func (f *forest) mkdir(x xlator.Xlator, parent fop.GFID, name string) fop.GFID {
	g := fop.NewGFID()
	if _, err := x.Mkdir(f.t.Context(), &fop.MkdirReq{Req: program, Parent: parent, Name: name, GFID: g,
		Mode: 0o755}); err != nil {
		f.t.Fatal(err)
	}
	return g
}

func subvolumeName(i int) string { return fmt.Sprint("v-dht-client-", i) }

// connect returns the subvolumes as one client sees them. Without an ID it would share its locks with the others.
func (f *forest) connect(id uint64) (links []xlator.Xlator) {
	for _, s := range f.subs {
		x, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{s})
		if err != nil {
			f.t.Fatal(err)
		}
		x.(*faults.Faults).SetClient(id)
		links = append(links, x)
	}
	return links
}

// run does a job with one process for each of some subvolumes, all at once, and adds up what they have done.
func (f *forest) run(kind string, dryRun bool, subvolumes ...int) (all mgmt.JobProgress) {
	f.jobs++
	var ps []*process
	var running sync.WaitGroup
	for _, i := range subvolumes {
		p := newProcess(f.t, filepath.Join(f.t.TempDir(), "state"), kind, subvolumeName(i))
		p.cfg.Job, p.cfg.DryRun, ps = fmt.Sprint("job", f.jobs), dryRun, append(ps, p)
		w := newWalker(f.t, p, volume(f.t, f.connect(uint64(i+1)), f.opts))
		running.Go(func() {
			if err := w.walk(f.t.Context()); err != nil {
				f.t.Error(err)
			}
		})
	}
	running.Wait()
	for _, p := range ps {
		done := p.state.progress()
		if all.Files += done.Files; done.Failed+done.Skipped > 0 {
			f.t.Errorf("%s: %v", kind, done.Problems)
		}
	}
	return all
}

// look returns each directory's home by its path, and the number of files on each subvolume. No file may be misplaced.
func (f *forest) look() (homes map[string]int, files []int) {
	homes, files = f.homes(), make([]int, len(f.subs))
	x := volume(f.t, f.subs, f.opts)
	m, _ := migrate.Over(x)
	for i := range files {
		names := []string{subvolumeName(i)}
		if files[i] = filesOn(f.t, m, fop.RootGFID, names); misplaced(f.t, x, fop.RootGFID, names) > 0 {
			f.t.Errorf("subvolume %d has misplaced files", i)
		}
	}
	return homes, files
}

func (f *forest) homes() map[string]int {
	m, _ := migrate.Over(volume(f.t, f.subs, f.opts))
	homes := map[string]int{}
	var visit func(string, fop.GFID)
	visit = func(path string, g fop.GFID) {
		in, _, err := m.Plan(f.t.Context(), g, path, []string{subvolumeName(0)})
		if err != nil {
			f.t.Fatal(err)
		}
		copies, err := m.ReadCopies(f.t.Context(), &own, g)
		if err != nil {
			f.t.Fatal(err)
		}
		homes[path] = copies.Layout.Home()
		for _, d := range in.Dirs {
			visit(filepath.Join(path, d.Name), d.GFID)
		}
	}
	visit("", fop.RootGFID)
	return homes
}

// wantWholeTrees fails unless the root is wide, and each tree has one home.
func (f *forest) wantWholeTrees(homes map[string]int) {
	f.t.Helper()
	for path, home := range homes {
		if top, _, _ := strings.Cut(path, "/"); home != homes[top] || (home < 0) != (path == "") {
			f.t.Errorf("/%s has home %d, and its tree %d", path, home, homes[top])
		}
	}
}

// wantSettled fails if another rebalance changes anything.
func (f *forest) wantSettled(subvolumes ...int) {
	f.t.Helper()
	before := f.homes()
	if again := f.run(jobkind.Rebalance, false, subvolumes...); again.Files > 0 || !maps.Equal(f.homes(), before) {
		f.t.Errorf("another rebalance has changed layouts, or moved %d files", again.Files)
	}
}

func TestWholeTreesMove(t *testing.T) {
	for _, c := range []struct{ sets, before, trees, moves int }{
		{2, 1, 4, 2}, {3, 2, 6, 2}, {4, 1, 4, 3}, {2, 2, 4, 0},
	} {
		f, all := newForest(t, c.sets, c.before, c.trees), []int{0, 1, 2, 3}[:c.sets]
		before := f.homes()
		planned := f.run(jobkind.Rebalance, true, all...)
		if before[""] = f.homes()[""]; !maps.Equal(f.homes(), before) {
			t.Errorf("%+v: the dry run has changed layouts", c)
		}
		done := f.run(jobkind.Rebalance, false, all...)
		homes, files := f.look()
		if want := uint64(130 * c.moves); done.Files != want || planned.Files != want ||
			slices.Min(files) != slices.Max(files) {
			t.Errorf("%+v: %d files moved, %d planned, and the sets have %v", c, done.Files, planned.Files, files)
		}
		f.wantWholeTrees(homes)
		f.wantSettled(all...)
	}
}

// TestOneTreeIsCut has so many directories that the survey folds some.
func TestOneTreeIsCut(t *testing.T) {
	f := newForest(t, 2, 1, 0)
	x := volume(t, f.subs[:1], f.opts)
	top := f.mkdir(x, fop.RootGFID, "tree")
	f.files = fill(t, x, f.mkdir(x, top, "a"), 4)
	for i := range 300 {
		f.mkdir(x, f.mkdir(x, top, fmt.Sprint("b", i)), "empty")
	}
	f.run(jobkind.Rebalance, false, 0, 1)
	homes, files := f.look()
	weights := slices.Clone(files)
	for path, home := range homes {
		if path != "" && home < 0 || strings.HasSuffix(path, "empty") && home != homes[filepath.Dir(path)] {
			t.Fatalf("/%s has home %d", path, home)
		} else if path != "" {
			weights[home]++
		}
	}
	if files[0]+files[1] != f.files || 10*slices.Min(weights) < 9*slices.Max(weights) {
		t.Errorf("the sets have %v files, and %v with directories", files, weights)
	}
	f.wantSettled(0, 1)
}

func TestRebalanceWidens(t *testing.T) {
	for _, crowded := range []bool{true, false} { // or else too heavy for one set
		f := newForest(t, 2, 1, 0)
		x := volume(t, f.subs[:1], f.opts)
		flat := f.mkdir(x, fop.RootGFID, "flat")
		for i := range 200 {
			if _, err := x.Mknod(t.Context(), &fop.MknodReq{Req: program, Parent: flat, Name: fmt.Sprint("f", i),
				GFID: fop.NewGFID(), Type: fop.TypeReg}); err != nil {
				t.Fatal(err)
			}
		}
		if crowded {
			fill(t, x, f.mkdir(x, fop.RootGFID, "tree"), 3)
			f.opts[directory.WidenNamesOption] = "200"
		}
		f.run(jobkind.Rebalance, false, 0, 1)
		if homes, files := f.look(); homes["flat"] >= 0 || 10*slices.Min(files) < 8*slices.Max(files) {
			t.Errorf("crowded = %v: the directory has home %d, and the sets %v files", crowded, homes["flat"], files)
		}
		f.wantSettled(0, 1)
	}
}

// TestWideDirectoriesStayWide: a volume from before moves the same files as it would have then.
func TestWideDirectoriesStayWide(t *testing.T) {
	var moved []uint64
	for _, subtrees := range []string{"on", "off"} {
		f := &forest{t: t, subs: subvolumes(t, 3), opts: xlator.Options{directory.SubtreesOption: subtrees}}
		fill(t, volume(t, f.subs[:2], nil), fop.RootGFID, 2)
		moved = append(moved, f.run(jobkind.Rebalance, false, 0, 1, 2).Files)
		if homes, _ := f.look(); slices.Max(slices.Collect(maps.Values(homes))) >= 0 {
			t.Errorf("some directory is narrow: %v", homes)
		}
	}
	if moved[0] != moved[1] || moved[0] == 0 {
		t.Errorf("%d files moved, and %d without subtrees", moved[0], moved[1])
	}
}

func TestDrainMovesWholeTrees(t *testing.T) {
	f := newForest(t, 3, 3, 6)
	f.opts["decommissioned-bricks"] = subvolumeName(1)
	done := f.run(jobkind.Drain, false, 1)
	homes, files := f.look()
	if f.wantWholeTrees(homes); done.Files != 260 || !slices.Equal(files, []int{390, 0, 390}) {
		t.Errorf("%d files moved, and the sets have %v", done.Files, files)
	}
}

// TestSubtreesBesideFullSubvolume: a subvolume that stays has no inodes for copies of the trees that are to move. A
// rebalance ends all the same. A drain waits, says why, and goes on when there is room.
func TestSubtreesBesideFullSubvolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newForest(t, 3, 3, 6)
		full := &noInodes{Pass: xlator.Pass{Child: f.subs[0]}}
		f.subs[0] = full
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Rebalance, three()...)
		if err := walk(t, ctx, p, volume(t, f.subs, f.opts)); err != nil {
			t.Fatalf("rebalance: %v; %+v", err, p.state.progress())
		}
		f.opts["decommissioned-bricks"] = subvolumeName(1)
		p = newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Drain, subvolumeName(1))
		time.AfterFunc(time.Minute, func() {
			if why := p.state.progress().Waiting; !strings.Contains(why, "v-dht-client-0 has no free space or inodes") {
				t.Errorf("the drain waits for: %s", why)
			}
			full.free.Store(1e6)
		})
		err := walk(t, ctx, p, volume(t, f.subs, f.opts))
		if _, files := f.look(); err != nil || files[1] != 0 || files[0]+files[2] != f.files {
			t.Errorf("drain: %v; the sets have %v of %d files", err, files, f.files)
		}
	})
}

func TestFixLayoutThenRebalance(t *testing.T) {
	f := newForest(t, 2, 1, 4)
	if done := f.run(jobkind.FixLayout, false, 0, 1); done.Files > 0 {
		t.Errorf("%d files moved", done.Files)
	}
	fixed := f.homes()
	done := f.run(jobkind.Rebalance, false, 0, 1)
	if homes, files := f.look(); !maps.Equal(homes, fixed) || done.Files != 260 || files[0] != files[1] {
		t.Errorf("homes %v after %v; %d files moved, and the sets have %v", homes, fixed, done.Files, files)
	}
}

// A rangeCounter is a subvolume that calls stop when it has been given so many ranges.
type rangeCounter struct {
	xlator.Pass
	left atomic.Int32
	stop func()
}

func (x *rangeCounter) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	e, err := layout.Read(q.Xattrs)
	if err == nil && e.InUse() && e.Commit == layout.NoCommit && x.left.Add(-1) == 0 {
		x.stop()
	}
	return x.Child.Setxattr(ctx, q)
}

// TestSubtreesAfterRestart stops a process in the middle of a tree. What it has given away is not taken back.
func TestSubtreesAfterRestart(t *testing.T) {
	f := newForest(t, 2, 1, 4)
	ctx, cancel := context.WithCancel(t.Context())
	counter := &rangeCounter{Pass: xlator.Pass{Child: f.subs[1]}, stop: cancel}
	counter.left.Store(5)
	p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Rebalance, subvolumeName(0))
	p.cfg.Job = "job1"
	p.throttle(mgmt.Throttle{Mode: "lazy"}) // so that only one more change is under way when it stops
	if err := walk(t, ctx, p, volume(t, []xlator.Xlator{f.subs[0], counter}, f.opts)); err == nil {
		t.Fatal("the first process was not stopped")
	}
	given := f.homes()
	f.run(jobkind.Rebalance, false, 0, 1)
	homes, files := f.look()
	maps.DeleteFunc(given, func(_ string, home int) bool { return home != 1 })
	for path := range given {
		if homes[path] != 1 {
			t.Errorf("/%s has gone back", path)
		}
	}
	if len(given) < 5 || len(given) > 6 || 10*slices.Min(files) < 9*slices.Max(files) {
		t.Errorf("%d directories were given away at first, and the sets have %v", len(given), files)
	}
	f.wantSettled(0, 1)
}

// A lookupCounter is a subvolume that counts the requests for directories.
type lookupCounter struct {
	xlator.Pass
	n atomic.Int32
}

func (x *lookupCounter) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	x.n.Add(1)
	return x.Child.Lookup(ctx, q)
}

func (x *lookupCounter) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	x.n.Add(1)
	return x.Child.Opendir(ctx, q)
}

// To weigh a sole directory takes no request to another subvolume.
func TestSurveyStaysOnOneSet(t *testing.T) {
	f := newForest(t, 2, 1, 4)
	other := &lookupCounter{Pass: xlator.Pass{Child: f.subs[1]}}
	m, _ := migrate.Over(volume(t, []xlator.Xlator{f.subs[0], other}, f.opts))
	other.n.Store(0)
	steps := int32(0)
	err := m.BalanceSubtrees(t.Context(), migrate.Scope{Top: fop.RootGFID, DryRun: true,
		Step: func(_ fop.GFID, _ []string, do func() error) error { steps++; return do() }})
	if err != nil || steps < 4*13 || other.n.Load() > 5 {
		t.Errorf("%d steps have taken %d requests to the empty subvolume: %v", steps, other.n.Load(), err)
	}
}
