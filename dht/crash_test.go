package dht

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// What clients leave that die while they work: each operation is stopped before each of its requests to a subvolume,
// for names that belong on different ones.

// A mortal is a client that dies before its (left+1)th request.
type mortal struct {
	*distribute
	links []*faults.Faults
	left  atomic.Int64 // requests to several subvolumes go out at once
	calm  bool         // counts nothing yet
}

func newMortal(t *testing.T, subs []xlator.Xlator, id uint64, left int) *mortal {
	return newMortalOf(t, subs, id, left, func(links []xlator.Xlator) *distribute { return newDHT(t, links) })
}

// newMortalOf is newMortal for the client that connect makes.
func newMortalOf(t *testing.T, subs []xlator.Xlator, id uint64, left int,
	connect func(links []xlator.Xlator) *distribute) *mortal {
	m := &mortal{calm: true}
	m.left.Store(int64(left))
	var above []xlator.Xlator
	for _, s := range subs {
		x, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{s})
		if err != nil {
			t.Fatal(err)
		}
		f := x.(*faults.Faults)
		f.SetClient(id)
		f.SetRule(func(op fop.Fop, _ any) (a faults.Action) {
			if m.calm || op == fop.OpLookup || op == fop.OpStatfs {
				return a
			}
			if m.left.Add(-1) < 0 {
				a.Err = syscall.ENOTCONN
			}
			return a
		})
		m.links = append(m.links, f)
		above = append(above, f)
	}
	m.distribute = connect(above)
	m.calm = false
	return m
}

// die gives up the locks. It reports whether the client had died before.
func (m *mortal) die() bool {
	for _, f := range m.links {
		f.SetDown(true)
	}
	return m.left.Load() < 0
}

// A tree is what a client sees in a directory.
type tree map[string]fop.GFID

func look(t *testing.T, x xlator.Xlator, dir fop.GFID, names ...string) tree {
	t.Helper()
	got := tree{}
	for _, n := range names {
		r, err := x.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: n})
		if err == nil {
			got[n] = r.Iatt.GFID
		} else if fop.Errno(err) != syscall.ENOENT {
			t.Errorf("looking up %s: %v", n, err)
		}
	}
	return got
}

func list(t *testing.T, x xlator.Xlator, dir fop.GFID) tree {
	t.Helper()
	o, err := x.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer o.Dir.Close()
	got := tree{}
	err = xlator.ListAll(ctx, o.Dir, fop.ReaddirpReq{Req: req(), Size: 4096, Plus: true}, func(es []fop.Dirent) error {
		for _, e := range es {
			if _, twice := got[e.Name]; twice {
				t.Errorf("%s is listed twice", e.Name)
			}
			got[e.Name] = e.Iatt.GFID
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	return got
}

// stops has do stopped at each request, in a directory where prepare has made things, and check what is left.
func stops(t *testing.T, subvolumes int, prepare func(x xlator.Xlator, dir fop.GFID),
	do func(x xlator.Xlator, dir fop.GFID) error,
	check func(seen tree, err error) bool) {
	t.Helper()
	for left := 0; ; left++ {
		subs := newSubs(t, subvolumes)
		first := newDHT(t, subs)
		dir := fop.NewGFID()
		if _, err := first.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "dir", GFID: dir,
			Mode: 0o755}); err != nil {
			t.Fatal(err)
		}
		prepare(first, dir)
		m := newMortal(t, subs, 7, left)
		err := do(m, dir)
		dead := m.die()
		after := newDHT(t, subs)
		listed := list(t, after, dir)
		seen := look(t, after, dir, "old", "new")
		if !maps.Equal(seen, listed) {
			t.Errorf("stopped after %d requests: %v is listed, and %v is there", left, listed, seen)
		}
		if !check(seen, err) {
			t.Errorf("stopped after %d requests (%v): %v is there", left, err, seen)
		}
		empty(t, after, dir, seen)
		if !dead || t.Failed() {
			return
		}
	}
}

// empty removes all that is seen, and then the directory: nothing else may be in it.
func empty(t *testing.T, x xlator.Xlator, dir fop.GFID, seen tree) {
	t.Helper()
	for _, n := range slices.Sorted(maps.Keys(seen)) {
		_, err := x.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: n})
		if fop.Errno(err) == syscall.EISDIR {
			_, err = x.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: dir, Name: n})
		}
		if err != nil {
			t.Errorf("removing %s: %v", n, err)
		}
	}
	if _, err := x.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: "dir"}); err != nil {
		t.Errorf("removing the directory that is empty now: %v", err)
	}
}

func make1(t *testing.T, x xlator.Xlator, dir fop.GFID, name string, g fop.GFID, isDir bool) {
	t.Helper()
	var err error
	if isDir {
		_, err = x.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: dir, Name: name, GFID: g, Mode: 0o755})
	} else {
		_, err = x.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: name, GFID: g, Type: fop.TypeReg,
			Mode: 0o644})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func move1(x xlator.Xlator, dir fop.GFID, from, to string) error {
	_, err := x.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: dir, OldName: from, NewParent: dir, NewName: to})
	return err
}

// TestRenameInterrupted: there is always one file under the new name, if there was one before, and always the renamed
// one under one of the names.
func TestRenameInterrupted(t *testing.T) {
	for _, isDir := range []bool{false, true} {
		for birth := range 6 { // names at which the files begin decide where their data is
			for _, over := range []int{-1, 0, 1, 2, 3, 4, 5} {
				if isDir && birth > 0 {
					continue
				}
				t.Run(fmt.Sprintf("dir %v born %d over %d", isDir, birth, over), func(t *testing.T) {
					src, dst := fop.NewGFID(), fop.NewGFID()
					prepare := func(x xlator.Xlator, dir fop.GFID) {
						make1(t, x, dir, fmt.Sprint("a", birth), src, isDir)
						if err := move1(x, dir, fmt.Sprint("a", birth), "old"); err != nil {
							t.Fatal(err)
						}
						if over >= 0 {
							make1(t, x, dir, fmt.Sprint("b", over), dst, isDir)
							if err := move1(x, dir, fmt.Sprint("b", over), "new"); err != nil {
								t.Fatal(err)
							}
						}
					}
					stops(t, 3, prepare, func(x xlator.Xlator, dir fop.GFID) error {
						return move1(x, dir, "old", "new")
					}, func(seen tree, err error) bool {
						if err == nil {
							return maps.Equal(seen, tree{"new": src})
						}
						_, replaced := seen["new"]
						return (seen["old"] == src || seen["new"] == src) && (over < 0 || replaced)
					})
				})
			}
		}
	}
}

// TestInterrupted: other operations have happened, or not.
func TestInterrupted(t *testing.T) {
	g := fop.NewGFID()
	there, gone := tree{"old": g}, tree{}
	for name, c := range map[string]struct {
		isDir         bool
		do            func(x xlator.Xlator, dir fop.GFID) error
		before, after tree
	}{
		"unlink": {false, func(x xlator.Xlator, dir fop.GFID) error {
			_, err := x.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: "old"})
			return err
		}, there, gone},
		"rmdir": {true, func(x xlator.Xlator, dir fop.GFID) error {
			_, err := x.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: dir, Name: "old"})
			return err
		}, there, gone},
		"link": {false, func(x xlator.Xlator, dir fop.GFID) error {
			_, err := x.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: dir, Name: "new"})
			return err
		}, there, tree{"old": g, "new": g}},
		"mkdir": {false, func(x xlator.Xlator, dir fop.GFID) error {
			_, err := x.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: dir, Name: "new", GFID: fop.GFID{15: 9},
				Mode: 0o755})
			return err
		}, there, tree{"old": g, "new": {15: 9}}},
	} {
		for birth := range 6 {
			t.Run(fmt.Sprint(name, " ", birth), func(t *testing.T) {
				stops(t, 3, func(x xlator.Xlator, dir fop.GFID) {
					make1(t, x, dir, fmt.Sprint("a", birth), g, c.isDir)
					if err := move1(x, dir, fmt.Sprint("a", birth), "old"); err != nil {
						t.Fatal(err)
					}
				}, c.do, func(seen tree, err error) bool {
					return maps.Equal(seen, c.after) || err != nil && maps.Equal(seen, c.before)
				})
			})
		}
	}
}

// A directory's rename was interrupted, so that copies with its files still have the old name. Another directory gets
// that name, and the first one keeps its files.
func TestRenameToAHalfFreeName(t *testing.T) {
	for k := range 6 {
		for left, dead := 0, true; dead; left++ {
			subs := newSubs(t, 3)
			d, first, to := newDHT(t, subs), fop.NewGFID(), fmt.Sprint("new", k)
			make1(t, d, fop.RootGFID, "old", first, true)
			make1(t, d, fop.RootGFID, "other", fop.NewGFID(), true)
			for i := range 9 {
				make1(t, d, first, fmt.Sprint("f", i), fop.NewGFID(), false)
			}
			m := newMortal(t, subs, 7, left)
			move1(m, fop.RootGFID, "old", to)
			dead = m.die()
			if len(look(t, d, fop.RootGFID, "old")) > 0 {
				continue
			}
			if err := move1(d, fop.RootGFID, "other", "old"); err != nil {
				t.Errorf("stopped after %d requests: a rename to the free name: %v", left, err)
			}
			if look(t, d, fop.RootGFID, to)[to] != first || len(list(t, d, first)) != 9 {
				t.Errorf("stopped after %d requests: %s has %v", left, to, list(t, d, first))
			}
		}
	}
}
