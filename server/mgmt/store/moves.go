package store

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/jobkind"
)

// A Move is what a job of that kind does (docs/manual/moves.md). The job's Subject is the brick's ID, and its one part
// belongs to the brick's node.
//
// The new directory is no brick of the volume before FinishMove, so nothing else has to know of it. If the job ends in
// any other way, the directory becomes a Discard. Either way the job goes to the history at once.
type Move struct {
	From   Brick  `json:"from"` // as it was at the start
	To     Brick  `json:"to"`   // the store sets its Device and Size
	Reason string `json:"reason"`
	// Planned says that the pool has begun it by itself, and so may give it up.
	Planned bool `json:"planned,omitempty"`
}

// FinishMove is the ChangeJob.Do that makes the new directory the brick. It is refused unless ChangeJob.Held still
// holds the old one, which has therefore not served since it was copied.
const FinishMove = "finish"

// StartedEvent returns the Command.Events for the start of a move.
func (m *Move) StartedEvent(volume string, at time.Time) []Event {
	return m.event(volume, at, "notice", "move-started", "Moving brick %s of volume %s to %s, because %s.", m.Reason)
}

// FinishedEvent returns those for FinishMove.
func (m *Move) FinishedEvent(volume string, at, began time.Time) []Event {
	return m.event(volume, at, "notice", "move-finished", "Brick %s of volume %s has moved to %s, after %v.",
		max(at.Sub(began), 0).Round(time.Second))
}

// FailedEvent returns those for a move that is given up.
func (m *Move) FailedEvent(volume string, at time.Time, why string) []Event {
	return m.event(volume, at, "warning", "move-failed", "Brick %s of volume %s was not moved to %s: %s.", why)
}

// event formats the old brick, the volume, the new brick and a detail.
func (m *Move) event(volume string, at time.Time, severity, kind, format string, detail any) []Event {
	return []Event{{Time: at, Severity: severity, Kind: kind, Volume: volume, Node: m.From.Host,
		Subject: m.From.Name(), Message: fmt.Sprintf(format, m.From.Name(), volume, m.To.Name(), detail)}}
}

// Moves yields the moves that are under way, with their volumes.
func (s *State) Moves() iter.Seq2[*Volume, *Job] {
	return func(yield func(*Volume, *Job) bool) {
		moving := &State{Volumes: s.Volumes, Jobs: map[string]*Job{}} // so that only these have to be sorted
		for slot, j := range s.Jobs {
			if j.Move != nil {
				moving.Jobs[slot] = j
			}
		}
		moving.AllJobs()(yield)
	}
}

// MoveOf returns the job that is moving a brick of v, or nil.
func (s *State) MoveOf(v *Volume, b Brick) *Job { return s.Job(v.Name, jobkind.Move, b.ID) }

// LastMove returns the newest move of a brick's place that has ended, or nil.
func (s *State) LastMove(v *Volume, b Brick) *Job {
	for _, j := range s.History[v.Name] {
		if j.Move != nil && j.Subject == b.ID {
			return j
		}
	}
	return nil
}

// Index returns where in the list the brick with this identity is, or -1.
func (v *Volume) Index(h Holder) int {
	return slices.IndexFunc(v.Bricks, func(b Brick) bool { return b.Holder() == h })
}

// Target returns the brick that a move is making. Its size follows that of the old one, which may have grown.
func (v *Volume) Target(m *Move) Brick {
	to := m.To
	if i := v.Index(m.From.Holder()); i >= 0 {
		if to.Stage = v.Bricks[i].Stage; v.Provision != nil {
			to.Size = v.Bricks[i].Size
		}
	}
	return to
}

// Moved returns v as it is going to be after a move, and the index of that brick.
func (v *Volume) Moved(m *Move) (*Volume, int) {
	after, i := *v, v.Index(m.From.Holder())
	after.Bricks = slices.Clone(v.Bricks)
	after.Bricks[i] = v.Target(m)
	return &after, i
}

// startMove takes the new directory from the volume's reservation, if that has it.
func (s *State) startMove(v *Volume, c *ChangeJob) (*State, error) {
	if c.New.Move == nil {
		return nil, refuse("A move of volume %s names no brick", v.Name)
	}
	j, m := *c.New, *c.New.Move
	i := v.Index(m.From.Holder())
	if i < 0 || m.To.Holder() != (Holder{m.From.ID, m.From.Disk + 1}) {
		return nil, beingChanged(v.Name)
	}
	for _, b := range v.SetOf(i) {
		if s.MoveOf(v, b) != nil {
			return nil, refuse("Brick %s is being moved, and a set moves one brick at a time; see gofs job list",
				b.Name())
		}
	}
	next, err := s.startJob(v, c)
	if err := cmp.Or(err, s.checkPlace([]Brick{m.To}, 0)); err != nil {
		return nil, err
	}
	if r := s.Reservations[v.Name]; r != nil && len(r.Bricks) == 1 && m.To.placeIn(r.Bricks) == 0 {
		m.To.Device, m.To.Size = r.Bricks[0].Device, r.Bricks[0].Size
		next.Reservations = drop(s.Reservations, v.Name)
	} else if err := s.checkOutsideDevices(m.To); err != nil {
		return nil, err
	}
	j.Move = &m
	return next.withJob(v, &j), nil
}

func (s *State) finishMove(v *Volume, j *Job, c *ChangeJob) (*State, error) {
	old := j.Move.From.Holder()
	if i := v.Index(old); c.Held == "" || v.Bricks[i].Held != c.Held {
		return nil, refuse("Brick %s was started again before its move had ended", v.Bricks[i].Name())
	} else if v.Status != Started { // a snapshot may have been restored since the last round
		return nil, refuse("Volume %s was stopped before the move had ended", v.Name)
	}
	after, i := v.Moved(j.Move)
	after.Undo, after.Starts = 0, v.Starts+1
	after.passOn(old, after.Bricks[i].Holder(), c.Snapshots)
	for _, n := range v.Snapshots {
		if n.Covers(v.SetOf(i)) && !after.Readable(after.Snapshot(n.ID), after.SetOf(i)) && v.Readable(n, v.SetOf(i)) {
			return nil, refuse("The copy of brick %s lacks a snapshot that no other brick has", v.Bricks[i].Name())
		}
	}
	j.Parts[0].Progress = *c.Progress
	j.end(JobEnded, c.At)
	next := s.archived(v, j)
	next.Volumes[v.Name] = after
	next.discard(Discard{Volume: v.Name, VolumeID: v.ID}, v.Bricks[i])
	return next, nil
}

// passOn gives a brick of v, which is a copy, the roles of its predecessor. has are the snapshots on its disk.
func (v *Volume) passOn(from, to Holder, has []uint64) {
	v.Snapshots, v.Rebuilds = slices.Clone(v.Snapshots), slices.Clone(v.Rebuilds)
	for k, n := range v.Snapshots {
		if at := slices.Index(n.Holders, from); at >= 0 && slices.Contains(has, n.ID) {
			n = new(*n)
			n.Holders = slices.Clone(n.Holders)
			v.Snapshots[k], n.Holders[at] = n, to
		}
	}
	for k := range v.Rebuilds {
		if v.Rebuilds[k].To == from {
			v.Rebuilds[k].To = to
		}
	}
}

// abandoned returns a copy of s in which j, which has ended without FinishMove, has given up its directory.
func (s *State) abandoned(v *Volume, j *Job) *State {
	next := s.archived(v, j)
	next.discard(Discard{Volume: v.Name, VolumeID: v.ID, Unused: true}, j.Move.To)
	return next
}

// withoutMoves returns a copy of s in which the moves that have become pointless have failed for a reason. Each
// gets an event, unless at is zero.
func (s *State) withoutMoves(at time.Time, reason string, pointless func(*Volume, *Move) bool) *State {
	next := s.clone()
	for v, j := range s.Moves() {
		if pointless(v, j.Move) {
			j = new(*j)
			j.Parts = slices.Clone(j.Parts)
			j.Parts[0].Progress.Ended, j.Parts[0].Progress.Error = true, reason
			j.end(JobEnded, at)
			if next = next.abandoned(v, j); !at.IsZero() {
				next = next.withEvents(j.Move.FailedEvent(v.Name, at, reason))
			}
		}
	}
	return next
}

// isOvertaken reports whether a change of a volume's bricks ends a move. The pool has chosen its target with regard to
// the other bricks of the set, and has to choose again if those are replaced.
func (m *Move) isOvertaken(before, after *Volume) bool {
	i := after.Index(m.From.Holder())
	return i < 0 || m.Planned && !slices.EqualFunc(before.SetOf(before.Index(m.From.Holder())), after.SetOf(i),
		func(a, b Brick) bool { return a.Holder() == b.Holder() })
}

// unfinishedBricks returns the directories that moves are filling, or have given up.
func (s *State) unfinishedBricks() (list []Brick) {
	for _, j := range s.Jobs {
		if j.Move != nil {
			list = append(list, j.Move.To)
		}
	}
	for _, x := range s.Discards {
		if x.Unused && x.Device == "" { // nobody may name a directory on a device anyway
			list = append(list, x.Brick)
		}
	}
	return list
}
