package store

import (
	"maps"
	"slices"
	"time"
)

// A Job moves files of a volume to where they belong. A volume has one job at a time. It is kept when it has ended, for
// the status, until the next one begins.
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
	State JobState  `json:"state"`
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
	Rate Rate `json:"rate,omitzero"`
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

// Kinds of jobs.
const (
	JobFixLayout = "fix-layout"
	JobRebalance = "rebalance"
	JobDrain     = "drain"
)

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
	// Passed: the node was lost, and another one has a part with these subvolumes.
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
}

// Runs tells whether part i is to be worked on.
func (j *Job) Runs(i int) bool {
	return j.State == JobRuns && !j.Parts[i].Passed && !j.Parts[i].Progress.Ended
}

// ChangeJob begins or changes the job of a volume.
type ChangeJob struct {
	Volume string `json:"volume"`
	// Job is the ID of the job that is meant. So an order that comes late does not meet the next one.
	Job string `json:"job"`
	Do  string `json:"do"`

	New      *Job      `json:"new,omitempty"`      // of start
	Parts    []Part    `json:"parts,omitempty"`    // of begin and pass; of stop: all, with what they have done
	Part     int       `json:"part,omitempty"`     // of report; of pass: the one that is given to other nodes
	Progress *Progress `json:"progress,omitempty"` // of report
	Limit    uint64    `json:"limit,omitempty"`    // of limit
	Force    bool      `json:"force,omitempty"`    // of commit: what is on the bricks is given up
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
	if c.Do == StartJob {
		return s.startJob(v, c.New)
	}
	old := s.Jobs[v.Name]
	if old == nil || old.ID != c.Job {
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
		if !slices.ContainsFunc(j.Parts, func(p Part) bool { return !p.Passed && !p.Progress.Ended }) {
			j.State = JobEnded
		}
	case StopJob:
		if j.State == JobStopped {
			return nil, refuse("Task %s of volume %s is already stopped", j.ID, v.Name)
		}
		for i := range j.Parts {
			if j.Runs(i) && len(c.Parts) == len(j.Parts) {
				j.Parts[i].Progress = c.Parts[i].Progress
			}
		}
		j.State, j.Paused = JobStopped, false
		return s.withStage(v, j.Leaving, Settled).withJob(v, &j), nil
	case CommitJob:
		if !c.Force && j.State != JobEnded {
			return nil, refuse(StillMigrating)
		}
		return s.withStage(v, j.Leaving, Going).withJob(v, nil), nil
	default:
		return nil, refuse("unknown task operation %s; it may require a newer version of gofs", c.Do)
	}
	return s.withJob(v, &j), nil
}

// startJob begins a job, if the one before is over.
func (s *State) startJob(v *Volume, j *Job) (*State, error) {
	if err := s.mayStart(v, j.Kind); err != nil {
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
		if err := v.CheckSomeStay(j.Leaving); err != nil {
			return nil, err
		}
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

// mayStart refuses a job of this kind for as long as another one has something to do, or to be committed.
func (s *State) mayStart(v *Volume, kind string) error {
	j := s.Jobs[v.Name]
	drained := j != nil && j.Kind == JobDrain && j.State != JobStopped
	switch {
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
	gone := func(b Brick) bool { return b.Stage == Going }
	if c.Replica == v.Replica && (len(c.After) == len(v.Bricks) ||
		slices.Equal(c.After, slices.DeleteFunc(slices.Clone(v.Bricks), gone))) {
		return nil
	}
	return s.CheckNoJob(v)
}

// CheckNoJob refuses while a job relies on the subvolumes of v as they are.
func (s *State) CheckNoJob(v *Volume) error {
	j := s.Jobs[v.Name]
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

// withJob returns a copy of s in which j is the job of v; nil: it has none.
func (s *State) withJob(v *Volume, j *Job) *State {
	next := s.clone()
	next.Jobs = maps.Clone(s.Jobs)
	if next.Jobs == nil {
		next.Jobs = map[string]*Job{}
	}
	if j == nil {
		delete(next.Jobs, v.Name)
	} else {
		next.Jobs[v.Name] = j
	}
	return next
}

// StillMigrating refuses to commit an unfinished drain. It begins as GlusterFS's message does, which scripts match.
const StillMigrating = "use 'force' option as migration is in progress" +
	", but force loses the files that have not moved yet; wait instead"
