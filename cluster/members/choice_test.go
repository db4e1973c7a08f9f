package members

import (
	"fmt"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// group is one of three children that are only chosen, and not asked.
func group(t *testing.T, opts xlator.Options) *Group {
	t.Helper()
	g, err := New(xlator.Env{Name: "r"}, opts, make([]xlator.Xlator, 3))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.StopWaiting)
	return g
}

// Reads prefer a brick on the client's own machine, unless choose-local is off.
func TestChooseLocal(t *testing.T) {
	for _, c := range []struct {
		opts xlator.Options
		want quorum.Set
	}{
		{nil, quorum.Of(1)},
		{xlator.Options{"choose-local": "off"}, quorum.All(3)},
		{xlator.Options{"read-subvolume-index": "2"}, quorum.Of(2)},
	} {
		g := group(t, c.opts)
		g.Follow(1, xlator.Event{Kind: xlator.ChildUp, Local: true})
		var got quorum.Set
		for i := range 256 {
			got |= quorum.Of(g.Prefer(fop.GFID{15: byte(i)}, quorum.All(3)))
		}
		if got != c.want {
			t.Errorf("%v: reads go to %v, want %v", c.opts, got, c.want)
		}
		g.Follow(1, xlator.Event{Kind: xlator.ChildDown})
		if got := g.View().Here; got != 0 {
			t.Errorf("a brick that is down is still local: %v", got)
		}
	}
}

// The modes of read-hash-mode choose as they say, among good bricks only.
func TestReadMode(t *testing.T) {
	client := func(mode string) *Group { return group(t, xlator.Options{"read-hash-mode": mode}) }
	spread := func(g *Group, s quorum.Set) (got quorum.Set, inOrder string) {
		for i := range 64 {
			k := g.BeginRead(&fop.ReadvReq{}, new(Runs), g.Prefer(fop.GFID{15: byte(i)}, s), s).Child
			g.reading.loads[k].underWay--
			got |= quorum.Of(k)
			inOrder += fmt.Sprint(k)
		}
		return got, inOrder
	}
	if got, _ := spread(client("0"), quorum.All(3)&^quorum.Of(0)); got != quorum.Of(1) {
		t.Errorf("mode 0 reads from %v, want the first that is good", got)
	}
	one, a := spread(client("1"), quorum.All(3))
	if _, b := spread(client("1"), quorum.All(3)); one != quorum.All(3) || a != b {
		t.Errorf("mode 1 reads from %v, by %q and %q", one, a, b)
	}
	x, y := client("2"), client("2")
	x.reading.salt, y.reading.salt = 0, 1
	two, a := spread(x, quorum.All(3))
	if _, b := spread(y, quorum.All(3)); two != quorum.All(3) || a == b {
		t.Errorf("mode 2 reads from %v, by %q and %q", two, a, b)
	}
	for mode, want := range map[string]int{"3": 1, "4": 2, "5": 0} {
		g := client(mode)
		for i, l := range [][2]int64{{2, 10}, {1, 50}, {9, 5}} {
			g.reading.loads[i].underWay = l[0]
			g.reading.loads[i].took = time.Duration(l[1])
		}
		if got, _ := spread(g, quorum.All(3)); got != quorum.Of(want) {
			t.Errorf("mode %s reads from %v, want %d", mode, got, want)
		}
		if got, _ := spread(g, quorum.All(3)&^quorum.Of(want)); got.Has(want) {
			t.Errorf("mode %s reads from a brick that is not good", mode)
		}
	}
	g := client("3")
	read := g.BeginRead(&fop.ReadvReq{}, new(Runs), 1, quorum.Of(1))
	if got := g.reading.loads[1].underWay; got != 1 {
		t.Errorf("%d reads are under way, want 1", got)
	}
	g.reading.loads[0].took = 1280
	if read.End(&fop.ReadvReply{}, nil); g.reading.loads[1].underWay != 0 || g.reading.loads[1].took == 0 ||
		g.reading.loads[0].took != 1270 {
		t.Error("a read that ended is not counted as it should")
	}
}
