package volumes

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/bricks"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
)

// A job's subvolumes are divided among nodes: each has a part, with a process that does it. A subvolume belongs to the
// node of its first brick whose node is alive. The pool's leader gives parts to nodes (lead). Each node tells its
// processes what the job's throttle is, and reports how far they are (report).

const (
	// lostFor is how long a node may be away before other copies' nodes get its part. A daemon that is restarted is
	// back by then, and its processes have gone on.
	lostFor = 10 * time.Second
	// reportEvery is how often progress is recorded. That is for the day when the node does not answer any more.
	reportEvery = 10 * time.Second
)

// A report is what was last told a part's process, and when its progress was recorded.
type report struct {
	pid  int
	told mgmt.Throttle
	at   time.Time
}

// driveJobs is one look at all jobs.
func (vs *Volumes) driveJobs(ctx context.Context) {
	maps.DeleteFunc(vs.missed, func(node string, _ time.Time) bool { return vs.here(node) })
	s := vs.pool.State()
	for name, v := range s.Volumes {
		if v.Status != store.Started {
			continue
		}
		leads := vs.pool.Leads()
		if leads && nextStage(v) != store.Settled {
			if why := vs.settle(ctx, v); why != "" {
				vs.log.Debug("adding or removing bricks is delayed", "volume", name, "reason", why)
			}
		}
		j := s.Jobs[name]
		if j == nil || !j.Active() {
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
	c := &store.ChangeJob{Volume: v.Name, Job: j.ID}
	if j.State == store.JobWaits {
		if vs.whyNotBegun(ctx, v, j) != "" {
			return
		}
		c.Do, c.Parts = store.BeginJob, divide(v, j, subvolumesOf(v, j), vs.here)
		vs.commitJob(ctx, c)
		return
	}
	for i, p := range j.Parts {
		if !j.Runs(i) || !vs.isLost(p.Node) {
			continue
		}
		parts := divide(v, j, p.Subvolumes, vs.here)
		if slices.ContainsFunc(parts, func(q store.Part) bool { return q.Node == p.Node }) {
			continue // some of its bricks have no copy elsewhere: it goes on when it is back
		}
		vs.log.Warn("reassigning a lost node's share of a rebalance to another node", "volume", v.Name, "lost",
			vs.pool.NameOf(p.Node))
		c.Do, c.Part, c.Parts = store.PassPart, i, parts
		vs.commitJob(ctx, c)
		return // what else there is to do follows from the new state
	}
}

// isLost tells whether a node has been away for long enough. A daemon that has just started has met no peer yet, and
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
	if _, err := vs.pool.Commit(ctx, &store.Command{ChangeJob: c}); err != nil {
		vs.log.Info("a rebalance could not be changed", "volume", c.Volume, "order", c.Do, "reason", err)
	}
}

// whyNotBegun says what a job waits for before anything moves; "": nothing. A client that does not know all bricks
// would not find what has moved. A dry run moves nothing.
func (vs *Volumes) whyNotBegun(ctx context.Context, v *store.Volume, j *store.Job) string {
	settled := nextStage(v) == store.Settled
	if j.DryRun && settled {
		return ""
	}
	clients, why := vs.oldClients(ctx, v)
	if len(clients) > 0 {
		why = "It will start " + whenClients(clients)
	}
	if why == "" && !settled {
		why = cmp.Or(vs.notServing(ctx, v), "Bricks of the volume are still being added or removed")
	}
	return why
}

// subvolumesOf lists the names of the subvolumes whose files a job moves.
func subvolumesOf(v *store.Volume, j *store.Job) (out []string) {
	for _, s := range volfiles.Definition(v).Subvolumes() {
		if len(j.Leaving) == 0 || slices.Contains(j.Leaving, v.Bricks[s.First].ID) {
			out = append(out, s.Name)
		}
	}
	return out
}

// divide gives subvolumes to nodes.
func divide(v *store.Volume, j *store.Job, subvolumes []string, alive func(node string) bool) (out []store.Part) {
	for _, s := range volfiles.Definition(v).Subvolumes() {
		if !slices.Contains(subvolumes, s.Name) {
			continue
		}
		set := v.Bricks[s.First : s.First+s.Count]
		node := set[0].Node // if none is alive
		if i := slices.IndexFunc(set, func(b store.Brick) bool { return alive(b.Node) }); i >= 0 {
			node = set[i].Node
		}
		i := slices.IndexFunc(out, func(p store.Part) bool { return p.Node == node })
		if i < 0 {
			out = append(out, store.Part{Node: node})
			i = len(out) - 1
		}
		out[i].Subvolumes = append(out[i].Subvolumes, s.Name)
	}
	return out
}

// report tells the process of part i its throttle, and records how far it is.
func (vs *Volumes) report(ctx context.Context, v *store.Volume, j *store.Job, i int) {
	path := bricks.PartPath(j, i)
	pid := vs.bricks.State(ctx, path).PID
	last := vs.reports[path]
	if last == nil {
		last = &report{}
		vs.reports[path] = last
	}
	if want := bricks.Throttle(v, j); last.pid != pid || last.told != want {
		if _, err := bricks.AskPart(ctx, vs.bricks, j, i, mgmt.AskThrottle, &want); err == nil {
			last.pid, last.told = pid, want
		}
	}
	p, err := bricks.AskPart(ctx, vs.bricks, j, i, mgmt.AskRebalance, &mgmt.None{})
	if err != nil || p.Job != j.ID {
		return
	}
	ended := hasEnded(p)
	if !ended && time.Since(last.at) < reportEvery {
		return
	}
	last.at = time.Now()
	vs.commitJob(ctx, &store.ChangeJob{Volume: v.Name, Job: j.ID, Do: store.ReportJob, Part: i, Progress: recorded(p)})
}

// fewProblems is how many files are kept in the configuration, for each part, that were not moved.
const fewProblems = 3

// recorded is what the configuration keeps of the progress of a part.
func recorded(p *mgmt.RebalanceProgress) *store.Progress {
	now := &store.Progress{Ended: hasEnded(p), Files: p.Files, Bytes: p.Bytes, Scanned: p.Scanned, Failed: p.Failed,
		Skipped: p.Skipped, Took: p.Took, Layouts: p.Layouts}
	now.Problems = p.Problems[max(0, len(p.Problems)-fewProblems):]
	if p.State == mgmt.RebalanceFailed {
		now.Error = cmp.Or(p.Error, "it failed")
	}
	return now
}

// partsHere answers mgmt.MemberParts.
func (vs *Volumes) partsHere(ctx context.Context, q *mgmt.PartsReq) (map[int]*mgmt.RebalanceProgress, error) {
	out := map[int]*mgmt.RebalanceProgress{}
	j := vs.pool.State().Jobs[q.Volume]
	if j == nil || j.ID != q.Job {
		return out, nil
	}
	for i := range j.Parts {
		if j.Parts[i].Node != vs.pool.Self() || !j.Runs(i) {
			continue
		}
		p, err := bricks.AskPart(ctx, vs.bricks, j, i, mgmt.AskRebalance, &mgmt.None{})
		if err != nil {
			p = lastKnown(j, i)
			p.Waiting = "Its process is starting"
			if st := vs.bricks.State(ctx, bricks.PartPath(j, i)); st.PID == 0 && st.Reason != "" {
				p.Waiting = "Its process is not running: " + st.Reason
			}
		}
		out[i] = p
	}
	return out, nil
}

// whenClients says when something happens that waits for clients with an older list of bricks.
func whenClients(clients []string) string {
	return "when all clients use the current brick list. Still waiting for (host-process): " +
		strings.Join(clients, ", ") + ". They are not responding, or applications there have deleted files open. " +
		"Close those files, or unmount the volume there"
}
