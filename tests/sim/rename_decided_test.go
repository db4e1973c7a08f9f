package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestRenameDecidedTwice: a rename from a to b comes to one brick only. Then different pairs of bricks heal and change
// the two directories. What was renamed keeps a name.
func TestRenameDecidedTwice(t *testing.T) {
	scenes := [][]string{
		{"touch a/x", "write a/x text"},
		{"touch a/x", "write a/x text", "touch b/y"},
		{"mkdir a/x", "touch a/x/f", "write a/x/f text"},
	}
	eachSeed(t, byTier(5, 100, 200), func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		script(t, configs[1+rng.IntN(2)], func(s *sim) {
			m := s.connect(0)
			defer m.Close()
			scene, bricks := scenes[rng.IntN(len(scenes))], rng.Perm(3)
			seen := rng.IntN(len(scene) + 1) // so many commands come to all bricks
			t.Logf("%s: %q, without brick %d %q; brick %d renames", s.conf.name, scene[:seen], bricks[0],
				scene[seen:], bricks[2])
			s.do(m, "mkdir a", "mkdir b")
			s.do(m, scene[:seen]...)
			dirs := []fop.GFID{s.path(m, "a"), s.path(m, "b")}
			s.interruptedRename(m, bricks[0], bricks[1], scene[seen:])
			for range 2 + rng.IntN(5) {
				s.decideByTwo(m, dirs, rng)
			}
			s.healAll()
			if got := s.tree(m); !strings.Contains(got, "=text") {
				t.Errorf("the text is lost: %s", got)
			}
			s.checkEqual(0)
		})
	})
}

// A rename from a/x to b/y comes to brick 0 only. The others decide b, and make and remove another b/y. Then brick 0
// decides a. What was renamed keeps a name (rebalanced replica 3, seed 1000005665).
func TestNewNameOfInterruptedRenameUsedAgain(t *testing.T) {
	for _, scene := range [][]string{
		{"touch a/x", "write a/x text"},
		{"mkdir a/x", "touch a/x/f", "write a/x/f text"},
	} {
		script(t, configs[1], func(s *sim) {
			m := s.connect(0)
			defer m.Close()
			s.do(m, "mkdir a", "mkdir b")
			s.do(m, scene...)
			s.useNewNameAgain(m, func(a fop.GFID) { s.blameFor(a, 2, 1, changes.Entry) })
		})
	}
}

// useNewNameAgain is the course of TestNewNameOfInterruptedRenameUsedAgain. blame is as for strand.
func (s *sim) useNewNameAgain(m *client, blame func(a fop.GFID)) {
	a := s.path(m, "a")
	s.strand(m, blame)
	s.confirmer.Inode(ctx, a)
	s.healAll()
	if got := s.tree(m); !strings.Contains(got, "=text") {
		s.t.Errorf("the text is lost: %s", got)
	}
}

// strand leaves a/x without a right name. blame has brick 2 blame brick 1 for directory a, so that brick 0 is its only
// source.
func (s *sim) strand(m *client, blame func(a fop.GFID)) {
	a, b := s.path(m, "a"), s.path(m, "b")
	s.interruptedRename(m, 2, 1, nil)
	blame(a)

	s.clinks[0].hold()
	m.links[0].hold()
	s.confirmer.Inode(ctx, b)
	s.do(m, "touch b/y", "rm b/y")
	time.Sleep(3 * time.Second)
	s.clinks[0].release()
	m.links[0].release()
}

// As in TestNewNameOfInterruptedRenameUsedAgain, but old records also say that the bricks have missed changes of a/x. A
// directory that two bricks have was not removed, whatever these say (rebalanced replica 3, seed 1000005665).
func TestStrandedDirectoryBesideOldRecords(t *testing.T) {
	script(t, configs[1], func(s *sim) {
		m := s.connect(0)
		defer m.Close()
		s.do(m, "mkdir a", "mkdir b", "mkdir a/x", "touch a/x/f", "write a/x/f text")
		s.useNewNameAgain(m, func(a fop.GFID) {
			old := fop.Xattr{Name: "trusted.afr.v-client-1", Value: changes.One(changes.Entry).Bytes()}
			if _, err := s.bricks[2].Xattrop(ctx, &fop.XattropReq{Req: req(), GFID: a, Op: fop.XattropAdd32,
				Deltas: []fop.Xattr{old}, EntryCreate: []string{"x"}}); err != nil {
				t.Fatal(err)
			}
		})
	})
}

// TestRemovedFileStaysRemoved: each brick has missed another change of a file's name, and the last change has removed
// it. So all bricks have the file under a wrong name, as after a rename that was interrupted. It does not come back.
func TestRemovedFileStaysRemoved(t *testing.T) { checkStaysRemoved(t, func(*sim, fop.GFID) {}) }

// The same, but a brick cannot list what it has recorded when a directory is first healed (replica 3, seed 100028456).
func TestRemovedFileStaysRemovedBesideFailingDisk(t *testing.T) {
	checkStaysRemoved(t, func(s *sim, a fop.GFID) {
		s.clinks[2].misbehave(refuseMissedNames(a))
		s.confirmer.Inode(ctx, a)
		s.clinks[2].misbehave(nil)
	})
}

// checkStaysRemoved is the course of both tests. beforeHealing gets the file's first directory.
func checkStaysRemoved(t *testing.T, beforeHealing func(s *sim, a fop.GFID)) {
	script(t, configs[1], func(s *sim) {
		m := s.connect(0)
		defer m.Close()
		s.do(m, "mkdir a", "mkdir b")
		s.removeAfterMissedRenames(m)
		beforeHealing(s, s.path(m, "a"))
		s.healAll()
		if got, want := s.tree(m), "a a/f b b/f c c/f"; got != want {
			t.Errorf("after healing there are %s, want %s", got, want)
		}
	})
}

// removeAfterMissedRenames leaves a removed file on each brick, under another name. It needs the directories a and b.
func (s *sim) removeAfterMissedRenames(m *client) {
	s.do(m, "mkdir c", "touch a/x")
	for away, step := range []struct{ from, change, healed string }{
		{"a", "mv a/x b/x", "b"}, {"b", "mv b/x c/x", "c"}, {"c", "rm c/x", ""},
	} {
		s.do(m, "touch "+step.from+"/f") // the brick's copy of this directory stays dirty
		s.doWithout(m, away, step.change)
		if step.healed != "" { // the brick gets the new name, and keeps the old one
			if _, err := s.confirmer.Inode(ctx, s.path(m, step.healed)); err != nil {
				s.t.Fatal(err)
			}
		}
	}
}

// Brick 1 has missed a rename of a file, and brick 2 its removal. Brick 0 still has it, since it is open. The file does
// not come back, though brick 1 cannot say which names it has recorded (replica 3, seed 49109).
func TestRemovedOpenFileStaysRemoved(t *testing.T) {
	script(t, configs[1], func(s *sim) {
		m := s.connect(0)
		defer m.Close()
		s.do(m, "mkdir a", "mkdir b", "touch a/x")
		b := s.path(m, "b")
		open, err := m.Open(ctx, &fop.OpenReq{Req: req(), GFID: s.path(m, "a/x")})
		if err != nil {
			t.Fatal(err)
		}
		defer open.File.Close()
		for i, step := range [][]string{{"touch a/f", "mv a/x b/x"}, {"touch b/f", "rm b/x"}} {
			s.do(m, step[0]) // the brick's copy of this directory stays dirty
			s.doWithout(m, 1+i, step[1])
			if i == 1 {
				s.clinks[1].misbehave(refuseMissedNames(b))
			}
			s.confirmer.Inode(ctx, b)
		}
		s.clinks[1].misbehave(nil)
		s.healAll()
		if got, want := s.tree(m), "a a/f b b/f"; got != want {
			t.Errorf("after healing there are %s, want %s", got, want)
		}
	})
}

// interruptedRename runs the commands, and renames a/x to b/y, while one brick is offline. The rename does not reach
// another brick, so the client cannot decide it.
func (s *sim) interruptedRename(m *client, away, failing int, commands []string) {
	time.Sleep(3 * time.Second)
	m.links[away].hold()
	s.do(m, commands...)
	m.links[failing].misbehave(func(op fop.Fop, q any) (a faults.Action) {
		if j, is := q.(*fop.JournalReq); op == fop.OpRename || is && j.Step == fop.JournalFence {
			a.Err = syscall.EIO
		}
		return a
	})
	if _, err := m.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: s.path(m, "a"), OldName: "x",
		NewParent: s.path(m, "b"), NewName: "y"}); err == nil {
		s.t.Fatal("one brick of three has acknowledged a rename")
	}
	time.Sleep(3 * time.Second)
	m.links[failing].misbehave(nil)
	m.links[away].release()
}

// decideByTwo heals one of the directories, or makes a name in it, while a brick is offline. Either may fail.
func (s *sim) decideByTwo(m *client, dirs []fop.GFID, rng *rand.Rand) {
	away, k := rng.IntN(3), rng.IntN(len(dirs))
	for _, l := range []*link{s.clinks[away], m.links[away]} {
		l.hold()
		defer l.release()
	}
	if rng.IntN(3) > 0 {
		o, err := s.confirmer.Inode(ctx, dirs[k])
		s.t.Logf("without brick %d, directory %d is healed: %v, %v", away, k, o.Kind, err)
		return
	}
	g := gfid(rng)
	_, err := m.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dirs[k], Name: fmt.Sprint(short(g)), GFID: g,
		Type: fop.TypeReg})
	s.t.Logf("without brick %d, directory %d gets a name: %v", away, k, err)
	time.Sleep(3 * time.Second)
}

// A rename over a file came to one of two replicas, and the third is offline. While healing cannot decide the name, the
// program is told that a brick is missing, and not of a split-brain (rebalanced replica 3, seed 23759).
func TestDisputedNameWithBrickOffline(t *testing.T) {
	script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.create(c, "new", "new text")
		s.create(c, "f", "old text")
		time.Sleep(5 * time.Second) // the leases end
		if _, err := s.clinks[1].Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "new",
			NewParent: fop.RootGFID, NewName: "f"}); err != nil {
			t.Fatal(err)
		}
		c.links[0].hold()
		_, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
		if !fop.IsDown(err) {
			t.Errorf("the lookup: %v, want ENOTCONN", err)
		}
		_, err = c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
		if !fop.IsDown(err) {
			t.Errorf("the unlink: %v, want ENOTCONN", err)
		}
	})
}

// A rename over an empty directory has come to brick 1 only, and is taken back. Brick 0 cannot say just then what it
// has under the new name. That name does not vanish (distributed replica 3, seed 33814).
func TestGapBesideFailingDisk(t *testing.T) {
	script(t, configs[1], func(s *sim) {
		m := s.connect(0)
		defer m.Close()
		s.do(m, "mkdir a", "mkdir b", "mkdir a/x", "mkdir b/y")
		a, b := s.path(m, "a"), s.path(m, "b")
		s.interruptedRename(m, 2, 0, nil)
		s.clinks[0].misbehave(func(_ fop.Fop, q any) (act faults.Action) {
			if l, is := q.(*fop.LookupReq); is && l.Parent == b {
				act.Err = syscall.EIO
			}
			return act
		})
		s.confirmer.Inode(ctx, a)
		if _, err := m.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: b, Name: "y"}); fop.IsGone(err) {
			t.Errorf("the name that was to be replaced: %v", err)
		}
	})
}

// A file has a second name on one replica only, where a rename was interrupted. A lookup finds that name while another
// replica cannot say. The rename that is tried again does not succeed for that alone (rebalanced replica 3, seed 3385).
func TestRenameOntoOwnUndecidedName(t *testing.T) {
	script(t, configs[4], func(s *sim) {
		c, root := s.connect(0), fop.RootGFID
		defer c.Close()
		free, _ := s.createOnFirstSet(c, "")
		s.do(c, "mv "+free+" old")
		g := s.path(c, "old")
		time.Sleep(time.Minute) // the leases end
		if _, err := s.clinks[2].Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: root, Name: free}); err != nil {
			t.Fatal(err)
		}
		s.leaveDirty(root)
		s.blameFor(root, 1, 0, changes.Entry)
		s.blameFor(root, 2, 0, changes.Entry)
		c.links[1].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
			if l, is := q.(*fop.LookupReq); is && l.Name == free {
				a.Err = syscall.EIO
			}
			return a
		})
		_, err := c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: root, OldName: "old", NewParent: root,
			NewName: free})
		if err == nil && s.copyOf(0, root).names[free] != g && s.copyOf(1, root).names[free] != g {
			t.Error("the rename has succeeded, and only one replica has the new name")
		}
	})
}

// Brick 0's disk fails, so that brick 1 alone has the data of a file, and gets a rename over it last. The old name does
// not exist. Two bricks know that, and so the program is told (arbiter, seed 23177).
func TestMissingNameRenamedOverOnlyCopy(t *testing.T) {
	script(t, configs[2], func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.create(c, "f", "text")
		c.links[0].hold()
		s.create(c, "other", "") // the set is not clean from now on
		c.links[0].release()
		time.Sleep(5 * time.Second) // the leases end
		if _, err := s.confirmer.Inode(ctx, fop.RootGFID); err != nil {
			t.Fatal(err)
		}
		c.links[0].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpLookup || op == fop.OpRename {
				a.Err = syscall.EIO
			}
			return a
		})
		_, err := c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "missing",
			NewParent: fop.RootGFID, NewName: "f"})
		if fop.Errno(err) != syscall.ENOENT {
			t.Errorf("rename: %v, want ENOENT", err)
		}
	})
}

// A directory stays dirty, because one replica's disk refuses to be healed. A rename between two names of one file
// succeeds all the same, since the other replicas have both (distributed replica 3, seeds 3106 and 26632).
func TestRenameOntoOwnNameBesideFailingDisk(t *testing.T) {
	script(t, configs[4], func(s *sim) {
		c, root := s.connect(0), fop.RootGFID
		defer c.Close()
		name := s.createWithSecondName(c, "")
		s.leaveDirty(root)
		c.links[2].misbehave(refuse(fop.OpOpendir))
		if _, err := c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: root, OldName: "second", NewParent: root,
			NewName: name}); err != nil {
			t.Error(err)
		}
	})
}

// A file's second name is on bricks 1 and 2 only, and brick 0 has a vote. A rename onto that name succeeds. The name
// stays, also if it is healed while brick 2 is offline.
func TestRenameOntoOwnNameThatVoterLacks(t *testing.T) {
	script(t, configs[4], func(s *sim) {
		c, root := s.connect(0), fop.RootGFID
		defer c.Close()
		name := s.createWithSecondName(c, "text")
		if _, err := s.clinks[0].Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: root, Name: name}); err != nil {
			t.Fatal(err)
		}
		s.leaveDirty(root)
		s.do(c, "mv second "+name)
		time.Sleep(time.Minute)
		s.clinks[2].hold()
		s.confirmer.Inode(ctx, root)
		s.clinks[2].release()
		time.Sleep(time.Minute)
		s.healAll()
		if _, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: root, Name: name}); err != nil {
			t.Errorf("the new name of an acknowledged rename: %v", err)
		}
	})
}

// createWithSecondName makes a file on the first set, links it as "second", and returns its first name.
func (s *sim) createWithSecondName(c *client, content string) string {
	s.t.Helper()
	name, g := s.createOnFirstSet(c, content)
	if _, err := c.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: fop.RootGFID, Name: "second"}); err != nil {
		s.t.Fatal(err)
	}
	time.Sleep(time.Minute) // the leases end
	return name
}

// A client is halfway through the rename of a directory, and has lost its lock of the old name. A lookup of that name
// waits for the lock of the new one. The rename ends meanwhile, and is not undone.
func TestRenameEndsWhileLookupWaits(t *testing.T) {
	waited := 0
	for first := range 3 {
		script(t, kind("distributed"), func(s *sim) {
			c, other := s.connect(0), s.connect(1)
			defer c.Close()
			defer other.Close()
			s.do(c, "mkdir old")
			renameOn := func(i int) {
				s.bricks[i].Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "old",
					NewParent: fop.RootGFID, NewName: "new"})
			}
			record := layout.Rename{}.Next(fop.Link{Parent: fop.RootGFID, Name: "new"}).Xattr()
			s.bricks[first].Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: s.path(c, "old"), Internal: true,
				Xattrs: []fop.Xattr{record}})
			renameOn(first)
			ended := false
			for _, l := range other.links {
				l.misbehave(func(_ fop.Fop, q any) (a faults.Action) {
					if lock, is := q.(*fop.EntrylkReq); is && lock.Name == "new" && !ended {
						ended = true
						renameOn((first + 1) % 3)
						renameOn((first + 2) % 3)
					}
					return a
				})
			}
			other.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "old"})
			if !ended {
				return
			}
			waited++
			for i := range s.bricks {
				if names := s.copyOf(i, fop.RootGFID).names; len(names) != 1 || names["new"].IsZero() {
					t.Errorf("brick %d was renamed first; brick %d has %v", first, i, sortedNames(names))
				}
			}
		})
	}
	if waited == 0 {
		t.Error("no lookup has asked for the lock of the new name")
	}
}

// A client loses both locks of a directory's rename, when one set has done it. A lookup of the old name then races
// with it. If the rename is acknowledged, all copies have the new name.
func TestRenameUndoneUnderLostLocks(t *testing.T) {
	for k := range 8 { // names decide which sets have the locks
		script(t, kind("distributed replica 3"), func(s *sim) {
			c, other := s.connect(0), s.connectWith(1, xlator.Options{"lookup-optimize": "off"})
			defer c.Close()
			defer other.Close()
			from, to := fmt.Sprint("old", k), fmt.Sprint("new", k)
			s.do(c, "mkdir "+from)
			time.Sleep(time.Minute) // the leases end
			var undo sync.Once
			var undoing sync.WaitGroup
			for i, l := range c.links {
				first := (i/3 + 1) % 2 * 3 // brick of the other set
				l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
					if op != fop.OpRename || s.copyOf(first, fop.RootGFID).names[to].IsZero() {
						return a
					}
					undo.Do(func() {
						undoing.Go(func() {
							for _, lost := range c.links[first : first+3] {
								lost.hold()
								lost.release()
								time.Sleep(time.Millisecond)
							}
							other.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: from})
						})
					})
					return faults.Action{Delay: time.Second}
				})
			}
			_, err := c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: from,
				NewParent: fop.RootGFID, NewName: to})
			undoing.Wait()
			for _, i := range []int{2, 5} {
				if names := s.copyOf(i, fop.RootGFID).names; !fop.IsDown(err) && names[to].IsZero() {
					t.Errorf("the rename to %s: %v; brick %d has %v", to, err, i, sortedNames(names))
				}
			}
		})
	}
}

// A rename over a directory has come to brick 1 only. Healing of the new parent has finished it on brick 2, while brick
// 0 was offline. Brick 0 wins the vote in the old parent. The new name keeps a directory (distributed replica 3, seed
// 33814).
func TestRenameThatQuorumHasIsNotUndone(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir p/d", "mkdir q", "mkdir q/x")
		p, q := s.path(c, "p"), s.path(c, "q")
		time.Sleep(time.Minute) // the leases end
		s.dieDuring("mv q/x p/d", 0b110, -1)
		for _, i := range []int{1, 2} {
			s.blameFor(p, i, 0, changes.Entry)
			s.blameFor(q, i-1, 2, changes.Entry)
		}
		s.confirmer.Inode(ctx, q)
		s.healAll()
		s.checkEqual(0)
		if s.copyOf(0, p).names["d"].IsZero() {
			t.Errorf("the volume has %s", s.tree(c))
		}
	})
}
