package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gofs/gofs/tests/sim/scenario"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// A dense is one run of a sequential scenario. In the end healing has to finish, no name may be lost whose removal was
// never attempted, and no file may have outdated content.
type dense struct {
	s      *sim
	c      *client
	inodes []*denseInode                // the first is the root
	names  map[scenario.Word]*denseName // all that were ever used
	writes int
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
	gone   bool          // its removal was acknowledged
}

// errSkipped is the result of a step whose file or directory does not exist.
var errSkipped = errors.New("skipped")

func (s *sim) runSequential(steps []scenario.Step) {
	d := &dense{s: s, c: s.connect(0), inodes: []*denseInode{{gfid: fop.RootGFID, label: "/", isDir: true}},
		names: map[scenario.Word]*denseName{}}
	for _, st := range steps {
		d.perform(st)
	}
	d.c.Close()
	time.Sleep(10 * time.Second)
	for _, in := range d.inodes {
		s.show(in.gfid)
	}
	if s.healAll(); !s.hasFailed() {
		s.checkEqual(0)
		d.check()
	}
}

// perform executes one step under its faults.
func (d *dense) perform(st scenario.Step) {
	change := func() {
		defer d.interrupt(st)()
		d.s.logf("%v: %v", st, d.change(st))
		if st.Has("no-blame") {
			time.Sleep(10 * time.Second) // the leases expire
		}
	}
	switch offline := st.Option("offline"); {
	case st.Verb == "heal":
		d.heal(st)
	case offline != "":
		d.s.withoutReplica(d.c, offline.Number(), change)
	default:
		change()
	}
}

// interrupt makes some bricks refuse to link, rename and remove. With no-blame the client cannot record that
// afterwards, as if it had crashed.
func (d *dense) interrupt(st scenario.Step) (restore func()) {
	var sent atomic.Bool
	for i, l := range d.c.links {
		l.misbehave(interrupting(func(op fop.Fop, _ any) (a faults.Action) {
			if slices.Contains([]fop.Fop{fop.OpRename, fop.OpUnlink, fop.OpRmdir, fop.OpLink}, op) {
				sent.Store(true)
				if slices.Contains(st.Option("fails-on").Numbers(), i) {
					a.Err = syscall.EIO
				}
			} else if op == fop.OpXattrop && sent.Load() && st.Has("no-blame") {
				a.Err = syscall.EIO
			}
			return a
		}))
	}
	return func() {
		for _, l := range d.c.links {
			l.misbehave(nil)
		}
	}
}

func (d *dense) heal(st scenario.Step) {
	in := d.labelled(string(st.Args[0]))
	if in == nil {
		d.s.logf("%v: %v", st, errSkipped)
		return
	}
	for _, i := range st.Option("offline").Numbers() {
		d.s.clinks[i].hold()
		defer d.s.clinks[i].release()
	}
	o, err := d.s.confirmer.Inode(ctx, in.gfid)
	d.s.logf("%v: %v, %v", st, o.Kind, err)
}

// change looks up the name that a step is about, as the kernel would, and then performs the operation.
func (d *dense) change(st scenario.Step) error {
	if st.Verb == "create" || st.Verb == "mkdir" {
		return d.create(d.newName(st.Args[0]), st.Verb == "mkdir")
	}
	n := d.names[st.Args[0]]
	in, err := d.lookup(n)
	switch {
	case err != nil || st.Verb == "lookup":
		return err
	case st.Verb == "remove":
		return d.remove(n, in)
	case st.Verb == "rename":
		return d.rename(n, in, st.Args[1])
	case in.isDir:
		return errSkipped
	case st.Verb == "link":
		return d.link(in, d.newName(st.Args[1]))
	}
	return d.write(in)
}

func (d *dense) lookup(n *denseName) (*denseInode, error) {
	if n == nil || n.gone {
		return nil, errSkipped
	}
	r, err := d.c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: n.dir.gfid, Name: n.name})
	if err != nil {
		return nil, err
	}
	return d.inode(r.Iatt.GFID), nil
}

func (d *dense) inode(g fop.GFID) *denseInode {
	return d.inodes[slices.IndexFunc(d.inodes, func(in *denseInode) bool { return in.gfid == g })]
}

// labelled returns the inode that was created with this name, or nil.
func (d *dense) labelled(label string) *denseInode {
	if i := slices.IndexFunc(d.inodes, func(in *denseInode) bool { return in.label == label }); i >= 0 {
		return d.inodes[i]
	}
	return nil
}

// newName returns the name for an entry such as d1/f2. It returns nil if that was used before or has no directory.
func (d *dense) newName(entry scenario.Word) *denseName {
	parent, name, _ := strings.Cut(string(entry), "/")
	dir := d.labelled(cmp.Or(parent, "/"))
	if dir == nil || !dir.isDir || d.names[entry] != nil {
		return nil
	}
	d.names[entry] = &denseName{dir: dir, name: name}
	return d.names[entry]
}

// mayHappen reports whether a change with this result may have been made.
func mayHappen(err error) bool { return err == nil || fop.IsDown(err) || fop.Errno(err) == syscall.EIO }

// unsettle notes that the inodes of a name may have lost it.
func (n *denseName) unsettle() {
	for _, in := range n.inodes {
		in.sure--
	}
}

func (d *dense) create(n *denseName, isDir bool) (err error) {
	if n == nil || d.labelled(n.name) != nil {
		return errSkipped
	}
	in := &denseInode{gfid: gfid(d.s.randomFor(n.name)), label: n.name, isDir: isDir, texts: []string{""}}
	d.s.logf("%s is %s", in.label, short(in.gfid))
	d.inodes = append(d.inodes, in)
	if isDir {
		_, err = d.c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: n.dir.gfid, Name: n.name, GFID: in.gfid, Mode: 0o755})
	} else {
		_, err = d.c.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: n.dir.gfid, Name: n.name, GFID: in.gfid,
			Type: fop.TypeReg, Mode: 0o644})
	}
	if n.inodes = append(n.inodes, in); err == nil {
		in.sure++
	}
	return err
}

func (d *dense) write(in *denseInode) error {
	d.writes++
	text := fmt.Sprintf("t%02d", d.writes)
	err := writeText(d.c, in.gfid, text)
	if err == nil {
		in.texts = nil
	}
	in.texts = append(in.texts, text)
	return err
}

func (d *dense) link(in *denseInode, n *denseName) (err error) {
	if n == nil {
		return errSkipped
	}
	_, err = d.c.Link(ctx, &fop.LinkReq{Req: req(), GFID: in.gfid, Parent: n.dir.gfid, Name: n.name})
	if n.inodes = append(n.inodes, in); err == nil {
		in.sure++
	}
	return err
}

func (d *dense) remove(n *denseName, in *denseInode) error {
	err := removeName(d.c, fop.Link{Parent: n.dir.gfid, Name: n.name}, in.isDir)
	if mayHappen(err) {
		n.unsettle()
	}
	if err == nil {
		n.gone = true
	}
	return err
}

// rename moves an inode to a new name, or over another one of its type.
func (d *dense) rename(from *denseName, in *denseInode, target scenario.Word) (err error) {
	to := d.names[target]
	if to == nil {
		to = d.newName(target)
	} else if old, err := d.lookup(to); err != nil || old == in || old.isDir != in.isDir {
		return errSkipped
	}
	if to == nil || to.dir == in { // the kernel refuses to move a directory into itself
		return errSkipped
	}
	_, err = d.c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: from.dir.gfid, OldName: from.name,
		NewParent: to.dir.gfid, NewName: to.name})
	if mayHappen(err) {
		to.unsettle()
		to.inodes = append(to.inodes, from.inodes...)
	}
	if err == nil {
		from.gone = true
	}
	return err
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
		for _, name := range sortedNames(names) {
			g := names[name]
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
