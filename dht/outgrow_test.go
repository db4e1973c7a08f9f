package dht

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/dht/migration"
	"github.com/gofs/gofs/dht/subvols"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

// newSmallSubs makes bricks in memory with so much space.
func newSmallSubs(t *testing.T, sizes ...string) []xlator.Xlator {
	t.Helper()
	var subs []xlator.Xlator
	for _, size := range sizes {
		m, err := mem.New(xlator.Env{}, xlator.Options{"size": size}, nil)
		if err != nil {
			t.Fatal(err)
		}
		subs = append(subs, brickOver(t, m))
	}
	return subs
}

// nameOn returns a name that belongs on subvolume i.
func nameOn(d *distribute, dir fop.GFID, i int, prefix string) string {
	for k := 0; ; k++ {
		name := fmt.Sprint(prefix, k)
		if h, err := d.tree.HashedOf(ctx, &fop.Req{}, dir, name); err != nil || h == i {
			return name
		}
	}
}

// fileOn makes a file on subvolume i, opened with some flags.
func fileOn(t *testing.T, d *distribute, dir fop.GFID, i int, prefix string, flags uint32) (string, fop.GFID,
	xlator.File) {
	t.Helper()
	name, g := nameOn(d, dir, i, prefix), fop.NewGFID()
	r, err := d.Create(ctx, &fop.CreateReq{Req: req(), Parent: dir, Name: name, GFID: g, Mode: 0o644,
		Flags: syscall.O_RDWR | flags})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.File.Close() })
	return name, g, r.File
}

func write(f xlator.File, off int, data string) error {
	for len(data) > 0 {
		r, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Off: int64(off), Data: []byte(data)})
		if err != nil {
			return err
		}
		off, data = off+r.N, data[r.N:]
	}
	return nil
}

// TestOutgrow: a file that is appended to until its subvolume is full moves to the one with the most free space. So
// does one for which space is reserved. Programs on two clients notice nothing. A rebalance leaves the files there.
func TestOutgrow(t *testing.T) {
	subs := newSmallSubs(t, "1MB", "4MB", "8MB")
	a, b := newDHT(t, subs), newDHT(t, subs)
	dir := dirs(t, a, fop.RootGFID, "dir")
	name, g, f := fileOn(t, a, dir, 0, "f", syscall.O_APPEND)
	other := open(t, b, g)
	defer other.Close()
	second := nameOn(a, dir, 1, "link")
	if _, err := a.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: dir, Name: second}); err != nil {
		t.Fatal(err)
	}
	want := ""
	for i := range 32 {
		data := strings.Repeat(string(rune('A'+i)), 64<<10)
		if err := write(f, 0, data); err != nil {
			t.Fatalf("after %d bytes: %v", len(want), err)
		}
		want += data
	}
	if got := content(t, other); got != want {
		t.Errorf("another client reads %d bytes, and not what was written", len(got))
	}
	if at := holder(t, subs, g); !slices.Equal(at, []int{2}) {
		t.Errorf("the file is on subvolumes %v", at)
	}
	fresh := newDHT(t, subs)
	for _, n := range []string{name, second} {
		if look(t, fresh, dir, n)[n] != g {
			t.Errorf("%s is not there", n)
		}
	}
	if seen := list(t, fresh, dir); len(seen) != 2 {
		t.Errorf("%v is listed", seen)
	}
	if moved, _, err := fresh.Migrate(ctx, dir, name, nil); moved || err != migrate.ErrFull {
		t.Errorf("a rebalance has moved the file back: %v, %v", moved, err)
	}

	_, g, f = fileOn(t, a, dir, 0, "r", 0)
	if _, err := f.Fallocate(ctx, &fop.FallocateReq{Req: req(), Len: 3 << 20}); err != nil {
		t.Errorf("reserving room: %v", err)
	}
	if at := holder(t, subs, g); !slices.Equal(at, []int{2}) {
		t.Errorf("the file with room is on subvolumes %v", at)
	}
}

// Bricks do not hold a mover to their size limits, so it has to count the files that it is copying, and those that
// it has moved since it last asked for the free space.
func TestMovesShareTheFreeSpace(t *testing.T) {
	subs := newSmallSubs(t, "4MB", "4MB")
	d := newDHT(t, subs)
	dir, other := dirs(t, d, fop.RootGFID, "dir"), dirs(t, d, fop.RootGFID, "other")
	first, _ := misplacedWith(t, d, dir, 1<<20)
	second, _ := misplacedWith(t, d, other, 1<<20)
	_, _, filler := fileOn(t, d, dir, 1, "filler", 0)
	must(t, write(filler, 0, strings.Repeat("x", 1900<<10))) // both files fit the disk, but only one min-free-disk
	var m *migrate.Mover
	var copying atomic.Bool
	var err error
	mover := ruled(t, subs, 1, func(_ int, op fop.Fop, _ any) (a faults.Action) {
		if op == fop.OpWritev && !copying.Swap(true) {
			_, _, err = m.Migrate(ctx, other, second, nil)
		}
		return a
	})
	mover.moves.CopiedAhead = 0
	m = mover.mover()
	m.Migrate(ctx, dir, first, nil)
	if err != migrate.ErrFull {
		t.Errorf("the second file, during the first: %v", err)
	}
	if _, _, err := m.Migrate(ctx, other, second, nil); err != migrate.ErrFull {
		t.Errorf("the second file, after the first: %v", err)
	}
}

// The hashed subvolume is nearly full. The other one is quite full, but was empty when the client last asked.
func TestCreateFallsBackToHashedSubvolume(t *testing.T) {
	subs := newSmallSubs(t, "4MB", "4MB")
	other := newDHT(t, subs)
	dir := dirs(t, other, fop.RootGFID, "dir")
	_, _, first := fileOn(t, other, dir, 0, "first", 0)
	_, _, second := fileOn(t, other, dir, 1, "second", 0)
	must(t, write(first, 0, strings.Repeat("x", 3800<<10)))
	d := ruled(t, subs, 1, func(sub int, op fop.Fop, _ any) (a faults.Action) {
		if sub == 1 && op == fop.OpCreate {
			a.Err = syscall.EDQUOT
		}
		return a
	})
	d.vol.Space(ctx, new(req()))
	must(t, write(second, 0, strings.Repeat("x", 4000<<10)))
	fileOn(t, d, dir, 0, "new", 0)
}

// A client can claim any need. That must not let it have a file copied back and forth.
func TestFalseNeedMovesAFileOnce(t *testing.T) {
	subs := newSmallSubs(t, "1024KB", "1088KB")
	d := newDHT(t, subs)
	_, g, f := fileOn(t, d, fop.RootGFID, 0, "f", 0)
	if err := write(f, 0, strings.Repeat("x", 256<<10)); err != nil {
		t.Fatal(err)
	}
	needs := []uint64{math.MaxInt64, math.MaxUint64}
	for need := uint64(0); need < 1200<<10; need += 8 << 10 {
		needs = append(needs, need)
	}
	var places []int
	for _, need := range slices.Repeat(needs, 2) {
		if err := d.mover().Serve(ctx, migration.Request{GFID: g, Need: need}); err != nil && err != migrate.ErrFull {
			t.Fatal(err)
		}
		places = append(places, holder(t, subs, g)...)
	}
	if places = slices.Compact(places); !slices.Equal(places, []int{0, 1}) {
		t.Errorf("the file has been on subvolumes %v, want 0 and then 1", places)
	}
}

// TestNoSpaceAnywhere: a program gets ENOSPC if no subvolume has space. A locked file moves with its lock.
func TestNoSpaceAnywhere(t *testing.T) {
	subs := newSmallSubs(t, "1MB", "1MB")
	d := newDHT(t, subs)
	dir := dirs(t, d, fop.RootGFID, "dir")
	_, g, f := fileOn(t, d, dir, 0, "f", 0)
	_, locked, small := fileOn(t, d, dir, 0, "g", 0)
	if err := write(f, 0, strings.Repeat("x", 900<<10)); err != nil {
		t.Fatal(err)
	}
	if err := write(f, 900<<10, strings.Repeat("x", 200<<10)); fop.Errno(err) != syscall.ENOSPC {
		t.Errorf("a file for which no subvolume has room: %v, want ENOSPC", err)
	}
	if at := holder(t, subs, g); !slices.Equal(at, []int{0}) {
		t.Errorf("the file is on subvolumes %v", at)
	}
	if err := lk(small, 1, fop.LkSet, fop.LkWrite, 0, 0); err != nil {
		t.Fatal(err)
	}
	if err := write(small, 0, strings.Repeat("y", 300<<10)); err != nil {
		t.Errorf("a locked file: %v", err)
	}
	if err := lk(open(t, d, locked), 2, fop.LkSet, fop.LkWrite, 0, 0); fop.Errno(err) != syscall.EAGAIN {
		t.Errorf("another program asks for its lock: %v", err)
	}
}

// TestOutgrowTogether: programs on several clients fill a subvolume with the same files, and with others.
func TestOutgrowTogether(t *testing.T) {
	subs := newSmallSubs(t, "1MB", "20MB", "20MB")
	first := newDHT(t, subs)
	dir := dirs(t, first, fop.RootGFID, "dir")
	_, shared, f := fileOn(t, first, dir, 0, "shared", 0)
	var programs sync.WaitGroup
	for i := range 4 {
		d := newMortal(t, subs, uint64(i+1), math.MaxInt) // a client of its own, or locks would be shared
		_, own, mine := fileOn(t, d.distribute, dir, 0, fmt.Sprint("own", i, "-"), 0)
		ours := open(t, d.distribute, shared)
		t.Cleanup(func() { ours.Close() })
		programs.Go(func() {
			text := strings.Repeat(fmt.Sprint(i), 32<<10)
			for k := range 16 {
				if err := write(ours, (4*k+i)*len(text), text); err != nil {
					t.Errorf("program %d, shared file: %v", i, err)
				}
				if err := write(mine, k*len(text), text); err != nil {
					t.Errorf("program %d, own file: %v", i, err)
				}
			}
			if got := content(t, mine); got != strings.Repeat(text, 16) {
				t.Errorf("program %d has %d bytes, and not what it has written", i, len(got))
			}
			if at := holder(t, subs, own); len(at) != 1 {
				t.Errorf("the file of program %d is on subvolumes %v", i, at)
			}
		})
	}
	programs.Wait()
	got := content(t, f)
	for k := range 64 {
		if piece := got[k*32<<10 : (k+1)*32<<10]; piece != strings.Repeat(fmt.Sprint(k%4), 32<<10) {
			t.Errorf("piece %d of the shared file is another one", k)
		}
	}
}

// BeforeLock is a brick on which then is called before a name is locked.
type beforeLock struct {
	xlator.Pass
	then func()
}

func (b *beforeLock) Entrylk(ctx context.Context, q *fop.EntrylkReq) (*fop.LockReply, error) {
	b.then()
	return b.Child.Entrylk(ctx, q)
}

// TestOutgrowWhileRebalanced: a rebalance comes for a file together with other small ones, just before the client whose
// program has filled the brick locks its name. The rebalance leaves the file to that client.
func TestOutgrowWhileRebalanced(t *testing.T) {
	subs := newSmallSubs(t, "1MB", "8MB", "4MB")
	mover := newDHT(t, subs)
	dir := dirs(t, mover, fop.RootGFID, "dir")
	old, g, f := fileOn(t, mover, dir, 0, "f", 0)
	if err := write(f, 0, strings.Repeat("x", 8<<10)); err != nil {
		t.Fatal(err)
	}
	name := nameOn(mover, dir, 2, "g")
	if _, err := mover.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: dir, OldName: old, NewParent: dir,
		NewName: name}); err != nil {
		t.Fatal(err)
	}
	above := slices.Clone(subs)
	above[2] = &beforeLock{xlator.Pass{Child: subs[2]}, sync.OnceFunc(func() {
		if n, _, _ := mover.MigrateSmall(ctx, dir, migrate.Group{From: 0, To: 2, Names: []string{name}}); n != 0 {
			t.Error("the rebalance has moved a file that another client is moving")
		}
	})}
	newMortal(t, above, 7, math.MaxInt).makeSpace(ctx, g, 2<<20)
	after := newDHT(t, subs)
	if at := holder(t, subs, g); !slices.Equal(at, []int{1}) {
		t.Errorf("the file is on subvolumes %v", at)
	}
	if look(t, after, dir, name)[name] != g || len(content(t, open(t, after, g))) != 8<<10 {
		t.Error("the file is not what it was")
	}
}

// TestDrainWhereSpaceIs: files leave a subvolume that is being removed, although the one where some belong is full.
func TestDrainWhereSpaceIs(t *testing.T) {
	subs := newSmallSubs(t, "1MB", "8MB", "8MB")
	user := newDHT(t, subs)
	dir := dirs(t, user, fop.RootGFID, "dir")
	for i := range 20 {
		_, _, f := fileOn(t, user, dir, 1, fmt.Sprint("f", i, "-"), 0)
		if err := write(f, 0, strings.Repeat("x", i*8<<10)); err != nil {
			t.Fatal(err)
		}
		if _, err := user.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: dir, GFID: fop.NewGFID(), Target: "f",
			Name: nameOn(user, dir, 1, fmt.Sprint("s", i, "-"))}); err != nil {
			t.Fatal(err)
		}
	}
	_, _, large := fileOn(t, user, dir, 0, "large", 0)
	if err := write(large, 0, strings.Repeat("x", 1000<<10)); err != nil {
		t.Fatal(err)
	}
	before := list(t, user, dir)

	x, err := New(xlator.Env{Name: "v-dht"}, xlator.Options{"decommissioned-bricks": "v-dht-client-1",
		"weighted-rebalance": "off"}, subs)
	if err != nil {
		t.Fatal(err)
	}
	defer x.Close()
	d := x.(*distribute)
	look(t, d, fop.RootGFID, "dir")
	if err := d.tree.FixLayout(ctx, dir); err != nil {
		t.Fatal(err)
	}
	migrateAll(t, d, dir)
	if err := d.finder.Arrange(ctx, dir); err != nil {
		t.Fatal(err)
	}
	after := newDHT(t, subs)
	if seen := list(t, after, dir); !maps.Equal(seen, before) {
		t.Errorf("%d names are listed, and not the %d that there were", len(seen), len(before))
	}
	elsewhere := 0
	for name, g := range before {
		if look(t, after, dir, name)[name] != g {
			t.Errorf("%s is not there", name)
		}
		at := holder(t, subs, g)
		if len(at) != 1 || at[0] == 1 {
			t.Errorf("%s is on subvolumes %v", name, at)
		}
		if hashed, err := after.tree.HashedOf(ctx, &fop.Req{}, dir, name); err == nil && at[0] != hashed {
			elsewhere++
		}
	}
	if elsewhere == 0 {
		t.Error("no file belongs on the full subvolume")
	}
}

// fullBrick has no space for what programs make.
type fullBrick struct {
	xlator.Pass
	is bool
}

func (b *fullBrick) Create(ctx context.Context, q *fop.CreateReq) (*xlator.CreateReply, error) {
	if b.is && q.Caller.Role == fop.Program {
		return nil, syscall.ENOSPC
	}
	return b.Child.Create(ctx, q)
}

// TestCreateOnFull: a file can be made although its hashed subvolume has no space at all, and all others little.
func TestCreateOnFull(t *testing.T) {
	subs := newSmallSubs(t, "1MB", "20MB")
	full := &fullBrick{Pass: xlator.Pass{Child: subs[0]}}
	subs[0] = full
	d := newDHT(t, subs)
	dir := dirs(t, d, fop.RootGFID, "dir")
	full.is = true
	_, g, f := fileOn(t, d, dir, 0, "f", 0)
	if err := write(f, 0, "content"); err != nil {
		t.Error(err)
	}
	if at := holder(t, subs, g); !slices.Equal(at, []int{1}) {
		t.Errorf("the file is on subvolumes %v", at)
	}
}

// TestOutgrowInterrupted: whenever the client dies whose program has filled a subvolume, the file is there with all its
// names, on one subvolume.
func TestOutgrowInterrupted(t *testing.T) {
	for left := 0; ; left++ {
		subs := newSmallSubs(t, "1MB", "4MB", "8MB")
		user := newDHT(t, subs)
		dir := dirs(t, user, fop.RootGFID, "dir")
		name, g, f := fileOn(t, user, dir, 0, "f", 0)
		want := strings.Repeat("0123456789abcdef", 50<<10)
		if err := write(f, 0, want); err != nil {
			t.Fatal(err)
		}
		names := []string{name, nameOn(user, dir, 0, "here"), nameOn(user, dir, 1, "there"), nameOn(user, dir, 2, "to")}
		for _, n := range names[1:] {
			if _, err := user.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: dir, Name: n}); err != nil {
				t.Fatal(err)
			}
		}
		m := newMortal(t, subs, 7, left)
		moved := m.makeSpace(ctx, g, 1<<20)
		dead := m.die()
		if !dead && !moved {
			t.Error("it has not moved")
		}
		after := newDHT(t, subs)
		seen := look(t, after, dir, names...)
		if listed := list(t, after, dir); len(seen) != len(names) || len(listed) != len(names) {
			t.Errorf("stopped after %d requests: %v is there, and %v listed", left, seen, listed)
		}
		if at := holder(t, subs, g); len(at) != 1 || !dead && at[0] != 2 {
			t.Errorf("stopped after %d requests: it is on %v", left, at)
		}
		if content(t, f) != want {
			t.Errorf("stopped after %d requests: the content is another one", left)
		}
		empty(t, after, dir, seen)
		if !dead || t.Failed() {
			return
		}
	}
}

// TestNodesOnFull: symlinks and the like can be made although their hashed subvolume has no space at all.
func TestNodesOnFull(t *testing.T) {
	subs := []xlator.Xlator{diskSubs(t, xlator.Options{"reserve": "100%"})[0], diskSubs(t, nil)[0]}
	d := newDHT(t, subs)
	for _, typ := range []fop.FileType{fop.TypeLink, fop.TypeFifo, fop.TypeReg} {
		name, g := nameOn(d, fop.RootGFID, 0, "n"), fop.NewGFID()
		var err error
		if typ == fop.TypeLink {
			_, err = d.Symlink(ctx, &fop.SymlinkReq{Req: req(), Parent: fop.RootGFID, Name: name, GFID: g, Target: "x"})
		} else {
			_, err = d.Mknod(ctx, &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: name, GFID: g, Type: typ,
				Mode: 0o644})
		}
		if err != nil {
			t.Errorf("type %v: %v", typ, err)
			continue
		}
		fresh := newDHT(t, subs)
		r, err := fresh.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: name})
		must(t, err)
		if at := holder(t, subs, g); r.Iatt.GFID != g || r.Iatt.Type != typ || !slices.Equal(at, []int{1}) {
			t.Errorf("type %v: another client finds type %v, on subvolumes %v", typ, r.Iatt.Type, at)
		}
		_, err = fresh.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: name})
		must(t, err)
	}
}

// A directory cannot go to another subvolume than its hashed one. It is made there although that takes no more files.
// With one subvolume the volume is full then.
func TestDirectoryOnFull(t *testing.T) {
	var disk unix.Statfs_t
	must(t, unix.Statfs(t.TempDir(), &disk))
	full := xlator.Options{"reserve": fmt.Sprint(disk.Bavail * uint64(disk.Frsize) * 3 / 2)}
	d := newDHT(t, []xlator.Xlator{diskSubs(t, full)[0], diskSubs(t, nil)[0]})
	dir := dirs(t, d, fop.RootGFID, nameOn(d, fop.RootGFID, 0, "dir"))
	make1(t, d, dir, nameOn(d, dir, 0, "f"), fop.NewGFID(), false)
	_, err := newDHT(t, diskSubs(t, full)[:1]).Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "dir",
		GFID: fop.NewGFID(), Mode: 0o755})
	if !fop.IsFull(err) {
		t.Errorf("mkdir on the only subvolume: %v", err)
	}
}

// stingy is a subvolume whose files take one byte of each write.
type stingy struct{ xlator.Pass }

func (s *stingy) Open(ctx context.Context, q *fop.OpenReq) (*xlator.OpenReply, error) {
	r, err := s.Child.Open(ctx, q)
	if err == nil {
		r.File = &stingyFile{r.File}
	}
	return r, err
}

type stingyFile struct{ xlator.File }

func (f *stingyFile) Writev(ctx context.Context, q *fop.WritevReq) (*fop.WritevReply, error) {
	first := *q
	first.Data = q.Data[:1]
	return f.File.Writev(ctx, &first)
}

// A short append is not continued, also if the program has set O_APPEND after the open.
func TestShortAppendEnds(t *testing.T) {
	subs := newSubs(t, 2)
	d, g := newDHT(t, []xlator.Xlator{&stingy{xlator.Pass{Child: subs[0]}}, subs[1]}), fop.NewGFID()
	make1(t, d, fop.RootGFID, nameOn(d, fop.RootGFID, 0, "f"), g, false)
	f := open(t, d, g)
	defer f.Close()
	for flags, want := range map[uint32]int{0: 4, syscall.O_APPEND: 1} {
		r, err := f.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("line"), Flags: flags})
		must(t, err)
		if r.N != want {
			t.Errorf("with flags %#o it has written %d bytes, want %d", flags, r.N, want)
		}
	}
}

// renamedAway makes an open file on subvolume 1, with a name that belongs on subvolume 0.
func renamedAway(t *testing.T, d *distribute, dir fop.GFID, content string) (string, fop.GFID, xlator.File) {
	t.Helper()
	was, g, f := fileOn(t, d, dir, 1, "f", 0)
	must(t, write(f, 0, content))
	name := nameOn(d, dir, 0, "g")
	must(t, move1(d, dir, was, name))
	return name, g, f
}

// TestSpaceOfDeadMoversCopy: a mover dies at each step with a file that takes half of its new subvolume. What it has
// copied does not keep the next mover from moving the file.
func TestSpaceOfDeadMoversCopy(t *testing.T) {
	for left, dead := 0, true; dead; left++ {
		synctest.Test(t, func(t *testing.T) {
			subs := newSmallSubs(t, "2MB", "2MB")
			d := newDHT(t, subs)
			dir := dirs(t, d, fop.RootGFID, "dir")
			name, _, _ := renamedAway(t, d, dir, strings.Repeat("x", 1<<20))
			m := newMortal(t, subs, 1, left)
			m.Migrate(ctx, dir, name, nil)
			dead = m.die()
			if _, _, err := newDHT(t, subs).Migrate(ctx, dir, name, nil); err != nil {
				t.Errorf("after %d requests of the first mover: %v", left, err)
			}
		})
	}
}

// TestDeadMoversCopyGoes: a mover dies at each step, and then programs fill the new subvolume. The next mover leaves
// the file where it is, and gives the space of the copy back.
func TestDeadMoversCopyGoes(t *testing.T) {
	content, copies := strings.Repeat("x", 1<<20), 0
	for left, dead := 0, true; dead; left++ {
		synctest.Test(t, func(t *testing.T) {
			subs := newSmallSubs(t, "2MB", "2MB")
			d := newDHT(t, subs)
			dir := dirs(t, d, fop.RootGFID, "dir")
			name, g, f := renamedAway(t, d, dir, content)
			_, _, filler := fileOn(t, d, dir, 0, "filler", 0)
			m := newMortal(t, subs, 1, left)
			m.Migrate(ctx, dir, name, nil)
			dead = m.die()
			must(t, write(filler, 0, content[:900<<10]))
			sizeOnNew := func() uint64 {
				r, err := subs[0].Lookup(ctx, &fop.LookupReq{Req: subvols.Unnoticed(), GFID: g})
				must(t, err)
				return r.Iatt.Size
			}
			before := sizeOnNew()
			if _, _, err := newDHT(t, subs).Migrate(ctx, dir, name, nil); err == migrate.ErrFull && before > 0 {
				if copies++; sizeOnNew() != 0 {
					t.Errorf("after %d requests of the first mover %d bytes stay", left, sizeOnNew())
				}
			}
			end := make([]byte, 10)
			r, err := f.Readv(ctx, &fop.ReadvReq{Req: req(), Off: 1<<20 - 3, Buf: end})
			if err != nil || string(end[:r.N]) != "xxx" {
				t.Errorf("after %d requests of the first mover the file has lost its end: %v", left, err)
			}
		})
	}
	if copies == 0 {
		t.Error("no mover has left a copy")
	}
}

func TestAbortedMoveLeavesNoLinkto(t *testing.T) {
	subs := newSmallSubs(t, "100000", "10000000")
	c := connect(t, subs, 1)
	name, g, f := fileOn(t, c.distribute, fop.RootGFID, 0, "f", 0)
	must(t, write(f, 0, "data"))
	writes := 0
	c.links[1].SetRule(func(op fop.Fop, _ any) (a faults.Action) {
		if op == fop.OpWritev {
			writes, a.Err = writes+1, syscall.ENOSPC
		}
		return a
	})
	if err := c.mover().Serve(ctx, migration.Request{GFID: g, Need: 200000}); err != migrate.ErrFull || writes == 0 {
		t.Fatalf("the move returns %v after %d writes", err, writes)
	}
	_, err := c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.RootGFID, Name: name})
	must(t, err)
	if left := list(t, subs[1], fop.RootGFID); len(left) > 0 {
		t.Errorf("the target still has %v", left)
	}
}

// A file that moves twice leaves a placeholder on the subvolume in between if somebody may be listing its directory, as
// bricks that have just started assume. No lookup or unlink comes by there.
func TestListingRemovesPlaceholderOfDeletedShard(t *testing.T) {
	subs := newSmallSubs(t, "100000", "2000000", "1000000")
	c := connect(t, subs, 1)
	_, err := c.Mkdir(ctx, &fop.MkdirReq{Req: req(), Parent: fop.RootGFID, Name: "d", GFID: fop.ShardDir, Mode: 0o755})
	must(t, err)
	name, g, _ := fileOn(t, c.distribute, fop.ShardDir, 0, "f", 0)
	must(t, c.mover().Serve(ctx, migration.Request{GFID: g, Need: 200000}))
	_, _, filler := fileOn(t, c.distribute, fop.RootGFID, 1, "g", 0)
	must(t, write(filler, 0, strings.Repeat("x", 1800000)))
	must(t, c.mover().Serve(ctx, migration.Request{GFID: g, Need: 400000}))
	_, err = c.Unlink(ctx, &fop.UnlinkReq{Req: req(), Parent: fop.ShardDir, Name: name})
	must(t, err)
	list(t, c.distribute, fop.ShardDir)
	if left := list(t, subs[1], fop.ShardDir); len(left) > 0 {
		t.Errorf("the subvolume in between still has %v", left)
	}
}
