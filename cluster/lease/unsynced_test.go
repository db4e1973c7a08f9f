package lease

import (
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/cluster/changes"
	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/cluster/quorum"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// In each case a client has written to a file. The last step is a brick that returns from a power loss.
func TestLostPower(t *testing.T) {
	arbiter, dispersed := xlator.Options{"arbiter-count": "1"}, xlator.Options{"redundancy": "1"}
	for _, c := range []struct {
		opts  xlator.Options
		steps string
		lost  bool
	}{
		{arbiter, "write power1", false},
		{arbiter, "write down0 power1", true},
		{arbiter, "write fsync down0 power1", false},
		{arbiter, "write down0 fsync power1", false},
		{arbiter, "write fsync chmod2 down0 power1", true},
		{arbiter, "down0 write up0 power1", true},
		{arbiter, "stale0 write power1", true},
		{arbiter, "write refused0 power1", true},
		{arbiter, "down0 write down1 release up0 power1", true},
		{arbiter, "down0 write down1 release up0 up1 sync power1", false},
		{arbiter, "down0 write release power1", false},
		{arbiter, "write power0 up0 power1", true},
		{arbiter, "write power0 up0 release power1", false},
		{arbiter, "down0 write down1 refused1 up0 power1", true}, // the next change finds it gone
		{arbiter, "down0 write down1 refused1 release up0 power1", true},
		{arbiter, "down0 write down1 refused1 release up0 up1 sync power1", false},
		{arbiter, "stale1 write chmod0 power0", true}, // 0 has the only good data, and 1 the only good mode
		{dispersed, "down0 write down1 refused1 up0 power1", true},
		{nil, "down0 write up0 power1", false},
		{nil, "down0 write down1 down2 release up0 up2 power1 up1 power2", true},
		{dispersed, "write power1", false},
		{dispersed, "down0 write up0 power1", true},
	} {
		g, err := members.New(xlator.Env{Name: "r"}, c.opts, make([]xlator.Xlator, 3))
		if err != nil {
			t.Fatal(err)
		}
		defer g.StopWaiting()
		for i := range g.All().Each {
			g.Follow(i, xlator.Event{Kind: xlator.ChildUp})
		}
		table := &Table{group: g, postOpDelay: time.Hour, reaper: reaper{held: map[*slot]struct{}{}}}
		table.UseUnsynced(&Unsynced{})
		in, good, lost := &Inode{gfid: fop.NewGFID()}, g.All(), false
		s := &in.contents
		for step := range strings.FieldsSeq(c.steps) {
			i := int(step[len(step)-1] - '0')
			switch strings.TrimRight(step, "012") {
			case "up":
				g.Follow(i, xlator.Event{Kind: xlator.ChildUp})
			case "down":
				g.Follow(i, xlator.Event{Kind: xlator.ChildDown})
			case "stale":
				good &^= quorum.Of(i)
			case "refused":
				table.Exclude(s.lease, quorum.Of(i))
			case "write":
				v := g.View()
				s.in, s.lease = in, &Lease{in: in, granted: v.Up, complete: v.Up, connections: v.Connections}
				s.lease.NoteChange(changes.Data)
				s.state, s.lease.good[changes.Data] = held, good
				s.lease.blamed[changes.Data] = g.All() // so that the release has nothing to send
				table.reaper.held[s] = struct{}{}
			case "chmod": // the brick has stale attributes
				s.lease.NoteChange(changes.Metadata)
				s.lease.good[changes.Metadata] = g.All() &^ quorum.Of(i)
			case "release":
				table.blameLost(s.lease, g.View().Up)
				delete(table.reaper.held, s)
			case "sync":
				table.beginSyncAll()(g.View().Up)
			case "fsync":
				table.BeginSync().End(g.View().Up, false)
			case "power":
				g.Follow(i, xlator.Event{Kind: xlator.ChildDown})
				lost = table.LostPower(i)
			}
		}
		if lost != c.lost {
			t.Errorf("%v, %s: a change may be lost: %v, want %v", c.opts, c.steps, lost, c.lost)
		}
	}
}

// Only brick 0 of a pair has got a change. Once the pool lets brick 1 serve alone, healing has given it the change too.
func TestSyncFSOnReadmittedBrick(t *testing.T) {
	g, err := members.New(xlator.Env{Name: "r"}, xlator.Options{"quorum-type": "witness"}, make([]xlator.Xlator, 2))
	if err != nil {
		t.Fatal(err)
	}
	defer g.StopWaiting()
	g.Follow(1, xlator.Event{Kind: xlator.ChildUp})
	table, unsynced := &Table{group: g}, &Unsynced{}
	table.UseUnsynced(unsynced)
	unsynced.add(quorum.Of(0))
	if table.BeginSyncFS()(quorum.Of(1)) {
		t.Error("a brick that may be behind counts as having the change")
	}
	if g.SetAlone(g.View(), quorum.Of(1)); !table.BeginSyncFS()(quorum.Of(1)) {
		t.Error("the sync waits for the other brick")
	}
}
