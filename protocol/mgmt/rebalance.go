package mgmt

import "time"

// AskRebalance is what the daemon asks a node's rebalance process of one volume.
var (
	AskRebalance = Method[None, *JobProgress]{"rebalance", Root}
	// AskThrottle changes how much the process may disturb programs.
	AskThrottle = Method[Throttle, None]{"rebalance throttle", Root}
)

// RebalanceKind says what a rebalance process does.
type RebalanceKind string

const (
	// FixLayout gives each subvolume its range of each directory, and moves no file.
	FixLayout RebalanceKind = "fix-layout"
	// Rebalance also moves files to where their names belong.
	Rebalance RebalanceKind = "rebalance"
	// Drain moves everything away from the subvolumes that the volfile's decommissioned-bricks lists.
	Drain RebalanceKind = "drain"
	// TreeCheck finds the directories that are not in the same place on all subvolumes, and repairs them. It is the
	// part of heal full that spans sets.
	TreeCheck RebalanceKind = "tree-check"
)

// Throttle is how much a rebalance may disturb programs.
type Throttle struct {
	Mode           string `json:"mode"`           // lazy, normal or aggressive, as option cluster.rebal-throttle
	BytesPerSecond uint64 `json:"bytesPerSecond"` // 0: no limit
	Paused         bool   `json:"paused"`
}

// JobState is how far a rebalance process is.
type JobState string

const (
	JobWaits     JobState = "waits" // for what Waiting says
	JobRuns      JobState = "runs"
	JobPaused    JobState = "paused"
	JobCompleted JobState = "completed"
	JobFailed    JobState = "failed" // for the reason in Error
)

// JobProgress is what one node's process has done of a job, also before it was last started. Jobs of
// other kinds report in the same terms, with Files and Bytes counting what they have processed.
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
	Total   uint64 `json:"total"`
	Waiting string `json:"waiting"`
	Error   string `json:"error"`
	// Problems are the last files that could not be moved, each with the reason.
	Problems []string `json:"problems"`
	// Cursor is where a brick resumes its part of a job. Only the code for that kind of job interprets it.
	Cursor string `json:"cursor,omitempty"`
}

// TimeLeft is JobProgress.Left for work that goes on at its pace so far: done of all has taken so long. Both are
// in one unit, such as files or bytes. The result is 0 if nothing is done yet, or nothing is left.
func TimeLeft(took time.Duration, done, all uint64) time.Duration {
	if done == 0 || all <= done {
		return 0
	}
	return time.Duration(float64(took) * float64(all-done) / float64(done))
}

// OutgrownReq is the request of MoveOutgrown.
type OutgrownReq struct {
	Volume string `json:"volume"`
	GFID   string `json:"gfid"`
	Need   uint64 `json:"need"` // bytes by which the file is about to grow
}
