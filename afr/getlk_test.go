package afr

import (
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/gofs/gofs/xlators/fop"
)

// TestWhoHasALock asks for a lock that was taken while the first brick was offline.
func TestWhoHasALock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		a, b := bs.client(t, 1, nil), bs.client(t, 2, nil)
		f, g := create(t, a, "f")
		o, err := b.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
		if err != nil {
			t.Fatal(err)
		}
		lk := func(cmd fop.LkCmd) *fop.LkReq {
			return &fop.LkReq{Req: req(), Cmd: cmd, Type: fop.LkWrite, Owner: 1, PID: 42, End: 1 << 62}
		}
		a.links[0].SetDown(true)
		if _, err := f.Lk(ctx, lk(fop.LkSet)); err != nil {
			t.Fatal(err)
		}
		a.links[0].SetDown(false)
		if r, err := o.File.Lk(ctx, lk(fop.LkGet)); err != nil || r.Type != fop.LkWrite || r.PID != 42 {
			t.Errorf("the lock is said to be %+v, %v", r, err)
		}
		f.Close()
		o.File.Close()
		a.Close()
		b.Close()
	})
}
