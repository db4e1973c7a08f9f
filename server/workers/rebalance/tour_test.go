package rebalance

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// slowSyncs is a subvolume on which a sync takes 50 ms, however many there are.
type slowSyncs struct{ xlator.Pass }

func (x *slowSyncs) Release(ctx context.Context, q *fop.ReleaseReq) (*fop.ReleaseReply, error) {
	if q.Sync {
		time.Sleep(50 * time.Millisecond)
	}
	return x.Child.Release(ctx, q)
}

func withSlowSyncs(subs []xlator.Xlator) (slow []xlator.Xlator) {
	for _, sub := range subs {
		slow = append(slow, &slowSyncs{xlator.Pass{Child: sub}})
	}
	return slow
}

// A tree of many small directories is rebalanced in a fraction of the time that their syncs take one after the other.
// The clock is synctest's.
func TestDirectoriesShareTheirWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const directories, syncsOfLayout = 1 + 3 + 9 + 27 + 81, 2
		subs := subvolumes(t, 3)
		fill(t, volume(t, subs[:2], nil), fop.RootGFID, 4)
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.FixLayout, three()...)
		p.throttle(mgmt.Throttle{})
		x, began := volume(t, withSlowSyncs(subs), nil), time.Now()
		if err := walk(t, t.Context(), p, x); err != nil {
			t.Fatal(err)
		}
		if took, most := time.Since(began), directories*syncsOfLayout*50*time.Millisecond/2; took > most {
			t.Errorf("the layouts took %v, want at most %v", took, most)
		}
	})
}

// stuckAt is a mover that never gets the layout of one directory fixed.
type stuckAt struct {
	*migrate.Mover
	dir fop.GFID
}

func (m stuckAt) FixLayout(ctx context.Context, dir fop.GFID) error {
	if dir == m.dir {
		<-ctx.Done()
		return ctx.Err()
	}
	return m.Mover.FixLayout(ctx, dir)
}

// The checkpoint stays at a directory that later ones have overtaken, and each file is counted once.
func TestCheckpointWaitsForSlowDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs, file := subvolumes(t, 3), filepath.Join(t.TempDir(), "state")
		files := fill(t, volume(t, subs[:2], nil), fop.RootGFID, 2)
		x, first := volume(t, subs, nil), newProcess(t, file, jobkind.Rebalance, three()...)
		slow, err := xlator.Resolve(t.Context(), x, program, "/d0")
		if err != nil {
			t.Fatal(err)
		}
		m, _ := migrate.Over(x)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := (&walker{process: first, volume: stuckAt{m, slow.GFID}, top: x}).walk(ctx); err == nil {
			t.Fatal("the first process was not stopped")
		}
		later, _ := xlator.Resolve(t.Context(), x, program, "/d2")
		at, _ := first.state.position()
		if !slices.Equal(at, []string{"d0"}) || misplaced(t, x, later.GFID, three()) > 0 {
			t.Errorf("the checkpoint is %q, want d0; or d2 has waited for that", at)
		}
		if err := first.state.save(); err != nil {
			t.Fatal(err)
		}
		second := newProcess(t, file, jobkind.Rebalance, three()...)
		if err := walk(t, t.Context(), second, x); err != nil || misplaced(t, x, fop.RootGFID, three()) > 0 {
			t.Errorf("the second process has left files behind: %v", err)
		}
		if got := second.state.progress().Scanned; got != uint64(files) {
			t.Errorf("looked at %d of %d files", got, files)
		}
	})
}

// A file with names in two directories that are worked on at once does not compete with itself.
func TestHardLinksInSeveralDirectories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		subs := subvolumes(t, 2)
		x, dirs := volume(t, subs[:1], nil), []fop.GFID{fop.NewGFID(), fop.NewGFID(), fop.NewGFID()}
		for i, dir := range dirs {
			if _, err := x.Mkdir(t.Context(), &fop.MkdirReq{Req: program, Parent: fop.RootGFID, Name: fmt.Sprint(i),
				GFID: dir, Mode: 0o755}); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 4 {
			g, name := fop.NewGFID(), fmt.Sprint("f", i)
			_, err := x.Mknod(t.Context(), &fop.MknodReq{Req: program, Parent: dirs[0], Name: name, GFID: g,
				Type: fop.TypeReg, Mode: 0o644})
			for k := 1; k < len(dirs) && err == nil; k++ {
				_, err = x.Link(t.Context(), &fop.LinkReq{Req: program, GFID: g, Parent: dirs[k], Name: name})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		p := newProcess(t, filepath.Join(t.TempDir(), "state"), jobkind.Rebalance, "v-dht-client-0")
		err := walk(t, t.Context(), p, volume(t, withSlowSyncs(subs),
			xlator.Options{"decommissioned-bricks": "v-dht-client-0"}))
		if _, pass := p.state.position(); err != nil || pass > 0 || p.state.progress().Files != 4 {
			t.Errorf("%d extra passes, %v: %+v", pass, err, p.state.progress())
		}
	})
}
