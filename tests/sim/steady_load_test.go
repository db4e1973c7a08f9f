package sim

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gofs/gofs/xlators/fop"
)

// A steadyLoad is what a program repeats without pause. In the commands, # stands for the number of the repetition.
type steadyLoad struct {
	name     string
	commands []string
}

func steadyLoads() []steadyLoad {
	return []steadyLoad{
		{"saves", []string{"touch a/new#", "write a/new# text", "mv a/new# a/saved#"}},
		{"saves of one file", []string{"touch a/new", "write a/new text#", "mv a/new a/saved"}},
		{"lock files", []string{"touch a/lock", "rm a/lock"}},
		{"directories", []string{"mkdir a/d#", "touch a/d#/f", "rm a/d#/f", "rmdir a/d#"}},
		{"writes", []string{"write a/log a-longer-text-than-a-short-file-has-#"}},
		{"deliveries", []string{"touch a/new#", "write a/new# text", "mv a/new# b/mail#"}},
	}
}

// once runs repetition n, and returns the longest that a command has taken.
func (l steadyLoad) once(s *sim, m *client, n int) (longest time.Duration) {
	for _, command := range l.commands {
		began := time.Now()
		if err := s.resolve(m, strings.ReplaceAll(command, "#", fmt.Sprint(n)))(); err != nil {
			s.t.Errorf("%s: %v", command, err)
		}
		longest = max(longest, time.Since(began))
	}
	return longest
}

// isBlamed reports whether a brick blames another for any inode.
func (s *sim) isBlamed() bool {
	for _, l := range s.clinks {
		if r, err := l.Brick().Pending(ctx, &fop.PendingReq{Req: req()}); err != nil || r.Count > 0 {
			return true
		}
	}
	return false
}

// healBeside has a brick miss some repetitions, and heals it while the program goes on. It returns the longest that a
// command has taken meanwhile.
func (l steadyLoad) healBeside(s *sim, missed int) (longest time.Duration) {
	const crawls = 4
	s.latency = 2 * time.Millisecond
	m, healer := s.connect(0), s.healer(950)
	defer m.Close()
	s.do(m, "mkdir a", "mkdir b", "touch a/log")
	s.whileOffline(m, 1, func() {
		for n := range missed {
			l.once(s, m, n)
		}
	})

	var stop atomic.Bool
	var program sync.WaitGroup
	program.Go(func() {
		for n := missed; !stop.Load(); n++ {
			longest = max(longest, l.once(s, m, n))
		}
	})
	for n := 0; s.isBlamed(); n++ {
		if n == crawls {
			s.t.Errorf("%d inodes are pending after %d crawls", len(s.pending(healer)), n)
			break
		}
		s.healPending(healer)
	}
	stop.Store(true)
	program.Wait()
	time.Sleep(3 * time.Second)
	s.healAll()
	s.checkEqual(0)
	return longest
}

func TestHealedUnderSteadyLoad(t *testing.T) {
	for _, volume := range []string{"arbiter", "disperse 4+2"} {
		for _, load := range steadyLoads() {
			t.Run(volume+", "+load.name, func(t *testing.T) {
				script(t, kind(volume), func(s *sim) { load.healBeside(s, 150) })
			})
		}
	}
}

// The round that keeps the program out has only the last few names to heal. So the program waits no longer than for
// one batch, which takes 3 s of the virtual clock because the simulation's links send its requests one by one.
func TestLastRoundIsShort(t *testing.T) {
	skipIfShort(t)
	script(t, kind("arbiter"), func(s *sim) {
		if longest := steadyLoads()[0].healBeside(s, 1000); longest > 5*time.Second {
			t.Errorf("the program has waited for %v", longest)
		}
	})
}
