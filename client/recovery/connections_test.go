package recovery

import (
	"testing"

	"github.com/gofs/gofs/xlators/xlator"
)

// A toldBrick passes on the events that a test tells it.
type toldBrick struct {
	xlator.Pass
	xlator.Watchers
}

func (b *toldBrick) Watch(f func(xlator.Event)) { b.Add(f) }

// A mount that is refused by all the bricks that it was using does not wait for those whose connections were idle.
func TestIdleConnectionsAreNotReached(t *testing.T) {
	var c Connections
	used, idle := &toldBrick{}, &toldBrick{}
	c.Follow("used", used)
	c.Follow("idle", idle)
	used.Tell(xlator.Event{Kind: xlator.ChildUp})
	for range 3 {
		idle.Tell(xlator.Event{Kind: xlator.ChildUp})
	}
	used.Tell(xlator.Event{Kind: xlator.ChildDown, Refused: true})
	if s := c.now(); !s.refused || s.reached() != 0 || s.disconnects() != 1 {
		t.Errorf("beside an idle connection: %+v", s)
	}
	idle.Tell(xlator.Event{Kind: xlator.ChildDown})
	idle.Tell(xlator.Event{Kind: xlator.ChildUp})
	if s := c.now(); s.reached() != 1 || s.disconnects() != 2 {
		t.Errorf("after that was lost and has come back: %+v", s)
	}
}
