package members

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A timedBrick answers Busy after each of its round trips in turn, and then keeps to the last.
type timedBrick struct {
	xlator.Xlator
	xlator.BareBrick
	trips []time.Duration
}

func (b *timedBrick) Brick() xlator.Brick      { return b }
func (b *timedBrick) Watch(func(xlator.Event)) {}
func (b *timedBrick) Eject(string)             {}

func (b *timedBrick) Busy(context.Context, *fop.BusyReq) (*fop.BusyReply, error) {
	if time.Sleep(b.trips[0]); len(b.trips) > 1 {
		b.trips = b.trips[1:]
	}
	return &fop.BusyReply{}, nil
}

func TestWhenArbiterTrails(t *testing.T) {
	const us, ms = time.Microsecond, time.Millisecond
	type trips = []time.Duration
	for name, c := range map[string]struct {
		opts          xlator.Options
		data, arbiter trips
		local, want   bool
	}{
		"at another site":         {data: trips{300 * us}, arbiter: trips{20 * ms}, want: true},
		"on a small board":        {data: trips{200 * us}, arbiter: trips{600 * us}},
		"across the town":         {data: trips{100 * us}, arbiter: trips{5 * ms}},
		"in the next town":        {data: trips{100 * us}, arbiter: trips{6 * ms}, want: true},
		"all are far":             {data: trips{20 * ms}, arbiter: trips{28 * ms}},
		"late once":               {data: trips{300 * us}, arbiter: trips{20 * ms, 20 * ms, 300 * us}},
		"a data brick, late once": {data: trips{30 * ms, 300 * us}, arbiter: trips{20 * ms}, want: true},
		"on this machine":         {data: trips{300 * us}, arbiter: trips{20 * ms}, local: true},
		"never": {opts: xlator.Options{"trailing-arbiter": "never"},
			data:    trips{300 * us},
			arbiter: trips{20 * ms}},
		"always": {opts: xlator.Options{"trailing-arbiter": "always"},
			data:    trips{ms},
			arbiter: trips{ms}, want: true},
		"needed for quorum": {opts: xlator.Options{"quorum-type": "fixed", "quorum-count": "3"}, data: trips{300 * us},
			arbiter: trips{20 * ms}},
	} {
		synctest.Test(t, func(t *testing.T) {
			opts := xlator.Options{"arbiter-count": "1"}
			maps.Copy(opts, c.opts)
			g, err := New(xlator.Env{}, opts,
				[]xlator.Xlator{&timedBrick{trips: trips{0}}, &timedBrick{trips: c.data},
					&timedBrick{trips: c.arbiter}})
			if err != nil {
				t.Fatal(err)
			}
			for i := range 3 {
				g.Follow(i, xlator.Event{Kind: xlator.ChildUp, Local: c.local})
			}
			if g.pollPace(); g.ArbiterMayTrail() {
				t.Errorf("%s: it trails although the set may need healing", name)
			}
			if g.Clean.Believe(time.Now().Add(time.Second)); g.ArbiterMayTrail() != c.want {
				t.Errorf("%s: it trails: %v", name, !c.want)
			}
		})
	}
}
