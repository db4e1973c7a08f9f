package dht

import (
	"maps"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/faults"
	"github.com/gofs/gofs/xlators/fop"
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

// The last subvolume is drained and removed while a file is parked on another one. The file gets its name back.
func TestParkedFileSurvivesRemoveBrick(t *testing.T) {
	for _, c := range []struct {
		name, old, new, optimize string
		stay                     int
	}{
		{"the intent leaves", "00", "21", "on", 2},
		{"the intent leaves, and nothing is arranged", "00", "21", "off", 2},
		{"one subvolume remains", "11", "00", "on", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			subs, root := newSubs(t, c.stay+1), fop.RootGFID
			d := newDHT(t, subs)
			old, _ := placeEntry(t, d, "old", c.old)
			name, _ := placeEntry(t, d, "new", c.new)
			before, leaving := list(t, d, root), d.vol.Names[c.stay]
			crashBeforeCommit(t, subs, root, old, name)

			x, err := New(xlator.Env{Name: "v-dht"},
				xlator.Options{"decommissioned-bricks": leaving, "lookup-optimize": c.optimize}, subs)
			must(t, err)
			defer x.Close()
			mover := x.(*distribute).mover()
			must(t, mover.FixLayout(ctx, root))
			_, err = mover.Contents(ctx, root, []string{leaving})
			must(t, err)
			_, _, err = mover.Migrate(ctx, root, old, nil)
			must(t, err)
			must(t, mover.Rearrange(ctx, root))

			d = newDHT(t, subs[:c.stay])
			if seen := look(t, d, root, old, name); !maps.Equal(seen, before) {
				t.Errorf("found %v, want %v", seen, before)
			}
		})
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
