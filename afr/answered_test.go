package afr

import (
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A change that was buffered does not wait for ever for a name that another client has locked on some bricks.
func TestAnsweredLock(t *testing.T) {
	for taken, want := range []syscall.Errno{0, 0, syscall.ENOTCONN} {
		synctest.Test(t, func(t *testing.T) {
			bs := newBricks(t, 3)
			q := &fop.EntrylkReq{Req: req(), GFID: fop.RootGFID, Domain: "above", Owner: 1, Cmd: fop.LockWait,
				Name: "name"}
			for _, l := range bs.client(t, 1, nil).links[:taken] {
				if _, err := l.Entrylk(ctx, q); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := bs.client(t, 2, nil).Entrylk(xlator.Answered(), q); fop.Errno(err) != want {
				t.Errorf("another client has it on %d bricks: %v, want %v", taken, err, want)
			}
		})
	}
}
