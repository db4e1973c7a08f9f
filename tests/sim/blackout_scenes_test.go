package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/brick/quarantine"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// The scripts in this file are blackouts with something more than TestBlackout has: a program that lives on, a client
// that died before, or a set of two whose bricks come back apart.

// rest lets all leases end, and makes everything durable.
func (s *sim) rest() {
	time.Sleep(time.Minute)
	for _, b := range s.bricks {
		b.fsJournal.sync(fop.GFID{}, true)
	}
}

// darken has these bricks lose all that is not durable, and starts them again. Their present links are down until
// reconnect is called.
func (s *sim) darken(bricks ...int) (reconnect func()) {
	var held []*link
	for _, i := range bricks {
		for _, l := range s.links {
			if l.brick == s.bricks[i] {
				l.hold()
				held = append(held, l)
			}
		}
		j, err := s.bricks[i].fsJournal.afterLoss(forgetful(), false)
		if err == nil {
			err = s.bricks[i].start(j, s.conf.replicas() > 1)
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
	return func() {
		for _, l := range held {
			l.release()
		}
	}
}

// confirmAndHeal does what the heal daemons of one set do when all bricks are there.
func (s *sim) confirmAndHeal() {
	h := s.healer(947)
	for i := range s.bricks {
		if _, err := h.Confirm(ctx, i); err != nil {
			s.t.Fatal(err)
		}
	}
	s.healSet(0)
}

// fsync syncs a file or a directory.
func (s *sim) fsync(c *client, g fop.GFID) {
	s.t.Helper()
	dir, err := c.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: g})
	if err == nil {
		defer dir.Dir.Close()
		_, err = dir.Dir.Fsync(ctx, &fop.FsyncReq{Req: req()})
	} else if file, e := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR}); e == nil {
		defer file.File.Close()
		_, err = file.File.Fsync(ctx, &fop.FsyncReq{Req: req()})
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// wantTree compares the tree that a new client sees.
func (s *sim) wantTree(want string) {
	s.t.Helper()
	c := s.connect(901)
	defer c.Close()
	if got := s.tree(c); got != want {
		s.t.Errorf("the tree is %q, want %q", got, want)
	}
}

// One brick of two loses power first, and is back long before the other one. It does not blame that one for a
// directory which it knows nothing of.
func TestStaleBrickOfTwoIsBackFirst(t *testing.T) {
	for first := range 2 {
		script(t, kind("replica 2"), func(s *sim) {
			c := s.connect(0)
			s.rest()
			s.do(c, "mkdir d", "touch d/f")
			s.darken(first)
			s.do(c, "write d/f synced")
			s.fsync(c, s.path(c, "d/f"))
			want := s.tree(c)
			c.crash()
			c.Close()
			s.darken(1 - first)
			s.bricks[first].Brick().Quarantine(ctx, &fop.QuarantineReq{Do: fop.EndQuarantine}) // its wait is over
			s.confirmAndHeal()
			s.wantTree(want)
		})
	}
}

// Two bricks lose power. The third one has all of a write, and is not healed yet for another file. The program lives
// on, and would not learn that its write was taken back.
func TestSparedBrickKeepsWhatItHas(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.create(c, "f", "old")
		s.create(c, "other", "1")
		s.rest()
		s.whileOffline(c, 2, func() { s.do(c, "write other 2") })
		s.rest()
		s.do(c, "write f new")
		want := s.tree(c)
		reconnect := s.darken(0, 1)
		time.Sleep(time.Minute)
		s.confirmAndHeal()
		reconnect()
		s.wantTree(want)
	})
}

// createMany makes n small files in the root. They are dirty until the client's leases end.
func (s *sim) createMany(c *client, n int) (files []fop.GFID) {
	for i := range n {
		files = append(files, s.create(c, fmt.Sprint(i), "x"))
	}
	return files
}

// namesOn returns a free name of a directory for each subvolume of plain distribution.
func (s *sim) namesOn(c *client, dir fop.GFID) []string {
	names := make([]string, len(s.bricks))
	for k := range 40 {
		l := fop.Link{Parent: dir, Name: fmt.Sprint("n", k)}
		if _, err := makeFile(c, dir, l.Name); err != nil {
			s.t.Fatal(err)
		}
		for i := range names {
			if s.named(i, place{dir, l.Name}) {
				names[i] = l.Name
			}
		}
		if err := removeName(c, l, false); err != nil {
			s.t.Fatal(err)
		}
	}
	return names
}

// diesAtSync has a client do something, and die before brick 0 has made that durable.
func diesAtSync(c *client, do func()) {
	c.links[0].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
		if op == fop.OpRelease {
			a.Err = syscall.ENOTCONN
		}
		return a
	})
	do()
	c.crash()
	c.Close()
}

// found returns how many of these names in the root a new client finds by lookups.
func (s *sim) found(names ...string) (n int) {
	c := s.connect(901)
	defer c.Close()
	for _, name := range names {
		if _, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: name}); err == nil {
			n++
		}
	}
	return n
}

// Lookups finish the rename of a client that died. Then the subvolume with the data loses power.
func TestLookupFinishesRenameDurably(t *testing.T) {
	script(t, kind("distributed"), func(s *sim) {
		c := s.connect(0)
		on := s.namesOn(c, fop.RootGFID)
		s.do(c, "touch "+on[0], "mv "+on[0]+" "+on[1])
		s.rest()
		diesAtSync(c, func() {
			c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: on[1], NewParent: fop.RootGFID,
				NewName: on[2]})
		})
		s.found(on[2], on[1])
		s.darken(0)
		if s.found(on[1], on[2]) == 0 {
			t.Error("the file has neither name")
		}
	})
}

// A lookup finishes the mkdir of a client that died, and a file is synced there. Then the hashed subvolume loses power.
func TestLookupFinishesMkdirDurably(t *testing.T) {
	script(t, kind("distributed"), func(s *sim) {
		c, other := s.connect(0), s.connect(1)
		defer other.Close()
		name := s.namesOn(c, fop.RootGFID)[0]
		s.rest()
		diesAtSync(c, func() {
			c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: name, GFID: fop.NewGFID(), Mode: 0o755})
		})
		file := name + "/" + s.namesOn(other, s.path(other, name))[1]
		s.do(other, "touch "+file)
		s.fsync(other, s.path(other, file))
		s.darken(0)
		if s.found(name) == 0 {
			t.Error("the directory of a synced file is gone")
		}
	})
}

// With the option off, no namespace operation waits for a disk.
func TestWithoutEnsureDurability(t *testing.T) {
	script(t, kind("distributed"), func(s *sim) {
		c := s.connectWith(0, map[string]string{"ensure-durability": "off"})
		defer c.Close()
		on := s.namesOn(c, fop.RootGFID)
		for _, l := range c.links {
			l.misbehave(refuse(fop.OpRelease))
		}
		s.do(c, "mkdir d", "mv d e", "rmdir e", "touch "+on[0], "touch "+on[1], "mv "+on[0]+" "+on[1], "rm "+on[1])
	})
}

// The bricks of a set of two stop in turn, and a directory is synced just when the first has gone. That is no change
// which it has missed: else the next rename would be a split-brain.
func TestDirectorySyncedBetweenTurns(t *testing.T) {
	script(t, kind("replica 2"), func(s *sim) {
		c, want := s.connect(0), ""
		defer c.Close()
		s.create(c, "f", "old")
		s.create(c, "tmp", "new")
		s.rest()
		s.do(c, "touch a")
		s.whileOffline(c, 1, func() { s.fsync(c, fop.RootGFID) })
		s.whileOffline(c, 0, func() {
			s.do(c, "mv tmp f")
			want = s.tree(c)
		})
		s.healSet(0)
		s.wantTree(want)
	})
}

// One data brick is stale in a directory, and the other one loses power. The arbiter knows what that has forgotten.
func TestArbiterSpeaksForNames(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.create(c, "f", "old")
		s.create(c, "tmp", "new")
		s.rest()
		s.whileOffline(c, 1, func() { s.do(c, "touch missed") })
		s.rest()
		c.links[1].hold()
		s.do(c, "mv tmp f")
		want := s.tree(c)
		c.links[1].release()
		s.loses(0, func() {})
		time.Sleep(time.Minute)
		s.healSet(0)
		s.wantTree(want)
	})
}

// Brick 0 has all of a file, and forgets only that its dirty mark was undone. Stale brick 1 does not blame it for that.
func TestOnlyEndOfMarkForgotten(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "old")
		s.rest()
		s.whileOffline(c, 1, func() { s.write(c, g, "new") })
		s.loses(0, func() {})
		c.links[2].hold()
		if got, err := s.read(c, g); got != "new" {
			t.Errorf("without brick 2 the file has %q, %v", got, err)
		}
	})
}

// Each try of a confirmation fails at the last inode. The brick stays in quarantine.
func TestFailingConfirmation(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		files := s.createMany(c, 40)
		c.crash()
		c.Close()
		s.darken(0)()
		last := slices.MaxFunc(files, fop.GFID.Compare)
		s.clinks[2].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
			if look, ok := q.(*fop.LookupReq); ok && look.GFID == last {
				a.Err = syscall.EIO
			}
			return a
		})
		for range 60 {
			if _, err := s.confirmer.Confirm(ctx, 0); err == nil {
				t.Fatal("confirmed")
			}
			time.Sleep(time.Second)
		}
		if !s.bricks[0].Xlator.(*quarantine.Quarantine).Active() {
			t.Error("the brick has left its quarantine")
		}
	})
}

// Both data bricks lose power, and neither is fit. The arbiter alone has the name of a new file, which has replaced a
// synced one. It does not speak: the synced file would go for one without data.
func TestLoneArbiterBesideUnfitBricks(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.connect(0)
		s.create(c, "f", "synced")
		s.create(c, "x", "1")
		s.create(c, "y", "1")
		s.rest()
		s.whileOffline(c, 0, func() { s.do(c, "write x 2") })
		s.whileOffline(c, 1, func() { s.do(c, "write y 2") })
		s.rest()
		s.do(c, "touch tmp", "write tmp new", "mv tmp f")
		c.crash()
		c.Close()
		s.darken(0, 1)
		s.confirmAndHeal()
		s.wantTree("f=synced x=2 y=2")
	})
}

// Brick 2 is dead, and blamed. It cannot be fit, so the two others do not wait for it after a blackout.
func TestNoWaitForBlamedBrick(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		s.do(c, "touch x", "touch y", "touch z")
		s.rest()
		for i, name := range []string{"x", "y", "z"} {
			s.whileOffline(c, i, func() { s.do(c, "write "+name+" 2") })
		}
		s.rest()
		c.crash()
		c.Close()
		s.darken(0, 1)()
		s.clinks[2].hold()
		if _, err := s.confirmer.ConfirmWithoutOffline(ctx, 0); err != nil {
			t.Error(err)
		}
	})
}

// As TestArbiterSpeaksForNames, but the new file is forgotten, too.
func TestArbiterKnowsFileWithoutData(t *testing.T) {
	replaceAndForget(t, "f=synced missed", func(s *sim, c *client) { s.create(c, "f", "synced") })
	replaceAndForget(t, "f missed", func(s *sim, c *client) {
		if _, err := c.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID(),
			Target: "x"}); err != nil {
			s.t.Fatal(err)
		}
	})
}

// replaceAndForget has a new file replace what makeOld has made as f. One data brick misses that, and the other one
// forgets it.
func replaceAndForget(t *testing.T, want string, makeOld func(*sim, *client)) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		makeOld(s, c)
		s.rest()
		s.whileOffline(c, 1, func() { s.do(c, "touch missed") })
		s.rest()
		c.links[1].hold()
		s.do(c, "touch tmp", "write tmp new", "mv tmp f")
		s.loses(0, func() {})
		c.links[1].release()
		time.Sleep(time.Minute)
		s.healSet(0)
		s.wantTree(want)
	})
}

// One brick loses power just after a rename. Another client syncs the directory, and then the others lose power too.
// The rename's clock is behind, so that timestamps say nothing about which brick has it.
func TestSyncOfAnotherClientsNames(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		renamer, syncer, late := s.connect(0), s.connect(1), req()
		s.do(renamer, "mkdir d", "touch d/old")
		d := s.path(syncer, "d")
		s.rest()
		s.do(renamer, "touch d/other")
		s.fsync(renamer, d)
		if _, err := renamer.Rename(ctx, &fop.RenameReq{Req: late, OldParent: d, OldName: "old", NewParent: d,
			NewName: "new"}); err != nil {
			t.Fatal(err)
		}
		renamer.crash()
		renamer.Close()
		s.darken(0)
		s.fsync(syncer, d)
		syncer.crash()
		syncer.Close()
		s.darken(1, 2)
		s.confirmAndHeal()
		s.wantTree("d d/new d/other")
	})
}

// A blackout hits while each data brick is blamed for something, so none is elected. Each brick has kept another stage
// of a synced file's renames. The file survives under one of its names.
func TestBlackoutWithoutElection(t *testing.T) {
	for _, making := range [][]string{
		{"touch a/x", "write a/x text"},
		{"mkdir a/x", "touch a/x/f", "write a/x/f text"},
	} {
		eachOrder(t, func(s *sim, first, second, _ int) {
			c := s.connect(0)
			s.do(c, "mkdir a", "mkdir b", "mkdir c", "mkdir 0", "mkdir 1", "mkdir 2")
			s.do(c, making...)
			s.inTurn(c, []int{0, 1, 2}, "mkdir 0/n", "mkdir 1/n", "mkdir 2/n")
			s.rest()
			s.do(c, "mv a/x b/x")
			s.bricks[first].fsJournal.sync(fop.GFID{}, true)
			s.do(c, "mv b/x c/x")
			s.bricks[second].fsJournal.sync(fop.GFID{}, true)
			c.crash()
			c.Close()
			s.darken(0, 1, 2)
			s.confirmAndHeal()
			c = s.connect(1)
			defer c.Close()
			if tree := s.tree(c); !strings.Contains(tree, "=text") {
				s.t.Errorf("the tree is %s", tree)
			}
		})
	}
}

// Likewise, but a file is replaced twice, and one brick may be stale in its directory. There is no split-brain.
// If the new files were synced, they are lost only to a later one.
func TestReplacedInBlackoutWithoutElection(t *testing.T) {
	make1, make2 := []string{"touch d/t1", "write d/t1 v1"}, []string{"touch d/t2", "write d/t2 v2"}
	for name, e := range map[string]struct{ synced, first, second []string }{
		"unsynced": {nil, make1, []string{"mv d/t1 d/f"}},
		"synced":   {slices.Concat(make1, make2), []string{"mv d/t1 d/f"}, []string{"mv d/t2 d/f"}},
	} {
		for k := range 4 * 27 {
			stale, kept := k/27-1, []int{k % 3, k / 3 % 3, k / 9 % 3} // by brick: how many steps
			t.Run(fmt.Sprint(name, " ", stale, kept), func(t *testing.T) {
				script(t, kind("arbiter"), func(s *sim) {
					c := s.connect(0)
					s.do(c, "mkdir d", "touch d/f", "write d/f v0", "mkdir 0", "mkdir 1")
					s.do(c, e.synced...)
					s.rest()
					s.inTurn(c, []int{0, 1}, "mkdir 0/n", "mkdir 1/n")
					if stale >= 0 {
						s.inTurn(c, []int{stale}, "touch d/other")
					}
					s.rest()
					for step, commands := range [][]string{e.first, e.second} {
						s.do(c, commands...)
						for i, b := range s.bricks {
							if kept[i] > step {
								b.fsJournal.sync(fop.GFID{}, true)
							}
						}
					}
					c.crash()
					c.Close()
					s.darken(0, 1, 2)
					s.confirmAndHeal()
					c = s.connect(1)
					defer c.Close()
					tree := s.tree(c)
					has := func(part string) bool { return strings.Contains(tree, part) }
					if !has("d/f=v") || e.synced != nil && !(has("=v2") && (has("=v1") || has("d/f=v2"))) {
						t.Errorf("the tree is %s", tree)
					}
				})
			})
		}
	}
}

// Brick 0 forgets that an editor has saved a file, which is then synced without it. It is blamed for the file but not
// for the directory, so that its lack of the file says nothing. The next blackout must not cost the synced version.
func TestSyncedFileIsNotDisplaced(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		s.do(c, "mkdir d", "touch d/f", "write d/f old", "mkdir 1")
		s.rest()
		s.inTurn(c, []int{1}, "mkdir 1/n")
		s.rest()
		s.do(c, "mv d/f d/backup", "touch d/f", "write d/f new")
		d, saved := s.path(c, "d"), s.path(c, "d/f")
		s.darken(0)
		s.fsync(c, saved)
		c.crash()
		c.Close()
		s.blameFrom(1, d, changes.Entry, 2)
		s.darken(1, 2)
		h := s.healer(947)
		if _, err := h.Confirm(ctx, 0); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			h.Inode(ctx, d)
		}
		if s.copyOf(1, saved) == nil {
			t.Error("the synced file is gone")
		}
	})
}

// A dispersed set loses power just after a removal, which too many bricks have kept for the file to be read. Brick 0
// has not, and is elected, since the others have missed something. The removal stands.
func TestDispersedBlackoutAfterRemoval(t *testing.T) {
	for _, c := range []struct {
		name    string
		do      []string
		resting bool // the old file's lease has ended
		revived bool // brick 0 has forgotten that the others' directory was healed
		want    string
	}{
		{"replaced", []string{"mv d/tmp d/f"}, true, false, "d d/f=new"},
		{"replaced while still leased", []string{"mv d/tmp d/f"}, false, false, "d d/f=new"},
		{"deleted", []string{"rm d/f"}, true, false, "d d/tmp=new"},
		{"deleted with its directory", []string{"rm d/f", "rm d/tmp", "rmdir d"}, true, false, "d"},
		{"replaced after a heal", []string{"mv d/tmp d/f"}, true, true, "d d/f=new"},
		{"deleted after a heal", []string{"rm d/f"}, true, true, "d d/tmp=new"},
	} {
		for _, healed := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, "/healed=", healed), func(t *testing.T) {
				script(t, kind("disperse 4+2"), func(s *sim) {
					program := s.connect(0)
					s.do(program, "mkdir d", "touch d/f", "touch d/tmp", "write d/f old", "write d/tmp new")
					if c.resting {
						s.rest()
					}
					s.fsync(program, s.path(program, "d/f"))
					s.fsync(program, s.path(program, "d/tmp"))
					s.blameFromFirst(fop.RootGFID, changes.Metadata)
					if c.revived {
						s.blameFromFirst(s.path(program, "d"), changes.Data)
					}
					s.do(program, c.do...)
					s.blackoutKeptBy(program, 3, 4, 5)
					if healed {
						s.healSet(0)
					} else { // a lookup heals its name, while a listing is the elected brick's
						reader := s.connect(1)
						defer reader.Close()
						for _, name := range []string{"f", "tmp"} {
							reader.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: s.path(reader, "d"), Name: name})
						}
					}
					s.wantTree(c.want)
				})
			})
		}
	}
}

// The same across directories. The new file has only its new name, whichever name is used or healed first.
func TestDispersedBlackoutAfterMove(t *testing.T) {
	for _, first := range []string{"", "heal a", "heal b", "use a/tmp", "use b/f"} {
		t.Run(first, func(t *testing.T) {
			script(t, kind("disperse 4+2"), func(s *sim) {
				program := s.connect(0)
				s.do(program, "mkdir a", "mkdir b", "touch b/f", "touch a/tmp", "write b/f old", "write a/tmp new")
				s.rest()
				dirs := map[string]fop.GFID{"a": s.path(program, "a"), "b": s.path(program, "b")}
				s.blameFromFirst(fop.RootGFID, changes.Metadata)
				s.do(program, "mv a/tmp b/f")
				s.blackoutKeptBy(program, 3, 4, 5)
				verb, path, _ := strings.Cut(first, " ")
				switch dir, name, _ := strings.Cut(path, "/"); verb {
				case "heal":
					s.healer(947).Inode(ctx, dirs[dir])
				case "use":
					reader := s.connect(1)
					defer reader.Close()
					_, err := reader.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dirs[dir], Name: name})
					if fop.IsGone(err) != (name == "tmp") || fop.IsDown(err) {
						t.Errorf("looking it up: %v", err)
					}
				}
				s.healSet(0)
				s.wantTree("a b b/f=new")
			})
		})
	}
}

// An editor has moved a file aside and begun a new one, which only the elected brick knows. The others still have the
// backup under the file's name, but it must not get both names: the next save would overwrite it.
func TestDispersedBlackoutKeepsBackupApart(t *testing.T) {
	script(t, kind("disperse 4+2"), func(s *sim) {
		program := s.connect(0)
		s.do(program, "touch f", "write f old")
		s.rest()
		s.do(program, "mv f backup", "touch f")
		s.blackoutKeptBy(program, 0)
		s.healSet(0)
		s.wantTree("backup=old f")
	})
}

// Three disks of six die before the set has been healed from a blackout. Their bricks have lost the election and lack
// the files, but have not removed them. The files keep their names and fragments, and are marked as lost.
func TestDisksDieAfterDispersedBlackout(t *testing.T) {
	script(t, kind("disperse 4+2"), func(s *sim) {
		program := s.connect(0)
		s.do(program, "mkdir d", "mkdir d/resting", "touch f", "touch d/f", "touch d/resting/f")
		var files []fop.GFID
		for _, path := range []string{"f", "d/f", "d/resting/f"} {
			s.do(program, "write "+path+" synced")
			files = append(files, s.path(program, path))
		}
		s.rest()
		s.do(program, "touch new", "touch d/new")
		s.blackoutKeptBy(program, 0)
		for i := 3; i < 6; i++ {
			s.replaceDisk(i)
		}
		h := s.healer(947)
		for range 5 {
			for _, g := range s.pending(h) {
				h.Inode(ctx, g)
			}
		}
		for k, g := range files {
			for i := range 3 {
				r, err := s.bricks[i].Lookup(ctx, &fop.LookupReq{Req: req(), GFID: g, Want: h.Keys[i : i+1]})
				if err != nil {
					t.Fatalf("file %d on brick %d: %v", k, i, err)
				}
				mark, _ := fop.XattrOf(r.Xattrs, h.Keys[i])
				if own, _ := changes.Parse(mark); own[changes.Data] < changelog.Lost {
					t.Errorf("file %d is not marked as lost on brick %d", k, i)
				}
			}
		}
	})
}

// replaceDisk gives brick i an empty disk, with the mark that replace-brick puts on its root.
func (s *sim) replaceDisk(i int) {
	s.cutOff(i, nil)
	b := s.bricks[i]
	j, err := newFSJournal(nil)
	if b.records = nil; err == nil {
		err = b.start(j, false)
	}
	if err == nil {
		all := changes.One(changes.Data, changes.Metadata, changes.Entry)
		_, err = b.Xattrop(ctx, &fop.XattropReq{Req: asMover(), GFID: fop.RootGFID, Op: fop.XattropAdd32,
			Deltas: []fop.Xattr{{Name: fmt.Sprint("trusted.afr.v-client-", i), Value: all.Bytes()}}})
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.reconnect()
}

// blameFromFirst has brick 0 durably blame all others for an inode, so that only it can be elected.
func (s *sim) blameFromFirst(g fop.GFID, k changes.Class) {
	for j := 1; j < len(s.bricks); j++ {
		s.blameFrom(0, g, k, j)
	}
}

// blameFrom has brick i durably blame brick j for an inode.
func (s *sim) blameFrom(i int, g fop.GFID, k changes.Class, j int) {
	q := &fop.XattropReq{Req: req(), GFID: g, Op: fop.XattropAdd32,
		Deltas: []fop.Xattr{{Name: fmt.Sprint("trusted.afr.v-client-", j), Value: changes.One(k).Bytes()}}}
	if _, err := s.clinks[i].Xattrop(ctx, q); err != nil {
		s.t.Fatal(err)
	}
	s.bricks[i].fsJournal.sync(g, false)
}

// blackoutKeptBy has a program and all bricks lose power, and confirms the bricks. Those in lucky lose no change.
func (s *sim) blackoutKeptBy(program *client, lucky ...int) {
	program.crash()
	program.Close()
	for i, b := range s.bricks {
		j, err := b.fsJournal.afterLoss(rand.New(highest{}), slices.Contains(lucky, i))
		if err == nil {
			err = b.start(j, true)
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
	s.reconnect()
	if _, err := s.healer(947).Confirm(ctx, 0); err != nil {
		s.t.Fatal(err)
	}
}

// highest always draws the highest number, with which a disk loses all unsynced names, however many redo logs it has.
type highest struct{}

func (highest) Uint64() uint64 { return math.MaxUint64 }
