package sim

import (
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// A damage is what a healer finds on three bricks.
type damage struct {
	name  string
	make  func(s *sim, m *client) // beginning with the empty directories a and b
	trees []string                // one of which has to be there in the end
}

func damages() []damage {
	file, dir := []string{"touch a/x", "write a/x text"}, []string{"mkdir a/x", "touch a/x/f", "write a/x/f text"}
	missed := func(before []string, changes ...string) func(*sim, *client) {
		return func(s *sim, m *client) {
			s.do(m, before...)
			s.doWithout(m, 0, changes...)
		}
	}
	twice := func(s *sim, m *client) {
		missed(file, "mv a/x b/y")(s, m)
		s.doWithout(m, 2, "write b/y more")
	}
	stranded := func(before []string) func(*sim, *client) {
		return func(s *sim, m *client) {
			s.do(m, before...)
			s.strand(m, func(a fop.GFID) { s.blameFor(a, 2, 1, changes.Entry) })
		}
	}
	cut := func(before []string) func(*sim, *client) {
		return func(s *sim, m *client) {
			s.do(m, before...)
			s.interruptedRename(m, 2, 1, nil)
		}
	}
	fileStays := []string{"a a/x=text b", "a b b/y=text", "a a/x=text b b/y=text"}
	dirStays := []string{"a a/x a/x/f=text b", "a b b/y b/y/f=text"}
	return []damage{
		{"new tree", missed(nil, dir...), dirStays[:1]},
		{"write", missed(file, "write a/x more"), []string{"a a/x=more b"}},
		{"renamed file", missed(file, "mv a/x b/y"), fileStays[1:2]},
		{"renamed directory", missed(dir, "mv a/x b/y"), dirStays[1:]},
		{"replaced file", missed(file, "touch b/y", "write b/y new", "mv b/y a/x"), []string{"a a/x=new b"}},
		{"emptied directory", missed(dir, "mv a/x/f b/y", "rmdir a/x"), fileStays[1:2]},
		{"rename and write", twice, []string{"a b b/y=more"}},
		{"cut rename of file", cut(file), fileStays},
		{"cut rename of directory", cut(dir), dirStays},
		{"stranded file", stranded(file), fileStays},
		{"stranded directory", stranded(dir), dirStays},
		{"removed file", (*sim).removeAfterMissedRenames, []string{"a a/f b b/f c c/f"}},
	}
}

// doWithout is do while a brick is offline.
func (s *sim) doWithout(m *client, brick int, commands ...string) {
	m.links[brick].hold()
	s.do(m, commands...)
	time.Sleep(3 * time.Second)
	m.links[brick].release()
}

// A healer could take a brick that fails for one that has nothing to say. Seeds hit the one request that matters too
// seldom. So here each request fails in turn: alone, as from a disk, or with all after it, as when the brick goes
// offline. The seed chooses the GFIDs, and so the order in which inodes are healed.
func TestEachRequestOfHealingFails(t *testing.T) {
	skipIfShort(t)
	for _, d := range damages() {
		t.Run(d.name, func(t *testing.T) {
			eachSeed(t, 2, func(t *testing.T, seed uint64) {
				eachFailure(3, func(f failure) bool { return d.heal(t, seed, f) })
			})
		})
	}
}

// A failure is a brick's answer to one request. With ENOTCONN the brick is offline from then on.
type failure struct {
	brick   int
	request int64 // counted from 1
	errno   syscall.Errno
}

// eachFailure calls run with each failure on so many bricks, until run reports that the brick got too few requests.
// "make test" samples every third request, a different third on each replica. "make test-all" and replays try all.
func eachFailure(bricks int, run func(failure) (happened bool)) {
	stride := byTier(3, 3, 1)
	if *seedFlag >= 0 {
		stride = 1
	}
	for brick := range bricks {
		for k, errno := range []syscall.Errno{syscall.EIO, syscall.ENOTCONN} {
			for f := (failure{brick, int64(1 + (brick+k)%stride), errno}); run(f); {
				f.request += int64(stride)
			}
		}
	}
}

// heal makes the damage, heals it, and checks the outcome. false: the brick got too few requests for the failure.
func (d damage) heal(t *testing.T, seed uint64, f failure) (happened bool) {
	script(t, kind([]string{"replica 3", "arbiter"}[seed%2]), func(s *sim) {
		cryptotest.SetGlobalRandom(s.t, seed)
		m := s.connect(0)
		s.do(m, "mkdir a", "mkdir b")
		d.make(s, m)
		m.Close()
		happened = s.healWith(f)
		s.healAll()
		m = s.connect(1)
		defer m.Close()
		if got := s.tree(m); !slices.Contains(d.trees, got) {
			s.t.Errorf("there are %s, want one of %q", got, d.trees)
		}
		if s.checkEqual(0); s.t.Failed() {
			s.t.Logf("seed %d, %+v", seed, f)
		}
	})
	return happened
}

// healWith heals each pending inode once, and reports whether the failure has happened.
func (s *sim) healWith(f failure) (happened bool) {
	pending := s.pending(s.confirmer)
	return f.during(s.clinks, func() {
		for _, g := range pending {
			s.confirmer.Inode(ctx, g)
		}
	})
}

// during has one of the links fail while work runs, and reports whether that has happened.
func (f failure) during(links []*link, work func()) (happened bool) {
	l := links[f.brick]
	var sent atomic.Int64
	var leaving sync.WaitGroup
	goesOffline := f.errno == syscall.ENOTCONN
	l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
		needsDisk := op != fop.OpInodelk && op != fop.OpEntrylk
		if (needsDisk || goesOffline) && sent.Add(1) == f.request {
			if a.Err = f.errno; goesOffline {
				leaving.Go(l.hold)
			}
		}
		return a
	})
	work()
	l.misbehave(nil)
	leaving.Wait()
	if happened = sent.Load() >= f.request; happened && goesOffline {
		l.release()
	}
	return happened
}
