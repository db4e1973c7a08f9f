package sim

import (
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// refuseReplay has a client die when it has prepared "mv x y" on bricks 0 and 1, while brick 2 is stale. The rename is
// committed without brick 1, and the disks of some bricks refuse to replay it.
func (s *sim) refuseReplay(m *client, errno syscall.Errno, refusing ...int) {
	s.do(m, "touch deleted", "touch x", "write x x", "touch y")
	s.rest()
	s.doWithout(m, 2, "rm deleted", "write y y")
	s.rest()
	s.dieDuring("mv x y", 0, 2)
	for _, i := range refusing {
		s.bricks[i].disk.Load().SetRule(failWith(errno, fop.OpRename))
	}
	for _, away := range []int{1, 2} {
		s.whileOffline(m, away, func() { m.Lookup(ctx, &fop.LookupReq{Req: req(), Parent: fop.RootGFID, Name: "x"}) })
	}
	for _, i := range refusing {
		s.bricks[i].disk.Load().SetRule(nil)
	}
}

func TestLoneRefusalOfReplay(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		m := s.connect(0)
		defer m.Close()
		s.refuseReplay(m, syscall.EROFS, 0)
		s.wantHealedTree("y=x")
	})
}

func TestStaleCopyIsNotMergedWithRefusers(t *testing.T) {
	script(t, kind("replica 3"), func(s *sim) {
		m := s.connect(0)
		defer m.Close()
		s.refuseReplay(m, syscall.ENOSPC, 0, 1)
		s.wantHealedTree("x=x y=y")
	})
}
