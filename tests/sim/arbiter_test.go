package sim

import (
	"errors"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// The scripts in this file are about sets with an arbiter. Such a brick makes a quorum with one other, although it
// has no data, and gets no writes. Some of them run on sets of two, too, where one brick is a quorum.

// An openOnFirstSet is a file with the content "text", which a program has open.
type openOnFirstSet struct {
	xlator.File
	name string
	gfid fop.GFID
}

func (s *sim) openOnFirstSet(c *client, flags uint32) *openOnFirstSet {
	name, g := s.createOnFirstSet(c, "text")
	r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: flags})
	if err != nil {
		s.t.Fatal(err)
	}
	time.Sleep(time.Minute) // the leases end
	return &openOnFirstSet{r.File, name, g}
}

// writeMore makes the content "text and more".
func (f *openOnFirstSet) writeMore() error {
	_, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Off: 4, Data: []byte(" and more")})
	return err
}

// wantAppended checks that writeMore succeeds, and that its text is in the file once.
func (s *sim) wantAppended(c *client, f *openOnFirstSet) {
	s.t.Helper()
	written := f.writeMore()
	if text, err := s.read(c, f.gfid); written != nil || text != "text and more" {
		s.t.Errorf("the write: %v; the file has %q, %v", written, text, err)
	}
}

// moverFrom connects a mover that drains a set, and has given the root its new layout.
func (s *sim) moverFrom(set int) (*client, *migrate.Mover) {
	mover := s.connectWith(910+set, xlator.Options{"decommissioned-bricks": setName(&s.conf, set)})
	m, _ := migrate.Over(mover.volume)
	if err := m.FixLayout(ctx, fop.RootGFID); err != nil {
		s.t.Fatal(err)
	}
	return mover, m
}

// drain has a name of the root migrate from a set to the other one.
func (s *sim) drain(set int, name string) {
	mover, m := s.moverFrom(set)
	defer mover.Close()
	if moved, _, err := m.Migrate(ctx, fop.RootGFID, name, nil); !moved {
		s.t.Fatalf("%s stays on set %d: %v", name, set, err)
	}
}

// migrateWithoutFirst has a name of the root leave the first set while brick 0 is offline. The mover dies before it
// empties the old copy. So brick 0 has missed attributes only, and takes writes.
func (s *sim) migrateWithoutFirst(name string) {
	mover, m := s.moverFrom(0)
	defer mover.Close()
	mover.links[0].hold()
	handedOver := false
	mover.links[1].misbehave(func(_ fop.Fop, q any) (a faults.Action) {
		if set, is := q.(*fop.SetattrReq); is && set.Mode == syscall.S_ISVTX {
			handedOver = true
			time.AfterFunc(100*time.Millisecond, mover.crash)
			a.Late = make(chan struct{})
		}
		return a
	})
	if _, _, err := m.Migrate(ctx, fop.RootGFID, name, nil); !handedOver {
		s.t.Fatalf("the mover did not come so far: %v", err)
	}
}

// A file has migrated without brick 0, which makes a quorum with the arbiter. A write that reaches it is not lost.
func TestWriteToCopyThatMissedMigration(t *testing.T) {
	script(t, kind("rebalanced arbiter"), func(s *sim) {
		c, other := s.connect(0), s.connect(1)
		defer c.Close()
		defer other.Close()
		f := s.openOnFirstSet(c, syscall.O_RDWR)
		defer f.Close()
		s.migrateWithoutFirst(f.name)
		c.links[1].hold()
		s.wantAppended(other, f)
	})
}

// A file has migrated, and the disk of one data brick fails at the next append. That comes to the file all the same
// (rebalanced arbiter, seed 37).
func TestDiskFailsBesideOldCopy(t *testing.T) {
	script(t, kind("rebalanced arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		f := s.openOnFirstSet(c, syscall.O_RDWR|syscall.O_APPEND)
		defer f.Close()
		s.drain(0, f.name)
		c.links[0].misbehave(refuse(fop.OpWritev))
		s.wantAppended(c, f)
	})
}

// A file has migrated away and back. Brick 0 has opened it anew after a reconnect, and the others have the previous
// generation open. The next write must not leave brick 0 with the only good copy (rebalanced arbiter, seed 456).
func TestFileReopenedOnOneDataBrick(t *testing.T) {
	for _, name := range []string{"rebalanced arbiter", "rebalanced replica 2"} {
		script(t, kind(name), func(s *sim) {
			c := s.connect(0)
			defer c.Close()
			f := s.openOnFirstSet(c, syscall.O_RDWR|syscall.O_APPEND)
			defer f.Close()
			c.links[0].hold()
			s.drain(0, f.name)
			time.Sleep(time.Minute)
			s.drain(1, f.name)
			c.links[0].release()
			time.Sleep(time.Minute)
			written := f.writeMore()
			c.links[0].hold()
			if text, err := s.read(c, f.gfid); text != "text and more" {
				s.t.Errorf("%s: the file has %q: %v", name, text, errors.Join(written, err))
			}
		})
	}
}

// A write was interrupted, and the disk of the copy that the healer takes for the source fails. The other copy has
// missed nothing that was acknowledged, and programs can read it (rebalanced arbiter, seed 405).
func TestSourceFailsBesideArbiter(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g := s.create(c, "f", "text")
		time.Sleep(time.Minute) // the leases end
		s.leaveDirtyFor(g, changes.Data)
		s.bricks[0].disk.Load().SetRule(refuse(fop.OpReadv, fop.OpRchecksum))
		s.confirmer.Inode(ctx, g)
		if text, err := s.read(c, g); text != "text" {
			s.t.Errorf("the file has %q, %v", text, err)
		}
	})
}

// A data brick has missed new times of a FIFO, and the other one is offline. The arbiter has all that there is of such
// an inode, so the healer takes its times.
func TestTimesOfNodeFromArbiter(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c, g := s.connect(0), fop.NewGFID()
		defer c.Close()
		_, made := c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "p", GFID: g, Type: fop.TypeFifo})
		c.links[1].hold()
		_, set := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMtime, Mtime: fop.Time{Sec: 77}})
		time.Sleep(time.Minute) // the lease ends
		s.clinks[0].hold()
		_, healed := s.confirmer.Inode(ctx, g)
		if mtime := s.copyOf(1, g).iatt.Mtime; mtime.Sec != 77 {
			s.t.Errorf("brick 1 has the mtime %v: %v", mtime, errors.Join(made, set, healed))
		}
	})
}

// A file has migrated away and back, so that the bricks have its previous generation open. The disk of one data brick
// fails at the next append. That comes to the file all the same (rebalanced arbiter, seeds 1380 and 1728).
func TestDiskFailsBesidePreviousGeneration(t *testing.T) {
	script(t, kind("rebalanced arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		f := s.openOnFirstSet(c, syscall.O_RDWR|syscall.O_APPEND)
		defer f.Close()
		s.drain(0, f.name)
		time.Sleep(time.Minute)
		s.drain(1, f.name)
		time.Sleep(time.Minute)
		c.links[0].misbehave(refuse(fop.OpWritev))
		s.wantAppended(c, f)
	})
}

// A file has migrated away, and its old copies stay since a program has them open. A healer is at work on these when
// the file comes back with its content. What the healer meant for the old copies does not come to the new ones
// (rebalanced arbiter, seed 2162).
func TestFileComesBackWhileOldCopyIsHealed(t *testing.T) {
	script(t, kind("rebalanced arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		f := s.openOnFirstSet(c, syscall.O_RDWR)
		defer f.Close()
		s.drain(0, f.name)
		s.leaveDirtyFor(f.gfid, changes.Data)
		mover, m := s.moverFrom(1)
		defer mover.Close()
		s.clinks[1].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpStat {
				a.Wait = after(time.Second)
			}
			return a
		})
		var healer sync.WaitGroup
		healer.Go(func() { s.confirmer.Inode(ctx, f.gfid) })
		time.Sleep(100 * time.Millisecond)
		_, _, left := m.MigrateSmall(ctx, fop.RootGFID, migrate.Group{From: 1, To: 0, Names: []string{f.name}})
		if healer.Wait(); len(left) > 0 {
			s.drain(1, f.name)
		}
		for i := range 2 {
			if text := s.copyOf(i, f.gfid).data; text != "text" {
				s.t.Errorf("brick %d has %q", i, text)
			}
		}
	})
}

// A file has migrated away. A program has its old copies open on the data bricks, and the arbiter has none. Brick 0 is
// lost at the next append. That comes to the file all the same (rebalanced arbiter, seed 2303).
func TestBrickLostBesideOneOldCopy(t *testing.T) {
	script(t, kind("rebalanced arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		f := s.openOnFirstSet(c, syscall.O_RDWR|syscall.O_APPEND)
		defer f.Close()
		c.links[2].hold()
		s.drain(0, f.name)
		c.links[2].release()
		time.Sleep(time.Minute)
		c.links[0].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpWritev {
				a.Err = syscall.ENOTCONN
			}
			return a
		})
		s.wantAppended(c, f)
	})
}

// A data brick has missed new times of a directory, and the other one is offline. The healer takes the arbiter's times
// (rebalanced arbiter, seed 1798).
func TestTimesOfDirectoryFromArbiter(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir d")
		g := s.path(c, "d")
		s.whileOffline(c, 1, func() { s.setMtime(c, g, 77) })
		s.whileOffline(c, 0, func() { s.confirmer.Inode(ctx, g) })
		if mtime := s.copyOf(1, g).iatt.Mtime; mtime.Sec != 77 {
			s.t.Errorf("brick 1 has the mtime %v", mtime)
		}
	})
}

// The arbiter has missed new times of a directory. It gets them, or it would hand the old ones on as a source.
func TestTimesOfDirectoryToArbiter(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir d")
		g := s.path(c, "d")
		s.whileOffline(c, 2, func() { s.setMtime(c, g, 77) })
		s.healAll()
		if mtime := s.copyOf(2, g).iatt.Mtime; mtime.Sec != 77 {
			s.t.Errorf("the arbiter has the mtime %v", mtime)
		}
	})
}

// A program reads an open file while another client removes it. The unlink has come to the one data brick that the
// reader reaches, and not yet to the arbiter. The read succeeds (arbiter, seed 1895).
func TestReadBesideUnlinkThatArbiterLacks(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		remover, reader := s.connect(0), s.connect(1)
		defer remover.Close()
		defer reader.Close()
		g := s.create(remover, "f", "text")
		time.Sleep(time.Minute) // the leases end
		reader.links[1].hold()
		r, err := reader.Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
		if err != nil {
			t.Fatal(err)
		}
		defer r.File.Close()
		time.Sleep(time.Minute) // the reader forgets which copies were good
		remover.links[2].misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpUnlink {
				a.Wait = after(time.Second)
			}
			return a
		})
		var removing sync.WaitGroup
		defer removing.Wait()
		removing.Go(func() { s.do(remover, "rm f") })
		time.Sleep(time.Second / 2)
		buf := make([]byte, 10)
		if a, err := r.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf}); err != nil || string(buf[:a.N]) != "text" {
			t.Errorf("the program reads %q: %v", buf, err)
		}
	})
}
