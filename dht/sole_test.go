package dht

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/permit"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

// connectSole makes a client whose new directories are sole.
func connectSole(t *testing.T, subs []xlator.Xlator, id uint64) *linked {
	t.Helper()
	l := &linked{}
	var above []xlator.Xlator
	for _, s := range subs {
		x, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{s})
		must(t, err)
		x.(*faults.Faults).SetClient(id)
		l.links, above = append(l.links, x.(*faults.Faults)), append(above, x)
	}
	x, err := New(xlator.Env{Name: "v-dht"},
		xlator.Options{directory.SubtreesOption: "on", directory.SoleOption: "on"}, above)
	must(t, err)
	t.Cleanup(func() { x.Close() })
	l.distribute = x.(*distribute)
	_, err = x.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: fop.RootGFID})
	must(t, err)
	return l
}

func (l *linked) setRule(rule func(sub int, op fop.Fop, q any) faults.Action) {
	for i, link := range l.links {
		link.SetRule(func(op fop.Fop, q any) faults.Action { return rule(i, op, q) })
	}
}

// soleTree makes a directory in the root that is sole on subvolume sub, and returns it with its name.
func soleTree(t *testing.T, d *distribute, sub int, prefix string) (fop.GFID, string) {
	t.Helper()
	name := nameOn(d, fop.RootGFID, sub, "."+prefix) // placement leaves such a name on its hashed subvolume
	return dirs(t, d, fop.RootGFID, name), name
}

func newFile(t *testing.T, x xlator.Xlator, dir fop.GFID, name string) fop.GFID {
	t.Helper()
	g := fop.NewGFID()
	make1(t, x, dir, name, g, false)
	return g
}

func move(x xlator.Xlator, from fop.GFID, old string, to fop.GFID, name string) error {
	_, err := x.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: from, OldName: old, NewParent: to, NewName: name})
	return err
}

// copiesOf returns the subvolumes that have directory g, and those of them where it is marked as sole.
func copiesOf(subs []xlator.Xlator, g fop.GFID) (on, marked []int) {
	for i, s := range subs {
		if r, err := s.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: g, Want: subvols.LookupWant}); err == nil {
			if on = append(on, i); directory.IsSole(r) {
				marked = append(marked, i)
			}
		}
	}
	return on, marked
}

func wantSole(t *testing.T, subs []xlator.Xlator, sole bool, dirs ...fop.GFID) {
	t.Helper()
	for k, g := range dirs {
		on, marked := copiesOf(subs, g)
		if sole && (len(on) != 1 || len(marked) != 1) || !sole && (len(on) != len(subs) || len(marked) > 0) {
			t.Errorf("directory %d is on subvolumes %v and marked on %v; should it be sole: %v", k, on, marked, sole)
		}
	}
}

// walk returns all paths that a client sees below dir. It looks each name up, and so has everything repaired.
func walk(t *testing.T, x xlator.Xlator, dir fop.GFID, prefix string) tree {
	t.Helper()
	all := tree{}
	for name, g := range list(t, x, dir) {
		r, err := x.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
		if err != nil || r.Iatt.GFID != g {
			t.Errorf("%s%s is listed, and its lookup returns %v", prefix, name, err)
		} else if all[prefix+name] = g; r.Iatt.IsDir() {
			maps.Copy(all, walk(t, x, g, prefix+name+"/"))
		}
	}
	return all
}

// checkSubvolumes returns what a new client sees. The subvolumes must then have nothing else, each file must be on
// one, and each directory either on one or on all.
func checkSubvolumes(t *testing.T, subs []xlator.Xlator) tree {
	t.Helper()
	c := connectSole(t, subs, 99)
	seen, holders := walk(t, c, fop.RootGFID, ""), map[string]int{}
	var visit func(i int, dir fop.GFID, prefix string)
	visit = func(i int, dir fop.GFID, prefix string) {
		_, marked := copiesOf(subs, dir)
		must(t, c.vol.EachEntry(ctx, new(subvols.Unnoticed()), i, dir, func(e *fop.Dirent) {
			switch path := prefix + e.Name; {
			case len(marked) > 0 && (subvols.IsLinkto(e) || subvols.Hidden(e.Name)):
				t.Errorf("the sole directory %s has the leftover %s", prefix, e.Name)
			case subvols.IsLinkto(e), subvols.Hidden(e.Name):
			case seen[path] != e.Iatt.GFID:
				t.Errorf("subvolume %d has %s, which clients do not see", i, path)
			case e.Iatt.IsDir():
				_, marked := copiesOf(subs, e.Iatt.GFID)
				wantSole(t, subs, len(marked) > 0, e.Iatt.GFID)
				visit(i, e.Iatt.GFID, path+"/")
			default:
				if holders[path]++; holders[path] > 1 {
					t.Errorf("%s is on several subvolumes", path)
				}
			}
		}))
	}
	for i := range subs {
		visit(i, fop.RootGFID, "")
	}
	return seen
}

func TestConformanceOfSubtrees(t *testing.T) {
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			w := without
			if n > 1 { // the root is distributed
				w = append(w, xlatortest.ParentIatts, xlatortest.RootLinks)
			}
			xlatortest.Run(t, func(t *testing.T) xlator.Xlator { return connectSole(t, newSubs(t, n), 1) }, w...)
		})
	}
}

// A subtree is a sole directory with some entries: the file f, and the directories a, a/empty and b.
type subtree struct {
	top, a, empty, b, f fop.GFID
	name                string
}

func newSubtree(t *testing.T, c *linked, sub int) (s subtree) {
	s.top, s.name = soleTree(t, c.distribute, sub, "top")
	s.a, s.b, s.f = dirs(t, c, s.top, "a"), dirs(t, c, s.top, "b"), newFile(t, c, s.top, "f")
	s.empty = dirs(t, c, s.a, "empty")
	return s
}

// inSubtree has one operation of each kind.
var inSubtree = map[string]func(*testing.T, *linked, subtree) error{
	"create": func(t *testing.T, c *linked, s subtree) error { newFile(t, c, s.a, "new"); return nil },
	"mkdir":  func(t *testing.T, c *linked, s subtree) error { dirs(t, c, s.a, "new"); return nil },
	"unlink": func(_ *testing.T, c *linked, s subtree) error {
		_, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: s.top, Name: "f", Was: fop.Iatt{GFID: s.f}})
		return err
	},
	"link": func(_ *testing.T, c *linked, s subtree) error {
		_, err := c.Link(ctx, &fop.LinkReq{Req: req(), GFID: s.f, Parent: s.a, Name: "new",
			Was: fop.Iatt{GFID: s.f, Type: fop.TypeReg}})
		return err
	},
	"rmdir": func(_ *testing.T, c *linked, s subtree) error {
		_, err := c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: s.a, Name: "empty"})
		return err
	},
	"rename file":      func(_ *testing.T, c *linked, s subtree) error { return move1(c, s.top, "f", "new") },
	"move file":        func(_ *testing.T, c *linked, s subtree) error { return move(c, s.top, "f", s.b, "new") },
	"rename directory": func(_ *testing.T, c *linked, s subtree) error { return move1(c, s.top, "a", "b") },
	"move directory":   func(_ *testing.T, c *linked, s subtree) error { return move(c, s.top, "a", s.b, "new") },
	"look up": func(t *testing.T, c *linked, s subtree) error {
		look(t, c, s.top, "a", "missing")
		return nil
	},
	"stat": func(t *testing.T, c *linked, s subtree) error { attributesOf(t, c, s.a); return nil },
	"chmod": func(_ *testing.T, c *linked, s subtree) error {
		_, err := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: s.a, Valid: fop.SetMode, Mode: 0o700})
		return err
	},
	"xattr": func(t *testing.T, c *linked, s subtree) error {
		setXattr(t, c.distribute, s.a, "user.x", []byte("x"))
		_, err := c.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: s.a, Name: "user.x"})
		return err
	},
	"find": func(t *testing.T, c *linked, s subtree) error { // it looks nothing up that a listing has shown
		c.vol.Inodes.Drop(s.a)
		list(t, c, list(t, c, s.top)["a"])
		return nil
	},
}

// In a subtree, each operation sends the same requests on any number of subvolumes, to one of them, and no sync.
func TestCostInSubtree(t *testing.T) {
	for name, do := range inSubtree {
		var onOne []fop.Fop
		for _, width := range []int{1, 4, 64} {
			c, home := connectSole(t, newSubs(t, width), 1), width-1
			s := newSubtree(t, c, home)
			var sent []fop.Fop
			c.setRule(func(sub int, op fop.Fop, _ any) faults.Action {
				if sent = append(sent, op); sub != home || op == fop.OpRelease {
					t.Errorf("%s on %d subvolumes sends %v to subvolume %d", name, width, op, sub)
				}
				return faults.Action{}
			})
			must(t, do(t, c, s))
			if width == 1 {
				onOne = sent
			} else if len(sent) != len(onOne) {
				t.Errorf("%s sends %v on %d subvolumes, and %v on one", name, sent, width, onOne)
			}
		}
	}
}

func TestSubtreeWorksWhileOthersAreOffline(t *testing.T) {
	for name, do := range inSubtree {
		subs := newSubs(t, 3)
		c := connectSole(t, subs, 1)
		s := newSubtree(t, c, 1)
		c.links[0].SetDown(true)
		c.links[2].SetDown(true)
		if err := do(t, c, s); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		must(t, move1(c, fop.RootGFID, s.name, nameOn(connectSole(t, subs, 2).distribute, fop.RootGFID, 1, "renamed")))
		wantSole(t, subs, true, s.top)
		checkSubvolumes(t, subs)
	}
}

// Only the directories that another subvolume needs get copies there.
func TestCrossingDistributes(t *testing.T) {
	subs := newSubs(t, 3)
	c := connectSole(t, subs, 1)
	from, to := newSubtree(t, c, 0), newSubtree(t, c, 1)
	must(t, move(c, from.top, "f", to.a, "f"))
	wantSole(t, subs, false, to.top, to.a)
	wantSole(t, subs, true, from.top, to.empty, to.b)

	must(t, move(c, from.top, "a", to.b, "a"))
	wantSole(t, subs, false, from.top, from.a, to.b)
	wantSole(t, subs, true, from.empty, from.b, dirs(t, c, from.a, "new"))

	_, err := c.Link(ctx, &fop.LinkReq{Req: req(), GFID: to.f, Parent: from.b, Name: "link"})
	must(t, err)
	wantSole(t, subs, false, from.b)
	seen := checkSubvolumes(t, subs)
	for path, g := range (tree{to.name + "/a/f": from.f, to.name + "/b/a/empty": from.empty,
		from.name + "/b/link": to.f}) {
		if seen[path] != g {
			t.Errorf("%s is missing from %v", path, slices.Sorted(maps.Keys(seen)))
		}
	}
}

// A client that still takes directories for sole does what one with a fresh cache does.
func TestStaleSoleCache(t *testing.T) {
	for name, do := range inSubtree {
		var results [2]string
		for k := range results {
			subs := newSubs(t, 3)
			c, other := connectSole(t, subs, 1), connectSole(t, subs, 2)
			s, far := newSubtree(t, c, 0), newSubtree(t, other, 1)
			must(t, move(other, far.top, "f", s.top, "f")) // f is now a linkto file on the subtree's subvolume
			for _, g := range []fop.GFID{s.empty, s.b} {
				must(t, other.tree.Distribute(ctx, g))
			}
			if s.f = far.f; k == 1 {
				c = connectSole(t, subs, 3)
			}
			must(t, do(t, c, s))
			results[k] = fmt.Sprint(slices.Sorted(maps.Keys(checkSubvolumes(t, subs))))
			for i, sub := range subs {
				if a := attributesOf(t, sub, s.a); name == "chmod" && a.Mode != 0o700 {
					t.Errorf("the copy on subvolume %d has mode %o", i, a.Mode)
				}
			}
		}
		if results[0] != results[1] {
			t.Errorf("%s with a stale cache leaves\n%s, and with a fresh one\n%s", name, results[0], results[1])
		}
	}
}

// A directory that was opened while it was sole is listed and synced on all subvolumes once it has been widened.
func TestOpenSoleDirectoryIsDistributed(t *testing.T) {
	subs := newSubs(t, 3)
	c, other := connectSole(t, subs, 1), connectSole(t, subs, 2)
	s := newSubtree(t, c, 0)
	listed, synced := openDir(t, c, s.b), openDir(t, c, s.b)
	must(t, newDHT(t, subs).tree.FixLayout(ctx, s.b))
	name := nameOn(other.distribute, s.b, 2, "f")
	newFile(t, other, s.b, name)

	if names, _, err := listFrom(listed, 0); err != nil || !slices.Equal(names, []string{name}) {
		t.Errorf("the listing has %v (%v), want %s", names, err, name)
	}
	var syncs atomic.Int32
	c.setRule(func(sub int, op fop.Fop, _ any) faults.Action {
		if op == fop.OpFsyncdir && sub == 2 {
			syncs.Add(1)
		}
		return faults.Action{}
	})
	if _, err := synced.Fsync(ctx, &fop.FsyncReq{Req: req()}); err != nil || syncs.Load() != 1 {
		t.Errorf("the new name's subvolume is synced %d times (%v)", syncs.Load(), err)
	}
}

// A client dies before each request of a rename between two subtrees.
func TestClientDiesWhileDistributing(t *testing.T) {
	for _, moved := range []string{"f", "a"} {
		for left, dead := int64(0), true; dead && !t.Failed(); left++ {
			subs := newSubs(t, 3)
			c, stale := connectSole(t, subs, 1), connectSole(t, subs, 2)
			from, to := newSubtree(t, stale, 0), newSubtree(t, stale, 1)
			var sent atomic.Int64
			c.setRule(func(_ int, op fop.Fop, _ any) (a faults.Action) {
				if op != fop.OpLookup && sent.Add(1) > left {
					a.Err = syscall.ENOTCONN
				}
				return a
			})
			err := move(c, from.top, moved, to.empty, "new")
			for _, l := range c.links {
				l.SetDown(true)
			}
			dead = sent.Load() > left
			must(t, move1(stale, to.top, "a", "renamed"))
			seen := checkSubvolumes(t, subs)
			_, hasOld := seen[from.name+"/"+moved]
			_, hasNew := seen[to.name+"/renamed/empty/new"]
			if hasOld == hasNew || err == nil && hasOld || len(seen) != 10 {
				t.Errorf("%s, after %d requests (%v): %v", moved, left, err, slices.Sorted(maps.Keys(seen)))
			}
		}
	}
}

// Clients move entries between subtrees, and create and remove some, while their requests overtake each other.
func TestRacesBetweenSubtrees(t *testing.T) {
	for seed := range uint64(300) {
		synctest.Test(t, func(t *testing.T) { raceBetweenSubtrees(t, seed) })
		if t.Failed() {
			t.Fatal("with seed", seed)
		}
	}
}

func raceBetweenSubtrees(t *testing.T, seed uint64) {
	subs := newSubs(t, 2)
	first := connectSole(t, subs, 1)
	near, far := newSubtree(t, first, 0), newSubtree(t, first, 1)
	parents := []fop.GFID{near.top, near.top, near.a, near.a, near.b, near.empty, far.top, far.a}
	names := []string{"a", "b", "f", "empty"}
	var entries atomic.Int64 // no rename replaces anything, so the results say how many there are
	entries.Store(10)
	var clients sync.WaitGroup
	for id := range uint64(4) {
		c, rng := connectSole(t, subs, 2+id), rand.New(rand.NewPCG(seed, id))
		walk(t, c, fop.RootGFID, "")
		pace := time.Duration(1+rng.IntN(1<<rng.IntN(6))) * time.Millisecond
		c.setRule(func(sub int, _ fop.Fop, _ any) faults.Action {
			return faults.Action{Delay: pace + time.Duration(sub+int(id)*2)*time.Microsecond}
		})
		clients.Go(func() {
			for range 12 {
				time.Sleep(time.Duration(rng.IntN(30)) * time.Millisecond)
				dir, name := parents[rng.IntN(len(parents))], names[rng.IntN(len(names))]
				var err error
				added := int64(-1)
				switch rng.IntN(8) {
				case 0:
					_, err = c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: dir, Name: name})
				case 1:
					_, err = c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: name})
				case 2:
					added = 1
					_, err = c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: dir, Name: name, GFID: fop.NewGFID()})
				default:
					added = 0
					_, err = c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: dir, OldName: name,
						NewParent: parents[rng.IntN(len(parents))], NewName: names[rng.IntN(len(names))],
						Flags: fop.RenameNoReplace})
				}
				switch fop.Errno(err) {
				case 0:
					entries.Add(added)
				case syscall.ENOENT, syscall.ESTALE, syscall.EEXIST, syscall.ENOTEMPTY, syscall.ENOTDIR, syscall.EISDIR,
					syscall.EINVAL:
				default:
					t.Errorf("an operation that adds %d names returns %v", added, err)
				}
			}
		})
	}
	clients.Wait()
	if seen := checkSubvolumes(t, subs); int64(len(seen)) != entries.Load() {
		t.Errorf("there should be %d entries: %v", entries.Load(), slices.Sorted(maps.Keys(seen)))
	}
}

// A client may not create the directories above its own, so a server does.
func TestLimitedClientHasServerDistribute(t *testing.T) {
	subs := newSubs(t, 2)
	server := connectSole(t, subs, 1)
	from, to := newSubtree(t, server, 0), newSubtree(t, server, 1)
	var views []xlator.Xlator
	for _, s := range subs {
		views = append(views, permit.Over(s, s, permit.Rights{Dirs: []string{"/" + from.name, "/" + to.name + "/a"}}))
	}
	c := connectSole(t, views, 2)
	if err := move(c, from.top, "f", to.empty, "f"); fop.Errno(err) != syscall.EACCES {
		t.Fatalf("without a server the rename returns %v", err)
	}
	c.useMover(server.mover().Serve)
	must(t, move(c, from.top, "f", to.empty, "f"))
	if seen := checkSubvolumes(t, subs); seen[to.name+"/a/empty/f"] != from.f {
		t.Errorf("the volume has %v", slices.Sorted(maps.Keys(seen)))
	}
}

// After a change of a directory's layout, its sole subdirectories whose names hash elsewhere are distributed.
func TestSoleChildrenOfWidenedDirectory(t *testing.T) {
	subs := newSubs(t, 3)
	c := connectSole(t, subs, 1)
	top, name := soleTree(t, c.distribute, 0, "top")
	want := tree{name: top}
	for k := range 12 {
		want[fmt.Sprint(name, "/", k)] = dirs(t, c, top, fmt.Sprint(k))
	}
	must(t, newDHT(t, subs).tree.FixLayout(ctx, top))
	if seen := checkSubvolumes(t, subs); !maps.Equal(seen, want) {
		t.Fatalf("the volume has %v", slices.Sorted(maps.Keys(seen)))
	}
	c.tree.Outdate(top)
	for child, g := range list(t, c, top) {
		wantSole(t, subs, placed(t, c, top, child) == 0, g)
	}
}

// A directory's link count is right, or 1 for "unknown". Too low a count would make some programs skip subdirectories.
func TestLinkCountWithSoleChildren(t *testing.T) {
	c := connectSole(t, newSubs(t, 3), 1)
	for k, want := range []uint32{3, 4, 5, 1} {
		soleTree(t, c.distribute, []int{0, 1, 1, 2}[k], fmt.Sprint("d", k))
		r, err := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: fop.RootGFID, Valid: fop.SetMode, Mode: 0o755})
		must(t, err)
		if got := attributesOf(t, c, fop.RootGFID).Nlink; got != want || r.Post.Nlink != want {
			t.Errorf("with %d subdirectories, stat reports %d links and chmod %d, want %d",
				k+1, got, r.Post.Nlink, want)
		}
	}
}

// While the second subvolume is arriving, nothing can be distributed, and nothing has to be.
func TestRenameIntoSoleDirectoryDuringArrival(t *testing.T) {
	subs := newSubs(t, 2)
	old := dirs(t, newDHT(t, subs[:1]), fop.RootGFID, "old")
	sole := dirs(t, connectSole(t, subs[:1], 1), fop.RootGFID, "new")
	must(t, move(newArriving(t, subs), fop.RootGFID, "old", sole, "old"))
	if seen := checkSubvolumes(t, subs); seen["new/old"] != old {
		t.Errorf("the volume has %v", slices.Sorted(maps.Keys(seen)))
	}
}

// A buffered mkdir stays in a sole parent, whatever placement says. So write-behind is told not to buffer one there.
func TestBufferedMkdirDistributesNothing(t *testing.T) {
	subs := newSmallSubs(t, "8MB", "8MB")
	c := connectSole(t, subs, 1)
	top, _ := soleTree(t, c.distribute, 0, "top")
	if ranged, homes, _ := c.Place(top, ""); homes != ranged {
		t.Errorf("on an empty volume, subdirectories may need the sets %v", homes)
	}
	_, _, f := fileOn(t, c.distribute, top, 0, "large", 0)
	must(t, write(f, 0, strings.Repeat("x", 1<<20)))
	c.vol.AskSpace(ctx, new(req()))
	if _, homes, _ := c.Place(top, ""); homes != fop.AllSets {
		t.Errorf("with its set far ahead, subdirectories need only the sets %v", homes)
	}
	buffered := fop.NewGFID()
	_, err := c.Mkdir(xlator.Answered(), &fop.MkdirReq{Req: req(), Parent: top, Name: "buffered", GFID: buffered})
	must(t, err)
	wantSole(t, subs, true, top, buffered)
	wantSole(t, subs, false, dirs(t, c, top, "waits"), top)
}

// The tops of trees are dealt out in turn, which a buffered mkdir could not do. Deeper ones stay with their parents.
func TestTopsOfTreesAreNotBuffered(t *testing.T) {
	subs := newSubs(t, 2)
	maker, c := connectSole(t, subs, 1), connectSole(t, subs, 2)
	g, name := soleTree(t, maker.distribute, 0, "top")
	parent := fop.RootGFID
	for depth, want := range []fop.Sets{fop.AllSets, fop.AllSets, fop.OneSet(0), fop.OneSet(0)} {
		_, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: parent, Name: name})
		must(t, err)
		if _, homes, _ := c.Place(g, ""); homes != want {
			t.Errorf("%d levels below the root, subdirectories may need the sets %v, want %v", depth+1, homes, want)
		}
		parent, name = g, "sub"
		g = dirs(t, maker, parent, name)
	}
}

// A file handle is not stale because the only copy of its directory is offline.
func TestFindOfOfflineDirectory(t *testing.T) {
	c := connectSole(t, newSubs(t, 2), 1)
	dir, _ := soleTree(t, c.distribute, 1, "d")
	c.links[1].SetDown(true)
	if r, err := c.Find(ctx, &fop.FindReq{Req: req(), Head: dir.Head()}); !fop.IsDown(err) {
		t.Errorf("got %v, %v; want ENOTCONN", r, err)
	}
}

// A directory of the trash that a buffered deletion has left narrow is widened once a file on another set needs it.
func TestNarrowDirectoryOfTrashIsWidened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connectSole(t, newSubs(t, 2), 1)
		mirror, _ := soleTree(t, c.distribute, 0, "mirror")
		tree, _ := soleTree(t, c.distribute, 1, "tree")
		names := 0
		_, err := c.Link(ctx, &fop.LinkReq{Req: req(), GFID: newFile(t, c, tree, "f"), Parent: mirror, Name: "f",
			Alternative: func() string { names++; return fmt.Sprint("f", names) }})
		must(t, err)
		c.vol.Work.Wait()
		if lay, err := c.tree.LayoutOf(ctx, new(req()), mirror); err != nil || lay.Home() >= 0 {
			t.Errorf("the layout is %v, %v", lay, err)
		}
	})
}
