package mgmt

import "time"

// Long work on volumes.
var (
	// VolumeRebalance begins, changes or shows the rebalance of a volume.
	VolumeRebalance = Method[RebalanceReq, *Job]{"volume rebalance", Root}
	// JobList lists the latest job of each kind, for one volume or for all. Healing is listed like a job.
	JobList = Method[NameReq, []Job]{"job list", Root}
	// JobHistory lists the jobs that have ended, for one volume or for all, newest first.
	JobHistory = Method[NameReq, []Job]{"job history", Root}
	// JobControl pauses, resumes or stops a job of any kind.
	JobControl = Method[JobReq, *Job]{"job control", Root}
	// AskWork has a brick start or continue its part of a job, and returns its progress. The daemon repeats it every
	// second. A brick that is no longer asked suspends the work, so a stopped job needs no message.
	AskWork = Method[Work, *JobProgress]{"work", Root}
	// MemberParts asks a node how far its parts of a job are, by their numbers.
	MemberParts = Method[PartsReq, map[int]*JobProgress]{"peer parts", Members}
	// MemberLeft asks a node for names of files that its bricks still hold, and of directories that get new ones there.
	MemberLeft = Method[LeftReq, []string]{"peer left", Members}
	// MemberDirectory asks a node whether a path of a volume is a directory.
	MemberDirectory = Method[DirectoryReq, bool]{"peer directory", Members}
	// MemberSize asks a node how many bytes its bricks hold.
	MemberSize = Method[LeftReq, map[string]uint64]{"peer size", Members}
)

// JobReq is the request of JobControl.
type JobReq struct {
	Name string `json:"name"` // of the volume
	Job  string `json:"job"`  // its ID or its Title
	What string `json:"what"` // OrderPause, OrderResume, OrderStop, or OrderStatus with an ID
}

// Work is a brick's part of a job.
type Work struct {
	Job      string   `json:"job"` // UUID
	Kind     string   `json:"kind"`
	Subject  string   `json:"subject,omitempty"`
	Throttle Throttle `json:"throttle"`
	// From is the progress that the pool has recorded. A brick that does not know the job continues from there.
	From JobProgress `json:"from"`
}

// Throttle is how much a job may disturb programs.
type Throttle struct {
	Mode           string `json:"mode"`           // lazy, normal or aggressive, as option cluster.rebal-throttle
	BytesPerSecond uint64 `json:"bytesPerSecond"` // 0: no limit
	Paused         bool   `json:"paused"`
}

// JobState is how far a job, or a part of it, has come.
type JobState string

const (
	JobWaits     JobState = "waits" // for what Waiting says
	JobRuns      JobState = "runs"
	JobPaused    JobState = "paused"
	JobCompleted JobState = "completed"
	JobFailed    JobState = "failed" // for the reason in Error
)

// JobProgress is what one node's process has done of a job, also before it was last started. The fields
// are described for a rebalance. In other jobs, Files and Bytes count what has been processed.
type JobProgress struct {
	Job     string        `json:"job"` // its UUID
	State   JobState      `json:"state"`
	Files   uint64        `json:"files"`   // moved
	Bytes   uint64        `json:"bytes"`   // in them
	Scanned uint64        `json:"scanned"` // files looked at
	Failed  uint64        `json:"failed"`
	Skipped uint64        `json:"skipped"` // in use, or no space where they belong
	Layouts uint64        `json:"layouts"` // directories that got new ranges
	Took    time.Duration `json:"took"`
	// Left is how long it will take, as far as can be told; 0: not known.
	Left time.Duration `json:"left"`
	// Total is how many files there are to look at on this node's bricks; 0: not known.
	Total uint64 `json:"total"`
	// TotalBytes is about how many bytes a move has to copy; 0: not known.
	TotalBytes uint64 `json:"totalBytes,omitempty"`

	// Planning counts the visits to directories while the job decides where subtrees go. It is 0 once files can move.
	Planning uint64 `json:"planning,omitempty"`

	Waiting string `json:"waiting"`
	Error   string `json:"error"`
	// Problems are the last files that could not be moved, each with the reason.
	Problems []string `json:"problems"`
	// Cursor is where a brick resumes its part of a job. Only the code for that kind of job interprets it.
	Cursor string `json:"cursor,omitempty"`
	// Trash is set by a purge that has gone through the whole trash.
	Trash *TrashCount `json:"trash,omitempty"`
}

// FileCost is how many bytes could be read in the time that it takes to get to a file. It lets TimeLeft count both.
const FileCost = 128 << 10

// TimeLeft is JobProgress.Left for work that goes on at its pace so far: done of all has taken so long. Both are
// in one unit, such as files or bytes. The result is 0 if nothing is done yet, or nothing is left.
func TimeLeft(took time.Duration, done, all uint64) time.Duration {
	if done == 0 || all <= done {
		return 0
	}
	return time.Duration(float64(took) * float64(all-done) / float64(done))
}

// RebalanceReq is volume rebalance.
type RebalanceReq struct {
	Name string `json:"name"`
	What string `json:"what"` // one of the Order constants
	// Mode and BytesPerSecond are of OrderThrottle. "": the mode stays.
	Mode           string `json:"mode,omitempty"`
	BytesPerSecond uint64 `json:"bytesPerSecond,omitempty"`
	// Directory and DryRun are of OrderStart and OrderFixLayout. The directory is a path from the volume's root.
	Directory string `json:"directory,omitempty"`
	DryRun    bool   `json:"dryRun,omitempty"`
}

// Values of RebalanceReq.What.
const (
	OrderFixLayout = "fix-layout"
	OrderStart     = "start"
	OrderStop      = "stop"
	OrderStatus    = "status"
	OrderWatch     = "watch" // is OrderStatus also of bricks that are drained
	OrderPause     = "pause"
	OrderResume    = "resume"
	OrderThrottle  = "throttle"
)

// Job is long work on a volume.
type Job struct {
	Volume string    `json:"volume"`
	ID     string    `json:"id,omitempty"` // UUID; healing has none
	Kind   string    `json:"kind"`         // such as Rebalance or JobScrub
	Began  time.Time `json:"began,omitzero"`
	Ended  time.Time `json:"ended,omitzero"`
	// Subject tells apart jobs of one kind that run side by side.
	Subject string `json:"subject,omitempty"`
	// State is one of JobState, or JobStopped.
	State JobState `json:"state"`
	// Waiting says what the job waits for.
	Waiting string `json:"waiting,omitempty"`
	// From and To are the host:path of a brick that moves, before and after.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
	// Bricks are those that are drained, host:path.
	Bricks []string  `json:"bricks,omitempty"`
	Nodes  []JobNode `json:"nodes,omitempty"`
	Total  JobNode   `json:"total,omitzero"` // of all nodes
	// Directory is the only one that is rebalanced, with all below it; "": the whole volume.
	Directory string `json:"directory,omitempty"`
	// DryRun: nothing is changed. Files and Bytes are those that would move, and Estimate is how long that would take.
	DryRun   bool          `json:"dryRun,omitempty"`
	Estimate time.Duration `json:"estimate,omitempty"`
	// Measured: the estimate is from the rates of an earlier rebalance of the volume.
	Measured bool `json:"measured,omitempty"`
}

// Title is what listings and commands call the job within its volume.
func (j *Job) Title() string {
	if j.Subject == "" {
		return j.Kind
	}
	return j.Kind + ":" + j.Subject
}

// MovesBrick reports whether the job is a move.
func (j *Job) MovesBrick() bool { return j.From != "" }

// JobStopped is the state of a job that was stopped before its end.
const JobStopped JobState = "stopped"

// JobNode is what one node has done of a job.
type JobNode struct {
	Host   string `json:"hostname,omitempty"` // localhost for the daemon's own
	NodeID string `json:"node,omitempty"`
	// PassedTo names the nodes that took over this node's work when it was lost. Its own row counts as completed then.
	PassedTo []string `json:"passedTo,omitempty"`
	JobProgress
}

// PartsReq names a volume's job.
type PartsReq struct {
	Volume string `json:"volume"`
	Job    string `json:"job"`
}

// DirectoryReq names a path of a volume.
type DirectoryReq struct {
	Volume string `json:"volume"`
	Path   string `json:"path"`
}

// LeftReq names bricks of a volume by their IDs.
type LeftReq struct {
	Volume string   `json:"volume"`
	Bricks []string `json:"bricks"`
}
