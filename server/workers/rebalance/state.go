package rebalance

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/gofs/gofs/dht/locate"
	"github.com/gofs/gofs/dht/migrate"
	"github.com/gofs/gofs/internal/durable"
	"github.com/gofs/gofs/protocol/mgmt"
)

// mostProblems is how many files that could not be moved are remembered.
const mostProblems = 100

// state is what was done, and where the walk is. It outlives the process.
type state struct {
	path string

	mu    sync.Mutex
	saved saved     // guarded by mu
	since time.Time // guarded by mu; when this process began to count time
	stale time.Time // guarded by mu; when it was last saved
	// paused: no time is counted, else the time that is left would be told wrongly.
	paused bool            // guarded by mu
	shares map[*share]bool // guarded by mu, as are they; those of the directories that are not counted yet
	large  int             // guarded by mu; how many large files are being copied
}

// share is the progress within one directory, whose files are counted only at its end, possibly hours later.
type share struct {
	files     int // of the directory
	misplaced int // of those
	tried     int // of the misplaced ones

	space, spaceToMove uint64 // as in migrate.Contents
	spaceSeen          uint64 // of space: what saved.SpaceSeen has counted already
}

// beginShare notes that files of a directory are moved from now on.
func (s *state) beginShare(h *share, in *migrate.Contents, misplaced int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*h = share{files: in.Files, misplaced: misplaced, space: in.Space, spaceToMove: in.SpaceToMove}
	if misplaced > 0 {
		s.shares[h] = true
	}
}

// dropShares forgets the directories that will not be counted, since the walk has ended.
func (s *state) dropShares() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.shares)
}

// part returns the part of n that corresponds to the files that have been tried.
func (h *share) part(n uint64) uint64 {
	return uint64(float64(n) * float64(h.tried) / float64(max(h.misplaced, 1)))
}

// countTried counts misplaced files of that directory that have moved, or could not.
func (s *state) countTried(h *share, files int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h.tried += files
	// The counts of a large directory would go with a process that dies. A failure costs no more than these.
	s.saveIfDueLocked()
}

// saved is the state file.
type saved struct {
	mgmt.JobProgress
	// At is the first directory that is not done, as names from the root on. All before it is done: directories are
	// walked in the order of their names. They are bytes, as JSON would spoil a name that is not UTF-8.
	At [][]byte `json:"atBytes"`
	// Pass counts the walks through the whole volume. Another one looks at what was in use.
	Pass int `json:"pass"`
	// Before is how many files had been moved when this pass began.
	Before uint64 `json:"before"`
	// Found is how many files this pass has looked at.
	Found uint64 `json:"found"`
	// Space is how many bytes the files take on the disks, and SpaceSeen how many of these were looked at.
	Space     uint64 `json:"room"`
	SpaceSeen uint64 `json:"roomSeen"`
	// Copying is the part of Took in which large files were copied.
	Copying time.Duration `json:"copying"`
	// Planned is the part of Took in which subtrees were given their homes.
	Planned time.Duration `json:"planned,omitempty"`
	// Idle is how many passes in a row, before this one, have neither moved a file nor failed to.
	Idle int `json:"idle"`
	// Lasting is how many files were not moved for a reason that only a person can take away.
	Lasting uint64 `json:"lasting"`
	// Last is the last file that could not be moved, with the reason.
	Last string `json:"last"`
	// Told is the daemon's last throttle. Without it a process that follows would move files in a pause.
	Told *mgmt.Throttle `json:"told,omitempty"`
}

// loadState reads the state of a job; a file of another job, or none, is a new beginning.
func loadState(path, job string) (*state, error) {
	s := &state{path: path, since: time.Now(), shares: map[*share]bool{}}
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, fmt.Errorf("cannot read the saved progress: %w", err)
	default:
		if err := json.Unmarshal(text, &s.saved); err != nil || s.saved.Job != job {
			s.saved = saved{}
		}
	}
	s.saved.Job = job
	if s.saved.State != mgmt.JobCompleted {
		s.saved.State, s.saved.Error = mgmt.JobRuns, ""
	}
	return s, nil
}

// save writes the state file.
func (s *state) save() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.saveLocked()
}

// saveLocked is save; mu is held.
func (s *state) saveLocked() error {
	s.countTimeLocked()
	s.stale = s.since
	text, err := json.Marshal(&s.saved)
	if err != nil {
		return err
	}
	return durable.WriteFile(s.path, text, 0o600)
}

// countTimeLocked adds to Took what has passed; mu is held.
func (s *state) countTimeLocked() {
	now := time.Now()
	if s.saved.State == mgmt.JobRuns && !s.paused {
		s.saved.Took += now.Sub(s.since)
		if s.large > 0 {
			s.saved.Copying += now.Sub(s.since)
		}
	}
	s.since = now
}

// pause says whether the work is paused from now on.
func (s *state) pause(paused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.countTimeLocked()
	s.paused = paused
}

// keep saves the throttle that the daemon has told.
func (s *state) keep(how mgmt.Throttle) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.saved.Told = &how
	return s.saveLocked()
}

// told is the throttle that the daemon has last told; nil: none.
func (s *state) told() *mgmt.Throttle {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.saved.Told
}

// saveEvery is how much work a process that dies repeats at most. Repeating it costs a look at each directory.
const saveEvery = 5 * time.Second

// arrive notes that all before a directory is done.
func (s *state) arrive(at []string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.saved.At = nil
	for _, name := range at {
		s.saved.At = append(s.saved.At, []byte(name))
	}
	return s.saveIfDueLocked()
}

// saveIfDueLocked is saveLocked, unless that was done a short while ago.
func (s *state) saveIfDueLocked() error {
	if time.Since(s.stale) < saveEvery {
		return nil
	}
	return s.saveLocked()
}

// position returns where the walk was left, and in which pass.
func (s *state) position() (at []string, pass int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range s.saved.At {
		at = append(at, string(name))
	}
	return at, s.saved.Pass
}

// count changes the counters.
func (s *state) count(f func(p *mgmt.JobProgress)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.saved.JobProgress)
}

// wait says why the job is waiting, or that it is not.
func (s *state) wait(why string) { s.count(func(p *mgmt.JobProgress) { p.Waiting = why }) }

// endWait takes a reason back, unless the work in another directory has given one since.
func (s *state) endWait(why string) {
	s.count(func(p *mgmt.JobProgress) {
		if p.Waiting == why {
			p.Waiting = ""
		}
	})
}

// countFound counts files that were looked at. A sum of all passes would show more files than there are. So Scanned is
// the number of the pass that has found the most.
func (s *state) countFound(in *migrate.Contents, h *share) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.saved.SpaceSeen += in.Space - min(h.spaceSeen, in.Space)
	delete(s.shares, h)
	s.saved.Found += uint64(in.Files)
	s.saved.Scanned = max(s.saved.Scanned, s.saved.Found)
}

// problem remembers a file that could not be moved.
func (s *state) problem(path string, err error) {
	s.remark(path, err)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.saved.Last = fmt.Sprintf("%s: %v", path, err)
	if errors.Is(err, locate.ErrTwice) {
		s.saved.Lasting++
	}
}

// remark remembers what a person should know about a file or directory, once.
func (s *state) remark(path string, err error) {
	line := fmt.Sprintf("%s: %v", path, err)
	s.count(func(p *mgmt.JobProgress) {
		if slices.Contains(p.Problems, line) {
			return
		}
		if p.Problems = append(p.Problems, line); len(p.Problems) > mostProblems {
			p.Problems = p.Problems[1:]
		}
	})
}

// leftOver is how many files the walk could not move, and the last of them with the reason. again: another walk may.
func (s *state) leftOver() (files uint64, last string, again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	files = s.saved.Failed + s.saved.Skipped
	return files, s.saved.Last, files > s.saved.Lasting
}

// nextPass begins another walk through the whole volume.
func (s *state) nextPass() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.saved.Idle++; !s.isIdleLocked() {
		s.saved.Idle = 0
	}
	s.saved.At = nil
	s.saved.Pass++
	s.saved.Before, s.saved.Found = s.saved.Files, 0
	s.saved.Failed, s.saved.Skipped, s.saved.Lasting, s.saved.Problems = 0, 0, 0, nil
}

// isIdleLocked reports whether this pass has neither moved a file nor failed to; mu is held.
func (s *state) isIdleLocked() bool {
	return s.saved.Files == s.saved.Before && s.saved.Failed+s.saved.Skipped == 0
}

// isDrained reports whether a drain ends with this pass. Applications can rename files behind the walk, so it takes a
// further pass that finds nothing. It also ends after several passes in which files neither move nor fail; the commit
// then names them.
func (s *state) isDrained() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isIdleLocked() && (s.saved.Pass > 0 && s.saved.Found == 0 || s.saved.Idle+1 >= passes)
}

func (s *state) complete() { s.end(mgmt.JobCompleted, "") }

func (s *state) fail(err error) { s.end(mgmt.JobFailed, err.Error()) }

func (s *state) end(as mgmt.JobState, why string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.countTimeLocked()
	s.saved.State, s.saved.Error, s.saved.Waiting = as, why, ""
}

// isOver reports whether nothing is left to do.
func (s *state) isOver() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.saved.State == mgmt.JobCompleted
}

// progress is what the daemon is told.
func (s *state) progress() *mgmt.JobProgress {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.countTimeLocked()
	p := s.saved.JobProgress
	p.Problems = slices.Clone(p.Problems)
	found := s.saved.Found
	for h := range s.shares {
		found += h.part(uint64(h.files))
	}
	p.Scanned = max(p.Scanned, found)
	if p.State == mgmt.JobRuns {
		p.Left = s.timeLeftLocked(p.Scanned)
	}
	return &p
}
