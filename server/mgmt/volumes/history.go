package volumes

import (
	"context"
	"slices"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/store"
)

// Jobs describes the latest job of each kind and subject, for one volume or, if the name is empty, for all.
func (vs *Volumes) Jobs(ctx context.Context, volume string) (out []mgmt.Job) {
	for v, j := range vs.pool.State().AllJobs() {
		if volume == "" || volume == v.Name {
			out = append(out, *vs.describeJob(ctx, v, j))
		}
	}
	return out
}

// history answers mgmt.JobHistory, from the configuration alone.
func (vs *Volumes) history(_ context.Context, q *mgmt.NameReq) ([]mgmt.Job, error) {
	s, out := vs.pool.State(), []mgmt.Job{}
	if q.Name != "" && s.Volumes[q.Name] == nil {
		return nil, store.NoVolume(q.Name)
	}
	list := func(v *store.Volume, j *store.Job) {
		if (q.Name == "" || q.Name == v.Name) && !j.Active() && !j.DryRun {
			past := vs.summary(v, j, nil, "")
			past.Nodes = nil // the volume may have had other nodes then
			out = append(out, *past)
		}
	}
	for v, j := range s.AllJobs() {
		list(v, j)
	}
	for _, name := range s.Names() {
		for _, j := range s.History[name] {
			list(s.Volumes[name], j)
		}
	}
	slices.SortStableFunc(out, func(a, b mgmt.Job) int { return b.Began.Compare(a.Began) })
	return out, nil
}

// jobStatus describes the job with an ID, which may have ended.
func (vs *Volumes) jobStatus(ctx context.Context, q *mgmt.JobReq) (*mgmt.Job, error) {
	s := vs.pool.State()
	for _, j := range append([]*store.Job{s.JobWithID(q.Name, q.Job)}, s.History[q.Name]...) {
		if v := s.Volumes[q.Name]; j != nil && v != nil && j.ID == q.Job {
			return vs.describeJob(ctx, v, j), nil
		}
	}
	return nil, mgmt.Errorf("Volume %s has no job with the ID %s; see gofs job list", q.Name, q.Job)
}

// controlJob answers mgmt.JobControl.
func (vs *Volumes) controlJob(ctx context.Context, q *mgmt.JobReq) (*mgmt.Job, error) {
	if _, err := vs.current(ctx, q.Name); err != nil {
		return nil, err
	}
	if q.What == mgmt.OrderStatus {
		return vs.jobStatus(ctx, q)
	}
	for v, j := range vs.pool.State().AllJobs() {
		title := (&mgmt.Job{Kind: j.Kind, Subject: j.Subject}).Title()
		if v.Name != q.Name || !j.Active() || q.Job != j.ID && q.Job != title {
			continue
		}
		switch q.What {
		case mgmt.OrderStop:
			return vs.stopJob(ctx, v, j)
		case mgmt.OrderPause:
			return vs.changeJob(ctx, v, &store.ChangeJob{Volume: v.Name, Job: j.ID, Do: store.PauseJob})
		case mgmt.OrderResume:
			return vs.changeJob(ctx, v, &store.ChangeJob{Volume: v.Name, Job: j.ID, Do: store.ResumeJob})
		}
		return nil, mgmt.BadRequest("unknown job operation %q; use pause, resume or stop", q.What)
	}
	if q.Job == jobkind.Heal {
		return nil, mgmt.Errorf("Healing is controlled with gofs volume heal %s enable or disable", q.Name)
	}
	return nil, mgmt.Errorf("Volume %s has no job %s in progress; see gofs job list", q.Name, q.Job)
}
