package dht

import (
	"fmt"
	"maps"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// crashBeforeCommit starts a rename whose client dies just after it has parked the file that has the new name.
func crashBeforeCommit(t *testing.T, subs []xlator.Xlator, dir fop.GFID, old, name string) {
	c := connect(t, subs, 7)
	crashed := make(chan struct{})
	crash := sync.OnceFunc(func() { close(crashed) })
	for _, l := range c.links {
		l.SetRule(func(_ fop.Fop, q any) (a faults.Action) {
			if r, is := q.(*fop.RenameReq); is && r.OldName == old {
				crash()
			}
			select {
			case <-crashed:
				a.Err = syscall.ENOTCONN
			default:
			}
			return a
		})
		defer l.SetDown(true)
	}
	if move1(c, dir, old, name) == nil {
		t.Fatal("the rename was not interrupted")
	}
}

// The last subvolume is drained and removed while a file is parked. The file gets its name back, wherever it and its
// intent are.
func TestParkedFileSurvivesRemoveBrick(t *testing.T) {
	for _, optimize := range []string{"on", "off"} {
		for n := 2; n <= 3; n++ {
			for k := range n * n * n {
				source, intent, parked := k%n, k/n%n, k/n/n
				if source == parked {
					continue // an ordinary rename
				}
				old, name := fmt.Sprint(source, "", source), fmt.Sprint(intent, "", parked)
				t.Run(fmt.Sprintf("%s over %s of %d, lookup-optimize %s", old, name, n, optimize), func(t *testing.T) {
					removeWhileParked(t, n, old, name, optimize)
				})
			}
		}
	}
}

// removeWhileParked interrupts a rename between entries that are placed as in TestCost, and removes the last of n
// subvolumes.
func removeWhileParked(t *testing.T, n int, oldAt, newAt, optimize string) {
	subs, root := newSubs(t, n), fop.RootGFID
	d := newDHT(t, subs)
	old, _ := placeEntry(t, d, "old", oldAt)
	name, _ := placeEntry(t, d, "new", newAt)
	before, leaving := list(t, d, root), d.vol.Names[n-1]
	crashBeforeCommit(t, subs, root, old, name)

	x, err := New(xlator.Env{Name: "v-dht"},
		xlator.Options{"decommissioned-bricks": leaving, "lookup-optimize": optimize}, subs)
	must(t, err)
	defer x.Close()
	mover := x.(*distribute).mover()
	must(t, mover.FixLayout(ctx, root))
	in, err := mover.Contents(ctx, root, []string{leaving})
	must(t, err)
	for _, group := range in.Misplaced {
		for _, name := range group.Names {
			_, _, err = mover.Migrate(ctx, root, name, nil)
			must(t, err)
		}
	}
	must(t, mover.Arrange(ctx, root))

	d = newDHT(t, subs[:n-1])
	if seen := list(t, d, root); !maps.Equal(seen, before) {
		t.Errorf("listed %v, want %v", seen, before)
	}
	if seen := look(t, d, root, old, name); !maps.Equal(seen, before) {
		t.Errorf("found %v, want %v", seen, before)
	}
}

// An rmdir lists one subvolume later than the others, and so sees a parked file but not its intent.
func TestRmdirKeepsNewlyParkedFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := newSubs(t, 3)
		d, g := newDHT(t, subs), fop.NewGFID()
		dir := dirs(t, d, fop.RootGFID, "dir")
		slow := ruled(t, subs, 1, func(sub int, op fop.Fop, _ any) (a faults.Action) {
			if sub == 2 && op == fop.OpOpendir {
				a.Delay = time.Second
			}
			return a
		})
		result := make(chan syscall.Errno)
		go func() { result <- rmdir(slow, fop.RootGFID, "dir") }()
		time.Sleep(time.Second / 2)
		old, name, born := nameOn(d, dir, 0, "old"), nameOn(d, dir, 1, "new"), nameOn(d, dir, 2, "born")
		make1(t, d, dir, old, fop.NewGFID(), false)
		make1(t, d, dir, born, g, false)
		must(t, move1(d, dir, born, name))
		crashBeforeCommit(t, subs, dir, old, name)
		if e := <-result; e != syscall.ENOTEMPTY || look(t, d, dir, name)[name] != g {
			t.Errorf("rmdir: %v; the directory has %v", e, list(t, d, dir))
		}
	})
}

// Without RENAME_EXCHANGE, a mover can see the hidden name before the intent exists. The rename then fails.
func TestMoverKeepsFileThatIsBeingParked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs, root := newSubs(t, 2), fop.RootGFID
		d := newDHT(t, subs)
		old, _ := placeEntry(t, d, "old", "00")
		name, g := placeEntry(t, d, "new", "11")
		c := ruled(t, subs, 1, func(_ int, _ fop.Fop, q any) (a faults.Action) {
			switch r, is := q.(*fop.RenameReq); {
			case !is:
			case r.Flags == fop.RenameExchange:
				a.Err = syscall.EINVAL
			case r.OldName == old:
				a.Err = syscall.ENOSPC
			default:
				a.Delay = time.Second
			}
			return a
		})
		var renaming sync.WaitGroup
		renaming.Go(func() { move1(c, root, old, name) })
		synctest.Wait()
		_, err := d.Contents(ctx, root, d.vol.Names)
		renaming.Wait()
		if err != nil || look(t, d, root, name)[name] != g {
			t.Errorf("the mover returned %v, and left %v", err, list(t, d, root))
		}
	})
}
