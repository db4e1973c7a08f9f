package volume

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/client/readonly"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

var asRoot = fop.Req{Caller: &fop.Caller{}}

// graphOn is a graph over a brick that others use too; it counts its closing.
type graphOn struct {
	xlator.Pass
	closed *atomic.Int32
	opens  atomic.Int32
	gone   fop.GFID // it cannot be opened any more
	shift  uint64   // of the offsets of its directories
}

// Opendir gives directories offsets of their own, and their entries in the reverse order.
func (g *graphOn) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	r, err := g.Pass.Opendir(ctx, q)
	if err == nil && g.shift != 0 {
		all := []fop.Dirent{}
		err = xlator.ListAll(ctx, r.Dir, fop.ReaddirpReq{Req: q.Req, Size: 1000}, func(es []fop.Dirent) error {
			all = append(all, es...)
			return nil
		})
		slices.Reverse(all)
		r.Dir = &shiftedDir{r.Dir, all, g.shift}
	}
	return r, err
}

type shiftedDir struct {
	xlator.Dir
	all   []fop.Dirent
	shift uint64
}

func (d *shiftedDir) Readdirp(_ context.Context, q *fop.ReaddirpReq) (*fop.ReaddirpReply, error) {
	r := &fop.ReaddirpReply{}
	from := uint64(0)
	if q.Off != 0 {
		from = q.Off - d.shift
	}
	for i := from; i < min(from+7, uint64(len(d.all))); i++ {
		e := d.all[i]
		e.Off = i + 1 + d.shift
		r.Entries = append(r.Entries, e)
	}
	r.EOF = from+7 >= uint64(len(d.all))
	return r, nil
}

func (g *graphOn) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	if q.GFID == g.gone {
		return nil, syscall.ESTALE
	}
	g.opens.Add(1)
	return g.Pass.Open(ctx, q)
}

// Create has no space for a copy of what is gone.
func (g *graphOn) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	if q.GFID == g.gone {
		return nil, syscall.ENOSPC
	}
	return g.Pass.Create(ctx, q)
}

func (g *graphOn) Close() error { g.closed.Add(1); return nil }

func newBrick(t *testing.T) xlator.Xlator {
	t.Helper()
	env := xlator.Env{Name: "b", Log: slog.New(slog.DiscardHandler)}
	m, err := mem.New(env, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	b, err := locks.New(env, xlator.Options{}, []xlator.Xlator{m})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestGraphSwitchConformance(t *testing.T) {
	open := func(t *testing.T) xlator.Xlator {
		s := newGraphSwitch(newBrick(t), slog.New(slog.DiscardHandler))
		t.Cleanup(func() { s.Close() })
		return s
	}
	xlatortest.Run(t, open, xlatortest.HiddenNames, xlatortest.ACL)
	xlatortest.RunLocks(t, open)
}

func create(t *testing.T, s *graphSwitch, name string) (xlator.File, fop.GFID) {
	t.Helper()
	r, err := s.Create(context.Background(),
		&fop.CreateReq{Req: asRoot, Parent: fop.RootGFID, Name: name, GFID: fop.NewGFID(), Mode: 0o644,
			Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	return r.File, r.Iatt.GFID
}

func write(t *testing.T, f xlator.File, s string) {
	t.Helper()
	if _, err := f.Writev(context.Background(), &fop.WritevReq{Req: asRoot, Data: []byte(s)}); err != nil {
		t.Fatal(err)
	}
}

// TestReplaced replaces the graph under open files.
func TestReplaced(t *testing.T) {
	ctx := context.Background()
	brick := newBrick(t)
	var closed atomic.Int32
	graph := func() *graphOn { return &graphOn{Pass: xlator.Pass{Child: brick}, closed: &closed} }
	s := newGraphSwitch(graph(), slog.New(slog.DiscardHandler))
	moves, _ := create(t, s, "moves")
	locked, _ := create(t, s, "locked")
	removed, gone := create(t, s, "removed")
	if _, err := locked.Lk(ctx,
		&fop.LkReq{Req: asRoot, Cmd: fop.LkSet, Type: fop.LkWrite, Owner: 1, End: 10}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Unlink(ctx, &fop.UnlinkReq{Req: asRoot, Parent: fop.RootGFID, Name: "removed"}); err != nil {
		t.Fatal(err)
	}
	second := graph()
	second.gone = gone
	s.install(second)
	for _, f := range []xlator.File{moves, locked, removed} {
		write(t, f, "content")
		buf := make([]byte, 10)
		if r, err := f.Readv(ctx, &fop.ReadvReq{Req: asRoot, Buf: buf}); err != nil ||
			!bytes.Equal(buf[:r.N], []byte("content")) {
			t.Errorf("read %q, %v", buf, err)
		}
	}
	// A fop goes on with the old graph while its file is being moved in the background.
	for end := time.Now().Add(time.Minute); second.opens.Load() < 2 && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	if n := second.opens.Load(); n != 2 {
		t.Errorf("%d files were opened on the new graph, want the two that can move", n)
	}
	moves.Close()
	if n := closed.Load(); n != 0 {
		t.Error("the old graph was closed under open files")
	}
	locked.Close()
	removed.Close()
	s.moving.Wait()
	s.closing.Wait()
	if n := closed.Load(); n != 1 {
		t.Errorf("%d graphs were closed, want the old one", n)
	}
	s.Close()
	if n := closed.Load(); n != 2 {
		t.Errorf("%d graphs were closed at the end", n)
	}
}

// TestIdleFilesMove replaces the graph under a file that no program uses: the old graph is closed
// nevertheless, since bricks wait for that.
func TestIdleFilesMove(t *testing.T) {
	brick := newBrick(t)
	var closed atomic.Int32
	graph := func() *graphOn { return &graphOn{Pass: xlator.Pass{Child: brick}, closed: &closed} }
	s := newGraphSwitch(graph(), slog.New(slog.DiscardHandler))
	f, _ := create(t, s, "idle")
	gone, _ := create(t, s, "gone")
	gone.Close()
	second := graph()
	s.install(second)
	s.moving.Wait()
	s.closing.Wait()
	if n := closed.Load(); n != 1 || second.opens.Load() != 1 {
		t.Errorf("%d graphs were closed, %d files opened on the new one; want 1 and 1", n, second.opens.Load())
	}
	write(t, f, "after")
	f.Close()
	s.Close()
	if n := closed.Load(); n != 2 || len(s.files) != 0 {
		t.Errorf("at the end %d graphs are closed, %d files open", n, len(s.files))
	}
}

// TestDirectoriesLeave replaces the graph while a program lists directories. The old graph is closed at once. Offsets
// are others on the new one, and so is the order. The program gets each name once, also if it goes back, or comes for
// the end only.
func TestDirectoriesLeave(t *testing.T) {
	ctx := context.Background()
	brick := newBrick(t)
	var closed atomic.Int32
	graph := func(shift uint64) *graphOn {
		return &graphOn{Pass: xlator.Pass{Child: brick}, closed: &closed, shift: shift}
	}
	s := newGraphSwitch(graph(5), slog.New(slog.DiscardHandler))
	defer s.Close()
	var want []string
	for i := range 100 {
		f, _ := create(t, s, fmt.Sprint(i))
		f.Close()
		want = append(want, fmt.Sprint(i))
	}
	slices.Sort(want)
	open := func() xlator.Dir {
		r, err := s.Opendir(ctx, &fop.OpendirReq{Req: asRoot, GFID: fop.RootGFID})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { r.Dir.Close() })
		return r.Dir
	}
	// list reads up to n entries after an offset.
	list := func(d xlator.Dir, off uint64, n int) (names []string, offs []uint64) {
		t.Helper()
		for {
			r, err := d.Readdirp(ctx, &fop.ReaddirpReq{Req: asRoot, Off: off, Size: 1000})
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range r.Entries[:min(len(r.Entries), n-len(names))] {
				names, offs, off = append(names, e.Name), append(offs, e.Off), e.Off
			}
			if r.EOF || len(names) == n {
				return names, offs
			}
		}
	}
	whole, half, unread := open(), open(), open()
	_, ends := list(whole, 0, 100)
	first, offs := list(half, 0, 50)
	for instance := range 3 {
		s.install(graph(uint64(instance * 30)))
		s.moving.Wait()
		s.closing.Wait()
		if int(closed.Load()) != instance+1 {
			t.Fatalf("%d old graphs of %d are closed", closed.Load(), instance+1)
		}
		if names, _ := list(whole, ends[99], 100); len(names) != 0 {
			t.Errorf("after the end there are %d names", len(names))
		}
		rest, _ := list(half, offs[49], 100)
		if all := slices.Sorted(slices.Values(slices.Concat(first, rest))); !slices.Equal(all, want) {
			t.Errorf("%d and %d names of 100 were listed: %v", len(first), len(rest), all)
		}
		if again, _ := list(half, offs[19], 30); !slices.Equal(again, first[20:]) {
			t.Errorf("from the 20th place on there are %v, not %v", again, first[20:])
		}
	}
	for _, d := range []xlator.Dir{whole, half, unread} {
		if names, _ := list(d, 0, 200); !slices.Equal(slices.Sorted(slices.Values(names)), want) {
			t.Errorf("%d names of 100 were listed on the new graph", len(names))
		}
	}
}

func lk(t *testing.T, f xlator.File, owner fop.LkOwner, cmd fop.LkCmd, typ fop.LkType, start, end uint64) error {
	t.Helper()
	_, err := f.Lk(context.Background(), &fop.LkReq{Req: asRoot, Cmd: cmd, Type: typ, Owner: owner, Start: start,
		End: end})
	return err
}

func openAgain(t *testing.T, s *graphSwitch, g fop.GFID) xlator.File {
	t.Helper()
	r, err := s.Open(context.Background(), &fop.OpenReq{Req: asRoot, GFID: g, Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.File.Close() })
	return r.File
}

// TestLockedFilesMove replaces the graph while a program has a file locked that it never closes, and another one waits
// for the lock. Both move at once. What one descriptor has locked can be given up through another.
func TestLockedFilesMove(t *testing.T) {
	brick := newBrick(t)
	var closed atomic.Int32
	graph := func() *graphOn { return &graphOn{Pass: xlator.Pass{Child: brick}, closed: &closed} }
	s := newGraphSwitch(graph(), slog.New(slog.DiscardHandler))
	t.Cleanup(func() { s.Close() })
	first, gfid := create(t, s, "f")
	second, other := openAgain(t, s, gfid), openAgain(t, s, gfid)
	if err := lk(t, first, 1, fop.LkSet, fop.LkWrite, 0, 10); err != nil {
		t.Fatal(err)
	}
	waited := make(chan error)
	go func() { waited <- lk(t, other, 2, fop.LkWait, fop.LkWrite, 0, 100) }()

	s.install(graph())
	for closed.Load() == 0 { // else the program that waits keeps the old graph
		time.Sleep(time.Millisecond)
	}
	if err := lk(t, openAgain(t, s, gfid), 3, fop.LkSet, fop.LkWrite, 5, 5); err != syscall.EAGAIN {
		t.Errorf("a lock that conflicts: %v", err)
	}
	if err := lk(t, second, 1, fop.LkSet, fop.LkUnlock, 0, 10); err != nil {
		t.Error(err)
	}
	if err := <-waited; err != nil {
		t.Errorf("the lock that was waited for: %v", err)
	}
	s.install(graph())
	s.moving.Wait()
	if err := lk(t, first, 1, fop.LkSet, fop.LkWrite, 0, 10); err != syscall.EAGAIN {
		t.Errorf("a lock that another program has: %v", err)
	}
	other.Close()
	if err := lk(t, first, 1, fop.LkSet, fop.LkWrite, 0, 10); err != nil {
		t.Errorf("a lock whose holder has closed the file: %v", err)
	}
	first.Close()
}

// TestLockedBusily replaces the graph again and again while programs take turns with a lock.
func TestLockedBusily(t *testing.T) {
	brick := newBrick(t)
	var closed atomic.Int32
	graph := func() *graphOn { return &graphOn{Pass: xlator.Pass{Child: brick}, closed: &closed} }
	s := newGraphSwitch(graph(), slog.New(slog.DiscardHandler))
	t.Cleanup(func() { s.Close() })
	first, gfid := create(t, s, "f")
	defer first.Close()
	var wg sync.WaitGroup
	var done atomic.Bool
	var holders atomic.Int32
	for i := range 4 {
		f := openAgain(t, s, gfid)
		unlocks := f // some programs give their locks up through another descriptor
		if i%2 == 1 {
			unlocks = openAgain(t, s, gfid)
		}
		wg.Go(func() {
			for n := 0; !done.Load() || n < 100; n++ {
				owner := fop.LkOwner(i + 1)
				if err := lk(t, f, owner, fop.LkWait, fop.LkWrite, 0, 10); err != nil {
					t.Errorf("lock: %v", err)
					return
				}
				if holders.Add(1) != 1 {
					t.Error("two programs have the lock")
				}
				holders.Add(-1)
				if err := lk(t, unlocks, owner, fop.LkSet, fop.LkUnlock, 0, 10); err != nil {
					t.Errorf("unlock: %v", err)
				}
			}
		})
	}
	for range 200 {
		s.install(graph())
	}
	done.Store(true)
	wg.Wait()
	s.moving.Wait()
	s.closing.Wait()
	if n := closed.Load(); n != 200 {
		t.Errorf("%d graphs of 200 old ones were closed", n)
	}
}

// TestBecomesReadOnly makes the volume read-only under an open file, and writable again.
func TestBecomesReadOnly(t *testing.T) {
	ctx := context.Background()
	brick := newBrick(t)
	var closed atomic.Int32
	graph := func() *graphOn { return &graphOn{Pass: xlator.Pass{Child: brick}, closed: &closed} }
	s := newGraphSwitch(graph(), slog.New(slog.DiscardHandler))
	defer s.Close()
	f, _ := create(t, s, "f")
	defer f.Close()
	write(t, f, "before")
	frozen, err := readonly.New(xlator.Env{}, nil, []xlator.Xlator{graph()})
	if err != nil {
		t.Fatal(err)
	}
	s.install(frozen)
	s.moving.Wait()
	_, werr := f.Writev(ctx, &fop.WritevReq{Req: asRoot, Data: []byte("after")})
	_, ferr := f.Fallocate(ctx, &fop.FallocateReq{Req: asRoot, Len: 100})
	_, cerr := f.CopyFileRange(ctx, &fop.CopyRangeReq{Req: asRoot, DstOff: 10, Len: 1}, f)
	for what, err := range map[string]error{"write": werr, "fallocate": ferr, "copy": cerr} {
		if fop.Errno(err) != syscall.EROFS {
			t.Errorf("%s: %v, want EROFS", what, err)
		}
	}
	buf := make([]byte, 10)
	if r, err := f.Readv(ctx, &fop.ReadvReq{Req: asRoot, Buf: buf}); err != nil || string(buf[:r.N]) != "before" {
		t.Errorf("read %q, %v", buf, err)
	}
	s.install(graph())
	s.moving.Wait()
	write(t, f, "after")
}

// TestReplacedBusily replaces the graph again and again while files are written.
func TestReplacedBusily(t *testing.T) {
	ctx := context.Background()
	brick := newBrick(t)
	var closed atomic.Int32
	s := newGraphSwitch(&graphOn{Pass: xlator.Pass{Child: brick}, closed: &closed}, slog.New(slog.DiscardHandler))
	var wg sync.WaitGroup
	var done atomic.Bool
	for i := range 4 {
		wg.Go(func() {
			f, gfid := create(t, s, string(rune('a'+i)))
			defer f.Close()
			for n := 0; !done.Load() || n < 100; n++ {
				write(t, f, "x")
				if _, err := s.Stat(ctx, &fop.StatReq{Req: asRoot, GFID: gfid}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for range 200 {
		s.install(&graphOn{Pass: xlator.Pass{Child: brick}, closed: &closed})
	}
	done.Store(true)
	wg.Wait()
	s.Close()
	if n := closed.Load(); n != 201 {
		t.Errorf("%d graphs of 201 were closed", n)
	}
}
