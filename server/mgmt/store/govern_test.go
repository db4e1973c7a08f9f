package store

import (
	"errors"
	"log/slog"
	"os"
	"testing"
	"time"
)

// A node is elected before it has applied its log. It does not take the nodes out of Raft that its state still lacks.
func TestGovernWhileStateLags(t *testing.T) {
	dir, yes := t.TempDir(), func(string) bool { return true }
	s := open(t, dir)
	for _, c := range []*Command{node, {AddNode: &Node{UUID: "node-2"}}} {
		if _, err := s.Do(c); err != nil {
			t.Fatal(err)
		}
	}
	_, err := s.Govern(yes, yes, nil)
	if err := errors.Join(err, s.Close(), os.Remove(s.saved.path())); err != nil {
		t.Fatal(err)
	}
	s, err = Open(t.Context(), Config{Dir: dir, Node: "node-1", Member: true, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.mu.Lock() // the state machine stands still after its first entry
	for !s.Leads() {
		time.Sleep(time.Millisecond)
	}
	time.AfterFunc(200*time.Millisecond, s.mu.Unlock)
	if _, err := s.Govern(yes, yes, nil); err != nil {
		t.Fatal(err)
	}
	if _, in := s.Members()["node-2"]; !in {
		t.Error("a node of the pool was taken out of Raft")
	}
}

// The terms of another log count from 1 again. That this node has applied its old log in a term says nothing of the new
// log in the term of the same number.
func TestSyncOfNewLog(t *testing.T) {
	s := open(t, t.TempDir())
	defer s.Close()
	if _, err := s.Sync(); err != nil {
		t.Fatal(err)
	}
	if err := s.Join(); err != nil {
		t.Fatal(err)
	}
	if term := s.synced.Load(); term != 0 {
		t.Errorf("as the pool's leader in term %d, the node would not wait until it has applied the pool's log", term)
	}
}
