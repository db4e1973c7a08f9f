package heal_test

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// keepBusy makes g look to the healer as if a slow client were changing it without pause: an attempt to lock it fails,
// and a wait takes long.
func (r *rig) keepBusy(g fop.GFID) {
	r.hlinks[0].SetRule(func(_ fop.Fop, q any) (a faults.Action) {
		var of fop.GFID
		var cmd fop.LockCmd
		switch q := q.(type) {
		case *fop.InodelkReq:
			of, cmd = q.GFID, q.Cmd
		case *fop.EntrylkReq:
			of, cmd = q.GFID, q.Cmd
		}
		if of == g && cmd == fop.LockTry {
			a.Err = syscall.EAGAIN
		} else if of == g && cmd == fop.LockWait {
			a.Delay = 200 * time.Millisecond
		}
		return a
	})
}

// wantHealedName heals the root once, and checks that brick 2 then has the name. The rest has to heal afterwards.
func (r *rig) wantHealedName(name string) {
	r.t.Helper()
	o, err := r.healer.Inode(ctx, fop.RootGFID)
	must(r.t, err)
	if _, err := os.Lstat(r.dirs[2] + "/" + name); err != nil {
		r.t.Fatalf("%v, after a heal that ended as %v: %s", err, o.Kind, o.Why)
	}
	r.hlinks[0].SetRule(nil)
	r.healAll()
	r.wantEqual()
}

func TestBusyFileIsCreated(t *testing.T) {
	r := newRig(t, 3, false, nil)
	r.without(2, func() { r.keepBusy(create(t, r.client, fop.RootGFID, "f", "text")) })
	r.wantHealedName("f")
}

func TestBusyDirectoryIsCreated(t *testing.T) {
	r := newRig(t, 3, false, nil)
	r.without(2, func() { r.keepBusy(mkdir(t, r.client, fop.RootGFID, "d")) })
	r.wantHealedName("d")
}

func TestDirectoryIsMovedFromBusyParent(t *testing.T) {
	r := newRig(t, 3, false, nil)
	parent := mkdir(t, r.client, fop.RootGFID, "parent")
	mkdir(t, r.client, parent, "d")
	r.without(2, func() { rename(t, r.client, parent, "d", fop.RootGFID, "d") })
	r.keepBusy(parent)
	r.wantHealedName("d")
}
