package sim

import (
	"context"
	"fmt"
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

// An observed program counts the requests that it sends to each of three replica sets, other than for free space.
type observed struct {
	*writeBackProgram
	mu    sync.Mutex
	asked [3]int         // guarded by mu
	setOf map[string]int // guarded by mu: where each name was last looked up
}

// onThreeSets runs f on a volume of three replica sets. connect starts a client.
func onThreeSets(t *testing.T, f func(s *sim, connect func(xlator.Options) *observed)) {
	script(t, config{name: "three sets", bricks: 9, sets: 3}, func(s *sim) {
		s.buffered, s.keeps, s.latency = true, true, time.Millisecond
		var clients []*client
		f(s, func(opts xlator.Options) *observed {
			c := s.connectWith(len(clients), opts)
			clients = append(clients, c)
			p := &observed{writeBackProgram: &writeBackProgram{t: s.t, c: c}, setOf: map[string]int{}}
			for i, l := range c.links {
				l.misbehave(func(_ fop.Fop, q any) faults.Action { p.note(i/3, q); return faults.Action{} })
			}
			time.Sleep(15 * time.Second) // the root's layout is written, and that is forgotten
			return p
		})
		for _, c := range clients {
			c.Close()
		}
	})
}

func (p *observed) note(set int, q any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, placing := q.(*fop.StatfsReq); !placing {
		p.asked[set]++
	}
	if l, is := q.(*fop.LookupReq); is && l.Hash.Known {
		p.setOf[l.Name] = set
	}
}

// requests returns how many requests each set gets during work.
func (p *observed) requests(work func()) [3]int {
	p.mu.Lock()
	p.asked = [3]int{}
	p.mu.Unlock()
	work()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.asked
}

// namesOn returns n unused names in dir that hash to a set.
func (p *observed) namesOn(set int, dir fop.GFID, prefix string, n int) (names []string) {
	for i := 0; len(names) < n; i++ {
		name := fmt.Sprint(prefix, i)
		p.c.volume.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
		p.mu.Lock()
		if p.setOf[name] == set {
			names = append(names, name)
		}
		p.mu.Unlock()
	}
	return names
}

// cut disconnects the client from these bricks until restore is called.
func (p *observed) cut(bricks ...int) (restore func()) {
	for _, b := range bricks {
		p.c.links[b].hold()
	}
	return func() {
		for _, b := range bricks {
			p.c.links[b].release()
		}
	}
}

// touch creates an empty file, and waits for the bricks.
func (p *observed) touch(dir fop.GFID, name string) {
	p.check(p.c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: dir, Name: name, GFID: fop.NewGFID(), Type: fop.TypeReg}))
}

// finds looks names up, and checks whether they exist.
func (p *observed) finds(dir fop.GFID, names []string, exist bool) {
	p.t.Helper()
	for _, name := range names {
		_, err := p.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
		if exist && err != nil || !exist && fop.Errno(err) != syscall.ENOENT {
			p.t.Errorf("%s should exist: %v, but its lookup returns %v", name, exist, err)
		}
	}
}

// Files and names, present or absent, stay cached while another set goes and comes, and get cached while it is away.
// Those of that set do not.
func TestCacheOutlastsOtherSet(t *testing.T) {
	onThreeSets(t, func(s *sim, connect func(xlator.Options) *observed) {
		writer, early, late, root := connect(nil), connect(nil), connect(nil), fop.RootGFID
		files, missing := writer.namesOn(0, root, "f", 3), writer.namesOn(1, root, "m", 3)
		far := writer.namesOn(2, root, "far", 2)
		for _, name := range append(files, far[0]) {
			writer.touch(root, name)
		}
		time.Sleep(15 * time.Second)
		look := func(p *observed) { p.finds(root, files, true); p.finds(root, missing, false) }
		warm := func(p *observed) {
			for range 3 {
				p.check(p.c.Stat(ctx, &fop.StatReq{Req: req(), GFID: root}))
				look(p)
				time.Sleep(100 * time.Millisecond)
			}
		}
		cached := func(p *observed, when string) {
			if n := p.requests(func() { look(p) }); n != [3]int{} {
				s.t.Errorf("%s, the sets got %v requests", when, n)
			}
		}
		warm(early)
		early.finds(root, far[:1], true)
		early.finds(root, far[1:], false)
		restore := early.cut(6, 7, 8)
		cached(early, "without the third set")
		restore()
		time.Sleep(100 * time.Millisecond)
		early.check(early.c.Stat(ctx, &fop.StatReq{Req: req(), GFID: root}))
		cached(early, "after its return")

		early.finds(root, far[:1], true)
		early.finds(root, far[1:], false)
		restore = early.cut(6, 7, 8)
		writer.check(writer.c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: root, OldName: far[0], NewParent: root,
			NewName: far[1]}))
		restore()
		time.Sleep(100 * time.Millisecond)
		early.finds(root, far[:1], false)
		early.finds(root, far[1:], true)

		time.Sleep(15 * time.Second)
		defer late.cut(6, 7, 8)()
		warm(late)
		cached(late, "on a client that began without it")
		writer.touch(root, missing[0])
		late.finds(root, missing[:1], true)
	})
}

// isBuffered reports whether a change is answered without waiting for a brick.
func isBuffered(change func()) bool {
	began := time.Now()
	change()
	return time.Since(began) == 0
}

// openOn returns a file on a set, to which the program has been appending for a while.
func (p *observed) openOn(set int) xlator.File {
	f := p.create(fop.RootGFID, p.namesOn(set, fop.RootGFID, "log", 1)[0], fop.NewGFID())
	for range 3 {
		p.append(f)
		time.Sleep(200 * time.Millisecond)
	}
	return f
}

// grantor counts the requests for space that a brick gets, and grants none if it is full.
type grantor struct {
	xlator.Brick
	full  bool
	asked atomic.Int64
}

func (g *grantor) Grant(ctx context.Context, q *fop.GrantReq) (*fop.Space, error) {
	if g.asked.Add(1); g.full {
		return &fop.Space{}, nil
	}
	return g.Brick.Grant(ctx, q)
}

func (b *brick) countGrants(full bool) *grantor {
	g := &grantor{Brick: b.Brick(), full: full}
	b.control.Store(new(xlator.Brick(g)))
	return g
}

// A client that writes to one set reserves space only there, and buffers whatever happens to the others.
func TestWritesNeedOnlyTheirSet(t *testing.T) {
	onThreeSets(t, func(s *sim, connect func(xlator.Options) *observed) {
		own, full, idle := s.bricks[0].countGrants(false), s.bricks[3].countGrants(true), s.bricks[6].countGrants(false)
		p := connect(nil)
		f := p.openOn(0)
		defer f.Close()
		if !isBuffered(func() { p.append(f) }) {
			s.t.Error("a write waits because another set is full")
		}
		if own.asked.Load() == 0 || full.asked.Load()+idle.asked.Load() > 0 {
			s.t.Errorf("the sets got %d, %d and %d requests for space", own.asked.Load(), full.asked.Load(),
				idle.asked.Load())
		}
		defer p.cut(6, 7, 8)()
		if !isBuffered(func() { p.append(f) }) {
			s.t.Error("a write waits because another set has gone")
		}
		defer p.cut(2)()
		if isBuffered(func() { p.append(f) }) {
			s.t.Error("a write is buffered although its own set has just lost a brick")
		}
	})
}

// In a directory that spans a full set, only the names that hash there wait.
func TestCreatesBesideFullSet(t *testing.T) {
	onThreeSets(t, func(s *sim, connect func(xlator.Options) *observed) {
		s.bricks[3].countGrants(true)
		p, root := connect(nil), fop.RootGFID
		roomy, full := p.namesOn(0, root, "a", 10), p.namesOn(1, root, "b", 2)
		p.fill(root, append(roomy[1:], full[1]))
		for name, want := range map[string]bool{roomy[0]: true, full[0]: false} {
			p.look(root, name)
			if got := isBuffered(func() { p.create(root, name, fop.NewGFID()).Close() }); got != want {
				s.t.Errorf("%s: buffered is %v, want %v", name, got, want)
			}
		}
	})
}

// fill creates files in a directory at leisure, so that further ones can be buffered.
func (p *observed) fill(dir fop.GFID, names []string) {
	for _, name := range names {
		p.check(p.c.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir}))
		p.create(dir, name, fop.NewGFID()).Close()
		time.Sleep(50 * time.Millisecond)
	}
}

// narrow has directories made with their whole range on one set.
func narrow() xlator.Options { return xlator.Options{"directory-layout-spread": "1"} }

// idleDirectory makes a narrow directory, and returns it with its set and the bricks of another.
func (p *observed) idleDirectory() (dir fop.GFID, set int, elsewhere []int) {
	dir = fop.NewGFID()
	p.check(p.c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d", GFID: dir, Mode: 0o755}))
	time.Sleep(15 * time.Second)
	for range 3 {
		p.check(p.c.Stat(ctx, &fop.StatReq{Req: req(), GFID: dir}))
		time.Sleep(100 * time.Millisecond)
	}
	p.look(dir, "probe")
	set = p.setOf["probe"]
	first := (set + 1) % 3 * 3
	return dir, set, []int{first, first + 1, first + 2}
}

// A narrow directory is delegated by its own set, from the first change on, and the others do not matter.
func TestNarrowDirectoryNeedsOnlyItsSet(t *testing.T) {
	onThreeSets(t, func(s *sim, connect func(xlator.Options) *observed) {
		p, other := connect(narrow()), connect(nil)
		dir, set, elsewhere := p.idleDirectory()
		asked := p.requests(func() { p.fill(dir, []string{"first"}) })
		if asked[set] = 0; slices.Max(asked[:]) > 1 { // for the directory's times
			s.t.Errorf("for the first change, the other sets got %v requests", asked)
		}
		asked = p.requests(func() {
			if !isBuffered(func() { p.unlink(dir, "first") }) {
				s.t.Error("the second change waits")
			}
			for _, name := range []string{"a", "b", "c", "d"} {
				p.create(dir, name, fop.NewGFID()).Close()
				time.Sleep(50 * time.Millisecond)
			}
		})
		if asked[set] = 0; asked != [3]int{} {
			s.t.Errorf("the other sets got %v requests", asked)
		}
		defer p.cut(elsewhere...)()
		p.fill(dir, []string{"e", "f"})
		p.look(dir, "g")
		if !isBuffered(func() { p.create(dir, "g", fop.NewGFID()).Close() }) {
			s.t.Error("a create waits because another set is offline")
		}
		if names := entriesOf(s.t, other.c, dir); len(names) != 7 {
			s.t.Errorf("another client lists %d of 7 names", len(names))
		}
	})
}

// A client that cannot reach a narrow directory's set finds a new subdirectory on the others. What is buffered below
// that must be recalled from there too.
func TestBufferedMkdirIsRecalledByEveryCopy(t *testing.T) {
	onThreeSets(t, func(s *sim, connect func(xlator.Options) *observed) {
		p := connect(narrow())
		dir, _, _ := p.idleDirectory()
		p.mkdir(dir, "sample", fop.NewGFID())
		p.mkdir(dir, "second", fop.NewGFID())
		p.fill(dir, []string{"a", "b", "c"})
		mkdir := func(name string) bool {
			p.look(dir, name)
			return isBuffered(func() { p.mkdir(dir, name, fop.NewGFID()) })
		}
		if !mkdir("held") {
			s.t.Error("a mkdir waits although all copies are delegated")
		}
		time.Sleep(15 * time.Second)
		p.fill(dir, []string{"d", "e", "f"})
		if mkdir("alone") {
			s.t.Error("a mkdir is buffered under the delegation of one copy")
		}
		time.Sleep(50 * time.Millisecond)
		if !mkdir("next") {
			s.t.Error("the other copies are not delegated after a mkdir")
		}
	})
}

// A client does not take the delegation of one set for enough because it has missed that the directory was widened.
func TestDelegateChecksLayout(t *testing.T) {
	onThreeSets(t, func(s *sim, connect func(xlator.Options) *observed) {
		p := connect(narrow())
		dir, set, _ := p.idleDirectory()
		delegate := func() *fop.Answer {
			for range 150 {
				p.c.Stat(ctx, &fop.StatReq{Req: req(), GFID: fop.RootGFID}) // so that the sets stay known to be sound
				time.Sleep(100 * time.Millisecond)
			}
			a, err := p.c.volume.(xlator.Volume).Delegate(ctx, &fop.DelegateReq{Req: p.req(), GFID: dir})
			p.check(a, err)
			return a
		}
		if a := delegate(); !a.Yes || a.Sets != fop.OneSet(set) {
			s.t.Fatalf("while the directory is narrow on set %d, the answer is %+v", set, a)
		}
		mover := s.connectWith(910, nil)
		s.rebalance(mover, after(time.Minute))
		mover.Close()
		if !s.layoutOn((set+1)%3*3, dir).InUse() {
			s.t.Fatal("the rebalance has not widened the directory")
		}
		if a := delegate(); a.Yes && a.Sets != fop.AllSets {
			s.t.Errorf("the delegation of set %v counts for a directory that spans all", slices.Collect(a.Sets.Each(3)))
		}
	})
}

// A client that reads a file's name does not ask the set that has the directory's range, if the file is elsewhere. So
// the unlink of that file is not buffered under that set's delegation alone.
func TestUnlinkElsewhereIsNotBuffered(t *testing.T) {
	onThreeSets(t, func(s *sim, connect func(xlator.Options) *observed) {
		wide, p, root := connect(nil), connect(narrow()), fop.RootGFID
		dir, set, _ := p.idleDirectory()
		far := wide.namesOn((set+1)%3, root, "far", 1)[0]
		wide.touch(root, far)
		wide.check(wide.c.volume.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: root, OldName: far, NewParent: dir,
			NewName: "far"}))
		time.Sleep(15 * time.Second)
		p.fill(dir, []string{"a", "b", "near"})
		for _, name := range []string{"near", "far"} {
			for range 2 {
				p.finds(dir, []string{name}, true)
				time.Sleep(50 * time.Millisecond)
			}
			if got := isBuffered(func() { p.unlink(dir, name) }); got != (name == "near") {
				s.t.Errorf("unlink of %s: buffered is %v", name, got)
			}
		}
	})
}
