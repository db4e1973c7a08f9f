package mdcache

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/brick/upcall"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

// link is a connection to the one brick that a client has. It acknowledges callbacks, and counts requests.
type link struct {
	*faults.Faults
	asked atomic.Int64
	terms atomic.Uint64 // how many have ended
}

func (l *link) DelegationTerm() (uint64, bool) { return 1 + l.terms.Load(), true }

func (l *link) RecallsSince(fop.Sets) (uint64, bool) { return l.DelegationTerm() }

func (*link) Quota(context.Context, *fop.QuotaReq) (*fop.QuotaReply, error) {
	return &fop.QuotaReply{}, nil
}

func (*link) Delegate(context.Context, *fop.DelegateReq) (*fop.Answer, error) {
	return &fop.Answer{}, nil
}

func (l *link) Watch(f func(xlator.Event)) {
	l.Faults.Watch(func(e xlator.Event) {
		e.Before = &sync.WaitGroup{}
		if f(e); e.Callback == 0 {
			return
		}
		go func() {
			e.Before.Wait()
			l.Faults.Brick().Ack(context.Background(), &fop.AckReq{Req: req(), Callback: e.Callback})
		}()
	})
}

func newBrick(t testing.TB) xlator.Xlator {
	t.Helper()
	m, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	b, err := upcall.New(xlator.Env{}, nil, []xlator.Xlator{m})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func connect(t testing.TB, brick xlator.Xlator, client uint64) (*cache, *link) {
	t.Helper()
	f, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{brick})
	if err != nil {
		t.Fatal(err)
	}
	l := &link{Faults: f.(*faults.Faults)}
	l.SetClient(client)
	l.SetRule(func(fop.Fop, any) faults.Action { l.asked.Add(1); return faults.Action{} })
	x, err := New(xlator.Env{}, nil, []xlator.Xlator{l})
	if err != nil {
		t.Fatal(err)
	}
	return x.(*cache), l
}

func TestConformance(t *testing.T) {
	xlatortest.Run(t, func(t *testing.T) xlator.Xlator {
		c, _ := connect(t, newBrick(t), 1)
		return c
	}, xlatortest.DirectIO, xlatortest.HiddenNames, xlatortest.ACL)
}

func req() fop.Req {
	return fop.Req{Caller: &fop.Caller{UID: 7, GID: 8, PID: 9, Time: fop.Time{Sec: 1 << 30}}}
}

// TestNothingStale has several clients change a small tree, one after the other. After each change all of them see of
// every name and inode what the brick has.
func TestNothingStale(t *testing.T) {
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 0))
		brick := newBrick(t)
		w := &tree{t: t, brick: brick, rng: rng, dirs: []fop.GFID{fop.RootGFID}}
		for i := range 3 {
			c, _ := connect(t, brick, uint64(i+1))
			w.clients = append(w.clients, c)
		}
		for step := range 60 {
			what, err := w.change()
			if w.check(fmt.Sprintf("seed %d, step %d: after %s: %v", seed, step, what, err)); t.Failed() {
				return
			}
		}
	}
}

type tree struct {
	t       *testing.T
	brick   xlator.Xlator
	clients []*cache
	rng     *rand.Rand
	dirs    []fop.GFID
	inodes  []fop.GFID
}

func pick[T any](rng *rand.Rand, of []T) T { return of[rng.IntN(len(of))] }

func (w *tree) gfid() (g fop.GFID) {
	for i := range g {
		g[i] = byte(w.rng.Uint32())
	}
	return g
}

func (w *tree) name() string { return fmt.Sprint("n", w.rng.IntN(4)) }

// change has some client change something.
func (w *tree) change() (string, error) {
	ctx, c, dir, name, g := w.t.Context(), pick(w.rng, w.clients), pick(w.rng, w.dirs), w.name(), w.gfid()
	k := w.rng.IntN(11)
	if k >= 6 && len(w.inodes) == 0 {
		k = 0
	}
	switch k {
	case 0, 1:
		r, err := c.Create(ctx, &fop.CreateReq{Req: req(), Parent: dir, Name: name, GFID: g, Mode: 0o644,
			Flags: syscall.O_RDWR})
		if err == nil {
			w.inodes = append(w.inodes, g)
			r.File.Close()
		}
		return "create", err
	case 2:
		_, err := c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: dir, Name: name, GFID: g, Mode: 0o755})
		if err == nil {
			w.dirs = append(w.dirs, g)
		}
		return "mkdir", err
	case 3:
		_, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: dir, Name: name})
		return "unlink", err
	case 4:
		_, err := c.Rmdir(ctx, &fop.RmdirReq{Req: req(), Parent: dir, Name: name})
		return "rmdir", err
	case 5:
		_, err := c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: dir, OldName: name,
			NewParent: pick(w.rng, w.dirs), NewName: w.name(), Flags: uint32(pick(w.rng, []int{0, 0, 1, 2}))})
		return "rename", err
	case 6:
		_, err := c.Link(ctx, &fop.LinkReq{Req: req(), GFID: pick(w.rng, w.inodes), Parent: dir, Name: name})
		return "link", err
	case 7:
		_, err := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: pick(w.rng, w.inodes), Valid: fop.SetMode,
			Mode: w.rng.Uint32N(512)})
		return "chmod", err
	case 8:
		_, err := c.Setxattr(ctx, &fop.SetxattrReq{Req: req(), GFID: pick(w.rng, w.inodes),
			Xattrs: []fop.Xattr{{Name: "user.x", Value: []byte("v")}}})
		return "setxattr", err
	case 9:
		_, err := c.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: pick(w.rng, w.inodes), Size: w.rng.Uint64N(100)})
		return "truncate", err
	}
	r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: pick(w.rng, w.inodes),
		Flags: syscall.O_RDWR | uint32(pick(w.rng, []int{0, 0, syscall.O_APPEND, syscall.O_TRUNC}))})
	if err != nil {
		return "open", err
	}
	defer r.File.Close()
	if w.rng.IntN(10) == 0 {
		_, err = r.File.Fallocate(ctx, &fop.FallocateReq{Req: req(), Mode: unix.FALLOC_FL_PUNCH_HOLE |
			unix.FALLOC_FL_KEEP_SIZE, Off: w.rng.Int64N(50), Len: 10})
		return "punch", err
	}
	for range 1 + w.rng.IntN(3) {
		data := strings.Repeat(string(rune('a'+w.rng.IntN(26))), 1+w.rng.IntN(30))
		if w.rng.IntN(20) == 0 {
			data = strings.Repeat("large", 15_000)
		}
		_, err = r.File.Writev(ctx, &fop.WritevReq{Req: req(), Off: w.rng.Int64N(50), Data: []byte(data)})
	}
	return "write", err
}

// seen is what a translator says of a name, an inode, or a directory's names.
func seen(ctx context.Context, x xlator.Xlator, dir, g fop.GFID, name string) (out []string) {
	say := func(a *fop.Iatt, err error) {
		b := *a
		b.Flags, b.Atime = b.Flags&fop.IattNoXattrs, fop.Time{}
		out = append(out, fmt.Sprintf("%+v %v", b, fop.Errno(err)))
	}
	if name != "" {
		r, err := x.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: dir, Name: name})
		if err != nil {
			r = &fop.LookupReply{}
		}
		say(&r.Iatt, err)
		return out
	}
	r, err := x.Stat(ctx, &fop.StatReq{Req: req(), GFID: g})
	if err != nil {
		r = &fop.StatReply{}
	}
	say(&r.Iatt, err)
	if r.Iatt.Type == fop.TypeReg {
		return append(out, content(ctx, x, g))
	}
	if !r.Iatt.IsDir() {
		return out
	}
	o, err := x.Opendir(ctx, &fop.OpendirReq{Req: req(), GFID: g})
	if err != nil {
		return append(out, err.Error())
	}
	defer o.Dir.Close()
	err = xlator.ListAll(ctx, o.Dir, fop.ReaddirpReq{Req: req(), Size: 200, Plus: true}, func(es []fop.Dirent) error {
		for _, e := range es {
			out = append(out, e.Name+e.Iatt.GFID.String())
		}
		return nil
	})
	return append(out, fmt.Sprint(err))
}

// content is what a program reads of a file, or why it cannot.
func content(ctx context.Context, x xlator.Xlator, g fop.GFID) string {
	o, err := x.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDONLY})
	if err != nil {
		return err.Error()
	}
	defer o.File.Close()
	buf := make([]byte, 1<<17)
	r, err := o.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf})
	if err != nil {
		return err.Error()
	}
	return string(buf[:r.N])
}

func (w *tree) check(when string) {
	ctx := w.t.Context()
	compare := func(dir, g fop.GFID, name string) {
		want := seen(ctx, w.brick, dir, g, name)
		for i, c := range w.clients {
			if got := seen(ctx, c, dir, g, name); !reflect.DeepEqual(got, want) {
				w.t.Errorf("%s: client %d sees %s/%s %s as\n%v, want\n%v", when, i, dir, name, g, got, want)
			}
		}
	}
	for _, dir := range w.dirs {
		for i := range 4 {
			compare(dir, fop.GFID{}, fmt.Sprint("n", i))
		}
		compare(fop.GFID{}, dir, "")
	}
	for _, g := range w.inodes {
		compare(fop.GFID{}, g, "")
	}
}

// TestSecondLookIsFree: a tree that was made, or looked at, is looked at again without a message.
func TestSecondLookIsFree(t *testing.T) {
	ctx := t.Context()
	brick := newBrick(t)
	maker, toMaker := connect(t, brick, 1)
	dir := fop.NewGFID()
	if _, err := maker.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d", GFID: dir,
		Mode: 0o755}); err != nil {
		t.Fatal(err)
	}
	files := map[string]fop.GFID{}
	for i := range 50 {
		g, name := fop.NewGFID(), fmt.Sprint("f", i)
		r, err := maker.Create(ctx, &fop.CreateReq{Req: req(), Parent: dir, Name: name, GFID: g, Mode: 0o644,
			Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := r.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte(name)}); err != nil {
			t.Fatal(err)
		}
		r.File.Close()
		files[name] = g
	}
	made := toMaker.asked.Load()
	for name, g := range files {
		if got := content(ctx, maker, g); got != name {
			t.Errorf("%s is read as %q by the client that has written it", name, got)
		}
	}
	if asked := toMaker.asked.Load() - made; asked != 0 {
		t.Errorf("the client that has written the files reads them with %d requests", asked)
	}
	c, l := connect(t, brick, 2)
	look := func() {
		for _, of := range [][]string{seen(ctx, c, fop.RootGFID, fop.GFID{}, "d"), seen(ctx, c, fop.GFID{}, dir, ""),
			seen(ctx, c, dir, fop.GFID{}, "missing")} {
			if len(of) == 0 {
				t.Error("nothing is seen")
			}
		}
		for name, g := range files {
			seen(ctx, c, dir, g, name)
			if got := content(ctx, c, g); got != name {
				t.Errorf("%s is read as %q", name, got)
			}
			r, err := c.Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
			if err != nil {
				t.Fatal(err)
			}
			r.File.Close()
			if _, err := c.Getxattr(ctx, &fop.GetxattrReq{Req: req(), GFID: g, Name: "security.capability"}); err !=
				syscall.ENODATA {
				t.Errorf("an xattr that is not there: %v", err)
			}
		}
	}
	look()
	before := l.asked.Load()
	if look(); l.asked.Load() != before {
		t.Errorf("the second look took %d requests", l.asked.Load()-before)
	}
}

// TestRemovedWhileOpen: a file that was opened for reading can be read after another client, or this one, has removed
// it, also if no brick knew that it was open.
func TestRemovedWhileOpen(t *testing.T) {
	ctx := t.Context()
	brick := newBrick(t)
	reader, _ := connect(t, brick, 1)
	other, _ := connect(t, brick, 2)
	for i, remover := range []*cache{reader, other} {
		for _, how := range []string{"unlink", "rename"} {
			g := fop.NewGFID()
			r, err := other.Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: g,
				Mode: 0o644, Flags: syscall.O_RDWR})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := r.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("content")}); err != nil {
				t.Fatal(err)
			}
			r.File.Close()
			seen(ctx, reader, fop.RootGFID, fop.GFID{}, "f")
			o, err := reader.Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
			if err != nil {
				t.Fatal(err)
			}
			if how == "unlink" {
				_, err = remover.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
			} else {
				n, e := remover.Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: "new",
					GFID: fop.NewGFID(), Flags: syscall.O_RDWR})
				if e != nil {
					t.Fatal(e)
				}
				n.File.Close()
				_, err = remover.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "new",
					NewParent: fop.RootGFID, NewName: "f"})
			}
			if err != nil {
				t.Fatal(err)
			}
			buf := make([]byte, 10)
			a, err := o.File.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: buf})
			if err != nil || string(buf[:a.N]) != "content" {
				t.Errorf("client %d, %s: the open file reads %q, %v", i+1, how, buf, err)
			}
			o.File.Close()
			remover.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: "f"})
		}
	}
}

// Renaming one name of a file to another one of it does nothing: both stay.
func TestRenameToTheSameFile(t *testing.T) {
	c, _ := connect(t, newBrick(t), 1)
	g := fop.NewGFID()
	r, err := c.Create(context.Background(), &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: "a", GFID: g,
		Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	r.File.Close()
	if _, err := c.Link(context.Background(), &fop.LinkReq{Req: req(), GFID: g, Parent: fop.RootGFID,
		Name: "b"}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Stat(context.Background(), &fop.StatReq{Req: req(), GFID: fop.RootGFID}); err != nil {
		t.Fatal(err) // from now on names are kept
	}
	if _, err := c.Rename(context.Background(), &fop.RenameReq{Req: req(), OldParent: fop.RootGFID, OldName: "a",
		NewParent: fop.RootGFID, NewName: "b"}); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"a", "b"} {
		l, err := c.Lookup(context.Background(), &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: name})
		if err != nil || l.Iatt.GFID != g {
			t.Errorf("%s is %v: %v", name, l, err)
		}
	}
}

// lender answers reads that may go past the brick with old data, after meanwhile.
type lender struct {
	xlator.File
	meanwhile func()
}

func (l *lender) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	if q.Cached == nil {
		return l.File.Readv(ctx, q)
	}
	l.meanwhile()
	return &fop.ReadvReply{N: copy(q.Buf, "old"), Iatt: q.Cached.Iatt, Past: true}, nil
}

// What was read past the brick counts only if no other client has changed the file meanwhile.
func TestReadPastTheBrick(t *testing.T) {
	brick, ctx, g := newBrick(t), t.Context(), fop.NewGFID()
	reader, _ := connect(t, brick, 1)
	other, _ := connect(t, brick, 2)
	made, err := reader.Create(ctx, &fop.CreateReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: g, Mode: 0o644,
		Flags: syscall.O_RDWR})
	if err == nil {
		_, err = reader.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g, Size: 1 << 20})
	}
	if err != nil {
		t.Fatal(err)
	}
	f := made.File.(*file)
	l := &lender{f.child, func() {}}
	f.child = l
	for _, want := range []int{len("old"), 0} {
		if r, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Buf: make([]byte, 9)}); err != nil || r.N != want {
			t.Errorf("read %+v, %v; want %d bytes", r, err, want)
		}
		l.meanwhile = func() { other.Truncate(ctx, &fop.TruncateReq{Req: req(), GFID: g}) }
	}
}

// A program that looks up the files of a directory one by one causes a few lookups and one listing.
func TestLookupsInARow(t *testing.T) {
	brick, ctx := newBrick(t), t.Context()
	const files = 100
	for i := range files {
		if _, err := brick.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: fmt.Sprint(i),
			GFID: fop.NewGFID(), Type: fop.TypeReg}); err != nil {
			t.Fatal(err)
		}
	}
	c, link := connect(t, brick, 1)
	for i := range files {
		if _, err := c.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: fmt.Sprint(i)}); err != nil {
			t.Fatal(err)
		}
		c.opening.Wait()
	}
	if n := link.asked.Load(); n > 10 {
		t.Errorf("%d requests for %d lookups", n, files)
	}
}
