package volumes

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/hooks"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A stand is a pool of one daemon with a started volume v of three replica sets. The test answers for the node, and so
// can give other orders in the middle of a command.
type stand struct {
	*Volumes
	t      *testing.T
	routes mgmt.Routes
}

func newStand(t *testing.T) *stand {
	routes, log := mgmt.Routes{}, slog.New(slog.DiscardHandler)
	p, err := pool.Open(t.Context(), pool.Config{Dir: t.TempDir(), Routes: routes, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	mgmt.MemberAwait.Handle(routes, mgmt.Done(func(context.Context, *mgmt.AwaitReq) error { return nil }))
	hooks.New(p, t.TempDir(), "", routes, log)
	s := &stand{&Volumes{pool: p, log: log, missed: map[string]time.Time{}}, t, routes}
	v := &store.Volume{Name: "v", ID: "id", Replica: 2, Status: store.Started}
	for i := range 6 {
		v.Bricks = append(v.Bricks,
			store.Brick{Node: p.Self(), Host: "h", Path: fmt.Sprint("/", i), ID: fmt.Sprint("v-client-", i)})
	}
	s.must(&store.Command{RaiseLevel: feature.Oldest})
	s.must(&store.Command{SetNode: &store.Node{UUID: p.Self()}})
	s.must(&store.Command{CreateVolume: v})
	return s
}

func (s *stand) must(c *store.Command) {
	if _, err := s.pool.Commit(s.t.Context(), c); err != nil {
		s.t.Error(err)
	}
}

func (s *stand) volume() *store.Volume { return s.pool.State().Volumes["v"] }

func (s *stand) job() *store.Job { return s.pool.State().Jobs["v"] }

// order changes the present job.
func (s *stand) order(c store.ChangeJob) {
	if c.Volume = "v"; s.job() != nil {
		c.Job = s.job().ID
	}
	s.must(&store.Command{ChangeJob: &c})
}

// drain starts to drain the first replica set.
func (s *stand) drain() {
	s.order(store.ChangeJob{Do: store.StartJob, New: &store.Job{ID: "drain", Kind: jobkind.Drain,
		State: store.JobWaits, Leaving: []string{"v-client-0", "v-client-1"}}})
}

// A lost node's part is given to another one while stop asks that one how far it is.
func TestStopWhilePartIsPassed(t *testing.T) {
	s := newStand(t)
	s.drain()
	s.order(store.ChangeJob{Do: store.BeginJob, Parts: []store.Part{{Node: s.pool.Self()}, {Node: "lost"}}})
	mgmt.MemberParts.Handle(s.routes, func(context.Context, *mgmt.PartsReq) (map[int]*mgmt.JobProgress, error) {
		s.order(store.ChangeJob{Do: store.PassPart, Part: 1, Parts: []store.Part{{Node: s.pool.Self()}}})
		return map[int]*mgmt.JobProgress{0: {}, 2: {}}, nil
	})
	if _, err := s.stopJob(t.Context(), s.volume(), s.job()); err != nil || s.job().State != store.JobStopped {
		t.Errorf("the job is %+v, %v", s.job(), err)
	}
}

// One administrator gives up the last replica set. Another one stops that, and drains the first.
func TestForceMeetsAnotherDrain(t *testing.T) {
	s := newStand(t)
	mgmt.MemberAskBricks.Handle(s.routes, func(context.Context, *mgmt.BrickAsk) ([]mgmt.BrickAnswer, error) {
		if j := s.job(); j != nil && j.ID != "drain" {
			s.order(store.ChangeJob{Do: store.StopJob})
			s.drain()
		}
		return nil, nil
	})
	_, err := s.removeSubvolumes(t.Context(), s.volume(), &mgmt.RemoveReq{What: "force"}, []int{4, 5})
	if first := s.volume().Bricks[0]; err == nil || first.ID != "v-client-0" || first.Stage != store.Leaving {
		t.Errorf("force: %v; the first brick is %+v", err, first)
	}
}

// The leader removes a replica set that is going, just after a command has stopped a brick behind it.
func TestBricksShiftWithinChange(t *testing.T) {
	s := newStand(t)
	s.drain()
	s.order(store.ChangeJob{Do: store.CommitJob, Force: true})
	mgmt.MemberAwait.Handle(s.routes, mgmt.Done(func(context.Context, *mgmt.AwaitReq) error {
		if v := s.volume(); len(v.Bricks) == 6 {
			s.must(&store.Command{ChangeBricks: &store.ChangeBricks{Name: "v", ID: "id", Before: v.Bricks,
				After: v.Bricks[2:], Replica: 2, Graph: v.Graph}})
		}
		return nil
	}))
	mgmt.MemberAskBricks.Handle(s.routes, func(context.Context, *mgmt.BrickAsk) (all []mgmt.BrickAnswer, _ error) {
		for i := range s.volume().Bricks {
			all = append(all, mgmt.BrickAnswer{Brick: bricks.Describe(s.volume(), i), Online: true, Body: []byte("{}")})
		}
		return all, nil
	})
	_, err := s.replaceBrick(t.Context(), &mgmt.ReplaceReq{Name: "v", What: "start", Brick: "h:/2"})
	for _, b := range s.volume().Bricks {
		if stopped := b.Held != ""; stopped != (err == nil && b.Path == "/2") {
			t.Errorf("reset-brick start of h:/2: %v; %s is stopped: %v", err, b.Name(), stopped)
		}
	}
}

// A new process moves files until it is told of the pause. So a lost node's part stays where it is meanwhile.
func TestPausedPartIsNotPassed(t *testing.T) {
	s := newStand(t)
	s.drain()
	s.order(store.ChangeJob{Do: store.BeginJob,
		Parts: []store.Part{{Node: "lost", Subvolumes: []string{"v-replicate-0"}}}})
	s.missed["lost"] = time.Now().Add(-lostFor)
	for i, do := range []string{store.PauseJob, store.ResumeJob} {
		s.order(store.ChangeJob{Do: do})
		if s.lead(t.Context(), s.volume(), s.job()); len(s.job().Parts) != i+1 {
			t.Errorf("after %s the parts are %+v", do, s.job().Parts)
		}
	}
}

// A node whose bricks were replaced can be detached while it has a part.
func TestPartOfDetachedNode(t *testing.T) {
	s := newStand(t)
	s.drain()
	s.order(store.ChangeJob{Do: store.BeginJob, Parts: []store.Part{{Node: "its-uuid"}}})
	j := s.summary(s.volume(), s.job(), nil, "")
	if j.Nodes[0].Host != "its-uuid" || j.Waiting != "Node its-uuid is not connected" {
		t.Errorf("the node is called %s, and the job waits: %s", j.Nodes[0].Host, j.Waiting)
	}
}

// The node that gets a lost one's part looks at all its files again. Only what the lost one has moved still counts.
func TestPassedPartIsNotCountedTwice(t *testing.T) {
	s := newStand(t)
	lost := store.Progress{Files: 3, Bytes: 30, Failed: 1, Skipped: 1, Problems: []string{"/f: no room"}}
	j := &store.Job{State: store.JobEnded, Parts: []store.Part{{Node: "lost", Passed: true, Progress: lost},
		{Node: s.pool.Self(), Progress: store.Progress{Ended: true, Files: 5, Bytes: 50}}}}
	for dry, files := range map[bool]uint64{false: 8, true: 5} {
		j.DryRun = dry
		got := s.summary(s.volume(), j, nil, "").Total
		if got.Files != files || got.Bytes != 10*files || got.Failed+got.Skipped > 0 || len(got.Problems) > 0 {
			t.Errorf("dry run: %v; the sum is %+v, want %d files and no failures", dry, got, files)
		}
	}
}

// The replica count cannot change beside a job. No brick is stopped to find that out.
func TestLowerBesideJob(t *testing.T) {
	s := newStand(t)
	s.drain()
	mgmt.MemberAskBricks.Handle(s.routes, func(context.Context, *mgmt.BrickAsk) (all []mgmt.BrickAnswer, _ error) {
		for i := range s.volume().Bricks {
			all = append(all, mgmt.BrickAnswer{Brick: bricks.Describe(s.volume(), i), Online: true, Body: []byte("{}")})
		}
		return all, nil
	})
	before := s.volume()
	_, err := s.removeBricks(t.Context(), &mgmt.RemoveReq{Name: "v", What: "force", Replica: 1,
		Bricks: []string{"h:/1", "h:/3", "h:/5"}})
	if changed := s.volume() != before; changed || err == nil || !strings.Contains(err.Error(), "task exists") {
		t.Errorf("remove-brick: %v; the volume was changed meanwhile: %v", err, changed)
	}
}

// An order that is refused sets no option.
func TestThrottleOfEndedJob(t *testing.T) {
	s := newStand(t)
	s.drain()
	s.order(store.ChangeJob{Do: store.StopJob})
	_, err := s.rebalance(t.Context(), &mgmt.RebalanceReq{Name: "v", What: mgmt.OrderThrottle, Mode: "lazy"})
	if mode, set := s.volume().Option("cluster.rebal-throttle"); err == nil || set {
		t.Errorf("throttle: %v; the option is %q", err, mode)
	}
}

// A node is offline at the commit of a drain. The refusal names 'force' only after the other bricks were found empty.
func TestCommitWithoutNode(t *testing.T) {
	s := newStand(t)
	var left []string
	mgmt.MemberLeft.Handle(s.routes, func(context.Context, *mgmt.LeftReq) ([]string, error) { return left, nil })
	v := only(s.volume(), s.volume().Bricks[0], store.Brick{Node: "lost", ID: "v-client-1"})
	v.Status = store.Stopped // else the bricks are asked about healing
	ids := []string{"v-client-0", "v-client-1"}
	err := s.checkDrained(t.Context(), v, ids)
	if text := fmt.Sprint(err); !strings.Contains(text, "Host lost not connected") || !strings.Contains(text, "force") {
		t.Errorf("with an empty brick: %v", err)
	}
	left = []string{"h:/0/file"}
	if err := s.checkDrained(t.Context(), v, ids); !strings.Contains(fmt.Sprint(err), left[0]) {
		t.Errorf("with a file on the brick that answers: %v", err)
	}
}

func TestJobsSideBySide(t *testing.T) {
	s, ctx := newStand(t), t.Context()
	start := func(subject string) error {
		_, err := s.startJob(ctx, s.volume(), &store.Job{Kind: "session", Subject: subject})
		return err
	}
	s.drain()
	if err := start("a"); err != nil {
		t.Fatal(err)
	}
	if err := start("a"); err == nil {
		t.Error("two jobs have started in one slot")
	}
	s.order(store.ChangeJob{Do: store.CommitJob, Force: true})
	for range 15 {
		if err := start("b"); err != nil {
			t.Fatal(err)
		}
		if _, err := s.controlJob(ctx, &mgmt.JobReq{Name: "v", Job: "session:b", What: mgmt.OrderStop}); err != nil {
			t.Fatal(err)
		}
	}
	past, _ := s.history(ctx, &mgmt.NameReq{})
	if len(past) != 12 || past[0].Ended.IsZero() || past[11].Kind != jobkind.Drain {
		t.Errorf("want eleven sessions and the drain in the history: %+v", past)
	}
	if j := s.pool.State().Job("v", "session", "a"); !j.Active() {
		t.Errorf("the other session is %s", j.State)
	}
	s.must(&store.Command{DestroyVolume: "id"})
	if left := s.pool.State(); len(left.Jobs)+len(left.History) > 0 {
		t.Errorf("a deleted volume has left %v and %v", left.Jobs, left.History)
	}
}

func TestJobEndsWithoutRemovedBrick(t *testing.T) {
	s := newStand(t)
	s.order(store.ChangeJob{Do: store.StartJob, New: &store.Job{ID: "j", Kind: "count", State: store.JobRuns,
		Parts: []store.Part{{Node: s.pool.Self(), Brick: "/removed"}}}})
	s.lead(t.Context(), s.volume(), s.pool.State().JobWithID("v", "j"))
	if j := s.pool.State().JobWithID("v", "j"); j.State != store.JobEnded {
		t.Errorf("the job is %+v", j)
	}
}
