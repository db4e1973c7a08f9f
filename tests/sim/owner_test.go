package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gofs/gofs/tests/sim/scenario"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// freshFor is how long afr may answer from a copy that another client has found to be
// bad meanwhile (afr's constant of the same name): it asks all bricks which copies are good at
// most that often. Programs on one client always see what they did themselves.
const freshFor = 0 * time.Second

// An owner works on its own names and files, and looks at what others have.
type owner struct {
	s     *sim
	c     *client
	id    int
	names names
	files map[scenario.Word]*openFile // by descriptor
	due   time.Duration               // the time of the current step in the scenario
}

// An openFile is a file that an owner has open for changing.
type openFile struct {
	xlator.File
	in     *inode
	append bool
}

// perform executes one step and checks its result.
func (o *owner) perform(st scenario.Step) {
	if what, err := o.attempt(st, o.step); err != nil {
		o.judge(what, err)
	}
}

// attempt executes a step of an owner or a sharer. It returns an error only if the caller still has to judge it.
func (o *owner) attempt(st scenario.Step, do func(scenario.Step) (say, error)) (say, error) {
	if o.c.isDead() {
		return say{}, nil
	}
	o.due = st.At
	began := time.Now()
	what, err := do(st)
	if what.format == "" {
		o.s.logf("%s %v: skipped", st.Actor, untimed(st))
		return what, nil
	}
	took := time.Since(began)
	o.s.logf("%s %s: %v (%v)", st.Actor, what, err, took)
	switch {
	case o.c.isDead():
	case isViolation(err):
		o.s.fail("%s %s: %v", st.Actor, what, err)
	case took > longest:
		o.s.fail("%s %s took %v", st.Actor, what, took)
	default:
		return what, err
	}
	return what, nil
}

// newGFID returns the GFID for what the current step creates. It stays the same when other steps are removed.
func (o *owner) newGFID() fop.GFID { return gfid(o.s.randomFor(o.due)) }

func (o *owner) closeAll() {
	for _, fd := range slices.Sorted(maps.Keys(o.files)) {
		o.close(fd)
	}
}

// judge checks that an error is one that what went wrong in this run can explain.
func (o *owner) judge(what say, err error) {
	switch e := fop.Errno(err); {
	case o.s.small && e == syscall.ENOSPC: // a file without a name cannot move when it outgrows the small brick
	case o.s.calm && (e == syscall.ENOTCONN || e == syscall.EIO || e == syscall.ENOSPC):
		o.s.fail("owner%d %s: %v, but nothing went wrong", o.id, what, err)
	case o.s.masked() && (e == syscall.ENOTCONN || e == syscall.EIO || e == syscall.ENOSPC):
		o.s.fail("owner%d %s: %v, but only one of three bricks failed", o.id, what, err)
	case !o.s.errors && !o.s.small && e == syscall.ENOSPC, !o.s.errors && e == syscall.EIO && !o.s.unclear():
		o.s.fail("owner%d %s: %v, but no disk failed", o.id, what, err)
	}
}

// unclear: two creations of one name that were not acknowledged, on two bricks, are a GFID split-brain until healed. So
// is a rename that one brick did, over what another has still.
func (s *sim) unclear() bool {
	for _, o := range s.owners {
		for _, p := range o.names.places() {
			inodes := slices.DeleteFunc(slices.Clone(o.names.at(p).now()), fop.GFID.IsZero)
			if len(inodes) > 1 {
				return true
			}
		}
	}
	return false
}

// step executes one operation. It returns an empty description if it skips the operation, because the model says that
// its file does not exist or cannot predict its result.
func (o *owner) step(st scenario.Step) (say, error) {
	switch arg := st.Args[0]; st.Verb {
	case "open":
		return o.open(o.target(arg), st.Args[1], st.Has("append"))
	case "close":
		return o.close(arg)
	case "write":
		return o.write(o.files[arg], st.Args[1].Number())
	case "truncate":
		return o.truncate(o.target(arg), st.Args[1].Number())
	case "chmod":
		return o.setattr(o.target(arg), st.Args[1].Mode())
	case "setxattr":
		return o.setxattr(o.target(arg))
	case "read":
		if f := o.files[arg]; f != nil && !st.Has("reopen") {
			return o.read(f.in, f)
		}
		return o.read(o.target(arg), nil)
	case "stat":
		return o.stat(o.target(arg))
	case "list":
		return o.list(o.s.sharedDir(arg), st.Option("pause").Duration())
	}
	return o.namespaceStep(st)
}

// namespaceStep executes an operation whose arguments are one or two paths.
func (o *owner) namespaceStep(st scenario.Step) (say, error) {
	x, p := o.s.locate(st.Args[0])
	y, to := o.s.locate(st.Args[len(st.Args)-1])
	if x == nil || y == nil {
		return say{}, nil
	}
	switch st.Verb {
	case "create":
		return o.create(p, st.Option("as"), st.Has("append"))
	case "mkfifo":
		return o.makeFIFO(p)
	case "mkdir":
		return o.mkdir(p)
	case "unlink", "rmdir":
		return o.remove(p, st.Verb == "rmdir")
	case "rename", "rename-dir":
		return o.rename(p, to, st.Verb == "rename-dir")
	case "link":
		return o.link(o.at(p), to)
	case "lookup":
		return o.lookup(x, p)
	}
	panic("owners cannot " + st.Verb)
}

// sharedDir returns the directory /, /shared0 or /shared1.
func (s *sim) sharedDir(dir scenario.Word) fop.GFID {
	if dir.Kind() == "/shared" {
		return s.shared[1+dir.Number()]
	}
	return fop.RootGFID
}

// locate resolves an owner's path in the model. The owner is nil unless the parent directory certainly exists.
func (s *sim) locate(path scenario.Word) (*owner, place) {
	owners, slash := path.Owners(), strings.LastIndex(string(path), "/")
	if len(owners) == 0 || owners[0] >= len(s.owners) {
		return nil, place{}
	}
	x, parent, name := s.owners[owners[0]], path[:slash], string(path[slash+1:])
	if len(owners) == 1 {
		return x, place{s.sharedDir(parent), name}
	}
	if dir := s.inodeAt(parent); dir != nil && certain(dir, now()) {
		return x, place{dir.gfid, name}
	}
	return nil, place{}
}

// target returns the inode that a descriptor or a path may refer to, or nil.
func (o *owner) target(w scenario.Word) *inode {
	if f := o.files[w]; f != nil {
		return f.in
	}
	return o.s.inodeAt(w)
}

// inodeAt returns what a path leads to, or nil.
func (s *sim) inodeAt(path scenario.Word) *inode {
	if x, p := s.locate(path); x != nil {
		return x.at(p)
	}
	return nil
}

func pick[T any](rng *rand.Rand, s []T) (T, bool) {
	if len(s) == 0 {
		var zero T
		return zero, false
	}
	return s[rng.IntN(len(s))], true
}

// hasDir reports whether a directory has been there for sure since then.
func (s *sim) hasDir(g fop.GFID, since point) bool {
	if slices.Contains(s.shared, g) {
		return true
	}
	in := s.inode(g)
	return in != nil && certain(in, since)
}

func (s *sim) inode(g fop.GFID) *inode {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byGFID[g]
}

// at returns what may be at a place, nil if nothing may.
func (o *owner) at(p place) *inode {
	for _, g := range o.names.at(p).now() {
		if g != none {
			return o.s.inode(g)
		}
	}
	return nil
}

// makeFIFO makes what has no data, and migrates in another way than a file.
func (o *owner) makeFIFO(p place) (say, error) {
	in := newInode(o.newGFID(), fop.TypeFifo, o, 0o644)
	o.s.add(in)
	return says("mkfifo %v = %s", p, short(in.gfid)), o.names.at(p).do(adding(in), o.placed(p, func() error {
		_, err := o.c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: p.dir, Name: p.name, GFID: in.gfid,
			Type: fop.TypeFifo, Mode: 0o644})
		return err
	}))
}

func (o *owner) create(p place, fd scenario.Word, appending bool) (say, error) {
	in := newInode(o.newGFID(), fop.TypeReg, o, 0o644)
	o.s.add(in)
	f := &openFile{in: in, append: appending}
	flags := uint32(syscall.O_RDWR)
	if f.append {
		flags |= syscall.O_APPEND
	}
	what := says("create %v = %s", p, short(in.gfid))
	err := o.names.at(p).doLater(adding(in), func(later fop.Later) error {
		return o.placed(p, func() error {
			r, err := o.c.Create(ctx, &fop.CreateReq{Req: reqLater(in.making(later)), Parent: p.dir, Name: p.name,
				GFID: in.gfid, Mode: 0o644, Flags: flags})
			if err == nil {
				f.File = r.File
			}
			return err
		})()
	})
	if f.File != nil {
		if fd != "" && o.files[fd] == nil {
			o.files[fd] = f
		} else {
			f.Close()
		}
	}
	return what, err
}

func adding(in *inode) change[fop.GFID] {
	return func(g fop.GFID) (fop.GFID, syscall.Errno) {
		if g != none {
			return g, syscall.EEXIST
		}
		return in.gfid, 0
	}
}

func (o *owner) mkdir(p place) (say, error) {
	in := newInode(o.newGFID(), fop.TypeDir, o, 0o755)
	in.madeAt = p
	o.s.add(in)
	return says("mkdir %v = %s", p, short(in.gfid)), o.names.at(p).doLater(adding(in), func(later fop.Later) error {
		return o.placed(p, func() error {
			_, err := o.c.Mkdir(ctx, &fop.MkdirReq{Req: reqLater(in.making(later)), Parent: p.dir, Name: p.name,
				GFID: in.gfid, Mode: 0o755})
			return err
		})()
	})
}

// remove is unlink or rmdir.
func (o *owner) remove(p place, dir bool) (say, error) {
	if o.at(p) == nil {
		return say{}, nil
	}
	if !dir {
		return says("unlink %v", p), o.names.at(p).doLater(removing(o, false), func(later fop.Later) error {
			_, err := o.c.Unlink(ctx, &fop.UnlinkReq{Req: reqLater(later), Parent: p.dir, Name: p.name})
			return err
		})
	}
	var also []syscall.Errno
	if o.perhapsFull(p) {
		also = append(also, syscall.ENOTEMPTY)
	}
	return says("rmdir %v", p), o.names.at(p).doLater(removing(o, true), func(later fop.Later) error {
		_, err := o.c.Rmdir(ctx, &fop.RmdirReq{Req: reqLater(later), Parent: p.dir, Name: p.name})
		return err
	}, also...)
}

func (o *owner) perhapsFull(p place) bool {
	for _, g := range o.names.at(p).now() {
		if _, perhaps := o.names.emptiness(g); perhaps {
			return true
		}
	}
	return false
}

func removing(o *owner, dir bool) change[fop.GFID] {
	return func(g fop.GFID) (fop.GFID, syscall.Errno) {
		if g == none {
			return g, syscall.ENOENT
		}
		if full, _ := o.names.emptiness(g); dir && full {
			return g, syscall.ENOTEMPTY
		}
		return none, 0
	}
}

func (o *owner) rename(from, to place, dir bool) (say, error) {
	if o.at(from) == nil || from == to {
		return say{}, nil
	}
	what := says("rename %v to %v", from, to)
	a, b := o.names.at(from), o.names.at(to)
	var right []syscall.Errno
	moved := slices.DeleteFunc(slices.Clone(a.now()), func(g fop.GFID) bool { return g == none })
	left := []fop.GFID{none}
	for _, g := range moved {
		if slices.Contains(b.now(), g) {
			left = append(left, g) // two names of one file: nothing happens
		}
	}
	if len(moved) < len(a.now()) {
		right = append(right, syscall.ENOENT)
	}
	if dir && o.perhapsFull(to) {
		right = append(right, syscall.ENOTEMPTY)
	}
	if was, is := a.now(), b.now(); !dir && len(was) == 1 && len(is) == 1 && was[0] != is[0] {
		return what, o.renameLater(from, to, was[0])
	}
	eitherA, eitherB := a.begin(left), b.begin(moved)
	_, err := o.c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: from.dir, OldName: from.name, NewParent: to.dir,
		NewName: to.name})
	if err != nil {
		a.end(eitherA)
		b.end(eitherB)
		return what, refusal(err, right)
	}
	replaced := func(g fop.GFID) bool { full, _ := o.names.emptiness(g); return !full }
	if dir && !slices.ContainsFunc(b.now(), replaced) {
		return what, violation("it was acknowledged, but the target is a directory that is not empty")
	}
	a.end(left)
	b.end(moved)
	return what, nil
}

// renameLater renames file g. The answer may come before the bricks do it.
func (o *owner) renameLater(from, to place, g fop.GFID) error {
	leave := func(fop.GFID) (fop.GFID, syscall.Errno) { return none, 0 }
	come := func(fop.GFID) (fop.GFID, syscall.Errno) { return g, 0 }
	return o.names.at(from).doLater(leave, func(left fop.Later) error {
		return o.names.at(to).doLater(come, func(came fop.Later) error {
			later := func(g fop.GFID) func(error) {
				l, c := left(g), came(g)
				return func(err error) { l(err); c(err) }
			}
			_, err := o.c.Rename(ctx, &fop.RenameReq{Req: reqLater(later), OldParent: from.dir, OldName: from.name,
				NewParent: to.dir, NewName: to.name})
			return err
		})
	})
}

func (o *owner) link(in *inode, to place) (say, error) {
	if in == nil || !certain(in, now()) {
		return say{}, nil // a file that is open may be linked though it has lost its last name
	}
	since := o.since(in.owner)
	what := says("link %s as %v", short(in.gfid), to)
	return what, o.names.at(to).doLater(adding(in), func(later fop.Later) error {
		r, err := o.c.Link(ctx, &fop.LinkReq{Req: reqLater(later), GFID: in.gfid, Parent: to.dir, Name: to.name})
		if err != nil {
			return err
		}
		return in.told(since, &r.Iatt)
	})
}

// certain reports whether some name has been the inode's for sure since p.
func certain(in *inode, since point) bool {
	o := in.owner
	for _, p := range o.names.places() {
		if o.names.at(p).always(in.gfid, since) {
			return true
		}
	}
	return false
}

// excuse lets the errors pass that come of the inode's being gone, or perhaps not made.
func excuse(in *inode, since point, err error) error {
	switch e := fop.Errno(err); e {
	case 0, syscall.ENOTCONN, syscall.EIO, syscall.ENOSPC:
	case syscall.ENOENT, syscall.ESTALE, syscall.EBADFD:
		s := in.owner.s
		// a lone brick could not open it anew
		if !certain(in, since) || in.unsentSince(since) || e == syscall.EBADFD && s.conf.replicas() == 1 && s.errors {
			return nil
		}
		return violation("%v, but %v has a name", e, short(in.gfid))
	default:
		return violation("%v on %s", e, short(in.gfid))
	}
	return err
}

func (o *owner) open(in *inode, fd scenario.Word, appending bool) (say, error) {
	if in == nil || in.typ != fop.TypeReg || o.files[fd] != nil {
		return say{}, nil
	}
	f := &openFile{in: in, append: appending}
	flags := uint32(syscall.O_RDWR)
	if f.append {
		flags |= syscall.O_APPEND
	}
	r, err := o.c.Open(ctx, &fop.OpenReq{Req: req(), GFID: f.in.gfid, Flags: flags})
	if err == nil {
		f.File = r.File
		o.files[fd] = f
		return says("open %s", short(f.in.gfid)), f.in.shown(now(), &r.Iatt)
	}
	return says("open %s", short(f.in.gfid)), excuse(f.in, now(), err)
}

func (o *owner) close(fd scenario.Word) (say, error) {
	f := o.files[fd]
	if f == nil {
		return say{}, nil
	}
	delete(o.files, fd)
	return says("close %s", short(f.in.gfid)), f.Close()
}

// stamp is text that no other write has: the time of the step, in microseconds.
func (o *owner) stamp() string { return fmt.Sprintf("<%d>", o.due.Microseconds()) }

func (o *owner) write(f *openFile, off int) (say, error) {
	if f == nil || f.in.data.frozen() {
		return say{}, nil
	}
	text := o.stamp()
	what := says("write %s at %d: %s", short(f.in.gfid), off, text)
	if f.append {
		what = says("append %s: %s", short(f.in.gfid), text)
	}
	return what, o.changed(f.in, func(d string) (string, syscall.Errno) {
		if f.append {
			return d + text, 0
		}
		return written(d, off, text), 0
	}, func(later fop.Later) error {
		r, err := f.Writev(ctx, &fop.WritevReq{Req: reqLater(later), Off: int64(off), Data: []byte(text)})
		if err == nil && r.N != len(text) {
			return violation("wrote %d of %d bytes", r.N, len(text))
		}
		return err
	})
}

// changed runs a change of data.
func (o *owner) changed(in *inode, c change[string], op func(later fop.Later) error) error {
	return changedIn(in, in.data, c, op)
}

// changedIn runs a change of an inode; one that may be gone may answer so.
func changedIn[S comparable](in *inode, h *history[S], c change[S], op func(later fop.Later) error) error {
	var gone error
	err := h.doLater(c, func(later fop.Later) error {
		err := op(later)
		switch excused := excuse(in, now(), err); {
		case excused == nil && err != nil:
			gone = err
			return syscall.ENOTCONN
		default:
			return excused
		}
	})
	if gone != nil {
		return nil
	}
	return err
}

func (o *owner) truncate(in *inode, size int) (say, error) {
	if in == nil || in.typ != fop.TypeReg || in.data.frozen() {
		return say{}, nil
	}
	return says("truncate %s to %d", short(in.gfid), size), o.changed(in, func(d string) (string, syscall.Errno) {
		return truncated(d, size), 0
	}, func(fop.Later) error {
		_, err := o.c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: in.gfid, Size: uint64(size)})
		return err
	})
}

// changedAttrs is changed for attributes.
func (o *owner) changedAttrs(in *inode, c change[attrs], op func(later fop.Later) error) error {
	return changedIn(in, in.attrs, c, op)
}

func (o *owner) setattr(in *inode, mode uint32) (say, error) {
	if in == nil || in.attrs.frozen() {
		return say{}, nil
	}
	return says("setattr %s mode %o", short(in.gfid), mode), o.changedAttrs(in, func(a attrs) (attrs, syscall.Errno) {
		a.mode = mode
		return a, 0
	}, func(later fop.Later) error {
		since := o.since(in.owner)
		r, err := o.c.Setattr(ctx, &fop.SetattrReq{Req: reqLater(later), GFID: in.gfid, Valid: fop.SetMode, Mode: mode})
		if err != nil {
			return err
		}
		return in.told(since, &r.Post)
	})
}

func (o *owner) setxattr(in *inode) (say, error) {
	if in == nil || in.attrs.frozen() {
		return say{}, nil
	}
	v := o.stamp()
	return says("setxattr %s %s", short(in.gfid), v), o.changedAttrs(in, func(a attrs) (attrs, syscall.Errno) {
		a.xattr = v
		return a, 0
	}, func(fop.Later) error {
		since := o.since(in.owner)
		r, err := o.c.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: in.gfid,
			Xattrs: []fop.Xattr{{Name: "user.x", Value: []byte(v)}}})
		if err != nil {
			return err
		}
		return in.told(since, &r.Post)
	})
}

// since is from when on a state of another owner's things may be seen.
func (o *owner) since(x *owner) point {
	if x.c == o.c {
		return now()
	}
	return point{at: time.Now().Add(-freshFor)}
}

// read reads a whole file, through f or, if that is nil, through a new descriptor.
func (o *owner) read(in *inode, f xlator.File) (say, error) {
	if in == nil || in.typ != fop.TypeReg {
		return say{}, nil
	}
	what := says("read %s", short(in.gfid))
	since := o.since(in.owner)
	if f == nil {
		r, err := o.c.Open(ctx, &fop.OpenReq{Req: req(), GFID: in.gfid})
		if err != nil {
			return what, excuse(in, since, err)
		}
		defer r.File.Close()
		f = r.File
		since = o.since(in.owner)
	}
	buf := make([]byte, 4096)
	r, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf})
	if err != nil {
		return what, excuse(in, since, err)
	}
	got := string(buf[:r.N])
	may := in.data.since(since)
	if !slices.Contains(may, got) && (in.owner.c == o.c || !mixed(got, may)) {
		return what, violation("read %q of %s, want one of %q", got, short(in.gfid), may)
	}
	return says("read %s = %q", short(in.gfid), got), nil
}

// mixed reports whether every byte, and the length, is from some possibility. A copy that
// has missed one change takes the next ones, so that within freshFor another client may
// see the later without the earlier.
func mixed(got string, may []string) bool {
	if !slices.ContainsFunc(may, func(m string) bool { return len(m) == len(got) }) {
		return false
	}
	for i := range len(got) {
		if !slices.ContainsFunc(may, func(m string) bool { return i < len(m) && m[i] == got[i] }) {
			return false
		}
	}
	return true
}

func (o *owner) stat(in *inode) (say, error) {
	if in == nil {
		return say{}, nil
	}
	what, since := says("stat %s", short(in.gfid)), o.since(in.owner)
	r, err := o.c.Stat(ctx, &fop.StatReq{Req: req(), GFID: in.gfid})
	if err != nil {
		return what, excuse(in, since, err)
	}
	// those copies may be offline that saw the last change
	if in.typ == fop.TypeDir && o.s.conf.replicas() == 1 && !o.s.calm {
		return what, nil
	}
	return what, in.shown(since, &r.Iatt)
}

// shown checks what was answered about an inode, if anything was.
func (in *inode) shown(since point, a *fop.Iatt) error {
	if a.Known() && !slices.ContainsFunc(in.attrs.since(since), func(b attrs) bool { return b.mode == a.Mode }) {
		return violation("mode is %o, want one of %v", a.Mode, in.attrs.since(since))
	}
	return in.told(since, a)
}

// told is shown for a change of attributes: of the size only.
func (in *inode) told(since point, a *fop.Iatt) error {
	if in.typ != fop.TypeReg || !a.Known() || slices.ContainsFunc(in.data.since(since), func(d string) bool {
		return len(d) == int(a.Size)
	}) {
		return nil
	}
	return violation("size is %d, want that of one of %q", a.Size, in.data.since(since))
}

// lookup looks at a name of some owner, which may or may not be there.
func (o *owner) lookup(x *owner, p place) (say, error) {
	if o.c != x.c && !o.findsBufferedDir(p.dir) {
		return say{}, nil
	}
	since := o.since(x)
	r, err := o.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: p.dir, Name: p.name})
	what := says("lookup %v", p)
	return what, x.seen(p, since, r, err, o.s)
}

// findsBufferedDir looks a directory up by its name, if its mkdir was buffered. Bricks recall its creator's
// delegation for that name only. A lookup by a GFID from the model, which no other client could know, would miss new
// files in it. It returns false if the directory was not found where it was made.
func (o *owner) findsBufferedDir(dir fop.GFID) bool {
	in := o.s.inode(dir)
	if in == nil || !in.wasBuffered() {
		return true
	}
	if !o.findsBufferedDir(in.madeAt.dir) {
		return false
	}
	r, err := o.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: in.madeAt.dir, Name: in.madeAt.name})
	return err == nil && r.Iatt.GFID == dir
}

// seen checks what a lookup of one of the owner's names said.
func (o *owner) seen(p place, since point, r *fop.LookupReply, err error, s *sim) error {
	may := o.names.at(p).since(since)
	got := none
	switch e := fop.Errno(err); e {
	case 0:
		got = r.Iatt.GFID
	case syscall.ENOENT:
	case syscall.ESTALE:
		if s.hasDir(p.dir, since) {
			return violation("%v", e)
		}
	case syscall.ENOTCONN, syscall.EIO:
		return err
	default:
		return violation("%v", e)
	}
	if !slices.Contains(may, got) {
		return violation("%v is %s, want one of %v", p, short(got), shorts(may))
	}
	if got != none {
		return s.inode(got).shown(since, &r.Iatt)
	}
	return nil
}

// list lists a shared directory in small pieces and checks the owner's own names.
func (o *owner) list(d fop.GFID, pause time.Duration) (say, error) {
	what := says("list %s", short(d))
	got, err := listAll(o.c, d, fmt.Sprintf("o%d.", o.id), func() { time.Sleep(pause) })
	if err != nil {
		return what, err
	}
	return what, o.listed(d, got)
}

// listAll lists a directory. Names that begin with still, which are not changed meanwhile,
// may not be listed twice; others may, if they were made anew.
func listAll(x xlator.Xlator, d fop.GFID, still string, between func()) (map[string]fop.GFID, error) {
	r, err := x.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: d})
	if err != nil {
		return nil, err
	}
	defer r.Dir.Close()
	got := map[string]fop.GFID{}
	for off := uint64(0); ; {
		l, err := r.Dir.Readdirp(ctx, &fop.ReaddirpReq{Req: req(), Off: off, Size: 150})
		if err != nil {
			return nil, err
		}
		for _, e := range l.Entries {
			if _, twice := got[e.Name]; twice && strings.HasPrefix(e.Name, still) {
				return nil, violation("%s is listed twice", e.Name)
			}
			got[e.Name], off = e.Iatt.GFID, e.Off
		}
		if l.EOF {
			return got, nil
		}
		if len(l.Entries) == 0 {
			return nil, violation("a listing goes on without entries")
		}
		between()
	}
}

// listed checks the owner's names in a directory. (Pieces of a listing may come from
// different bricks; each name is judged alone.)
func (o *owner) listed(d fop.GFID, got map[string]fop.GFID) error {
	known := map[string]bool{}
	for _, p := range o.names.places() {
		if p.dir != d {
			continue
		}
		known[p.name] = true
		if may := o.names.at(p).now(); !slices.Contains(may, got[p.name]) {
			return violation("%v is listed as %s, want one of %v", p, short(got[p.name]), shorts(may))
		}
	}
	for name := range got {
		if strings.HasPrefix(name, fmt.Sprintf("o%d.", o.id)) && !known[name] {
			return violation("%s in %s is listed, but was never there", name, short(d))
		}
	}
	return nil
}
