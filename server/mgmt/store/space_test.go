package store

import (
	"fmt"
	"strings"
	"testing"
)

func TestSpace(t *testing.T) {
	brick := func(path string) []Brick { return []Brick{{Node: "n", ID: path, Path: path, Device: "d", Size: 6}} }
	reserve := func(name, path string) Command {
		return Command{Reserve: &Reservation{Order: path, Volume: name, VolumeID: name, Bricks: brick(path)}}
	}
	create := func(path string) Command {
		return Command{CreateVolume: &Volume{Name: "v", ID: "v", Replica: 1, Bricks: brick(path),
			Provision: &Provision{}}}
	}
	change := func(after ...Brick) Command {
		return Command{ChangeBricks: &ChangeBricks{Name: "v", ID: "v", Replica: 1, Before: brick("/d/2"), After: after}}
	}
	grow := Command{Reserve: &Reservation{Volume: "v", VolumeID: "v", Before: brick("/d/2"), Growth: brick("/d/2")}}
	s := newState()
	for i, step := range []struct {
		c    Command
		want string // the refusal, or the device's Use
	}{
		{Command{AddNode: &Node{UUID: "n"}}, "{0 0 0}"},
		{Command{AddDevice: &Device{ID: "d", Node: "n", Dir: "/d", Size: 12}}, "{0 0 0}"},
		{reserve("v", "/d/1"), "{6 1 0}"},
		{reserve("v", "/d/2"), "Another command"},
		{Command{RemoveNode: &RemoveNode{UUID: "n"}}, "holds 1 brick"},
		{Command{Cancel: "/d/1"}, "{6 0 1}"},
		{reserve("v", "/d/2"), "{12 1 1}"},
		{reserve("w", "/d/3"), "No space"},
		{create("/d/1"), "was released"},
		{create("/d/2"), "{12 1 1}"},
		{Command{Cancel: "/d/2"}, "{12 1 1}"}, // too late
		{change(brick("/d/2")[0], brick("/d/1")[0]), "managed by the pool"},
		{change(brick("/d/2")[0], Brick{Node: "n", Path: "/e"}), "volume expand"},
		{grow, "No space"},
		{Command{Cleared: &Discard{brick("/d/1")[0], "v", "v", true, Replaced{}}}, "{6 1 0}"},
		{grow, "{12 1 0}"},
		{grow, "Another command"},
		{Command{DestroyVolume: "v"}, "{12 0 1}"},
		{Command{DestroyVolume: "v"}, "{12 0 1}"},
		{Command{RemoveNode: &RemoveNode{UUID: "n"}}, "{0 0 0}"},
	} {
		next, err := s.Apply(&step.c)
		got := fmt.Sprint(err)
		if err == nil {
			s, got = next, fmt.Sprint(next.Uses()["d"])
		}
		if !strings.Contains(got, step.want) {
			t.Fatalf("step %d: %s, want %s", i, got, step.want)
		}
	}
}

// The clone of a volume with hand-made bricks is on no device. Its directories go even if its command has died.
func TestInterruptedCloneIsDiscarded(t *testing.T) {
	s := newState()
	s.Reservations = map[string]*Reservation{"c": {Order: "o", Bricks: []Brick{{Node: "n", Path: "/c-1"}}}}
	if got := s.cancel("o").Discards; len(got) != 1 || !got[0].Unused {
		t.Errorf("the discards are %+v", got)
	}
}
