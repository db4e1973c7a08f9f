package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A program changes a tree on two replica sets as fast as it is answered. In the middle, another client locks the same
// names, or a mover comes, or a brick is lost for a moment. No change is lost, and none of them waits for long.
//
// In TestReplication clients share their directories, and so most namespace operations are not buffered.
func TestBufferedNamesDisturbed(t *testing.T) {
	eachSeed(t, byTier(1, 20, 40), func(t *testing.T, seed uint64) {
		writeBackScriptOn(t, "distributed replica 3", func(s *sim, writer, other *client) {
			s.seed = int64(seed)
			s.disturbBuilder(writer, other)
		})
	})
}

func (s *sim) disturbBuilder(writer, other *client) {
	rng := rand.New(rand.NewPCG(uint64(s.seed), 1))
	b := &builder{s: s, c: writer, rng: rand.New(rand.NewPCG(uint64(s.seed), 2)), dirs: []fop.GFID{fop.RootGFID},
		tree: map[place]fop.GFID{}}
	for range 3 { // the client finds out that the sets are clean, and keeps the root's names
		writer.Stat(ctx, &fop.StatReq{Req: req(), GFID: fop.RootGFID})
		listed(s.t, writer, fop.RootGFID)
	}
	for n := 0; b.unsent.Load() < 8 && !s.hasFailed(); n++ {
		if b.step(); n == 1000 {
			s.fail("names are not buffered")
		}
	}
	var trouble sync.WaitGroup
	soon := func(f func()) {
		after := time.Duration(rng.IntN(int(30 * time.Millisecond)))
		trouble.Go(func() { time.Sleep(after); f() })
	}
	if rng.IntN(2) == 0 {
		l, away := writer.links[rng.IntN(len(writer.links))], time.Duration(rng.IntN(int(30*time.Millisecond)))
		soon(func() { s.logf("%s down for %v", l.name, away); l.hold(); time.Sleep(away); l.release() })
	}
	if rng.IntN(3) == 0 {
		soon(s.moveOnce)
	}
	for range rng.IntN(4) {
		name := builderName(rng)
		soon(func() { s.lockName(other, name) })
	}
	for range 30 {
		b.step()
	}
	b.check(other)
	trouble.Wait()
	if took := time.Since(s.start); took > 20*time.Second {
		s.fail("it took until %v", took)
	}
}

// moveOnce changes the root's layout, and moves the files in it.
func (s *sim) moveOnce() {
	c := s.connectWith(910+int(s.seed%2), xlator.Options{"decommissioned-bricks": setName(&s.conf, 0)})
	defer c.Close()
	s.rebalance(c, after(time.Millisecond))
}

// lockName has a client lock a name in the root, and look at it.
func (s *sim) lockName(c *client, name string) {
	_, err := c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "missing",
		NewParent: fop.RootGFID, NewName: name})
	if fop.Errno(err) != syscall.ENOENT {
		s.fail("renaming what is not there: %v", err)
	}
}

// A builder makes, renames and removes files and directories. The content of a file is its GFID.
type builder struct {
	s      *sim
	c      *client
	rng    *rand.Rand
	dirs   []fop.GFID
	tree   map[place]fop.GFID
	unsent atomic.Int64
}

func builderName(rng *rand.Rand) string { return fmt.Sprint("n", rng.IntN(6)) }

// somewhere picks a place, and looks it up as the kernel would.
func (b *builder) somewhere() (place, fop.GFID) {
	p := place{fop.RootGFID, builderName(b.rng)}
	if b.rng.IntN(2) == 0 {
		p.dir, _ = pick(b.rng, b.dirs)
	}
	r, err := b.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: p.dir, Name: p.name})
	g, there := b.tree[p]
	if there && (err != nil || r.Iatt.GFID != g) || !there && fop.Errno(err) != syscall.ENOENT {
		b.s.fail("%v is not %s: %v", p, short(g), err)
	}
	return p, g
}

func (b *builder) later(g fop.GFID) func(error) {
	b.unsent.Add(1)
	return func(err error) {
		if b.unsent.Add(-1); err != nil {
			b.s.fail("a change of %s was answered, and lost: %v", short(g), err)
		}
	}
}

func (b *builder) step() {
	time.Sleep(time.Duration(b.rng.IntN(int(time.Millisecond))))
	p, g := b.somewhere()
	q := reqLater(b.later)
	var err error
	switch {
	case g == none && b.rng.IntN(4) == 0:
		g = gfid(b.rng)
		b.tree[p], b.dirs = g, append(b.dirs, g)
		_, err = b.c.Mkdir(ctx, &fop.MkdirReq{Req: q, Parent: p.dir, Name: p.name, GFID: g, Mode: 0o755})
	case g == none:
		err = b.create(p)
	case slices.Contains(b.dirs, g):
		if len(b.namesIn(g)) == 0 {
			delete(b.tree, p)
			b.dirs = slices.DeleteFunc(b.dirs, func(d fop.GFID) bool { return d == g })
			_, err = b.c.Rmdir(ctx, &fop.RmdirReq{Req: q, Parent: p.dir, Name: p.name})
		}
	case b.rng.IntN(2) == 0:
		delete(b.tree, p)
		_, err = b.c.Unlink(ctx, &fop.UnlinkReq{Req: q, Parent: p.dir, Name: p.name})
	default:
		if to, over := b.somewhere(); to != p && !slices.Contains(b.dirs, over) {
			delete(b.tree, p)
			b.tree[to] = g
			b.s.logf("renaming %v to %v", p, to)
			_, err = b.c.Rename(ctx, &fop.RenameReq{Req: q, OldParent: p.dir, OldName: p.name, NewParent: to.dir,
				NewName: to.name})
		}
	}
	if b.s.logf("%v is %s now", p, short(b.tree[p])); err != nil {
		b.s.fail("changing %v: %v", p, err)
	}
}

func (b *builder) create(p place) error {
	g := gfid(b.rng)
	b.tree[p] = g
	r, err := b.c.Create(ctx, &fop.CreateReq{Req: reqLater(b.later), Parent: p.dir, Name: p.name, GFID: g, Mode: 0o644,
		Flags: syscall.O_RDWR})
	if err != nil {
		return err
	}
	defer r.File.Close()
	_, err = r.File.Writev(ctx, &fop.WritevReq{Req: reqLater(b.later), Data: []byte(g.String())})
	return err
}

func (b *builder) namesIn(dir fop.GFID) map[string]fop.GFID {
	names := map[string]fop.GFID{}
	for p, g := range b.tree {
		if p.dir == dir {
			names[p.name] = g
		}
	}
	return names
}

// check compares the tree with what a client sees, from the root down.
func (b *builder) check(c *client) {
	for _, dir := range b.dirs {
		got, err := listAll(c, dir, "", func() {})
		if want := b.namesIn(dir); err != nil || !maps.Equal(got, want) {
			b.s.fail("%s has %v, want %v: %v", short(dir), got, want, err)
		}
		for _, name := range sortedNames(got) {
			if g := got[name]; !slices.Contains(b.dirs, g) {
				if text, err := contentOf(c, g); err != nil || text != g.String() {
					b.s.fail("%s has %q: %v", short(g), text, err)
				}
			}
		}
	}
}

// Files are made together. All bricks refuse the first one, and one of them the second, too. A mark tells that they
// differ.
func TestTogetherPartlyRefused(t *testing.T) {
	script(t, configs[1], func(s *sim) {
		c := s.connect(0)
		c.volume.(xlator.Volume).DelegationTerm()
		time.Sleep(time.Millisecond) // the client finds out that the set is clean
		for i, l := range c.links {
			var seen atomic.Int32
			l.misbehave(func(op fop.Fop, _ any) faults.Action {
				if op != fop.OpMknod {
					return faults.Action{}
				}
				if seen.Add(1) == 2 && i > 0 {
					return faults.Action{}
				}
				return faults.Action{Err: syscall.EREMCHG}
			})
		}
		var qs []*fop.MknodReq
		for _, name := range []string{"first", "second"} {
			qs = append(qs, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: name, GFID: fop.NewGFID(),
				Type: fop.TypeReg, Mode: 0o644, Copy: &fop.Copy{}})
		}
		c.volume.(xlator.Volume).MakeFiles(ctx, qs)
		c.Close()
		s.checkSets()
	})
}
