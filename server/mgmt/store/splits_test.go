package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gofs/gofs/internal/rules/jobkind"
)

// A brick gives up space only while it enforces the lower size, and has it back if the split ends before that.
func TestSplitTakesOnlyUnusableSpace(t *testing.T) {
	brick := func(id string, size uint64) []Brick {
		return []Brick{{Node: "n", ID: id, Path: "/d/" + id, Device: "d", Size: size}}
	}
	s := newState()
	s.Nodes["n"], s.Devices = Node{UUID: "n"}, map[string]*Device{"d": {ID: "d", Node: "n", Dir: "/d", Size: 12}}
	s.Volumes["v"] = &Volume{Name: "v", ID: "v", Status: Started, Replica: 1, Bricks: brick("old", 12),
		Provision: &Provision{}}
	target := append(brick("old", 6), brick("new", 6)...)
	order := func(do string, limits ...uint64) Command {
		return Command{ChangeJob: &ChangeJob{Volume: "v", Job: "j", Do: do,
			New:   &Job{ID: "j", Kind: jobkind.Split, State: JobWaits},
			Split: &Split{Before: brick("old", 12), Target: target, Limits: limits}}}
	}
	reserve := func(id string, lost, size uint64) Command {
		return Command{Reserve: &Reservation{Order: id, Volume: "v", VolumeID: "v", Before: brick("old", 12),
			Bricks: brick(id, size), Shrinkage: brick("old", lost)}}
	}
	add := func(id string) Command {
		return Command{ChangeBricks: &ChangeBricks{Name: "v", ID: "v", Replica: 1, Before: brick("old", 12),
			After: append(brick("old", 12), brick(id, 0)...)}}
	}
	for i, step := range []struct {
		c    Command
		want string // the refusal, or the size of the old brick and what it enforces
	}{
		{order(StartJob), "12 12"},
		{Command{ChangeSnapshot: &ChangeSnapshot{VolumeID: "v", Begin: &Snapshot{ID: 1}}}, "is being split"},
		{reserve("a", 4, 4), "Another command"},
		{order(UpdateSplit, 8), "12 8"},
		{reserve("a", 5, 4), "Another command"},
		{reserve("a", 4, 5), "No space"},
		{reserve("a", 4, 4), "12 8"},
		{order(StopJob), "12 12"},
		{add("a"), "managed by the pool"},
		{order(UpdateSplit, 8), "no longer active"},
		{Command{Cleared: &Discard{Brick: brick("a", 4)[0], Volume: "v", VolumeID: "v", Unused: true}}, "12 12"},
		{order(StartJob), "12 12"},
		{order(UpdateSplit, 8), "12 8"},
		{reserve("b", 4, 4), "12 8"},
		{add("b"), "8 8"},
	} {
		next, err := s.Apply(&step.c)
		got := fmt.Sprint(err)
		if err == nil {
			s, got = next, fmt.Sprint(next.Volumes["v"].Bricks[0].Size, next.Volumes["v"].EnforcedSize(0))
		}
		if !strings.Contains(got, step.want) {
			t.Fatalf("step %d: %s, want %s", i, got, step.want)
		}
	}
}
