package dht

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/dht/guard"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/xlators/brick/locks"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/mem"
	"github.com/gofs/gofs/xlators/xlator"
)

func lk(f xlator.File, owner fop.LkOwner, cmd fop.LkCmd, typ fop.LkType, start, end uint64) error {
	_, err := f.Lk(ctx, &fop.LkReq{Req: req(), Cmd: cmd, Type: typ, Owner: owner, Start: start, End: end})
	return err
}

// leaves makes a file on subvolume 0 that belongs on subvolume 1: it migrates when a client asks for it.
func leaves(t *testing.T, d *distribute, dir fop.GFID) (name string, g fop.GFID) {
	t.Helper()
	was, g, _ := fileOn(t, d, dir, 0, "f", 0)
	name = nameOn(d, dir, 1, "g")
	if _, err := d.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: dir, OldName: was, NewParent: dir,
		NewName: name}); err != nil {
		t.Fatal(err)
	}
	return name, g
}

// TestLocksMigrate: two clients have a file locked, another one waits for that, and none uses it while it migrates. The
// locks go along. They can be given up through any descriptor, and go when the file is closed.
func TestLocksMigrate(t *testing.T) {
	subs := newSubs(t, 2)
	mover := newDHT(t, subs)
	dir := dirs(t, mover, fop.RootGFID, "dir")
	name, g := leaves(t, mover, dir)
	var files []xlator.File
	for i := range 4 {
		files = append(files, open(t, newMortal(t, subs, uint64(i+1), math.MaxInt).distribute, g))
	}
	for i, end := range []uint64{10, 20} {
		if err := lk(files[i], fop.LkOwner(i), fop.LkSet, fop.LkWrite, end-10, end-1); err != nil {
			t.Fatal(err)
		}
	}
	if err := lk(files[1], 1, fop.LkSet, fop.LkRead, 15, 25); err != nil {
		t.Fatal(err)
	}
	waited := make(chan error)
	go func() { waited <- lk(files[2], 2, fop.LkWait, fop.LkWrite, 0, math.MaxInt64) }()

	if moved, _, err := mover.Migrate(ctx, dir, name, nil); !moved || err != nil {
		t.Fatalf("migrating: %v, %v", moved, err)
	}
	if at := holder(t, subs, g); !slices.Equal(at, []int{1}) {
		t.Fatalf("the file is on subvolumes %v", at)
	}
	for _, c := range []struct {
		start, end uint64
		typ        fop.LkType
		want       syscall.Errno
	}{{9, 9, fop.LkRead, syscall.EAGAIN}, {14, 14, fop.LkRead, syscall.EAGAIN}, {15, 25, fop.LkRead, 0},
		{25, 25, fop.LkWrite, syscall.EAGAIN}, {26, 99, fop.LkWrite, 0}} {
		if err := lk(files[3], 3, fop.LkSet, c.typ, c.start, c.end); fop.Errno(err) != c.want {
			t.Errorf("another client locks %d to %d: %v, want %v", c.start, c.end, err, c.want)
		}
	}
	files[3].Close()
	if err := lk(files[0], 0, fop.LkSet, fop.LkUnlock, 0, 9); err != nil {
		t.Error(err)
	}
	select {
	case err := <-waited:
		t.Errorf("the lock is granted while another client has it: %v", err)
	default:
	}
	files[1].Close()
	if err := <-waited; err != nil {
		t.Errorf("the client that has waited: %v", err)
	}
	files[0].Close()
	files[2].Close()
}

// TestLockNotBrought: a client has a lock, and does not bring it. The file stays, and is as before.
func TestLockNotBrought(t *testing.T) {
	subs := newSubs(t, 2)
	d := newDHT(t, subs)
	dir := dirs(t, d, fop.RootGFID, "dir")
	name, g := leaves(t, d, dir)
	silent := open(t, subs[0], g)
	defer silent.Close()
	if err := lk(silent, 1, fop.LkSet, fop.LkWrite, 0, 9); err != nil {
		t.Fatal(err)
	}
	if moved, _, err := d.Migrate(ctx, dir, name, nil); moved || err != migrate.ErrInUse {
		t.Errorf("migrating: %v, %v", moved, err)
	}
	f := open(t, d, g)
	defer f.Close()
	if err := lk(f, 2, fop.LkSet, fop.LkWrite, 0, 9); fop.Errno(err) != syscall.EAGAIN {
		t.Errorf("the lock of another program: %v", err)
	}
	if err := write(f, 0, "x"); err != nil {
		t.Error(err)
	}
	if at := holder(t, subs, g); !slices.Equal(at, []int{0}) {
		t.Errorf("the file is on subvolumes %v", at)
	}
}

// A client is slow to check the source once it has brought its lock. Meanwhile the migration ends, and the source gets
// a linkto file in place of the old inode. The lock is kept.
func TestSlowClientKeepsLock(t *testing.T) {
	subs := newSubs(t, 2)
	mover, c := newDHT(t, subs), connect(t, subs, 1)
	dir := dirs(t, mover, fop.RootGFID, "dir")
	name, g := leaves(t, mover, dir)
	f := open(t, c, g)
	defer f.Close()
	must(t, lk(f, 1, fop.LkSet, fop.LkWrite, 0, 9))
	late := make(chan struct{})
	c.links[0].SetRule(func(_ fop.Fop, q any) (a faults.Action) {
		if l, is := q.(*fop.LkReq); is && l.Cmd == fop.LkGet && !l.Check {
			a.Wait = late
		}
		return a
	})
	if moved, _, err := mover.Migrate(ctx, dir, name, nil); !moved {
		t.Errorf("migrating: %v", err)
	}
	err := move1(mover, dir, name, nameOn(mover, dir, 0, "h"))
	close(late)
	must(t, err)
	must(t, write(f, 0, "x"))
	rival := open(t, mover, g)
	defer rival.Close()
	if err := lk(rival, 2, fop.LkSet, fop.LkWrite, 0, 9); fop.Errno(err) != syscall.EAGAIN {
		t.Errorf("another program's request for the lock gives %v", err)
	}
}

// A client is offline while a file migrates. The target has restarted at some time, and lets that client reclaim what
// nobody has locked there since. But it knows nothing of what has happened on the source.
func TestNoReclaimAfterMigration(t *testing.T) {
	const mount = 7
	subs := newSubs(t, 2)
	disk, err := mem.New(xlator.Env{}, nil, nil)
	must(t, err)
	restarted, err := locks.NewListing(xlator.Env{}, []xlator.Xlator{disk}, nil, []uint64{mount})
	must(t, err)
	subs[1] = guard.Over(restarted)
	d := newDHT(t, subs)
	dir := dirs(t, d, fop.RootGFID, "dir")
	name, g := leaves(t, d, dir)
	if moved, _, err := d.Migrate(ctx, dir, name, nil); !moved {
		t.Fatalf("migrating: %v", err)
	}
	f := open(t, subs[1], g)
	defer f.Close()
	if _, err := f.Lk(ctx, &fop.LkReq{Req: fop.Req{Caller: &fop.Caller{Mount: mount}}, Cmd: fop.LkSet,
		Type: fop.LkWrite, Reclaim: true}); err != syscall.ENOLCK {
		t.Errorf("the reclaim gives %v, want ENOLCK", err)
	}
}

// TestMigrateWhileLocked: programs on several clients take turns with a lock to count in a file, while that migrates to
// and fro. Each sees what the last one has written.
func TestMigrateWhileLocked(t *testing.T) {
	subs := newSubs(t, 2)
	mover := newDHT(t, subs)
	dir := dirs(t, mover, fop.RootGFID, "dir")
	name, g := leaves(t, mover, dir)
	other := nameOn(mover, dir, 0, "h")
	var programs sync.WaitGroup
	var done atomic.Bool
	var sum atomic.Int64
	for i := range 4 {
		f := open(t, newMortal(t, subs, uint64(i+1), math.MaxInt).distribute, g)
		count := func() error {
			if err := lk(f, fop.LkOwner(i), fop.LkWait, fop.LkWrite, 0, math.MaxInt64); err != nil {
				return fmt.Errorf("lock: %w", err)
			}
			n, _ := strconv.Atoi(strings.TrimSpace(content(t, f)))
			if int64(n) != sum.Load() {
				return fmt.Errorf("the file says %d, and %d was written last", n, sum.Load())
			}
			sum.Add(1)
			if err := write(f, 0, fmt.Sprintf("%10d", n+1)); err != nil {
				return fmt.Errorf("write: %w", err)
			}
			return lk(f, fop.LkOwner(i), fop.LkSet, fop.LkUnlock, 0, math.MaxInt64)
		}
		programs.Go(func() {
			defer f.Close()
			for !done.Load() {
				if err := count(); err != nil {
					t.Errorf("program %d: %v", i, err)
					return
				}
			}
		})
	}
	for moves := 0; moves < 50 && !t.Failed(); {
		if moved, _, err := mover.Migrate(ctx, dir, name, nil); err != nil && err != migrate.ErrInUse {
			t.Errorf("migrating: %v", err)
		} else if !moved {
			time.Sleep(time.Millisecond)
		} else {
			moves++
			if _, err := mover.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: dir, OldName: name, NewParent: dir,
				NewName: other}); err != nil {
				t.Fatal(err)
			}
			name, other = other, name
		}
	}
	done.Store(true)
	programs.Wait()
	t.Logf("programs have counted to %d", sum.Load())
}
