package guard

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

func newGuard(t *testing.T) *Guard {
	t.Helper()
	m, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return Over(m)
}

func TestConformance(t *testing.T) {
	xlatortest.Run(t, func(t *testing.T) xlator.Xlator { return newGuard(t) }, xlatortest.DirectIO,
		xlatortest.HiddenNames, xlatortest.ACL)
}

var program, translator = fop.Req{Caller: &fop.Caller{PID: 9}}, fop.Req{Caller: &fop.Caller{Role: fop.Translator}}

// put makes the regular file "f", open for writing, and returns its GFID.
func put(t *testing.T, x *Guard) (fop.GFID, xlator.File) {
	t.Helper()
	g := fop.NewGFID()
	r, err := x.Create(t.Context(), &fop.CreateReq{Req: program, Parent: fop.RootGFID, Name: "f", GFID: g, Mode: 0o644,
		Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	return g, r.File
}

// migrate begins a migration of g, or ends it where it began.
func migrate(t *testing.T, x *Guard, g fop.GFID, begin bool) {
	t.Helper()
	mode := uint32(0o644)
	if begin {
		mode |= syscall.S_ISVTX | syscall.S_ISGID
		if _, err := x.Setxattr(t.Context(), &fop.SetxattrReq{Req: translator, GFID: g, Internal: true,
			Xattrs: []fop.Xattr{{Name: layout.MigratingXattr}, {Name: layout.LinktoXattr,
				Value: []byte("v-client-1\x00")}}}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := x.Setattr(t.Context(), &fop.SetattrReq{Req: translator, GFID: g, Valid: fop.SetMode,
		Mode: mode}); err != nil {
		t.Fatal(err)
	}
	if !begin {
		x.Removexattr(t.Context(), &fop.RemovexattrReq{Req: translator, GFID: g, Names: []string{layout.MigratingXattr},
			Internal: true})
	}
}

// TestMigratingFile: programs are refused whatever they ask for, translators nothing.
func TestMigratingFile(t *testing.T) {
	x, ctx := newGuard(t), t.Context()
	g, f := put(t, x)
	fops := map[string]func(q fop.Req) error{
		"stat":     func(q fop.Req) error { _, err := x.Stat(ctx, &fop.StatReq{Req: q, GFID: g}); return err },
		"truncate": func(q fop.Req) error { _, err := x.Truncate(ctx, &fop.TruncateReq{Req: q, GFID: g}); return err },
		"getxattr": func(q fop.Req) error { _, err := x.Getxattr(ctx, &fop.GetxattrReq{Req: q, GFID: g}); return err },
		"setattr": func(q fop.Req) error {
			_, err := x.Setattr(ctx, &fop.SetattrReq{Req: q, GFID: g, Valid: fop.SetMtime})
			return err
		},
		"setxattr": func(q fop.Req) error {
			_, err := x.Setxattr(ctx, &fop.SetxattrReq{Req: q, GFID: g, Xattrs: []fop.Xattr{{Name: "user.a"}}})
			return err
		},
		"open": func(q fop.Req) error {
			r, err := x.Open(ctx, &fop.OpenReq{Req: q, GFID: g})
			if err == nil {
				r.File.Close()
			}
			return err
		},
		"write": func(q fop.Req) error {
			_, err := f.Writev(ctx, &fop.WritevReq{Req: q,
				Data: []byte("x")})
			return err
		},
		"read": func(q fop.Req) error {
			_, err := f.Readv(ctx, &fop.ReadvReq{Req: q, Buf: make([]byte, 1)})
			return err
		},
		"flush": func(q fop.Req) error { _, err := f.Flush(ctx, &fop.FlushReq{Req: q}); return err },
		"fsync": func(q fop.Req) error { _, err := f.Fsync(ctx, &fop.FsyncReq{Req: q}); return err },
		"fallocate": func(q fop.Req) error {
			_, err := f.Fallocate(ctx, &fop.FallocateReq{Req: q,
				Len: 1})
			return err
		},
		"link": func(q fop.Req) error {
			_, err := x.Link(ctx, &fop.LinkReq{Req: q, GFID: g, Parent: fop.RootGFID, Name: "other"})
			if err == nil {
				_, err = x.Unlink(ctx, &fop.UnlinkReq{Req: translator, Parent: fop.RootGFID, Name: "other", GFID: g})
			}
			return err
		},
		"unlink": func(q fop.Req) error {
			_, err := x.Unlink(ctx, &fop.UnlinkReq{Req: q, Parent: fop.RootGFID, Name: "f", GFID: g})
			if err == nil {
				_, err = x.Link(ctx, &fop.LinkReq{Req: translator, GFID: g, Parent: fop.RootGFID, Name: "f"})
			}
			return err
		},
	}
	for _, migrates := range []bool{false, true, false} {
		migrate(t, x, g, migrates)
		for name, do := range fops {
			if err := do(translator); err != nil {
				t.Errorf("migrating %v: %s by a translator: %v", migrates, name, err)
			}
			if err := do(program); fop.IsMoved(err) != migrates || err != nil && !migrates {
				t.Errorf("migrating %v: %s by a program: %v", migrates, name, err)
			}
		}
	}
}

// TestRange: a name with a hash is made, or said to be missing, only in the directory's range.
func TestRange(t *testing.T) {
	x, ctx := newGuard(t), t.Context()
	if _, err := x.Setxattr(ctx, &fop.SetxattrReq{Req: translator, GFID: fop.RootGFID, Internal: true,
		Xattrs: []fop.Xattr{{Name: layout.Xattr, Value: layout.Entry{Start: 100, Stop: 200}.Bytes()}}}); err != nil {
		t.Fatal(err)
	}
	for hash, here := range map[uint32]bool{99: false, 100: true, 200: true, 201: false} {
		q := program
		q.Hash = fop.NameHash{Known: true, Sum: hash, Commit: fop.NoCommit}
		_, err := x.Lookup(ctx, &fop.LookupReq{Req: q, Parent: fop.RootGFID, Name: "d"})
		if want := map[bool]syscall.Errno{true: syscall.ENOENT, false: syscall.EREMCHG}[here]; fop.Errno(err) != want {
			t.Errorf("lookup with hash %d: %v, want %v", hash, err, want)
		}
		_, err = x.Mkdir(ctx, &fop.MkdirReq{Req: q, Parent: fop.RootGFID, Name: "d", GFID: fop.NewGFID()})
		if here != (err == nil) || !here && !fop.IsMoved(err) {
			t.Errorf("mkdir with hash %d: %v", hash, err)
		}
		if _, err = x.Lookup(ctx, &fop.LookupReq{Req: q, Parent: fop.RootGFID, Name: "d"}); here && err != nil {
			t.Errorf("lookup with hash %d: %v", hash, err)
		}
		x.Rmdir(ctx, &fop.RmdirReq{Req: program, Parent: fop.RootGFID, Name: "d"})
	}
}

// TestChanged: what changes after StartTracking is told.
func TestChanged(t *testing.T) {
	x, ctx := newGuard(t), t.Context()
	g, f := put(t, x)
	ask := func(do fop.TrackAction) (*fop.TrackReply, error) {
		return x.Brick().TrackWrites(ctx, &fop.TrackReq{GFID: g, Do: do})
	}
	if _, err := ask(fop.PeekWrites); fop.Errno(err) != syscall.ENODATA {
		t.Errorf("before StartTracking: %v", err)
	}
	write := func(off int64, n int) {
		t.Helper()
		if _, err := f.Writev(ctx, &fop.WritevReq{Req: program, Off: off, Data: make([]byte, n)}); err != nil {
			t.Fatal(err)
		}
	}
	write(0, 10)
	if _, err := ask(fop.StartTracking); err != nil {
		t.Fatal(err)
	}
	write(100, 5)
	write(3, 2)
	r, err := ask(fop.PeekWrites)
	if err != nil {
		t.Fatal(err)
	}
	// The file grew from 10 bytes: the hole is new, too.
	if got := r.Spans.All(); len(got) != 2 || got[0] != (fop.Span{Off: 3, End: 5}) ||
		got[1] != (fop.Span{Off: 10, End: 105}) {
		t.Errorf("changed: %v", got)
	}
	if r, err := ask(fop.TakeWrites); err != nil || len(r.Spans.All()) != 2 {
		t.Errorf("taken: %+v, %v", r, err)
	}
	if _, err := x.Truncate(ctx, &fop.TruncateReq{Req: program, GFID: g, Size: 7}); err != nil {
		t.Fatal(err)
	}
	if r, err := ask(fop.TakeWrites); err != nil || len(r.Spans.All()) != 1 ||
		r.Spans.All()[0] != fop.From(7) {
		t.Errorf("taken after that: %+v, %v", r, err)
	}
	f.Close()
	if _, err := ask(fop.PeekWrites); fop.Errno(err) != syscall.ENODATA {
		t.Errorf("after the file was closed: %v", err)
	}
}

// TestHealedAfterMigration: a copy of a file that has just migrated lost its marks before the others. A healer may give
// them back. Other translators, which take the file for a linkto file, may not.
func TestHealedAfterMigration(t *testing.T) {
	x := newGuard(t)
	g, f := put(t, x)
	defer f.Close()
	for role, want := range map[fop.Role]syscall.Errno{fop.Translator: syscall.EREMCHG, fop.Healer: 0} {
		_, err := x.Setxattr(t.Context(), &fop.SetxattrReq{Req: fop.Req{Caller: &fop.Caller{Role: role}}, GFID: g,
			Internal: true, Xattrs: []fop.Xattr{{Name: layout.LinktoXattr, Value: []byte("v-client-1\x00")}}})
		if fop.Errno(err) != want {
			t.Errorf("caller %d: %v, want %v", role, err, want)
		}
	}
}

// lateErrors is a disk that changes xattrs, and then says that it could not.
type lateErrors struct{ xlator.Pass }

func (x *lateErrors) Setxattr(ctx context.Context, q *fop.SetxattrReq) (*fop.InodeReply, error) {
	if r, err := x.Child.Setxattr(ctx, q); err != nil {
		return r, err
	}
	return nil, syscall.EIO
}

// TestMarkFailsAfterTakingEffect: programs are refused. Else the file would get back its old mode when the migration is
// ended, and lose a program's change (seed 156 of the rebalanced simulation).
func TestMarkFailsAfterTakingEffect(t *testing.T) {
	m, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	x := Over(&lateErrors{xlator.Pass{Child: m}})
	g, _ := put(t, x)
	if _, err := x.Setxattr(t.Context(), &fop.SetxattrReq{Req: translator, GFID: g, Internal: true,
		Xattrs: []fop.Xattr{{Name: layout.MigratingXattr, Value: []byte{0, 0, 1, 0o244}}}}); err == nil {
		t.Fatal("the disk has not failed")
	}
	if _, err := x.Setattr(t.Context(), &fop.SetattrReq{Req: program, GFID: g, Valid: fop.SetMode}); !fop.IsMoved(err) {
		t.Errorf("a program's change: %v", err)
	}
}

// TestUnlinkByHash: a name is removed only where it belongs, and its linkto file only where it does not.
func TestUnlinkByHash(t *testing.T) {
	x, ctx := newGuard(t), t.Context()
	if _, err := x.Setxattr(ctx, &fop.SetxattrReq{Req: translator, GFID: fop.RootGFID, Internal: true,
		Xattrs: []fop.Xattr{{Name: layout.Xattr, Value: layout.Entry{Start: 0, Stop: 99}.Bytes()}}}); err != nil {
		t.Fatal(err)
	}
	here := fop.NameHash{Known: true, Sum: 7, Commit: fop.NoCommit}
	elsewhere := fop.NameHash{Known: true, Sum: 700, Commit: fop.NoCommit}
	unlink := func(name string, g fop.GFID, h fop.NameHash, linkto bool) error {
		q := translator
		q.Hash = h
		_, err := x.Unlink(ctx, &fop.UnlinkReq{Req: q, Parent: fop.RootGFID, Name: name, GFID: g, OnlyLinkto: linkto})
		return err
	}

	file, _ := put(t, x)
	if err := unlink("f", file, elsewhere, false); err != syscall.EREMCHG {
		t.Errorf("a file whose name belongs elsewhere: %v", err)
	}
	if err := unlink("f", file, here, false); err != nil {
		t.Errorf("a file whose name belongs here: %v", err)
	}

	link := fop.NewGFID()
	if _, err := x.Mknod(ctx, &fop.MknodReq{Req: translator, Parent: fop.RootGFID, Name: "l", GFID: link,
		Type: fop.TypeReg, Mode: syscall.S_ISVTX,
		Xattrs: []fop.Xattr{{Name: layout.LinktoXattr, Value: []byte("v-client-1\x00")}}}); err != nil {
		t.Fatal(err)
	}
	if err := unlink("l", link, here, true); err != syscall.EREMCHG {
		t.Errorf("a linkto file whose name belongs here: %v", err)
	}
	if err := unlink("l", link, elsewhere, true); err != nil {
		t.Errorf("a linkto file that nothing needs: %v", err)
	}
}

// readsLate is a brick on which something happens before a read is done.
type readsLate struct {
	xlator.Pass
	before func()
}

type lateFile struct {
	xlator.File
	x *readsLate
}

func (x *readsLate) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := x.Child.Open(ctx, q)
	if err == nil {
		r.File = &lateFile{r.File, x}
	}
	return r, err
}

func (f *lateFile) Readv(ctx context.Context, q *fop.ReadvReq) (*fop.ReadvReply, error) {
	f.x.before()
	return f.File.Readv(ctx, q)
}

// TestMigratesWhileRead: a file migrates between a read's check and the read itself, and is empty then.
func TestMigratesWhileRead(t *testing.T) {
	m, err := mem.New(xlator.Env{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	late := &readsLate{Pass: xlator.Pass{Child: m}}
	x, ctx := Over(late), t.Context()
	g, w := put(t, x)
	if _, err := w.Writev(ctx, &fop.WritevReq{Req: program, Data: []byte("content")}); err != nil {
		t.Fatal(err)
	}
	o, err := x.Open(ctx, &fop.OpenReq{Req: program, GFID: g, Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	late.before = func() {
		migrate(t, x, g, true)
		if _, err := x.Truncate(ctx, &fop.TruncateReq{Req: translator, GFID: g}); err != nil {
			t.Fatal(err)
		}
	}
	r, err := o.File.Readv(ctx, &fop.ReadvReq{Req: program, Buf: make([]byte, 10)})
	if !fop.IsMoved(err) {
		t.Errorf("the read said %+v, %v", r, err)
	}
}

// waits is a child that waits for something else before it shows or changes an inode, as xlators/brick/upcall does.
type waits struct {
	xlator.Pass
	t     *testing.T
	first func() // nil: it has been waited for
}

func (x *waits) wait() {
	first := x.first
	if x.first = nil; first == nil {
		return
	}
	done := make(chan struct{})
	go func() { defer close(done); first() }()
	x.t.Cleanup(func() { <-done })
	select {
	case <-done:
	case <-time.After(10 * time.Second):
		x.t.Error("the guard holds up what its child waits for")
	}
}

func (x *waits) Prepare(context.Context, *fop.Req, fop.GFID) (end func(), err error) {
	x.wait()
	return func() {}, nil
}

func (x *waits) Setattr(ctx context.Context, q *fop.SetattrReq) (*fop.InodeReply, error) {
	x.wait()
	return x.Child.Setattr(ctx, q)
}

func (x *waits) Getxattr(ctx context.Context, q *fop.GetxattrReq) (*fop.GetxattrReply, error) {
	x.wait()
	return x.Child.Getxattr(ctx, q)
}

// A healer sets a file's times while a buffered write is in flight (replica 2, seed 4225).
func TestBufferedWriteGoesFirst(t *testing.T) {
	child := &waits{Pass: newGuard(t).Pass, t: t}
	x := Over(child)
	x.Delegations = child
	g, f := put(t, x)
	child.first = func() { f.Writev(t.Context(), &fop.WritevReq{Req: program, Data: []byte("text")}) }
	r, err := x.Setattr(t.Context(), &fop.SetattrReq{Req: translator, GFID: g, Valid: fop.SetCtime})
	if err != nil || r.Post.Size != 4 {
		t.Errorf("setting the times: %+v, %v", r, err)
	}
}

// A request that waits for another client holds up no change of another inode. Else writes could wait behind that
// change, although the request waits for them.
func TestInodesDoNotWaitForEachOther(t *testing.T) {
	child := &waits{Pass: newGuard(t).Pass, t: t}
	x := Over(child)
	g, _ := put(t, x)
	child.first = func() {
		for i := range g {
			other := g
			other[i]++
			x.Setattr(t.Context(), &fop.SetattrReq{Req: translator, GFID: other, Valid: fop.SetCtime})
		}
	}
	if _, err := x.Getxattr(t.Context(), &fop.GetxattrReq{Req: program, GFID: g}); err != nil {
		t.Error(err)
	}
}
