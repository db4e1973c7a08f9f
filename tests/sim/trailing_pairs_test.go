package sim

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// In these tests a trailing arbiter meets a second fault, or a second client.

// A client syncs a new name, and loses power together with a data brick. The arbiter is a witness then, but has never
// had the name. It must not become the source when the other data brick goes offline.
func TestTrailingArbiterVouchesForNothing(t *testing.T) {
	for delivered := range 2 { // the lock, with the arbiter's own mark
		trailingScript(t, func(s *sim, c *client) {
			b := s.path(c, "b")
			holdBack(c, delivered)
			s.do(c, "mkdir b/synced")
			s.fsync(c, b)
			time.Sleep(100 * time.Millisecond)
			c.crash()
			s.loses(0, func() {})
			s.cutOff(1, nil)
			next := s.connect(1)
			defer next.Close()
			if names, err := listAll(next, b, "", func() {}); err == nil && names["synced"].IsZero() {
				t.Errorf("b has only %v", names)
			}
			s.confirmer.Inode(ctx, b)
			s.reconnect()
			time.Sleep(time.Minute)
			s.healAll()
			s.checkEqual(0)
			s.wantTree("a a/empty a/f=old b b/g b/synced")
		})
	}
}

// eachSync runs a trailingScript for each way to make the names in directory b durable.
func eachSync(t *testing.T, f func(s *sim, c *client, sync func())) {
	t.Run("fsync", func(t *testing.T) {
		trailingScript(t, func(s *sim, c *client) { f(s, c, func() { s.fsync(c, s.path(c, "b")) }) })
	})
	t.Run("syncfs", func(t *testing.T) {
		trailingScript(t, func(s *sim, c *client) {
			f(s, c, func() {
				if err := xlator.SyncFS(ctx, c, req()); err != nil {
					t.Fatal(err)
				}
			})
		})
	})
}

// A sync of changes that trail does not wait for the arbiter.
func TestSyncOfTrailingChanges(t *testing.T) {
	eachSync(t, func(s *sim, c *client, sync func()) {
		began := time.Now()
		time.AfterFunc(500*time.Millisecond, holdBack(c, 0))
		s.do(c, "mkdir b/synced", "write a/f new")
		if sync(); time.Since(began) >= 500*time.Millisecond {
			s.t.Error("the sync has waited for the arbiter")
		}
	})
}

// Two clients share a directory, so nothing says that the arbiter may be behind. It has to sync like the others, or it
// would vote against a synced name after losing power, while a data brick is offline.
func TestArbiterSyncsWhatDoesNotTrail(t *testing.T) {
	eachSync(t, func(s *sim, c *client, sync func()) {
		other := s.connect(1)
		defer other.Close()
		s.awaitClean(other)
		for k := range 8 {
			s.do([]*client{c, other}[k%2], fmt.Sprint("mkdir b/", k))
		}
		s.bricks[arbiter].fsJournal.sync(fop.GFID{}, true)
		s.do(c, "mkdir b/synced")
		sync()
		c.crash()
		other.crash()
		s.cutOff(0, nil)
		s.darken(arbiter)()
		s.bricks[arbiter].Brick().Quarantine(ctx, &fop.QuarantineReq{Do: fop.EndQuarantine}) // its wait is over
		next := s.connect(2)
		defer next.Close()
		s.path(next, "b/synced")
		s.reconnect()
	})
}

// A change is under way when a data brick that has made it drops out. The arbiter then blames that brick, which says
// that it has caught up. So it must not get the change late.
func TestChangeOvertakenByBlame(t *testing.T) {
	trailingScript(t, func(s *sim, c *client) {
		slow, next := s.resolve(c, "mkdir b/slow"), s.resolve(c, "mkdir b/next")
		b, held, done := s.path(c, "b"), make(chan struct{}), make(chan error, 1)
		c.links[1].misbehave(func(_ fop.Fop, q any) faults.Action {
			if mkdir, ok := q.(*fop.MkdirReq); ok && mkdir.Name == "slow" {
				return faults.Action{Wait: held}
			}
			return faults.Action{}
		})
		go func() { done <- slow() }()
		time.Sleep(10 * time.Millisecond)
		s.cutOff(0, nil)
		if err := next(); err != nil {
			t.Fatal(err)
		}
		holdBack(c, 0)
		close(held)
		time.Sleep(10 * time.Millisecond)
		acknowledged := len(done) > 0
		c.crash()
		if err := <-done; err == nil {
			acknowledged = true
		}
		s.reconnect()
		s.cutOff(1, nil)
		reader := s.connect(1)
		defer reader.Close()
		if names, err := listAll(reader, b, "", func() {}); acknowledged && err == nil && names["slow"].IsZero() {
			t.Errorf("b has only %v", names)
		}
		s.reconnect()
	})
}

// A directory was opened on the arbiter, which had the only good copy. Once the set is clean, the arbiter may be
// behind.
func TestRewindLeavesArbiter(t *testing.T) {
	trailingScript(t, func(s *sim, c *client) {
		reader := s.connect(1)
		defer reader.Close()
		b := s.path(c, "b")
		s.whileOffline(c, 1, func() { s.do(c, "rm b/g") })
		time.Sleep(time.Minute)
		s.cutOff(0, nil)
		open, err := reader.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: b})
		if err != nil {
			t.Fatal(err)
		}
		defer open.Dir.Close()
		s.reconnect()
		s.healAll()
		s.awaitClean(c)
		s.awaitClean(reader)
		defer holdBack(c, 0)()
		s.do(c, "mkdir b/new")
		l, err := open.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Size: 4096})
		if err != nil || len(l.Entries) != 1 {
			t.Errorf("b has %+v, %v", l, err)
		}
	})
}

// A reader that cannot reach brick 0 has just found that only the arbiter's attributes are good. Nothing tells it when
// brick 1 is healed, and the arbiter begins to trail.
func TestArbiterIsNotRememberedAsGood(t *testing.T) {
	trailingScript(t, func(s *sim, c *client) {
		g, reader := s.path(c, "a/f"), s.connect(1)
		defer reader.Close()
		s.whileOffline(c, 1, func() {
			c.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: g, Xattrs: []fop.Xattr{{Name: "user.x"}}})
		})
		time.Sleep(time.Minute)
		reader.links[0].hold()
		reader.links[1].misbehave(func(_ fop.Fop, q any) faults.Action {
			if _, polls := q.(*fop.PendingReq); polls {
				return faults.Action{Err: syscall.EIO}
			}
			return faults.Action{}
		})
		open, err := reader.Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
		if err != nil {
			t.Fatal(err)
		}
		defer open.File.Close()
		s.confirmer.Inode(ctx, g)
		s.awaitClean(c)
		time.AfterFunc(500*time.Millisecond, holdBack(c, 0))
		remove := &fop.RemovexattrReq{Req: req(), GFID: g, Names: []string{"user.x"}}
		if _, err := c.Removexattr(ctx, remove); err != nil {
			t.Fatal(err)
		}
		_, err = reader.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Name: "user.x"})
		if fop.Errno(err) != syscall.ENODATA {
			t.Errorf("reading the removed xattr: %v", err)
		}
	})
}

// One client makes a directory, and another uses it at once. The arbiter may get their queues in the other order.
func TestDirectoryStillInAnotherQueue(t *testing.T) {
	trailingScript(t, func(s *sim, c *client) {
		other := s.connect(1)
		defer other.Close()
		s.awaitClean(other)
		for k := range 20 {
			s.do(c, fmt.Sprint("mkdir b/", k))
			s.do(other, fmt.Sprint("mkdir b/", k, "/d"))
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		if left := s.pending(s.confirmer); len(left) > 0 || s.ejections.Load() > 0 {
			t.Errorf("the arbiter was ejected %d times, and %d inodes have marks", s.ejections.Load(), len(left))
		}
	})
}

// A gateway dies together with a data brick. Its successor knows the new inodes only by their handles, and the arbiter
// lacks some of them.
func TestHandlesOfInodesThatTrailed(t *testing.T) {
	for delivered := 0; delivered < 12; delivered += byTier(3, 1, 1) {
		t.Run(fmt.Sprint(delivered, " requests"), func(t *testing.T) {
			trailingScript(t, func(s *sim, c *client) {
				holdBack(c, delivered)
				s.do(c, "mkdir a/d", "mkdir a/d/e", "touch a/d/e/f", "write a/d/e/f deep", "touch a/d/g",
					"write a/d/g moved", "mv a/d/g b/g", "rm a/f")
				deep, moved := s.path(c, "a/d/e/f"), s.path(c, "b/g")
				s.crashAfterDelivery(c)
				s.cutOff(0, nil)
				next := s.connect(1)
				defer next.Close()
				s.awaitClean(next)
				for _, g := range []fop.GFID{deep, moved} {
					if text, err := s.read(next, g); err != nil || text == "" {
						t.Errorf("read %q, %v", text, err)
					}
					s.chmod(next, g, 0o600)
				}
				s.reconnect()
			})
		})
	}
}
