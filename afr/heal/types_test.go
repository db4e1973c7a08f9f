package heal_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// A brick has a linkto file where the others have a FIFO, and comes back when their healing has begun. It is made
// anew, and not given the FIFO's mode (rebalanced replica 3, seed 20435).
func TestOtherTypeComesBack(t *testing.T) {
	r, g := newRig(t, 3, false, nil), fop.NewGFID()
	blame := []fop.Xattr{{Name: "trusted.afr.v-client-1", Value: changes.One(changes.Metadata).Bytes()}}
	for i, b := range r.bricks {
		q := &fop.MknodReq{Req: req(), Parent: fop.RootGFID, Name: "f", GFID: g, Type: fop.TypeFifo, Mode: 0o644,
			Mark: blame}
		if i == 1 {
			q.Type, q.Mode, q.Mark = fop.TypeReg, 0o1000, nil
		}
		ok[*fop.EntryReply](t)(b.Mknod(ctx, q))
	}
	r.hlinks[1].SetRule(func(_ fop.Fop, q any) (a faults.Action) {
		if l, is := q.(*fop.InodelkReq); is && strings.HasSuffix(l.Domain, ":self-heal") {
			a.Err = syscall.ENOTCONN
		}
		return a
	})
	r.healer.Inode(ctx, g)
	r.hlinks[1].SetRule(nil)
	r.healAll()
	if a, err := r.bricks[1].Stat(ctx, &fop.StatReq{Req: req(), GFID: g}); err != nil || a.Iatt.Type != fop.TypeFifo {
		t.Errorf("the brick has %+v, %v, want a FIFO", a, err)
	}
}
