package tuning

import (
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// followAfter is how many answers in a row have to be for one thread before that is followed.
	followAfter = 16
	// pauseCounts is how many of these a pause takes back. Example: a program that syncs each write is not followed.
	pauseCounts = 2
	// moveEvery is how often the followed thread's processor is looked up.
	moveEvery = time.Millisecond
	// rescueAfter is when a thread that is still under SCHED_IDLE gets its usual policy back. It is above moveEvery.
	rescueAfter = 3 * time.Millisecond

	// quickAnswer is how long a program may keep the processor after an answer. A longer time counts as lost.
	quickAnswer = 200 * time.Microsecond
	// answerSaves is about what a quick answer saves, and mostSaved how much loss such answers can make up for.
	answerSaves = 10 * time.Microsecond
	mostSaved   = 5 * time.Millisecond
	// restFactor is how many times as long as a loss the rest after it takes, up to longestRest.
	restFactor  = 20
	longestRest = 10 * time.Second
)

// Follower answers a busy program on that program's own processor. Program and mount never run at the same time, yet
// Linux gives each an idle processor. Each answer then has to wake one, which takes longer than most requests do.
//
// Linux takes a processor for idle if only threads with the policy SCHED_IDLE run there. So the mount's thread moves to
// the program's processor, and has that policy while it writes the answer. The program's settings are not touched.
//
// Under that policy other work could keep the thread from running for a second. Three rules bound the harm:
//
//   - The thread runs no Go code meanwhile, so the runtime can go on with another one (writeAsIdle).
//   - A timer gives it its usual policy back (rescue).
//   - When more time was lost than saved, no program is followed for a while (balance).
//
// It is safe for concurrent use.
type Follower struct {
	raw    syscall.RawConn
	on     bool
	writer atomic.Int32 // the id of the thread that may be under SCHED_IDLE; 0: none

	rescuer *time.Timer // calls rescue; set before the first Answer

	mu      sync.Mutex // held by the one goroutine that answers; guards what follows
	balance balance
	moved   time.Time // when the followed thread's processor was looked up last
}

// NewFollower writes to the file behind raw. It follows no program if the process could not leave SCHED_IDLE again.
func NewFollower(raw syscall.RawConn) *Follower {
	f := &Follower{raw: raw, on: Follow.On() && runtime.NumCPU() > 1 && mayLeaveIdle()}
	f.rescuer = time.AfterFunc(time.Hour, f.rescue)
	f.rescuer.Stop()
	return f
}

// Answer is write(2) of an answer that the thread with this id waits for; 0: none, or an unknown one. If that thread is
// not followed, nothing is done, and the caller has to write p.
func (f *Follower) Answer(p []byte, thread uint32) (followed bool, err error) {
	if !f.on || thread == 0 || !f.mu.TryLock() {
		return false, nil
	}
	defer f.mu.Unlock()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	began := time.Now()
	if !f.balance.follows(thread, began) || !hasUsualPolicy() {
		return false, nil
	}
	moves := began.Sub(f.moved) > moveEvery
	if moves {
		f.moved = began
		f.rescuer.Reset(rescueAfter) // for all answers until the next move
	}
	err = f.write(p)
	if moves { // not before the answer: see moveTo
		moveTo(thread)
	}
	f.balance.note(began, time.Since(began))
	return true, err
}

// write is writeAsIdle where rescue finds it. mu is held, and the goroutine is locked to its thread.
func (f *Follower) write(p []byte) error {
	f.writer.Store(int32(syscall.Gettid()))
	defer f.writer.Store(0)
	var errno syscall.Errno
	err := f.raw.Control(func(fd uintptr) { errno = writeAsIdle(fd, &p[0], len(p)) })
	if err == nil && errno != 0 {
		return errno
	}
	return err
}

// rescue ends SCHED_IDLE for the thread that writes. Else a busy processor could keep its answer back for long. The
// thread may not have that policy yet, so rescue comes again until the answer is over.
func (f *Follower) rescue() {
	if f.mu.TryLock() {
		f.mu.Unlock()
		return
	}
	if thread := f.writer.Load(); thread != 0 {
		setPolicy(uintptr(thread), usualPolicy)
	}
	f.rescuer.Reset(rescueAfter)
}

// balance says which answers follow their program. The zero value is ready.
type balance struct {
	thread    uint32        // that the last answer was for
	answered  time.Time     // when that was
	inRow     int           // how many answers were for it, less pauseCounts for each pause
	saved     time.Duration // by quick answers, less what slow ones have lost
	restUntil time.Time
}

// follows reports whether an answer for a thread follows that, and counts it.
func (b *balance) follows(thread uint32, now time.Time) bool {
	switch {
	case thread != b.thread:
		b.inRow = 0
	case now.Sub(b.answered) > quickAnswer: // the mount may have slept, and woken up on any processor
		b.inRow = max(b.inRow-pauseCounts, 0)
	default:
		b.inRow = min(b.inRow+1, 2*followAfter)
	}
	b.thread, b.answered = thread, now
	return b.inRow >= followAfter && now.After(b.restUntil)
}

// note is called after an answer that has followed. took is until the mount's thread ran again.
func (b *balance) note(began time.Time, took time.Duration) {
	if took < quickAnswer {
		b.saved = min(b.saved+answerSaves, mostSaved)
		return
	}
	lost := max(took-b.saved, 0)
	b.saved = max(b.saved-took, 0)
	b.restUntil = began.Add(took + min(restFactor*lost, longestRest))
}
