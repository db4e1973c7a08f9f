package volumes

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/pool"
	"github.com/gofs/gofs/server/mgmt/store"
	"github.com/gofs/gofs/server/mgmt/volfiles"
	"github.com/gofs/gofs/volfile/volgen"
	"github.com/gofs/gofs/xlators/fop"
)

// rebalance is volume rebalance. The draining of bricks belongs to volume remove-brick, and can be paused and throttled
// here as well.
func (vs *Volumes) rebalance(ctx context.Context, q *mgmt.RebalanceReq) (*mgmt.Job, error) {
	v, err := vs.current(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	if v.Status != store.Started {
		return nil, mgmt.Errorf("Volume %s needs to be started to perform rebalance", v.Name)
	}
	if q.What == mgmt.OrderStart || q.What == mgmt.OrderFixLayout {
		if len(v.Bricks) == v.Replica {
			return nil, mgmt.Errorf("Volume %s is not a distribute volume or contains only 1 brick.\nNot performing "+
				"rebalance", v.Name)
		}
		j := &store.Job{Kind: jobkind.Rebalance, DryRun: q.DryRun}
		if q.What == mgmt.OrderFixLayout {
			j.Kind = jobkind.FixLayout
		}
		if j.Directory, err = vs.directory(ctx, v, q.Directory); err != nil {
			return nil, err
		}
		return vs.startJob(ctx, v, j)
	}
	j := vs.pool.State().Rebalance(v.Name)
	drain := j != nil && j.Kind == jobkind.Drain
	if j == nil || drain && (q.What == mgmt.OrderStatus || q.What == mgmt.OrderStop) {
		return nil, mgmt.Errorf("Rebalance not started for volume %s.", v.Name)
	}
	c := &store.ChangeJob{Volume: v.Name, Job: j.ID}
	switch q.What {
	case mgmt.OrderStatus, mgmt.OrderWatch:
		return vs.describeJob(ctx, v, j), nil
	case mgmt.OrderStop:
		return vs.stopJob(ctx, v, j)
	case mgmt.OrderPause:
		c.Do = store.PauseJob
	case mgmt.OrderResume:
		c.Do = store.ResumeJob
	case mgmt.OrderThrottle:
		c.Do, c.Limit = store.LimitJob, q.BytesPerSecond
	default:
		return nil, mgmt.Errorf("unknown rebalance operation %s", q.What)
	}
	if !j.Active() {
		return nil, mgmt.Errorf("Rebalance on %s is no longer running", v.Name)
	}
	if q.What == mgmt.OrderThrottle && q.Mode != "" {
		set := &mgmt.SetReq{Name: v.Name, Options: []mgmt.Option{{Key: "cluster.rebal-throttle", Value: q.Mode}}}
		if _, err := vs.set(ctx, set); err != nil {
			return nil, err
		}
	}
	return vs.changeJob(ctx, v, c)
}

// directory checks the path of a directory that is to be rebalanced. "": all of the volume.
func (vs *Volumes) directory(ctx context.Context, v *store.Volume, name string) (string, error) {
	clean := path.Clean("/" + name)
	if clean == "/" {
		return "", nil
	}
	q := &mgmt.DirectoryReq{Volume: v.Name, Path: clean}
	answers, silent := pool.Each(ctx, vs.pool, vs.nodesOf(v), pool.Attempt, mgmt.MemberDirectory, q)
	for _, there := range answers {
		if there {
			return clean, nil
		}
	}
	if len(silent) > 0 {
		return "", mgmt.Errorf("%s is not a directory in volume %s, unless it is on a node that does not answer; "+
			"check gofs peer status", clean, v.Name)
	}
	return "", mgmt.Errorf("%s is not a directory in volume %s", clean, v.Name)
}

// startJob gives a job its ID and records it. The pool's leader then divides it among the nodes.
func (vs *Volumes) startJob(ctx context.Context, v *store.Volume, j *store.Job) (*mgmt.Job, error) {
	j.ID, j.Began, j.State = fop.NewGFID().String(), time.Now().UTC().Truncate(time.Second), store.JobWaits
	if jobkind.MovesFiles(j.Kind) {
		j.Rate = vs.pool.State().Rebalance(v.Name).Measured()
	}
	return vs.changeJob(ctx, v, &store.ChangeJob{Volume: v.Name, Job: j.ID, Do: store.StartJob, New: j})
}

// orderJob commits a change of a job, and returns its index in the log.
func (vs *Volumes) orderJob(ctx context.Context, c *store.ChangeJob) (uint64, error) {
	c.At = time.Now().UTC().Truncate(time.Second)
	return vs.pool.Commit(ctx, &store.Command{ChangeJob: c})
}

// changeJob changes a job, and describes it as it is then.
func (vs *Volumes) changeJob(ctx context.Context, v *store.Volume, c *store.ChangeJob) (*mgmt.Job, error) {
	index, err := vs.orderJob(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := vs.pool.Await(ctx, index); err != nil {
		return nil, err
	}
	s := vs.pool.State()
	j, now := s.JobWithID(v.Name, c.Job), s.Volumes[v.Name]
	if j == nil || now == nil {
		return nil, mgmt.Errorf("Task %s of volume %s is no longer active", c.Job, v.Name)
	}
	return vs.describeJob(ctx, now, j), nil
}

// stopJob ends a job early. It returns the progress from just before, since the processes are gone afterwards.
func (vs *Volumes) stopJob(ctx context.Context, v *store.Volume, j *store.Job) (*mgmt.Job, error) {
	live := vs.liveParts(ctx, v, j)
	last := vs.summary(v, j, live, "")
	parts := slices.Clone(j.Parts)
	for i, p := range live {
		parts[i].Progress = *recorded(p)
	}
	if _, err := vs.orderJob(ctx, &store.ChangeJob{Volume: v.Name, Job: j.ID, Do: store.StopJob,
		Parts: parts}); err != nil {
		return nil, err
	}
	last.Waiting = ""
	last.State = stopped(last.State)
	last.Total.State = stopped(last.Total.State)
	for i := range last.Nodes {
		last.Nodes[i].State = stopped(last.Nodes[i].State)
	}
	return last, nil
}

// stopped returns what a stop makes of a state.
func stopped(s mgmt.JobState) mgmt.JobState {
	if s == mgmt.JobCompleted || s == mgmt.JobFailed {
		return s
	}
	return mgmt.JobStopped
}

// describeJob asks the nodes how far a job is. For those that do not answer there is what they last reported.
func (vs *Volumes) describeJob(ctx context.Context, v *store.Volume, j *store.Job) *mgmt.Job {
	if j.Active() && v.Status != store.Started {
		return vs.summary(v, j, nil, "It will resume when the volume is started")
	}
	waiting := ""
	if j.State == store.JobWaits {
		waiting = vs.workersOf(j).whyNotBegun(ctx, v, j)
	} else if jobkind.Of(j.Kind).RemovesBricks && j.State == store.JobEnded && j.Failure() == "" {
		waiting = vs.whyInUse(ctx, v, j.Leaving)
	}
	return vs.summary(v, j, vs.liveParts(ctx, v, j), waiting)
}

// summary is a job with what is known of its parts: live is what their processes say, by number.
func (vs *Volumes) summary(
	v *store.Volume, j *store.Job, live map[int]*mgmt.JobProgress, waiting string) *mgmt.Job {

	out := &mgmt.Job{Volume: v.Name, ID: j.ID, Kind: j.Kind, Began: j.Began, Waiting: waiting, Directory: j.Directory,
		DryRun: j.DryRun, Subject: j.Subject, Ended: j.Ended}
	if j.Move != nil {
		out.From, out.To = j.Move.From.Name(), j.Move.To.Name()
	}
	for _, b := range v.Bricks {
		leaves := slices.Contains(j.Leaving, b.ID)
		if leaves {
			out.Bricks = append(out.Bricks, b.Name())
		}
		if leaves || len(j.Leaving) == 0 && j.Move == nil {
			vs.nodeOf(out, b.Node)
		}
	}
	for i, p := range j.Parts {
		progress := live[i]
		if progress == nil {
			progress = lastKnown(j, i)
			if j.Runs(i) && !vs.here(p.Node) {
				progress.Waiting = "Node " + vs.pool.NameOf(p.Node) + " is not connected"
				if p.Brick != "" { // no other node can take over
					progress.State = mgmt.JobWaits
				}
			}
		}
		add(&vs.nodeOf(out, p.Node).JobProgress, progress)
	}
	out.Total.State = mgmt.JobCompleted
	for i := range out.Nodes {
		n := &out.Nodes[i]
		for _, node := range j.PassedTo(n.NodeID) {
			n.PassedTo = append(n.PassedTo, vs.pool.NameOf(node))
		}
		switch {
		case j.State == store.JobStopped && len(j.Parts) == 0: // it had not begun
			n.State = mgmt.JobStopped
		case j.State == store.JobStopped:
			n.State = stopped(n.State)
		case j.Paused && !hasEnded(&n.JobProgress), j.Paused && j.State == store.JobWaits:
			n.State = mgmt.JobPaused
		case j.State == store.JobWaits, j.State == store.JobEnded && waiting != "":
			n.State = mgmt.JobWaits
		}
		add(&out.Total.JobProgress, &n.JobProgress)
	}
	self := func(n mgmt.JobNode) bool { return n.NodeID == vs.pool.Self() }
	if i := slices.IndexFunc(out.Nodes, self); i >= 0 { // it is the last one, as in the list of peers
		own := out.Nodes[i]
		out.Nodes = append(slices.Delete(out.Nodes, i, i+1), own)
	}
	nameBricks(v, out)
	out.State, out.Waiting = out.Total.State, cmp.Or(waiting, out.Total.Waiting)
	if jobkind.Of(j.Kind).RemovesBricks && j.State == store.JobStopped {
		out.State = mgmt.JobStopped
	}
	if j.DryRun {
		out.Estimate, out.Measured = estimate(out, j.Rate)
	}
	return out
}

// assumedRate is the speed of each node that an estimate assumes until a rebalance of the volume has been measured.
var assumedRate = store.Rate{Files: 200, Bytes: 50 << 20, Took: time.Second}

// estimate is how long it takes to move what a dry run has found.
func estimate(j *mgmt.Job, r store.Rate) (took time.Duration, measured bool) {
	each := func(n *mgmt.JobNode) time.Duration {
		share := float64(n.Files) / float64(r.Files)
		if r.Bytes > 0 {
			share = max(share, float64(n.Bytes)/float64(r.Bytes))
		}
		return time.Duration(share * float64(r.Took))
	}
	if measured = r.Files > 0; measured {
		return each(&j.Total), true // the rate is that of all nodes together
	}
	r = assumedRate
	for i := range j.Nodes {
		took = max(took, each(&j.Nodes[i]))
	}
	return took, false
}

// nameBricks puts the names of bricks in place of those that subvolumes have in volfiles, in what processes say.
func nameBricks(v *store.Volume, j *mgmt.Job) {
	subvolumes := volfiles.Definition(v).Subvolumes()
	// v-client-10 goes before v-client-1, which it begins with.
	slices.SortFunc(subvolumes, func(a, b volgen.Subvolume) int { return len(b.Name) - len(a.Name) })
	var pairs []string
	for _, s := range subvolumes {
		var names []string
		for _, b := range v.Bricks[s.First : s.First+s.Count] {
			names = append(names, b.Name())
		}
		pairs = append(pairs, s.Name, strings.Join(names, " "))
	}
	text := strings.NewReplacer(pairs...)
	nodes := []*mgmt.JobProgress{&j.Total.JobProgress}
	for i := range j.Nodes {
		nodes = append(nodes, &j.Nodes[i].JobProgress)
	}
	for _, n := range nodes {
		n.Waiting, n.Error = text.Replace(n.Waiting), text.Replace(n.Error)
		n.Problems = slices.Clone(n.Problems)
		for i := range n.Problems {
			n.Problems[i] = text.Replace(n.Problems[i])
		}
	}
}

// nodeOf returns the row of a node, which is added if it is not there: with nothing done, and nothing to do.
func (vs *Volumes) nodeOf(j *mgmt.Job, id string) *mgmt.JobNode {
	i := slices.IndexFunc(j.Nodes, func(n mgmt.JobNode) bool { return n.NodeID == id })
	if i < 0 {
		i = len(j.Nodes)
		n := mgmt.JobNode{Host: vs.pool.NameOf(id), NodeID: id}
		if id == vs.pool.Self() {
			n.Host = "localhost"
		}
		n.State = mgmt.JobCompleted
		j.Nodes = append(j.Nodes, n)
	}
	return &j.Nodes[i]
}

// lastKnown returns the recorded progress of part i. The failures of a reassigned part are left out, because the node
// that has taken over tries those files again.
func lastKnown(j *store.Job, i int) *mgmt.JobProgress {
	p := j.Parts[i].Progress
	if j.Parts[i].Passed {
		p.Failed, p.Skipped, p.Problems = 0, 0, nil
		if j.DryRun {
			p.Files, p.Bytes, p.Scanned = 0, 0, 0
		}
	}
	r := &mgmt.JobProgress{Job: j.ID, State: mgmt.JobRuns, Files: p.Files, Bytes: p.Bytes,
		Scanned: p.Scanned, Failed: p.Failed, Skipped: p.Skipped, Took: p.Took, Layouts: p.Layouts, Error: p.Error,
		Problems: p.Problems, Cursor: p.Cursor, Trash: (*mgmt.TrashCount)(p.Trash)}
	switch {
	case p.Error != "":
		r.State = mgmt.JobFailed
	case p.Ended || j.Parts[i].Passed:
		r.State = mgmt.JobCompleted
	}
	return r
}

// worse orders states: a job or a node is in the highest state of its parts.
var worse = []mgmt.JobState{mgmt.JobCompleted, mgmt.JobFailed, mgmt.JobStopped,
	mgmt.JobPaused, mgmt.JobWaits, mgmt.JobRuns}

// add adds the progress of a part to a sum.
func add(sum, p *mgmt.JobProgress) {
	if slices.Index(worse, p.State) > slices.Index(worse, sum.State) {
		sum.State = p.State
	}
	sum.Job = p.Job
	sum.Files += p.Files
	sum.Bytes += p.Bytes
	sum.Scanned += p.Scanned
	sum.Failed += p.Failed
	sum.Skipped += p.Skipped
	sum.Total += p.Total
	sum.Planning += p.Planning
	sum.TotalBytes += p.TotalBytes
	sum.Layouts = max(sum.Layouts, p.Layouts) // each node counts all directories
	sum.Took = max(sum.Took, p.Took)
	sum.Left = max(sum.Left, p.Left)
	sum.Waiting = cmp.Or(sum.Waiting, p.Waiting)
	sum.Error = cmp.Or(sum.Error, p.Error)
	sum.Problems = append(sum.Problems, p.Problems...)
}

// liveParts asks the nodes for the parts that they work on.
func (vs *Volumes) liveParts(ctx context.Context, v *store.Volume, j *store.Job) map[int]*mgmt.JobProgress {
	var nodes []string
	for i, p := range j.Parts {
		if j.Runs(i) && !slices.Contains(nodes, p.Node) {
			nodes = append(nodes, p.Node)
		}
	}
	out := map[int]*mgmt.JobProgress{}
	q := &mgmt.PartsReq{Volume: v.Name, Job: j.ID}
	answers, _ := pool.Each(ctx, vs.pool, nodes, pool.Attempt, mgmt.MemberParts, q)
	for _, a := range answers {
		maps.Copy(out, a)
	}
	// A node may know of a part that was passed to it since j.
	maps.DeleteFunc(out, func(i int, _ *mgmt.JobProgress) bool { return i >= len(j.Parts) })
	for _, p := range out {
		if hasEnded(p) { // until the end is recorded, the next job would be refused
			p.State = mgmt.JobRuns
		}
	}
	return out
}

func hasEnded(p *mgmt.JobProgress) bool {
	return p.State == mgmt.JobCompleted || p.State == mgmt.JobFailed
}

// Rebalance describes the latest fix-layout, rebalance or drain of a volume. It returns nil if there is none.
func (vs *Volumes) Rebalance(ctx context.Context, v *store.Volume) *mgmt.Job {
	if j := vs.pool.State().Rebalance(v.Name); j != nil {
		return vs.describeJob(ctx, v, j)
	}
	return nil
}

// tasks are what volume status shows of a volume's job, as it was last reported: a status is shown at once. A job that
// was stopped is no task any more.
func (vs *Volumes) tasks(v *store.Volume) []mgmt.Job {
	j := vs.pool.State().Rebalance(v.Name)
	if j == nil || j.State == store.JobStopped || j.DryRun {
		return nil
	}
	return []mgmt.Job{*vs.summary(v, j, nil, "")}
}

// jobs answers mgmt.JobList.
func (vs *Volumes) jobs(ctx context.Context, q *mgmt.NameReq) ([]mgmt.Job, error) {
	other := func(name string) bool { return q.Name != "" && name != q.Name }
	out := slices.DeleteFunc(vs.Clones(ctx), func(j mgmt.Job) bool { return other(j.Volume) })
	out = append(out, vs.Jobs(ctx, q.Name)...)
	s := vs.pool.State()
	if q.Name != "" && s.Volumes[q.Name] == nil && len(out) == 0 {
		return nil, store.NoVolume(q.Name)
	}
	for _, name := range slices.DeleteFunc(s.Names(), other) {
		if h := vs.healing(ctx, s.Volumes[name]); h != nil {
			out = append(out, *h)
		}
	}
	return out, nil
}

// healing is the healing of a volume as long work; nil: nothing is to be healed.
func (vs *Volumes) healing(ctx context.Context, v *store.Volume) *mgmt.Job {
	if v.Status != store.Started || v.Replica < 2 {
		return nil
	}
	r, err := vs.heal(ctx, &mgmt.HealReq{Name: v.Name, What: "info"})
	if err != nil {
		return nil
	}
	j := &mgmt.Job{Volume: v.Name, Kind: jobkind.Heal, State: mgmt.JobRuns}
	var unreachable []string
	for _, b := range r.Bricks {
		switch {
		case !b.Connected:
			unreachable = append(unreachable, b.Name())
		case b.Info != nil: // each copy that is complete lists what the others lack
			j.Total.Total = max(j.Total.Total, uint64(b.Info.Total))
		}
	}
	if j.Total.Total == 0 {
		return nil
	}
	if unreachable != nil {
		j.State, j.Waiting = mgmt.JobWaits, "these bricks are not connected: "+strings.Join(unreachable, ", ")
	}
	j.Total.State = j.State
	return j
}
