package sim

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestBlackout: all machines lose power at one moment, while a program or a mover works. Each disk goes back to another
// moment of its own past. All that was synced has to be found by its name afterwards, and the volume has to work.
func TestBlackout(t *testing.T) {
	for _, conf := range configs {
		t.Run(conf.name, func(t *testing.T) {
			eachSeed(t, byTier(1, 20, 40), func(t *testing.T, seed uint64) {
				script(t, conf, func(s *sim) { s.newBlackout(seed).run() })
			})
		})
	}
}

// A blackout is one run of TestBlackout.
type blackout struct {
	s       *sim
	rng     *rand.Rand
	program *client
	clients []*client    // the program's, and the movers'
	dark    atomic.Bool  // the power is gone: no answer counts any more
	disks   []*fsJournal // by brick: what it has when it starts again

	// Bricks that fare otherwise than the rest; -1: there is none.

	stale  int // was offline for a while, and is not healed
	first  int // loses power before the others, and the program goes on without it
	spared int // keeps its power
	late   int // comes back when the others were confirmed without it

	// The tree as the program has made it:

	top   fop.GFID
	names map[fop.Link]fop.GFID
	types map[fop.GFID]fop.FileType

	// What has to survive:

	sure     map[fop.GFID]bool     // inodes that were synced, and whose last name no call has tried to take since
	contents map[fop.GFID][]string // of files: what was synced last, and what was written since
	kept     map[fop.Link]bool     // names that were synced, and at most given to other inodes since
	exact    map[fop.GFID]bool     // directories that were synced, and not changed since
}

// blackoutNames are all names that the program uses. They are few, so that they are used again.
var blackoutNames = []string{"a", "b", "c", "d", "e"}

func (s *sim) newBlackout(seed uint64) *blackout {
	s.seed = int64(seed)
	b := &blackout{s: s, rng: rand.New(rand.NewPCG(seed, 0)), program: s.connect(0),
		names: map[fop.Link]fop.GFID{}, types: map[fop.GFID]fop.FileType{}, sure: map[fop.GFID]bool{},
		contents: map[fop.GFID][]string{}, kept: map[fop.Link]bool{}, exact: map[fop.GFID]bool{}}
	b.clients, b.top = []*client{b.program}, gfid(b.rng)
	b.types[b.top], b.disks = fop.TypeDir, make([]*fsJournal, len(s.bricks))
	b.castBricks()
	if _, err := b.program.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "top", GFID: b.top,
		Mode: 0o755}); err != nil {
		s.t.Fatal(err)
	}
	for _, brick := range s.bricks {
		brick.fsJournal.sync(fop.GFID{}, true)
		brick.fsJournal.marksFirst = true
	}
	return b
}

// castBricks chooses the bricks that fare otherwise than the rest.
func (b *blackout) castBricks() {
	conf := b.s.conf
	b.stale, b.first, b.spared, b.late = -1, -1, -1, -1
	if conf.replicas() == 1 {
		return
	}
	one, other := b.rng.IntN(conf.bricks), b.rng.IntN(conf.bricks)
	if b.rng.IntN(2) == 0 {
		b.first = one
	}
	switch b.rng.IntN(4) {
	case 0:
		b.spared = other
	case 1:
		if conf.replicas() > 2 { // of two, the other one would serve alone, and may be stale
			b.late = other
		}
	}
	if b.rng.IntN(3) == 0 {
		b.stale = one
	}
}

// run is the course of one seed.
func (b *blackout) run() {
	s := b.s
	defer func() {
		if s.t.Failed() && !*requestsFlag {
			logTrace(s.t, s.trace)
		}
	}()
	b.workUntilDark()
	b.restart()
	if serves := b.confirm(); b.rng.IntN(2) == 0 && serves {
		b.check("after the blackout")
	}
	if s.absent != nil {
		s.reconnect()
		b.confirm()
	}
	b.heal()
	b.check("after healing")
	if s.conf.distributed() && !s.hasFailed() {
		mover := b.connectMover(920 + b.rng.IntN(2))
		s.rebalance(mover, nil) // a file stays whose interrupted rename is in a directory that comes later
		if _, err := s.rebalance(mover, nil); err != nil {
			s.fail("a rebalance after the blackout: %v", err)
		}
		mover.Close()
		b.check("after a rebalance")
	}
	if !s.hasFailed() {
		c := s.connect(902)
		defer c.Close()
		b.removeTree(c, fop.Link{Parent: fop.RootGFID, Name: "top"})
	}
}

// workUntilDark changes the tree until the power goes.
func (b *blackout) workUntilDark() {
	s := b.s
	b.steps(5 + b.rng.IntN(20))
	if b.stale >= 0 {
		s.cutOff(b.stale, nil)
		b.steps(b.rng.IntN(6))
		s.reconnect()
		b.steps(b.rng.IntN(6))
	}
	loss, lost := rand.New(rand.NewPCG(uint64(s.seed), 1)), make(chan struct{})
	pause := func() { time.Sleep(time.Duration(loss.Int64N(int64(s.latency) << (4 + loss.IntN(6))))) }
	go func() {
		defer close(lost)
		pause()
		if b.first >= 0 {
			s.cutOff(b.first, nil)
			b.losePower(b.first, loss)
			pause()
		}
		b.dark.Store(true)
		for i := range s.bricks {
			if i != b.first {
				b.losePower(i, loss)
			}
		}
	}()
	for !b.dark.Load() {
		b.step() // the last one goes on, on disks that nothing looks at any more
	}
	<-lost
	for _, c := range b.clients {
		c.crash()
		c.Close()
	}
}

// losePower notes what is on the disk of brick i now.
func (b *blackout) losePower(i int, rng *rand.Rand) {
	was := b.s.bricks[i].fsJournal
	j, err := was.afterLoss(rng, i == b.spared)
	if err != nil {
		b.s.t.Error(err)
		return
	}
	was.mu.Lock() // the brick is still running
	defer was.mu.Unlock()
	b.s.logf("# brick %d ends, and keeps %d of %d changes", i, len(j.log), len(was.log))
	b.disks[i] = j
}

// restart starts the bricks. The late brick stays offline.
func (b *blackout) restart() {
	s := b.s
	for i, j := range b.disks {
		if err := s.bricks[i].start(j, s.conf.replicas() > 1 && i != b.spared); err != nil {
			s.t.Fatal(err)
		}
	}
	if s.reconnect(); b.late >= 0 {
		s.logf("# brick %d is late", b.late)
		s.cutOff(b.late, nil)
	}
}

// confirm does what the heal daemons do when they have waited long enough. false: a set goes on waiting for the late
// brick, the only one that is fit.
func (b *blackout) confirm() (serves bool) {
	s, waiting := b.s, -1
	for i, brick := range s.bricks {
		if brick == s.absent || i/s.conf.replicas() == waiting {
			continue
		}
		_, err := s.confirmerOf(i).ConfirmWithoutOffline(ctx, i%s.conf.replicas())
		if err == heal.ErrAlone && s.absent != nil {
			waiting = i / s.conf.replicas()
		} else if err != nil {
			s.t.Fatal(err)
		}
	}
	return waiting < 0
}

func (b *blackout) heal() {
	for set := range max(b.s.conf.sets, 1) {
		if b.s.conf.replicas() > 1 && !b.s.hasFailed() {
			b.s.healSet(set)
		}
	}
}

func (b *blackout) steps(n int) {
	for range n {
		b.step()
	}
}

// step does one thing, which has to succeed.
func (b *blackout) step() {
	var err error
	switch k := b.rng.IntN(20); {
	case k < 5:
		err = b.make()
	case k < 10:
		err = b.rename()
	case k < 11:
		err = b.link()
	case k < 13:
		err = b.remove()
	case k < 16:
		err = b.write()
	case k < 18:
		err = b.syncDirectory()
	case b.s.conf.moves:
		mover := b.connectMover(910 + len(b.clients))
		b.clients = append(b.clients, mover)
		b.s.rebalance(mover, nil) // what it cannot move stays
	case k == 18: // leases end
		time.Sleep(time.Duration(b.rng.Int64N(int64(3 * time.Second))))
	}
	if err != nil {
		b.s.fail("before the blackout: %v", err)
	}
}

// connectMover connects a mover for which one subvolume is leaving, or none.
func (b *blackout) connectMover(id int) *client {
	opts := xlator.Options{}
	if k := b.rng.IntN(b.s.conf.sets + 1); k < b.s.conf.sets {
		opts["decommissioned-bricks"] = setName(&b.s.conf, k)
	}
	b.s.logf("# mover %d, with %v", id, opts)
	return b.s.connectWith(id, opts)
}

// having returns the names of inodes of these types, in one order.
func (b *blackout) having(types ...fop.FileType) (links []fop.Link) {
	for l, g := range b.names {
		if slices.Contains(types, b.types[g]) {
			links = append(links, l)
		}
	}
	slices.SortFunc(links, fop.Link.Compare)
	return links
}

// anyDirectory returns the top directory in half of the cases.
func (b *blackout) anyDirectory() fop.GFID {
	if l, ok := pick(b.rng, b.having(fop.TypeDir)); ok && b.rng.IntN(2) == 0 {
		return b.names[l]
	}
	return b.top
}

// anyPlace returns a name that may be free or taken.
func (b *blackout) anyPlace() fop.Link {
	name, _ := pick(b.rng, blackoutNames)
	return fop.Link{Parent: b.anyDirectory(), Name: name}
}

// namesIn returns the names in a directory, as the program has made them.
func (b *blackout) namesIn(dir fop.GFID) map[string]fop.GFID {
	names := map[string]fop.GFID{}
	for l, g := range b.names {
		if l.Parent == dir {
			names[l.Name] = g
		}
	}
	return names
}

// namesOf returns all names of an inode.
func (b *blackout) namesOf(g fop.GFID) (links []fop.Link) {
	for l, named := range b.names {
		if named == g {
			links = append(links, l)
		}
	}
	return links
}

// isBelow reports whether dir is the directory above, or somewhere in it.
func (b *blackout) isBelow(dir, above fop.GFID) bool {
	return dir == above || dir != b.top && b.isBelow(b.namesOf(dir)[0].Parent, above)
}

// give notes that a call is about to give a name to g. The inode that has it loses it.
func (b *blackout) give(l fop.Link, g fop.GFID) {
	if old, taken := b.names[l]; taken && len(b.namesOf(old)) == 1 {
		delete(b.sure, old)
	}
	b.names[l] = g
	delete(b.exact, l.Parent)
}

// take notes that a call is about to remove a name.
func (b *blackout) take(l fop.Link) {
	b.give(l, fop.GFID{})
	delete(b.names, l)
	delete(b.kept, l)
}

func (b *blackout) make() (err error) {
	l, g := b.anyPlace(), gfid(b.rng)
	if _, taken := b.names[l]; taken {
		return nil
	}
	b.types[g], _ = pick(b.rng, []fop.FileType{fop.TypeReg, fop.TypeReg, fop.TypeReg, fop.TypeDir, fop.TypeDir,
		fop.TypeFifo})
	b.s.logf("# make %s/%s: %v %s", short(l.Parent), l.Name, b.types[g], short(g))
	b.give(l, g)
	if b.types[g] == fop.TypeDir {
		_, err = b.program.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: l.Parent, Name: l.Name, GFID: g, Mode: 0o755})
	} else {
		_, err = b.program.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: l.Parent, Name: l.Name, GFID: g,
			Type: b.types[g], Mode: 0o644})
	}
	return err
}

func (b *blackout) rename() error {
	from, ok := pick(b.rng, b.having(fop.TypeReg, fop.TypeDir, fop.TypeFifo))
	to, g := b.anyPlace(), b.names[from]
	old, taken := b.names[to]
	if !ok || old == g || b.isBelow(to.Parent, g) ||
		taken && ((b.types[old] == fop.TypeDir) != (b.types[g] == fop.TypeDir) || len(b.namesIn(old)) > 0) {
		return nil
	}
	b.s.logf("# rename %s/%s to %s/%s", short(from.Parent), from.Name, short(to.Parent), to.Name)
	b.give(to, g)
	b.take(from)
	_, err := b.program.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: from.Parent, OldName: from.Name,
		NewParent: to.Parent, NewName: to.Name})
	return err
}

func (b *blackout) link() error {
	from, ok := pick(b.rng, b.having(fop.TypeReg, fop.TypeFifo))
	to, g := b.anyPlace(), b.names[from]
	if _, taken := b.names[to]; !ok || taken {
		return nil
	}
	b.s.logf("# link %s as %s/%s", short(g), short(to.Parent), to.Name)
	b.give(to, g)
	_, err := b.program.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: to.Parent, Name: to.Name})
	return err
}

func (b *blackout) remove() error {
	l, ok := pick(b.rng, b.having(fop.TypeReg, fop.TypeDir, fop.TypeFifo))
	g := b.names[l]
	if !ok || len(b.namesIn(g)) > 0 {
		return nil
	}
	b.s.logf("# remove %s/%s", short(l.Parent), l.Name)
	b.take(l)
	return removeName(b.program, l, b.types[g] == fop.TypeDir)
}

func removeName(c *client, l fop.Link, isDir bool) (err error) {
	if isDir {
		_, err = c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: l.Parent, Name: l.Name})
	} else {
		_, err = c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: l.Parent, Name: l.Name})
	}
	return err
}

// write replaces a file's content, and mostly syncs it. As on XFS, that has to keep its names, too.
func (b *blackout) write() error {
	l, ok := pick(b.rng, b.having(fop.TypeReg))
	if !ok {
		return nil
	}
	g, text, syncs := b.names[l], fmt.Sprintf("%08x", b.rng.Uint32()), b.rng.IntN(4) > 0
	b.s.logf("# write %s to %s, with fsync %v", text, short(g), syncs)
	o, err := b.program.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
	if err != nil {
		return err
	}
	defer o.File.Close()
	if b.contents[g] != nil {
		b.contents[g] = append(b.contents[g], text)
	}
	if _, err = o.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte(text)}); err != nil || !syncs {
		return err
	}
	if _, err = o.File.Fsync(ctx, &fop.FsyncReq{Req: req()}); err == nil && !b.dark.Load() {
		b.sure[g], b.contents[g] = true, []string{text}
	}
	return err
}

func (b *blackout) syncDirectory() error {
	dir := b.anyDirectory()
	b.s.logf("# fsync %s", short(dir))
	o, err := b.program.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: dir})
	if err != nil {
		return err
	}
	defer o.Dir.Close()
	if _, err = o.Dir.Fsync(ctx, &fop.FsyncReq{Req: req()}); err == nil && !b.dark.Load() {
		b.exact[dir] = true
		for name, g := range b.namesIn(dir) {
			b.sure[g], b.kept[fop.Link{Parent: dir, Name: name}] = true, true
		}
	}
	return err
}

// check has a new client look at the tree. It looks all names up before it lists any: a listing may repair what a
// program that knows its names would miss.
func (b *blackout) check(when string) {
	s := b.s
	if s.hasFailed() {
		return
	}
	s.logf("# %s", when)
	c := s.connect(901)
	defer c.Close()
	found := map[fop.GFID]map[string]fop.GFID{}
	err := b.lookUp(c, b.top, found)
	for _, g := range slices.SortedFunc(maps.Keys(b.sure), fop.GFID.Compare) {
		if _, there := found[g]; err == nil && !there {
			err = fmt.Errorf("%s was synced, and no name leads to it", short(g))
		}
	}
	for _, g := range slices.SortedFunc(maps.Keys(found), fop.GFID.Compare) {
		if err == nil && b.types[g] == fop.TypeDir {
			err = b.checkDirectory(c, g, found[g])
		} else if err == nil && b.types[g] == fop.TypeReg {
			err = b.checkContent(g)
		}
	}
	if err != nil && (s.absent == nil || !fop.IsDown(err)) { // what only one of two bricks has waits for the third
		s.fail("%s: %v", when, err)
	}
}

// lookUp enters dir and all below it into found; a directory with its names.
func (b *blackout) lookUp(c *client, dir fop.GFID, found map[fop.GFID]map[string]fop.GFID) error {
	if _, twice := found[dir]; twice {
		return fmt.Errorf("directory %s has two names", short(dir))
	}
	found[dir] = map[string]fop.GFID{}
	for _, k := range b.rng.Perm(len(blackoutNames)) {
		name := blackoutNames[k]
		r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
		if fop.Errno(err) == syscall.ENOENT {
			continue
		} else if err != nil {
			return fmt.Errorf("looking up %s/%s: %w", short(dir), name, err)
		}
		found[dir][name] = r.Iatt.GFID
		if !r.Iatt.IsDir() {
			found[r.Iatt.GFID] = nil
		} else if err := b.lookUp(c, r.Iatt.GFID, found); err != nil {
			return err
		}
	}
	return nil
}

// checkDirectory compares the names that lookups have found with what was synced, and with a listing.
func (b *blackout) checkDirectory(c *client, dir fop.GFID, found map[string]fop.GFID) error {
	for _, name := range blackoutNames {
		if _, there := found[name]; !there && b.kept[fop.Link{Parent: dir, Name: name}] {
			return fmt.Errorf("%s/%s was synced, and is gone", short(dir), name)
		}
	}
	if want := b.namesIn(dir); b.exact[dir] && !maps.Equal(found, want) {
		return fmt.Errorf("%s was synced with %v, and has %v", short(dir), want, found)
	}
	listed, err := listAll(c, dir, "", func() {})
	if err != nil {
		return fmt.Errorf("listing %s: %w", short(dir), err)
	}
	if !maps.Equal(listed, found) {
		return fmt.Errorf("%s lists %v, and lookups find %v", short(dir), listed, found)
	}
	return nil
}

// checkContent reads a file through a client that knows only its GFID, as one that NFS uses does.
func (b *blackout) checkContent(g fop.GFID) error {
	c := b.s.connect(903)
	defer c.Close()
	text, err := readFile(c, g)
	if err != nil {
		return fmt.Errorf("reading %s: %w", short(g), err)
	}
	if may := b.contents[g]; b.sure[g] && may != nil && !slices.Contains(may, text) {
		return fmt.Errorf("%s has %q, and not one of %q", short(g), text, may)
	}
	return nil
}

// removeTree does what rm -r does, which has to succeed.
func (b *blackout) removeTree(c *client, l fop.Link) {
	r, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: l.Parent, Name: l.Name})
	if err == nil {
		if r.Iatt.IsDir() {
			var names map[string]fop.GFID
			names, err = listAll(c, r.Iatt.GFID, "", func() {})
			for _, name := range sortedNames(names) {
				b.removeTree(c, fop.Link{Parent: r.Iatt.GFID, Name: name})
			}
		}
		err = errors.Join(err, removeName(c, l, r.Iatt.IsDir()))
	}
	if err != nil {
		b.s.fail("at the end, removing %s/%s: %v", short(l.Parent), l.Name, err)
	}
}
