package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// distribute makes a client's distribute translator, and has it look at the root as a mount does.
func (s *sim) distribute(c *client, subs []xlator.Xlator, given xlator.Options) xlator.Xlator {
	opts := xlator.Options{}
	maps.Copy(opts, given)
	if s.small { // else hardly a name would belong on the small brick
		opts["weighted-rebalance"] = "off"
	}
	if s.subtrees {
		opts[directory.SubtreesOption], opts[directory.SoleOption] = "on", "on"
	}
	if s.widenNames > 0 {
		opts[directory.WidenNamesOption] = fmt.Sprint(s.widenNames)
	}
	if s.widenSize > 0 {
		opts[directory.WidenSizeOption] = fmt.Sprint(s.widenSize)
	}
	newDHT := dht.WithMover(func(ctx context.Context, q migration.Request) error {
		m, _ := migrate.Over(c.volume) // the server's mover shares the client's connections, and so its faults
		return m.Serve(ctx, q)
	})
	x, err := newDHT(xlator.Env{Name: "v-dht", Log: s.logger(fmt.Sprint("client ", c.id))}, opts, subs)
	if err == nil {
		_, err = x.Lookup(ctx, &fop.LookupReq{Req: req(), GFID: fop.RootGFID})
	}
	if err != nil && (!s.conf.moves || c.id < 900) { // a mover may come while a brick is offline
		s.t.Fatal(err)
	}
	return x
}

// setName is what the distribute translator calls subvolume k.
func setName(c *config, k int) string { return fmt.Sprint("v-dht-client-", k) }

func sortedNames(names map[string]fop.GFID) []string { return slices.Sorted(maps.Keys(names)) }

// finishDistributed looks at everything through a new client, and then at what it has left on the bricks.
func (s *sim) finishDistributed() {
	if s.conf.replicas() > 1 {
		s.checkSets()
	}
	c := s.connect(900)
	s.checkView(c)
	if !s.hasFailed() && s.conf.replicas() == 1 { // else the bricks are healed first
		s.checkParts(c)
	}
	time.Sleep(5 * time.Second)
	c.Close()
	s.checkLocks()
	if !s.hasFailed() && s.conf.replicas() > 1 {
		s.heal()
	}
}

// checkParts walks through the tree that a client sees. Of each directory every brick must have a copy, with ranges
// that tile, or else only one; of each file one brick its content, and the one that the name belongs to a linkto file
// if that is another. Of a replica set, which is healed, the first brick stands for all.
func (s *sim) checkParts(c *client) {
	todo := []fop.GFID{fop.RootGFID}
	for len(todo) > 0 && !s.hasFailed() {
		d := todo[0]
		todo = todo[1:]
		names, err := listAll(c, d, "", func() {})
		if err != nil {
			s.fail("at the end, listing %s: %v", short(d), err)
			return
		}
		lay, sole := make(layout.Layout, s.conf.sets), s.soleSet(d)
		for set := range lay {
			i := set * s.conf.replicas()
			cp := s.copyOf(i, d)
			if sole >= 0 && set != sole {
				if cp != nil {
					s.show(d)
					s.fail("at the end, brick %d has a copy of %s, which is sole on set %d", i, short(d), sole)
				}
				continue
			} else if cp == nil {
				s.show(d)
				s.fail("at the end, brick %d lacks the directory %s", i, short(d))
				return
			}
			lay[set] = s.layoutOn(i, d)
		}
		if !lay.Whole() {
			s.fail("at the end, the layout of %s has holes: %v", short(d), lay)
		}
		for _, name := range sortedNames(names) {
			g := names[name]
			r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: d, Name: name})
			if err != nil || r.Iatt.GFID != g {
				s.fail("at the end, %s is listed in %s, and looking it up says %v", name, short(d), err)
				return
			}
			if r.Iatt.IsDir() {
				todo = append(todo, g)
				continue
			}
			s.checkPart(g)
		}
	}
}

// soleSet returns the set whose first brick has marked directory d as sole, or -1.
func (s *sim) soleSet(d fop.GFID) int {
	for set := range s.conf.sets {
		r, err := s.bricks[set*s.conf.replicas()].fsJournal.inodes.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: d,
			Name: layout.SoleXattr, Internal: true})
		if err != nil {
			continue
		} else if sole, _ := fop.ReadSoleMark(r.Xattrs); sole {
			return set
		}
	}
	return -1
}

func (s *sim) layoutOn(i int, d fop.GFID) layout.Entry {
	r, err := s.bricks[i].fsJournal.inodes.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: d, Name: layout.Xattr,
		Internal: true})
	if err != nil {
		return layout.Entry{Commit: layout.NoCommit}
	}
	e, err := layout.Parse(r.Xattrs[0].Value)
	if err != nil {
		s.fail("brick %d has a layout of %s that is none: %v", i, short(d), err)
	}
	return e
}

// checkPart checks that one brick has a file's content.
func (s *sim) checkPart(g fop.GFID) {
	var with []int
	for i := 0; i < len(s.bricks); i += s.conf.replicas() {
		if c := s.copyOf(i, g); c != nil && (c.iatt.Mode&07777 != syscall.S_ISVTX || !s.isLinkto(i, g)) {
			with = append(with, i)
		}
	}
	if len(with) != 1 {
		s.show(g)
		s.fail("at the end, bricks %v have the content of %s", with, short(g))
	}
}

func (s *sim) isLinkto(i int, g fop.GFID) bool {
	r, err := s.bricks[i].fsJournal.inodes.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Internal: true})
	return err == nil && slices.ContainsFunc(r.Xattrs, func(x fop.Xattr) bool { return x.Name == layout.LinktoXattr })
}

// placed is create, which makes a name, with a check: of a distributed volume only the brick to which the name belongs
// is needed for it. (The check is left out where anything else is amiss: a link changed meanwhile or is bad, disks
// fail, or the directory has no whole layout; and if layouts change.)
func (o *owner) placed(p place, create func() error) func() error {
	if !o.s.conf.distributed() || o.s.conf.replicas() > 1 || o.s.errors || o.s.conf.moves {
		return create
	}
	return func() error {
		before, bad := o.c.state()
		err := create()
		after, _ := o.c.state()
		if fop.Errno(err) != syscall.ENOTCONN || bad || before != after {
			return err
		}
		lay := emptyLayout(len(o.s.bricks))
		for i := range o.s.bricks {
			if o.s.copyOf(i, p.dir) != nil {
				lay[i] = o.s.layoutOn(i, p.dir)
			}
		}
		if o.s.widenNames+o.s.widenSize > 0 && p.dir != fop.RootGFID && lay.Home() < 0 {
			return err // it has widened, and the client may know only its old home
		}
		at := lay.Search(layout.Hash(p.name))
		if !lay.Whole() || lay.Commit() == layout.NoCommit || o.c.links[at].isHeld() || o.s.named(at, p) {
			return err
		}
		return violation("%v belongs on brick %d, which is there, and cannot be made: %v", p, at, err)
	}
}

func emptyLayout(n int) layout.Layout {
	l := make(layout.Layout, n)
	for i := range l {
		l[i].Commit = layout.NoCommit
	}
	return l
}

// named reports whether brick i has something under a name, be it a linkto file.
func (s *sim) named(i int, p place) bool {
	_, err := s.bricks[i].fsJournal.inodes.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: p.dir, Name: p.name})
	return err == nil
}

// state sums up what has happened to the client's links, and whether one is bad.
func (c *client) state() (news int, bad bool) {
	for _, l := range c.links {
		l.mu.Lock()
		news += l.news
		bad = bad || l.bad
		l.mu.Unlock()
	}
	return news, bad
}

func (l *link) isHeld() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.held > 0
}
