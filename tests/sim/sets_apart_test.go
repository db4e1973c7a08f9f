package sim

import (
	"fmt"
	"sync"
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
