package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/xlators/faults"
	"github.com/gofs/gofs/xlators/fop"
)

// In TestReplication most changes reach all bricks, so that three faults seldom meet at one inode. Here one program
// makes a few changes of a few inodes. A brick is away during each, and some are cut short.
//
// In the end healing has to finish. No name may be lost whose removal was never tried, and no file may be old.
func TestDenseFaults(t *testing.T) {
	eachSeed(t, byTier(2, 50, 100), func(t *testing.T, seed uint64) {
		if testDense(t, seed); seed < denseRuns { // the usual run has seeds with all kinds of faults, too
			testDense(t, denseAllUpSeeds+seed)
		}
	})
}

// These seeds have lost a file, or healing has not ended.
func TestDenseRegressions(t *testing.T) {
	skipIfShort(t)
	for _, seed := range []uint64{586, 880, 1306, 2203, 3589, 7595, 1000530, 1000757, 1002507, 1006729, 1051230,
		56938, 1000078, 1004057, 1051722, 1052718, 3001509, 3050858, 5001607, 5001629, 5006110, 5060853, 5066099,
		5109121, 5157780, 5257648, 5301335, 5303498, 5456771, 3104627, 3105356, 3205652} {
		testDense(t, seed)
	}
}

const (
	denseRuns  = 500
	denseSteps = 8
	// From denseHealerSeeds on, a healer comes to some inodes meanwhile.
	denseHealerSeeds = 1_000_000
	// From denseAllUpSeeds on, half of the cut changes begin with all bricks up, as when a client dies.
	denseAllUpSeeds = 5_000_000
)

func testDense(t *testing.T, seed uint64) {
	script(t, kind([]string{"replica 3", "arbiter"}[seed%2]), func(s *sim) { runDense(s, seed) })
}

// A dense is one run of TestDenseFaults.
type dense struct {
	s      *sim
	c      *client
	rng    *rand.Rand
	inodes []*denseInode // the first is the root
	names  []*denseName  // all that may be there
	count  int           // of new names and texts
	story  []string
}

type denseInode struct {
	gfid  fop.GFID
	label string // its first name
	isDir bool
	sure  int      // at least so many names lead to it
	texts []string // one of which is in the file
}

type denseName struct {
	dir    *denseInode
	name   string
	inodes []*denseInode // to which it may lead
}

func (n *denseName) String() string { return n.dir.label + "/" + n.name }

func runDense(s *sim, seed uint64) {
	s.seed = int64(seed)
	root := &denseInode{gfid: fop.RootGFID, isDir: true}
	d := &dense{s: s, c: s.connect(0), rng: rand.New(rand.NewPCG(seed, 0)), inodes: []*denseInode{root}}
	for _, isDir := range []bool{true, true, d.rng.IntN(2) == 0, false} {
		d.note(d.make(isDir))
	}
	away, cuts := 0, []int{d.rng.IntN(4), d.rng.IntN(2 * denseSteps)}
	for k := range denseSteps {
		if k == 0 || slices.Contains(cuts, k-1) || d.rng.IntN(3) == 0 {
			away = (away + 1 + d.rng.IntN(2)) % 3
		}
		if cut := slices.Contains(cuts, k); cut && seed >= denseAllUpSeeds && d.rng.IntN(2) == 0 {
			d.cutWithAllUp()
		} else {
			s.withoutReplica(d.c, away, func() { d.step(away, cut) })
		}
		if seed >= denseHealerSeeds {
			d.healOne()
		}
	}
	d.c.Close()
	time.Sleep(10 * time.Second)
	for _, in := range d.inodes {
		s.show(in.gfid)
	}
	if s.healAll(); !s.t.Failed() {
		s.checkEqual(0)
		d.check()
	}
	if s.t.Failed() {
		for _, line := range d.story {
			s.t.Log(line)
		}
		s.t.Logf("replay: go test ./tests/sim -run TestDenseFaults -seed %d", seed)
	}
}

func (d *dense) note(what string, err error) {
	d.story = append(d.story, fmt.Sprintf("%s: %v", what, err))
	d.s.logf("# %s: %v", what, err)
}

// step makes one change. cut: one of the two bricks that are there refuses to link, rename and remove.
func (d *dense) step(away int, cut bool) {
	when := fmt.Sprintf("%d away", away)
	if cut {
		failing := (away + 1 + d.rng.IntN(2)) % 3
		when += fmt.Sprintf(", %d failing", failing)
		d.c.links[failing].misbehave(refuse(fop.OpRename, fop.OpUnlink, fop.OpRmdir, fop.OpLink))
		defer d.c.links[failing].misbehave(nil)
	}
	what, err := d.change(cut)
	d.note(when+": "+what, err)
}

// cutWithAllUp makes one change that comes to one brick, or two. No brick is blamed for it.
func (d *dense) cutWithAllUp() {
	failing := d.rng.Perm(3)[:1+d.rng.IntN(2)]
	var sent atomic.Bool
	for i, l := range d.c.links {
		l.misbehave(func(op fop.Fop, _ any) (a faults.Action) {
			if slices.Contains([]fop.Fop{fop.OpRename, fop.OpUnlink, fop.OpRmdir, fop.OpLink}, op) {
				sent.Store(true)
				if slices.Contains(failing, i) {
					a.Err = syscall.EIO
				}
			} else if op == fop.OpXattrop && sent.Load() {
				a.Err = syscall.EIO
			}
			return a
		})
		defer l.misbehave(nil)
	}
	what, err := d.change(true)
	d.note(fmt.Sprintf("%v failing: %s", failing, what), err)
	time.Sleep(10 * time.Second) // the leases end
}

// healOne has the healer come to any inode, mostly while a brick is away.
func (d *dense) healOne() {
	in, _ := pick(d.rng, d.inodes)
	away := d.rng.IntN(4)
	if away < 3 {
		d.s.clinks[away].hold()
		defer d.s.clinks[away].release()
	}
	if o, err := d.s.confirmer.Inode(ctx, in.gfid); o.Kind != heal.Nothing {
		d.note(fmt.Sprintf("%d away: heal %q, %v", away, in.label, o.Kind), err)
	}
}

// pickName returns a name that the client finds, with its inode; nil: it has found none.
func (d *dense) pickName() (*denseName, *denseInode) {
	for _, k := range d.rng.Perm(len(d.names)) {
		if in, err := d.lookup(d.names[k]); err == nil {
			return d.names[k], in
		}
	}
	return nil, nil
}

func (d *dense) change(cut bool) (what string, err error) {
	n, in := d.pickName()
	switch k := d.rng.IntN(10); {
	case n == nil || k == 0 && !cut:
		return d.make(d.rng.IntN(3) == 0)
	case k <= 2:
		return fmt.Sprint("rm ", n), d.remove(n, in)
	case k <= 5 && !in.isDir && !cut:
		return fmt.Sprint("write ", n), d.write(in)
	case k == 6 && !in.isDir:
		return d.link(in)
	}
	return d.rename(n, in)
}

func (d *dense) lookup(n *denseName) (*denseInode, error) {
	r, err := d.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: n.dir.gfid, Name: n.name})
	if err != nil {
		return nil, err
	}
	return d.inode(r.Iatt.GFID), nil
}

func (d *dense) inode(g fop.GFID) *denseInode {
	return d.inodes[slices.IndexFunc(d.inodes, func(in *denseInode) bool { return in.gfid == g })]
}

// newName returns a name that was never used, in any directory.
func (d *dense) newName(prefix string) *denseName {
	dir, _ := pick(d.rng, slices.DeleteFunc(slices.Clone(d.inodes), func(in *denseInode) bool { return !in.isDir }))
	d.count++
	return &denseName{dir: dir, name: fmt.Sprint(prefix, d.count)}
}

// mayHappen reports whether a change with this result may have been made.
func mayHappen(err error) bool { return err == nil || fop.IsDown(err) || fop.Errno(err) == syscall.EIO }

// give notes that a name may lead to these inodes.
func (d *dense) give(n *denseName, inodes ...*denseInode) {
	if n.inodes = append(n.inodes, inodes...); !slices.Contains(d.names, n) {
		d.names = append(d.names, n)
	}
}

// forget notes that a name is gone.
func (d *dense) forget(n *denseName) {
	d.names = slices.DeleteFunc(d.names, func(other *denseName) bool { return other == n })
}

// unsettle notes that the inodes of a name may have lost it.
func (n *denseName) unsettle() {
	for _, in := range n.inodes {
		in.sure--
	}
}

func (d *dense) make(isDir bool) (what string, err error) {
	n := d.newName(map[bool]string{true: "d", false: "f"}[isDir])
	in := &denseInode{gfid: gfid(d.rng), label: n.name, isDir: isDir, texts: []string{""}}
	d.inodes = append(d.inodes, in)
	if isDir {
		_, err = d.c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: n.dir.gfid, Name: n.name, GFID: in.gfid, Mode: 0o755})
	} else {
		_, err = d.c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: n.dir.gfid, Name: n.name, GFID: in.gfid,
			Type: fop.TypeReg, Mode: 0o644})
	}
	if d.give(n, in); err == nil {
		in.sure++
	}
	return fmt.Sprintf("make %v = %s", n, short(in.gfid)), err
}

func (d *dense) write(in *denseInode) error {
	d.count++
	text := fmt.Sprintf("t%02d", d.count)
	err := writeText(d.c, in.gfid, text)
	if err == nil {
		in.texts = nil
	}
	in.texts = append(in.texts, text)
	return err
}

func (d *dense) link(in *denseInode) (what string, err error) {
	n := d.newName("l")
	_, err = d.c.Link(ctx, &fop.LinkReq{Req: req(), GFID: in.gfid, Parent: n.dir.gfid, Name: n.name})
	if d.give(n, in); err == nil {
		in.sure++
	}
	return fmt.Sprintf("ln %s %v", in.label, n), err
}

func (d *dense) remove(n *denseName, in *denseInode) error {
	err := removeName(d.c, fop.Link{Parent: n.dir.gfid, Name: n.name}, in.isDir)
	if mayHappen(err) {
		n.unsettle()
	}
	if err == nil {
		d.forget(n)
	}
	return err
}

// rename moves an inode to a new name, or over another one of its type.
func (d *dense) rename(from *denseName, in *denseInode) (what string, err error) {
	to := d.newName("r")
	if other, _ := pick(d.rng, d.names); d.rng.IntN(2) == 0 {
		if old, err := d.lookup(other); err == nil && old != in && old.isDir == in.isDir {
			to = other
		}
	}
	if to.dir == in { // the kernel refuses that
		to = &denseName{dir: d.inodes[0], name: to.name}
	}
	_, err = d.c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: from.dir.gfid, OldName: from.name,
		NewParent: to.dir.gfid, NewName: to.name})
	if mayHappen(err) {
		to.unsettle()
		d.give(to, from.inodes...)
	}
	if err == nil {
		d.forget(from)
	}
	return fmt.Sprintf("mv %v %v", from, to), err
}

// check compares what a new client finds with what has to be there.
func (d *dense) check() {
	c := d.s.connect(1)
	defer c.Close()
	found, links := d.inodes[:1:1], map[*denseInode]int{}
	for k := 0; k < len(found); k++ {
		in := found[k]
		if !in.isDir {
			if text, err := readFile(c, in.gfid); err != nil || !slices.Contains(in.texts, text) {
				d.s.fail("%s reads %q, %v; want one of %q", in.label, text, err, in.texts)
			}
			continue
		}
		names, err := listAll(c, in.gfid, "", func() {})
		if err != nil {
			d.s.fail("listing %s: %v", in.label, err)
		}
		for _, g := range names {
			found = append(found, d.inode(g))
			links[d.inode(g)]++
		}
	}
	for _, in := range d.inodes {
		if links[in] < in.sure {
			d.s.fail("%s has %d names, want %d at least", in.label, links[in], in.sure)
		}
	}
}
