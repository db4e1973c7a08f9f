package volumes

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/internal/rules/timeouts"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/safety"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A running brick is not replaced by an empty one, which would cost its set a copy until healing ends. It moves: a job
// copies it while it serves, and then restarts it in the new directory (docs/manual/moves.md). This file has the job,
// and move_outgoing.go the work, which the brick's own daemon does.

// Move begins to move brick i of v to the reserved brick called to (host:path), on the pool's own initiative.
func (vs *Volumes) Move(ctx context.Context, v *store.Volume, i int, to, reason string) error {
	_, err := vs.beginMove(ctx, v, i, to, store.Move{Reason: reason, Planned: true}, true)
	return err
}

// moveOnRequest is replace-brick for a brick that runs. It returns when the job has ended, which goes on if the caller
// gives up. The same command then waits for it again.
func (vs *Volumes) moveOnRequest(ctx context.Context, v *store.Volume, i int, q *mgmt.ReplaceReq) (warning string,
	err error) {
	j := vs.pool.State().MoveOf(v, v.Bricks[i])
	if j == nil || j.Move.To.Name() != brickName(q.New) {
		if err := vs.checkMovable(ctx, v, i); err != nil {
			return "", err
		}
		j, err = vs.beginMove(ctx, v, i, q.New, store.Move{Reason: "replace-brick has asked for it"}, !q.Strict)
		if err != nil {
			return "", err
		}
	}
	s, err := vs.pool.AwaitState(ctx, func(s *store.State) bool { return s.JobWithID(v.Name, j.ID) == nil })
	if err != nil {
		return "", err
	}
	switch last, name := s.LastMove(v, v.Bricks[i]), v.Bricks[i].Name(); {
	case last == nil || last.ID != j.ID || last.State != store.JobEnded:
		return "", mgmt.Errorf("The move of brick %s was stopped", name)
	case last.Failure() != "":
		return "", mgmt.Errorf("Brick %s was not moved: %s.\nTo rebuild it from the other bricks instead, stop it "+
			"with gofs volume reset-brick %s %[1]s start, and repeat this command", name, last.Failure(), v.Name)
	}
	c := &brickChange{vs: vs, v: s.Volumes[v.Name]}
	return c.awaitRunning(ctx, vs.pool.Index(), j.Move.To.Node), nil
}

// checkMovable refuses a move that could not end soon, because the rest of the set cannot do without the brick.
// Snapshots do not count, since they move with it.
func (vs *Volumes) checkMovable(ctx context.Context, v *store.Volume, i int) error {
	present := *v
	present.Snapshots = nil
	if err := (&brickChange{vs: vs, v: &present}).checkCopies(ctx, []int{i}); err != nil {
		return err
	} else if offline := vs.offline(ctx, v, i); offline != nil {
		return mgmt.Errorf("Brick %s of the same set is offline; bring that one back or replace it first", offline[0])
	}
	return nil
}

// beginMove prepares the directory called to, and records the job. m says why.
func (vs *Volumes) beginMove(ctx context.Context, v *store.Volume, i int, to string, m store.Move,
	force bool) (_ *store.Job, err error) {
	m.From = v.Bricks[i]
	if m.To, err = vs.newBrick(ctx, to, m.From.ID, m.From.Disk+1); err != nil {
		return nil, err
	} else if err := vs.awaitVacant(ctx, m.To); err != nil {
		return nil, err
	}
	j := &store.Job{ID: fop.NewGFID().String(), Kind: jobkind.Move, Subject: m.From.ID, Move: &m,
		Began: time.Now().UTC().Truncate(time.Second), State: store.JobRuns,
		Parts: []store.Part{{Node: m.From.Node, Brick: m.From.Path}}}
	command := &store.Command{ChangeJob: &store.ChangeJob{Volume: v.Name, Job: j.ID, Do: store.StartJob, New: j},
		Events: m.StartedEvent(v.Name, time.Now())}
	fresh := only(v, m.To)
	err = vs.prepare(ctx, fresh, &mgmt.PrepareReq{Order: j.ID, Force: force, Empty: true}, pool.Prevalidation)
	if err != nil {
		vs.unprepare(fresh, j.ID)
		return nil, err
	}
	if _, err = vs.pool.Commit(ctx, command); err != nil {
		if pool.Refused(err) { // otherwise the job may yet begin
			vs.unprepare(fresh, j.ID)
		}
		return nil, err
	}
	vs.spread(ctx, vs.pool.Index(), m.To)
	return j, nil
}

// awaitVacant gives a node some time to remove what an earlier move has left in the directory of b.
func (vs *Volumes) awaitVacant(ctx context.Context, b store.Brick) error {
	if !vs.pool.AwaitCleared(ctx, func(x store.Discard) bool { return x.Unused && x.Name() == b.Name() }) {
		return mgmt.Errorf("The pool is still deleting an unfinished copy from %s; try again later", b.Name())
	}
	// The node refuses the directory for as long as its own state has the discard (TestUnfinishedMoveLeavesNothing).
	vs.spread(ctx, vs.pool.Index(), b)
	return nil
}

// endMoveTo makes the directory of b available, if the offline brick i was being moved there.
func (vs *Volumes) endMoveTo(ctx context.Context, v *store.Volume, i int, b store.Brick) error {
	if j := vs.pool.State().MoveOf(v, v.Bricks[i]); j != nil && j.Move.To.Name() == b.Name() {
		if err := vs.FailMove(ctx, v, j, "it has gone offline, and is being replaced", false); err != nil {
			return err
		}
	}
	return vs.awaitVacant(ctx, b)
}

// FailMove ends a move, and leaves its brick where it is. targetFailed says that the new directory was the cause.
func (vs *Volumes) FailMove(ctx context.Context, v *store.Volume, j *store.Job, why string, targetFailed bool) error {
	p := j.Parts[0].Progress
	p.Ended, p.Error, p.TargetFailed = true, why, targetFailed
	_, err := vs.pool.Commit(ctx, &store.Command{
		ChangeJob: &store.ChangeJob{Volume: v.Name, Job: j.ID, Do: store.ReportJob, Progress: &p, At: time.Now().UTC()},
		Events:    j.Move.FailedEvent(v.Name, time.Now(), why)})
	return err
}

// outgoingMoves are the workers of moves.
type outgoingMoves struct {
	vs   *Volumes
	mu   sync.Mutex
	here map[string]*outgoingMove // guarded by mu; by the ID of the job
}

// run has an outgoingMove for each move of a brick of this node, until ctx ends.
func (ms *outgoingMoves) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for ctx.Err() == nil {
		changed := ms.vs.pool.Changed()
		ms.mu.Lock()
		for v, j := range ms.vs.pool.State().Moves() {
			if j.Move.From.Node != ms.vs.pool.Self() || ms.here[j.ID] != nil {
				continue
			}
			m := &outgoingMove{vs: ms.vs, volume: v.Name, job: j.ID}
			ms.here[j.ID] = m
			wg.Go(func() {
				m.run(ctx)
				ms.mu.Lock()
				defer ms.mu.Unlock()
				delete(ms.here, j.ID)
			})
		}
		ms.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// A move begins with its part, and no other node can take that over.
func (*outgoingMoves) whyNotBegun(context.Context, *store.Volume, *store.Job) string { return "" }
func (*outgoingMoves) divide(_ *store.Volume, j *store.Job) []store.Part             { return j.Parts }
func (*outgoingMoves) reassign(*store.Volume, *store.Job, *store.Part) ([]store.Part, bool) {
	return nil, false
}

func (ms *outgoingMoves) drive(_ context.Context, _ *store.Volume, j *store.Job, i int) (*mgmt.JobProgress, bool) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if m := ms.here[j.ID]; m != nil {
		return m.report(), true
	}
	return lastKnown(j, i), false
}

// whyNotNow says why the brick of a move cannot restart now, or returns "". The rest of its set has to be complete, so
// that applications notice nothing.
func (vs *Volumes) whyNotNow(ctx context.Context, v *store.Volume, m *store.Move) string {
	s, i := vs.pool.State(), v.Index(m.From.Holder())
	others := mates(v, i)
	for _, b := range append(slices.Clone(others), m.To) {
		if s.InMaintenance(b.Node) && b.Node != m.From.Node {
			return "server " + b.Host + " is in maintenance"
		}
	}
	if !vs.pool.Led() {
		return "the pool has no majority"
	} else if v.IsTaking() {
		return "a snapshot is being taken"
	} else if s.IsBeingCloned(v) {
		return "the volume is being cloned"
	} else if len(others) == 0 {
		return ""
	}
	r := safety.Configured(v, i)
	// The probe comes first, since it takes time, and the marks have to be recent.
	r.Hung = r.Named(vs.silentDisk(ctx, v, others))
	vs.hear(ctx, v, &mgmt.BlameAsk{Bricks: idsOf(others)}, r)
	err := r.MayRestart(i % v.Replica)
	if err == nil {
		return ""
	} else if errors.Is(err, safety.ErrUnhealed) {
		if held, _ := vs.deletedButOpen(ctx, only(v, v.SetOf(i)...), []string{v.Bricks[i].ID}); held != "" {
			return err.Error() + ". That may wait for these deleted files to be closed: " + held
		}
	}
	return err.Error()
}

// silentDisk returns one of some bricks whose disk does not pass a health check now, or "". A brick takes up to a
// minute to notice that by itself. Clients are waiting for it meanwhile, and could not reclaim their locks from a
// brick that restarts (TestMoveWaitsForHungDisk).
func (vs *Volumes) silentDisk(ctx context.Context, v *store.Volume, some []store.Brick) string {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Ping)
	defer cancel()
	for _, b := range some { // by name, since a node answers for all its bricks together
		for _, a := range ask(ctx, vs, v, b.Name(), mgmt.AskBlame, &mgmt.BlameAsk{OnlyProbe: true}) {
			if !a.Online || a.Err != nil {
				return b.Name()
			}
		}
	}
	return ""
}
