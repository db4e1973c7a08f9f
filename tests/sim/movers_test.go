package sim

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A settled volume is changed by one program only, so that all about it is known.
type settled struct {
	rng   *rand.Rand
	dirs  []fop.GFID
	names map[place]*thing
	count int
}

// A thing is a file or FIFO.
type thing struct {
	gfid fop.GFID
	typ  fop.FileType
	mode uint32
	text string
}

// newSettled makes two directories, in which the program will work beside the root.
func (s *sim) newSettled(c *client, rng *rand.Rand) *settled {
	v := &settled{rng: rng, names: map[place]*thing{}, dirs: []fop.GFID{fop.RootGFID, gfid(rng), gfid(rng)}}
	for i, d := range v.dirs[1:] {
		if _, err := c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: fmt.Sprint("d", i), GFID: d,
			Mode: 0o755}); err != nil {
			s.t.Fatal(err)
		}
	}
	return v
}

// change makes a random change, and says what it was.
func (v *settled) change(s *sim, c *client) (said string, err error) {
	places := slices.SortedFunc(maps.Keys(v.names), func(a, b place) int {
		return strings.Compare(a.name+a.dir.String(), b.name+b.dir.String())
	})
	v.count++
	fresh := place{v.dirs[v.rng.IntN(len(v.dirs))], fmt.Sprint("n", v.count)}
	k := v.rng.IntN(10)
	if len(places) < 4 {
		k = v.rng.IntN(3)
	}
	if k < 3 {
		g := gfid(v.rng)
		n := &thing{gfid: g, typ: fop.TypeReg, mode: 0o644}
		if k == 0 {
			n.typ = fop.TypeFifo
		}
		_, err := c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fresh.dir, Name: fresh.name, GFID: g, Type: n.typ,
			Mode: n.mode})
		if err == nil {
			v.names[fresh] = n
		}
		return fmt.Sprintf("mknod %v = %s, type %v", fresh, short(g), n.typ), err
	}
	at := places[v.rng.IntN(len(places))]
	n := v.names[at]
	switch k {
	case 3, 4:
		mode := 0o600 + uint32(v.rng.IntN(64))
		_, err := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: n.gfid, Valid: fop.SetMode, Mode: mode})
		if err == nil {
			n.mode = mode
		}
		return fmt.Sprintf("chmod %o %s", mode, short(n.gfid)), err
	case 5, 6:
		if n.typ != fop.TypeReg {
			return "", nil
		}
		text := fmt.Sprint("t", v.count+100)
		r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: n.gfid, Flags: syscall.O_RDWR})
		if err == nil {
			_, err = r.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte(text)})
			err = errors.Join(err, r.File.Close())
		}
		if err == nil {
			n.text = text
		}
		return fmt.Sprintf("write %s %s", short(n.gfid), text), err
	case 7:
		_, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: at.dir, Name: at.name})
		if err == nil {
			delete(v.names, at)
		}
		return fmt.Sprintf("rm %v", at), err
	case 8:
		_, err := c.Link(ctx, &fop.LinkReq{Req: req(), GFID: n.gfid, Parent: fresh.dir, Name: fresh.name})
		if err == nil {
			v.names[fresh] = n
		}
		return fmt.Sprintf("ln %v %v", at, fresh), err
	}
	to := fresh
	if v.rng.IntN(2) == 0 {
		to = places[v.rng.IntN(len(places))]
	}
	if to == at {
		return "", nil
	}
	_, err = c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: at.dir, OldName: at.name, NewParent: to.dir,
		NewName: to.name})
	if err == nil && v.names[to] != n {
		v.names[to] = n
		delete(v.names, at)
	}
	return fmt.Sprintf("mv %v %v", at, to), err
}

// check compares all with what a client sees.
func (v *settled) check(s *sim, c *client) {
	for _, d := range v.dirs {
		got, err := listAll(c, d, "", func() {})
		if err != nil {
			s.fail("listing %s: %v", short(d), err)
			continue
		}
		for p, n := range v.names {
			if p.dir == d && got[p.name] != n.gfid {
				s.fail("%v is listed as %s, want %s", p, short(got[p.name]), short(n.gfid))
			}
		}
		for name, g := range got {
			if v.names[place{d, name}] == nil && !slices.Contains(v.dirs, g) {
				s.fail("%v is listed, and was removed", place{d, name})
			}
		}
	}
	for _, p := range slices.SortedFunc(maps.Keys(v.names), place.order) {
		n := v.names[p]
		r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: p.dir, Name: p.name})
		if err != nil {
			s.fail("lookup of %v: %v", p, err)
			continue
		}
		if a := r.Iatt; a.GFID != n.gfid || a.Type != n.typ || a.Mode != n.mode || a.Size != uint64(len(n.text)) {
			s.show(n.gfid)
			s.fail("%v is %+v, want %+v", p, a, n)
		}
		if n.typ != fop.TypeReg {
			continue
		}
		if text, err := s.read(c, n.gfid); err != nil || text != n.text {
			s.show(n.gfid)
			s.fail("%v reads %q, %v, want %q", p, text, err, n.text)
		}
	}
}

// TestMoversDie: files migrate to and fro between two sets of three bricks. Movers die at any of their requests, and
// one brick of each set comes and goes. Nothing is healed but what programs want. All that was done is there, and no
// copy is wrong without being blamed.
func TestMoversDie(t *testing.T) {
	eachSeed(t, byTier(1, 15, 30), func(t *testing.T, seed uint64) {
		for _, name := range []string{"rebalanced replica 3", "rebalanced arbiter"} {
			script(t, kind(name), func(s *sim) { s.moversDie(seed) })
		}
	})
}

// moversDie is one run of TestMoversDie.
func (s *sim) moversDie(seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	m := s.connect(0)
	v := s.newSettled(m, rng)
	defer func() {
		if s.hasFailed() {
			logTrace(s.t, s.trace)
		}
	}()
	unsure := false
	work := func(n int) {
		for range n {
			if unsure || s.hasFailed() {
				return
			}
			said, err := v.change(s, m)
			s.logf("%s: %v", said, err)
			if fop.IsDown(err) && s.moverDied.Load() {
				unsure = true // the bricks may have missed different things
			} else if err != nil {
				s.fail("%s: %v", said, err)
			}
		}
	}
	f := &fickle{s: s, prey: [2]int{rng.IntN(3), 3 + rng.IntN(3)}, turn: make(chan struct{}, 1)}
	work(12)
	for id := 910; id < 918 && !unsure && !s.hasFailed(); id++ {
		work(rng.IntN(4))
		if rng.IntN(2) == 0 {
			time.Sleep(time.Duration(rng.IntN(int(3 * time.Second))))
		}
		k, away := rng.IntN(2), rng.IntN(4)
		f.set(away)
		if n := rng.IntN(6); !s.moverDied.Load() { // else the two others may differ in what it was about to do
			work(n)
		}
		lives, turns, then := 1+rng.IntN(1500), 1+rng.IntN(1500), rng.IntN(4)
		s.logf("mover %d empties set %d, dies after %d requests; bricks away of %v: %02b, after %d requests: %02b", id,
			k, lives, f.prey, away, turns, then)
		s.moveUntil(id, k, lives, func() { f.set(away) }, turns, func() { f.set(then) })
		f.set(0)
		time.Sleep(time.Second)
		if !unsure && rng.IntN(2) == 0 {
			v.check(s, m)
		}
	}
	work(4)
	if !unsure && !s.hasFailed() {
		v.check(s, m)
	}
	time.Sleep(8 * time.Second)
	m.Close()
	if !s.hasFailed() {
		s.checkSets()
	}
	c := s.connect(900)
	if !unsure && !s.hasFailed() {
		v.check(s, c)
	}
	c.Close()
}

// fickle are bricks that come and go for all clients.
type fickle struct {
	s    *sim
	prey [2]int
	turn chan struct{} // a lock for what is below
	held [2][]*link    // while they are offline
}

// set has those bricks offline that have a bit in away.
func (f *fickle) set(away int) {
	f.turn <- struct{}{}
	defer func() { <-f.turn }()
	for k, i := range f.prey {
		for _, l := range f.held[k] {
			l.release()
		}
		f.held[k] = nil
		if away>>k&1 == 0 {
			continue
		}
		for _, l := range f.s.links {
			if l.brick == f.s.bricks[i] {
				l.hold()
				f.held[k] = append(f.held[k], l)
			}
		}
	}
}

// moveUntil has a mover empty set k. It dies after so many requests. begin is called before the first one, and turn
// after others.
func (s *sim) moveUntil(id, k, lives int, begin func(), turns int, turn func()) {
	opts := xlator.Options{"decommissioned-bricks": setName(&s.conf, k)}
	if !movesTogether(id) {
		opts["copied-ahead-size"] = "0"
	}
	c := s.connectWith(id, opts)
	begin()
	var sent atomic.Int64
	var beside sync.WaitGroup // a link cannot be held by one of its requests
	for _, l := range c.links {
		l.misbehave(func(fop.Fop, any) (a faults.Action) {
			n := int(sent.Add(1))
			if n == turns {
				beside.Go(turn)
			}
			if n == lives {
				s.moverDied.Store(true)
				beside.Go(func() { s.crashAfterDelivery(c) })
			}
			if n >= lives {
				a.Err = syscall.ENOTCONN
			}
			return a
		})
	}
	moved, err := s.rebalance(c, nil)
	s.logf("mover %d has moved %d files: %v", id, moved, err)
	c.Close()
	beside.Wait()
	c.crash()
}
