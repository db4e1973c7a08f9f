package afr

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// TestMarksUndoneAsOftenAsAdded: two writes begin under a lease that was taken to change attributes, so that both find
// data unmarked and mark it. When the lease is given up, no mark may stay.
func TestMarksUndoneAsOftenAsAdded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bs := newBricks(t, 3)
		c := bs.client(t, 1, nil)
		f, g := create(t, c, "f")
		time.Sleep(3 * time.Second) // the lease that came with the creation is given up
		for _, l := range c.links {
			l.SetRule(func(fop.Fop, any) faults.Action { return faults.Action{Delay: time.Millisecond} })
		}
		if _, err := c.Setattr(ctx, &fop.SetattrReq{Req: req(), GFID: g, Valid: fop.SetMode, Mode: 0o600}); err != nil {
			t.Fatal(err)
		}
		var writers sync.WaitGroup
		for i := range 2 {
			writers.Go(func() { write(t, f, int64(10*i), "text") })
		}
		writers.Wait()
		f.Close()
		time.Sleep(3 * time.Second)
		wantMarks(t, bs, g, "", "", "")
		c.Close()
	})
}
