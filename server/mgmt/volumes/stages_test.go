package volumes

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
)

// On a stopped volume commit advises force for a drain that has not ended. That can be done.
func TestForceEndsDrainOfStoppedVolume(t *testing.T) {
	s := newStand(t)
	s.drain()
	s.must(&store.Command{StopVolume: &store.VolumeChange{Name: "v"}})
	_, err := s.removeBricks(t.Context(), &mgmt.RemoveReq{Name: "v", What: "force", Bricks: []string{"h:/0", "h:/1"}})
	if v := s.volume(); err != nil || s.job() != nil || len(v.Bricks) != 4 || !slices.Equal(v.Sets, []int{1, 2}) {
		t.Errorf("force: %v; the job is %+v, and there are %d bricks in sets %v", err, s.job(), len(v.Bricks), v.Sets)
	}
}

// answerFor has the bricks answer of which heard says so. They know the present graph, and report these old clients.
func (s *stand) answerFor(heard func(i int) bool, older ...string) {
	mgmt.MemberAskBricks.Handle(s.routes, func(context.Context, *mgmt.BrickAsk) (all []mgmt.BrickAnswer, _ error) {
		v := s.volume()
		body, err := json.Marshal(mgmt.GraphReport{Graph: v.Graph, Older: older})
		for i := range v.Bricks {
			if heard(i) {
				all = append(all, mgmt.BrickAnswer{Brick: bricks.Describe(v, i), Online: true, Body: body})
			}
		}
		return all, err
	})
}

// Bricks go on while their daemon is restarted. A new brick cannot tell of clients that do not know it.
func TestArrivalWaitsForAnOlderBrick(t *testing.T) {
	s := newStand(t)
	v := s.volume()
	after := slices.Clone(v.Bricks)
	after[4].Stage, after[5].Stage = store.Arriving, store.Arriving
	s.must(&store.Command{ChangeBricks: &store.ChangeBricks{Name: "v", ID: "id", Before: v.Bricks, After: after,
		Replica: 2, Graph: 1}})
	from := 4
	s.answerFor(func(i int) bool { return i >= from })
	if why := s.settle(t.Context(), s.volume()); why == "" || nextStage(s.volume()) != store.Arriving {
		t.Errorf("only the new bricks have answered, and they get files: %q", why)
	}
	from = 3
	if why := s.settle(t.Context(), s.volume()); why != "" || nextStage(s.volume()) != store.Settled {
		t.Errorf("an older brick has answered, and the new ones get no files: %q", why)
	}
	if s.volume().Graph == 1 {
		t.Error("the graph is the same: a job would not wait for clients to which the bricks still arrive")
	}
}

// Without copies subvolumes have other names. A client with the old ones could not follow a file that migrates.
func TestJobWaitsForNamesOfSingleCopies(t *testing.T) {
	s := newStand(t)
	s.answerFor(func(int) bool { return true })
	before := s.volume()
	_, err := s.removeBricks(t.Context(), &mgmt.RemoveReq{Name: "v", What: "force", Replica: 1,
		Bricks: []string{"h:/1", "h:/3", "h:/5"}})
	if err != nil {
		t.Fatal(err)
	}
	if v, j := s.volume(), (&store.Job{}); v.Graph == before.Graph {
		t.Errorf("graph %d has both %v and %v", v.Graph, subvolumesOf(before, j), subvolumesOf(v, j))
	}
}

// Mounts are told which subvolumes arrive, and take none that leaves for such a one.
func TestMountsKnowWhatArrives(t *testing.T) {
	v := *newStand(t).volume()
	v.Bricks = slices.Clone(v.Bricks)
	v.Bricks[2].Stage, v.Bricks[3].Stage = store.Leaving, store.Leaving
	v.Bricks[4].Stage, v.Bricks[5].Stage = store.Arriving, store.Arriving
	text := volgen.ClientGraph(volfiles.Definition(&v)).String()
	if !strings.Contains(text, "option arriving-subvolumes v-replicate-2\n") {
		t.Errorf("the volfile is\n%s", text)
	}
}

func TestDrainStatusByOneBrick(t *testing.T) {
	s := newStand(t)
	s.drain()
	s.answerFor(func(int) bool { return true })
	for brick, leaves := range map[string]bool{"h:/1": true, "h:/2": false} {
		r, err := s.removeBricks(t.Context(), &mgmt.RemoveReq{Name: "v", What: "status", Bricks: []string{brick}})
		if (err == nil && r.Job.ID == "drain") != leaves {
			t.Errorf("%s: %+v, %v", brick, r, err)
		}
	}
}
