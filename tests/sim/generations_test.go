package sim

import (
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// wantOneGeneration heals the set, and checks that its bricks have the same empty linkto file for g, or none has one.
func (s *sim) wantOneGeneration(c *client, at place, g fop.GFID, acknowledged bool) {
	s.t.Helper()
	time.Sleep(time.Minute) // the leases end
	s.healAll()
	s.healSet(0)
	q := &fop.LookupReq{Req: asMover(), Parent: at.dir, Name: at.name,
		Want: []string{fop.GenerationXattr, layout.MigratingXattr}}
	want, err := c.Lookup(ctx, q)
	if err != nil {
		if acknowledged || !fop.IsGone(err) {
			s.t.Errorf("the new name: %v", err)
		}
		return
	}
	for i, b := range s.bricks {
		r, err := b.Lookup(ctx, q)
		if err != nil || r.Iatt.GFID != g || r.Iatt.Size != 0 || r.Iatt.Mode != syscall.S_ISVTX || len(r.Xattrs) != 1 ||
			fop.GenerationOf(r.Xattrs) != fop.GenerationOf(want.Xattrs) || r.Iatt.Mtime != want.Iatt.Mtime {
			s.t.Errorf("brick %d has %+v, %v; the client sees %+v", i, r, err, want)
		}
	}
}

// Brick 0 still has a file that has left the set, with an intent record and with counters against both other bricks.
// Nothing can mark it as stale while a linkto file with its GFID is created. It never wins against that.
func TestPreviousGenerationIsSuperseded(t *testing.T) {
	for _, old := range []string{"offline", "unreadable", "unlinked"} {
		for _, interrupted := range []bool{false, true} {
			t.Run(fmt.Sprint(old, ", interrupted ", interrupted), func(t *testing.T) {
				script(t, kind("replica 3"), func(s *sim) { s.reuseBesideOldCopy(old, interrupted) })
			})
		}
	}
}

func (s *sim) reuseBesideOldCopy(old string, interrupted bool) {
	c, creator := s.connect(0), s.connect(1)
	defer c.Close()
	p := &writeBackProgram{t: s.t, c: c}
	s.do(c, "mkdir d")
	g, at := s.create(c, "f", "text"), place{s.path(c, "d"), "new"}
	closeOld := func() error { return nil }
	if old == "unlinked" {
		f, err := s.bricks[0].Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
		p.check(f, err)
		closeOld = f.File.Close
		s.do(c, "rm f")
	} else {
		s.whileOffline(c, 0, func() { s.do(c, "rm f") })
	}
	time.Sleep(time.Minute) // the leases end
	s.markAsMover(s.bricks[0], g, layout.MigratingXattr, []byte{0})
	s.blameFor(g, 0, 1, changes.Data, changes.Metadata)
	s.blameFor(g, 0, 2, changes.Data, changes.Metadata)

	if old == "unreadable" {
		creator.links[0].misbehave(refuse(fop.OpLookup))
	} else {
		creator.links[0].hold()
	}
	for i := 1; i < 3; i++ {
		creator.links[i].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpMknod && interrupted {
				a.Err, a.After = syscall.ENOTCONN, i == 2
			}
			return a
		})
	}
	_, err := creator.Mknod(ctx, leadingLinkto(at.dir, at.name, g))
	if creator.Close(); (err != nil) != interrupted {
		s.t.Errorf("mknod: %v", err)
	}
	s.confirmer.Inode(ctx, g)
	s.confirmer.Inode(ctx, at.dir)
	closeOld()
	s.wantOneGeneration(c, at, g, err == nil)
}

// A linkto file is removed while another one with its GFID is created, and the bricks see that in different orders.
// They do not end up with a mixture of the two.
func TestGenerationGoesWhileLinked(t *testing.T) {
	for _, name := range []string{"replica 2", "replica 3"} {
		script(t, kind(name), func(s *sim) {
			c, other, g := s.connect(0), s.connect(1), fop.NewGFID()
			defer c.Close()
			defer other.Close()
			p := &writeBackProgram{t: s.t, c: c}
			s.do(c, "mkdir d")
			at := place{s.path(c, "d"), "new"}
			p.check(c.Mknod(ctx, linktoRequest(fop.RootGFID, "old", g)))
			time.Sleep(time.Minute) // the leases end
			other.links[0].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpUnlink {
					a.Wait = after(800 * time.Millisecond)
				}
				return a
			})
			beforeMknod(c, func() { s.do(other, "rm old") })
			p.check(c.Mknod(ctx, linktoRequest(at.dir, at.name, g)))
			s.wantOneGeneration(c, at, g, true)
		})
	}
}

// A read is delayed until the client's watch on the marks has expired, and then finds an empty copy.
func TestReadDelayedBeyondWatch(t *testing.T) {
	for _, clean := range []bool{false, true} {
		script(t, kind("replica 3"), func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			g, other := s.create(c, "f", "text"), s.create(c, "other", "text")
			if time.Sleep(time.Minute); !clean {
				s.outdate(other, 0)
			}
			s.read(c, other)
			time.Sleep(100 * time.Millisecond)
			var first sync.Once
			for i, l := range c.links {
				l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
					if op == fop.OpReadv {
						first.Do(func() {
							time.AfterFunc(8*time.Second, func() { s.outdate(g, i) })
							a.Wait = after(10 * time.Second)
						})
					}
					return a
				})
			}
			if text, err := s.read(c, g); text != "text" {
				t.Errorf("clean %v: read %q, %v", clean, text, err)
			}
		})
	}
}

// A mover dies when its commit has reached one brick of two. Whether a stale request or recovery comes next, and even
// if that brick is offline for it, the file ends up on one set and no healthy brick is left stale.
func TestCommitOnOneBrickOfTwo(t *testing.T) {
	for k := range 4 {
		has, offline := 2+k%2, k/2 == 1
		script(t, kind("rebalanced replica 2"), func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			name, g := s.createOnFirstSet(c, "old")
			time.Sleep(time.Minute) // the leases end
			mover, m := s.moverFrom(0)
			mover.links[5-has].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
				if set, ok := q.(*fop.SetattrReq); ok && set.Valid == fop.SetMode {
					time.AfterFunc(100*time.Millisecond, mover.crash)
					a.Wait = make(chan struct{})
				}
				return a
			})
			m.Migrate(ctx, fop.RootGFID, name, nil)
			if mover.Close(); offline {
				s.whileOffline(c, has, func() { s.read(c, g) }) // it cannot be decided yet
			} else {
				v := c.volume.(interface{ Migrations() *migration.Volume }).Migrations()
				v.PointLinkto(ctx, new(asMover()), 1, g, []fop.Xattr{v.LinktoXattr(0)})
				if blame := s.copyOf(5-has, g).pending[has]; !blame.IsZero() {
					t.Errorf("brick %d is blamed for having the commit: %v", has, blame)
				}
			}
			s.write(c, g, "new")
			time.Sleep(time.Minute)
			s.healAll()
			s.checkPart(g)
			fresh := s.connect(1)
			defer fresh.Close()
			if text, err := s.read(fresh, g); text != "new" {
				t.Errorf("brick %d, offline %v: read %q, %v", has, offline, text, err)
			}
		})
	}
}

// A mover replaces a linkto file by a new inode with the same name and GFID, and brick 0 forgets both steps in a power
// failure. Only the directory is dirty then, and nothing but the generation tells its listings apart.
func TestListingsThatDifferInAGeneration(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		p := &writeBackProgram{t: s.t, c: c}
		s.do(c, "mkdir d")
		g, at := fop.NewGFID(), place{s.path(c, "d"), "f"}
		time.Sleep(time.Minute) // the leases end
		for i, generation := range []fop.Generation{1, 2, 2} {
			q := leadingLinkto(at.dir, at.name, g)
			q.Xattrs = append(q.Xattrs, generation.Xattr())
			p.check(s.bricks[i].Mknod(ctx, q))
			p.check(s.bricks[i].Xattrop(ctx, &fop.XattropReq{Req: asMover(), GFID: at.dir, Op: fop.XattropAdd32,
				Deltas: []fop.Xattr{{Name: fop.DirtyXattr, Value: changes.One(changes.Entry).Bytes()}}}))
		}
		s.wantOneGeneration(c, at, g, true)
	})
}
