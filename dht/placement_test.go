package dht

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

// The limits of a placer. They are the defaults for a volume that is a thousand times smaller, with fewer names.
const crowdedNames, crowdedBytes = 200, 256 << 10

// A placer is a client that keeps subtrees together.
type placer struct {
	*distribute
	t       *testing.T
	newGFID func() fop.GFID // which decides the lots
}

func newPlacer(t *testing.T, subs []xlator.Xlator) placer {
	t.Helper()
	return newPlacerWith(t, subs, "on")
}

// newPlacerWith is newPlacer with a value for SoleOption.
func newPlacerWith(t *testing.T, subs []xlator.Xlator, sole string) placer {
	t.Helper()
	x, err := New(xlator.Env{Name: "v-dht"}, xlator.Options{directory.SubtreesOption: "on", directory.SoleOption: sole,
		directory.WidenNamesOption: fmt.Sprint(crowdedNames), directory.WidenSizeOption: fmt.Sprint(crowdedBytes)},
		subs)
	must(t, err)
	t.Cleanup(func() { x.Close() })
	_, err = x.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: fop.RootGFID})
	must(t, err)
	d := x.(*distribute)
	d.askMover = d.mover().Serve
	return placer{d, t, fop.NewGFID}
}

func (p placer) mkdir(parent fop.GFID, names ...string) fop.GFID {
	p.t.Helper()
	for _, name := range names {
		g := p.newGFID()
		make1(p.t, p, parent, name, g, true)
		parent = g
	}
	return parent
}

// put writes a file of size bytes, and waits for what that has set off.
func (p placer) put(dir fop.GFID, name string, size int) fop.GFID {
	p.t.Helper()
	g := p.newGFID()
	r, err := p.Create(ctx, &fop.CreateReq{Req: req(), Parent: dir, Name: name, GFID: g, Mode: 0o644,
		Flags: syscall.O_RDWR})
	must(p.t, err)
	defer r.File.Close()
	const piece = 64 << 10
	for off := 0; off < size; off += piece {
		must(p.t, write(r.File, off, strings.Repeat("x", min(piece, size-off))))
	}
	p.vol.Work.Wait()
	return g
}

// layoutOf returns the layout that the bricks have.
func (p placer) layoutOf(dir fop.GFID) layout.Layout {
	p.t.Helper()
	m, err := p.tree.ReadCopies(ctx, new(subvols.Unnoticed()), dir)
	must(p.t, err)
	if !m.Layout.Whole() {
		p.t.Fatalf("the layout has holes: %v", m.Layout)
	}
	return m.Layout
}

func (p placer) home(dir fop.GFID) int {
	p.t.Helper()
	return p.layoutOf(dir).Home()
}

// wantNames checks that a new client lists and finds exactly these entries.
func wantNames(t *testing.T, subs []xlator.Xlator, dir fop.GFID, want tree) {
	t.Helper()
	fresh := newPlacer(t, subs).distribute
	if got := look(t, fresh, dir, slices.Collect(maps.Keys(want))...); !maps.Equal(got, want) {
		t.Errorf("%d of %d names are found", len(got), len(want))
	}
	if got := list(t, fresh, dir); !maps.Equal(got, want) {
		t.Errorf("%d names are listed, want %d", len(got), len(want))
	}
}

// Without sole directories, the root's link count is always known. TestConformanceOfSubtrees has them.
func TestConformanceWithSubtrees(t *testing.T) {
	xlatortest.Run(t, func(t *testing.T) xlator.Xlator { return newPlacerWith(t, newSubs(t, 3), "off").distribute },
		append(without, xlatortest.ParentIatts)...)
}

func TestTreeStaysTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := newSubs(t, 4)
		p := newPlacer(t, subs)
		top := p.mkdir(fop.RootGFID, "repo")
		all := []fop.GFID{p.mkdir(top, "docs"), p.mkdir(top, "src", "a")}
		time.Sleep(time.Hour)
		other := newPlacer(t, subs)
		all = append(all, other.mkdir(top, ".git"), other.mkdir(top, "tmp"), other.mkdir(all[1], "b", "c"))
		home := p.home(top)
		for i, dir := range all {
			if at := holder(t, subs, other.put(dir, "f", 10)); p.home(dir) != home || !slices.Equal(at, []int{home}) {
				t.Errorf("directory %d is on set %d and its file on %v, want %d", i, p.home(dir), at, home)
			}
		}
	})
}

func TestInternalDirectoriesAreWide(t *testing.T) {
	p := newPlacer(t, newSubs(t, 3))
	for name, g := range map[string]fop.GFID{".shard": fop.ShardDir, "can": fop.TrashCan, "bin": fop.NewTrashGFID()} {
		if make1(t, p, fop.RootGFID, name, g, true); p.home(g) >= 0 {
			t.Errorf("%s is narrow", name)
		}
	}
}

// TestTreesAreDealtEvenly: eight clients that each begin a tree at the same moment get four sets, two each.
func TestTreesAreDealtEvenly(t *testing.T) {
	for _, where := range []string{"in the root", "in one directory", "in directories that another has made"} {
		t.Run(where, func(t *testing.T) {
			subs := newSubs(t, 4)
			admin := newPlacer(t, subs)
			parents := slices.Repeat([]fop.GFID{fop.RootGFID}, 8)
			if where != "in the root" {
				parents = slices.Repeat([]fop.GFID{admin.mkdir(fop.RootGFID, "home")}, 8)
			}
			trees := make([]fop.GFID, 8)
			for i := range trees {
				if strings.HasSuffix(where, "made") {
					parents[i] = admin.mkdir(parents[i], fmt.Sprint("user", i))
				}
			}
			var clients sync.WaitGroup
			for i := range trees {
				p := newPlacer(t, subs)
				clients.Go(func() { trees[i] = p.mkdir(parents[i], fmt.Sprint("tree", i), "src") })
			}
			clients.Wait()
			on := map[int]int{}
			for _, g := range trees {
				on[admin.home(g)]++
			}
			if !maps.Equal(on, map[int]int{0: 2, 1: 2, 2: 2, 3: 2}) {
				t.Errorf("trees by set: %v", on)
			}
		})
	}
}

// faulty puts a translator that can fail in front of each subvolume.
func faulty(t *testing.T, subs []xlator.Xlator) (above []xlator.Xlator, links []*faults.Faults) {
	for _, s := range subs {
		x, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{s})
		must(t, err)
		above, links = append(above, x), append(links, x.(*faults.Faults))
	}
	return above, links
}

// TestTreesAvoidBadSet begins trees while a set is offline, or refuses them although it seems to have space.
func TestTreesAvoidBadSet(t *testing.T) {
	for _, offline := range []bool{true, false} {
		above, links := faulty(t, newSubs(t, 3))
		p := newPlacer(t, above)
		links[0].SetDown(offline)
		links[0].SetRule(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpMkdir {
				a.Err = syscall.ENOSPC
			}
			return a
		})
		for i := range 6 {
			dir := p.mkdir(fop.RootGFID, nameOn(p.distribute, fop.RootGFID, 1, fmt.Sprint("d", i, "-")))
			if p.put(dir, "f", 1); p.home(dir) < 1 {
				t.Errorf("offline = %v: tree %d is on set %d", offline, i, p.home(dir))
			}
		}
	}
}

// A loadedSet reports that eight clients are waiting for it.
type loadedSet struct{ xlator.Pass }

func (s *loadedSet) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	r, err := s.Child.Statfs(ctx, q)
	if err == nil {
		r.Load = 800
	}
	return r, err
}

func TestNewDirectoriesLeaveOverloadedSet(t *testing.T) {
	subs := newSubs(t, 3)
	first := newPlacer(t, subs)
	deep := first.mkdir(fop.RootGFID, "a", "b", "c")
	subs[first.home(deep)] = &loadedSet{xlator.Pass{Child: subs[first.home(deep)]}}
	p, on := newPlacer(t, subs), map[int]int{}
	for i := range 200 {
		on[p.home(p.mkdir(deep, fmt.Sprint("d", i)))]++
	}
	if on[0] < 10 || on[1] < 10 || on[2] < 10 || on[-1] > 0 {
		t.Errorf("directories by set: %v", on)
	}
}

// TestCrowdedDirectoryWidens gives each file a client of its own, as gofs fs cp does.
func TestCrowdedDirectoryWidens(t *testing.T) {
	for _, c := range []struct{ size, atLeast, atMost int }{
		{0, crowdedNames, 8 * crowdedNames},
		{crowdedBytes / 4, 4, 4},
		{crowdedBytes / 16, 16, 128},
		{crowdedBytes, 1, 1},
	} {
		subs := newSubs(t, 3)
		first, want := newPlacer(t, subs), tree{}
		dir := first.mkdir(fop.RootGFID, "dir")
		for first.home(dir) >= 0 && len(want) <= c.atMost {
			p, name := newPlacer(t, subs), fmt.Sprint("f", len(want))
			want[name] = fop.NewGFID()
			r, err := p.Create(ctx, &fop.CreateReq{Req: req(), Parent: dir, Name: name, GFID: want[name],
				Flags: syscall.O_RDWR})
			must(t, err)
			must(t, write(r.File, 0, strings.Repeat("x", c.size)))
			r.File.Close()
			p.Close()
		}
		if len(want) < c.atLeast || len(want) > c.atMost {
			t.Errorf("files of %d bytes: wide after %d, want %d to %d", c.size, len(want), c.atLeast, c.atMost)
		}
		wantNames(t, subs, dir, want)
	}
}

func TestSparseImageWidensAndStays(t *testing.T) {
	subs := newSubs(t, 4)
	p := newPlacer(t, subs)
	for i := range 8 {
		dir := p.mkdir(fop.RootGFID, fmt.Sprint("vm", i))
		home, name := p.home(dir), fmt.Sprint("disk", i)
		_, err := p.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: p.put(dir, name, 0), Size: 100 * crowdedBytes})
		must(t, err)
		p.vol.Work.Wait()
		if lay := p.layoutOf(dir); lay.Home() >= 0 || !p.tree.Arranged(lay) || lay.Search(layout.Hash(name)) != home {
			t.Errorf("%s was on set %d, and its directory now has %v", name, home, lay)
		}
	}
}

// deliver puts a message through a maildir's three directories.
func (p placer) deliver(box [3]fop.GFID, name string, size int) {
	p.t.Helper()
	p.put(box[0], name, size)
	for i := range 2 {
		_, err := p.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: box[i], OldName: name, NewParent: box[i+1],
			NewName: name})
		must(p.t, err)
	}
}

func (p placer) makeMaildir(parent fop.GFID, name string) [3]fop.GFID {
	g := p.mkdir(parent, name)
	return [3]fop.GFID{p.mkdir(g, "tmp"), p.mkdir(g, "new"), p.mkdir(g, "cur")}
}

func TestMaildirStaysNarrow(t *testing.T) {
	p := newPlacer(t, newSubs(t, 3))
	box := p.makeMaildir(fop.RootGFID, "anna")
	for i := range 2 * crowdedNames {
		p.deliver(box, fmt.Sprint("m", i), crowdedBytes/32)
	}
	if tmp, fresh, cur := p.home(box[0]), p.home(box[1]), p.home(box[2]); tmp < 0 || fresh != tmp || cur != tmp {
		t.Errorf("tmp, new and cur are on sets %d, %d and %d", tmp, fresh, cur)
	}
}

// TestWideningBesideOtherClients has clients with old layouts create, rename and remove names meanwhile.
func TestWideningBesideOtherClients(t *testing.T) {
	subs := newSubs(t, 3)
	first := newPlacer(t, subs)
	dir, made := first.mkdir(fop.RootGFID, "dir"), []tree{{}, {}, {}, {}}
	var clients sync.WaitGroup
	for k, mine := range made {
		p := newPlacer(t, subs)
		clients.Go(func() {
			defer p.vol.Work.Wait()
			for i := range 2 * crowdedNames {
				name, g := fmt.Sprint(k, "-", i), fop.NewGFID()
				make1(t, p, dir, name+".part", g, i%50 == 0)
				must(t, move1(p, dir, name+".part", name))
				if mine[name] = g; i%10 == 1 {
					_, err := p.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: name})
					must(t, err)
					delete(mine, name)
				}
			}
		})
	}
	clients.Wait()
	for _, mine := range made[1:] {
		maps.Copy(made[0], mine)
	}
	if wantNames(t, subs, dir, made[0]); first.home(dir) >= 0 {
		t.Error("the directory is still narrow")
	}
}

// TestNarrowLayoutChangeInterrupted stops a client at each request of a widening, and a mover at each of a rehoming.
func TestNarrowLayoutChangeInterrupted(t *testing.T) {
	for _, widen := range []bool{true, false} {
		for left, dead := 0, true; dead && !t.Failed(); left++ {
			subs := newSubs(t, 3)
			p := newPlacer(t, subs)
			dir := p.mkdir(fop.RootGFID, "dir")
			want := tree{"sub": p.mkdir(dir, "sub")}
			for i := range 6 {
				want[fmt.Sprint("f", i)] = p.put(dir, fmt.Sprint("f", i), 1)
			}
			m := newMortalOf(t, subs, 7, left, func(links []xlator.Xlator) *distribute {
				return newPlacer(t, links).distribute
			})
			if widen {
				m.tree.Widen(ctx, dir, 0, nil)
			} else {
				m.tree.Rehome(ctx, dir, (p.home(dir)+1)%3)
			}
			m.finder.Arrange(ctx, dir)
			dead = m.die()
			want["later"] = p.put(dir, "later", 1) // with the old layout
			wantNames(t, subs, dir, want)
		}
	}
}

// TestFailedWideningIsRepeated: the application notices nothing.
func TestFailedWideningIsRepeated(t *testing.T) {
	above, links := faulty(t, newSubs(t, 3))
	p := newPlacer(t, above)
	dir := p.mkdir(fop.RootGFID, "dir")
	away := links[(p.home(dir)+1)%3]
	away.SetDown(true)
	want := tree{"a": p.put(dir, "a", crowdedBytes)}
	if away.SetDown(false); p.home(dir) < 0 {
		t.Error("widened while a set was offline")
	}
	if want["b"] = p.put(dir, "b", crowdedBytes/4); p.home(dir) >= 0 {
		t.Error("still narrow")
	}
	wantNames(t, above, dir, want)
}

// TestSquashedClientWidens: bricks let a client with few rights place and widen directories.
func TestSquashedClientWidens(t *testing.T) {
	subs := newSubs(t, 3)
	admin := newPlacer(t, subs)
	top := admin.mkdir(fop.RootGFID, "top")
	giveToRoot(t, admin.distribute, top, 0o777)
	var views []xlator.Xlator
	for _, s := range subs {
		views = append(views, permit.Over(s, s, rootSquash))
	}
	p := newPlacer(t, views)
	dir := p.mkdir(top, "dir")
	want := tree{"small": p.put(dir, "small", 1)}
	if admin.home(dir) < 0 {
		t.Error("the new directory is wide")
	}
	if want["large"] = p.put(dir, "large", crowdedBytes); admin.home(dir) >= 0 {
		t.Error("the crowded directory is narrow")
	}
	wantNames(t, subs, dir, want)
}
