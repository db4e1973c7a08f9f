package store

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"
)

// A Job is long-running work on a volume, which survives restarts of the nodes that do it.
//
// A volume has one slot for each kind and subject, and jobs in different slots run side by side. The kinds that move
// files share a single slot. A finished job stays in its slot, for status commands, until the next one takes its place
// and it goes to State.History. A job whose parts never end runs until it is stopped.
//
// These are its states, and the orders (ChangeJob.Do) that change them:
//
//	(none)              start  → JobWaits    the bricks that leave get no new files from now on
//	JobWaits            begin  → JobRuns     no client with an older list of bricks is left; parts are given to nodes
//	JobRuns             report → JobEnded    when all parts have ended
//	any but JobStopped  stop   → JobStopped  the bricks that were to leave stay
//	any                 commit → (none)      the bricks that leave are removed; only a drain has some
//
// Pause, resume, limit and pass leave the state as it is.
type Job struct {
	ID    string    `json:"id"` // UUID
	Kind  string    `json:"kind"`
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended,omitzero"`
	State JobState  `json:"state"`
	// Subject tells apart jobs of one kind that may run side by side. Its meaning depends on the kind.
	Subject string `json:"subject,omitempty"`
	// Paused: programs are not to be disturbed now.
	Paused bool `json:"paused,omitempty"`
	// Limit is how many bytes a second each node may move; 0: no limit.
	Limit uint64 `json:"limit,omitempty"`
	// Leaving are the IDs of the bricks that a drain empties.
	Leaving []string `json:"leaving,omitempty"`
	Parts   []Part   `json:"parts,omitempty"`
	// Directory is the only one that is rebalanced, with all below it; "": the whole volume.
	Directory string `json:"directory,omitempty"`
	// DryRun: it only counts what would be done.
	DryRun bool `json:"dryRun,omitempty"`
	// Rate is what an earlier job of the volume did in which time. A dry run says with it how long the work takes.
	Rate Rate  `json:"rate,omitzero"`
	Move *Move `json:"move,omitempty"` // of a JobMove
	// Trash is set for the jobs that work on the trash.
	Trash *TrashTask `json:"trash,omitempty"`
}

// A TrashTask is as in package mgmt.
type TrashTask struct {
	Path     string    `json:"path,omitempty"`
	To       string    `json:"to,omitempty"`
	Since    time.Time `json:"since,omitzero"`
	Until    time.Time `json:"until,omitzero"`
	MaxBytes uint64    `json:"maxBytes,omitempty"`
	Resume   time.Time `json:"resume,omitzero"`
}

// A TrashCount is as in package mgmt.
type TrashCount struct {
	Entries  uint64 `json:"entries"`
	Bytes    uint64 `json:"bytes"`
	Early    uint64 `json:"early,omitempty"`
	ForSpace bool   `json:"forSpace,omitempty"`
}

// Rate is how fast files were moved.
type Rate struct {
	Files uint64        `json:"files"`
	Bytes uint64        `json:"bytes"`
	Took  time.Duration `json:"took"`
}

// Measured is the rate of the last job up to j that moved files.
func (j *Job) Measured() (r Rate) {
	if j == nil {
		return r
	}
	for _, p := range j.Parts {
		r.Files, r.Bytes, r.Took = r.Files+p.Progress.Files, r.Bytes+p.Progress.Bytes, max(r.Took, p.Progress.Took)
	}
	if j.DryRun || r.Files == 0 || r.Took < time.Second {
		return j.Rate
	}
	return r
}

// The kinds of jobs that move files or hash ranges. The store treats all other kinds alike.
const (
	JobFixLayout = "fix-layout"
	JobRebalance = "rebalance"
	JobDrain     = "drain"
)

// MovesFiles reports whether the job is a fix-layout, a rebalance or a drain.
func (j *Job) MovesFiles() bool {
	return j.Kind == JobFixLayout || j.Kind == JobRebalance || j.Kind == JobDrain
}

// slot returns the job's key in State.Jobs. Names of volumes contain no slash.
func (j *Job) slot(volume string) string {
	if j.MovesFiles() {
		return volume
	}
	return volume + "/" + j.Kind + "/" + j.Subject
}

// Job returns the latest job in the slot for a kind and subject, or nil.
func (s *State) Job(volume, kind, subject string) *Job {
	return s.Jobs[(&Job{Kind: kind, Subject: subject}).slot(volume)]
}

// Rebalance returns the latest fix-layout, rebalance or drain of a volume, or nil.
func (s *State) Rebalance(volume string) *Job { return s.Job(volume, JobRebalance, "") }

// AllJobs yields the latest job of every slot together with its volume, in a stable order.
func (s *State) AllJobs() iter.Seq2[*Volume, *Job] {
	return func(yield func(*Volume, *Job) bool) {
		for _, slot := range slices.Sorted(maps.Keys(s.Jobs)) {
			name, _, _ := strings.Cut(slot, "/")
			if v := s.Volumes[name]; v != nil && !yield(v, s.Jobs[slot]) {
				return
			}
		}
	}
}

// JobWithID returns a job of a volume if it is still in its slot, or nil.
func (s *State) JobWithID(volume, id string) *Job {
	for slot, j := range s.Jobs {
		if j.ID == id && slot == j.slot(volume) {
			return j
		}
	}
	return nil
}

// JobState is how far a job is.
type JobState string

const (
	JobWaits   JobState = "waits" // for clients that have an older list of bricks
	JobRuns    JobState = "runs"
	JobEnded   JobState = "ended" // its parts say how
	JobStopped JobState = "stopped"
)

// Active tells whether the job is still to do something.
func (j *Job) Active() bool { return j.State == JobWaits || j.State == JobRuns }

// Failure says why a part has failed; "": none has.
func (j *Job) Failure() string {
	for _, p := range j.Parts {
		if !p.Passed && p.Progress.Error != "" {
			return p.Progress.Error
		}
	}
	return ""
}

// A Part is what one node does of a job.
type Part struct {
	Node       string   `json:"node"`       // UUID
	Subvolumes []string `json:"subvolumes"` // whose files the node moves
	// Brick is the path of the node's brick that does the part, for jobs that have one part per brick.
	Brick string `json:"brick,omitempty"`
	// Passed says that the node was lost and others have taken over its subvolumes, or that Brick has left the volume.
	Passed   bool     `json:"passed,omitempty"`
	Progress Progress `json:"progress"`
}

// PassedTo lists the UUIDs of the nodes that got subvolumes of a node's parts when that was lost.
func (j *Job) PassedTo(node string) (nodes []string) {
	for i, lost := range j.Parts {
		if lost.Node != node || !lost.Passed {
			continue
		}
		later := j.Parts[i+1:]
		for _, s := range lost.Subvolumes {
			next := slices.IndexFunc(later, func(p Part) bool { return slices.Contains(p.Subvolumes, s) })
			if next >= 0 && !slices.Contains(nodes, later[next].Node) {
				nodes = append(nodes, later[next].Node)
			}
		}
	}
	return nodes
}

// Progress is how far a part was when its node last reported.
type Progress struct {
	Ended   bool          `json:"ended,omitempty"`
	Error   string        `json:"error,omitempty"` // why it failed; then it has ended
	Files   uint64        `json:"files"`
	Bytes   uint64        `json:"bytes"`
	Scanned uint64        `json:"scanned"`
	Failed  uint64        `json:"failed"`
	Skipped uint64        `json:"skipped"`
	Took    time.Duration `json:"took"`
	// Layouts is how many directories have got new ranges.
	Layouts uint64 `json:"layouts,omitempty"`
	// Problems are some files that were not moved, each with the reason.
	Problems []string `json:"problems,omitempty"`
	// Cursor is where a brick resumes its part after a restart.
	Cursor string `json:"cursor,omitempty"`
	// TargetFailed says that a move's Error was caused by its new directory or that server.
	TargetFailed bool `json:"targetFailed,omitempty"`
	// Trash is what a purge of the trash has found.
	Trash *TrashCount `json:"trash,omitempty"`
}

// Runs tells whether part i is to be worked on.
func (j *Job) Runs(i int) bool {
	return j.State == JobRuns && !j.Parts[i].Passed && !j.Parts[i].Progress.Ended
}

// ChangeJob begins or changes a job of a volume.
type ChangeJob struct {
	Volume string `json:"volume"`
	// Job is the ID of the job that is meant. So an order that comes late does not meet the next one.
	Job string `json:"job"`
	Do  string `json:"do"`
	// At is when the order was given. It becomes Job.Ended if the order ends the job.
	At time.Time `json:"at,omitzero"`

	New      *Job      `json:"new,omitempty"`      // of start
	Parts    []Part    `json:"parts,omitempty"`    // of begin and pass; of stop: all, with what they have done
	Part     int       `json:"part,omitempty"`     // of report; of pass: the one that is given to other nodes
	Progress *Progress `json:"progress,omitempty"` // of report
	Limit    uint64    `json:"limit,omitempty"`    // of limit
	Force    bool      `json:"force,omitempty"`    // of commit: what is on the bricks is given up
	Loses    bool      `json:"loses,omitempty"`    // of commit: that raises Volume.Losses

	Split *Split `json:"split,omitempty"` // of UpdateSplit, and of the start of a JobSplit

	// These two are of FinishMove, as is Progress. Snapshots are those that the new brick has.
	Held      string   `json:"held,omitempty"`
	Snapshots []uint64 `json:"snapshots,omitempty"`
}

// Values of ChangeJob.Do.
const (
	StartJob  = "start"
	BeginJob  = "begin"
	PauseJob  = "pause"
	ResumeJob = "resume"
	LimitJob  = "limit"
	PassPart  = "pass"
	ReportJob = "report"
	StopJob   = "stop"
	CommitJob = "commit"
)

func (s *State) changeJob(c *ChangeJob) (*State, error) {
	v, err := s.volume(c.Volume)
	if err != nil {
		return nil, err
	}
	if c.Do == StartJob && c.New.Move != nil {
		return s.startMove(v, c.New)
	} else if c.Do == StartJob && c.Split != nil {
		return s.startSplit(v, c)
	} else if c.Do == StartJob {
		return s.startJob(v, c.New)
	}
	old := s.JobWithID(v.Name, c.Job)
	if old == nil {
		return nil, refuse("Task %s of volume %s is no longer active", c.Job, v.Name)
	}
	j := *old
	j.Parts = slices.Clone(old.Parts)
	switch c.Do {
	case BeginJob:
		if j.State != JobWaits {
			return nil, refuse("Task %s of volume %s has already started", j.ID, v.Name)
		}
		j.State, j.Parts = JobRuns, c.Parts
	case PauseJob, ResumeJob:
		j.Paused = c.Do == PauseJob
	case LimitJob:
		j.Limit = c.Limit
	case PassPart:
		if c.Part >= len(j.Parts) || !j.Runs(c.Part) {
			return nil, refuse("This part of task %s is no longer running", j.ID)
		}
		j.Parts[c.Part].Passed = true
		j.Parts = append(j.Parts, c.Parts...)
	case ReportJob:
		if c.Part >= len(j.Parts) || !j.Runs(c.Part) {
			return nil, refuse("This part of task %s is no longer running", j.ID)
		}
		j.Parts[c.Part].Progress = *c.Progress
	case StopJob:
		if j.State == JobStopped {
			return nil, refuse("Task %s of volume %s is already stopped", j.ID, v.Name)
		}
		for i := range j.Parts {
			if j.Runs(i) && len(c.Parts) == len(j.Parts) {
				j.Parts[i].Progress = c.Parts[i].Progress
			}
		}
		j.end(JobStopped, c.At)
		next := s.withStage(v, j.Leaving, Settled).withJob(v, &j)
		if j.Kind == JobSplit && old.Active() {
			next = next.withEvents([]Event{{Time: c.At, Severity: "notice", Kind: "split-failed", Volume: v.Name,
				Message: "The split of volume " + v.Name + " was stopped; volume expand continues it."}})
		}
		return next, nil
	case FinishMove:
		return s.finishMove(v, &j, c)
	case UpdateSplit:
		if !j.Active() {
			return nil, refuse("Task %s of volume %s is no longer active", j.ID, v.Name)
		}
		return s.withSplit(v, c.Split), nil
	case CommitJob:
		if !c.Force && j.State != JobEnded {
			return nil, refuse(StillMigrating)
		}
		if j.Active() {
			j.end(JobStopped, c.At)
		}
		next := s.withStage(v, j.Leaving, Going)
		if c.Loses { // clients have to learn of that with the graph that lacks the bricks
			next = next.with(next.Volumes[v.Name], func(v *Volume) { v.Losses++ })
		}
		return next.archived(v, &j), nil
	default:
		return nil, refuse("unknown task operation %s; it may require a newer version of gofs", c.Do)
	}
	unfinished := func(p Part) bool { return !p.Passed && !p.Progress.Ended }
	if (c.Do == ReportJob || c.Do == PassPart) && !slices.ContainsFunc(j.Parts, unfinished) {
		j.end(JobEnded, c.At)
	}
	return s.withJob(v, &j), nil
}

func (j *Job) end(state JobState, at time.Time) {
	if j.Active() {
		j.Ended = at
	}
	j.State, j.Paused = state, false
}

// startJob begins a job, if the one before is over.
func (s *State) startJob(v *Volume, j *Job) (*State, error) {
	if err := s.mayStart(v, j); err != nil {
		return nil, err
	}
	for _, id := range j.Leaving {
		i := slices.IndexFunc(v.Bricks, func(b Brick) bool { return b.ID == id })
		if i >= 0 && v.Bricks[i].Stage != Settled {
			return nil, stillChanging(v)
		}
		if i < 0 {
			return nil, refuse("The bricks of volume %s were changed by another command in the meantime; check "+
				"volume info and try again", v.Name)
		}
	}
	if len(j.Leaving) > 0 {
		if err := cmp.Or(v.CheckSomeStay(j.Leaving), v.CheckNotSplitting()); err != nil {
			return nil, err
		}
	}
	if previous := s.Jobs[j.slot(v.Name)]; previous != nil {
		s = s.archived(v, previous)
	}
	return s.withStage(v, j.Leaving, Leaving).withJob(v, j), nil
}

// CheckSomeStay refuses that the bricks with these IDs leave, if clients would have no subvolume to put files on. Those
// that are still being added, or are going, take none.
func (v *Volume) CheckSomeStay(leaving []string) error {
	stays := func(b Brick) bool { return b.Stage == Settled && !slices.Contains(leaving, b.ID) }
	if slices.ContainsFunc(v.Bricks, stays) {
		return nil
	}
	return refuse("The other bricks of volume %s are still being added or removed, so none of them can receive "+
		"files; wait for that to finish", v.Name)
}

// mayStart refuses a job while the one in its slot is active, or is a drain that awaits its commit.
func (s *State) mayStart(v *Volume, next *Job) error {
	j, kind := s.Jobs[next.slot(v.Name)], next.Kind
	drained := j != nil && j.Kind == JobDrain && j.State != JobStopped
	switch {
	case !next.MovesFiles() && v.Status != Started:
		return refuse("Volume %s needs to be started for a %s", v.Name, kind)
	case !next.MovesFiles() && j != nil && j.Active():
		return refuse("A %s of volume %s is already in progress; see gofs job list", kind, v.Name)
	case v.Status != Started:
		return refuse("Volume %s needs to be started to perform rebalance", v.Name)
	case drained && kind == JobDrain:
		return refuse("An earlier remove-brick task exists for volume %s. Either commit it or stop it before starting "+
			"a new task.", v.Name)
	case drained:
		return refuse("A remove-brick task on volume %s is not yet committed. Either commit or stop the remove-brick "+
			"task.", v.Name)
	case j != nil && j.Active() && kind == JobDrain:
		return refuse("Rebalance is in progress. Please retry after completion")
	case j != nil && j.Active():
		return refuse("Rebalance on %s is already started", v.Name)
	}
	return nil
}

// keepsSubvolumes refuses another number of subvolumes while a job relies on those that there are. A job does not rely
// on those that are going.
func (s *State) keepsSubvolumes(v *Volume, c *ChangeBricks) error {
	if v.Split != nil && (c.Replica != v.Replica || len(c.After) != len(v.Bricks) &&
		len(c.After) != len(v.Split.Target)) {
		return v.CheckNotSplitting()
	}
	gone := func(b Brick) bool { return b.Stage == Going }
	if c.Replica == v.Replica && (len(c.After) == len(v.Bricks) ||
		slices.Equal(c.After, slices.DeleteFunc(slices.Clone(v.Bricks), gone))) {
		return nil
	}
	return s.CheckNoJob(v)
}

// CheckNoJob refuses while a job relies on the subvolumes of v as they are.
func (s *State) CheckNoJob(v *Volume) error {
	j := s.Rebalance(v.Name)
	if j == nil {
		return nil
	}
	if j.Kind == JobDrain && j.State != JobStopped {
		return refuse("An earlier remove-brick task exists for volume %s. Either commit it or stop it before starting "+
			"a new task.", v.Name)
	}
	if j.Active() {
		return refuse("Volume name %s rebalance is in progress. Please retry after completion", v.Name)
	}
	return nil
}

// withStage returns a copy of s in which the bricks with these IDs are at a stage.
func (s *State) withStage(v *Volume, ids []string, stage Stage) *State {
	if len(ids) == 0 {
		return s
	}
	return s.with(v, func(v *Volume) {
		v.Bricks = slices.Clone(v.Bricks)
		for i := range v.Bricks {
			if slices.Contains(ids, v.Bricks[i].ID) {
				v.Bricks[i].Stage = stage
			}
		}
		v.Graph++
	})
}

// withJob returns a copy of s with j in its slot, unless it is a move that has ended.
func (s *State) withJob(v *Volume, j *Job) *State {
	if j.Move != nil && !j.Active() {
		return s.abandoned(v, j)
	} else if j.Kind == JobSplit && !j.Active() {
		s = s.withSplit(v, nil)
	}
	next := s.clone()
	next.Jobs = put(s.Jobs, j.slot(v.Name), j)
	return next
}

// historyPerKind bounds a volume's history for each kind, so that hourly jobs do not displace rare ones.
const historyPerKind = 10

// archived returns a copy of s in which j has left its slot for the history. Dry runs are not worth remembering.
func (s *State) archived(v *Volume, j *Job) *State {
	next := s.clone()
	next.Jobs = drop(s.Jobs, j.slot(v.Name))
	if j.DryRun {
		return next
	}
	history, count := []*Job{j}, map[string]int{j.Kind: 1}
	for _, old := range s.History[v.Name] {
		if count[old.Kind]++; count[old.Kind] <= historyPerKind {
			history = append(history, old)
		}
	}
	next.History = put(s.History, v.Name, history)
	return next
}

// withoutJobs returns a copy of s in which v has neither jobs nor a history.
func (s *State) withoutJobs(v *Volume) *State {
	next := s.withoutMoves(time.Time{}, "its volume was deleted", func(of *Volume, _ *Move) bool {
		return of.Name == v.Name
	})
	next.Jobs, next.History = maps.Clone(next.Jobs), drop(next.History, v.Name)
	maps.DeleteFunc(next.Jobs, func(slot string, j *Job) bool { return slot == j.slot(v.Name) })
	return next
}

// StillMigrating refuses to commit an unfinished drain. It begins as GlusterFS's message does, which scripts match.
const StillMigrating = "use 'force' option as migration is in progress" +
	", but force loses the files that have not moved yet; wait instead"
