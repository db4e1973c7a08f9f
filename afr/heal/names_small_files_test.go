package heal_test

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/healing"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// missFiles makes files in a directory while brick i is offline.
func missFiles(t *testing.T, r *rig, i, n int) (dir fop.GFID) {
	t.Helper()
	dir = mkdir(t, r.client, fop.RootGFID, "d")
	r.without(i, func() {
		for k := range n {
			create(t, r.client, dir, fmt.Sprint("f", k), fmt.Sprintf("content of file %d", k))
		}
	})
	return dir
}

// Small files are made whole with their names: healing the directory is enough, opens no
// file and makes the sink durable once for all.
func TestMissingFiles(t *testing.T) {
	for _, c := range []struct {
		name        string
		unreachable int
		arbiter     bool
	}{{"data", 1, true}, {"arbiter", 2, true}, {"replica 3", 0, false}} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t, 3, c.arbiter, nil)
			dir := missFiles(t, r, c.unreachable, 40)
			var opens, syncs atomic.Int64
			for i, l := range r.hlinks {
				l.SetRule(func(op fop.Fop, q any) faults.Action {
					if _, ok := q.(*fop.OpenReq); ok {
						opens.Add(1)
					}
					if q, ok := q.(*fop.ReleaseReq); ok && q.Sync && i == c.unreachable {
						syncs.Add(1)
					}
					return faults.Action{}
				})
			}
			o, err := r.healer.Inode(ctx, dir)
			if err != nil || o.Kind != healing.Healed || o.NamesMade != 40 {
				t.Fatalf("healing the directory: %+v, %v", o, err)
			}
			if gs := r.pending(); len(gs) > 0 {
				t.Errorf("still pending: %v", gs)
			}
			if opens.Load() > 0 || syncs.Load() > 4 {
				t.Errorf("%d files opened, %d syncs", opens.Load(), syncs.Load())
			}
			r.wantEqual()
		})
	}
}

// The copies that there are differ, although neither is blamed. Healing does not leave them so.
func TestMissingFileOfUnequalCopies(t *testing.T) {
	r := newRig(t, 3, false, nil)
	var f fop.GFID
	r.without(1, func() { f = create(t, r.client, fop.RootGFID, "f", "") })
	r.unmount()
	if _, err := r.bricks[2].Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: f, Valid: fop.SetMtime,
		Mtime: fop.Time{Sec: 7}}); err != nil {
		t.Fatal(err)
	}
	r.healAll()
	r.wantEqual()
}

// What could not be made durable stays marked.
func TestMissingFilesNotDurable(t *testing.T) {
	r := newRig(t, 3, false, nil)
	dir := missFiles(t, r, 1, 5)
	before := len(r.pending())
	r.hlinks[1].SetRule(func(op fop.Fop, q any) faults.Action {
		if q, ok := q.(*fop.ReleaseReq); ok && q.Sync {
			return faults.Action{Err: syscall.EIO}
		}
		return faults.Action{}
	})
	if o, err := r.healer.Inode(ctx, dir); err != nil || o.Kind != healing.Failed {
		t.Errorf("healing onto a brick that cannot sync: %+v, %v", o, err)
	}
	if now := len(r.pending()); now < before {
		t.Errorf("%d were pending, now %d", before, now)
	}
	r.hlinks[1].SetRule(nil)
	r.healAll()
	r.wantEqual()
}

// A file that two directories lack is made once, whole, whichever directory is healed first.
func TestMissingFileTwice(t *testing.T) {
	r := newRig(t, 3, false, nil)
	a, b := mkdir(t, r.client, fop.RootGFID, "a"), mkdir(t, r.client, fop.RootGFID, "b")
	r.without(2, func() {
		for k := range 20 {
			g := create(t, r.client, a, fmt.Sprint("f", k), "linked twice")
			for _, dir := range []fop.GFID{a, b} {
				if _, err := r.client.Link(ctx, &fop.LinkReq{Req: req(), GFID: g, Parent: dir,
					Name: fmt.Sprint("l", k)}); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
	r.healAll()
	r.wantEqual()
}

// A client that writes to a file meanwhile is not in the way, nor is what it writes lost.
func TestMissingFileInUse(t *testing.T) {
	r := newRig(t, 3, false, nil)
	dir := mkdir(t, r.client, fop.RootGFID, "d")
	var g fop.GFID
	r.without(1, func() { g = create(t, r.client, dir, "f", "before") })
	lock := &fop.InodelkReq{Req: req(), GFID: g, Domain: "v-replicate-0", Owner: 99, Cmd: fop.LockTry,
		Type: fop.LkWrite}
	if _, err := r.links[0].Inodelk(ctx, lock); err != nil {
		t.Fatal(err)
	}
	r.hlinks[0].SetRule(func(_ fop.Fop, q any) (a faults.Action) {
		if q, ok := q.(*fop.InodelkReq); ok && q.GFID == g && q.Cmd == fop.LockWait {
			a.Err = syscall.EINTR // as when the healer has waited for its whole minute
		}
		return a
	})
	if _, err := r.healer.Inode(ctx, dir); err != nil {
		t.Fatal(err)
	}
	if gs := r.pending(); len(gs) == 0 {
		t.Error("a file was healed under somebody else's lock")
	}
	r.hlinks[0].SetRule(nil)
	lock.Cmd = fop.LockUnlock
	if _, err := r.links[0].Inodelk(ctx, lock); err != nil {
		t.Fatal(err)
	}
	r.healAll()
	r.wantEqual()
}

// A brick whose machine loses power while others have the directory may forget what was healed of its
// names.
func TestPowerLostBetweenNames(t *testing.T) {
	r := newRig(t, 3, false, nil)
	d := mkdir(t, r.client, fop.RootGFID, "d")
	const files = 300
	gs := map[string]fop.GFID{}
	for k := range files {
		n := fmt.Sprint("f", k)
		gs[n] = create(t, r.client, d, n, "")
	}
	r.without(1, func() {
		for n := range gs {
			unlink(t, r.client, d, n)
		}
	})
	r.remount()
	var gone atomic.Value
	r.hlinks[1].SetRule(func(_ fop.Fop, q any) faults.Action {
		if q, ok := q.(*fop.UnlinkReq); ok {
			gone.CompareAndSwap(nil, q.Name)
			return faults.Action{Delay: time.Millisecond}
		}
		return faults.Action{}
	})
	var once atomic.Bool
	r.hlinks[0].SetRule(func(_ fop.Fop, q any) faults.Action {
		if k, ok := q.(*fop.EntrylkReq); ok && k.GFID == d && k.Cmd == fop.LockUnlock && gone.Load() != nil &&
			once.CompareAndSwap(false, true) {
			r.hlinks[1].SetDown(true)
			n := gone.Load().(string)
			_, err := r.bricks[1].Mknod(ctx, &fop.MknodReq{Req: req(), Parent: d, Name: n, GFID: gs[n],
				Type: fop.TypeReg, Mode: 0o644})
			if err != nil {
				t.Error(err)
			}
			r.hlinks[1].SetDown(false)
		}
		return faults.Action{}
	})
	if o, err := r.healer.Inode(ctx, d); err != nil || o.Kind != healing.Partly {
		t.Errorf("healing: %+v, %v", o, err)
	}
	if !once.Load() {
		t.Error("the directory was healed in one go")
	}
	r.healAll()
	r.wantEqual()
}

// Small files and others take different paths. That all 40 GFIDs choose the same source is as good as impossible.
func TestNewCopiesAreReadFromAllSources(t *testing.T) {
	for _, size := range []int{100, 100 << 10} {
		r := newRig(t, 3, false, nil)
		r.without(2, func() {
			for k := range 40 {
				create(t, r.client, fop.RootGFID, fmt.Sprint("f", k), string(random(size, 1)))
			}
		})
		var reads [2]atomic.Int64
		for i := range reads {
			r.hlinks[i].SetRule(func(op fop.Fop, q any) faults.Action {
				if look, ok := q.(*fop.LookupReq); op == fop.OpReadv || ok && look.Content > 0 {
					reads[i].Add(1)
				}
				return faults.Action{}
			})
		}
		if r.healAll(); reads[0].Load() == 0 || reads[1].Load() == 0 {
			t.Errorf("files of %d bytes: the sources were read %d and %d times", size, reads[0].Load(), reads[1].Load())
		}
		r.wantEqual()
	}
}
