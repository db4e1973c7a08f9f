package volumes

import (
	"slices"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Otherwise the scrub would count as complete, although it has skipped a brick.
func TestScrubFollowsMovedBrick(t *testing.T) {
	s := newStand(t)
	change := func(c store.ChangeJob) { c.Volume = "v"; s.must(&store.Command{ChangeJob: &c}) }
	from := s.volume().Bricks[0]
	to := store.Brick{Node: from.Node, Host: from.Host, Path: "/new", ID: from.ID, Disk: 1}
	change(store.ChangeJob{Job: "scrub", Do: store.StartJob, New: &store.Job{ID: "scrub", Kind: "scrub",
		State: store.JobRuns, Parts: brickWorkers{}.divide(s.volume(), nil)}})
	change(store.ChangeJob{Job: "move", Do: store.StartJob, New: &store.Job{ID: "move", Kind: jobkind.Move,
		State: store.JobRuns, Subject: from.ID, Move: &store.Move{From: from, To: to}, Parts: []store.Part{{}}}})
	held := slices.Clone(s.volume().Bricks)
	held[0].Held = "token"
	s.must(&store.Command{ChangeBricks: &store.ChangeBricks{Name: "v", ID: "id", Before: s.volume().Bricks, After: held,
		Replica: 2}})
	change(store.ChangeJob{Job: "move", Do: store.FinishMove, Held: "token", Progress: &store.Progress{Ended: true}})

	s.lead(t.Context(), s.volume(), s.pool.State().JobWithID("v", "scrub"))
	parts := s.pool.State().JobWithID("v", "scrub").Parts
	if !parts[0].Passed || parts[len(parts)-1].Brick != "/new" {
		t.Errorf("the parts are %+v", parts)
	}
}

func TestMoveOfEmptyFilesHasTimeLeft(t *testing.T) {
	m := &outgoingMove{began: time.Now().Add(-time.Minute), progress: mgmt.JobProgress{Files: 100, Total: 300}}
	if p := m.report(); p.Left < p.Took {
		t.Errorf("%v are left after %v", p.Left, p.Took)
	}
}
