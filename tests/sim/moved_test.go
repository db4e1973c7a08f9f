package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A file has migrated away. Of the two copies that a client reaches, one has missed that, and the other a write. The
// program is sent on, and does not read what is left.
func TestReadOfMovedFile(t *testing.T) {
	script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "old")
		r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
		if err != nil {
			s.t.Fatal(err)
		}
		defer r.File.Close()
		time.Sleep(5 * time.Second) // the lease ends
		own := fop.Req{Caller: &fop.Caller{Role: fop.Translator}}
		blame := func(by, whom int, k changes.Class) error {
			key := fmt.Sprint("trusted.afr.v-client-", whom)
			_, err := s.bricks[by].Xattrop(ctx, &fop.XattropReq{Req: own, GFID: g, Op: fop.XattropAdd32,
				Deltas: []fop.Xattr{{Name: key, Value: changes.One(k).Bytes()}}})
			return err
		}
		_, err = s.bricks[2].Setxattr(ctx, &fop.SetxattrReq{Req: own, GFID: g, Internal: true,
			Xattrs: []fop.Xattr{{Name: layout.MigratingXattr, Value: []byte{0}}}})
		if err := errors.Join(err, blame(1, 2, changes.Data), blame(2, 1, changes.Metadata)); err != nil {
			s.t.Fatal(err)
		}
		c.links[0].hold()
		if a, err := r.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 10)}); !fop.IsMoved(err) {
			s.t.Errorf("the program reads %+v, %v", a, err)
		}
	})
}

// A file migrates back while the mover lacks a brick, which keeps the previous generation. A client that has just read
// that one gets a callback.
func TestBlameByNewInode(t *testing.T) {
	script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
		c, mover := s.connect(0), s.connect(1)
		defer c.Close()
		defer mover.Close()
		g := s.create(c, "f", "old")
		time.Sleep(5 * time.Second) // the leases end
		mover.links[1].hold()
		s.create(mover, "other", "") // the set is not clean from now on
		var told atomic.Bool
		c.Watch(func(e xlator.Event) {
			if e.Kind == xlator.Invalidate && e.GFID == g {
				told.Store(true)
			}
		})
		own := fop.Req{Caller: &fop.Caller{Role: fop.Translator}}
		_, read := s.read(c, g)
		_, removed := mover.Unlink(ctx, &fop.UnlinkReq{Req: own, Parent: fop.RootGFID, Name: "f"})
		_, made := mover.Mknod(ctx, &fop.MknodReq{Req: own, Parent: fop.RootGFID, Name: "f", GFID: g,
			Type: fop.TypeReg, Mode: 0o644})
		if err := errors.Join(read, removed, made); err != nil || !told.Load() {
			s.t.Errorf("the client got a callback: %v; %v", told.Load(), err)
		}
	})
}

// A brick has missed that a file migrated away, and keeps it without a name, since a program has it open. The brick
// refuses a linkto file with that GFID. The others blame it at once, or a healer would make the old file theirs again.
func TestLinktoBesideUnlinkedFile(t *testing.T) {
	script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
		c, mover := s.connect(0), s.connect(1)
		defer c.Close()
		defer mover.Close()
		g := s.create(c, "f", "old")
		open, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
		if err != nil {
			s.t.Fatal(err)
		}
		defer open.File.Close()
		time.Sleep(5 * time.Second) // the leases end
		own := fop.Req{Caller: &fop.Caller{Role: fop.Translator}}
		unlink := &fop.UnlinkReq{Req: own, Parent: fop.RootGFID, Name: "f"}
		mover.links[0].hold()
		_, left := mover.Setattr(ctx, &fop.SetattrReq{Req: own, GFID: g, Valid: fop.SetMode, Mode: syscall.S_ISVTX})
		_, removed := mover.Unlink(ctx, unlink)
		_, healed := s.bricks[0].Unlink(ctx, unlink)
		mover.links[0].release()
		time.Sleep(5 * time.Second)

		for _, l := range mover.links { // no blame comes later, as if the mover died
			l.misbehave(func(_ fop.Fop, q any) (a faults.Action) {
				if x, ok := q.(*fop.XattropReq); ok && x.GFID == g {
					a.Err = syscall.EIO
				}
				return a
			})
		}
		_, made := mover.Mknod(ctx, &fop.MknodReq{Req: own, Parent: fop.RootGFID, Name: "f", GFID: g, Type: fop.TypeReg,
			Mode: syscall.S_ISVTX, Xattrs: []fop.Xattr{{Name: layout.LinktoXattr, Value: []byte("other\x00")}}})
		if err := errors.Join(left, removed, healed, made); err != nil {
			s.t.Fatal(err)
		}
		for _, i := range []int{1, 2} {
			if blame := s.copyOf(i, g).pending[0]; blame[changes.Data] == 0 || blame[changes.Metadata] == 0 {
				s.t.Errorf("the linkto file of brick %d has %v against the old file", i, blame)
			}
		}
	})
}

// A FIFO migrates to a set in which one replica still has a linkto file for it, under a name that is another file's by
// now. That file stays.
func TestStaleNameOfMigratingNode(t *testing.T) {
	script(t, kind("rebalanced replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		onSet := func(set int, make func(name string) fop.GFID) (string, fop.GFID) {
			for k := 0; ; k++ {
				name := fmt.Sprint(set, "-", k)
				if g := make(name); s.copyOf(3*set, g) != nil {
					return name, g
				}
			}
		}
		fifoName, fifo := onSet(0, func(name string) fop.GFID {
			r, err := c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: name, GFID: fop.NewGFID(),
				Type: fop.TypeFifo})
			if err != nil {
				t.Fatal(err)
			}
			return r.Iatt.GFID
		})
		mover := s.connectWith(910, xlator.Options{"decommissioned-bricks": setName(&s.conf, 0)})
		defer mover.Close()
		m, _ := migrate.Over(mover.volume)
		fixed := m.FixLayout(ctx, fop.RootGFID)
		c.links[5].hold()
		name, file := onSet(1, func(name string) fop.GFID { return s.create(c, name, "text") })
		c.links[5].release()
		time.Sleep(5 * time.Second) // the leases end
		linkto := func(brick int, name string) error {
			_, err := s.clinks[brick].Mknod(ctx, &fop.MknodReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}},
				Parent: fop.RootGFID, Name: name, GFID: fifo, Type: fop.TypeReg, Mode: syscall.S_ISVTX})
			return err
		}
		made := errors.Join(linkto(3, "earlier"), linkto(4, "earlier"), linkto(5, name))
		moved, _, err := m.Migrate(ctx, fop.RootGFID, fifoName, nil)
		if err := errors.Join(made, fixed, err); err != nil || !moved {
			t.Fatalf("the FIFO has moved: %v, %v", moved, err)
		}
		if text, err := s.read(c, file); text != "text" {
			t.Errorf("the other file has %q, %v", text, err)
		}
	})
}

// createOnFirstSet makes a file in the root that is on the first replica set. The hash of a name decides that, so names
// are tried until one fits.
func (s *sim) createOnFirstSet(c *client, text string) (name string, g fop.GFID) {
	for s.copyOf(0, g) == nil {
		name += "f"
		g = s.create(c, name, text)
	}
	return name, g
}

// Just before a file is marked as migrating, a write fails that has come to one replica. The file arrives with that
// write or without it, and not with zeros in its place (rebalanced replica 3, seed 17000292).
func TestFailedWriteBeforeMigration(t *testing.T) {
	for k := range 9 {
		written, read := k%3, k/3
		script(t, kind("rebalanced replica 3"), func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			name, g := s.createOnFirstSet(c, "text")
			f, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
			if err != nil {
				t.Fatal(err)
			}
			defer f.File.Close()
			for i := range 3 {
				c.links[i].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
					if op == fop.OpWritev {
						a.Err, a.After = syscall.EIO, i == written
					}
					return a
				})
			}
			mover := s.connectWith(910, xlator.Options{"decommissioned-bricks": setName(&s.conf, 0)})
			defer mover.Close()
			var write sync.Once
			failed := make(chan struct{})
			for i := range 3 {
				mover.links[i].misbehave(func(op fop.Fop, q any) (a faults.Action) {
					if l, is := q.(*fop.InodelkReq); is && l.Domain == "dht.file.migrate" {
						write.Do(func() {
							go func() {
								defer close(failed)
								f.File.Writev(ctx, &fop.WritevReq{Req: req(), Off: 4, Data: []byte(" and more")})
							}()
						})
						a.Wait = failed
					}
					if op == fop.OpReadv && i != read {
						a.Err = syscall.EIO
					}
					return a
				})
			}
			m, _ := migrate.Over(mover.volume)
			fixed := m.FixLayout(ctx, fop.RootGFID)
			moved, _, err := m.Migrate(ctx, fop.RootGFID, name, nil)
			<-failed
			text, e := s.read(c, g)
			// Where the write cannot be read, the replicas cannot agree, and the file stays.
			if text != "text" && text != "text and more" || fixed != nil || !moved && read == written {
				t.Errorf("written to replica %d, read from %d: the file has %q; moved: %v; %v", written, read, text,
					moved, errors.Join(e, fixed, err))
			}
		})
	}
}

// A mover dies when two of three replicas have removed the old copy of a file that has migrated. The third has it
// still, with its marks, and is not blamed. Programs find the file all the same (rebalanced replica 3, seed 11207).
func TestOldCopyOnOneReplica(t *testing.T) {
	for k := range 12 {
		typ, keeps := []fop.FileType{fop.TypeReg, fop.TypeFifo}[k/6], k%3
		removal := []fop.Fop{fop.OpUnlink, fop.OpRename}[k/3%2]
		script(t, kind("rebalanced replica 3"), func(s *sim) {
			if removal == fop.OpUnlink { // on newly started bricks, a linkto file with its own GFID takes the name
				time.Sleep(time.Minute)
			}
			c := s.connect(0)
			defer c.Close()
			rng := rand.New(rand.NewPCG(0, 0))
			q := &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Type: typ, Mode: 0o644}
			for s.copyOf(0, q.GFID) == nil {
				q.Name, q.GFID = q.Name+"f", gfid(rng)
				if _, err := c.Mknod(ctx, q); err != nil {
					t.Fatal(err)
				}
			}
			mover := s.connectWith(910, xlator.Options{"decommissioned-bricks": setName(&s.conf, 0)})
			defer mover.Close()
			mover.links[keeps].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == removal {
					time.AfterFunc(100*time.Millisecond, mover.crash)
					a.Wait = make(chan struct{})
				}
				return a
			})
			m, _ := migrate.Over(mover.volume)
			fixed := m.FixLayout(ctx, fop.RootGFID)
			if moved, _, err := m.Migrate(ctx, fop.RootGFID, q.Name, nil); !moved || s.copyOf(keeps, q.GFID) == nil {
				t.Fatalf("moved: %v; %v; or replica %d has no old copy", moved, errors.Join(fixed, err), keeps)
			}
			time.Sleep(time.Second)
			if r, err := c.Stat(ctx, &fop.StatReq{Req: req(), GFID: q.GFID}); err != nil || r.Iatt.Mode != q.Mode {
				t.Errorf("type %v, replica %d has missed %v: %+v, %v", typ, keeps, removal, r, err)
			}
		})
	}
}

// A file has migrated. Two replicas keep its old copy without a name, since a program has it open there. One of these
// is lost, or its disk fails, while that program's client changes the file. The change comes to the file all the same
// (rebalanced replica 3, seeds 15865 and 43634).
func TestBrickLostBesideOldCopy(t *testing.T) {
	for k := range 6 {
		lostAt, diskFails := []fop.Fop{fop.OpInodelk, fop.OpXattrop, fop.OpTruncate}[k/2], k%2 == 1
		script(t, kind("rebalanced replica 3"), func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			name, g := s.createOnFirstSet(c, "text")
			time.Sleep(time.Minute) // the leases end
			for _, l := range c.links[:2] {
				open, err := l.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
				if err != nil {
					t.Fatal(err)
				}
				defer open.File.Close()
			}
			mover := s.connectWith(910, xlator.Options{"decommissioned-bricks": setName(&s.conf, 0)})
			m, _ := migrate.Over(mover.volume)
			fixed := m.FixLayout(ctx, fop.RootGFID)
			moved, _, err := m.Migrate(ctx, fop.RootGFID, name, nil)
			if mover.Close(); !moved || s.copyOf(1, g) == nil || s.copyOf(2, g) != nil {
				t.Fatalf("moved: %v; %v; or the old copy is not on two replicas", moved, errors.Join(fixed, err))
			}

			c.links[1].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == lostAt && diskFails {
					a.Err = syscall.EIO
				} else if op == lostAt {
					time.AfterFunc(100*time.Millisecond, c.links[1].hold)
					a.Wait = make(chan struct{})
				}
				return a
			})
			_, err = c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g, Size: 2})
			if text, e := s.read(c, g); err != nil || text != "te" {
				t.Errorf("a brick is lost at %v (its disk: %v): %v; the file has %q, %v", lostAt, diskFails, err, text,
					e)
			}
		})
	}
}

// A file has migrated while a program has it open. Two old copies are left, and blame each other. The program reads
// the file on its new subvolume (rebalanced replica 3, seed 46433).
func TestOldCopiesBlameEachOther(t *testing.T) {
	script(t, kind("rebalanced replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		name, g := s.createOnFirstSet(c, "old")
		time.Sleep(time.Minute) // the leases end
		c.links[2].hold()
		s.write(c, g, "text")
		open, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
		if err != nil {
			t.Fatal(err)
		}
		defer open.File.Close()
		mover := s.connectWith(910, xlator.Options{"decommissioned-bricks": setName(&s.conf, 0)})
		s.bricks[2].disk.Load().SetRule(refuse(fop.OpUnlink, fop.OpRename))
		m, _ := migrate.Over(mover.volume)
		fixed := m.FixLayout(ctx, fop.RootGFID)
		moved, _, err := m.Migrate(ctx, fop.RootGFID, name, nil)
		if mover.Close(); !moved {
			t.Fatal(errors.Join(fixed, err))
		}
		s.blame(g, 2, 1)
		c.links[2].release()
		c.links[0].hold() // the brick closes its copy
		c.links[0].release()
		time.Sleep(5 * time.Second)

		buf := make([]byte, 4)
		_, err = open.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf})
		if err != nil || string(buf) != "text" {
			t.Errorf("the program reads %q, %v", buf, err)
		}
	})
}

// Two copies blame each other, and the third brick is connected, but does not answer. It may have the good copy. So no
// read tells of a split-brain, also none that goes by what the client remembers (rebalanced replica 3, seed 46433).
func TestNoSplitBrainRemembered(t *testing.T) {
	script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "text")
		open, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
		if err != nil {
			t.Fatal(err)
		}
		defer open.File.Close()
		time.Sleep(time.Minute) // the leases end
		s.blame(g, 1, 2)
		s.blame(g, 2, 1)
		c.links[0].misbehave(func(fop.Fop, any) faults.Action { return faults.Action{Err: syscall.ENOTCONN} })
		for range 2 {
			if _, err := open.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 4)}); !fop.IsDown(err) {
				t.Errorf("the read: %v, want ENOTCONN", err)
			}
		}
	})
}

// blame has a brick of the first set say that another one has missed a write to g.
func (s *sim) blame(g fop.GFID, by, whom int) { s.blameFor(g, by, whom, changes.Data) }

// blameFor is blame for changes of any classes.
func (s *sim) blameFor(g fop.GFID, by, whom int, classes ...changes.Class) {
	s.t.Helper()
	x := fop.Xattr{Name: fmt.Sprint("trusted.afr.v-client-", whom), Value: changes.One(classes...).Bytes()}
	if _, err := s.bricks[by].Xattrop(ctx, &fop.XattropReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}},
		GFID: g, Op: fop.XattropAdd32, Deltas: []fop.Xattr{x}}); err != nil {
		s.t.Fatal(err)
	}
}

// A client has died while it put a file's linkto file in the place of one with a different GFID: one replica has done
// it. The file migrates there, and keeps its name, whichever replica the mover reads (rebalanced replica 3, seed
// 47214).
func TestLinktoNamedOnOneReplica(t *testing.T) {
	for renamed := 3; renamed < 6; renamed++ {
		script(t, kind("rebalanced replica 3"), func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			name, g := s.createOnFirstSet(c, "text")
			mover := s.connectWith(910, xlator.Options{"decommissioned-bricks": setName(&s.conf, 0)})
			m, _ := migrate.Over(mover.volume)
			errs := []error{m.FixLayout(ctx, fop.RootGFID)}
			time.Sleep(time.Minute) // the leases end

			own, root, hidden := fop.Req{Caller: &fop.Caller{Role: fop.Translator}}, fop.RootGFID,
				".gofs-dht-"+g.String()
			leads := []fop.Xattr{{Name: layout.LinktoXattr, Value: []byte(setName(&s.conf, 0) + "\x00")}}
			dirty := []fop.Xattr{{Name: changelog.DirtyKey, Value: changes.One(changes.Entry).Bytes()}}
			for _, b := range s.bricks[3:] {
				for name, g := range map[string]fop.GFID{name: {0: 9}, hidden: g} {
					_, err := b.Mknod(ctx, &fop.MknodReq{Req: own, Parent: root, Name: name, GFID: g, Type: fop.TypeReg,
						Mode: syscall.S_ISVTX, Xattrs: leads})
					errs = append(errs, err)
				}
				_, err := b.Xattrop(ctx, &fop.XattropReq{Req: own, GFID: root, Op: fop.XattropAdd32, Deltas: dirty})
				errs = append(errs, err)
			}
			_, err := s.bricks[renamed].Rename(ctx, &fop.RenameReq{Req: own, OldParent: root, OldName: hidden,
				NewParent: root, NewName: name})
			if err := errors.Join(append(errs, err)...); err != nil {
				t.Fatal(err)
			}
			entriesOf(t, mover, root) // it registers its watches, and then reads from one replica
			time.Sleep(100 * time.Millisecond)
			m.Migrate(ctx, root, name, nil) // it may stay
			mover.Close()

			s.healAll()
			_, err = c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: root, Name: name})
			if text, e := s.read(c, g); err != nil || text != "text" {
				t.Errorf("brick %d has renamed: the file has %q, %v", renamed, text, errors.Join(err, e))
			}
		})
	}
}

// A linkto file gets a second name by mknod while the only good copy's replica is offline. That replica misses a name,
// and nothing of the inode: there is no split-brain (rebalanced replica 3, seed 26576).
func TestSecondNameOfLinkto(t *testing.T) {
	script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
		mover := s.connect(0)
		own := fop.Req{Caller: &fop.Caller{Role: fop.Translator}}
		linkto := &fop.MknodReq{Req: own, Parent: fop.RootGFID, Name: "first", GFID: fop.NewGFID(), Type: fop.TypeReg,
			Mode: syscall.S_ISVTX, Xattrs: []fop.Xattr{{Name: layout.LinktoXattr, Value: []byte("there\x00")}}}
		_, made := mover.Mknod(ctx, linkto)
		time.Sleep(5 * time.Second) // the leases end
		_, changed := s.bricks[1].Setxattr(ctx, &fop.SetxattrReq{Req: own, GFID: linkto.GFID, Internal: true,
			Xattrs: []fop.Xattr{{Name: layout.LinktoXattr, Value: []byte("elsewhere\x00")}}})
		for _, by := range []int{1, 2} { // replica 2 blames itself
			s.blameFor(linkto.GFID, by, 0, changes.Metadata)
			s.blameFor(linkto.GFID, by, 2, changes.Metadata)
		}

		mover.links[1].hold()
		linkto.Name = "second"
		_, madeAgain := mover.Mknod(ctx, linkto)
		if err := errors.Join(made, changed, madeAgain, mover.Close()); err != nil {
			t.Fatal(err)
		}
		s.confirmer.Inode(ctx, fop.RootGFID)
		if o, err := s.confirmer.Inode(ctx, linkto.GFID); err != nil || o.Kind == healing.SplitBrain {
			t.Errorf("healing the linkto file: %+v, %v", o, err)
		}
		second := &fop.LookupReq{Req: own, Parent: fop.RootGFID, Name: "second"}
		if _, err := s.bricks[1].Lookup(ctx, second); err != nil {
			t.Errorf("the second name after healing: %v", err)
		}
	})
}

// A link has come to two replicas when a mover marks the file, and is on its way to the third. It succeeds, so the file
// has both names afterwards, whichever replica the mover reads (rebalanced replica 3, seed 23132).
func TestLinkUnderWayWhileMarked(t *testing.T) {
	for k := range 6 {
		typ, late := []fop.FileType{fop.TypeReg, fop.TypeFifo}[k/3], k%3
		script(t, kind("rebalanced replica 3"), func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			// With such GFIDs the directory and the file are read from the same replica.
			dir := &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d", GFID: fop.GFID{0: 2}, Mode: 0o755}
			_, err := c.Mkdir(ctx, dir)
			q := &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Type: typ, Mode: 0o644}
			for err == nil && s.copyOf(0, q.GFID) == nil {
				q.Name, q.GFID = q.Name+"f", fop.GFID{0: 3, 1: byte(len(q.Name))}
				_, err = c.Mknod(ctx, q)
			}
			mover := s.connectWith(910, xlator.Options{"decommissioned-bricks": setName(&s.conf, 0)})
			defer mover.Close()
			m, _ := migrate.Over(mover.volume)
			if err := errors.Join(err, m.FixLayout(ctx, fop.RootGFID)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)           // the leases end
			entriesOf(t, mover, fop.RootGFID) // it registers its watches, and then reads from one replica
			time.Sleep(100 * time.Millisecond)

			c.links[late].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpLink {
					a.Wait = after(500 * time.Millisecond)
				}
				return a
			})
			link := &fop.LinkReq{Req: req(), GFID: q.GFID, Parent: dir.GFID, Name: "l"}
			var linking sync.WaitGroup
			var begin sync.Once
			for _, l := range mover.links[:3] {
				l.misbehave(func(_ fop.Fop, r any) (a faults.Action) {
					if l, is := r.(*fop.InodelkReq); is && l.Domain == "dht.file.migrate" {
						begin.Do(func() {
							linking.Go(func() { _, err = c.Link(ctx, link) })
						})
						a.Wait = after(100 * time.Millisecond)
					}
					return a
				})
			}
			m.Migrate(ctx, fop.RootGFID, q.Name, nil) // it may stay
			linking.Wait()
			for _, p := range []place{{dir.GFID, "l"}, {fop.RootGFID, q.Name}} {
				r, e := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: p.dir, Name: p.name})
				if e := errors.Join(err, e); e != nil || r.Iatt.Nlink != 2 {
					t.Errorf("type %v, replica %d is late: %v is %+v, %v", typ, late, p, r, e)
				}
			}
		})
	}
}

// A read is on its way to a copy when the others blame that one. The copy is a previous generation with the file's GFID
// then, and empty. The program reads the file all the same (rebalanced replica 3, seed 23343).
func TestCopyBlamedWhileRead(t *testing.T) {
	reads := map[fop.Fop]func(s *sim, c *client, g fop.GFID) (string, error){
		fop.OpReadv: (*sim).read,
		fop.OpStat: func(_ *sim, c *client, g fop.GFID) (string, error) {
			r, err := c.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
			if err != nil {
				return "", err
			}
			return "text"[:r.Iatt.Size], nil
		},
		fop.OpGetxattr: func(_ *sim, c *client, g fop.GFID) (string, error) {
			r, err := c.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Name: "user.x"})
			if err != nil {
				return "", err
			}
			return string(r.Xattrs[0].Value), nil
		},
	}
	for op, read := range reads {
		// If the set is clean, the first blame of any file is the only one that causes an invalidation.
		for _, other := range []string{"never", "before", "meanwhile"} {
			t.Run(fmt.Sprint(op, ", another file is blamed ", other), func(t *testing.T) {
				script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
					c := s.connect(0)
					defer c.Close()
					g, h := s.create(c, "f", "text"), s.create(c, "other", "text")
					x := []fop.Xattr{{Name: "user.x", Value: []byte("text")}}
					if _, err := c.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g, Xattrs: x}); err != nil {
						t.Fatal(err)
					}
					if other == "before" {
						s.outdate(h, 0)
					}
					time.Sleep(5 * time.Second) // the leases end
					s.read(c, h)                // the client asks whether the set is clean
					time.Sleep(100 * time.Millisecond)
					delayFirst(c, op, func(brick int) {
						if other == "meanwhile" {
							s.outdate(h, brick)
						}
						s.outdate(g, brick)
					})
					if text, err := read(s, c, g); text != "text" {
						t.Errorf("the program reads %q, %v", text, err)
					}
				})
			})
		}
	}
}

// delayFirst has the client's next request of a kind arrive late, and calls meanwhile with the brick that it goes to.
func delayFirst(c *client, delayed fop.Fop, meanwhile func(brick int)) {
	var first sync.Once
	for i, l := range c.links {
		l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == delayed {
				first.Do(func() {
					time.AfterFunc(0, func() { meanwhile(i) })
					a.Wait = after(100 * time.Millisecond)
				})
			}
			return a
		})
	}
}

// outdate has the two other bricks blame a brick for g, and takes the content and the xattr user.x from its copy.
func (s *sim) outdate(g fop.GFID, brick int) {
	own := fop.Req{Caller: &fop.Caller{Role: fop.Translator}}
	for _, by := range []int{(brick + 1) % 3, (brick + 2) % 3} {
		s.blameFor(g, by, brick, changes.Data, changes.Metadata)
	}
	s.clinks[brick].Truncate(ctx, &fop.TruncateReq{Req: own, GFID: g})
	s.clinks[brick].Removexattr(ctx, &fop.RemovexattrReq{Req: own, GFID: g, Names: []string{"user.x"}})
}

// A file has migrated away. Replica 1 has missed the marks, and an old blame of replica 2 makes it look as good. With
// replica 0 away, the program is sent on, and does not read what is left (rebalanced replica 3, seed 1000004059).
func TestReadBesideUndecidedMarks(t *testing.T) {
	script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "old")
		open, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
		if err != nil {
			s.t.Fatal(err)
		}
		defer open.File.Close()
		time.Sleep(5 * time.Second) // the lease ends
		if _, err = s.bricks[2].Setxattr(ctx, &fop.SetxattrReq{Req: fop.Req{Caller: &fop.Caller{Role: fop.Translator}},
			GFID: g, Internal: true, Xattrs: []fop.Xattr{{Name: layout.MigratingXattr,
				Value: []byte{0}}}}); err != nil {
			s.t.Fatal(err)
		}
		s.blameFor(g, 1, 2, changes.Data, changes.Metadata)
		s.blameFor(g, 2, 1, changes.Metadata)
		c.links[0].hold()
		if a, err := open.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 10)}); !fop.IsMoved(err) {
			s.t.Errorf("the program reads %+v, %v", a, err)
		}
	})
}

// Replica 0 has missed a write, and still blames replica 1 for something long healed. With replica 2 away, a removal
// would come to replica 1 only. The old content does not come back (rebalanced replica 3, seed 1000005028).
func TestRemovalBetweenRivals(t *testing.T) {
	script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "new")
		time.Sleep(5 * time.Second) // the lease ends
		s.outdate(g, 0)
		s.blameFor(g, 0, 1, changes.Data, changes.Metadata)
		c.links[2].hold()
		c.links[0].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpUnlink {
				a.Err = syscall.EIO
			}
			return a
		})
		if _, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"}); err == nil {
			t.Fatal("one replica has removed it for all")
		}
		if text, err := s.read(c, g); err == nil && text != "new" {
			t.Errorf("the file has %q", text)
		}
	})
}

// Replica 0 has missed that a FIFO came in the place of its linkto file, which blames replica 1 for something long
// healed. Replica 2 has missed the name. Healing makes FIFOs (rebalanced replica 3, seed 1000006949).
func TestTypeBesideOldBlame(t *testing.T) {
	for _, voters := range [][]int{{0, 1}, {0}} {
		script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
			own, g := fop.Req{Caller: &fop.Caller{Role: fop.Translator}}, fop.NewGFID()
			for i, typ := range []fop.FileType{fop.TypeReg, fop.TypeFifo} {
				if _, err := s.bricks[i].Mknod(ctx, &fop.MknodReq{Req: own, Parent: fop.RootGFID, Name: "f", GFID: g,
					Type: typ, Mode: 0o644}); err != nil {
					t.Fatal(err)
				}
				s.blameFor(g, i, 0, changes.Metadata)
			}
			s.blameFor(g, 0, 1, changes.Metadata)
			for _, by := range voters {
				for stale := len(voters); stale < 3; stale++ {
					s.blameFor(fop.RootGFID, by, stale, changes.Entry, changes.Data)
				}
			}
			s.healAll()
			for i := range s.bricks {
				if c := s.copyOf(i, g); c == nil || c.iatt.Type != fop.TypeFifo {
					t.Errorf("with the sources %v, brick %d has %+v", voters, i, c)
				}
			}
		})
	}
}

// Replica 1 makes a new file and is lost, replica 2 says that the name belongs elsewhere, and replica 0 is offline. The
// file may stay here. So distribution is not told to make it on another subvolume, too (rebalanced replica 3, seed
// 1000013355).
func TestNewFileLeftOnOneReplica(t *testing.T) {
	for name, make := range map[string]func(c *client) error{
		"create": func(c *client) error {
			_, err := c.Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID()})
			return err
		},
		"mkfifo": func(c *client) error {
			_, err := c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID(),
				Type: fop.TypeFifo})
			return err
		},
	} {
		script(t, config{name: "replica 3", bricks: 3}, func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			c.links[0].hold()
			c.links[1].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpUnlink {
					a.Err = syscall.ENOTCONN
				}
				return a
			})
			c.links[2].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
				if op == fop.OpCreate || op == fop.OpMknod {
					a.Err = syscall.EREMCHG
				}
				return a
			})
			if err := make(c); !fop.IsDown(err) {
				t.Errorf("%s: %v, want ENOTCONN", name, err)
			}
		})
	}
}

// A mover dies while programs wait for the file, before or after it has decided. Its copy has dirty marks, and is being
// healed for long, as a large one is. Programs go on all the same (TestEndurance).
func TestMoverDiesWhileCopyIsHealed(t *testing.T) {
	for syncs := range int32(2) {
		script(t, kind("rebalanced replica 3"), func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			name, g := s.createOnFirstSet(c, "text")
			time.Sleep(time.Minute) // the leases end
			mover := s.connectWith(910, xlator.Options{"decommissioned-bricks": setName(&s.conf, 0)})
			defer mover.Close()
			for _, l := range mover.links[3:] {
				var seen atomic.Int32
				l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
					if op == fop.OpFsync && seen.Add(1) > syncs {
						time.AfterFunc(100*time.Millisecond, mover.crash)
						a.Wait = make(chan struct{})
					}
					return a
				})
			}
			m, _ := migrate.Over(mover.volume)
			if err := m.FixLayout(ctx, fop.RootGFID); err != nil {
				t.Fatal(err)
			}
			m.Migrate(ctx, fop.RootGFID, name, nil)
			for _, l := range c.links[3:] {
				if _, err := l.Inodelk(ctx, &fop.InodelkReq{Req: req(), GFID: g, Owner: 1 << 40, Cmd: fop.LockTry,
					Domain: "v-replicate-1:self-heal", Type: fop.LkWrite}); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g, Size: 2}); err != nil {
				t.Errorf("the mover died after %d syncs: %v", syncs, err)
			}
		})
	}
}

// A file has migrated while a program has it open, and then its old subvolume goes offline. The client has found the
// file by its name since. The program goes on writing (rebalanced replica 3, seed 23035).
func TestOpenFileLeftLostSubvolume(t *testing.T) {
	script(t, kind("rebalanced replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		name, g := s.createOnFirstSet(c, "old")
		open, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		defer open.File.Close()
		mover := s.connectWith(910, xlator.Options{"decommissioned-bricks": setName(&s.conf, 0)})
		m, _ := migrate.Over(mover.volume)
		fixed := m.FixLayout(ctx, fop.RootGFID)
		moved, _, err := m.Migrate(ctx, fop.RootGFID, name, nil)
		if mover.Close(); !moved {
			t.Fatal(errors.Join(fixed, err))
		}
		if _, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: name}); err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			c.links[i].hold()
		}

		_, err = open.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("new")})
		if text, e := s.read(c, g); err != nil || text != "new" {
			t.Errorf("the write: %v; the file has %q, %v", err, text, e)
		}
	})
}

// Two clients make linkto files of one file, in two directories. The other one comes first on one brick, and a third
// brick is stale in this one's directory. The name is made (rebalanced replica 3, seed 2000000794).
func TestTwoLinktosAtOnce(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c, g := s.connect(0), fop.NewGFID()
		defer c.Close()
		p := &writeBackProgram{t: s.t, c: c}
		s.do(c, "mkdir d")
		s.whileOffline(c, 2, func() { s.do(c, "touch d/missed") })
		var other sync.Once
		c.links[0].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpMknod {
				other.Do(func() {
					if _, err := s.bricks[0].Mknod(ctx, linktoRequest(fop.RootGFID, "l", g)); err != nil {
						t.Error(err)
					}
				})
			}
			return a
		})
		p.check(c.Mknod(ctx, linktoRequest(s.path(c, "d"), "f", g)))
	})
}

// A mover makes a small file with its content, while an old linkto file with that GFID is being removed. Two bricks
// have that when they are asked, and only brick 0 when the file is made. Its empty inode must not pass for a copy of
// the file (rebalanced replica 3, seed 755).
func TestContentCreatedWhileLinktoGoes(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c, g := s.connect(0), fop.NewGFID()
		defer c.Close()
		p := &writeBackProgram{t: s.t, c: c}
		p.check(c.Mknod(ctx, linktoRequest(fop.RootGFID, "old", g)))
		s.do(c, "mkdir d")
		time.Sleep(time.Minute)                                    // the leases end
		s.whileOffline(c, 0, func() { s.do(c, "touch d/missed") }) // the set is not clean
		remove := func(i int) {
			s.bricks[i].Unlink(ctx, &fop.UnlinkReq{Req: asMover(), Parent: fop.RootGFID, Name: "old"})
		}
		remove(1)
		c.links[2].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpMknod {
				remove(2)
			}
			return a
		})
		q := linktoRequest(fop.RootGFID, "new", g)
		q.Copy = &fop.Copy{Content: []byte("content")}
		if _, err := c.Mknod(ctx, q); fop.Errno(err) != syscall.EEXIST {
			s.t.Errorf("mknod: %v; the mover has to hear that the GFID is in use", err)
		}
		remove(0)
		remove(2)
	})
}
