package volumes

import (
	"context"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
)

const (
	// listedCorrupt is how many corrupt files the status names for each brick.
	listedCorrupt = 200
	// youngScrub is the age up to which a scrub is started over on demand, because little is lost by that.
	youngScrub = time.Minute
	// switchTime is how long enable and disable wait for the bricks to get their new volfiles.
	switchTime = 20 * time.Second
)

// bitrot answers mgmt.VolumeBitrot.
func (vs *Volumes) bitrot(ctx context.Context, q *mgmt.BitrotReq) (*mgmt.BitrotStatus, error) {
	if q.What != mgmt.OrderStatus {
		if err := vs.pool.CatchUp(ctx); err != nil {
			return nil, err
		}
	}
	v, err := vs.started(q.Name, "Volume %s is stopped, start volume before executing bit rot command.")
	if err != nil {
		return nil, err
	}
	if err := vs.orderBitrot(ctx, v, q); err != nil {
		return nil, err
	}
	if v, err = vs.pool.Volume(q.Name); err != nil {
		return nil, err
	}
	return vs.bitrotStatus(ctx, v), nil
}

func (vs *Volumes) orderBitrot(ctx context.Context, v *store.Volume, q *mgmt.BitrotReq) error {
	key, is := "", bricks.Bitrot(v)
	// Scripts for GlusterFS expect the first enable of a new volume to succeed.
	scrubbed := vs.pool.State().Job(v.Name, jobkind.Scrub, "") != nil
	switch {
	case q.What == mgmt.BitrotEnable && is.Enabled && scrubbed:
		return mgmt.Errorf("Bitrot is already enabled")
	case q.What != mgmt.BitrotEnable && !is.Enabled:
		return mgmt.Errorf("Bitrot is not enabled on volume %s", v.Name)
	case q.What == mgmt.BitrotScrub && is.Paused:
		return mgmt.Errorf("Scrub is paused for volume %s; run gofs volume bitrot %[1]s scrub resume first", v.Name)
	}
	switch q.What {
	case mgmt.OrderStatus:
		return nil
	case mgmt.BitrotEnable, mgmt.BitrotDisable:
		return vs.switchBitrot(ctx, v, q.What == mgmt.BitrotEnable)
	case mgmt.OrderPause, mgmt.OrderResume:
		return vs.pauseScrubs(ctx, v, q.What)
	case mgmt.BitrotScrub:
		if j := vs.activeScrub(v); j != nil && time.Since(j.Began) < youngScrub {
			vs.stopScrub(ctx, v)
		}
		_, err := vs.startJob(ctx, v, &store.Job{Kind: jobkind.Scrub})
		return err
	case mgmt.BitrotThrottle:
		key = volgen.ScrubThrottle
	case mgmt.BitrotFrequency:
		key = volgen.ScrubFrequency
	case mgmt.BitrotSigningTime:
		key = "features.expiry-time"
	case mgmt.BitrotSigners:
		key = "features.signer-threads"
	default:
		return mgmt.BadRequest("unknown bitrot operation %q", q.What)
	}
	_, err := vs.set(ctx, &mgmt.SetReq{Name: v.Name, Options: []mgmt.Option{{Key: key, Value: q.Value}}})
	return err
}

// switchBitrot turns the checksums on or off, and waits for the bricks that are online.
func (vs *Volumes) switchBitrot(ctx context.Context, v *store.Volume, on bool) error {
	options := []mgmt.Option{{Key: volgen.Bitrot, Value: "on"}, {Key: volgen.Scrub, Value: "Active"}}
	if !on {
		options[0].Value, options[1].Value = "off", "Inactive"
	}
	vs.stopScrub(ctx, v)
	if _, err := vs.set(ctx, &mgmt.SetReq{Name: v.Name, Options: options}); err != nil {
		return err
	}
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		answers := ask(ctx, vs, v, "", mgmt.AskRot, &mgmt.RotAsk{})
		i := slices.IndexFunc(answers,
			func(a answer[*mgmt.Rot]) bool { return a.Silent || a.Err == nil && a.Reply.Off == on })
		if i < 0 {
			break
		}
		if time.Since(began) > switchTime {
			return mgmt.Errorf("The setting was saved, but brick %s has not applied it; see its log", answers[i].Name())
		}
	}
	if on { // the first scrub gives the existing files their checksums
		vs.startScrub(ctx, v)
	}
	return ctx.Err()
}

// pauseScrubs pauses or resumes both the schedule and the scrub in progress.
func (vs *Volumes) pauseScrubs(ctx context.Context, v *store.Volume, order string) error {
	pause, j := order == mgmt.OrderPause, vs.activeScrub(v)
	if bricks.Bitrot(v).Paused == pause && (j == nil || j.Paused == pause) {
		return mgmt.Errorf("Scrub is already %sd for volume %s", order, v.Name)
	}
	option, do := mgmt.Option{Key: volgen.Scrub, Value: "Active"}, store.ResumeJob
	if pause {
		option.Value, do = volgen.ScrubPaused, store.PauseJob
	}
	_, err := vs.set(ctx, &mgmt.SetReq{Name: v.Name, Options: []mgmt.Option{option}})
	if j = vs.activeScrub(v); err == nil && j != nil {
		_, err = vs.changeJob(ctx, v, &store.ChangeJob{Volume: v.Name, Job: j.ID, Do: do})
	}
	return err
}

func (vs *Volumes) activeScrub(v *store.Volume) *store.Job {
	if j := vs.pool.State().Job(v.Name, jobkind.Scrub, ""); j != nil && j.Active() {
		return j
	}
	return nil
}

// startScrub and stopScrub only log their errors. Usually a command and the schedule have just had the same idea.
func (vs *Volumes) startScrub(ctx context.Context, v *store.Volume) {
	if _, err := vs.startJob(ctx, v, &store.Job{Kind: jobkind.Scrub}); err != nil {
		vs.log.Info("a scrub was not started", "volume", v.Name, "reason", err)
	}
}

func (vs *Volumes) stopScrub(ctx context.Context, v *store.Volume) {
	if j := vs.activeScrub(v); j != nil {
		if _, err := vs.stopJob(ctx, v, j); err != nil {
			vs.log.Info("a scrub was not stopped", "volume", v.Name, "reason", err)
		}
	}
}

// nextScrub returns when the scrub of v after j is due. j is nil if there has been none. Then it is overdue, unless
// the volume's files have had checksums from the start.
func nextScrub(v *store.Volume, j *store.Job) time.Time {
	last := v.Checksummed
	if j != nil {
		last = slices.MaxFunc([]time.Time{j.Began, j.Ended}, time.Time.Compare)
	}
	hours := map[string]time.Duration{"hourly": 1, "daily": 24, "weekly": 7 * 24, "biweekly": 14 * 24,
		"monthly": 30 * 24}
	return last.Add(hours[bricks.Bitrot(v).Frequency] * time.Hour)
}

// scheduleScrubs starts the scrub that has been due the longest. Only the leader calls it. Volumes may share disks, so
// a scheduled scrub waits while another is reading on one of its nodes.
func (vs *Volumes) scheduleScrubs(ctx context.Context, now time.Time) {
	s := vs.pool.State()
	dueAt := func(v *store.Volume) time.Time { return nextScrub(v, s.Job(v.Name, jobkind.Scrub, "")) }
	var due, active []*store.Volume
	for _, v := range s.Volumes {
		switch is, j := bricks.Bitrot(v), vs.activeScrub(v); {
		case !is.Enabled:
			vs.stopScrub(ctx, v)
		case v.Status != store.Started || is.Paused || j != nil && j.Paused:
		default:
			if j != nil {
				active = append(active, v)
			}
			if !now.Before(dueAt(v)) {
				due = append(due, v)
			}
		}
	}
	if len(due) == 0 {
		return
	}
	busy := map[string]bool{}
	for _, v := range active {
		if j := vs.activeScrub(v); j != nil {
			for _, n := range vs.describeJob(ctx, v, j).Nodes {
				busy[n.NodeID] = busy[n.NodeID] || n.State == mgmt.JobRuns || j.State == store.JobWaits
			}
		}
	}
	due = slices.DeleteFunc(due, func(v *store.Volume) bool {
		return slices.ContainsFunc(v.Bricks, func(b store.Brick) bool { return busy[b.Node] })
	})
	if len(due) > 0 {
		v := slices.MinFunc(due, func(a, b *store.Volume) int { return dueAt(a).Compare(dueAt(b)) })
		if slices.Contains(active, v) { // it only waits for an offline brick, which must not hold up the others
			vs.stopScrub(ctx, v)
		}
		vs.startScrub(ctx, v)
	}
}

// LastScrub returns the latest scrub of a volume that has completed, or nil.
func LastScrub(s *store.State, volume string) *store.Job {
	for _, j := range append([]*store.Job{s.Job(volume, jobkind.Scrub, "")}, s.History[volume]...) {
		if j != nil && j.Kind == jobkind.Scrub && j.State == store.JobEnded && j.Failure() == "" {
			return j
		}
	}
	return nil
}

func (vs *Volumes) bitrotStatus(ctx context.Context, v *store.Volume) *mgmt.BitrotStatus {
	s, r := vs.pool.State(), &mgmt.BitrotStatus{BitrotSettings: bricks.Bitrot(v), Volume: v.Name}
	if !r.Enabled {
		return r
	}
	if j := s.Job(v.Name, jobkind.Scrub, ""); j != nil {
		if r.Scrub = vs.describeJob(ctx, v, j); !j.Active() && !r.Paused {
			r.Next = nextScrub(v, j)
		}
	} else if !v.Checksummed.IsZero() && !r.Paused {
		r.Next = nextScrub(v, nil)
	}
	if j := LastScrub(s, v.Name); j != nil {
		r.Last = vs.summary(v, j, nil, "")
	}
	for _, a := range ask(ctx, vs, v, "", mgmt.AskRot, &mgmt.RotAsk{Files: listedCorrupt}) {
		i := slices.IndexFunc(r.Nodes, func(n mgmt.NodeOfRot) bool { return n.NodeID == a.NodeID })
		if i < 0 {
			n := mgmt.NodeOfRot{Host: vs.pool.NameOf(a.NodeID), NodeID: a.NodeID}
			if i = len(r.Nodes); a.NodeID == vs.pool.Self() {
				i, n.Host = 0, "localhost"
			}
			r.Nodes = slices.Insert(r.Nodes, i, n)
		}
		b := mgmt.BrickOfRot{Path: a.Path}
		if a.Err == nil {
			b.Rot = *a.Reply
		} else {
			b.Error = a.Err.Error()
		}
		r.Nodes[i].Bricks = append(r.Nodes[i].Bricks, b)
	}
	return r
}
