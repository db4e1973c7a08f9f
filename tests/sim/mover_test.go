package sim

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// moving rebalances the volume again and again until stop is closed. Each time other subvolumes are leaving, so that
// all files move sooner or later. Movers die in the middle. In a rough run they lose their links to the prey, too.
func (s *sim) moving(prey []int, stop <-chan struct{}, rng *rand.Rand) {
	longestLife := 6 * time.Second
	if s.rough {
		longestLife = []time.Duration{2 * s.passLength(), time.Hour}[rng.IntN(2)]
	}
	for id := 910; ; id++ {
		if id == 947 { // bricks would take the next ones for the healers, and drop these clients' locks together
			id = 951
		}
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(rng.IntN(int(s.paced(time.Second))))):
		}
		opts := xlator.Options{dht.MoverOption: "on"}
		if k := rng.IntN(s.conf.sets + 1); k < s.conf.sets {
			opts["decommissioned-bricks"] = setName(&s.conf, k)
		}
		if !movesTogether(id) { // files are small here: all are copied as large ones are
			opts["copied-ahead-size"] = "0"
		}
		s.logf("mover %d begins, with %v", id, opts)
		c := s.connectWith(id, opts)
		life := time.AfterFunc(time.Duration(rng.IntN(int(longestLife))), func() {
			s.logf("mover %d dies", id)
			s.moverDied.Store(true)
			c.crash()
		})
		passed := make(chan struct{})
		var trouble sync.WaitGroup
		if s.rough {
			own := rand.New(rand.NewPCG(uint64(s.seed), uint64(id)))
			trouble.Go(func() { s.breakLinks(c, prey, passed, own) })
		}
		moved, err := s.rebalance(c, stop)
		close(passed)
		trouble.Wait()
		s.logf("mover %d has moved %d files: %v", id, moved, err)
		life.Stop()
		c.Close()
	}
}

// passLength is about how long a mover takes for the whole tree.
func (s *sim) passLength() time.Duration { return 1000 * s.latency }

// breakLinks takes a mover's link to one of the prey away and brings it back, again and again, until stop is closed.
func (s *sim) breakLinks(c *client, prey []int, stop <-chan struct{}, rng *rand.Rand) {
	pause := func() (stopped bool) {
		select {
		case <-stop:
			return true
		case <-time.After(time.Duration(rng.IntN(int(s.passLength() / 2)))):
			return false
		}
	}
	for !pause() {
		l := c.links[prey[rng.IntN(len(prey))]]
		s.logf("%s down", l.name)
		l.hold()
		pause()
		l.release()
		s.logf("%s up", l.name)
	}
}

// movesTogether reports whether a mover moves small files many at a time.
func movesTogether(id int) bool { return id%2 == 0 }

// rebalance walks through the whole tree once, and has all of it where it belongs.
func (s *sim) rebalance(c *client, stop <-chan struct{}) (moved int, first error) {
	m, ok := dht.MigratorOf(c.volume)
	if !ok {
		s.t.Fatal("the top of a distributed volume cannot migrate files")
	}
	note := func(err error) {
		if first == nil {
			first = err
		}
	}
	todo := []fop.GFID{fop.RootGFID}
	for len(todo) > 0 && !c.isDead() {
		select {
		case <-stop:
			return moved, first
		default:
		}
		d := todo[0]
		todo = todo[1:]
		end, err := m.BeginMoves(ctx, d)
		if err != nil {
			note(err)
			continue
		}
		note(m.FixLayout(ctx, d))
		if in, err := m.Contents(ctx, d, s.subvolumes()); err != nil {
			note(err)
		} else if movesTogether(c.id) {
			for _, g := range in.Misplaced { // the small files, as far as they are simple; then all others
				n, _, _ := m.MigrateSmall(ctx, d, g)
				moved += n
			}
		}
		names, err := listAll(c, d, "", func() {})
		note(err)
		for _, name := range sortedNames(names) {
			r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: d, Name: name})
			if err == nil && r.Iatt.IsDir() {
				todo = append(todo, r.Iatt.GFID)
				continue
			}
			did, _, err := m.Migrate(ctx, d, name, nil)
			note(err)
			if did {
				moved++
			}
		}
		end()
		note(m.Arrange(ctx, d))
	}
	return moved, first
}

// subvolumes are the names of all.
func (s *sim) subvolumes() (names []string) {
	for k := range s.conf.sets {
		names = append(names, setName(&s.conf, k))
	}
	return names
}
