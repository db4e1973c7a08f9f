package dht

import (
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/xlator"
)

// TestSyncAll: everything is made durable on all subvolumes, or it is said not to be.
func TestSyncAll(t *testing.T) {
	subs := newSubs(t, 3)
	var mu sync.Mutex
	var synced []int // guarded by mu
	var links []*faults.Faults
	for i := range subs {
		x, err := faults.New(xlator.Env{}, nil, []xlator.Xlator{subs[i]})
		if err != nil {
			t.Fatal(err)
		}
		f := x.(*faults.Faults)
		f.SetRule(func(op fop.Fop, q any) (a faults.Action) {
			if r, ok := q.(*fop.ReleaseReq); ok && r.Sync {
				mu.Lock()
				defer mu.Unlock()
				synced = append(synced, i)
			}
			return a
		})
		links = append(links, f)
		subs[i] = f
	}
	d := newDHT(t, subs)
	if _, err := d.Release(ctx, &fop.ReleaseReq{Req: req(), Sync: true}); err != nil {
		t.Error(err)
	}
	if slices.Sort(synced); !slices.Equal(synced, []int{0, 1, 2}) {
		t.Errorf("durable on the subvolumes %v", synced)
	}
	links[1].SetRule(func(fop.Fop, any) faults.Action { return faults.Action{Err: syscall.EIO} })
	if _, err := d.Release(ctx, &fop.ReleaseReq{Req: req(), Sync: true}); fop.Errno(err) != syscall.EIO {
		t.Errorf("a disk has failed, and the answer is %v", err)
	}
}
