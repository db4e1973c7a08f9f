package posix

import (
	"sync"
	"time"
)

// A flush takes as long for many files as for one. But the kernel begins one as soon as the first sync asks, so four
// programs that each save a file after another fall out of step, and each waits for the flushes of the other three.
//
// So on a slow disk, syncs go in groups, whose members make their system calls at the same moment:
//
//  1. A sync waits until the running group has ended. Data that it wrote meanwhile would prolong that one's flushes.
//  2. It writes its file's data. If that takes long, groups go ahead without it.
//  3. It joins the next group. That waits briefly for as many members as there were syncs when the last one ended,
//     since programs that have just been answered tend to come back. A program that syncs alone never waits.
//
// Only the moment of each call changes. None stands for another, and each has its own result.
const (
	// slowSync is how long groups must take to be worth a timer.
	slowSync = 2 * time.Millisecond
	// longestTurn bounds step 1, so that a sync that takes long does not hold up those that need not.
	longestTurn = 100 * time.Millisecond
	// longestGathering bounds step 3, as does the time that a group takes.
	longestGathering = 30 * time.Millisecond
	// mostSkipped bounds how many groups do without that wait. Each time in a row that it is in vain, more do.
	mostSkipped = 64
)

// syncGroups is safe for concurrent use. The zero value is ready.
type syncGroups struct {
	mu      sync.Mutex    // guards all, and the groups
	typical time.Duration // the moving average of how long a group takes
	running *syncGroup    // nil if there is none, or it has had its turn
	next    *syncGroup    // nil if no sync has joined it yet
	timer   *time.Timer   // ends the turn of running, or else the gathering of next

	// Of the last group that has had its turn:
	ended    time.Time
	expected int // its members, and those that waited for it

	skips, nextSkips int // see mostSkipped
}

type syncGroup struct {
	members, done int
	waiting       int // syncs in step 1
	begin, end    chan struct{}
	began         time.Time
}

// do calls write, and if that succeeds, sync as a member of a group.
func (s *syncGroups) do(write, sync func() error) error {
	s.awaitTurn()
	if err := write(); err != nil {
		return err
	}
	g := s.join()
	defer s.leave(g)
	<-g.begin
	return sync()
}

func (s *syncGroups) awaitTurn() {
	s.mu.Lock()
	g := s.running
	if g != nil {
		g.waiting++
	}
	s.mu.Unlock()
	if g != nil {
		<-g.end
	}
}

func (s *syncGroups) join() *syncGroup {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		s.next = &syncGroup{begin: make(chan struct{}), end: make(chan struct{})}
	}
	g := s.next
	if g.members++; s.running != nil {
		s.running.waiting++
	}
	s.advance()
	return g
}

func (s *syncGroups) leave(g *syncGroup) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g.done++; g.done == g.members {
		s.typical += (min(time.Since(g.began), longestTurn) - s.typical) / 8
		s.advance()
	}
}

// advance ends the turn of the running group and begins the next, as far as that is due. mu is held.
func (s *syncGroups) advance() {
	if g := s.running; g != nil {
		if g.done < g.members && s.waitsUntil(g.began.Add(min(4*s.typical, longestTurn))) {
			return
		}
		s.running, s.ended, s.expected = nil, time.Now(), g.members+g.waiting
		close(g.end)
	}
	g := s.next
	switch {
	case g == nil:
		return
	case s.expected <= 1:
	case g.members >= s.expected:
		s.skips, s.nextSkips = 0, 0
	case s.skips > 0:
		s.skips--
	case s.waitsUntil(s.ended.Add(min(s.typical, longestGathering))):
		return
	default:
		s.skips, s.nextSkips = s.nextSkips, min(2*s.nextSkips+1, mostSkipped)
	}
	s.next, g.began = nil, time.Now()
	if close(g.begin); s.waitsUntil(g.began.Add(min(4*s.typical, longestTurn))) {
		s.running = g
	}
}

// waitsUntil reports whether it is worth waiting for a moment, and if so has advance called then. mu is held.
func (s *syncGroups) waitsUntil(t time.Time) bool {
	wait := time.Until(t)
	switch {
	case s.typical < slowSync || wait <= 0:
		return false
	case s.timer != nil:
		s.timer.Reset(wait)
	default:
		s.timer = time.AfterFunc(wait, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.advance()
		})
	}
	return true
}
