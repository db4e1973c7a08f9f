package fop

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// The table says the same as a map with an entry for each locked byte, and its changes add up to what it has.
func TestLockTableIsLikeSingleBytes(t *testing.T) {
	type place struct {
		owner LkOwner
		flock bool
		at    uint64
	}
	type state struct {
		handle uint64
		pid    uint32
		typ    LkType
	}
	type lock struct {
		place
		state
		end uint64
	}
	flat := func(l HeldLock) lock {
		return lock{place{l.Owner, l.Flock, l.Start}, state{l.Handle, l.PID, l.Type}, l.End}
	}
	rapid.Check(t, func(t *rapid.T) {
		var table LockTable
		g, model, summed := GFID{1}, map[place]state{}, map[lock]bool{}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			handle := rapid.Uint64Range(1, 2).Draw(t, "handle")
			q := LkReq{Owner: LkOwner(rapid.IntRange(1, 3).Draw(t, "owner")), Flock: rapid.Bool().Draw(t, "flock"),
				Type: rapid.SampledFrom([]LkType{LkRead, LkWrite, LkUnlock}).Draw(t, "type"),
				PID:  rapid.Uint32Range(1, 2).Draw(t, "pid"), Start: rapid.Uint64Range(0, 20).Draw(t, "start")}
			q.End = q.Start + rapid.Uint64Range(0, 10).Draw(t, "more")
			var c LockChange
			switch rapid.IntRange(0, 15).Draw(t, "call") {
			case 14:
				c = table.Flush(g, q.Owner)
				maps.DeleteFunc(model, func(p place, _ state) bool { return p.owner == q.Owner && !p.flock })
			case 15:
				c = table.Close(g, handle)
				maps.DeleteFunc(model, func(_ place, s state) bool { return s.handle == handle })
			default:
				c = table.Record(g, handle, &q)
				for at := q.Start; at <= q.End; at++ {
					if model[place{q.Owner, q.Flock, at}] = (state{handle, q.PID, q.Type}); q.Type == LkUnlock {
						delete(model, place{q.Owner, q.Flock, at})
					}
				}
			}
			for _, l := range c.Removed {
				delete(summed, flat(l))
			}
			for _, l := range c.Added {
				summed[flat(l)] = true
			}
			all := table.On(g)
			bytes, size, locks, groups := map[place]state{}, 0, map[lock]bool{}, map[lock]bool{}
			for _, l := range all {
				for at := l.Start; at <= l.End; at++ {
					bytes[place{l.Owner, l.Flock, at}], size = flat(l).state, size+1
				}
				locks[flat(l)] = true
				l.Start, l.End = 0, 0
				groups[flat(l)] = true
			}
			if !maps.Equal(bytes, model) || size != len(model) || !maps.Equal(locks, summed) {
				t.Fatalf("the table has %v, the model %v, and the changes give %v", locks, model, summed)
			}
			summary := table.Summary(g)
			isStray := func(l HeldLock) bool { return !groups[flat(l)] }
			if len(summary) != len(groups) || slices.ContainsFunc(summary, isStray) {
				t.Fatalf("the summary of %v is %v", locks, summary)
			}
			if table.Count(g) != len(all) || len(table.Inodes()) != min(len(all), 1) {
				t.Fatalf("%d locks on %v, want %d", table.Count(g), table.Inodes(), len(all))
			}
			through := len(slices.DeleteFunc(all, func(l HeldLock) bool { return l.Handle != handle }))
			if table.CountOf(g, handle) != through || len(table.Of(g, handle)) != through {
				t.Fatalf("%d locks through a file, want %d", table.CountOf(g, handle), through)
			}
		}
	})
}
