package brickproc

import (
	"context"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gofs/gofs/internal/sleep"
	"github.com/gofs/gofs/server/child"
)

// A supervision keeps one process running: a brick's, or the heal daemon's. One goroutine runs Supervisor.supervise.
type supervision struct {
	spec  Spec
	gone  chan struct{} // closed when the supervision has ended; the brick has no process then
	woken chan struct{} // holds a token: look again now
	// taken is how many starts in a row found the port taken since it was given. Only supervise's goroutine uses it.
	taken int

	mu      sync.Mutex
	wanted  bool          // guarded by mu
	state   State         // guarded by mu
	changed chan struct{} // guarded by mu; closed at the next change of state
}

func newSupervision(spec Spec) *supervision {
	return &supervision{spec: spec, gone: make(chan struct{}), woken: make(chan struct{}, 1),
		changed: make(chan struct{})}
}

// want sets whether the brick should run.
func (k *supervision) want(yes bool) {
	k.mu.Lock()
	same := k.wanted == yes
	k.wanted = yes
	k.mu.Unlock()
	if !same || !yes {
		k.wake()
	}
}

func (k *supervision) isWanted() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.wanted
}

func (k *supervision) wake() {
	select {
	case k.woken <- struct{}{}:
	default:
	}
}

// forgetFailure makes a failed start count as not tried yet.
func (k *supervision) forgetFailure() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.state.failed = false
}

// now returns the state and a channel that is closed when it changes.
func (k *supervision) now() (State, <-chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.state, k.changed
}

func (k *supervision) set(s State) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.state = s
	close(k.changed)
	k.changed = make(chan struct{})
}

// supervise finds or starts the brick, watches it, and starts it again when it has ended. It returns when the brick is
// not wanted any more and has ended, or when the Supervisor closes.
func (s *Supervisor) supervise(k *supervision) {
	log := s.cfg.Log.With("vol", k.spec.Volume, "brick", k.spec.Path)
	backoff := sleep.Doubling(leastBackoff, mostBackoff)
	pause := backoff.NextBackOff()
	for s.ctx.Err() == nil {
		p, err := s.find(&k.spec)
		switch {
		case err != nil:
			// Neither found nor known to be dead: starting a second one could do harm.
			k.set(State{Reason: err.Error(), failed: true})
		case p != nil:
			log.Info("found the running brick", "pid", p.pid)
		case !k.isWanted():
			if k.spec.Role == child.Rebalance { // each job has files of its own, which would pile up
				s.removeRunFiles(&k.spec)
			}
			s.remove(k)
			return
		default:
			p, err = s.start(&k.spec)
			if err != nil {
				k.set(State{Reason: err.Error(), failed: true})
			} else {
				log.Info("started the brick", "pid", p.pid, "port", p.port)
			}
		}
		if err != nil {
			log.Error("cannot run the brick", "error", err)
		} else {
			began := time.Now()
			s.watch(k, p)
			if s.ctx.Err() != nil {
				return
			}
			if time.Since(began) >= lastingFrom {
				backoff.Reset()
				pause = backoff.NextBackOff()
			}
			if k.taken > 0 && k.isWanted() {
				continue
			}
			now, _ := k.now()
			if k.isWanted() {
				log.Warn("the brick is not running; it will be restarted", "reason", now.Reason, "in", pause)
			} else {
				log.Info("the brick has stopped")
			}
		}
		if (k.isWanted() || err != nil) && !s.pause(k, pause) { // else a lasting error would fill the log
			return
		}
		pause = backoff.NextBackOff()
	}
}

// remove ends a supervision whose brick has no process and is not wanted. If the brick is wanted again since, a new
// supervision begins.
func (s *Supervisor) remove(k *supervision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.supervised[k.spec.Path] == k {
		delete(s.supervised, k.spec.Path)
	}
	k.set(State{})
	close(k.gone)
	if k.isWanted() && s.ctx.Err() == nil {
		next := newSupervision(k.spec)
		next.want(true)
		s.supervised[k.spec.Path] = next
		s.wg.Go(func() { s.supervise(next) })
	}
}

// pause waits before the next start; false if the Supervisor closed.
func (s *Supervisor) pause(k *supervision, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-k.woken:
	case <-s.ctx.Done():
		return false
	}
	return true
}

// watch waits until process p has ended or the Supervisor is closed. It stops the process when the brick is not wanted.
// The state is then that of a dead brick.
func (s *Supervisor) watch(k *supervision, p *process) {
	k.set(State{PID: p.pid, Port: 0, Reason: "starting"})
	ctx, cancel := context.WithCancel(s.ctx)
	type end struct {
		how string
		err error
	}
	ended := make(chan end, 1)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		how, err := p.wait(ctx)
		ended <- end{how, err}
	})
	var asking sync.WaitGroup
	asking.Go(func() { s.awaitServing(ctx, k, p) })
	defer asking.Wait()
	defer cancel() // first, so that both end
	var deadline <-chan time.Time
	for {
		if !k.isWanted() && deadline == nil {
			if err := p.signal(syscall.SIGTERM); err == nil || p.shared != "" { // that one is asked again
				deadline = time.After(graceful)
			}
		}
		select {
		case e := <-ended:
			cancel()
			asking.Wait() // it must not say Online after this
			if e.err == nil {
				now, _ := k.now()
				k.set(k.ended(reasonOf(s.cfg.RunDir, &k.spec, "the process "+e.how), now.Online))
			}
			if e.err != nil && s.ctx.Err() == nil {
				k.set(State{Reason: e.err.Error(), failed: true})
			}
			return
		case <-deadline:
			s.cfg.Log.Warn("the brick did not stop; killing it", "brick", k.spec.Path, "pid", p.pid)
			p.signal(syscall.SIGKILL)
			deadline = nil
		case <-k.woken:
		case <-s.ctx.Done():
			return
		}
	}
}

// portTries is how many ports may turn out to be taken before a start has failed.
const portTries = 5

// ended is the state of a brick whose process has ended. served tells whether it served before. A port that was free
// when it was given may be taken by the time the brick listens. Then the start does not count as failed, and the next
// one gets another port.
func (k *supervision) ended(reason string, served bool) State {
	if !served && k.taken < portTries && strings.Contains(reason, syscall.EADDRINUSE.Error()) {
		k.taken++
		return State{Reason: reason}
	}
	k.taken = 0
	return State{Reason: reason, failed: !served}
}

// awaitServing asks the brick until it says that it serves. It has all the time it needs: a
// brick that repairs itself at start is not killed for that.
func (s *Supervisor) awaitServing(ctx context.Context, k *supervision, p *process) {
	backoff := sleep.Doubling(5*time.Millisecond, time.Second)
	for {
		r, err := s.ask(ctx, &k.spec)
		if ctx.Err() != nil {
			return
		}
		if err == nil && r.Serving && r.PID == p.pid {
			if k.spec.Role == child.Brick && p.port == 0 && s.cfg.Listen != "" && s.cfg.Ports.Free(r.Port) {
				// An earlier daemon started it with another --address, where clients no longer look for it.
				err := p.signal(syscall.SIGTERM)
				s.cfg.Log.Warn("restarting a brick that listens on an old address", "brick", k.spec.Path, "error", err)
				return
			}
			if k.spec.Role != child.Brick {
				// It has none.
			} else if err := s.cfg.Ports.Keep(k.spec.Path, r.Port); err != nil {
				s.cfg.Log.Error("cannot record a brick's port", "brick", k.spec.Path, "error", err)
			}
			k.set(State{Online: true, PID: p.pid, Port: r.Port})
			return
		}
		if sleep.For(ctx, backoff.NextBackOff()) != nil {
			return
		}
	}
}
