package store

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestSnapshotRules(t *testing.T) {
	s := newState()
	s.Nodes["n"] = Node{UUID: "n"}
	s.Volumes["v"] = &Volume{Name: "v", ID: "id", Status: Started, Replica: 3, Arbiter: 1, Bricks: []Brick{
		{Node: "n", ID: "a", Path: "/a"}, {Node: "n", ID: "b", Path: "/b"}, {Node: "n", ID: "arbiter", Path: "/c"}}}
	apply := func(c Command, refusal string) {
		t.Helper()
		next, err := s.Apply(&c)
		if (err == nil) != (refusal == "") || !strings.Contains(fmt.Sprint(err), refusal) {
			t.Fatalf("got %v, want %q", err, refusal)
		}
		s = cmp.Or(next, s)
	}
	change := func(c ChangeSnapshot) Command {
		c.VolumeID, c.ID = "id", 1
		return Command{ChangeSnapshot: &c}
	}
	replaceFirst := func() Command {
		before := s.Volumes["v"].Bricks
		after := slices.Clone(before)
		after[0].Disk++
		return Command{ChangeBricks: &ChangeBricks{Name: "v", ID: "id", Before: before, After: after, Replica: 3,
			Arbiter: 1}}
	}
	apply(change(ChangeSnapshot{Begin: &Snapshot{ID: 1, Name: "s", Owner: "n"}}), "")
	apply(change(ChangeSnapshot{Begin: &Snapshot{ID: 2, Name: "t", Owner: "n"}}), "is being taken")
	apply(change(ChangeSnapshot{Finish: []Holder{{ID: "arbiter"}}}), "changed in the meantime")
	apply(change(ChangeSnapshot{Finish: []Holder{{ID: "a"}}}), "")
	apply(change(ChangeSnapshot{Abandon: true}), "has been finished")
	apply(change(ChangeSnapshot{Lost: &Holder{ID: "a"}}), "is lost")
	apply(replaceFirst(), "would destroy snapshots of volume v (s)")
	apply(change(ChangeSnapshot{Rebuilt: &Holder{ID: "b"}}), "")
	apply(replaceFirst(), "")
	apply(change(ChangeSnapshot{Rebuilt: &Holder{ID: "a"}}), "has left")
	apply(Command{StopVolume: &VolumeChange{Name: "v"}}, "")
	apply(change(ChangeSnapshot{Restore: true}), "Too few bricks")
	apply(change(ChangeSnapshot{Rebuilt: &Holder{ID: "a", Disk: 1}}), "has been stopped")
	apply(Command{StartVolume: &VolumeChange{Name: "v"}}, "")
	apply(change(ChangeSnapshot{Rebuilt: &Holder{ID: "a", Disk: 1}}), "")
	apply(Command{StopVolume: &VolumeChange{Name: "v"}}, "")
	apply(change(ChangeSnapshot{Restore: true}), "")
	apply(change(ChangeSnapshot{Restored: &Holder{ID: "b"}}), "")
	apply(Command{StartVolume: &VolumeChange{Name: "v", Force: true}}, "")
	if bricks := s.Volumes["v"].Bricks; bricks[0].Runs() || !bricks[1].Runs() {
		t.Errorf("only the restored brick may run: %+v", bricks)
	}
	apply(change(ChangeSnapshot{Delete: true}), "yet to be restored")
	apply(Command{DestroyVolume: "id"}, "has 1 snapshots")
}
