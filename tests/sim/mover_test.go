package sim

import (
	"cmp"
	"fmt"

	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/xlators/fop"
)

// movesTogether reports whether a mover moves small files many at a time.
func movesTogether(id int) bool { return id%2 == 0 }

// rebalance walks through the whole tree once, and has all of it where it belongs.
func (s *sim) rebalance(c *client, stop <-chan struct{}) (moved int, first error) {
	m, ok := migrate.Over(c.volume)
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

// balanceSubtrees gives narrow directories other homes, and leaves their files to rebalance. It goes on after a
// directory that fails, and returns the first error.
func balanceSubtrees(c *client, onlyDrain bool) (first error) {
	m, _ := migrate.Over(c.volume)
	err := m.BalanceSubtrees(ctx, migrate.Scope{Job: fmt.Sprint(c.id), Top: fop.RootGFID, OnlyDrain: onlyDrain,
		Step: func(_ fop.GFID, _ []string, do func() error) error {
			err := do()
			first = cmp.Or(first, err)
			return c.alive.Err()
		}})
	return cmp.Or(first, err)
}

// subvolumes are the names of all.
func (s *sim) subvolumes() (names []string) {
	for k := range s.conf.sets {
		names = append(names, setName(&s.conf, k))
	}
	return names
}
