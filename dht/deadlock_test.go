package dht

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// Two programs have read locks, and both wait for a write lock. Neither gets EDEADLK, and a signal ends the wait, as
// docs/reference/posix.md says.
func TestDeadlockIsNotNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, g := newDHT(t, newSubs(t, 2)), fop.NewGFID()
		make1(t, d, fop.RootGFID, "f", g, false)
		f := open(t, d, g)
		defer f.Close()
		lock := func(ctx context.Context, program int, typ fop.LkType) (*fop.LkReply, error) {
			return f.Lk(ctx, &fop.LkReq{Req: req(), Owner: fop.LkOwner(program + 1), Cmd: fop.LkWait, Type: typ})
		}
		for program := range 2 {
			_, err := lock(ctx, program, fop.LkRead)
			must(t, err)
		}
		signalled, cancel := context.WithTimeout(ctx, time.Hour)
		defer cancel()
		for _, a := range xlator.Each(2, func(program int) (*fop.LkReply, error) {
			return lock(signalled, program, fop.LkWrite)
		}) {
			if fop.Errno(a.Err) != syscall.EINTR {
				t.Errorf("the wait ends with %v", a.Err)
			}
		}
	})
}
