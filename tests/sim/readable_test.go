package sim

import (
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// What was acknowledged is read before healing, with all bricks there. Two bricks lose power one soon after the
// other (once), or together; or one does while another has missed the change.
func TestRightCopyAfterPower(t *testing.T) {
	for name, power := range map[string]func(s *sim, c *client, change func()){
		"one after the other": func(s *sim, c *client, change func()) {
			change()
			c.crash()
			s.loses(0, func() {})
			s.loses(1, func() {})
		},
		"together": func(s *sim, c *client, change func()) {
			change()
			c.crash()
			for _, i := range []int{1, 2} {
				s.clinks[i].hold()
			}
			for _, i := range []int{1, 2} {
				j, err := s.bricks[i].fsJournal.afterLoss(forgetful(), false)
				if err == nil {
					err = s.bricks[i].start(j, true)
				}
				if err != nil {
					s.t.Fatal(err)
				}
			}
			for _, i := range []int{1, 2} {
				s.clinks[i].release()
			}
			if was, err := s.confirmer.Confirm(ctx, 1); !was || err != nil {
				s.t.Fatalf("confirming: %v, %v", was, err)
			}
		},
		"one was away": func(s *sim, c *client, change func()) {
			c.links[0].hold()
			change()
			c.crash()
			s.loses(2, func() {})
		},
	} {
		t.Run(name, func(t *testing.T) {
			script(t, configs[1], func(s *sim) {
				c := s.connect(0)
				var fs []fop.GFID
				for i := range 16 { // each is read from another brick
					fs = append(fs, s.create(c, string(rune('a'+i)), "old"))
				}
				time.Sleep(5 * time.Second) // all is durable
				power(s, c, func() {
					for _, f := range fs {
						s.write(c, f, "new")
					}
				})
				d := s.connect(1)
				time.Sleep(time.Second)
				for _, f := range fs {
					if got, err := s.read(d, f); got != "new" {
						t.Errorf("%s is %q, %v", short(f), got, err)
					}
				}
				c.Close()
				s.healAll()
				time.Sleep(time.Second)
				for _, f := range fs {
					if got, err := s.read(d, f); got != "new" {
						t.Errorf("after healing %s is %q, %v", short(f), got, err)
					}
				}
				d.Close()
			})
		})
	}
}
