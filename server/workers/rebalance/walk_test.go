package rebalance

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/dht"
	"github.com/gofs/gofs/dht/directory"
	"github.com/gofs/gofs/dht/guard"
	"github.com/gofs/gofs/dht/layout"
	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

var program = fop.Req{Caller: &fop.Caller{UID: 7, PID: 9}}

// subvolumes are bricks in memory.
func subvolumes(t *testing.T, n int) (out []xlator.Xlator) {
	t.Helper()
	for range n {
		m, err := mem.New(xlator.Env{}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		l, err := locks.New(xlator.Env{}, nil, []xlator.Xlator{m})
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, guard.Over(l))
	}
	return out
}

func volume(t *testing.T, subs []xlator.Xlator, opts xlator.Options) xlator.Xlator {
	t.Helper()
	x, err := dht.New(xlator.Env{Name: "v-dht"}, opts, subs)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { x.Close() })
	if _, err := x.Lookup(t.Context(), &fop.LookupReq{Req: program, GFID: fop.RootGFID}); err != nil {
		t.Fatal(err)
	}
	return x
}

// fill makes a tree of directories with 10 files each, and returns how many files there are.
func fill(t *testing.T, x xlator.Xlator, dir fop.GFID, depth int) (files int) {
	t.Helper()
	for i := range 10 {
		if _, err := x.Mknod(t.Context(), &fop.MknodReq{Req: program, Parent: dir, Name: fmt.Sprint("f", i),
			GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: 0o644}); err != nil {
			t.Fatal(err)
		}
	}
	if depth == 0 {
		return 10
	}
	for i := range 3 {
		g := fop.NewGFID()
		if _, err := x.Mkdir(t.Context(), &fop.MkdirReq{Req: program, Parent: dir, Name: fmt.Sprint("d", i), GFID: g,
			Mode: 0o755}); err != nil {
			t.Fatal(err)
		}
		files += fill(t, x, g, depth-1)
	}
	return files + 10
}

func newProcess(t *testing.T, stateFile string, kind string, names ...string) *process {
	t.Helper()
	s, err := loadState(stateFile, "job")
	if err != nil {
		t.Fatal(err)
	}
	p := &process{cfg: Config{Kind: kind, Subvolumes: names, Log: slog.New(slog.DiscardHandler)}, state: s}
	p.orders.set(mgmt.Throttle{Mode: "aggressive"})
	return p
}

func walk(t *testing.T, ctx context.Context, p *process, x xlator.Xlator) error {
	t.Helper()
	return newWalker(t, p, x).walk(ctx)
}

func newWalker(t *testing.T, p *process, x xlator.Xlator) *walker {
	t.Helper()
	m, ok := migrate.Over(x)
	if !ok {
		t.Fatal("not a distribute translator")
	}
	return &walker{process: p, volume: m, top: x}
}

// stopping is a subvolume that calls stop after some files have come to it.
type stopping struct {
	xlator.Pass
	after int
	stop  func()
	come  atomic.Int32
}

func (x *stopping) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	if int(x.come.Add(1)) == x.after {
		x.stop()
	}
	return x.Child.Mknod(ctx, q)
}

// TestGoesOnWhereItStopped: a process that follows one that ended half-way does the rest, and counts on.
func TestGoesOnWhereItStopped(t *testing.T) {
	subs := subvolumes(t, 3)
	files := fill(t, volume(t, subs[:2], nil), fop.RootGFID, 2)
	x := volume(t, subs, nil)
	state := filepath.Join(t.TempDir(), "state")
	names := []string{"v-dht-client-0", "v-dht-client-1", "v-dht-client-2"}
	first := newProcess(t, state, jobkind.Rebalance, names...)
	ctx, cancel := context.WithCancel(t.Context())
	slow := slices.Clone(subs)
	slow[2] = &stopping{Pass: xlator.Pass{Child: subs[2]}, after: 20, stop: cancel}
	if err := walk(t, ctx, first, volume(t, slow, nil)); err == nil {
		t.Fatal("the first process was not stopped")
	}
	if err := first.state.save(); err != nil {
		t.Fatal(err)
	}
	before := first.state.progress()
	second := newProcess(t, state, jobkind.Rebalance, names...)
	if err := walk(t, t.Context(), second, x); err != nil {
		t.Fatal(err)
	}
	after := second.state.progress()
	if before.Files == 0 || after.Files <= before.Files || after.Failed+after.Skipped != 0 {
		t.Errorf("moved %d files, then %d in all, %v", before.Files, after.Files, after.Problems)
	}
	if moved := float64(after.Files) / float64(files); moved < 0.2 || moved > 0.6 {
		t.Errorf("%d of %d files moved", after.Files, files)
	}
	if n := misplaced(t, x, fop.RootGFID, names); n != 0 {
		t.Errorf("%d files are not where they belong", n)
	}
}

// TestCountsWithinDirectoryAreSaved: a process that is killed after long work in one directory has saved its counts.
func TestCountsWithinDirectoryAreSaved(t *testing.T) {
	file := filepath.Join(t.TempDir(), "state")
	s := newProcess(t, file, jobkind.Drain).state
	s.count(func(p *mgmt.JobProgress) { p.Files = 64 })
	s.countTried(&share{}, 64)
	if got := newProcess(t, file, jobkind.Drain).state.progress().Files; got != 64 {
		t.Errorf("the next process counts on from %d files, want 64", got)
	}
}

// misplaced counts the files below dir that do not belong where they are.
func misplaced(t *testing.T, x xlator.Xlator, dir fop.GFID, names []string) int {
	t.Helper()
	m, _ := migrate.Over(x)
	in, err := m.Contents(t.Context(), dir, names)
	if err != nil {
		t.Fatal(err)
	}
	n := len(in.Misplaced)
	for _, d := range in.Dirs {
		n += misplaced(t, x, d.GFID, names)
	}
	return n
}

// TestDrain: a subvolume that leaves has no files in the end, also if one was locked for a while.
func TestDrain(t *testing.T) {
	subs := subvolumes(t, 3)
	fill(t, volume(t, subs, nil), fop.RootGFID, 1)
	x := volume(t, subs, xlator.Options{"decommissioned-bricks": "v-dht-client-1"})
	p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Drain, "v-dht-client-1")
	m, _ := migrate.Over(x)
	in, err := m.Contents(t.Context(), fop.RootGFID, p.cfg.Subvolumes)
	if err != nil || in.Files == 0 {
		t.Fatalf("%+v, %v", in, err)
	}
	if err := walk(t, t.Context(), p, x); err != nil {
		t.Fatal(err)
	}
	if n := filesOn(t, m, fop.RootGFID, p.cfg.Subvolumes); n != 0 {
		t.Errorf("%d files are left", n)
	}
}

// filesOn counts the files that subvolumes have below dir.
func filesOn(t *testing.T, m *migrate.Mover, dir fop.GFID, subvolumes []string) int {
	t.Helper()
	in, err := m.Contents(t.Context(), dir, subvolumes)
	if err != nil {
		t.Fatal(err)
	}
	n := in.Files
	for _, d := range in.Dirs {
		n += filesOn(t, m, d.GFID, subvolumes)
	}
	return n
}

// listed is a subvolume that calls then when directory dir is listed for the first time.
type listed struct {
	xlator.Pass
	dir  fop.GFID
	then func()
}

func (x *listed) Opendir(ctx context.Context, q *fop.OpendirReq) (*xlator.OpendirReply, error) {
	if q.GFID == x.dir {
		x.then()
	}
	return x.Child.Opendir(ctx, q)
}

// TestDrainFindsWhatWasRenamed: a program renames a directory, from where the walk has not been yet to where it has.
func TestDrainFindsWhatWasRenamed(t *testing.T) {
	subs := subvolumes(t, 3)
	fill(t, volume(t, subs, nil), fop.RootGFID, 2)
	leaves := xlator.Options{"decommissioned-bricks": "v-dht-client-1"}
	x := volume(t, subs, leaves)
	dir := func(name string) fop.GFID {
		r, err := x.Lookup(t.Context(), &fop.LookupReq{Req: program, Parent: fop.RootGFID, Name: name})
		if err != nil {
			t.Fatal(err)
		}
		return r.Iatt.GFID
	}
	d0, d2 := dir("d0"), dir("d2")
	watched := slices.Clone(subs)
	watched[1] = &listed{xlator.Pass{Child: subs[1]}, dir("d1"), sync.OnceFunc(func() {
		if _, err := x.Rename(t.Context(), &fop.RenameReq{Req: program, OldParent: d2, OldName: "d0", NewParent: d0,
			NewName: "new"}); err != nil {
			t.Error(err)
		}
	})}
	p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Drain, "v-dht-client-1")
	if err := walk(t, t.Context(), p, volume(t, watched, leaves)); err != nil {
		t.Fatal(err)
	}
	m, _ := migrate.Over(x)
	if n := filesOn(t, m, fop.RootGFID, p.cfg.Subvolumes); n != 0 {
		t.Errorf("%d files are left", n)
	}
}

// TestDryRun: it counts what the rebalance after it moves, and changes nothing. One directory can be rebalanced alone.
func TestDryRun(t *testing.T) {
	subs := subvolumes(t, 3)
	fill(t, volume(t, subs[:2], nil), fop.RootGFID, 2)
	x := volume(t, subs, nil)
	names := []string{"v-dht-client-0", "v-dht-client-1", "v-dht-client-2"}
	run := func(dry bool, dir string) *mgmt.JobProgress {
		t.Helper()
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Rebalance, names...)
		p.cfg.DryRun, p.cfg.Directory = dry, dir
		if err := walk(t, t.Context(), p, x); err != nil {
			t.Fatal(err)
		}
		return p.state.progress()
	}
	dry := run(true, "")
	if dry.Files == 0 || dry.Layouts != 1+3+9 || misplaced(t, x, fop.RootGFID, names) != 0 {
		t.Errorf("would move %d files and change %d layouts; %d files are misplaced now", dry.Files, dry.Layouts,
			misplaced(t, x, fop.RootGFID, names))
	}
	one, below := run(true, "/d1"), run(false, "/d1/")
	if below.Scanned != 40 || below.Files != one.Files {
		t.Errorf("looked at %d files below /d1, want 40, and moved %d, not %d", below.Scanned, below.Files, one.Files)
	}
	if rest := run(false, ""); rest.Files+below.Files != dry.Files {
		t.Errorf("moved %d and %d files, not %d", below.Files, rest.Files, dry.Files)
	}
	if again := run(true, ""); again.Files+again.Layouts != 0 {
		t.Errorf("%d files and %d layouts are left to be changed", again.Files, again.Layouts)
	}
	if gone := run(false, "/d1/nosuch"); gone.Scanned != 0 {
		t.Errorf("looked at %d files below a directory that is gone", gone.Scanned)
	}
}

// TestNameTwice: two subvolumes have different files under one name. Both stay, and a person is told.
func TestNameTwice(t *testing.T) {
	subs := subvolumes(t, 2)
	x := volume(t, subs, nil)
	for _, s := range subs {
		if _, err := s.Mknod(t.Context(), &fop.MknodReq{Req: program, Parent: fop.RootGFID, Name: "f",
			GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: 0o644}); err != nil {
			t.Fatal(err)
		}
	}
	names := []string{"v-dht-client-0", "v-dht-client-1"}
	p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Rebalance, names...)
	if err := walk(t, t.Context(), p, x); err != nil {
		t.Fatal(err)
	}
	done := p.state.progress()
	want := fmt.Sprintf("/f: %v: %s", locate.ErrTwice, strings.Join(names, ", "))
	if !slices.Equal(done.Problems, []string{want}) {
		t.Errorf("the problems are %q, want %q", done.Problems, want)
	}
	for i, s := range subs {
		if _, err := s.Lookup(t.Context(), &fop.LookupReq{Req: program, Parent: fop.RootGFID, Name: "f"}); err != nil {
			t.Errorf("subvolume %d: %v", i, err)
		}
	}
}

// TestNameTwiceInDrain: the subvolume that leaves has one of two files with a name. Programs may see the other one
// afterwards. So a person is told, whichever subvolume the name belongs on.
func TestNameTwiceInDrain(t *testing.T) {
	subs := subvolumes(t, 3)
	volume(t, subs, nil)
	const names = 8
	for i := range names {
		for _, s := range subs[:2] {
			if _, err := s.Mknod(t.Context(), &fop.MknodReq{Req: program, Parent: fop.RootGFID,
				Name: fmt.Sprint("f", i), GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: 0o644}); err != nil {
				t.Fatal(err)
			}
		}
	}
	const leaves = "v-dht-client-0"
	x := volume(t, subs, xlator.Options{"decommissioned-bricks": leaves})
	p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Drain, leaves)
	m, _ := migrate.Over(x)
	if err := (&walker{process: p, volume: m, top: x}).tour(t.Context(),
		&stop{dir: fop.RootGFID}); err != nil {
		t.Fatal(err)
	}
	told := p.state.progress().Problems
	for i := range names {
		want := fmt.Sprintf("/f%d: %v", i, locate.ErrTwice)
		if !slices.ContainsFunc(told, func(line string) bool { return strings.HasPrefix(line, want) }) {
			t.Errorf("the problems are %q, without %q", told, want)
		}
	}
}

// TestLayoutByHand: ranges that were set by hand stay, and a person is told. Broken ones are dealt anew.
func TestLayoutByHand(t *testing.T) {
	subs := subvolumes(t, 2)
	volume(t, subs, nil)
	set := func(entries ...layout.Entry) {
		t.Helper()
		for i, e := range entries {
			if _, err := subs[i].Setxattr(t.Context(), &fop.SetxattrReq{Req: fop.Req{Caller: &fop.Caller{}},
				Internal: true, GFID: fop.RootGFID,
				Xattrs: []fop.Xattr{{Name: layout.Xattr, Value: e.Bytes()}}}); err != nil {
				t.Fatal(err)
			}
		}
	}
	names := []string{"v-dht-client-0", "v-dht-client-1"}
	all, none := layout.Entry{Stop: 1<<32 - 1}, layout.Entry{}
	fixed := layout.Entry{Type: layout.TypeDMUser, Stop: 1<<32 - 1}
	for i, c := range []struct {
		set      []layout.Entry
		byHand   bool
		problems []string
	}{
		{[]layout.Entry{all, all}, false, nil},
		{[]layout.Entry{fixed, none}, true, []string{"/: " + directory.ErrFixed.Error()}},
	} {
		set(c.set...)
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.FixLayout, names...)
		if err := walk(t, t.Context(), p, volume(t, subs, nil)); err != nil {
			t.Fatal(err)
		}
		if got := p.state.progress().Problems; !slices.Equal(got, c.problems) {
			t.Errorf("layout %d: the problems are %q, want %q", i, got, c.problems)
		}
		r, err := subs[1].Lookup(t.Context(), &fop.LookupReq{Req: program, GFID: fop.RootGFID,
			Want: []string{layout.Xattr}})
		if err != nil {
			t.Fatal(err)
		}
		v, _ := fop.XattrOf(r.Xattrs, layout.Xattr)
		if e, err := layout.Parse(v); err != nil || e.InUse() == c.byHand || e == all {
			t.Errorf("layout %d: the second subvolume has %+v, %v", i, e, err)
		}
	}
}

// TestAnotherJob: the state of another job is not this one's.
func TestAnotherJob(t *testing.T) {
	file := filepath.Join(t.TempDir(), "state")
	s, err := loadState(file, "one")
	if err != nil {
		t.Fatal(err)
	}
	s.count(func(p *mgmt.JobProgress) { p.Files = 5 })
	if err := s.save(); err != nil {
		t.Fatal(err)
	}
	for job, want := range map[string]uint64{"one": 5, "two": 0} {
		s, err := loadState(file, job)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.progress().Files; got != want {
			t.Errorf("job %s: %d files, want %d", job, got, want)
		}
	}
	if _, err := loadState(filepath.Join(file, "x"), "one"); fop.Errno(err) != syscall.ENOTDIR {
		t.Errorf("a path that is no directory: %v", err)
	}
}

// TestDrainOfLayoutByHand: a range that was set by hand does not stay on a subvolume that leaves.
func TestDrainOfLayoutByHand(t *testing.T) {
	subs := subvolumes(t, 2)
	volume(t, subs, nil)
	for i, e := range []layout.Entry{{}, {Type: layout.TypeDMUser, Stop: 1<<32 - 1}} {
		if _, err := subs[i].Setxattr(t.Context(), &fop.SetxattrReq{Req: fop.Req{Caller: &fop.Caller{}}, Internal: true,
			GFID: fop.RootGFID, Xattrs: []fop.Xattr{{Name: layout.Xattr, Value: e.Bytes()}}}); err != nil {
			t.Fatal(err)
		}
	}
	files := fill(t, volume(t, subs, nil), fop.RootGFID, 0)
	p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Drain, "v-dht-client-1")
	err := walk(t, t.Context(), p, volume(t, subs, xlator.Options{"decommissioned-bricks": "v-dht-client-1"}))
	if moved := p.state.progress().Files; err != nil || moved != uint64(files) {
		t.Errorf("%d of %d files have moved: %v", moved, files, err)
	}
}

// TestPauseWithoutFiles: a job that moves no files pauses, too.
func TestPauseWithoutFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := subvolumes(t, 3)
		fill(t, volume(t, subs[:2], nil), fop.RootGFID, 1)
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.FixLayout, "v-dht-client-0", "v-dht-client-1")
		p.throttle(mgmt.Throttle{Paused: true})
		x, ended := volume(t, subs, nil), make(chan error, 1)
		go func() { ended <- walk(t, t.Context(), p, x) }()
		time.Sleep(time.Minute)
		if n := p.state.progress().Scanned; n > 0 {
			t.Errorf("it has looked at %d files while it was paused", n)
		}
		p.throttle(mgmt.Throttle{})
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// TestLimitWithinFile: the limit holds while a large file is copied, and not only after it.
func TestLimitWithinFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 32 << 20
		subs, g := subvolumes(t, 2), fop.NewGFID()
		made, err := volume(t, subs[:1], nil).Create(t.Context(), &fop.CreateReq{Req: program, Parent: fop.RootGFID,
			Name: "image", GFID: g, Mode: 0o644, Flags: syscall.O_WRONLY})
		if err != nil {
			t.Fatal(err)
		}
		made.File.Writev(t.Context(), &fop.WritevReq{Req: program, Data: slices.Repeat([]byte{1}, size)})
		made.File.Close()
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Drain, "v-dht-client-0")
		p.throttle(mgmt.Throttle{Mode: "aggressive", BytesPerSecond: 1 << 20})
		x, ended := volume(t, subs, xlator.Options{"decommissioned-bricks": "v-dht-client-0"}), make(chan error, 1)
		go func() { ended <- walk(t, t.Context(), p, x) }()
		time.Sleep(5 * time.Second)
		r, err := subs[1].Stat(t.Context(), &fop.StatReq{Req: own, GFID: g})
		if err != nil || r.Iatt.Size == 0 || r.Iatt.Size > size/2 {
			t.Errorf("after 5 s at 1 MiB/s the copy is %+v, %v", r, err)
		}
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// The names of one file must not compete with each other for its locks.
func TestHardLinksAreNotSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := subvolumes(t, 3)
		x := volume(t, subs[:1], xlator.Options{})
		for i := range 12 {
			g := fop.NewGFID()
			_, err := x.Mknod(t.Context(), &fop.MknodReq{Req: program, Parent: fop.RootGFID, Name: fmt.Sprint(i, "-0"),
				GFID: g, Type: fop.TypeReg, Mode: 0o644})
			for k := 1; k < 11 && err == nil; k++ {
				_, err = x.Link(t.Context(), &fop.LinkReq{Req: program, GFID: g, Parent: fop.RootGFID,
					Name: fmt.Sprint(i, "-", k)})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		subs[0] = &slowLocks{xlator.Pass{Child: subs[0]}}
		for _, opts := range []xlator.Options{{}, {"decommissioned-bricks": "v-dht-client-0"}} {
			p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Rebalance, "v-dht-client-0")
			err := walk(t, t.Context(), p, volume(t, subs, opts))
			if _, pass := p.state.position(); err != nil || pass > 0 {
				t.Errorf("%v: %d extra passes, %v: %+v", opts, pass, err, p.state.progress())
			}
		}
	})
}

// slowLocks is a subvolume whose lock requests take long enough to overlap.
type slowLocks struct{ xlator.Pass }

func (x *slowLocks) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	time.Sleep(time.Millisecond)
	return x.Child.Inodelk(ctx, q)
}

// degraded is a set of two that lacks a brick until a certain time.
type degraded struct {
	xlator.Pass
	until time.Time
}

func (x *degraded) Inodelk(ctx context.Context, q *fop.InodelkReq) (*fop.LockReply, error) {
	if q.AllQuorums && time.Now().Before(x.until) {
		return nil, fop.ErrDegraded
	}
	return x.Child.Inodelk(ctx, q)
}

func TestWaitsForBothBricks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := subvolumes(t, 2)
		fill(t, volume(t, subs[:1], xlator.Options{}), fop.RootGFID, 0)
		subs[1] = &degraded{xlator.Pass{Child: subs[1]}, time.Now().Add(time.Minute)}
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Rebalance, "v-dht-client-0")
		said := make(chan string, 1)
		time.AfterFunc(31*time.Second, func() { said <- p.state.progress().Waiting })
		err := walk(t, t.Context(), p, volume(t, subs, xlator.Options{}))
		if end := p.state.progress(); err != nil || end.Files == 0 || end.Failed+end.Skipped > 0 {
			t.Errorf("%+v, %v", end, err)
		}
		if why := <-said; !strings.Contains(why, "both bricks") {
			t.Errorf("the status said %q", why)
		}
	})
}
