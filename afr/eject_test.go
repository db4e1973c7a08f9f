package afr

import (
	"context"
	"strings"
	"testing"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// ejectable is a brick that can be given up and says which bricks it blames.
type ejectable struct {
	xlator.Xlator
	blamed  string
	ejected chan struct{}
}

func (e *ejectable) Eject(string) { e.ejected <- struct{}{} }

type ejectableControl struct {
	xlator.Brick
	e *ejectable
}

func (e *ejectable) Brick() xlator.Brick { return ejectableControl{e.Xlator.Brick(), e} }

func (c ejectableControl) Blamed(context.Context, *fop.Req) (*fop.BlamedReply, error) {
	return &fop.BlamedReply{Blamed: strings.Split(c.e.blamed, ",")}, nil
}

// A brick that keeps requests waiting is given up only if the others can do without it.
func TestSlowBrick(t *testing.T) {
	const first, second, third = "trusted.afr.v-client-0", "trusted.afr.v-client-1", "trusted.afr.v-client-2"
	three := []string{"", "", ""}
	cases := []struct {
		name   string
		slow   []int
		away   set
		quorum string
		blamed []string // by each brick
		want   string   // which bricks are given up
	}{
		{"one is slow", []int{1}, 0, "", three, "1"},
		{"one after the other is slow", []int{1, 2}, 0, "", three, "1"},
		{"another is away", []int{1}, quorum.Of(2), "", three, ""},
		{"another has to be healed", []int{1}, 0, "", []string{third, third, ""}, ""},
		{"another says so of itself", []int{1}, 0, "", []string{"", "", third}, ""},
		{"it has to be healed itself", []int{1}, 0, "", []string{second, "", second}, "1"},
		{"it and another have to be healed", []int{1}, 0, "", []string{second + "," + third, "", ""}, ""},
		{"one does not know who has to be healed", []int{1}, 0, "", []string{"", "", fop.AllBlamed}, ""},
		{"the first of two is left", []int{1}, 0, "auto", []string{"", ""}, "1"},
		{"the second of two is left", []int{0}, 0, "auto", []string{"", ""}, ""},
		{"each of two may go on alone", []int{1}, 0, "none", []string{"", first}, ""},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			opts := xlator.Options{}
			if c.quorum != "" {
				opts["quorum-type"] = c.quorum
			}
			r := newBricks(t, len(c.blamed)).client(t, 1, opts).Xlator.(*replicate)
			var children []*ejectable
			for i := range r.group.Children {
				e := &ejectable{r.group.Children[i], c.blamed[i], make(chan struct{}, 8)}
				children = append(children, e)
				r.group.Children[i] = e
				if c.away.Has(i) {
					r.childEvent(i, xlator.Event{Kind: xlator.ChildDown})
				}
			}
			for _, i := range c.slow {
				r.childEvent(i, xlator.Event{Kind: xlator.ChildHung, Reason: "test"})
				r.group.Tasks.Wait()
			}
			got := ""
			for i, e := range children {
				if len(e.ejected) > 0 {
					got += string(rune('0' + i))
				}
			}
			if got != c.want {
				t.Errorf("given up: %q, want %q", got, c.want)
			}
		})
	}
}
