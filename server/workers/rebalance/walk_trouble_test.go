package rebalance

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

func three() []string { return []string{"v-dht-client-0", "v-dht-client-1", "v-dht-client-2"} }

// noInodes is a subvolume whose inodes are used up. Each unlink frees one.
type noInodes struct {
	xlator.Pass
	free atomic.Int64
}

func (x *noInodes) take() bool {
	if x.free.Add(-1) >= 0 {
		return true
	}
	x.free.Add(1)
	return false
}

func (x *noInodes) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	if !x.take() {
		return nil, syscall.ENOSPC
	}
	return x.Child.Mknod(ctx, q)
}

func (x *noInodes) Mkdir(ctx context.Context, q *fop.MkdirReq) (*fop.EntryReply, error) {
	if !x.take() {
		return nil, syscall.ENOSPC
	}
	return x.Child.Mkdir(ctx, q)
}

func (x *noInodes) Unlink(ctx context.Context, q *fop.UnlinkReq) (*fop.RemoveReply, error) {
	r, err := x.Child.Unlink(ctx, q)
	if err == nil {
		x.free.Add(1)
	}
	return r, err
}

func (x *noInodes) Statfs(ctx context.Context, q *fop.StatfsReq) (*fop.StatfsReply, error) {
	r, err := x.Child.Statfs(ctx, q)
	if err == nil {
		r.Files, r.Ffree, r.Favail = 1e6, uint64(max(x.free.Load(), 0)), uint64(max(x.free.Load(), 0))
	}
	return r, err
}

// TestInodesUsedUp: a subvolume has no inode for the copy of a directory. The job waits, and says why.
func TestInodesUsedUp(t *testing.T) {
	for _, kind := range []string{jobkind.Rebalance, jobkind.Drain} {
		inBubble(t, kind, func(t *testing.T) {
			subs := subvolumes(t, 3)
			fill(t, volume(t, subs[:2], nil), fop.RootGFID, 1)
			subs[0] = &noInodes{Pass: xlator.Pass{Child: subs[0]}}
			x := volume(t, subs[:2], nil)
			for i := 0; ; i++ {
				if _, err := x.Mkdir(t.Context(), &fop.MkdirReq{Req: program, Parent: fop.RootGFID,
					Name: fmt.Sprint("new", i), GFID: fop.NewGFID(), Mode: 0o755}); err == nil {
					break
				}
			}
			names, opts := three(), xlator.Options(nil)
			if kind == jobkind.Drain {
				names, opts = three()[:1], xlator.Options{"decommissioned-bricks": three()[0]}
			}
			p := newProcess(t, filepath.Join(t.TempDir(), "state"), kind, names...)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			walk(t, ctx, p, volume(t, subs, opts))
			if why := p.state.progress().Waiting; !strings.Contains(why, "v-dht-client-0 has no free space or inodes") {
				t.Errorf("it waits for: %s", why)
			}
		})
	}
}

// TestDrainBesideFullSubvolume: a subvolume that stays has no inodes, and another one has space. All files go.
func TestDrainBesideFullSubvolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := subvolumes(t, 3)
		x := volume(t, subs, nil)
		fill(t, x, fop.RootGFID, 2)
		for i := range 100 {
			x.Mknod(t.Context(), &fop.MknodReq{Req: program, Parent: fop.RootGFID, Name: fmt.Sprint("g", i),
				GFID: fop.NewGFID(), Type: fop.TypeReg, Mode: 0o644})
		}
		subs[0] = &noInodes{Pass: xlator.Pass{Child: subs[0]}}
		x = volume(t, subs, xlator.Options{"decommissioned-bricks": three()[1]})
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Drain, three()[1])
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		err := walk(t, ctx, p, x)
		m, _ := migrate.Over(x)
		if n := filesOn(t, m, fop.RootGFID, three()[1:2]); n != 0 {
			t.Errorf("walk: %v, %d files are left; %+v", err, n, p.state.progress())
		}
	})
}

// removing has a program remove a name just after a linkto file was made for it.
type removing struct {
	xlator.Pass
	once *atomic.Bool
	do   func(q *fop.MknodReq)
}

func (x *removing) Mknod(ctx context.Context, q *fop.MknodReq) (*fop.EntryReply, error) {
	r, err := x.Child.Mknod(ctx, q)
	if err == nil && x.once.CompareAndSwap(false, true) {
		x.do(q)
	}
	return r, err
}

// TestUnlinkWhileArranged: a program removes a file while its directory is arranged. All below is done, too.
func TestUnlinkWhileArranged(t *testing.T) {
	subs := subvolumes(t, 3)
	files := fill(t, volume(t, subs[:2], nil), fop.RootGFID, 2)
	x := volume(t, subs, xlator.Options{"lookup-optimize": "off"})
	watched, once := slices.Clone(subs), &atomic.Bool{}
	once.Store(true)
	for i := range watched {
		watched[i] = &removing{xlator.Pass{Child: subs[i]}, once, func(q *fop.MknodReq) {
			_, err := x.Unlink(t.Context(), &fop.UnlinkReq{Req: program, Parent: q.Parent, Name: q.Name})
			if err != nil {
				t.Error(err)
			}
		}}
	}
	mover := volume(t, watched, nil)
	once.Store(false)
	p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.FixLayout, three()...)
	err := walk(t, t.Context(), p, mover)
	if got := p.state.progress(); err != nil || int(got.Scanned) < files-1 {
		t.Errorf("walk: %v; looked at %d of %d files; problems %q", err, got.Scanned, files, got.Problems)
	}
}

// TestResumeLatin1: the mover is started again while it is in a directory whose name is not UTF-8.
func TestResumeLatin1(t *testing.T) {
	subs := subvolumes(t, 3)
	old := volume(t, subs[:2], nil)
	files := 0
	for _, name := range []string{"B\xe4r", "B\xe9b\xe9"} {
		g := fop.NewGFID()
		if _, err := old.Mkdir(t.Context(), &fop.MkdirReq{Req: program, Parent: fop.RootGFID, Name: name, GFID: g,
			Mode: 0o755}); err != nil {
			t.Fatal(err)
		}
		files += fill(t, old, g, 1)
	}
	file := filepath.Join(t.TempDir(), "state")
	first := newProcess(t, file, jobkind.Rebalance, three()...)
	first.state.arrive([]string{"B\xe4r"})
	if err := first.state.save(); err != nil {
		t.Fatal(err)
	}
	p := newProcess(t, file, jobkind.Rebalance, three()...)
	err := walk(t, t.Context(), p, volume(t, subs, nil))
	if got := p.state.progress(); err != nil || int(got.Scanned) < files {
		t.Errorf("walk: %v; looked at %d of %d files, moved %d", err, got.Scanned, files, got.Files)
	}
}

func inBubble(t *testing.T, name string, f func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, f) })
}

// TestSpread: with subvols-per-directory a volume whose bricks have not changed has nothing to move.
func TestSpread(t *testing.T) {
	subs, opts := subvolumes(t, 3), xlator.Options{"directory-layout-spread": "1"}
	files := fill(t, volume(t, subs, opts), fop.RootGFID, 2)
	for _, dry := range []bool{true, false} {
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Rebalance, three()...)
		p.cfg.DryRun = dry
		if err := walk(t, t.Context(), p, volume(t, subs, opts)); err != nil || p.state.progress().Files > 0 {
			t.Errorf("dry run %v: %d of %d files: %v", dry, p.state.progress().Files, files, err)
		}
	}
}

// staleRoot is a volume in which the root's layout cannot be changed.
type staleRoot struct{ mover }

func (v staleRoot) FixLayout(ctx context.Context, dir fop.GFID) error {
	if dir == fop.RootGFID {
		return syscall.ESTALE
	}
	return v.mover.FixLayout(ctx, dir)
}

// TestDirectoryFails: that counts as a failure, and what is below it is done.
func TestDirectoryFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := subvolumes(t, 3)
		fill(t, volume(t, subs[:2], nil), fop.RootGFID, 2)
		x := volume(t, subs, nil)
		m, _ := migrate.Over(x)
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Rebalance, three()...)
		err := (&walker{process: p, volume: staleRoot{m}, top: x}).walk(t.Context())
		if got := p.state.progress(); err != nil || got.Failed != 1 || got.Files == 0 {
			t.Errorf("%v: %+v", err, got)
		}
	})
}

// renaming is a volume in which a program acts each time after a directory was listed.
type renaming struct {
	mover
	then func()
}

func (v renaming) Contents(ctx context.Context, dir fop.GFID, subvolumes []string) (*migrate.Contents, error) {
	defer v.then()
	return v.mover.Contents(ctx, dir, subvolumes)
}

// TestDrainFollowsRenamedFile: a file gets another name after it was listed, in two walks. It moves all the same.
func TestDrainFollowsRenamedFile(t *testing.T) {
	subs := subvolumes(t, 2)
	fill(t, volume(t, subs[:1], nil), fop.RootGFID, 0)
	x := volume(t, subs, xlator.Options{"decommissioned-bricks": three()[0]})
	m, _ := migrate.Over(x)
	names := []string{"f0", "new", "done"}
	rename := func() {
		if len(names) == 1 {
			return
		}
		if _, err := x.Rename(t.Context(), &fop.RenameReq{Req: program, OldParent: fop.RootGFID, OldName: names[0],
			NewParent: fop.RootGFID, NewName: names[1]}); err != nil {
			t.Error(err)
		}
		names = names[1:]
	}
	p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Drain, three()[0])
	err := (&walker{process: p, volume: renaming{m, rename}, top: x}).walk(t.Context())
	if n := filesOn(t, m, fop.RootGFID, three()[:1]); err != nil || n != 0 {
		t.Errorf("walk: %v; %d files are left", err, n)
	}
}

// TestDrainAfterRenameWhileDown: a mover dies before it has met a file. Until the next one starts, the directory with
// the files gets a name that comes before the place where the walk goes on.
func TestDrainAfterRenameWhileDown(t *testing.T) {
	subs := subvolumes(t, 2)
	old, data := volume(t, subs, nil), fop.NewGFID()
	for name, g := range map[string]fop.GFID{"cache": fop.NewGFID(), "data": data} {
		if _, err := old.Mkdir(t.Context(), &fop.MkdirReq{Req: program, Parent: fop.RootGFID, Name: name, GFID: g,
			Mode: 0o755}); err != nil {
			t.Fatal(err)
		}
	}
	fill(t, old, data, 1)
	file := filepath.Join(t.TempDir(), "state")
	if err := newProcess(t, file, jobkind.Drain).state.arrive([]string{"cache"}); err != nil {
		t.Fatal(err)
	}
	if _, err := old.Rename(t.Context(), &fop.RenameReq{Req: program, OldParent: fop.RootGFID, OldName: "data",
		NewParent: fop.RootGFID, NewName: "archive"}); err != nil {
		t.Fatal(err)
	}
	x := volume(t, subs, xlator.Options{"decommissioned-bricks": three()[0]})
	err := walk(t, t.Context(), newProcess(t, file, jobkind.Drain, three()[0]), x)
	m, _ := migrate.Over(x)
	if n := filesOn(t, m, fop.RootGFID, three()[:1]); err != nil || n != 0 {
		t.Errorf("walk: %v; %d files are left", err, n)
	}
}

// unmoved is a volume whose files stay where they are, for no reason that is told.
type unmoved struct{ mover }

func (unmoved) MigrateSmall(context.Context, fop.GFID, migrate.Group) (int, uint64, []string) {
	return 0, 0, nil
}

// TestDrainGivesUp: files that neither move nor fail do not keep a drain walking for ever. Commit names them.
func TestDrainGivesUp(t *testing.T) {
	subs := subvolumes(t, 2)
	fill(t, volume(t, subs[:1], nil), fop.RootGFID, 0)
	x := volume(t, subs, xlator.Options{"decommissioned-bricks": three()[0]})
	m, _ := migrate.Over(x)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Drain, three()[0])
	if err := (&walker{process: p, volume: unmoved{m}, top: x}).walk(ctx); err != nil {
		t.Error(err)
	}
}

// TestScannedOnce: a rebalance walks three times, as a directory fails. Each file counts once.
func TestScannedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := subvolumes(t, 3)
		files := fill(t, volume(t, subs[:2], nil), fop.RootGFID, 1)
		x := volume(t, subs, nil)
		m, _ := migrate.Over(x)
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Rebalance, three()...)
		err := (&walker{process: p, volume: staleRoot{m}, top: x}).walk(t.Context())
		if got := p.state.progress().Scanned; err != nil || got != uint64(files) {
			t.Errorf("walk: %v; looked at %d of %d files", err, got, files)
		}
	})
}

// A volume with all files in one directory shows its progress before the end. The time left follows from that.
func TestProgressWithinDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const files = 3 * together
		subs := subvolumes(t, 2)
		x := volume(t, subs[:1], nil)
		for i := range files {
			made, err := x.Create(t.Context(), &fop.CreateReq{Req: program, Parent: fop.RootGFID,
				Name: fmt.Sprint("f", i), GFID: fop.NewGFID(), Mode: 0o644, Flags: syscall.O_WRONLY})
			if err != nil {
				t.Fatal(err)
			}
			made.File.Writev(t.Context(), &fop.WritevReq{Req: program, Data: []byte{1}})
			made.File.Close()
		}
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Drain, "v-dht-client-0")
		p.throttle(mgmt.Throttle{Mode: "lazy", BytesPerSecond: 1})
		x, ended := volume(t, subs, xlator.Options{"decommissioned-bricks": "v-dht-client-0"}), make(chan error, 1)
		go func() { ended <- walk(t, t.Context(), p, x) }()
		time.Sleep(10 * time.Second)
		if now := p.state.progress(); now.Files == 0 || now.Files == files || now.Scanned != now.Files {
			t.Errorf("%d of %d files have moved, and %d were looked at", now.Files, files, now.Scanned)
		}
		if err := <-ended; err != nil || p.state.progress().Scanned != files {
			t.Errorf("walk: %v; looked at %d of %d files", err, p.state.progress().Scanned, files)
		}
	})
}

// A replica set without a quorum may have a brick with all files. So the advice is not to remove the set.
func TestAdviceForLostBricks(t *testing.T) {
	w := &walker{process: &process{cfg: Config{VolfileID: "v"}}}
	for unreachable, want := range map[string]string{"v-client-1": "remove-brick v v-client-1 force",
		"v-replicate-1": "replace-brick v BRICK"} {
		if got := w.notConnected([]string{unreachable}); !strings.Contains(got, want) {
			t.Errorf("without %s: %s; want %s", unreachable, got, want)
		}
	}
}

// Files that move while their directory is listed leave linkto files behind. The next rebalance removes these.
func TestNextRebalanceRemovesLinktoFiles(t *testing.T) {
	synctest.Test(t, nextRebalanceRemovesLinktoFiles)
}

func nextRebalanceRemovesLinktoFiles(t *testing.T) {
	subs, names := subvolumes(t, 2), []string{"v-dht-client-0", "v-dht-client-1"}
	time.Sleep(time.Minute) // a brick that has just started takes each directory for listed
	fill(t, volume(t, subs[:1], nil), fop.RootGFID, 0)
	rebalance := func() (needless int) {
		x := volume(t, subs, nil)
		w := newWalker(t, newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Rebalance, names...), x)
		if err := w.walk(t.Context()); err != nil {
			t.Fatal(err)
		}
		in, err := w.volume.Contents(t.Context(), fop.RootGFID, names)
		if err != nil {
			t.Fatal(err)
		}
		return in.Needless
	}
	listing, err := subs[0].Opendir(t.Context(), &fop.OpendirReq{Req: program, GFID: fop.RootGFID})
	if err != nil {
		t.Fatal(err)
	}
	if rebalance() == 0 {
		t.Fatal("no linkto file was left for the listing")
	}
	listing.Dir.Close()
	if n := rebalance(); n > 0 {
		t.Errorf("%d linkto files stay", n)
	}
}
