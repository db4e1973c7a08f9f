package lease

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofs/gofs/cluster/members"
	"github.com/gofs/gofs/xlators/fop"
	"github.com/gofs/gofs/xlators/xlator"
)

// A lock does not go to another client while programs may be told of changes that the bricks lack.
func TestBufferedChangesBeforeLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &releases{t: t}
		g, err := members.New(xlator.Env{Name: "r"}, nil, []xlator.Xlator{b, b, b})
		if err != nil {
			t.Fatal(err)
		}
		defer g.StopWaiting()
		for i := range g.All().Each {
			g.Follow(i, xlator.Event{Kind: xlator.ChildUp, Session: 1})
		}
		table := NewTable(g, nil, time.Hour)
		defer table.Close()
		// hold acquires a lease; meanwhile something happens.
		hold := func(meanwhile func(s *slot)) *Lease {
			in := table.Get(fop.NewGFID())
			l := &Lease{in: in, granted: g.All(), complete: g.All(), identical: true, connections: g.View().Connections,
				recalls: in.recallsNow()}
			table.noteDelegation(l, g.All())
			s := &in.contents
			in.mu.Lock()
			s.acquire()
			in.mu.Unlock()
			meanwhile(s)
			in.mu.Lock()
			defer in.mu.Unlock()
			s.grant(l)
			table.reaper.add(table, s)
			return l
		}
		nothing := func(*slot) {}
		for what, meanwhile := range map[string]func(*slot){
			"another client waits for the lock": func(s *slot) { table.Contended(xlator.Event{GFID: s.in.gfid}) },
			"a brick has called back already":   func(s *slot) { table.RecallWrite(s.in.gfid) },
		} {
			if table.MayBuffer(hold(meanwhile), false) {
				t.Errorf("changes are buffered though %s", what)
			}
		}

		for name, end := range map[string]func(*Lease){
			"another client wants it": func(l *Lease) { table.Contended(xlator.Event{GFID: l.in.gfid}) },
			"it is to be renewed":     func(*Lease) { table.RenewAll() },
			"a change was cut short":  table.LeaveToHealer,
		} {
			l := hold(nothing)
			if !table.MayBuffer(l, false) {
				t.Fatal("changes are not buffered")
			}
			e := l.delegation.Load()
			e.unsent.Add(1)
			end(l)
			synctest.Wait()
			if !l.mayDelegate() {
				t.Errorf("%s: the lock goes before a change that a program was told of is made", name)
			}
			e.unsent.Done()
			synctest.Wait()
			if l.mayDelegate() {
				t.Errorf("%s: the lock stays", name)
			}
		}
	})
}
