package trail

import "github.com/gofs/gofs/internal/assert"

// These functions restate the package's invariants for test builds.

// assertInOrder is called for each of the brick's answers.
func (x *Queue) assertInOrder(s *step) {
	assert.That(s.number > x.answered, "trail Q1")
	x.answered = s.number
}

// queuedSoFar returns the argument for assertDone.
func (x *Queue) queuedSoFar() uint64 {
	if !assert.On() {
		return 0
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.added
}

// assertDone is called before a request is sent that has not been queued, and was made after so many steps.
func (x *Queue) assertDone(earlier uint64) {
	if !assert.On() {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	assert.That(len(x.steps) == 0 || x.steps[0].number > earlier, "trail Q2")
}

// assertEjected is called before these steps let later requests go ahead.
func (x *Queue) assertEjected(done []*step) {
	for _, s := range done {
		assert.That(!s.failed || x.Session() != s.q.Header().Session, "trail Q3")
	}
}
