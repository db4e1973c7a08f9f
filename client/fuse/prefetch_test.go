package fuse

import (
	"context"
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/mem"
	"github.com/gofs/gofs/xlators/xlator"
	gofuse "github.com/hanwen/go-fuse/v2/fuse"
)

// counting counts lookups, and can do something while a directory is listed.
type counting struct {
	xlator.Xlator
	lookups atomic.Int64
	listed  func()
	size    int // of the parts in which directories are listed; 0: as asked for
}

func (c *counting) Lookup(ctx context.Context, q *fop.LookupReq) (*fop.LookupReply, error) {
	c.lookups.Add(1)
	return c.Xlator.Lookup(ctx, q)
}

func (c *counting) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	r, err := c.Xlator.Opendir(ctx, q)
	if err == nil {
		r.Dir = &countedDir{r.Dir, c}
	}
	return r, err
}

type countedDir struct {
	xlator.Dir
	c *counting
}

func (d *countedDir) Readdirp(ctx context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	part := *q
	if d.c.size > 0 {
		part.Size = d.c.size
	}
	r, err := d.Dir.Readdirp(ctx, &part)
	if d.c.listed != nil {
		d.c.listed()
	}
	return r, err
}

// prefetchTest is a bridge, without a kernel, over a directory of files f0 to f49 that
// another client made.
type prefetchTest struct {
	t   *testing.T
	b   *Bridge
	top *counting
}

func newPrefetchTest(t *testing.T) *prefetchTest {
	brick, err := mem.New(xlator.Env{Name: "m"}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	a := &prefetchTest{t: t, top: &counting{Xlator: brick}}
	for i := range 50 {
		r, err := brick.Create(background,
			&fop.CreateReq{Req: anyone(), Parent: fop.RootGFID, Name: fmt.Sprintf("f%d", i),
				GFID: fop.GFID{15: byte(i + 2)}, Mode: 0o644, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		r.File.Close()
	}
	opts := DefaultOptions()
	opts.AttrTimeout, opts.EntryTimeout = time.Hour, time.Hour
	a.b = New(a.top, opts)
	t.Cleanup(func() { a.b.Close(); brick.Close() })
	return a
}

func anyone() fop.Req { return fop.Req{Caller: &fop.Caller{Time: fop.TimeOf(time.Now())}} }

func root() gofuse.InHeader { return gofuse.InHeader{NodeId: gofuse.FUSE_ROOT_ID} }

// lookup returns the answer and whether the bricks were asked.
func (a *prefetchTest) lookup(name string) (gofuse.EntryOut, gofuse.Status, bool) {
	var out gofuse.EntryOut
	h := root()
	before := a.top.lookups.Load()
	st := a.b.Lookup(nil, &h, name, &out)
	return out, st, a.top.lookups.Load() != before
}

// list looks up f0 to f3, which makes the bridge list the directory, and waits for that.
func (a *prefetchTest) list() {
	for i := range prefetchAfter {
		if _, st, asked := a.lookup(fmt.Sprintf("f%d", i)); st != gofuse.OK || !asked {
			a.t.Fatalf("lookup %d: %v, asked: %v", i, st, asked)
		}
	}
	a.b.lists.Wait()
}

func (a *prefetchTest) want(name string, size uint64, status gofuse.Status, asked bool) {
	a.t.Helper()
	out, st, was := a.lookup(name)
	if st != status || st == gofuse.OK && out.Size != size || was != asked {
		a.t.Errorf("lookup of %s: %v, size %d, asked: %v; want %v, %d, %v", name, st, out.Size, was, status, size,
			asked)
	}
}

func (a *prefetchTest) write(name string, data string) {
	a.t.Helper()
	h := root()
	var out gofuse.CreateOut
	if st := a.b.Create(nil, &gofuse.CreateIn{InHeader: h, Flags: syscall.O_RDWR, Mode: 0o644}, name,
		&out); st != gofuse.OK {
		a.t.Fatal(st)
	}
	if _, st := a.b.Write(nil, &gofuse.WriteIn{InHeader: gofuse.InHeader{NodeId: out.NodeId}, Fh: out.Fh},
		[]byte(data)); st != gofuse.OK {
		a.t.Fatal(st)
	}
	a.b.Release(nil, &gofuse.ReleaseIn{Fh: out.Fh})
}

func TestPrefetch(t *testing.T) {
	a := newPrefetchTest(t)
	a.list()
	for i := prefetchAfter; i < 50; i++ {
		a.want(fmt.Sprintf("f%d", i), 0, gofuse.OK, false)
	}
	a.want("f7", 0, gofuse.OK, true) // its answer was used up: the kernel has it
	a.want("other", 0, gofuse.ENOENT, true)
}

// TestPrefetchNames: what this mount did to a name counts, not what was listed.
func TestPrefetchNames(t *testing.T) {
	h := root()
	change := map[string]func(a *prefetchTest) gofuse.Status{
		"unlink": func(a *prefetchTest) gofuse.Status { return a.b.Unlink(nil, &h, "f9") },
		"rename": func(a *prefetchTest) gofuse.Status {
			return a.b.Rename(nil, &gofuse.RenameIn{InHeader: h, Newdir: gofuse.FUSE_ROOT_ID}, "f9", "new")
		},
	}
	for name, do := range change {
		t.Run(name, func(t *testing.T) {
			a := newPrefetchTest(t)
			a.list()
			if st := do(a); st != gofuse.OK {
				t.Fatal(st)
			}
			a.want("f9", 0, gofuse.ENOENT, true)
		})
		t.Run(name+" while listing", func(t *testing.T) {
			a := newPrefetchTest(t)
			a.top.listed = func() {
				if st := do(a); st != gofuse.OK {
					t.Error(st)
				}
			}
			a.list()
			a.want("f9", 0, gofuse.ENOENT, true)
			a.want("f10", 0, gofuse.OK, false)
		})
	}
}

// TestPrefetchAttributes: nor are attributes answered that this mount changed, or that
// are older than what the kernel was told.
func TestPrefetchAttributes(t *testing.T) {
	a := newPrefetchTest(t)
	a.list()
	a.write("f9", "changed")
	a.want("f9", 7, gofuse.OK, true)

	a = newPrefetchTest(t)
	a.top.listed = func() { a.write("f9", "meanwhile") }
	a.list()
	a.want("f9", 9, gofuse.OK, true)

	// The kernel knew the inode under another name of the same, and forgot it.
	a = newPrefetchTest(t)
	a.list()
	n := a.b.nodes.look(fop.GFID{15: 11})
	c := a.b.begin(n)
	a.b.end(n, c, nil)
	a.b.Forget(n.id, 1)
	a.want("f9", 0, gofuse.OK, true)

	// Another client changed it, and the kernel was told.
	a = newPrefetchTest(t)
	a.list()
	n = a.b.nodes.look(fop.GFID{15: 11})
	if _, err := a.top.Truncate(background, &fop.TruncateReq{Req: anyone(), GFID: n.gfid, Size: 5}); err != nil {
		t.Fatal(err)
	}
	var attr gofuse.AttrOut
	if st := a.b.GetAttr(nil, &gofuse.GetAttrIn{InHeader: gofuse.InHeader{NodeId: n.id}}, &attr); st != gofuse.OK ||
		attr.Size != 5 {
		t.Fatalf("getattr: %v, size %d", st, attr.Size)
	}
	a.want("f9", 5, gofuse.OK, true)
}

// TestPrefetchLinks: an inode with several names changes through each of them.
func TestPrefetchLinks(t *testing.T) {
	a := newPrefetchTest(t)
	a.list()
	n := a.b.nodes.look(fop.GFID{15: 11}) // f9
	var out gofuse.EntryOut
	if st := a.b.Link(nil, &gofuse.LinkIn{InHeader: root(), Oldnodeid: n.id}, "second", &out); st != gofuse.OK {
		t.Fatal(st)
	}
	if out, _, asked := a.lookup("f9"); !asked || out.Nlink != 2 {
		t.Errorf("after link(2): %d names, asked: %v", out.Nlink, asked)
	}
}

// TestPrefetchTime: what is answered from a listing may be kept for as much less as it
// is old, and not for ever.
func TestPrefetchTime(t *testing.T) {
	a := newPrefetchTest(t)
	a.list()
	dir := a.b.nodes.get(gofuse.FUSE_ROOT_ID)
	old := func(name string, age time.Duration) {
		f := dir.prefetch.names[name]
		f.asked = f.asked.Add(-age)
		dir.prefetch.names[name] = f
	}
	old("f9", 10*time.Minute)
	if out, _, asked := a.lookup("f9"); asked || out.EntryTimeout() > 50*time.Minute ||
		out.AttrTimeout() > 50*time.Minute {
		t.Errorf("asked: %v; may be kept for %v and %v", asked, out.EntryTimeout(), out.AttrTimeout())
	}
	old("f10", 31*time.Minute)
	a.want("f10", 0, gofuse.OK, true)
	a.b.prefetches.expire(time.Now().Add(time.Hour))
	if len(dir.prefetch.names) > 0 || len(a.b.prefetches.dirs) > 0 {
		t.Error("listings stay when they are too old")
	}
}

// TestPrefetchInVain: a program that looks up a few names of many does not cause ever more listings.
func TestPrefetchInVain(t *testing.T) {
	var a prefetch
	now := time.Now()
	var entries []fop.Dirent
	for i := range 100 {
		entries = append(entries,
			fop.Dirent{Name: fmt.Sprint(i), Off: uint64(i + 1),
				Iatt: fop.Iatt{Type: fop.TypeReg, Nlink: 1, GFID: fop.GFID{15: 1}}})
	}
	lists := 0
	for range 10000 {
		if _, _, list := a.miss(now); list {
			lists++
			a.add(&fop.ReaddirpReply{Entries: entries}, now, 0, time.Second)
		}
	}
	if lists > 12 {
		t.Errorf("%d listings for 10000 lookups in vain", lists)
	}
}

// TestPrefetchAskedAgain: another client replaces a file, and the kernel gets ESTALE for the name that it has. It looks
// the name up again, once. With the same answer the program would get ESTALE.
func TestPrefetchAskedAgain(t *testing.T) {
	a := newPrefetchTest(t)
	a.list()
	if _, err := a.top.Rename(background, &fop.RenameReq{Req: anyone(), OldParent: fop.RootGFID, OldName: "f9",
		NewParent: fop.RootGFID, NewName: "f0"}); err != nil {
		t.Fatal(err)
	}
	if out, st, _ := a.lookup("f0"); st != gofuse.OK || out.Ino != a.b.ino(fop.GFID{15: 11}) {
		t.Errorf("the name leads to inode %d, which is gone; %v", out.Ino, st)
	}
}
