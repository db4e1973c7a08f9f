package sim

import (
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
)

// One brick has reached its limit of links, so the others take the link back. The replay must not hear that it is done.
func TestUndoneLinkIsNotDone(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		g, q := s.create(c, "f", "text"), req()
		s.bricks[2].disk.Load().SetRule(func(op fop.Fop, _ any) (a faults.Action) {
			if op == fop.OpLink {
				a.Err = syscall.EMLINK
			}
			return a
		})
		q.ID = &fop.RequestID{Client: fop.NewGFID(), Number: 1}
		_, err := c.Link(ctx, &fop.LinkReq{Req: q, GFID: g, Parent: fop.RootGFID, Name: "g"})
		if err != syscall.EMLINK {
			t.Errorf("link: %v", err)
		}
		time.Sleep(time.Second)
		s.do(c, "mv f h") // its stamp or its epoch tells the bricks that the link is over
		a, err := c.Decide(ctx, &fop.DecideReq{Req: q, What: fop.DecideOutcome, Began: q.Caller.Time})
		if err != nil || a.Outcome == fop.OutcomeDone {
			t.Errorf("the outcome is %v, %v", a, err)
		}
	})
}
