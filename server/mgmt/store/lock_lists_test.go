package store

import (
	"fmt"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
)

func TestLockLists(t *testing.T) {
	s := newState()
	s.Level = feature.Takeover
	list := func(client string, incarnation, serial uint64, files int, orphan bool) error {
		next, err := s.Apply(&Command{ListLocks: &LockList{Serial: serial, Orphan: orphan, Machine: "m",
			Client: client, Incarnation: incarnation, Files: make([]string, files)}})
		if err == nil {
			s = next
		}
		return err
	}
	if list("a", 2, 5, 1, false) != nil || list("a", 2, 4, 0, false) == nil || list("a", 1, 9, 0, false) == nil {
		t.Error("a list has replaced a later one")
	}
	for i := range 2 * maxOrphanedLists {
		list(fmt.Sprint(i), 1, 1, 1, true)
	}
	if len(s.LockLists) != maxOrphanedLists+1 || len(s.LockListOf("a").Files) != 1 {
		t.Errorf("there are %d lists, and the living client has %+v", len(s.LockLists), s.LockListOf("a"))
	}
	if list("a", 3, 1, maxListedFiles, false); !s.LockListOf("a").AnyFile {
		t.Error("a machine's files are not bounded")
	}
	s.LockLists = append(s.LockLists, LockList{Machine: "other", Files: make([]string, maxListedFilesInPool)})
	if list("b", 1, 1, 1, false); !s.LockListOf("b").AnyFile {
		t.Error("the pool's files are not bounded")
	}
	if list("a", 3, 2, 0, false); s.LockListOf("a").Client != "" {
		t.Error("an empty list is kept")
	}
}

func TestDroppedLockListCoversAnyFile(t *testing.T) {
	s := newState()
	s.Level = feature.DroppedLockLists
	for i := range maxOrphanedLists + 1 {
		if s.LockListFor("without locks", "m").AnyFile {
			t.Fatalf("after %d lists, a client counts as having had locks", i)
		}
		s, _ = s.Apply(&Command{ListLocks: &LockList{Orphan: true, Machine: "m", Client: fmt.Sprint(i),
			Files: []string{"f"}}})
	}
	if !s.LockListFor("0", "m").AnyFile || s.LockListFor("1", "m").AnyFile || s.LockListFor("x", "other").AnyFile {
		t.Errorf("the first client has %+v, and lists of %v are dropped", s.LockListFor("0", "m"), s.DroppedLockLists)
	}
}
