package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestRollingReboot: bricks are offline one after the other, and healing lags behind. A quorum is always there, and no
// change is interrupted. So the volume has to behave exactly like one disk: no error, and the same tree, times
// included. TestReplication cannot ask for that, as its faults excuse many errors.
func TestRollingReboot(t *testing.T) {
	for _, conf := range configs {
		if conf.replicas() == 1 || conf.name == "rebalanced replica 3" { // without movers: distributed replica 3
			continue
		}
		t.Run(conf.name, func(t *testing.T) {
			eachSeed(t, byTier(1, 20, 40), func(t *testing.T, seed uint64) {
				script(t, conf, func(s *sim) { s.newTwins(seed).reboot() })
			})
		})
	}
}

// twins are a volume and one brick in memory, its model. Both get the same changes.
type twins struct {
	s       *sim
	rng     *rand.Rand
	clients []*client
	model   xlator.Xlator
	opened  []*openTwin
	said    []string // what was done, for the report
}

// An openTwin is a file that a program keeps open, in the volume and in the model.
type openTwin struct {
	gfid          fop.GFID
	volume, model xlator.File
}

func (s *sim) newTwins(seed uint64) *twins {
	model, err := mem.New(xlator.Env{}, xlator.Options{}, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	s.seed = int64(seed)
	return &twins{s: s, rng: rand.New(rand.NewPCG(seed, 0)), model: model,
		clients: []*client{s.connect(0), s.connect(1)}}
}

// reboot is the course of one seed.
func (w *twins) reboot() {
	defer w.close()
	w.work(20)
	for range 2 {
		for _, i := range w.pickBricks() {
			w.without(i)
			w.work(w.rng.IntN(4))
		}
		if w.rng.IntN(2) == 0 {
			w.compareAll()
		}
		w.note("# all is healed")
		w.closeFiles()
		time.Sleep(3 * time.Second)
		for set := range max(w.s.conf.sets, 1) {
			w.s.healSet(set)
		}
	}
	w.compareAll()
}

// pickBricks returns the bricks that go offline in turn, all of one set. Of each inode a good copy is always among the
// others. So one data brick stays beside an arbiter, and one brick in a set of two. A dispersed set cannot have more
// stale bricks than its redundancy.
func (w *twins) pickBricks() []int {
	conf := w.s.conf
	first, among := w.rng.IntN(max(conf.sets, 1))*conf.replicas(), []int{w.rng.IntN(2)}
	if conf.arbiter {
		among = append(among, 2)
	} else if conf.redundancy > 1 || conf.redundancy == 0 && conf.replicas() == 3 {
		among = []int{0, 1, 2}
	}
	return []int{first + among[w.rng.IntN(len(among))], first + among[w.rng.IntN(len(among))]}
}

// without works while brick i is offline. Some inodes may be healed meanwhile.
func (w *twins) without(i int) {
	w.pause()
	w.note("# without brick %d", i)
	links := []*link{w.clients[0].links[i], w.clients[1].links[i], w.s.clinks[i]}
	for _, l := range links {
		l.hold()
	}
	w.work(w.rng.IntN(8))
	w.pause()
	w.note("# with all bricks")
	for _, l := range links {
		l.release()
	}
}

// pause lets up to three seconds pass, so that some leases end. Sometimes half of the first set's inodes are healed.
func (w *twins) pause() {
	if w.rng.IntN(3) == 0 {
		w.note("# some are healed")
		w.s.healSome(w.rng)
	}
	time.Sleep(time.Duration(w.rng.IntN(int(3 * time.Second))))
}

func (w *twins) note(format string, args ...any) {
	w.said = append(w.said, fmt.Sprintf(format, args...))
	w.s.logf(format, args...)
}

func (w *twins) close() {
	if t := w.s.t; t.Failed() {
		logTrace(t, w.s.trace)
		t.Logf("seed %d, after\n%s", w.s.seed, strings.Join(w.said, "\n"))
	}
	w.closeFiles()
	for _, c := range w.clients {
		c.Close()
	}
}

func (w *twins) closeFiles() {
	for _, f := range w.opened {
		f.volume.Close()
		f.model.Close()
	}
	w.opened = nil
}

// A treeName is a name in the model.
type treeName struct {
	fop.Link
	path string
	iatt fop.Iatt
}

// names lists the model, the root first.
func (w *twins) names() []treeName {
	all := []treeName{{iatt: fop.Iatt{GFID: fop.RootGFID, Type: fop.TypeDir}}}
	for k := 0; k < len(all); k++ {
		dir := all[k]
		if !dir.iatt.IsDir() {
			continue
		}
		in, _ := listAll(w.model, dir.iatt.GFID, "", func() {})
		for _, name := range slices.Sorted(maps.Keys(in)) {
			r, _ := w.model.Stat(ctx, &fop.StatReq{Req: req(), GFID: in[name]})
			all = append(all, treeName{fop.Link{Parent: dir.iatt.GFID, Name: name}, dir.path + "/" + name, r.Iatt})
		}
	}
	return all
}

// work makes n changes, each by one of the clients. What the model refuses does not count: most of that the kernel
// would never send.
func (w *twins) work(n int) {
	for n > 0 {
		c, names := w.clients[w.rng.IntN(4)/3], w.names()
		time.Sleep(time.Millisecond) // each change has a time of its own
		if w.rng.IntN(8) == 0 {
			w.useOpenFile(c, names[w.rng.IntN(len(names))])
			continue
		}
		what, change := w.pickChange(names)
		if change(w.model) != nil {
			continue
		}
		n--
		w.note("client %d: %s", c.id, what)
		if err := change(c); err != nil {
			w.s.t.Fatalf("%s: %v", what, err)
		}
		if names = w.names(); w.rng.IntN(3) == 0 {
			w.compare(w.clients[w.rng.IntN(2)], names[w.rng.IntN(len(names))])
		}
	}
}

// errorOf drops a reply.
func errorOf[R any](_ R, err error) error { return err }

// pickChange returns a random change, and its description.
func (w *twins) pickChange(names []treeName) (what string, change func(x xlator.Xlator) error) {
	pick := func() treeName { return names[w.rng.IntN(len(names))] }
	old, dir, h, fresh, number := pick(), pick(), req(), gfid(w.rng), w.rng.IntN(100)
	g, to := old.iatt.GFID, fop.Link{Parent: dir.iatt.GFID, Name: string(rune('a' + w.rng.IntN(4)))}
	path := dir.path + "/" + to.Name
	if old.Name == "" && len(names) > 1 && number%4 != 0 {
		return w.pickChange(names)
	}
	switch k := w.rng.IntN(18); {
	case k < 3:
		return "mkdir " + path, func(x xlator.Xlator) error {
			return errorOf(x.Mkdir(ctx, &fop.MkdirReq{Req: h, Parent: to.Parent, Name: to.Name, GFID: fresh,
				Mode: 0o755}))
		}
	case k < 5:
		return "create " + path, func(x xlator.Xlator) error {
			r, err := x.Create(ctx, &fop.CreateReq{Req: h, Parent: to.Parent, Name: to.Name, GFID: fresh, Mode: 0o644,
				Flags: syscall.O_RDWR | syscall.O_CREAT | syscall.O_EXCL})
			if err != nil {
				return err
			}
			defer r.File.Close()
			return errorOf(r.File.Writev(ctx, &fop.WritevReq{Req: h, Data: fmt.Append(nil, number)}))
		}
	case k == 5 && number%2 == 0:
		return "symlink " + path, func(x xlator.Xlator) error {
			return errorOf(x.Symlink(ctx, &fop.SymlinkReq{Req: h, Parent: to.Parent, Name: to.Name, GFID: fresh,
				Target: path}))
		}
	case k == 5:
		return "mkfifo " + path, func(x xlator.Xlator) error {
			return errorOf(x.Mknod(ctx, &fop.MknodReq{Req: h, Parent: to.Parent, Name: to.Name, GFID: fresh,
				Type: fop.TypeFifo, Mode: 0o644}))
		}
	case k < 8:
		return "ln " + old.path + " " + path, func(x xlator.Xlator) error {
			return errorOf(x.Link(ctx, &fop.LinkReq{Req: h, GFID: g, Parent: to.Parent, Name: to.Name}))
		}
	case k < 11:
		flags := []uint32{0, 0, fop.RenameNoReplace, fop.RenameExchange}[number%4]
		if !w.canRename(old, to, flags) {
			return w.pickChange(names)
		}
		return fmt.Sprint("mv ", old.path, " ", path, " with flags ", flags), func(x xlator.Xlator) error {
			return errorOf(x.Rename(ctx, &fop.RenameReq{Req: h, OldParent: old.Parent, OldName: old.Name,
				NewParent: to.Parent, NewName: to.Name, Flags: flags}))
		}
	case k < 13:
		return "rm " + old.path, func(x xlator.Xlator) error {
			if old.iatt.IsDir() {
				return errorOf(x.Rmdir(ctx, &fop.RmdirReq{Req: h, Parent: old.Parent, Name: old.Name}))
			}
			return errorOf(x.Unlink(ctx, &fop.UnlinkReq{Req: h, Parent: old.Parent, Name: old.Name}))
		}
	}
	return w.pickInodeChange(old, h, number)
}

// canRename leaves out what the kernel never sends, a rename between two names of one inode. And a distributed volume
// refuses most exchanges (dht.exchange).
func (w *twins) canRename(old treeName, to fop.Link, flags uint32) bool {
	if flags == fop.RenameExchange && w.s.conf.distributed() {
		return false
	}
	r, err := w.model.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: to.Parent, Name: to.Name})
	return err != nil || r.Iatt.GFID != old.iatt.GFID
}

// pickInodeChange is pickChange for attributes and content.
func (w *twins) pickInodeChange(of treeName, h fop.Req, number int) (what string, change func(x xlator.Xlator) error) {
	g := of.iatt.GFID
	if of.iatt.Type == fop.TypeReg && w.rng.IntN(2) == 0 {
		return w.pickAllocation(of, h)
	}
	switch k := w.rng.IntN(8); {
	case k == 0 && of.iatt.Type != fop.TypeLink:
		mode := 0o700 | uint32(number)
		if of.iatt.IsDir() && number%3 != 0 { // new inodes get its group
			mode |= syscall.S_ISGID
		}
		return fmt.Sprintf("chmod %o %s", mode, of.path), func(x xlator.Xlator) error {
			return errorOf(x.Setattr(ctx, &fop.SetattrReq{Req: h, GFID: g, Valid: fop.SetMode, Mode: mode}))
		}
	case k < 2:
		return "touch -d " + of.path, func(x xlator.Xlator) error {
			return errorOf(x.Setattr(ctx, &fop.SetattrReq{Req: h, GFID: g, Valid: fop.SetMtime,
				Mtime: fop.Time{Sec: int64(1 + number)}}))
		}
	case k == 2:
		return "setxattr " + of.path, func(x xlator.Xlator) error {
			return errorOf(x.Setxattr(ctx, &fop.SetxattrReq{Req: h, GFID: g,
				Xattrs: []fop.Xattr{{Name: "user.x", Value: fmt.Append(nil, number)}}}))
		}
	case k == 3:
		return "removexattr " + of.path, func(x xlator.Xlator) error {
			return errorOf(x.Removexattr(ctx, &fop.RemovexattrReq{Req: h, GFID: g, Names: []string{"user.x"}}))
		}
	case k < 6:
		q := fop.SetattrReq{Req: h, GFID: g, Valid: fop.SetGID, UID: uint32(number), GID: uint32(100 + number)}
		if k == 5 {
			q.Valid |= fop.SetUID
		}
		return "chown " + of.path, func(x xlator.Xlator) error { return errorOf(x.Setattr(ctx, new(q))) }
	}
	return "truncate " + of.path, func(x xlator.Xlator) error {
		return errorOf(x.Truncate(ctx, &fop.TruncateReq{Req: h, GFID: g, Size: uint64(number % 8)}))
	}
}

// pickAllocation is pickChange for fallocate(2): it reserves space, writes zeros, or punches a hole.
func (w *twins) pickAllocation(of treeName, h fop.Req) (what string, change func(x xlator.Xlator) error) {
	const keep, punch, zeros = unix.FALLOC_FL_KEEP_SIZE, unix.FALLOC_FL_PUNCH_HOLE, unix.FALLOC_FL_ZERO_RANGE
	modes := []uint32{0, 0, keep, keep | punch, keep | punch, keep | punch, zeros, zeros | keep}
	places := []int64{0, 1, 4 << 10, 128 << 10, int64(of.iatt.Size), max(int64(of.iatt.Size)-1, 0)}
	lengths := []int64{1, 4 << 10, 5000, 128 << 10}
	q := fop.FallocateReq{Req: h, Mode: modes[w.rng.IntN(len(modes))], Off: places[w.rng.IntN(len(places))],
		Len: lengths[w.rng.IntN(len(lengths))]}
	return fmt.Sprintf("fallocate %s, %d bytes at %d, mode %#x", of.path, q.Len, q.Off, q.Mode),
		func(x xlator.Xlator) error {
			r, err := x.Open(ctx, &fop.OpenReq{Req: h, GFID: of.iatt.GFID, Flags: syscall.O_RDWR})
			if err != nil {
				return err
			}
			defer r.File.Close()
			return errorOf(r.File.Fallocate(ctx, new(q)))
		}
}

// useOpenFile opens a file and keeps it, or appends to one that is kept. A file without a name is left alone: a brick
// loses it with the connection, and nothing heals it.
func (w *twins) useOpenFile(c *client, n treeName) {
	if n.iatt.Type == fop.TypeReg && len(w.opened) < 4 {
		w.note("client %d: open %s as %d", c.id, n.path, len(w.opened))
		q := fop.OpenReq{Req: req(), GFID: n.iatt.GFID, Flags: syscall.O_RDWR | syscall.O_APPEND}
		inModel, _ := w.model.Open(ctx, new(q))
		inVolume, err := c.Open(ctx, new(q))
		if err != nil {
			w.s.t.Fatalf("open %s: %v", n.path, err)
		}
		w.opened = append(w.opened, &openTwin{q.GFID, inVolume.File, inModel.File})
	}
	if len(w.opened) == 0 {
		return
	}
	k, h := w.rng.IntN(len(w.opened)), req()
	f := w.opened[k]
	r, err := w.model.Stat(ctx, &fop.StatReq{Req: h, GFID: f.gfid})
	if err != nil || r.Iatt.Nlink == 0 {
		return
	}
	w.note("append to %d", k)
	for _, to := range []xlator.File{f.model, f.volume} {
		if _, err := to.Writev(ctx, &fop.WritevReq{Req: h, Off: int64(r.Iatt.Size), Data: []byte("+")}); err != nil {
			w.s.t.Fatalf("append to %d: %v", k, err)
		}
	}
}

func (w *twins) compareAll() {
	for _, n := range w.names() {
		w.compare(w.clients[w.rng.IntN(2)], n)
	}
}

// compare checks that a client sees under a name what the model has.
func (w *twins) compare(c *client, n treeName) {
	want, _ := visible(w.model, n)
	if got, err := visible(c, n); got != want {
		w.s.t.Fatalf("client %d sees %s/ as\n%s (%v), want\n%s", c.id, n.path, got, err, want)
	}
}

// visible returns what programs can see of a name and its inode, as far as it can be read.
func visible(x xlator.Xlator, n treeName) (text string, err error) {
	q := &fop.LookupReq{Req: req(), Parent: n.Parent, Name: n.Name}
	if n.Name == "" {
		q.GFID = fop.RootGFID
	}
	r, err := x.Lookup(ctx, q)
	if err != nil {
		return "", err
	}
	a := r.Iatt
	if text = fmt.Sprint(short(a.GFID), " ", a.Type); n.Name != "" {
		text += fmt.Sprintf(" mode %o owner %d:%d mtime %v", a.Mode, a.UID, a.GID, a.Mtime)
	}
	if v, err := x.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: a.GFID, Name: "user.x"}); err == nil {
		text += " xattr " + v.Text()
	} else if fop.Errno(err) != syscall.ENODATA {
		return text, err
	}
	if a.IsDir() {
		names, err := listAll(x, a.GFID, "", func() {})
		return fmt.Sprint(text, " ", names), err
	}
	st, err := x.Stat(ctx, &fop.StatReq{Req: req(), GFID: a.GFID})
	if err != nil {
		return text, err
	}
	text += fmt.Sprint(" size ", a.Size, " links ", a.Nlink, " and by stat ", st.Iatt.Nlink)
	if a.Type != fop.TypeReg {
		return text, nil
	}
	content, err := sparseContent(x, &a)
	return text + content, err
}

// sparseContent returns how many bytes can be read from a file, and those that are not zero, each with its offset.
func sparseContent(x xlator.Xlator, a *fop.Iatt) (string, error) {
	r, err := x.Open(ctx, &fop.OpenReq{Req: req(), GFID: a.GFID})
	if err != nil {
		return "", err
	}
	defer r.File.Close()
	buf := make([]byte, a.Size+1)
	read, err := r.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf})
	if err != nil {
		return "", err
	}
	text := fmt.Sprint(" read ", read.N)
	for off, b := range buf[:read.N] {
		if b != 0 {
			text += fmt.Sprintf(" %d:%c", off, b)
		}
	}
	return text, nil
}
