package store

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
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
	ID    string    `json:"id"`   // UUID
	Kind  string    `json:"kind"` // see package jobkind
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
	// Rate is the speed of an earlier job of the volume, from which a dry run estimates how long the work takes.
	Rate Rate  `json:"rate,omitzero"`
	Move *Move `json:"move,omitempty"` // of a move
	// Trash is set for the jobs that work on the trash.
	Trash *TrashTask `json:"trash,omitempty"`
}

// A TrashTask selects entries of the trash. It is the stored form of mgmt.TrashTask.
type TrashTask struct {
	Path     string    `json:"path,omitempty"`
	To       string    `json:"to,omitempty"`
	Since    time.Time `json:"since,omitzero"`
	Until    time.Time `json:"until,omitzero"`
	MaxBytes uint64    `json:"maxBytes,omitempty"`
	Resume   time.Time `json:"resume,omitzero"`
}

// A TrashCount is the stored form of mgmt.TrashCount.
type TrashCount struct {
	Entries  uint64 `json:"entries"`
	Bytes    uint64 `json:"bytes"`
	Early    uint64 `json:"early,omitempty"`
	ForSpace bool   `json:"forSpace,omitempty"`
}

// slot returns the job's key in State.Jobs. Names of volumes contain no slash.
func (j *Job) slot(volume string) string {
	if jobkind.MovesFiles(j.Kind) {
		return volume
	}
	return volume + "/" + j.Kind + "/" + j.Subject
}

// Job returns the latest job in the slot for a kind and subject, or nil.
func (s *State) Job(volume, kind, subject string) *Job {
	return s.Jobs[(&Job{Kind: kind, Subject: subject}).slot(volume)]
}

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
	// Job is the ID of the job, so that a delayed order is not applied to the next one in its slot.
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

	Split *Split `json:"split,omitempty"` // of UpdateSplit, and of the start of a split

	// FinishMove takes these two, and Progress. Snapshots are those that the new brick has.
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

// jobRules say what the jobs of a kind do to the configuration, besides being recorded in it.
type jobRules struct {
	start  func(*State, *Volume, *ChangeJob) (*State, error)
	orders map[string]jobOrder                // by ChangeJob.Do; they come before those that every job takes
	ended  func(*State, *Volume, *Job) *State // follows each common order that leaves the job inactive; may be nil
}

// A jobOrder carries out a ChangeJob. It may change j, which is a copy.
type jobOrder func(s *State, v *Volume, j *Job, c *ChangeJob) (*State, error)

// rulesOf returns the rules of a kind. Only those that change a volume's bricks or their layout have their own.
func rulesOf(kind string) jobRules {
	switch kind {
	case jobkind.FixLayout, jobkind.Rebalance:
		return jobRules{start: (*State).startRebalance}
	case jobkind.Drain:
		return jobRules{start: (*State).startDrain,
			orders: map[string]jobOrder{StopJob: (*State).stopDrain, CommitJob: (*State).commitDrain}}
	case jobkind.Move:
		return jobRules{start: (*State).startMove, ended: (*State).abandoned,
			orders: map[string]jobOrder{FinishMove: (*State).finishMove}}
	case jobkind.Split:
		return jobRules{start: (*State).startSplit, ended: (*State).withoutSplit,
			orders: map[string]jobOrder{StopJob: (*State).stopSplit, UpdateSplit: (*State).updateSplit}}
	}
	return jobRules{start: (*State).startJob}
}

func (s *State) changeJob(c *ChangeJob) (*State, error) {
	v, err := s.volume(c.Volume)
	if err != nil {
		return nil, err
	} else if c.Do == StartJob {
		return rulesOf(c.New.Kind).start(s, v, c)
	}
	old := s.JobWithID(v.Name, c.Job)
	if old == nil {
		return nil, tooLate(v.Name, c.Job)
	}
	j := *old
	j.Parts = slices.Clone(old.Parts)
	if own := rulesOf(j.Kind).orders[c.Do]; own != nil {
		return own(s, v, &j, c)
	}
	return s.commonOrder(v, &j, c)
}

// tooLate is the refusal of an order for a job that is over.
func tooLate(volume, id string) error {
	return refuse("Task %s of volume %s is no longer active", id, volume)
}

// commonOrder is the jobOrder for what every job takes.
func (s *State) commonOrder(v *Volume, j *Job, c *ChangeJob) (*State, error) {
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
	case PassPart, ReportJob:
		if c.Part >= len(j.Parts) || !j.Runs(c.Part) {
			return nil, refuse("This part of task %s is no longer running", j.ID)
		} else if c.Do == ReportJob {
			j.Parts[c.Part].Progress = *c.Progress
		} else {
			j.Parts[c.Part].Passed = true
			j.Parts = append(j.Parts, c.Parts...)
		}
		if !slices.ContainsFunc(j.Parts, func(p Part) bool { return !p.Passed && !p.Progress.Ended }) {
			j.end(JobEnded, c.At)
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
		j.end(JobStopped, c.At)
	default:
		return nil, refuse("unknown task operation %s; it may require a newer version of gofs", c.Do)
	}
	if ended := rulesOf(j.Kind).ended; ended != nil && !j.Active() {
		return ended(s.withJob(v, j), v, j), nil
	}
	return s.withJob(v, j), nil
}

func (j *Job) end(state JobState, at time.Time) {
	if j.Active() {
		j.Ended = at
	}
	j.State, j.Paused = state, false
}

// startJob puts a job in its slot, unless the one there is still active.
func (s *State) startJob(v *Volume, c *ChangeJob) (*State, error) {
	j := c.New
	if v.Status != Started {
		return nil, refuse("Volume %s needs to be started for a %s", v.Name, j.Kind)
	}
	if previous := s.Jobs[j.slot(v.Name)]; previous != nil && previous.Active() {
		return nil, refuse("A %s of volume %s is already in progress; see gofs job list", j.Kind, v.Name)
	} else if previous != nil {
		s = s.archived(v, previous)
	}
	return s.withJob(v, j), nil
}

// withJob returns a copy of s with j in its slot.
func (s *State) withJob(v *Volume, j *Job) *State {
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
