package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/placement"
	"github.com/gofs/gofs/server/mgmt/planner"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/xlators/fop"
)

// A split enlarges a volume whose sets have to shrink for that (docs/manual/provisioning.md). It repeats these steps:
//
//  1. It lowers the limits of the sets that shrink, to what they hold plus a margin.
//  2. It asks their bricks whether they have the new limits, and are within them.
//  3. One entry of the log gives that space to the sets that grow, and adds them if they are new.
//  4. A rebalance moves files there, since it weights sets by their sizes. That frees space for the next round.
//
// Each round starts from the configuration and the bricks' usage, so any node can take over at any point, and the
// volume is whole wherever the job ends.

// splitPause is the time between two looks at the splits, and splitRetry that after a round has failed.
const splitPause, splitRetry = time.Second, 5 * time.Second

// A splitFailure ends a split. Other errors only delay it.
type splitFailure struct{ error }

// beginSplit starts the job that gives v the bricks of target, which make it size bytes large.
func (p *Provisioner) beginSplit(ctx context.Context, v *store.Volume, target []placement.Brick, size uint64) error {
	err := v.CheckSplittable()
	if err == nil {
		err = p.checkFirstStep(ctx, v, target)
	}
	if err != nil {
		return unsplittable(v, size, err)
	}
	split := &store.Split{Size: size, Before: v.Bricks}
	for _, b := range target {
		split.Target = append(split.Target, store.Brick{Device: b.Device, Size: b.Size})
	}
	now := time.Now().UTC().Truncate(time.Second)
	j := &store.Job{ID: fop.NewGFID().String(), Kind: jobkind.Split, Began: now, State: store.JobWaits}
	return p.changeSplit(ctx, v, j, &store.ChangeJob{Do: store.StartJob, New: j, Split: split},
		splitEvent(v, mgmt.Notice, "split-started", "Volume %s is growing from %s to %s, for which it is split into "+
			"%d sets.", v.Name, mgmt.FormatSize(v.Size()), mgmt.FormatSize(size), len(target)/v.Replica))
}

// unsplittable is the refusal of a size that takes a split, for a reason. It is nil if that is.
func unsplittable(v *store.Volume, size uint64, reason error) error {
	if reason == nil {
		return nil
	}
	return &mgmt.Error{Code: mgmt.CodeNoSpace, Message: fmt.Sprintf("No space: volume %s can reach %s only if "+
		"files move between its sets, but %v", v.Name, mgmt.FormatSize(size), reason)}
}

// checkFirstStep refuses a split that could not even begin. With several sets a rebalance may yet help, unless all of
// them are full.
func (p *Provisioner) checkFirstStep(ctx context.Context, v *store.Volume, target []placement.Brick) error {
	next, err := p.nextStep(ctx, v, target)
	if err != nil || next != nil {
		return err
	}
	used, err := p.volumes.Usage(ctx, v)
	if err != nil {
		return err
	}
	for i := 0; len(v.Bricks) > v.Replica && i < len(v.Bricks); i += v.Replica {
		if size := v.Bricks[i].Size; used[i] < size-size/50 {
			return nil
		}
	}
	return errors.New("it is too full to begin; delete files until about 5 % of it is free")
}

// awaitSplit waits until the volume called name has size bytes, or says why its split has ended before.
func (p *Provisioner) awaitSplit(ctx context.Context, name string, size uint64) error {
	s, err := p.pool.AwaitState(ctx, func(s *store.State) bool {
		return s.Volumes[name] == nil || s.Volumes[name].Split == nil
	})
	if err != nil {
		return err
	}
	v, err := provisioned(s, name)
	if err != nil || v.Size() >= size {
		return err
	}
	return mgmt.Errorf("Volume %s stays at %s: %s", name, mgmt.FormatSize(v.Size()),
		cmp.Or(cmp.Or(s.Job(name, jobkind.Split, ""), &store.Job{}).Failure(), "its split was stopped"))
}

// runSplits advances the splits that belong to this node, until ctx ends.
func (p *Provisioner) runSplits(ctx context.Context) {
	for pause := splitPause; sleep.For(ctx, pause) == nil; {
		pause = splitPause
		for name, v := range p.pool.State().Volumes {
			if v.Split != nil && p.advanceSplit(ctx, name) != nil {
				pause = splitRetry
			}
		}
	}
}

// advanceSplit does the next round of a volume's split if that is due, and records the outcome.
func (p *Provisioner) advanceSplit(ctx context.Context, name string) error {
	s := p.pool.State()
	v, j := s.Volumes[name], s.Job(name, jobkind.Split, "")
	if j == nil || j.State != store.JobRuns || j.Paused || j.Parts[len(j.Parts)-1].Node != p.pool.Self() {
		return nil
	}
	if v.Size() >= v.Split.Size {
		return p.endSplit(ctx, v, j, "")
	}
	split := *v.Split
	split.Limits, split.Waiting = nil, ""
	err := p.splitRound(ctx, s, v, j, &split)
	if errors.As(err, new(splitFailure)) {
		return p.endSplit(ctx, cmp.Or(p.pool.State().Volumes[name], v), j, err.Error())
	} else if err != nil {
		split.Waiting = err.Error()
	}
	if now := p.pool.State().Volumes[name]; now != nil && now.Split != nil &&
		(now.Split.Limits != nil || now.Split.Waiting != split.Waiting || now.Split.Rebalance != split.Rebalance) {
		return cmp.Or(p.changeSplit(ctx, v, j, &store.ChangeJob{Do: store.UpdateSplit, Split: &split}), err)
	}
	return err
}

// splitRound takes a step and starts a rebalance, unless one is running. It notes that rebalance in split.
func (p *Provisioner) splitRound(
	ctx context.Context, s *store.State, v *store.Volume, j *store.Job, split *store.Split) error {

	if last := s.Rebalance(v.Name); last != nil && last.Active() {
		return nil
	} else if last != nil && last.ID == split.Rebalance && (last.State == store.JobStopped || last.Failure() != "") {
		return splitFailure{errors.New("its rebalance has ended early: " + cmp.Or(last.Failure(), "it was stopped"))}
	}
	if err := checkAtRest(s, v); err != nil {
		return err
	}
	next, err := p.nextStep(ctx, v, spaceOf(split.Target))
	switch {
	case mgmt.ErrorCode(err) == mgmt.CodeNoSpace:
		return splitFailure{err}
	case err != nil:
		return err
	case next == nil && (split.Rebalance != "" || len(v.Bricks) == v.Replica):
		if err := p.stepBack(ctx, v, j, *split); err != nil {
			return err
		}
		return splitFailure{errors.New("its sets are too full to give up space, or their files too large to move; " +
			"delete some, and expand it again")}
	case next != nil:
		split.Rebalance = ""
		if err := p.takeStep(ctx, v, j, *split, next); err != nil {
			return err
		}
		// The step that adds sets is a short one, so another follows at once. The last one needs no more space.
		if len(next) > len(v.Bricks) || placement.SizeOf(planner.RuleOf(v), next) >= split.Size {
			return nil
		}
	}
	started, err := mgmt.VolumeRebalance.Here(ctx, p.routes, &mgmt.RebalanceReq{Name: v.Name, What: mgmt.OrderStart})
	if err == nil {
		split.Rebalance = started.ID
	}
	return err
}

// checkAtRest returns what else is changing the bricks of v or their space, or nil.
func checkAtRest(s *store.State, v *store.Volume) error {
	moves := func(b store.Brick) bool { return s.MoveOf(v, b) != nil }
	unused := func(x store.Discard) bool { return x.VolumeID == v.ID && x.Unused }
	switch {
	case v.Status != store.Started:
		return errors.New("the volume is not started")
	case len(v.Rebuilds) > 0 || slices.ContainsFunc(v.Bricks, moves):
		return errors.New("one of its bricks is being rebuilt or moved")
	case s.Reservations[v.Name] != nil || slices.ContainsFunc(s.Discards, unused):
		return errors.New("new bricks of the volume are being created or cleaned up")
	}
	return cmp.Or(v.CheckSettled(), s.CheckNoJob(v))
}

// nextStep returns the bricks that v can have next on its way to target, or nil if it is too full.
func (p *Provisioner) nextStep(
	ctx context.Context, v *store.Volume, target []placement.Brick) ([]placement.Brick, error) {

	used, err := p.volumes.Usage(ctx, v)
	if err != nil {
		return nil, err
	}
	devices := describeDevices(p.pool.State(), p.survey(ctx, false))
	for _, d := range devices {
		needs := func(b placement.Brick) bool { return b.Device == d.ID }
		if d.State == mgmt.Enabled && d.Problem != "" && slices.ContainsFunc(target[len(v.Bricks):], needs) {
			return nil, fmt.Errorf("device %s:%s is not available: %s", d.Host, d.Path, d.Problem)
		}
	}
	return placement.Step(devices, planner.RuleOf(v), spaceOf(v.Bricks), used, target)
}

// stepBack returns unused space to the sets that have shrunk. A file that could not move may need it to grow.
func (p *Provisioner) stepBack(ctx context.Context, v *store.Volume, j *store.Job, split store.Split) error {
	used, err := p.volumes.Usage(ctx, v)
	if err != nil {
		return err
	}
	devices := describeDevices(p.pool.State(), p.survey(ctx, false))
	next := placement.StepBack(devices, planner.RuleOf(v), spaceOf(v.Bricks), used, spaceOf(split.Before))
	if next == nil {
		return nil
	}
	return p.takeStep(ctx, v, j, split, next)
}

// takeStep gives v the bricks of next.
func (p *Provisioner) takeStep(
	ctx context.Context, v *store.Volume, j *store.Job, split store.Split, next []placement.Brick) error {

	for _, b := range next[:len(v.Bricks)] {
		split.Limits = append(split.Limits, b.Size)
	}
	if err := p.changeSplit(ctx, v, j, &store.ChangeJob{Do: store.UpdateSplit, Split: &split}); err != nil {
		return err
	}
	lowered := *v
	lowered.Split = &split
	used, err := p.volumes.Usage(ctx, &lowered)
	if err != nil {
		return err
	}
	for i, b := range v.Bricks {
		if next[i].Size < min(b.Size, used[i]) {
			return fmt.Errorf("brick %s is filling faster than it can shrink", b.Name())
		}
	}
	plan := func(s *store.State, _ []mgmt.Device) (*store.Reservation, error) {
		removed := func(b placement.Brick) bool { return s.Devices[b.Device] == nil }
		if slices.ContainsFunc(next[len(v.Bricks):], removed) {
			return nil, errors.New("a device for the new sets has been removed")
		}
		return resizing(s, v, next), nil
	}
	err = p.withSpace(ctx, v.Name, plan, func(r *store.Reservation) error { return p.addSets(ctx, v, r) })
	if err == nil {
		p.volumes.AwaitLimits(ctx, v.Name)
	}
	return err
}

// endSplit ends the job; failure is "" if it has reached its target.
func (p *Provisioner) endSplit(ctx context.Context, v *store.Volume, j *store.Job, failure string) error {
	size := mgmt.FormatSize(v.Size())
	e := splitEvent(v, mgmt.Notice, "split-finished", "Volume %s has grown to %s.", v.Name, size)
	if failure != "" {
		e = splitEvent(v, mgmt.Warning, "split-failed", "Volume %s stays at %s: %s.", v.Name, size, failure)
	}
	return p.changeSplit(ctx, v, j, &store.ChangeJob{Do: store.ReportJob, Part: len(j.Parts) - 1,
		Progress: &store.Progress{Ended: true, Error: failure, Bytes: v.Size(), Took: time.Since(j.Began)}}, e)
}

// changeSplit commits a change of job j, and waits until this node's state has it.
func (p *Provisioner) changeSplit(
	ctx context.Context, v *store.Volume, j *store.Job, c *store.ChangeJob, events ...store.Event) error {

	c.Volume, c.Job, c.At = v.Name, j.ID, time.Now().UTC().Truncate(time.Second)
	index, err := p.pool.Commit(ctx, &store.Command{ChangeJob: c, Events: events})
	if err != nil {
		return err
	}
	return p.pool.Await(ctx, index)
}

func splitEvent(v *store.Volume, severity mgmt.Severity, kind, format string, a ...any) store.Event {
	return store.Event{Time: time.Now(), Severity: string(severity), Kind: kind, Volume: v.Name,
		Message: fmt.Sprintf(format, a...)}
}

// plannedSplits describes the splits for the pool's plan, each as a move out of the first brick that is to shrink.
func plannedSplits(s *store.State) (plan []mgmt.PlanItem) {
	for v, j := range s.AllJobs() {
		if j.Kind != jobkind.Split || !j.Active() {
			continue
		}
		m := mgmt.PlanItem{Volume: v.Name, Live: true, Job: j.ID, State: mgmt.ItemRunning, Waiting: v.Split.Waiting,
			To: fmt.Sprintf("%d sets", len(v.Split.Target)/v.Replica), Reason: fmt.Sprintf(
				"the volume is being split to reach %s, and has %s", mgmt.FormatSize(v.Split.Size),
				mgmt.FormatSize(v.Size()))}
		for i, b := range v.Bricks {
			if b.Size > v.Split.Target[i].Size {
				m.Brick = cmp.Or(m.Brick, b.Name())
			}
		}
		if j.Paused {
			m.Waiting = fmt.Sprintf("it is paused; gofs job resume %s %s", v.Name, j.Kind)
		}
		if m.Waiting != "" {
			m.State = mgmt.ItemStalled
		}
		plan = append(plan, m)
	}
	return plan
}
