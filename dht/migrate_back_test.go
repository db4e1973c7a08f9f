package dht

import (
	"errors"
	"math"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/brick/posix"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestMigrateToAndFro: a program has a file open, and does nothing while that leaves its subvolume and comes back. What
// it writes then is in the file. The bricks are on disk: those in memory find open files by their GFIDs.
func TestMigrateToAndFro(t *testing.T) {
	subs := subsOnDisk(t)
	a, b := newDHT(t, subs), newDHT(t, subs)
	dir := dirs(t, a, fop.RootGFID, "dir")
	name, g, f := fileOn(t, a, dir, 0, "f", 0)
	f.Close()
	idle, err := b.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
	if err != nil {
		t.Fatal(err)
	}
	defer idle.File.Close()
	for _, i := range []int{1, 0} {
		next := nameOn(a, dir, i, "g")
		if _, err := a.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: dir, OldName: name, NewParent: dir,
			NewName: next}); err != nil {
			t.Fatal(err)
		}
		name = next
		if moved, _, err := a.Migrate(ctx, dir, name, nil); !moved || err != nil {
			t.Fatal(moved, err)
		}
		if at := holder(t, subs, g); len(at) != 1 || at[0] != i {
			t.Fatal(at)
		}
	}
	if err := write(idle.File, 0, "content"); err != nil {
		t.Error(err)
	}
	if got := content(t, open(t, a, g)); got != "content" {
		t.Errorf("the file has %q", got)
	}
}

// TestRemovedAfterMigration: a program has a file open, and does nothing while that migrates. It takes the file's name
// away, and can read it still.
func TestRemovedAfterMigration(t *testing.T) {
	for how, remove := range map[string]func(d *distribute, q *fop.UnlinkReq) error{
		"unlink": func(d *distribute, q *fop.UnlinkReq) error {
			_, err := d.Unlink(ctx, q)
			return err
		},
		"with others": func(d *distribute, q *fop.UnlinkReq) error {
			return d.RemoveFiles(ctx, []*fop.UnlinkReq{q})[0].Err
		},
		"rename": func(d *distribute, q *fop.UnlinkReq) error { return move1(d, q.Parent, "other", q.Name) },
	} {
		t.Run(how, func(t *testing.T) {
			d := newDHT(t, subsOnDisk(t))
			dir := dirs(t, d, fop.RootGFID, "dir")
			make1(t, d, dir, "other", fop.NewGFID(), false)
			old, g, f := fileOn(t, d, dir, 0, "f", 0)
			defer f.Close()
			name := nameOn(d, dir, 1, "g")
			if err := errors.Join(write(f, 0, "content"), move1(d, dir, old, name)); err != nil {
				t.Fatal(err)
			}
			if moved, _, err := d.Migrate(ctx, dir, name, nil); !moved || err != nil {
				t.Fatal(moved, err)
			}
			if err := remove(d, &fop.UnlinkReq{Req: req(), Parent: dir, Name: name, GFID: g}); err != nil {
				t.Fatal(err)
			}
			if got := content(t, f); got != "content" {
				t.Errorf("the file has %q", got)
			}
		})
	}
}

func subsOnDisk(t *testing.T) []xlator.Xlator {
	tier.Root(t)
	var subs []xlator.Xlator
	for range 3 {
		m, err := posix.New(xlator.Env{}, xlator.Options{"directory": t.TempDir(), "health-check-interval": "0"}, nil)
		if err != nil {
			t.Fatal(err)
		}
		subs = append(subs, brickOver(t, m))
	}
	return subs
}

// A link is on its way to a file, while that migrates to the new name's subvolume and back. The mover has removed the
// name's linkto file. The name is there all the same (rebalanced replica 3, seed 1000003904).
func TestLinkWhileMigratedToAndFro(t *testing.T) {
	subs := newSubs(t, 2)
	d, linker := newDHT(t, subs), newMortal(t, subs, 1, math.MaxInt)
	here, there := dirs(t, d, fop.RootGFID, "a"), dirs(t, d, fop.RootGFID, "b")
	name, g, f := fileOn(t, d, here, 0, "f", 0)
	f.Close()
	linker.links[0].SetRule(func(op fop.Fop, _ any) faults.Action {
		for i := 1; i >= 0 && op == fop.OpLink; i-- {
			next := nameOn(d, here, i, "g")
			renamed := move1(d, here, name, next)
			name = next
			if moved, _, err := d.Migrate(ctx, here, name, nil); !moved {
				t.Error(renamed, err)
			}
		}
		return faults.Action{}
	})
	link := nameOn(d, there, 1, "l")
	if _, err := linker.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: there, Name: link}); err != nil {
		t.Fatal(err)
	}
	if seen := look(t, newDHT(t, subs), there, link); seen[link] != g {
		t.Errorf("there is %v", seen)
	}
}

// TestCopyRangeOfLostFile: a client could not open a file again on the brick, since it has migrated. Reading finds it.
// So copy_file_range has its caller read and write.
func TestCopyRangeOfLostFile(t *testing.T) {
	for _, lost := range []syscall.Errno{syscall.EBADFD, syscall.ESTALE} {
		subs := newSubs(t, 2)
		mover := newDHT(t, subs)
		dir := dirs(t, mover, fop.RootGFID, "dir")
		name, g := misplacedWith(t, mover, dir, 3)
		user := ruled(t, subs, 1, func(sub int, _ fop.Fop, q any) (a faults.Action) {
			switch q.(type) {
			case *fop.ReadvReq, *fop.CopyRangeReq:
				if sub == 0 {
					a.Err = lost
				}
			}
			return a
		})
		f := open(t, user, g)
		defer f.Close()
		_, _, dst := fileOn(t, user, dir, 0, "copy", 0)
		if moved, _, err := mover.Migrate(ctx, dir, name, nil); !moved {
			t.Fatal(err)
		}
		if _, err := f.CopyFileRange(ctx, &fop.CopyRangeReq{Req: req(), Len: 3}, dst); fop.Errno(err) != syscall.EXDEV {
			t.Errorf("copying: %v, want EXDEV", err)
		}
		if got := content(t, f); got != "xxx" {
			t.Errorf("%q is read", got)
		}
	}
}
