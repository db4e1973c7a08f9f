package heal_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/afr/heal"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/xlators/faults"
	"github.com/gofs/gofs/xlators/fop"
)

// A directory that a client renames while the healer asks whether its name is right is not taken
// for one that was removed: nothing below it goes.
func TestRenamedWhileLookedFor(t *testing.T) {
	r := newRig(t, 2, false, nil)
	a, b := mkdir(t, r.client, fop.RootGFID, "a"), mkdir(t, r.client, fop.RootGFID, "b")
	d := mkdir(t, r.client, fop.RootGFID, "d")
	create(t, r.client, d, "f", "content")
	r.remount()
	r.links[0].SetDown(true)
	rename(t, r.client, fop.RootGFID, "d", a, "d")

	var once sync.Once
	r.hlinks[1].SetRule(func(op fop.Fop, q any) faults.Action {
		if l, ok := q.(*fop.LookupReq); ok && l.Parent == a && l.Name == "d" {
			once.Do(func() { rename(t, r.client, a, "d", b, "d") })
		}
		return faults.Action{}
	})
	r.hlinks[0].SetRule(func(op fop.Fop, q any) faults.Action {
		if op == fop.OpRmdir {
			return faults.Action{Err: syscall.ENOSPC}
		}
		return faults.Action{}
	})
	if _, err := r.healer.Inode(ctx, fop.RootGFID); err != nil {
		t.Fatal(err)
	}
	if _, err := r.bricks[0].Lookup(ctx, &fop.LookupReq{Req: req(), Parent: d, Name: "f"}); err != nil {
		t.Errorf("a name in the directory on the brick that missed the renames: %v", err)
	}
	for _, l := range r.hlinks {
		l.SetRule(nil)
	}
	r.healAll()
	r.wantEqual()
}

// A directory is stranded between a and b, and brick 0 has a stale name of it in c. One healer heals c. Before any of
// its requests to brick 0, another one may give the directory its name. The first does not empty it (arbiter,
// seed 7414).
func TestStrandedWhileLookedAt(t *testing.T) {
	tier.Root(t)
	for at, reached := int64(1), true; reached && !t.Failed(); at++ {
		t.Run(fmt.Sprint(at), func(t *testing.T) {
			r := newRig(t, 3, false, nil)
			c := mkdir(t, r.client, fop.RootGFID, "c")
			dirs := []fop.GFID{c, mkdir(t, r.client, fop.RootGFID, "a"), mkdir(t, r.client, fop.RootGFID, "b")}
			d := mkdir(t, r.client, c, "x")
			create(t, r.client, d, "f", "text")
			r.unmount()
			one := changelog.One(changelog.Entry)
			for i := 1; i < 3; i++ {
				rename(t, r.bricks[i], c, "x", dirs[i], "x")
				r.mark(i, c, "trusted.afr.v-client-0", one, "x")
				r.mark(i, dirs[i], changelog.DirtyKey, one)
				r.mark(0, dirs[i], fmt.Sprint("trusted.afr.v-client-", i), one)
				r.mark(3-i, dirs[i], fmt.Sprint("trusted.afr.v-client-", i), one)
			}
			other, _ := r.newHealer(3, heal.PolicyNone)
			var requests atomic.Int64
			r.hlinks[0].SetRule(func(fop.Fop, any) faults.Action {
				if requests.Add(1) == at {
					other.Inode(ctx, dirs[1])
					other.Inode(ctx, dirs[2])
				}
				return faults.Action{}
			})
			r.healer.Inode(ctx, c)
			reached = requests.Load() >= at
			if _, err := r.bricks[0].Lookup(ctx, &fop.LookupReq{Req: req(), Parent: d, Name: "f"}); err != nil {
				t.Errorf("the file in the directory on brick 0: %v", err)
			}
			r.hlinks[0].SetRule(nil)
			r.healAll()
			if names := r.list(d); len(names) != 1 {
				t.Errorf("after healing the directory has %q", names)
			}
		})
	}
}
