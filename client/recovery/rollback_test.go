package recovery

import (
	"slices"
	"testing"

	"github.com/gofs/gofs/xlators/fop"
)

// A list that no sync shortens keeps the open files, and remembers that it is incomplete.
func TestUnsyncedListIsBounded(t *testing.T) {
	m, open := privateMemory(), fop.NewGFID()
	defer m.Close()
	m.NoteOpened(Opened{GFID: open})
	var l unsyncedList
	l.init(m)
	l.add(open)
	for range mostUnsynced {
		l.add(fop.NewGFID())
	}
	all, _ := l.find(anyInode)
	if len(all) >= mostUnsynced || len(m.unsynced()) != len(all) || len(l.crowded) == 0 {
		t.Errorf("%d inodes, %d records, %d requests for a sync", len(all), len(m.unsynced()), len(l.crowded))
	}
	if !slices.Contains(all, open) || !slices.Contains(all, fop.GFID{}) {
		t.Error("the open file or the zero GFID is missing")
	}
}
