package dht

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A linked client has connections that can be lost.
type linked struct {
	*distribute
	links []*faults.Faults
}

// connect makes a client that sees all subvolumes but those that are offline.
func connect(t *testing.T, subs []xlator.Xlator, id uint64, away ...int) *linked {
	t.Helper()
	l := &linked{}
	var above []xlator.Xlator
	for _, s := range subs {
		x, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{s})
		if err != nil {
			t.Fatal(err)
		}
		f := x.(*faults.Faults)
		f.SetClient(id)
		l.links = append(l.links, f)
		above = append(above, f)
	}
	x, err := New(xlator.Env{Name: "v-dht"}, xlator.Options{}, above)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { x.Close() })
	l.distribute = x.(*distribute)
	for _, i := range away {
		l.links[i].SetDown(true)
	}
	if _, err := x.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: fop.RootGFID}); err != nil {
		t.Fatal(err)
	}
	return l
}

// placed returns the subvolume to which a name belongs.
func placed(t *testing.T, x *linked, parent fop.GFID, name string) int {
	t.Helper()
	lay, err := x.tree.LayoutOf(ctx, &fop.Req{Caller: req().Caller}, parent)
	if err != nil {
		t.Fatal(err)
	}
	return lay.Search(x.vol.Munger.Hash(name))
}

// TestOneSubvolumeOffline: while a subvolume is offline, clients that knew it and clients that did not make files and
// directories, all but those whose names belong there, and list what is there. When it is back it gets its copies,
// equal to the others.
func TestOneSubvolumeOffline(t *testing.T) {
	for away := range 3 {
		for _, fresh := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d away, known %v", away, !fresh), func(t *testing.T) {
				subs := newSubs(t, 3)
				x := connect(t, subs, 1)
				old := dirs(t, x, fop.RootGFID, "old")
				if fresh {
					x = connect(t, subs, 2, away)
				} else {
					x.links[away].SetDown(true)
				}
				made := map[fop.GFID]tree{fop.RootGFID: {"old": old}, old: {}}
				made[fop.RootGFID], made[old] = tree{"old": old}, tree{}
				if placed(t, x, fop.RootGFID, "old") < 0 && !fresh {
					t.Error("a layout that was known is forgotten")
				}
				for _, parent := range []fop.GFID{fop.RootGFID, old} {
					for i := range 30 {
						createWhileOffline(t, x, away, parent, fmt.Sprint("n", i), i%2 == 0, made)
					}
					if len(made[parent]) < 10 {
						t.Errorf("only %d of 30 names could be made", len(made[parent]))
					}
				}
				for parent, want := range made {
					checkShort(t, x, parent, want, parent == fop.RootGFID || parent == old)
				}
				if len(made[old]) > 0 && !slices.Contains([]syscall.Errno{syscall.ENOTCONN, syscall.ENOTEMPTY},
					rmdir(x, fop.RootGFID, "old")) {
					t.Error("a directory that has names was removed")
				}
				times := timesOf(t, x, made)
				x.links[away].SetDown(false)
				checkBack(t, subs, made)
				checkTimes(t, x, times)
				removeAll(t, x, fop.RootGFID, made)
			})
		}
	}
}

// createWhileOffline makes a name, and in a new directory one name for each subvolume.
func createWhileOffline(t *testing.T, x *linked, away int, parent fop.GFID, name string, isDir bool,
	made map[fop.GFID]tree) {
	t.Helper()
	g := fop.NewGFID()
	var err error
	if isDir {
		_, err = x.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: parent, Name: name, GFID: g, Mode: 0o2750})
	} else {
		_, err = x.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: parent, Name: name, GFID: g, Type: fop.TypeReg,
			Mode: 0o644})
	}
	if at := placed(t, x, parent, name); at < 0 || at == away {
		if fop.Errno(err) != syscall.ENOTCONN {
			t.Errorf("making %s, which belongs where nobody is: %v", name, err)
		}
		return
	}
	if err != nil {
		t.Errorf("making %s: %v", name, err)
		return
	}
	made[parent][name] = g
	if !isDir {
		return
	}
	if _, err := x.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g,
		Xattrs: []fop.Xattr{{Name: "user.a", Value: []byte("b")},
			{Name: "trusted.c", Value: []byte("d")}}}); err != nil {
		t.Errorf("xattrs of a new directory: %v", err)
	}
	if _, err := x.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode | fop.SetUID, Mode: 0o1751,
		UID: 77}); err != nil {
		t.Errorf("mode of a new directory: %v", err)
	}
	made[g] = tree{}
	for i := range 6 {
		f := fop.NewGFID()
		if _, err := x.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: g, Name: fmt.Sprint("f", i), GFID: f,
			Type: fop.TypeReg, Mode: 0o644}); err != nil {
			t.Errorf("making a file in a new directory, which has no part where nobody is: %v", err)
			continue
		}
		made[g][fmt.Sprint("f", i)] = f
	}
}

// checkShort lists a directory. If names may be missing that fails, and a partial listing has one more name, which says
// so and cannot be looked at.
func checkShort(t *testing.T, x *linked, dir fop.GFID, want tree, short bool) {
	t.Helper()
	var wantErr syscall.Errno
	if short {
		wantErr = syscall.ENOTCONN
	}
	if got, _, err := listFrom(openDir(t, x, dir), 0); fop.Errno(err) != wantErr || short && len(got) > 0 {
		t.Errorf("a listing has %d names and ends with %v, want %v", len(got), err, wantErr)
	}
	x.partialListings = true
	defer func() { x.partialListings = false }()
	got := list(t, x, dir)
	_, says := got[missingNames]
	delete(got, missingNames)
	if says != short {
		t.Errorf("listing says that names are missing: %v, want %v", says, short)
	}
	for name, g := range want {
		if got[name] != g {
			t.Errorf("%s is listed as %v, want %v", name, got[name], g)
		}
	}
	if len(got) != len(want) {
		t.Errorf("%d names are listed, want %d: %v", len(got), len(want), got)
	}
	if _, err := x.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir,
		Name: missingNames}); fop.Errno(err) != syscall.ENOTCONN {
		t.Errorf("looking at what stands for missing names: %v", err)
	}
}

// checkBack looks at everything through a new client, then at what the subvolumes have, and removes it.
func checkBack(t *testing.T, subs []xlator.Xlator, made map[fop.GFID]tree) {
	t.Helper()
	x := connect(t, subs, 9)
	for parent, names := range made {
		for name, g := range names {
			r, err := x.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: parent, Name: name})
			if err != nil || r.Iatt.GFID != g {
				t.Errorf("looking up %s: %v", name, err)
			}
		}
	}
	for parent, names := range made {
		got := list(t, x, parent)
		if len(got) != len(names) {
			t.Errorf("%v is listed, want %v", got, names)
		}
		if parent == fop.RootGFID {
			continue
		}
		var lay layout.Layout
		var first string
		for i, s := range subs {
			r, err := s.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: parent, Internal: true})
			if err != nil {
				t.Errorf("subvolume %d has no copy of %v: %v", i, parent, err)
				continue
			}
			a, err := s.Stat(ctx, &fop.StatReq{Req: req(), GFID: parent})
			if err != nil {
				t.Fatal(err)
			}
			v, _ := fop.XattrOf(r.Xattrs, layout.Xattr)
			e, _ := layout.Parse(v)
			lay = append(lay, e)
			own := slices.DeleteFunc(r.Xattrs, func(x fop.Xattr) bool {
				return x.Name != "user.a" && x.Name != "trusted.c"
			})
			slices.SortFunc(own, func(a, b fop.Xattr) int { return len(a.Name) - len(b.Name) })
			is := fmt.Sprintf("%o %d %d %q", a.Iatt.Mode, a.Iatt.UID, a.Iatt.GID, own)
			if first == "" {
				first = is
			} else if is != first {
				t.Errorf("copies of %v differ: %s, and on subvolume %d %s", parent, first, i, is)
			}
		}
		if !lay.Whole() {
			t.Errorf("the layout of %v has holes: %v", parent, lay)
		}
	}
}

func rmdir(x xlator.Xlator, parent fop.GFID, name string) syscall.Errno {
	_, err := x.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: parent, Name: name})
	return fop.Errno(err)
}

func timesOf(t *testing.T, x xlator.Xlator, made map[fop.GFID]tree) map[fop.GFID][2]fop.Time {
	t.Helper()
	out := map[fop.GFID][2]fop.Time{}
	for g := range made {
		r, err := x.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
		if err != nil {
			t.Errorf("attributes of %v: %v", g, err)
			continue
		}
		out[g] = [2]fop.Time{r.Iatt.Mtime, r.Iatt.Ctime}
	}
	return out
}

// checkTimes checks that copies which were made later have not made directories newer.
func checkTimes(t *testing.T, x xlator.Xlator, want map[fop.GFID][2]fop.Time) {
	t.Helper()
	for g, times := range want {
		r, err := x.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
		if err != nil || [2]fop.Time{r.Iatt.Mtime, r.Iatt.Ctime} != times {
			t.Errorf("%v has the times %v %v, %v, want %v", g, r.Iatt.Mtime, r.Iatt.Ctime, err, times)
		}
	}
}

// TestOneAfterTheOther: subvolumes are offline one right after the other, as in an upgrade, and programs go on in a
// directory that was made meanwhile, of which the first one has no copy when the second one goes.
func TestOneAfterTheOther(t *testing.T) {
	for first := range 3 {
		for second := range 3 {
			if first == second {
				continue
			}
			subs := newSubs(t, 3)
			x := connect(t, subs, 1)
			made := map[fop.GFID]tree{fop.RootGFID: {}}
			x.links[first].SetDown(true)
			for i := range 8 {
				createWhileOffline(t, x, first, fop.RootGFID, fmt.Sprint("n", i), true, made)
			}
			x.links[first].SetDown(false)
			x.links[second].SetDown(true)
			for name, g := range made[fop.RootGFID] {
				if placed(t, x, fop.RootGFID, name) == second {
					continue
				}
				for i := range 8 {
					createWhileOffline(t, x, second, g, fmt.Sprint("n", i), true, made)
				}
			}
			x.links[second].SetDown(false)
			checkBack(t, subs, made)
			removeAll(t, x, fop.RootGFID, made)
		}
	}
}

func removeAll(t *testing.T, x xlator.Xlator, dir fop.GFID, made map[fop.GFID]tree) {
	t.Helper()
	for name, g := range made[dir] {
		var err error
		if _, isDir := made[g]; isDir {
			removeAll(t, x, g, made)
			_, err = x.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: dir, Name: name})
		} else {
			_, err = x.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: name})
		}
		if err != nil {
			t.Errorf("removing %s: %v", name, err)
		}
	}
}

// A layout has a hole. A subvolume stops answering while a client waits for the lock to fill it. The program is told
// that a subvolume is offline, and not of an I/O error.
func TestSubvolumeLostWhileHoleIsFilled(t *testing.T) {
	subs := newSubs(t, 2)
	first := newDHT(t, subs)
	dir := dirs(t, first, fop.RootGFID, "dir")
	name := nameOn(first, dir, 1, "f")
	if _, err := subs[1].Removexattr(ctx, &fop.RemovexattrReq{Req: subvols.Unnoticed(), GFID: dir,
		Names: []string{layout.Xattr}, Internal: true}); err != nil {
		t.Fatal(err)
	}
	d := newMortal(t, subs, 1, math.MaxInt)
	var locked atomic.Bool
	d.links[0].SetRule(func(_ fop.Fop, q any) faults.Action {
		if l, is := q.(*fop.InodelkReq); is && l.Domain == directory.LayoutDomain {
			locked.Store(l.Cmd != fop.LockUnlock)
		}
		return faults.Action{}
	})
	d.links[1].SetRule(func(fop.Fop, any) (a faults.Action) {
		if locked.Load() {
			a.Err = syscall.ENOTCONN
		}
		return a
	})
	if _, err := d.tree.HashedOf(ctx, new(req()), dir, name); !fop.IsDown(err) {
		t.Errorf("where the name belongs: %v, want ENOTCONN", err)
	}
}

// openDir opens a directory until the end of the test.
func openDir(t *testing.T, x xlator.Xlator, dir fop.GFID) xlator.Dir {
	t.Helper()
	o, err := x.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { o.Dir.Close() })
	return o.Dir
}

// listFrom returns the names after an offset, up to the end or an error, and the offset after the last one.
func listFrom(d xlator.Dir, off uint64) (names []string, next uint64, err error) {
	err = xlator.ListAll(ctx, d, fop.ReaddirpReq{Req: req(), Off: off, Size: 600}, func(es []fop.Dirent) error {
		for _, e := range es {
			names, off = append(names, e.Name), e.Off
		}
		return nil
	})
	return names, off, err
}

// A paused listing is repeated from the offset at which it has failed, and then has each name once.
func TestListingResumesAfterOutage(t *testing.T) {
	for away := range 3 {
		for _, atOpen := range []bool{true, false} {
			x := connect(t, newSubs(t, 3), 1)
			var want []string
			for i := range 15 {
				dir, file := fmt.Sprint("d", i), fmt.Sprint("f", i)
				dirs(t, x, fop.RootGFID, dir)
				if _, err := x.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: file,
					GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: 0o644}); err != nil {
					t.Fatal(err)
				}
				want = append(want, dir, file)
			}
			x.links[away].SetDown(atOpen)
			d := openDir(t, x, fop.RootGFID)
			x.links[away].SetDown(true)
			first, off, err := listFrom(d, 0)
			if !fop.IsDown(err) {
				t.Errorf("without subvolume %d, a listing has %d of 30 names and ends with %v", away, len(first), err)
			}
			x.links[away].SetDown(false)
			rest, _, err := listFrom(d, off)
			got := slices.Concat(first, rest)
			slices.Sort(got)
			if slices.Sort(want); err != nil || !slices.Equal(got, want) {
				t.Errorf("with subvolume %d back (offline at the open: %v): %v, %v", away, atOpen, got, err)
			}
		}
	}
}

// A directory that was opened during an outage is synced on the subvolume that has come back, too.
func TestFsyncReachesReturnedSubvolume(t *testing.T) {
	x := connect(t, newSubs(t, 3), 1)
	x.links[1].SetDown(true)
	d := openDir(t, x, fop.RootGFID)
	for _, every := range []bool{false, true} {
		if _, err := d.Fsync(ctx, &fop.FsyncReq{Req: req(), EverySet: every}); fop.IsDown(err) != every {
			t.Errorf("fsync of every set: %v; it returns %v", every, err)
		}
	}
	x.links[1].SetDown(false)
	if _, err := d.Fsync(ctx, &fop.FsyncReq{Req: req()}); err != nil || d.(*dir).dirs[1] == nil {
		t.Errorf("the fsync has passed over that subvolume: %v", err)
	}
}
