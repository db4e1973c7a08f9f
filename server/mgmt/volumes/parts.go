package volumes

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/store"
)

// A job is divided into parts, each of which belongs to one node. The pool's leader assigns them (lead), and each node
// drives its own and records their progress (report). Everything that depends on the kind of job is behind workers.

// workers carry out the parts of some kinds of jobs.
type workers interface {
	// whyNotBegun says what a new job is waiting for, or returns "".
	whyNotBegun(ctx context.Context, v *store.Volume, j *store.Job) string
	// divide returns the parts of a new job.
	divide(v *store.Volume, j *store.Job) []store.Part
	// reassign reports whether a running part has to be given up, and returns the parts that replace it.
	reassign(v *store.Volume, j *store.Job, p *store.Part) ([]store.Part, bool)
	// drive passes the job's throttle on to part i, which is this node's, and returns its progress. If the part cannot
	// be reached, it returns the last recorded progress with the reason in Waiting, and false.
	drive(ctx context.Context, v *store.Volume, j *store.Job, i int) (*mgmt.JobProgress, bool)
}

// workersOf returns who does the work of a job.
func (vs *Volumes) workersOf(j *store.Job) workers {
	switch jobkind.Of(j.Kind).Worker {
	case jobkind.Movers:
		return movers{vs}
	case jobkind.OneMover:
		return soloMovers{coordinators{vs}}
	case jobkind.Source:
		return &vs.outgoingMoves
	case jobkind.Splitter:
		return splitters{coordinators{vs}}
	case jobkind.Sender:
		return coordinators{vs}
	}
	return brickWorkers{vs}
}

const (
	// lostFor is how long a node may be offline before other copies' nodes get its part. A daemon that is restarted is
	// back by then, and its processes have gone on.
	lostFor = 10 * time.Second
	// reportEvery is how often progress is recorded, so that it is still known if the node stops answering.
	reportEvery = 10 * time.Second
)

// driveJobs makes one pass over all jobs.
func (vs *Volumes) driveJobs(ctx context.Context) {
	maps.DeleteFunc(vs.missed, func(node string, _ time.Time) bool { return vs.here(node) })
	maps.DeleteFunc(vs.reported, func(_ string, at time.Time) bool { return time.Since(at) >= reportEvery })
	s, leads := vs.pool.State(), vs.pool.Leads()
	for name, v := range s.Volumes {
		if leads && v.Status == store.Started && nextStage(v) != store.Settled {
			if why := vs.settle(ctx, v); why != "" {
				vs.log.Debug("adding or removing bricks is delayed", "volume", name, "reason", why)
			}
		}
	}
	if leads {
		vs.scheduleScrubs(ctx, time.Now())
	}
	for v, j := range vs.pool.State().AllJobs() {
		if v.Status != store.Started || !j.Active() {
			continue
		}
		if leads {
			vs.lead(ctx, v, j)
		}
		for i := range j.Parts {
			if j.Parts[i].Node == vs.pool.Self() && j.Runs(i) {
				vs.report(ctx, v, j, i)
			}
		}
	}
}

// lead begins a job when it may, and gives the parts of nodes that are lost to others.
func (vs *Volumes) lead(ctx context.Context, v *store.Volume, j *store.Job) {
	if j.Paused { // a new process would move files until it is told of the pause
		return
	}
	c, w := &store.ChangeJob{Volume: v.Name, Job: j.ID}, vs.workersOf(j)
	if j.State == store.JobWaits {
		if w.whyNotBegun(ctx, v, j) != "" {
			return
		}
		c.Do, c.Parts = store.BeginJob, w.divide(v, j)
		vs.commitJob(ctx, c)
		return
	}
	for i, p := range j.Parts {
		if !j.Runs(i) {
			continue
		}
		parts, lost := w.reassign(v, j, &p)
		if !lost {
			continue
		}
		c.Do, c.Part, c.Parts = store.PassPart, i, parts
		vs.commitJob(ctx, c)
		return // what else there is to do follows from the new state
	}
}

// isLost tells whether a node has been offline for long enough. A daemon that has just started has met no peer yet, and
// counts from then on.
func (vs *Volumes) isLost(node string) bool {
	if vs.here(node) {
		return false
	}
	if vs.missed[node].IsZero() {
		vs.missed[node] = time.Now()
	}
	return time.Since(vs.missed[node]) >= lostFor
}

func (vs *Volumes) here(node string) bool {
	up, _ := vs.pool.Alive(node)
	return up
}

func (vs *Volumes) commitJob(ctx context.Context, c *store.ChangeJob) {
	if _, err := vs.orderJob(ctx, c); err != nil {
		vs.log.Info("a job could not be changed", "volume", c.Volume, "order", c.Do, "reason", err)
	}
}

// report drives part i, and records its progress now and then.
func (vs *Volumes) report(ctx context.Context, v *store.Volume, j *store.Job, i int) {
	p, live := vs.workersOf(j).drive(ctx, v, j, i)
	key := bricks.PartPath(j, i)
	_, recently := vs.reported[key]
	if !live || recently && !hasEnded(p) || reflect.DeepEqual(recorded(p), &j.Parts[i].Progress) {
		return
	}
	vs.reported[key] = time.Now()
	vs.commitJob(ctx, &store.ChangeJob{Volume: v.Name, Job: j.ID, Do: store.ReportJob, Part: i, Progress: recorded(p)})
}

// fewProblems is how many of a part's failed files the configuration names.
const fewProblems = 3

// recorded is what the configuration keeps of the progress of a part.
func recorded(p *mgmt.JobProgress) *store.Progress {
	now := &store.Progress{Ended: hasEnded(p), Files: p.Files, Bytes: p.Bytes, Scanned: p.Scanned, Failed: p.Failed,
		Skipped: p.Skipped, Took: p.Took, Layouts: p.Layouts, Cursor: p.Cursor, Trash: (*store.TrashCount)(p.Trash)}
	now.Problems = p.Problems[max(0, len(p.Problems)-fewProblems):]
	if p.State == mgmt.JobFailed {
		now.Error = cmp.Or(p.Error, "it failed")
	}
	return now
}

// partsHere answers mgmt.MemberParts.
func (vs *Volumes) partsHere(ctx context.Context, q *mgmt.PartsReq) (map[int]*mgmt.JobProgress, error) {
	out := map[int]*mgmt.JobProgress{}
	s := vs.pool.State()
	j := s.JobWithID(q.Volume, q.Job)
	if j == nil {
		return out, nil
	}
	for i := range j.Parts {
		if j.Parts[i].Node != vs.pool.Self() || !j.Runs(i) {
			continue
		}
		out[i], _ = vs.workersOf(j).drive(ctx, s.Volumes[q.Volume], j, i)
	}
	return out, nil
}

// whenClients says when something happens that waits for clients with an older list of bricks.
func whenClients(clients []string) string {
	return "when all clients use the current brick list. Still waiting for (host-process): " +
		strings.Join(clients, ", ") + ". They are not responding, or applications there have deleted files open. " +
		"Close those files, or unmount the volume there"
}
