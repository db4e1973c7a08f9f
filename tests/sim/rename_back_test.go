package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/afr/changelog"
	"github.com/gofs/gofs/xlators/fop"
)

// renameBackAndOn leaves p/x as the acknowledged name of a directory. Brick old still has it as q/x, and votes in q:
//
//  1. Brick stale misses mv r/x q/x.
//  2. mv q/x r/x comes to brick cut only. So that one and brick stale have r/x.
//  3. These two acknowledge mv r/x p/x.
func (s *sim) renameBackAndOn(c *client, stale, cut, old int, beforeCut func()) (p, q fop.GFID) {
	s.do(c, "mkdir p", "mkdir q", "mkdir r", "mkdir r/x", "touch r/x/f")
	p, q, r := s.path(c, "p"), s.path(c, "q"), s.path(c, "r")
	time.Sleep(time.Minute) // the leases end
	beforeCut()
	s.whileAway(c, stale, func() {
		s.do(c, "mv r/x q/x")
		time.Sleep(time.Minute)
		c.links[old].misbehave(refuse(fop.OpRename))
		if _, err := c.Rename(ctx, &fop.RenameReq{Req: req(), OldParent: q, OldName: "x", NewParent: r,
			NewName: "x"}); err == nil {
			s.t.Fatal("one brick of three has acknowledged a rename")
		}
		c.links[old].misbehave(nil)
	})
	s.whileAway(c, old, func() { s.do(c, "mv r/x p/x") })
	return p, q
}

func (s *sim) wantRenamed(c *client) {
	s.t.Helper()
	s.healAll()
	if got, want := s.tree(c), "p p/x p/x/f q r"; got != want {
		s.t.Errorf("after healing there are %s, want %s", got, want)
	}
}

// The healer comes to q first. The acknowledged rename stays.
func TestRenameAfterCutRenameBack(t *testing.T) {
	eachOrder(t, func(s *sim, stale, cut, old int) {
		c := s.connect(0)
		defer c.Close()
		_, q := s.renameBackAndOn(c, stale, cut, old, func() {})
		s.confirmer.Inode(ctx, q)
		s.wantRenamed(c)
	})
}

// Brick cut has an old blame in q, so that brick old is the only voter there. If refuses, brick stale cannot rename
// while q is healed. Then p is healed.
func onlyVoterHasOldName(t *testing.T, refuses bool) {
	eachOrder(t, func(s *sim, stale, cut, old int) {
		c := s.connect(0)
		defer c.Close()
		p, q := s.renameBackAndOn(c, stale, cut, old, func() {
			s.whileAway(c, cut, func() { s.do(c, "mkdir q/n", "rmdir q/n") })
		})
		if refuses {
			s.clinks[stale].misbehave(refuse(fop.OpRename))
		}
		s.confirmer.Inode(ctx, q)
		s.clinks[stale].misbehave(nil)
		s.confirmer.Inode(ctx, p)
		s.wantRenamed(c)
	})
}

func TestOnlyVoterHasOldName(t *testing.T) { onlyVoterHasOldName(t, false) }
func TestHalfUndoneRename(t *testing.T)    { onlyVoterHasOldName(t, true) }

// A rename has come to bricks 1 and 2, and a file under the old name to the arbiter only. Healing ends.
func TestOldNameOnArbiterOnly(t *testing.T) {
	script(t, kind("arbiter"), func(s *sim) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir q", "mkdir q/x")
		p, q := s.path(c, "p"), s.path(c, "q")
		time.Sleep(time.Minute) // the leases end
		s.leaveDirty(p)
		s.leaveDirty(q)
		for _, i := range []int{1, 2} {
			if _, err := s.clinks[i].Rename(ctx, &fop.RenameReq{Req: req(), OldParent: q, OldName: "x", NewParent: p,
				NewName: "d"}); err != nil {
				t.Fatal(err)
			}
			s.blameFor(p, i, 0, changelog.Entry)
		}
		s.blameFor(q, 0, 1, changelog.Entry)
		s.blameFor(q, 2, 1, changelog.Entry)
		if _, err := s.clinks[2].Mknod(ctx, &fop.MknodReq{Req: req(), Parent: q, Name: "x", GFID: fop.NewGFID(),
			Type: fop.TypeReg}); err != nil {
			t.Fatal(err)
		}
		s.confirmer.Inode(ctx, q)
		s.healAll()
		s.checkEqual(0)
	})
}

// A client dies when its rename over an empty directory has come to two bricks. One of them misses a name in the new
// parent. The third one is away while the old name is used again. The renamed directory keeps its file.
func TestOldNameUsedAgain(t *testing.T) {
	eachOrder(t, func(s *sim, without, with, stale int) {
		c := s.connect(0)
		defer c.Close()
		s.do(c, "mkdir p", "mkdir p/d", "mkdir q", "mkdir q/x", "touch q/x/f", "write q/x/f text")
		p, q := s.path(c, "p"), s.path(c, "q")
		time.Sleep(time.Minute) // the leases end
		s.leaveDirty(p)
		s.leaveDirty(q)
		s.leaveDirty(s.path(c, "p/d"))
		for _, i := range []int{with, stale} {
			if _, err := s.clinks[i].Rename(ctx, &fop.RenameReq{Req: req(), OldParent: q, OldName: "x", NewParent: p,
				NewName: "d"}); err != nil {
				s.t.Fatal(err)
			}
		}
		s.whileAway(c, stale, func() { s.do(c, "touch p/n") })
		s.whileAway(c, without, func() { s.do(c, "mkdir q/x") })
		s.confirmer.Inode(ctx, p)
		s.healAll()
		if got := s.tree(c); !strings.Contains(got, "=text") {
			s.t.Errorf("the text is lost: %s", got)
		}
	})
}
