package store

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/rules/feature"
)

const nextLevel = feature.Newest + 1

func nodeWith(id string, oldest, newest feature.Level) *Node {
	return &Node{UUID: id, Hosts: []string{id}, Version: "x", Levels: feature.Range{Oldest: oldest, Newest: newest}}
}

func TestRaiseLevel(t *testing.T) {
	s := newState()
	do := func(c *Command, refusal string) {
		t.Helper()
		next, err := s.Apply(c)
		if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Fatalf("got %v, want %q", err, refusal)
		} else if err == nil {
			s = next
		}
	}
	do(&Command{SetNode: nodeWith("node-1", 0, 1)}, "")
	do(&Command{AddNode: nodeWith("b", 1, 2)}, "too new")
	do(&Command{AddNode: nodeWith("b", 0, 0)}, "")
	do(volume("before", 1, 0, "/a"), "")
	do(&Command{RaiseLevel: 1}, "b runs gofs x, which does not support feature level 1")
	do(&Command{SetNode: nodeWith("b", 0, 1)}, "")
	earlier := s
	do(&Command{RaiseLevel: 1}, "")
	do(&Command{RaiseLevel: 1}, "already")
	do(&Command{AddNode: nodeWith("c", 0, 0)}, "too old")
	do(volume("after", 1, 0, "/b"), "")
	if s.Volumes["before"].Level != 1 || s.Volumes["after"].Level != 1 || earlier.Volumes["before"].Level != 0 {
		t.Errorf("the volumes' levels are wrong: %+v", s.Volumes)
	}
}

// A node was downgraded, and the pool raises its level before it has heard of that. The node must neither apply the
// rest of the log, nor save a state that lacks it.
func TestHaltsAtUnknownLevel(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	before, err := s.Do(&Command{SetNode: nodeWith("node-1", 0, nextLevel)})
	if err != nil {
		t.Fatal(err)
	}
	s.Do(&Command{RaiseLevel: nextLevel})
	<-s.Halted()
	if _, err := s.Do(volume("v", 1, 0, "/a")); err == nil || s.Index() != before {
		t.Errorf("the store goes on: %v, at %d", err, s.Index())
	}
	if s.running().Snapshot().Error() == nil {
		t.Error("Raft has saved a snapshot")
	}
	s.Close()
	os.Remove(dir + "/state.json")
	_, err = Open(t.Context(), Config{Dir: dir, Node: "node-1", Log: slog.New(slog.DiscardHandler)})
	if err == nil || !strings.Contains(err.Error(), "too old") {
		t.Errorf("the next start: %v", err)
	}
}
