package sim

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// An outliving is a course after which one brick has the only copy of a file. That has "old" in it, and an undecided
// name. The others had acknowledged "new". The fields are the bricks' parts.
type outliving struct {
	holder  int // has the name in the end
	lacking int // has taken part in the change that was cut short, and lacks the name
	absent  int // was away during that change
}

// renamedFile is distributed replica 3, seed 100038314.
func (o outliving) renamedFile(s *sim, m *client) {
	s.cutRename(m, o.absent, o.lacking, []string{"touch a/x", "write a/x old"})
	s.doWithout(m, o.holder, "write a/x new", "rm a/x")
}

func (o outliving) replacedFile(s *sim, m *client) {
	s.cutRename(m, o.absent, o.lacking, []string{"touch a/x", "write a/x old"})
	s.doWithout(m, o.holder, "write a/x new", "touch a/z", "mv a/z a/x")
}

func (o outliving) renamedDirectory(s *sim, m *client) {
	s.cutRename(m, o.absent, o.lacking, []string{"mkdir a/x", "touch a/x/f", "write a/x/f old"})
	s.doWithout(m, o.holder, "write a/x/f new", "rm a/x/f", "rmdir a/x")
}

// openFile is distributed replica 3, seed 100017519: copies without a name are written.
func (o outliving) openFile(s *sim, m *client) {
	s.do(m, "touch a/x", "write a/x old")
	g, a, b := s.path(m, "a/x"), s.path(m, "a"), s.path(m, "b")
	s.rest()
	open, err := m.Open(ctx, &fop.OpenReq{Req: req(), GFID: g, Flags: syscall.O_RDWR})
	if err != nil {
		s.t.Fatal(err)
	}
	defer open.File.Close()
	s.whileAway(m, o.absent, func() {
		s.do(m, "mv a/x b/y")
		m.links[o.holder].misbehave(refuse(fop.OpUnlink))
		if removeName(m, fop.Link{Parent: b, Name: "y"}, false) == nil {
			s.t.Fatal("one brick of three has acknowledged an unlink")
		}
		m.links[o.holder].misbehave(nil)
	})
	kept, err := s.bricks[o.absent].Open(ctx, &fop.OpenReq{Req: req(), GFID: g})
	if err != nil {
		s.t.Fatal(err)
	}
	defer kept.File.Close()
	s.whileAway(m, o.holder, func() {
		s.confirmer.Inode(ctx, a)
		if _, err := open.File.Writev(ctx, &fop.WritevReq{Req: req(), Data: []byte("new")}); err != nil {
			s.t.Fatal(err)
		}
	})
}

// Copies that are removed take their blame along. The stale one must not come back, whichever bricks healing begins
// with.
func TestStaleCopyOutlivesTheOthers(t *testing.T) {
	for name, course := range map[string]func(outliving, *sim, *client){"renamed file": outliving.renamedFile,
		"replaced file": outliving.replacedFile, "renamed directory": outliving.renamedDirectory,
		"open file": outliving.openFile} {
		for _, o := range []outliving{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
			for _, away := range []int{-1, o.lacking, o.absent} {
				t.Run(fmt.Sprintf("%s/%+v/without %d", name, o, away), func(t *testing.T) {
					script(t, kind("replica 3"), func(s *sim) {
						m := s.connect(0)
						s.do(m, "mkdir a", "mkdir b")
						course(o, s, m)
						m.Close()
						s.checkNothingOld(away)
					})
				})
			}
		}
	}
}

// checkNothingOld heals, at first without a brick unless that is -1. No file may have "old" in it then.
func (s *sim) checkNothingOld(away int) {
	time.Sleep(time.Minute)
	m := s.connect(1)
	defer m.Close()
	if pending := s.pending(s.confirmer); away >= 0 {
		s.whileAway(m, away, func() {
			for range 3 {
				for _, g := range pending {
					s.confirmer.Inode(ctx, g)
				}
			}
		})
	}
	s.healAll()
	if got := s.tree(m); strings.Contains(got, "=old") {
		s.t.Errorf("there are %s", got)
	}
	s.checkEqual(0)
}
