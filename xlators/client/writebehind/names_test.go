package writebehind

import (
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// namesToo is replicas that lets namespace operations be buffered, too.
type namesToo struct{ *replicas }

func allow(post *fop.Iatt) { post.Flags |= fop.IattWriteDelegated | fop.IattNoXattrs }

func (n namesToo) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	time.Sleep(n.delay)
	r, err := n.replicas.Create(ctx, q)
	if err == nil {
		r.Iatt.Flags |= fop.IattReadDelegated | fop.IattNoXattrs
		allow(&r.PostDir)
	}
	return r, err
}

func (n namesToo) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	time.Sleep(n.delay)
	r, err := n.replicas.Mknod(ctx, q)
	if err == nil {
		r.Iatt.Flags |= fop.IattReadDelegated | fop.IattNoXattrs | fop.IattWriteDelegated
		allow(&r.PostDir)
	}
	return r, err
}

func (n namesToo) Link(ctx context.Context, q *fop.LinkReq) (*fop.EntryReply, error) {
	time.Sleep(n.delay)
	r, err := n.replicas.Link(ctx, q)
	if err == nil {
		allow(&r.PostDir)
	}
	return r, err
}

func (n namesToo) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	time.Sleep(n.delay)
	r, err := n.replicas.Unlink(ctx, q)
	if err == nil {
		allow(&r.PostDir)
	}
	return r, err
}

func (n namesToo) Rename(ctx context.Context, q *fop.RenameReq) (*fop.RenameReply, error) {
	time.Sleep(n.delay)
	r, err := n.replicas.Rename(ctx, q)
	if err == nil {
		allow(&r.PostOldDir)
		allow(&r.PostNewDir)
	}
	return r, err
}

// A program that has files open sees their names come and go, though the bricks have that later: nlink is right at
// once.
func TestNamesOfOpenFiles(t *testing.T) {
	brick := newBrick(t)
	for seed := range uint64(60) {
		p, r := newNamer(t, brick, seed)
		r.delay = 100 * time.Microsecond
		for range 60 {
			if err := p.step(); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		if p.buffered < 20 || p.lost != nil {
			t.Errorf("seed %d: %d changes were buffered, lost %v", seed, p.buffered, p.lost)
		}
		for _, f := range p.files {
			f.file.Close()
		}
		for name := range p.has {
			if err := p.unlink(name); err != nil {
				t.Fatal(err)
			}
		}
		p.b.finish()
	}
}

// A program writes a new file, and renames it over the old one. If the data does not come to the brick, the old one
// stays.
func TestLostDataReplacesNothing(t *testing.T) {
	brick := newBrick(t)
	p, r := newNamer(t, brick, 0)
	for _, name := range []string{"old", "new"} {
		if err := p.create(name); err != nil {
			t.Fatal(err)
		}
	}
	p.b.finish()
	r.delay = 10 * time.Millisecond // so that the rename comes meanwhile
	r.fails = syscall.EIO
	buffered := p.buffered
	p.write(p.files[1].file, 0, "text")
	if err := p.rename("new", "old"); err != nil || p.buffered != buffered+2 {
		t.Fatalf("%d changes were buffered, %v", p.buffered-buffered, err)
	}
	p.b.finish()
	l, err := brick.Lookup(ctx, &fop.LookupReq{Req: p.req(), Parent: fop.RootGFID, Name: "old"})
	if err != nil || l.Iatt.GFID != p.files[0].iatt.GFID || p.lost != syscall.EIO {
		t.Errorf("the old file's place has %v, %v; the program heard of %v", l, err, p.lost)
	}
	for _, f := range p.files {
		f.file.Close()
	}
}

// A program keeps the old file under another name, and puts a new one in its place. What it appended to the old one
// before is lost; the rest of it is not.
func TestLostDataKeepsTheBackup(t *testing.T) {
	brick := newBrick(t)
	p, r := newNamer(t, brick, 0)
	for _, name := range []string{"f", "new"} {
		if err := p.create(name); err != nil {
			t.Fatal(err)
		}
	}
	old := p.files[0]
	p.write(old.file, 0, "text")
	old.size = 4
	p.b.finish()
	r.delay = 10 * time.Millisecond
	r.fails = syscall.EIO
	p.write(old.file, 4, "more")
	for _, names := range [][2]string{{"f", "f~"}, {"new", "f"}} {
		if err := p.rename(names[0], names[1]); err != nil {
			t.Fatal(err)
		}
	}
	p.b.finish()
	l, err := brick.Lookup(ctx, &fop.LookupReq{Req: p.req(), Parent: fop.RootGFID, Name: "f~"})
	if err != nil || l.Iatt.GFID != old.iatt.GFID || l.Iatt.Size != 4 {
		t.Errorf("the backup is %+v, %v", l, err)
	}
	for _, f := range p.files {
		f.file.Close()
	}
}

// A rename that waits for the bricks fails if the file's data is lost meanwhile.
func TestLostDataFailsRename(t *testing.T) {
	brick := newBrick(t)
	p, r := newNamer(t, brick, 0)
	if err := p.create("new"); err != nil {
		t.Fatal(err)
	}
	p.b.finish()
	r.delay = 10 * time.Millisecond
	r.fails = syscall.EIO
	f := p.files[0]
	p.write(f.file, 0, "text")
	q := &fop.RenameReq{Req: p.req(), OldParent: fop.RootGFID, OldName: "new", NewParent: fop.RootGFID, NewName: "old",
		Was: p.known(f)}
	q.Later = nil // as where namespace operations are not buffered
	if _, err := p.b.Rename(ctx, q); err != syscall.EIO {
		t.Errorf("the rename of a file without its data: %v", err)
	}
	f.file.Close()
}

// A directory keeps the time that programs were told when a file was made in it, whatever is written to that later.
func TestTimeOfDirectory(t *testing.T) {
	brick := newBrick(t)
	synctest.Test(t, func(t *testing.T) {
		p, _ := newNamer(t, brick, 0)
		p.clock = 1 << 31 // after the directory was made
		for _, name := range []string{"first", "early"} {
			if err := p.create(name); err != nil {
				t.Fatal(err)
			}
			f := p.has[name]
			p.write(f.file, 0, "later")
			f.file.Close()
			p.b.finish()
			r, err := brick.Stat(ctx, &fop.StatReq{Req: p.req(), GFID: fop.RootGFID})
			if err != nil || r.Iatt.Mtime != f.iatt.Mtime {
				t.Errorf("%s was made at %v; the directory: %+v, %v", name, f.iatt.Mtime, r, err)
			}
		}
	})
}

// newNamer makes a program over a brick whose changes may all be buffered.
func newNamer(t *testing.T, brick xlator.Xlator, seed uint64) (*namer, *replicas) {
	t.Helper()
	_, r := over(t, brick)
	x, err := New(xlator.Env{}, nil, []xlator.Xlator{namesToo{r}})
	if err != nil {
		t.Fatal(err)
	}
	b := x.(*writeBehind)
	b.accounts[0] = account{left: fop.Space{Bytes: 1 << 40, Inodes: 1 << 40}}
	return &namer{user: user{t: t, b: b}, rng: rand.New(rand.NewPCG(seed, 1)), has: map[string]*named{}}, r
}

// named is a file that is open, and has as many names as the model says.
type named struct {
	iatt fop.Iatt // of the last answer
	file xlator.File
	size int
	link uint32
}

// namer is a program that makes, moves and removes names of files, and looks at the files.
type namer struct {
	user
	rng   *rand.Rand
	has   map[string]*named // by name
	files []*named
}

func (p *namer) step() error {
	name, other := fmt.Sprint("f", p.rng.IntN(4)), fmt.Sprint("f", p.rng.IntN(4))
	f, over := p.has[name], p.has[other]
	var err error
	switch what := p.rng.IntN(6); {
	case f == nil:
		err = p.create(name)
	case what == 0:
		err = p.unlink(name)
	case what == 1 && over == nil:
		err = p.link(name, other)
	case what == 2 || what == 3:
		if over != f {
			err = p.rename(name, other)
		}
	default:
		p.write(f.file, int64(f.size), "text")
		f.size += 4
	}
	if err != nil {
		return err
	}
	f = p.files[p.rng.IntN(len(p.files))]
	r, err := p.b.Stat(ctx, &fop.StatReq{Req: p.req(), GFID: f.iatt.GFID})
	if err != nil {
		return fmt.Errorf("stat of an open file with %d names: %w", f.link, err)
	}
	if r.Iatt.Nlink != f.link || int(r.Iatt.Size) != f.size {
		return fmt.Errorf("a file of %d bytes with %d names has %d and %d", f.size, f.link, r.Iatt.Size, r.Iatt.Nlink)
	}
	f.iatt = r.Iatt
	return nil
}

func (p *namer) link(from, to string) error {
	f := p.has[from]
	_, err := p.b.Link(ctx, &fop.LinkReq{Req: p.req(), Parent: fop.RootGFID, Name: to, GFID: f.iatt.GFID,
		Was:  p.known(f),
		From: fop.Link{Parent: fop.RootGFID, Name: from}, NameFree: true})
	if err == nil {
		p.has[to] = f
		f.link++
	}
	return err
}

func (p *namer) create(name string) error {
	r, err := p.b.Create(ctx, &fop.CreateReq{Req: p.req(), Parent: fop.RootGFID, Name: name, GFID: fop.NewGFID(),
		Mode: 0o644, Flags: syscall.O_RDWR, NameFree: true})
	if err != nil {
		return err
	}
	f := &named{iatt: r.Iatt, file: r.File, link: 1}
	p.files = append(p.files, f)
	p.has[name] = f
	return nil
}

func (p *namer) unlink(name string) error {
	f := p.has[name]
	_, err := p.b.Unlink(ctx, &fop.UnlinkReq{Req: p.req(), Parent: fop.RootGFID, Name: name, Was: p.known(f)})
	delete(p.has, name)
	f.link--
	return err
}

func (p *namer) rename(from, to string) error {
	f, over := p.has[from], p.has[to]
	q := &fop.RenameReq{Req: p.req(), OldParent: fop.RootGFID, OldName: from, NewParent: fop.RootGFID, NewName: to,
		Was: p.known(f), NameFree: over == nil}
	if over != nil {
		q.Over = p.known(over)
		over.link--
	}
	_, err := p.b.Rename(ctx, q)
	delete(p.has, from)
	p.has[to] = f
	return err
}

// known is what a mount knows of a file that it has looked up.
func (p *namer) known(f *named) fop.Iatt {
	a := f.iatt
	a.Nlink = f.link
	return a
}

// TestLookupOfBusyDirectory: a lookup tells of a directory as programs know it, with the names that are on their way.
func TestLookupOfBusyDirectory(t *testing.T) {
	brick := newBrick(t)
	synctest.Test(t, func(t *testing.T) {
		p, r := newNamer(t, brick, 0)
		p.clock = 1 << 31
		p.create("first")
		p.b.finish()
		r.delay = time.Second
		p.create("early")
		want := p.has["early"].iatt.Mtime
		l, err := p.b.Lookup(ctx, &fop.LookupReq{Req: p.req(), Parent: fop.RootGFID, Name: "first"})
		if err != nil || l.Parent.Known() && l.Parent.Mtime != want {
			t.Errorf("the directory's mtime is %v, programs were told %v: %v", l.Parent.Mtime, want, err)
		}
		for _, f := range p.files {
			f.file.Close()
		}
		p.b.finish()
	})
}
