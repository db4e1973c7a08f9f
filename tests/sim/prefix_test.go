package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// A client dies with a full queue. After healing, each file is as it was at some moment of its own, and no synced file
// that still had a name is missing.
func TestPrefixOfEachFile(t *testing.T) {
	for _, name := range []string{"replica 2", "replica 3", "arbiter", "distributed replica 3", "rebalanced arbiter"} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, byTier(2, 30, 60), func(t *testing.T, seed uint64) {
				script(t, kind(name), func(s *sim) {
					if m := s.newMortal(seed).liveAndDie(); !m.leftPrefixOfEachFile() {
						logTrace(t, s.trace)
						t.Errorf("seed %d: the client left\n%v\nwhich it never had", seed, m.left)
					}
				})
			})
		})
	}
}

// A mortal is a client whose programs change a tree until it dies. They keep a few files open, and take turns at
// random. Each change goes to a model, too.
type mortal struct {
	*twins
	c      *client
	dir    fop.GFID   // in which programs work at the moment
	states []snapshot // of the model, after each change
	left   snapshot   // of the volume, in the end

	syncedFiles []fop.GFID
}

// A snapshot has, by path, what programs see of an inode.
type snapshot map[string]string

func (s *sim) newMortal(seed uint64) *mortal {
	s.buffered, s.keeps = true, true
	s.latency = []time.Duration{50 * time.Microsecond, 2 * time.Millisecond}[seed%2]
	w := s.newTwins(seed)
	return &mortal{twins: w, c: w.clients[0], dir: fop.RootGFID}
}

// liveAndDie is the course of one seed, and returns m.
func (m *mortal) liveAndDie() *mortal {
	m.warmUp()
	m.doom(1 + m.rng.Int64N(150))
	for !m.c.isDead() && len(m.states) < 150 {
		m.burst()
	}
	m.c.crash()
	time.Sleep(10 * time.Second)
	m.close()
	for set := range max(m.s.conf.sets, 1) {
		m.s.healSet(set)
	}
	reader := m.s.connect(2)
	defer reader.Close()
	snapshotOf(reader) // lookups finish the rename of a directory that has come to one subvolume only
	m.left = snapshotOf(reader)
	return m
}

func (m *mortal) leftPrefixOfEachFile() bool {
	had := map[string]bool{}
	for _, state := range m.states {
		for _, inode := range state {
			had[inode] = true
		}
	}
	for _, inode := range m.left {
		if !had[inode] {
			return false
		}
	}
	last := m.states[len(m.states)-1]
	return !slices.ContainsFunc(m.syncedFiles, func(g fop.GFID) bool { return last.has(g) && !m.left.has(g) })
}

// warmUp lets the client learn how the bricks make files, and that it may buffer changes.
func (m *mortal) warmUp() {
	time.Sleep(10 * time.Second) // both clients have looked at the root
	m.record(snapshotOf(m.model))
	for range 3 {
		m.mkdir()
		m.create()
		time.Sleep(50 * time.Millisecond)
	}
}

// doom has the client die soon after so many requests to bricks.
func (m *mortal) doom(requests int64) {
	var sent atomic.Int64
	soon := time.Duration(m.rng.Int64N(int64(2 * m.s.latency)))
	for _, l := range m.c.links {
		l.misbehave(func(fop.Fop, any) faults.Action {
			if sent.Add(1) == requests {
				time.AfterFunc(soon, m.c.crash)
			}
			return faults.Action{}
		})
	}
}

func (m *mortal) record(s snapshot) { m.states = append(m.states, s) }

// burst makes a few changes of one kind, as programs do. Only such go together in one request.
func (m *mortal) burst() {
	steps := []func(){m.put, m.put, m.put, m.create, m.write, m.write, m.remove, m.remove, m.rename, m.chmod, m.mkdir,
		m.closeOne, m.changeDir, m.anything, m.reopen, m.touch, m.link}
	step := steps[m.rng.IntN(len(steps))]
	for range 1 + m.rng.IntN(5) {
		if !m.c.isDead() {
			step()
		}
	}
	switch m.rng.IntN(40) {
	case 0:
		m.fsync()
	case 1, 2, 3:
		time.Sleep(time.Duration(m.rng.Int64N(int64(20 * time.Millisecond))))
	}
}

// change makes a change in the model, and if that allows it, in the volume. It reports whether both have it.
func (m *mortal) change(what string, inModel, inVolume func() error) bool {
	time.Sleep(time.Microsecond) // each change has a time of its own
	if m.c.isDead() || inModel() != nil {
		return false
	}
	m.record(snapshotOf(m.model))
	m.s.logf("%d: %s", len(m.states)-1, what)
	err := inVolume()
	if err != nil && !m.c.isDead() {
		m.s.fail("%s: %v", what, err)
	}
	return err == nil
}

// changeBoth is change for a request that is the same for both.
func (m *mortal) changeBoth(what string, do func(x xlator.Xlator) error) {
	m.change(what, func() error { return do(m.model) }, func() error { return do(m.c) })
}

// header lets the client buffer changes.
func (m *mortal) header() fop.Req {
	return reqLater(func(fop.GFID) func(error) { return func(error) {} })
}

// look has the client look up a name, as the kernel does before it changes one.
func (m *mortal) look(l fop.Link) {
	m.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: l.Parent, Name: l.Name})
}

// newName returns a name in the current directory that was never used.
func (m *mortal) newName() fop.Link {
	l := fop.Link{Parent: m.dir, Name: fmt.Sprint("n", len(m.states))}
	m.look(l)
	return l
}

// pick returns a name in the current directory, if that has one.
func (m *mortal) pick() (n treeName, ok bool) {
	here := slices.DeleteFunc(m.names(), func(n treeName) bool { return n.Parent != m.dir })
	if len(here) == 0 {
		return n, false
	}
	n = here[m.rng.IntN(len(here))]
	m.look(n.Link)
	return n, true
}

func (m *mortal) changeDir() {
	dirs := slices.DeleteFunc(m.names(), func(n treeName) bool { return !n.iatt.IsDir() })
	m.dir = dirs[m.rng.IntN(len(dirs))].iatt.GFID
}

func (m *mortal) mkdir() { m.newDirectory() }

func (m *mortal) newDirectory() fop.GFID {
	l, g := m.newName(), gfid(m.rng)
	m.changeBoth("mkdir "+l.Name, func(x xlator.Xlator) error {
		return errorOf(x.Mkdir(ctx, &fop.MkdirReq{Req: m.header(), Parent: l.Parent, Name: l.Name, GFID: g,
			Mode: 0o755}))
	})
	return g
}

// create makes a file, and keeps it open.
func (m *mortal) create() { m.open() }

// open makes a file, and returns it; nil: that has failed.
func (m *mortal) open() *openTwin {
	l, f := m.newName(), &openTwin{gfid: gfid(m.rng)}
	in := func(x xlator.Xlator, file *xlator.File) func() error {
		return func() error {
			r, err := x.Create(ctx, &fop.CreateReq{Req: m.header(), Parent: l.Parent, Name: l.Name, GFID: f.gfid,
				Mode: 0o644, Flags: syscall.O_RDWR | syscall.O_APPEND})
			if err == nil {
				*file = r.File
			}
			return err
		}
	}
	if !m.change(fmt.Sprint("create ", l.Name, " = ", short(f.gfid)), in(m.model, &f.model), in(m.c, &f.volume)) {
		return nil
	}
	m.opened = append(m.opened, f)
	return f
}

// put makes a small file, and closes it. Sometimes another file is written meanwhile, or its mode changed afterwards.
func (m *mortal) put() {
	f := m.open()
	if f == nil {
		return
	}
	if m.rng.IntN(4) == 0 {
		m.write()
	}
	m.append(f)
	m.closeFile(f)
	if m.rng.IntN(4) == 0 {
		m.chmodOf(f.gfid)
	}
}

func (m *mortal) write() {
	if len(m.opened) > 0 {
		m.append(m.opened[m.rng.IntN(len(m.opened))])
	}
}

func (m *mortal) append(f *openTwin) {
	r, err := m.model.Stat(ctx, &fop.StatReq{Req: req(), GFID: f.gfid})
	if err != nil || r.Iatt.Nlink == 0 {
		return
	}
	to := func(file xlator.File) func() error {
		return func() error {
			return errorOf(file.Writev(ctx, &fop.WritevReq{Req: m.header(), Off: int64(r.Iatt.Size),
				Data: []byte("+")}))
		}
	}
	m.change(fmt.Sprint("append to ", short(f.gfid)), to(f.model), to(f.volume))
}

func (m *mortal) closeOne() {
	if len(m.opened) > 0 {
		m.closeFile(m.opened[m.rng.IntN(len(m.opened))])
	}
}

func (m *mortal) closeFile(f *openTwin) {
	f.volume.Close()
	f.model.Close()
	m.opened = slices.DeleteFunc(m.opened, func(o *openTwin) bool { return o == f })
}

// fsync makes, writes and syncs a file. All that came before has to stay then.
func (m *mortal) fsync() {
	if f := m.open(); f != nil && errorOf(f.volume.Fsync(ctx, &fop.FsyncReq{Req: req()})) == nil && !m.c.isDead() {
		m.syncedFiles = append(m.syncedFiles, f.gfid)
	}
}

func (m *mortal) remove() {
	n, ok := m.pick()
	if !ok {
		return
	}
	m.changeBoth("rm "+n.path, func(x xlator.Xlator) error {
		if n.iatt.IsDir() {
			return errorOf(x.Rmdir(ctx, &fop.RmdirReq{Req: m.header(), Parent: n.Parent, Name: n.Name}))
		}
		return errorOf(x.Unlink(ctx, &fop.UnlinkReq{Req: m.header(), Parent: n.Parent, Name: n.Name}))
	})
}

// rename gives a file a new name, perhaps in another directory, or that of another file.
func (m *mortal) rename() {
	from, ok := m.pick()
	to, _ := m.pick()
	if to.iatt.IsDir() || to.iatt.GFID == from.iatt.GFID || m.rng.IntN(2) == 0 {
		to.Link = m.newName()
	}
	if !ok || from.iatt.IsDir() {
		return
	}
	if m.rng.IntN(4) == 0 {
		m.changeDir()
		to.Link = m.newName()
	}
	m.changeBoth("mv "+from.path+" "+to.Name, func(x xlator.Xlator) error {
		return errorOf(x.Rename(ctx, &fop.RenameReq{Req: m.header(), OldParent: from.Parent, OldName: from.Name,
			NewParent: to.Parent, NewName: to.Name}))
	})
}

func (m *mortal) chmod() {
	if n, ok := m.pick(); ok && n.iatt.Type != fop.TypeLink {
		m.chmodOf(n.iatt.GFID)
	}
}

func (m *mortal) chmodOf(g fop.GFID) {
	mode := 0o700 | uint32(m.rng.IntN(0o100))
	m.changeBoth(fmt.Sprintf("chmod %o %s", mode, short(g)), func(x xlator.Xlator) error {
		return errorOf(x.Setattr(ctx, &fop.SetattrReq{Req: m.header(), GFID: g, Valid: fop.SetMode, Mode: mode}))
	})
}

// touch sets the mtime of a file or directory, as tar does.
func (m *mortal) touch() {
	g, when := m.dir, fop.Time{Sec: int64(len(m.states))}
	if n, ok := m.pick(); ok && m.rng.IntN(2) == 0 {
		g = n.iatt.GFID
	}
	m.changeBoth(fmt.Sprint("touch ", short(g)), func(x xlator.Xlator) error {
		return errorOf(x.Setattr(ctx, &fop.SetattrReq{Req: m.header(), GFID: g, Valid: fop.SetMtime, Mtime: when}))
	})
}

// link gives a file another name, in any directory.
func (m *mortal) link() {
	n, ok := m.pick()
	if !ok || m.rng.IntN(2) == 0 {
		return
	}
	m.changeDir()
	l := m.newName()
	m.changeBoth("ln "+n.path+" "+l.Name, func(x xlator.Xlator) error {
		return errorOf(x.Link(ctx, &fop.LinkReq{Req: req(), GFID: n.iatt.GFID, Parent: l.Parent, Name: l.Name}))
	})
}

// reopen opens a file that is there, and keeps it open.
func (m *mortal) reopen() {
	if n, ok := m.pick(); ok && n.iatt.Type == fop.TypeReg {
		q := fop.OpenReq{Req: req(), GFID: n.iatt.GFID, Flags: syscall.O_RDWR | syscall.O_APPEND}
		inModel, _ := m.model.Open(ctx, new(q))
		if inVolume, err := m.c.Open(ctx, new(q)); err == nil {
			m.opened = append(m.opened, &openTwin{q.GFID, inVolume.File, inModel.File})
		}
	}
}

// anything makes one of the changes that a program waits for. It must not overtake those that are on their way.
func (m *mortal) anything() {
	if what, change := m.pickChange(m.names()); !strings.HasPrefix(what, "create") { // that is two changes
		m.changeBoth(what, change)
	}
}

// snapshotOf looks at a whole tree.
func snapshotOf(x xlator.Xlator) snapshot {
	s := snapshot{}
	s.add(x, fop.RootGFID, "")
	return s
}

// add looks at all below a directory.
func (s snapshot) add(x xlator.Xlator, dir fop.GFID, path string) {
	names, err := listAll(x, dir, "", func() {})
	if err != nil {
		s[path+"/"] = err.Error()
	}
	for _, name := range sortedNames(names) {
		r, err := x.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
		if err != nil {
			s[path+"/"+name] = err.Error()
			continue
		}
		a := r.Iatt
		text := fmt.Sprintf("%s %o %d:%d", short(a.GFID), a.Mode, a.UID, a.GID)
		if a.Type == fop.TypeReg {
			content, err := readFile(x, a.GFID)
			text += fmt.Sprintf(" %d %q %v", a.Size, content, err)
		}
		if s[path+"/"+name] = text; a.IsDir() {
			s.add(x, a.GFID, path+"/"+name)
		}
	}
}

// has reports whether an inode has a name.
func (s snapshot) has(g fop.GFID) bool {
	for _, inode := range s {
		if strings.HasPrefix(inode, short(g).String()) {
			return true
		}
	}
	return false
}

func (s snapshot) String() string {
	var lines []string
	for _, path := range slices.Sorted(maps.Keys(s)) {
		lines = append(lines, path+": "+s[path])
	}
	return strings.Join(lines, "\n")
}
