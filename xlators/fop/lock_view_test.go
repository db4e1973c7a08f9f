package fop

import (
	"slices"
	"testing"
)

// One more lock does not copy the file's others, and a view keeps what it had.
func TestManyLocks(t *testing.T) {
	var table LockTable
	g, q := NewGFID(), &LkReq{Type: LkWrite}
	if allocs := testing.AllocsPerRun(3000, func() {
		q.Start, q.End = q.Start+2, q.Start+2
		table.Record(g, 1, q)
		table.View(g)
	}); allocs != 0 {
		t.Errorf("%v allocations for a lock", allocs)
	}
	view, had := table.View(g), table.On(g)
	table.Record(g, 1, &LkReq{Type: LkUnlock, End: 10})
	table.Record(g, 1, &LkReq{Type: LkRead, End: 0})
	if !slices.EqualFunc(view, had, func(a, b HeldLock) bool { return a.Start == b.Start && a.Type == b.Type }) ||
		len(table.View(g)) != len(had)-5+1 {
		t.Errorf("the view has changed, or %d locks have become %d", len(had), len(table.View(g)))
	}
}
