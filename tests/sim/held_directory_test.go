package sim

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// These tests count the round trips of namespace operations in directories that a client has to itself.

// trip is what each request of the program under test takes. The simulation's own latency is far less.
const trip = 10 * time.Millisecond

// onSets runs f with a program that is a trip away from the bricks, and another client.
func onSets(t *testing.T, sets int, f func(s *sim, p *writeBackProgram, other *client)) {
	script(t, config{name: "held", bricks: 3 * sets, sets: sets}, func(s *sim) {
		s.buffered, s.keeps, s.latency = true, true, time.Microsecond
		p, other := &writeBackProgram{t: s.t, c: s.connect(0)}, s.connect(1)
		defer p.c.Close()
		defer other.Close()
		for _, l := range p.c.links {
			l.misbehave(func(fop.Fop, any) faults.Action { return faults.Action{Wait: after(trip)} })
		}
		plant(s.t, p.c, 0, 0)
		f(s, p, other)
	})
}

// tripsOf returns how many round trips f waits for.
func tripsOf(f func()) int {
	began := time.Now()
	f()
	return int(time.Since(began) / trip)
}

// nameOn returns a name in dir that begins with prefix, and hashes to the given set.
func (s *sim) nameOn(dir fop.GFID, set int, prefix string) string {
	r, err := s.bricks[set*s.conf.replicas()].Lookup(ctx,
		&fop.LookupReq{Req: req(), GFID: dir, Want: []string{layout.Xattr}})
	if err != nil {
		s.t.Fatal(err)
	}
	e, _ := layout.Read(r.Xattrs)
	for !e.Has(layout.Hash(prefix)) {
		prefix += "x"
	}
	return prefix
}

// Where close waits, an operation takes one round for each step of docs/design/distribution.md that comes before its
// commit, one for the commit, and at most one for its lookups. Files are described as in dht's TestCost.
func TestRoundsInHeldDirectory(t *testing.T) {
	onSets(t, 3, func(s *sim, p *writeBackProgram, _ *client) {
		s.do(p.c, "mkdir d")
		dir, serial := s.path(p.c, "d"), 0
		place := func(where string) string {
			serial++
			name := s.nameOn(dir, int(where[0]-'0'), fmt.Sprint("n", serial))
			switch where[1] {
			case '-':
			case 'd':
				s.do(p.c, "mkdir d/"+name)
			default:
				born := s.nameOn(dir, int(where[1]-'0'), "born")
				s.do(p.c, "touch d/"+born, "mv d/"+born+" d/"+name)
			}
			p.look(dir, name)
			return "d/" + name
		}
		for _, where := range []string{"00", "11", "22", "00", "11", "22"} { // the client comes to hold the directory
			place(where)
		}
		for _, c := range []struct {
			op   string
			want int
		}{
			{"touch 0-", 1}, {"rm 00", 1}, {"rm 01", 2}, {"ln 00 0-", 1}, {"ln 00 1-", 3},
			{"mv 00 0-", 2}, {"mv 00 00", 2}, {"mv 00 1-", 4}, {"mv 01 2-", 4}, {"mv 00 10", 4}, {"mv 00 11", 10},
			{"mkdir 0-", 3}, {"rmdir 0d", 6},
		} {
			words := strings.Fields(c.op)
			for k := 1; k < len(words); k++ {
				words[k] = place(words[k])
			}
			run := s.resolve(p.c, strings.Join(words, " "))
			time.Sleep(5 * trip)
			if got := tripsOf(func() { p.check(nil, run()) }); got != c.want {
				t.Errorf("%s takes %d round trips, want %d", c.op, got, c.want)
			}
		}
		time.Sleep(5 * trip)
		s.checkParts(p.c)
	})
}

// With write-back, a program that stores objects as git does waits for nothing once it has begun, although that goes on
// for longer than a lease may be idle. Removing them takes a few round trips, however many directories there are.
func TestRepositoryWithWriteBack(t *testing.T) {
	const dirs, objects = 40, 300
	for _, sets := range []int{1, 3} {
		onSets(t, sets, func(s *sim, p *writeBackProgram, other *client) {
			top, waited := fop.NewGFID(), 0
			p.mkdir(fop.RootGFID, "objects", top)
			store := func(n int) {
				dir, g, name := fop.GFID{0: 5, 15: byte(n % dirs)}, fop.NewGFID(), fmt.Sprint("object", n)
				if n < dirs {
					p.mkdir(top, fmt.Sprint(n), dir)
				}
				f := p.create(dir, "tmp"+name, g)
				p.append(f)
				f.Close()
				p.look(dir, name)
				p.check(p.c.Link(ctx, &fop.LinkReq{Req: p.req(), GFID: g, Parent: dir, Name: name}))
				p.check(p.c.Unlink(ctx, &fop.UnlinkReq{Req: p.req(), Parent: dir, Name: "tmp" + name}))
			}
			const learning = 4 // the client finds out how the bricks make files and directories
			for n := range objects {
				if trips := tripsOf(func() { store(n) }); n >= learning && n%dirs >= learning {
					waited += trips
				}
				time.Sleep(5 * trip)
			}
			tree := s.tree(&client{Xlator: other.volume}) // another client's cache would prevent write-back for a while
			if waited > 0 || strings.Count(tree, "/object") != objects || strings.Contains(tree, "tmp") {
				t.Errorf("%d sets: storing waited for %d round trips; the other client sees %s", sets, waited, tree)
			}

			time.Sleep(time.Minute)
			entriesOf(t, p.c, fop.RootGFID)
			time.Sleep(10 * trip)
			waited = 0
			for _, d := range entriesOf(t, p.c, top) {
				for _, e := range entriesOf(t, p.c, d.Iatt.GFID) {
					waited += tripsOf(func() {
						p.check(p.c.Unlink(ctx, &fop.UnlinkReq{Req: p.req(), Parent: d.Iatt.GFID, Name: e.Name}))
					})
				}
				waited += tripsOf(func() {
					p.check(p.c.Rmdir(ctx, &fop.RmdirReq{Req: p.req(), Parent: top,
						Name: d.Name}))
				})
				time.Sleep(trip)
			}
			if left := entriesOf(t, other, top); waited > dirs || len(left) > 0 {
				t.Errorf("%d sets: removing waited for %d round trips, and left %d directories", sets, waited,
					len(left))
			}
		})
	}
}

// A buffered link keeps its file alive against another client, which removes the old name from another directory.
func TestBufferedLinkOutlivesOldName(t *testing.T) {
	onSets(t, 1, func(s *sim, p *writeBackProgram, other *client) {
		from, to, g := fop.NewGFID(), fop.NewGFID(), fop.NewGFID()
		p.mkdir(fop.RootGFID, "from", from)
		p.mkdir(fop.RootGFID, "to", to)
		for n := range 4 {
			p.create(to, fmt.Sprint(n), fop.NewGFID()).Close()
			time.Sleep(10 * trip)
		}
		p.create(from, "f", g).Close()
		time.Sleep(10 * trip)
		p.look(to, "f")
		if p.check(p.c.Link(ctx, &fop.LinkReq{Req: p.req(), GFID: g, Parent: to, Name: "f"})); p.unsent.Load() != 1 {
			t.Fatal("the link was not buffered")
		}
		r, err := other.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: from, Name: "f"})
		if err != nil || r.Iatt.Nlink != 1 {
			t.Errorf("the other client's unlink: %+v, %v", r, err)
		}
	})
}

// A lock that the bricks have not heard of keeps others out like any lock, or is known to be lost.
func TestLocalNameLocks(t *testing.T) {
	lock := func(c *client, owner fop.LkOwner, name string, cmd fop.LockCmd) (*fop.LockReply, error) {
		return c.volume.Entrylk(ctx, &fop.EntrylkReq{Req: req(), GFID: fop.RootGFID, Domain: "test", Owner: owner,
			Name: name, Cmd: cmd})
	}
	cut := func(c *client, bricks ...int) {
		for _, i := range bricks {
			c.links[i].hold()
			c.links[i].release()
		}
	}
	wearOut := func(c *client) { // the lease is left with one brick, so the next change replaces it
		touch := func(name string) {
			c.volume.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: name, GFID: fop.NewGFID(),
				Type: fop.TypeReg})
		}
		for i, l := range c.links {
			l.misbehave(func(op fop.Fop, q any) (a faults.Action) {
				if k, ok := q.(*fop.EntrylkReq); ok && k.Name == "x" { // the lease's unlock could overtake it
					a.Wait = after(time.Second)
				} else if op == fop.OpMknod && i == 0 {
					a.Err = syscall.EIO
				}
				return a
			})
		}
		touch("refused")
		c.links[1].hold()
		touch("next")
	}
	for name, c := range map[string]struct {
		disturb func(holder *client)
		own     bool   // the rival is on the holder's client
		rival   string // the name that it asks for
		lost    bool
	}{
		"another client":              {rival: "x"},
		"another client, all names":   {},
		"the same client":             {own: true, rival: "x"},
		"the same client, all names":  {own: true},
		"after the lease has expired": {disturb: func(*client) { time.Sleep(time.Minute) }, rival: "x"},
		"after one brick reconnects":  {disturb: func(c *client) { cut(c, 0) }, rival: "x"},
		"after the lease is worn out": {disturb: wearOut, rival: "x"},
		"after two bricks reconnect":  {disturb: func(c *client) { cut(c, 0, 1) }, rival: "x", lost: true},
	} {
		onSets(t, 1, func(s *sim, p *writeBackProgram, rival *client) {
			p.check(p.c.volume.(xlator.Volume).Delegate(ctx,
				&fop.DelegateReq{Req: fop.Req{Caller: req().Caller, Delegate: true}, GFID: fop.RootGFID}))
			var held *fop.LockReply
			var err error
			if trips := tripsOf(func() { held, err = lock(p.c, 1, "x", fop.LockWait) }); err != nil || trips > 0 {
				t.Fatalf("%s: the lock takes %d round trips: %v", name, trips, err)
			}
			if c.disturb != nil {
				c.disturb(p.c)
			}
			if lost := held.Lost.Err() != nil; lost || c.lost {
				if lost != c.lost {
					t.Errorf("%s: the lock is lost: %v", name, lost)
				}
				return
			}
			if c.own {
				rival = p.c
			}
			if _, err := lock(rival, 2, c.rival, fop.LockTry); fop.Errno(err) != syscall.EAGAIN {
				t.Errorf("%s: the rival's request gives %v", name, err)
			}
			p.check(lock(p.c, 1, "x", fop.LockUnlock))
			if _, err := lock(rival, 2, c.rival, fop.LockTry); err != nil {
				t.Errorf("%s: after the unlock, the rival's request gives %v", name, err)
			}
		})
	}
}

// Removing a chain of directories that the client does not hold yet costs two round trips for each, to get hold of it.
func TestRmdirTakesHold(t *testing.T) {
	const depth = 10
	onSets(t, 3, func(s *sim, p *writeBackProgram, other *client) {
		chain := []fop.GFID{fop.RootGFID}
		for n := range depth {
			chain = append(chain, fop.NewGFID())
			p.mkdir(chain[n], "d", chain[n+1])
		}
		plant(t, p.c, 0, 0)
		for _, dir := range chain {
			p.look(dir, "d")
			entriesOf(t, p.c, dir)
		}
		trips := tripsOf(func() {
			for n := depth - 1; n > 0; n-- {
				p.check(p.c.Rmdir(ctx, &fop.RmdirReq{Req: p.req(), Parent: chain[n], Name: "d"}))
			}
		})
		if left := s.tree(other); trips > 2*depth || left != "d" {
			t.Errorf("it takes %d round trips, and leaves %q", trips, left)
		}
	})
}

// A mover unlocks many names with one Release. The set must not go on counting them as locked, which would cost memory
// and time for each file that is moved.
func TestReleasedNameLockIsForgotten(t *testing.T) {
	onSets(t, 1, func(s *sim, p *writeBackProgram, _ *client) {
		set := p.c.volume.(xlator.Volume)
		p.check(set.Delegate(ctx, &fop.DelegateReq{Req: fop.Req{Caller: req().Caller, Delegate: true},
			GFID: fop.RootGFID}))
		q := &fop.EntrylkReq{Req: req(), GFID: fop.RootGFID, Domain: "test", Owner: 1, Name: "x", Cmd: fop.LockTry}
		if r, err := set.Entrylk(ctx, q); err != nil || r.Under != nil {
			t.Errorf("no brick has checked the mover's lock: %v", err)
		}
		p.check(set.Release(ctx, &fop.ReleaseReq{Req: req(),
			Items: []fop.ReleaseItem{{GFID: q.GFID, Domain: q.Domain, Owner: q.Owner, Entry: true, Name: q.Name}}}))
		q.Owner, q.Cmd = 2, fop.LockWait
		patience, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if r, err := set.Entrylk(patience, q); err != nil || r.Under == nil {
			t.Errorf("the next lock is not local: %v", err)
		}
	})
}

// holding creates the directory d, and returns it once the client holds it on all sets.
func (s *sim) holding(c *client) (fop.GFID, *subvols.Volume) {
	s.do(c, "mkdir d")
	q := &fop.DelegateReq{Req: fop.Req{Caller: req().Caller, Delegate: true}, GFID: s.path(c, "d")}
	if held, err := c.volume.(xlator.Volume).Delegate(ctx, q); err != nil || !held.Yes {
		s.t.Fatalf("no delegation: %v", err)
	}
	return q.GFID, c.volume.(interface{ Migrations() *migration.Volume }).Migrations().Volume
}

// A local lock is refused on a set that does not have the name's range, even if this client has just taken that away.
func TestLocalLockFollowsLayout(t *testing.T) {
	onSets(t, 2, func(s *sim, p *writeBackProgram, _ *client) {
		dir, vol := s.holding(p.c)
		here, there, own := s.nameOn(dir, 0, "n"), s.nameOn(dir, 1, "n"), subvols.Unnoticed()
		lock := func(name string, want syscall.Errno) {
			l, err := vol.LockName(ctx, &own, 0, dir, name)
			if fop.Errno(err) != want || err == nil && !l.IsDelegated() {
				t.Errorf("a local lock on %s gives %v, want errno %d", name, err, want)
			}
			if err == nil {
				l.Unlock(ctx)
			}
		}
		lock(there, syscall.EREMCHG)
		lock(here, 0)
		all, err := vol.LockName(ctx, &own, 0, dir, subvols.AllNames)
		p.check(all, err)
		p.check(vol.Subs[0].Setxattr(ctx, &fop.SetxattrReq{Req: own, GFID: dir, Internal: true,
			Xattrs: []fop.Xattr{{Name: layout.Xattr, Value: layout.Entry{}.Bytes()}}}))
		all.Unlock(ctx)
		lock(here, syscall.EREMCHG)
	})
}

// The caches do not know of a stale linkto file. It does not keep a directory from being removed, on whichever set.
func TestRmdirOverLeftover(t *testing.T) {
	for set := range 3 {
		onSets(t, 3, func(s *sim, p *writeBackProgram, other *client) {
			dir, vol := s.holding(p.c)
			own := subvols.Unnoticed()
			p.check(nil, vol.MakeLinkto(ctx, &own, set, (set+1)%3, dir, s.nameOn(dir, set, "n"),
				&fop.Iatt{GFID: fop.NewGFID()}))
			_, err := p.c.volume.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: "d",
				Was: fop.Iatt{GFID: dir, Type: fop.TypeDir}})
			if tree := s.tree(other); err != nil || tree != "" {
				t.Errorf("with a leftover on set %d, rmdir gives %v and leaves %q", set, err, tree)
			}
		})
	}
}

// A directory that was wrongly believed to be empty keeps its names and attributes, and gets its copies back.
func TestRmdirOverFile(t *testing.T) {
	for set := range 3 {
		onSets(t, 3, func(s *sim, p *writeBackProgram, other *client) {
			dir, _ := s.holding(p.c)
			file := "d/" + s.nameOn(dir, set, "n")
			p.check(p.c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: dir, Valid: fop.SetMode, Mode: 0o2750}))
			s.do(other, "touch "+file)
			_, err := p.c.volume.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: fop.RootGFID, Name: "d",
				Was: fop.Iatt{GFID: dir, Type: fop.TypeDir}})
			if tree := s.tree(other); fop.Errno(err) != syscall.ENOTEMPTY || tree != "d "+file {
				t.Errorf("with a file on set %d, rmdir gives %v and leaves %q", set, err, tree)
			}
			for i, b := range s.bricks {
				if r, err := b.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir}); err != nil || r.Iatt.Mode != 0o2750 {
					t.Errorf("with a file on set %d, brick %d has %+v, %v", set, i, r, err)
				}
			}
			s.checkParts(other)
		})
	}
}

// A name that is used again at once does not lose its new linkto file to the removal of the old one, whichever client
// uses it.
func TestNameReusedBehindLinktoRemoval(t *testing.T) {
	for _, byOther := range []bool{false, true} {
		onSets(t, 2, func(s *sim, p *writeBackProgram, next *client) {
			dir, _ := s.holding(p.c)
			file, link := "d/"+s.nameOn(dir, 0, "file"), "d/"+s.nameOn(dir, 1, "link")
			s.do(p.c, "touch "+file, "ln "+file+" "+link)
			var synced atomic.Bool
			p.c.links[0].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpRelease && !synced.Swap(true) { // the sync before the removal
					a.Wait = after(50 * trip)
				}
				return a
			})
			if trips := tripsOf(func() { s.do(p.c, "rm "+link) }); trips >= 50 {
				t.Errorf("the unlink waits for the sync")
			}
			if !byOther {
				next = p.c
			}
			s.do(next, "ln "+file+" "+link)
			time.Sleep(time.Minute)
			s.path(&client{Xlator: next.volume}, link)
			s.checkParts(next)
		})
	}
}

// A new directory outlasts its own lease under its ancestor's, but not another client's visit.
func TestCoveredDirectoryIsRecalled(t *testing.T) {
	for _, through := range []string{"the ancestor", "a handle"} {
		onSets(t, 1, func(s *sim, p *writeBackProgram, other *client) {
			top, idle, busy := fop.NewGFID(), fop.NewGFID(), fop.NewGFID()
			p.mkdir(fop.RootGFID, "top", top)
			for n := range 4 { // the client finds out how the bricks make files and directories
				p.mkdir(top, fmt.Sprint("d", n), fop.NewGFID())
				p.create(top, fmt.Sprint("f", n), fop.NewGFID()).Close()
				time.Sleep(10 * trip)
			}
			p.mkdir(top, "idle", idle)
			p.mkdir(top, "busy", busy)
			p.create(idle, "first", fop.NewGFID()).Close()
			for n := 0; n < 10 && through == "the ancestor"; n++ {
				p.create(busy, fmt.Sprint(n), fop.NewGFID()).Close()
				time.Sleep(time.Second)
			}
			time.Sleep(20 * trip)
			for k, name := range []string{"before", "after"} {
				p.look(idle, name)
				if trips := tripsOf(func() { p.create(idle, name, fop.NewGFID()).Close() }); k == 0 && trips > 0 {
					t.Errorf("through %s: the creation is not buffered", through)
				}
				if through == "the ancestor" {
					s.path(&client{Xlator: other.volume}, "top/idle")
				}
				q := &fop.LookupReq{Req: req(), Parent: idle, Name: name}
				if _, err := other.volume.Lookup(ctx, q); err != nil {
					t.Errorf("through %s: the other client looks up %q: %v", through, name, err)
				}
			}
		})
	}
}

// The linkto files of one file on one set are links to one inode. If the next is created while the last is being
// removed, the bricks may see the two in different orders, and one of them would need healing.
func TestNextLinktoWaitsForRemoval(t *testing.T) {
	onSets(t, 2, func(s *sim, p *writeBackProgram, _ *client) {
		dir, _ := s.holding(p.c)
		file, last, next := "d/"+s.nameOn(dir, 0, "f"), "d/"+s.nameOn(dir, 1, "last"), "d/"+s.nameOn(dir, 1, "next")
		s.do(p.c, "touch "+file, "ln "+file+" "+last)
		for i, l := range p.c.links[3:] {
			l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpUnlink && i == 0 {
					a.Wait = after(50 * trip)
				} else if op == fop.OpMknod {
					a.Wait = after(20 * trip)
				}
				return a
			})
		}
		s.do(p.c, "rm "+last, "ln "+file+" "+next)
		time.Sleep(time.Minute)
		for i := range s.bricks {
			if s.blamed(i) {
				t.Errorf("brick %d needs healing", i)
			}
		}
	})
}

// The same goes for two removals. While a brick is stale each is made on condition that it is not the last, which the
// bricks would judge differently.
func TestLinktoRemovalsTakeTurns(t *testing.T) {
	onSets(t, 2, func(s *sim, p *writeBackProgram, _ *client) {
		s.whileOffline(p.c, 3, func() { s.do(p.c, "touch "+s.nameOn(fop.RootGFID, 1, "missed")) })
		time.Sleep(time.Minute)
		dir, _ := s.holding(p.c)
		file, names := "d/"+s.nameOn(dir, 0, "f"), []string{s.nameOn(dir, 1, "x"), s.nameOn(dir, 1, "y")}
		s.do(p.c, "touch "+file, "ln "+file+" d/"+names[0], "ln "+file+" d/"+names[1])
		for i, l := range p.c.links[3:] {
			l.misbehave(func(_ fop.Fop, q any) (a faults.Action) {
				if u, ok := q.(*fop.UnlinkReq); ok && u.Name == names[i/2] {
					a.Wait = after(50 * trip)
				}
				return a
			})
		}
		s.do(p.c, "rm d/"+names[0], "rm d/"+names[1])
		if time.Sleep(time.Minute); s.blamed(4) || s.blamed(5) {
			t.Error("a brick that was online throughout needs healing")
		}
	})
}

// Another client puts a file into an empty directory while an rmdir is asking for its delegation. The rmdir fails.
func TestRmdirOfDirectoryThatFills(t *testing.T) {
	onSets(t, 3, func(s *sim, p *writeBackProgram, other *client) {
		top, dir := fop.NewGFID(), fop.NewGFID()
		p.mkdir(fop.RootGFID, "top", top)
		p.mkdir(top, "d", dir)
		plant(t, p.c, 0, 0)
		p.look(fop.RootGFID, "top")
		p.look(top, "d")
		entriesOf(t, p.c, dir)
		late := after(3 * time.Second) // longer than timeouts.Contended
		for _, l := range p.c.links {
			l.misbehave(func(op fop.Fop, _ any) faults.Action {
				return faults.Action{Wait: either(op == fop.OpEntrylk, late, nil)}
			})
		}
		time.AfterFunc(trip, func() {
			other.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: "f", GFID: fop.NewGFID(), Type: fop.TypeReg})
		})
		_, err := p.c.Rmdir(ctx, &fop.RmdirReq{Req: p.req(), Parent: top, Name: "d"})
		if fop.Errno(err) != syscall.ENOTEMPTY {
			t.Errorf("the rmdir gives %v", err)
		}
	})
}
