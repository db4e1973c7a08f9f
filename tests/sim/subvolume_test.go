package sim

import (
	"syscall"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/testing/faults"
	"github.com/gofs/gofs/xlators/testing/xlatortest"
	"github.com/gofs/gofs/xlators/xlator"
)

func TestSubvolumeConformance(t *testing.T) {
	for _, conf := range []config{{name: "one brick", bricks: 1}, kind("replica 2"), kind("replica 3"),
		kind("arbiter"),
		kind("disperse 4+2")} {
		t.Run(conf.name, func(t *testing.T) {
			xlatortest.RunSubvolume(t, func(t *testing.T, test func(t *testing.T, a, b xlatortest.Client)) {
				script(t, conf, func(s *sim) { test(s.t, s.subvolume(0), s.subvolume(1)) })
			})
		})
	}
}

// subvolume connects a client for the conformance suite, until the end of the test.
func (s *sim) subvolume(id int) xlatortest.Client {
	c := s.connect(id)
	s.t.Cleanup(func() { c.Close() })
	sub, err := xlator.As[xlator.Subvolume](c.volume)
	if err != nil {
		s.t.Fatal(err)
	}
	return xlatortest.Client{Subvolume: sub, Bricks: len(c.links),
		SetDown: func(brick int, down bool) { c.links[brick].SetDown(down) },
		Intercept: func(rule func(int, fop.Fop) syscall.Errno) {
			for i, l := range c.links {
				if l.misbehave(nil); rule != nil {
					l.misbehave(func(op fop.Fop, _ any) faults.Action { return faults.Action{Err: rule(i, op)} })
				}
			}
		},
	}
}
