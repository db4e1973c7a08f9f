package sim

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/ec/disperse"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// healPending makes one pass over the inodes that need healing.
func (s *sim) healPending(h *heal.Healer) {
	for _, g := range s.pending(h) {
		o, err := h.Inode(ctx, g)
		s.logf("meanwhile healing %s: %v %+v", short(g), err, o)
	}
}

// shortFile is the size of a file up to which healing does not ask which bytes were missed.
const shortFile = 8

// healer connects a healer to all bricks of a volume of one set.
func (s *sim) healer(id uint64) *heal.Healer { return s.healerOf(0, id) }

// healerOf connects a healer to the bricks of a set.
func (s *sim) healerOf(set int, id uint64) *heal.Healer {
	n := s.conf.replicas()
	cfg := heal.Config{Name: fmt.Sprint("v-replicate-", set), Arbiter: -1, Short: shortFile, Log: s.logger("healer"),
		Quorum: s.quorumRule()}
	if codec := s.conf.codec(); codec != nil {
		cfg.Format = disperse.Format(codec)
	}
	if s.conf.arbiter {
		cfg.Arbiter = n - 1
	}
	var subs []xlator.Xlator
	for i := set * n; i < (set+1)*n; i++ {
		l := s.newLink(fmt.Sprint("link healer-b", i), s.bricks[i], id)
		switch id {
		case 948:
			s.clinks = append(s.clinks, l)
		case 949:
			s.hlinks = append(s.hlinks, l)
		}
		subs = append(subs, l)
		cfg.Names = append(cfg.Names, fmt.Sprint("brick ", i))
		cfg.Keys = append(cfg.Keys, fmt.Sprint("trusted.afr.v-client-", i))
	}
	return heal.New(cfg, subs)
}

// pending returns what the bricks' indices list.
func (s *sim) pending(h *heal.Healer) []fop.GFID {
	seen := map[fop.GFID]bool{}
	for i := range s.conf.replicas() {
		err := h.Pending(ctx, i, func(g fop.GFID) error {
			seen[g] = true
			return nil
		})
		if err != nil && !fop.IsDown(err) && !s.errors {
			s.fail("Pending(%d): %v", i, err)
		}
	}
	var gs []fop.GFID
	for g := range seen {
		gs = append(gs, g)
	}
	slices.SortFunc(gs, fop.GFID.Compare)
	return gs
}

// heal heals until nothing is pending; then all bricks must be equal, and all that was
// acknowledged must be there.
func (s *sim) heal() {
	for set := range max(s.conf.sets, 1) {
		s.healSet(set)
	}
	s.checkLocks()
	if !s.conf.distributed() {
		s.checkBricks()
	}
	if s.hasFailed() {
		return
	}
	c := s.connect(901)
	s.checkView(c)
	if s.conf.distributed() {
		s.checkParts(c)
	}
	time.Sleep(5 * time.Second)
	c.Close()
}

// healSet heals one set, and compares its bricks.
func (s *sim) healSet(set int) {
	h := s.healerOf(set, 950)
	rounds := 40
	for r := range rounds {
		gs := s.pending(h)
		if len(gs) == 0 {
			s.logf("healed in %d rounds", r)
			break
		}
		for _, g := range gs {
			if s.detail.Verbose {
				s.show(g)
			}
			o, err := h.Inode(ctx, g)
			s.logf("healing %s: %v %v %+v", short(g), o.Kind, err, o)
			if r == rounds-1 {
				s.show(g)
				s.fail("%s is not healed after %d rounds: %+v, %v", short(g), rounds, o, err)
			}
		}
		if s.hasFailed() {
			return
		}
		time.Sleep(time.Second)
	}
	s.checkEqual(set)
}

// checkEqual compares the bricks of a set, name by name.
func (s *sim) checkEqual(set int) {
	from, to := set*s.conf.replicas(), (set+1)*s.conf.replicas()
	todo := []fop.GFID{fop.RootGFID}
	seen := map[fop.GFID]bool{}
	for len(todo) > 0 {
		g := todo[0]
		if todo = todo[1:]; seen[g] {
			continue
		}
		seen[g] = true
		first := s.copyOf(from, g)
		for i := from; i < to; i++ {
			c := s.copyOf(i, g)
			if c == nil || first == nil {
				s.show(g)
				s.fail("after healing, %s is not on all bricks", short(g))
				return
			}
			if why := s.differ(first, c, s.conf.isArbiter(i)); why != "" {
				s.show(g)
				s.fail("after healing, %s differs on brick %d: %s", short(g), i, why)
			}
		}
		if s.conf.redundancy > 0 {
			s.checkFragments(from, g)
		}
		for _, name := range sortedNames(first.names) {
			todo = append(todo, first.names[name])
		}
	}
	for i := from; i < to; i++ {
		for _, g := range s.bricks[i].fsJournal.all() {
			if !seen[g] {
				s.show(g)
				s.fail("after healing, brick %d keeps %s, which has no name", i, short(g))
			}
		}
	}
}

// differ says in what two copies differ.
func (s *sim) differ(a, b *copied, arbiter bool) string {
	switch {
	case a.iatt.Type != b.iatt.Type:
		return "type"
	case !arbiter && a.data != b.data:
		return fmt.Sprintf("data %q and %q", a.data, b.data)
	case a.iatt.Mode != b.iatt.Mode || a.iatt.UID != b.iatt.UID || a.iatt.GID != b.iatt.GID || a.xattr != b.xattr:
		return "attributes"
	case a.iatt.Nlink != b.iatt.Nlink:
		return fmt.Sprintf("%d and %d links", a.iatt.Nlink, b.iatt.Nlink)
	case len(a.names) != len(b.names):
		return fmt.Sprintf("names %v and %v", a.names, b.names)
	case !a.dirty.IsZero() || !b.dirty.IsZero():
		return "dirty marks"
	case arbiter:
	case a.iatt.Mtime != b.iatt.Mtime:
		return fmt.Sprintf("mtime %v and %v", a.iatt.Mtime, b.iatt.Mtime)
	}
	for n, g := range a.names {
		if b.names[n] != g {
			return "name " + n
		}
	}
	for _, p := range append(slices.Clone(a.pending), b.pending...) {
		if !p.IsZero() {
			return "pending marks"
		}
	}
	return ""
}

// A brick is stale, and the disk of another one fails. That alone keeps a new directory. If this copy blames itself,
// copies of it would be in split-brain for good (rebalanced replica 3, seed 44489). The test adds that blame: a mkdir
// leaves none (afr: TestNewCopyDoesNotBlameItself).
func TestOnlyCopyBlamesItself(t *testing.T) {
	script(t, configs[1], func(s *sim) {
		c, g := s.connect(0), fop.NewGFID()
		c.links[1].hold()
		s.create(c, "missed", "") // so brick 1 has no vote
		c.links[1].release()
		c.links[2].misbehave(func(op fop.Fop, q any) (a faults.Action) {
			if l, is := q.(*fop.LookupReq); is && l.GFID == g || op == fop.OpMkdir {
				a.Err, a.After = syscall.EIO, true
			}
			return a
		})
		_, err := c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d", GFID: g, Mode: 0o755,
			Xattrs: []fop.Xattr{{Name: "user.x", Value: []byte("x")}}})
		if c.Close(); err == nil || s.copyOf(0, g) != nil || s.copyOf(2, g) == nil {
			t.Fatalf("the mkdir: %v; or the directory is not on brick 2 alone", err)
		}
		s.blameFor(g, 2, 2, changes.Data, changes.Metadata, changes.Entry)

		s.confirmer.Inode(ctx, fop.RootGFID)
		if o, err := s.confirmer.Inode(ctx, g); err != nil || o.Kind == healing.SplitBrain {
			t.Errorf("healing the directory: %+v, %v", o, err)
		}
	})
}

// A mkdir has come to brick 2 only, and brick 1 is stale. Healing fails to make the directory on brick 0. If brick 1
// got it, programs could use it. Brick 0 would remove their files then, while brick 2 is offline (distributed replica
// 3, seed 2409). So brick 0 loses its vote first, or brick 1 waits if the blame cannot be stored.
func TestUndecidedDirectoryGoesToVotersFirst(t *testing.T) {
	for _, stored := range []bool{true, false} {
		script(t, configs[1], func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			g := s.interruptMkdirBesideStale(c)
			s.clinks[0].misbehave(refuse(fop.OpMkdir))
			if !stored {
				s.clinks[1].misbehave(refuse(fop.OpXattrop))
			}
			s.confirmer.Inode(ctx, fop.RootGFID)
			blames := func(i int) bool { return s.copyOf(i, fop.RootGFID).pending[0][changes.Entry] != 0 }
			if s.copyOf(0, g) == nil && s.copyOf(1, g) != nil && !(blames(1) && blames(2)) {
				t.Errorf("stored %v: a quorum has the directory, and brick 0 may still decide that it is to go", stored)
			}
		})
	}
}

// A mkdir has come to brick 2 only, brick 1 is stale, and the disk of brick 0 takes no new inodes. The two bricks
// whose disks work become a quorum of good copies, so that programs can make files.
func TestSinkBesideFailingVoter(t *testing.T) {
	for _, conf := range configs[1:3] {
		script(t, conf, func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			s.interruptMkdirBesideStale(c)
			s.clinks[0].misbehave(refuse(fop.OpMkdir, fop.OpMknod))
			c.links[0].misbehave(refuse(fop.OpMkdir, fop.OpMknod))
			s.confirmer.Inode(ctx, fop.RootGFID)
			s.do(c, "touch new", "touch d/new")
		})
	}
}

// A mkdir has come to brick 2 only, brick 1 is stale, and the disks of bricks 0 and 1 are full. Brick 0 keeps its vote,
// or no file could be removed to free space.
func TestRemovalOnTwoFullDisks(t *testing.T) {
	// With the second rule brick 1 refuses nothing before the undecided name.
	for _, rule := range []faults.Rule{noSpace(false), refuse(fop.OpMkdir)} {
		script(t, configs[1], func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			s.do(c, "touch big")
			s.interruptMkdirBesideStale(c)
			s.bricks[0].disk.Load().SetRule(rule)
			s.bricks[1].disk.Load().SetRule(rule)
			s.confirmer.Inode(ctx, fop.RootGFID)
			s.do(c, "rm big")
		})
	}
}

// interruptMkdirBesideStale has brick 1 miss a name in the root, and makes the directory d on brick 2 alone.
func (s *sim) interruptMkdirBesideStale(c *client) fop.GFID {
	g := fop.NewGFID()
	c.links[1].hold()
	s.do(c, "touch missed") // so brick 1 has no vote
	time.Sleep(3 * time.Second)
	c.links[1].release()
	if _, err := s.clinks[2].Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d", GFID: g,
		Mode: 0o755}); err != nil {
		s.t.Fatal(err)
	}
	s.leaveDirty(fop.RootGFID)
	return g
}

// leaveDirty marks all copies of a directory, as an interrupted namespace operation does.
func (s *sim) leaveDirty(g fop.GFID) { s.leaveDirtyFor(g, changes.Entry) }

// leaveDirtyFor marks all copies of an inode, as a change of that class does that is interrupted.
func (s *sim) leaveDirtyFor(g fop.GFID, class changes.Class) {
	s.t.Helper()
	dirty := []fop.Xattr{{Name: changelog.DirtyKey, Value: changes.One(class).Bytes()}}
	for _, b := range s.bricks {
		if _, err := b.Xattrop(ctx, &fop.XattropReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}}, GFID: g,
			Op: fop.XattropAdd32, Deltas: dirty}); err != nil {
			s.t.Fatal(err)
		}
	}
}

// refuseMissedNames is a rule for a link whose brick cannot list the names that others have missed in a directory.
func refuseMissedNames(dir fop.GFID) faults.Rule {
	return func(_ fop.Fop, q any) (a faults.Action) {
		if o, is := q.(*fop.OpendirReq); is && o.GFID == fop.IndexNames(dir) {
			a.Err = syscall.EIO
		}
		return a
	}
}

// setMtime sets the mtime of an inode, in seconds.
func (s *sim) setMtime(x xlator.Xlator, g fop.GFID, sec int64) {
	s.t.Helper()
	q := &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMtime, Mtime: fop.Time{Sec: sec}}
	if _, err := x.Setattr(ctx, q); err != nil {
		s.t.Fatal(err)
	}
}

// whileOffline runs f while brick i is offline for the client and the healer, and lets the leases end.
func (s *sim) whileOffline(c *client, i int, f func()) {
	for _, l := range []*link{c.links[i], s.clinks[i]} {
		l.hold()
		defer l.release()
	}
	f()
	time.Sleep(time.Minute)
}

// A client dies while it sets the times of a file, and the last brick to get them has missed a write. The two others
// differ, and that one cannot tell which is right. They are made equal all the same (rebalanced replica 3, seed 971).
func TestTimesBesideStaleCopy(t *testing.T) {
	eachOrder(t, func(s *sim, stale, with, _ int) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "text")
		time.Sleep(time.Minute) // the leases end
		s.whileOffline(c, stale, func() { s.do(c, "write f more") })
		s.leaveDirtyFor(g, changes.Metadata)
		s.setMtime(s.clinks[with], g, 77)
		time.Sleep(time.Second)
		s.setMtime(s.clinks[stale], g, 77)
		s.healAll()
		s.checkEqual(0)
	})
}

// In a rolling reboot one brick misses a new name in a directory, and then another one a chmod. The directory's mtime
// stays that of the new name, or backup programs would miss it. That holds while the third brick is offline, too.
func TestDirectoryTimeNeverGoesBack(t *testing.T) {
	for _, healedByTwo := range []bool{false, true} {
		eachOrder(t, func(s *sim, noName, noMode, third int) {
			c := s.connect(0)
			defer c.Close()
			s.do(c, "mkdir d")
			g := s.path(c, "d")
			time.Sleep(time.Minute) // the leases end
			s.whileOffline(c, noName, func() { s.do(c, "touch d/f") })
			want := s.copyOf(third, g).iatt.Mtime
			s.whileOffline(c, noMode, func() {
				if _, err := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode}); err != nil {
					s.t.Fatal(err)
				}
			})
			if healedByTwo {
				s.whileOffline(c, third, func() { s.confirmer.Inode(ctx, g) })
			} else {
				s.healAll()
			}
			if got := s.copyOf(noMode, g).iatt.Mtime; got != want {
				s.t.Errorf("the mtime is %v, want %v", got, want)
			}
		})
	}
}

// A client dies when its unlink has come to two bricks, so that the third is not blamed. Healing ends the unlink. The
// directory has its time then, or backup programs would keep the file.
func TestDirectoryHasTimeOfDeadClientsUnlink(t *testing.T) {
	eachOrder(t, func(s *sim, missed, told, _ int) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir d", "touch d/f")
		g := s.path(c, "d")
		time.Sleep(time.Minute) // the leases end
		var dying sync.WaitGroup
		c.links[missed].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpUnlink {
				dying.Go(func() { s.crashAfterDelivery(c) })
				time.Sleep(time.Second)
			}
			return a
		})
		q := &fop.UnlinkReq{Req: req(), Parent: g, Name: "f"}
		c.Unlink(ctx, q)
		dying.Wait()
		s.healAll()
		for _, i := range []int{missed, told} {
			if d := s.copyOf(i, g); len(d.names) > 0 || d.iatt.Mtime != q.Caller.Time {
				s.t.Errorf("brick %d has %v with the mtime %v, want that of the unlink", i, d, d.iatt.Mtime)
			}
		}
	})
}

// An arbiter has missed that a file was made. Its copy gets the file's times: with none, it would seem
// to have forgotten changes after a blackout.
func TestHealedArbiterHasTimes(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.whileOffline(c, 2, func() { s.do(c, "touch f", "write f text") })
		s.clinks[2].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
			if m, is := q.(*fop.MknodReq); is && m.Copy != nil {
				a.Err = syscall.EEXIST // so the healer makes it empty, as it does for single names
			}
			return a
		})
		s.healAll()
		g := s.path(c, "f")
		if got, want := s.copyOf(2, g).iatt, s.copyOf(0, g).iatt; got.Mtime != want.Mtime || got.Ctime != want.Ctime {
			s.t.Errorf("the arbiter has %+v, want the times of %+v", got, want)
		}
	})
}

// One brick has missed that a file was made, and another one's disk has no space for a lock's mark. The first one is
// healed, so that a program can change the file (rebalanced arbiter, seed 1000001226).
func TestFullDiskBesideMissedFile(t *testing.T) {
	eachOrder(t, func(s *sim, missed, full, third int) {
		if s.conf.isArbiter(third) {
			return // it is the only source, and has no data
		}
		c := s.connect(0)
		defer c.Close()
		var g fop.GFID
		s.whileOffline(c, missed, func() { g = s.create(c, "f", "text") })
		c.links[full].misbehave(func(op fop.Fop, q any) (a faults.Action) {
			if l, ok := q.(*fop.InodelkReq); ok && l.Mark != nil {
				a.Err = syscall.ENOSPC
			}
			return a
		})
		if _, err := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o600}); err != nil {
			s.t.Errorf("the chmod: %v", err)
		}
	})
}

// refuse is a rule that fails these fops with EIO.
func refuse(refused ...fop.Fop) faults.Rule {
	return interrupting(func(op fop.Fop, _ any) (a faults.Action) {
		if slices.Contains(refused, op) {
			a.Err = syscall.EIO
		}
		return a
	})
}

// interrupting turns a link's rule that fails namespace operations into one that leaves them half done. It lets an
// operation be prepared, and then keeps the client from recovering it over this link, as if the client had died.
func interrupting(rule faults.Rule) faults.Rule {
	var interrupted atomic.Bool
	return func(op fop.Fop, q any) (a faults.Action) {
		stamp := q.(interface{ Header() *fop.Req }).Header().Stamp
		switch {
		case op == fop.OpJournal && q.(*fop.JournalReq).Step == fop.JournalFence && interrupted.Swap(false):
			a.Err = syscall.EIO
		case stamp == nil || !stamp.Prepare:
			if a = rule(op, q); a.Err != 0 && stamp != nil {
				interrupted.Store(true)
			}
		}
		return a
	}
}
