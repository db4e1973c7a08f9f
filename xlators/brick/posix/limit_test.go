package posix

import (
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/xlators/fop"
)

func TestLimit(t *testing.T) {
	dir, ctx := xfs(t)+"/b", t.Context()
	b := serve(t, dir, "size-limit", fmt.Sprint(10*block))
	program, healer := fop.Req{Caller: &fop.Caller{}}, fop.Req{Caller: &fop.Caller{Role: fop.Healer}}
	r, err := b.Create(ctx, &fop.CreateReq{Req: program, Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID(),
		Flags: unix.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range []struct {
		by     fop.Req
		off, n int64 // blocks
		want   syscall.Errno
	}{
		{program, 0, 10, syscall.EDQUOT}, {program, 0, 9, 0}, {program, 9, 1, syscall.EDQUOT}, {program, 2, 3, 0},
		{healer, 9000, 5, 0}, {program, 4000, 1, syscall.EDQUOT}, {program, 2, 3, 0},
	} {
		_, err := r.File.Writev(ctx, &fop.WritevReq{Req: c.by, Off: c.off * block, Data: make([]byte, c.n*block)})
		if fop.Errno(err) != c.want {
			t.Errorf("write %d: %v, want %v", i, err, c.want)
		}
	}
	r.File.Close()
	for elsewhere, want := range map[bool]error{false: syscall.EDQUOT, true: nil} {
		if _, err := b.Mkdir(ctx, &fop.MkdirReq{Req: program, Parent: fop.RootGFID, Name: fmt.Sprint(elsewhere),
			GFID: fop.NewGFID(), SpaceElsewhere: elsewhere}); err != want {
			t.Errorf("mkdir with space elsewhere %v: %v", elsewhere, err)
		}
	}
	b.Close()
	if err := os.Remove(b.dotPath + "/" + usageFile); err != nil {
		t.Fatal(err)
	}
	b = serve(t, dir, "size-limit", fmt.Sprint(10*block))
	b.countAll()
	if used, _ := Usage(b); used < 15*block {
		t.Errorf("without the saved count: %d", used)
	}
}

// TestCountDoesNotDrift: after random changes, during which the brick has counted anew, an empty brick stores nothing.
func TestCountDoesNotDrift(t *testing.T) {
	b := serve(t, xfs(t)+"/b", "size-limit", "300000", "inode-lru-limit", "2")
	ctx, req, root := t.Context(), fop.Req{Caller: &fop.Caller{}}, fop.RootGFID
	name := func() string { return fmt.Sprint(rand.N(12)) }
	remove := func(name string) {
		b.Unlink(ctx, &fop.UnlinkReq{Req: req, Parent: root, Name: name})
		b.Rmdir(ctx, &fop.RmdirReq{Req: req, Parent: root, Name: name})
	}
	change := func() { // many of these fops fail, which must not count either
		g := fop.NewGFID()
		r, err := b.Create(ctx, &fop.CreateReq{Req: req, Parent: root, Name: name(), GFID: g, Flags: unix.O_RDWR})
		b.Link(ctx, &fop.LinkReq{Req: req, GFID: g, Parent: root, Name: name()})
		b.Rename(ctx, &fop.RenameReq{Req: req, OldParent: root, OldName: name(), NewParent: root, NewName: name()})
		b.Mkdir(ctx, &fop.MkdirReq{Req: req, Parent: root, Name: name(), GFID: fop.NewGFID()})
		remove(name())
		if err == nil {
			r.File.Writev(ctx, &fop.WritevReq{Req: req, Off: rand.Int64N(300000), Data: make([]byte, rand.N(90000))})
			r.File.Writev(ctx, &fop.WritevReq{Req: req, Flags: unix.O_APPEND, Data: make([]byte, rand.N(90000))})
			if rand.N(2) == 0 {
				r.File.Fallocate(ctx, &fop.FallocateReq{Req: req, Len: rand.Int64N(50000)})
				b.Truncate(ctx, &fop.TruncateReq{Req: req, GFID: g, Size: rand.Uint64N(300000)})
			}
			r.File.Close()
		}
	}
	var wg sync.WaitGroup
	wg.Go(b.countAll)
	for range 4 {
		wg.Go(func() {
			for range 1000 {
				change()
			}
		})
	}
	wg.Wait()
	for i := range 12 {
		remove(fmt.Sprint(i))
	}
	if used, claimed := b.usage.used.Load(), b.usage.claimed.Load(); used != 0 || claimed != 0 {
		t.Errorf("%d bytes used, %d claimed", used, claimed)
	}
}

// A write in place through an appending file needs no space, as after fcntl(2) took O_APPEND away.
func TestInPlaceWhenFull(t *testing.T) {
	b := serve(t, xfs(t)+"/b", "size-limit", fmt.Sprint(10*block))
	ctx, program := t.Context(), fop.Req{Caller: &fop.Caller{}}
	r, err := b.Create(ctx, &fop.CreateReq{Req: program, Parent: fop.RootGFID, Name: "f", GFID: fop.NewGFID(),
		Flags: unix.O_RDWR | unix.O_APPEND})
	if err != nil {
		t.Fatal(err)
	}
	defer r.File.Close()
	for i, c := range []struct {
		flags uint32
		n     int64 // blocks
		want  syscall.Errno
	}{{0, 9, 0}, {0, 1, syscall.EDQUOT}, {fop.WriteInPlace, 1, 0}} {
		_, err := r.File.Writev(ctx, &fop.WritevReq{Req: program, Flags: c.flags, Data: make([]byte, c.n*block)})
		if fop.Errno(err) != c.want {
			t.Errorf("write %d: %v, want %v", i, err, c.want)
		}
	}
}
