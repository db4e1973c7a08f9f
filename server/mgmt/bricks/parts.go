package bricks

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/gofs/gofs/internal/parse"
	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/child"
	"github.com/gofs/gofs/server/mgmt/brickproc"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/volfile/volgen"
)

// Throttle is how much the job j of v may disturb programs.
func Throttle(v *store.Volume, j *store.Job) mgmt.Throttle {
	key := cmp.Or(jobkind.Of(j.Kind).Throttle, "cluster.rebal-throttle")
	return mgmt.Throttle{Mode: inForce(v, key), BytesPerSecond: j.Limit, Paused: j.Paused}
}

// inForce returns the value of an option, or its default, in lower case.
func inForce(v *store.Volume, key string) string {
	value, set := v.Option(key)
	if !set {
		unset, _ := volgen.Get(&volgen.Volume{Level: v.Level}, key)
		value = unset.Value
	}
	return strings.ToLower(value)
}

// Bitrot returns a volume's settings for checksums and scrubs.
func Bitrot(v *store.Volume) (is mgmt.BitrotSettings) {
	if is.Enabled = parse.IsOn(inForce(v, volgen.Bitrot)); is.Enabled {
		is.Paused = inForce(v, volgen.Scrub) == volgen.ScrubPaused
		is.Throttle, is.Frequency = inForce(v, volgen.ScrubThrottle), inForce(v, volgen.ScrubFrequency)
	}
	return is
}

// jobIDs lists the IDs of all volumes' jobs, sorted.
func jobIDs(s *store.State) (out []string) {
	for _, j := range s.Jobs {
		out = append(out, j.ID)
	}
	slices.Sort(out)
	return out
}

// ListTrash runs a process that lists up to limit entries of a volume's trash.
func (b *Bricks) ListTrash(ctx context.Context, v *store.Volume, task *store.TrashTask, limit int) (*mgmt.TrashListing,
	error) {
	text, err := b.procs.RunOnce(ctx, "trash",
		child.Config{Role: child.ListTrash, Volume: v.Name, Trash: mgmt.TrashTask(*task), Limit: limit})
	if err != nil {
		return nil, mgmt.Errorf("%v", err)
	}
	r := &mgmt.TrashListing{}
	return r, json.Unmarshal(text, r)
}

// parts are the processes that do this node's parts of the volume's jobs.
func (b *Bricks) parts(s *store.State, v *store.Volume) (out []brickproc.Spec) {
	jobs := []*store.Job{s.Rebalance(v.Name)}
	for _, kind := range jobkind.DoneBy(jobkind.OneMover) {
		jobs = append(jobs, s.Job(v.Name, kind, ""))
	}
	for _, j := range jobs {
		if j == nil || v.Status != store.Started {
			continue
		}
		for i := range j.Parts {
			if j.Parts[i].Node == b.pool.Self() && j.Runs(i) {
				out = append(out, part(v, j, i))
			}
		}
	}
	return out
}

// part is part i of a job as a process.
func part(v *store.Volume, j *store.Job, i int) brickproc.Spec {
	p := child.Part{Job: j.ID, Number: i, Kind: j.Kind, Subvolumes: j.Parts[i].Subvolumes,
		Throttle: Throttle(v, j), Directory: j.Directory, DryRun: j.DryRun, Sized: v.Provision != nil}
	p.Throttle.Paused = false // a restart would bring back a pause that has ended; the process keeps its own record
	if j.Trash != nil {
		p.Trash = mgmt.TrashTask(*j.Trash)
	}
	return brickproc.Spec{Role: child.Rebalance, Volume: v.Name, VolfileID: v.Name, Part: p,
		Path: brickproc.PartPath(&p)}
}

// PartPath stands for the process of part i of a job where a brick's path does.
func PartPath(j *store.Job, i int) string {
	return brickproc.PartPath(&child.Part{Job: j.ID, Number: i})
}

// AskPart asks the process of part i of a job, which is this node's.
func AskPart[Q, R any](
	ctx context.Context, b *Bricks, j *store.Job, i int, m mgmt.Method[Q, R], q *Q) (r R, err error) {

	ctx, cancel := context.WithTimeout(ctx, AnswerTime)
	defer cancel()
	question := m.Question("", "", q)
	a := mgmt.BrickAnswer{}
	if a.Body, err = b.procs.Ask(ctx, PartPath(j, i), question.Method, question.Args); err != nil {
		return r, err
	}
	return m.Read(&a)
}
