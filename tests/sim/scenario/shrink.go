package scenario

import (
	"context"
	"slices"
)

// Shrink removes as much from a failing scenario as it can while fails remains true. It returns when no single step or
// option can be removed, or when ctx ends.
//
// Any subset of the steps is a valid scenario, because the simulation skips an operation whose file does not exist.
// The remaining steps keep their times, so they still meet the same faults.
func Shrink(ctx context.Context, sc Scenario, fails func(Scenario) bool) Scenario {
	s := shrinker{best: sc, fails: func(sc Scenario) bool { return ctx.Err() == nil && fails(sc) }}
	for s.progress = true; s.progress; {
		s.progress = false
		s.dropTail()
		s.dropGroups(func(s Step) string { return string(s.Actor) })
		s.dropGroups(func(s Step) string { return s.Actor.Kind() + " " + s.Verb })
		s.dropRanges()
		s.dropOptions()
	}
	return s.best
}

type shrinker struct {
	best     Scenario
	fails    func(Scenario) bool
	progress bool
}

// try keeps these steps if the scenario still fails with them.
func (s *shrinker) try(steps []Step) bool {
	candidate := s.best
	if candidate.Steps = steps; !s.fails(candidate) {
		return false
	}
	s.best, s.progress = candidate, true
	return true
}

// dropTail bisects for a short prefix that fails. This comes first because it cannot disturb the timing of a race.
func (s *shrinker) dropTail() {
	for low := 0; low < len(s.best.Steps); {
		if middle := (low + len(s.best.Steps)) / 2; !s.try(s.best.Steps[:middle]) {
			low = middle + 1
		}
	}
}

// dropGroups tries to remove all steps with the same key at once.
func (s *shrinker) dropGroups(key func(Step) string) {
	tried := map[string]bool{}
	for _, step := range s.best.Steps {
		if k := key(step); !tried[k] {
			tried[k] = true
			s.try(slices.DeleteFunc(slices.Clone(s.best.Steps), func(other Step) bool { return key(other) == k }))
		}
	}
}

// dropRanges tries to remove each half of the steps, then each quarter, and so on down to single steps.
func (s *shrinker) dropRanges() {
	for size := len(s.best.Steps) / 2; size > 0; size /= 2 {
		for end := len(s.best.Steps); end > 0; end -= size {
			s.try(slices.Concat(s.best.Steps[:max(end-size, 0)], s.best.Steps[end:]))
		}
	}
}

func (s *shrinker) dropOptions() {
	for i := range s.best.Steps {
		for k := range slices.Backward(s.best.Steps[i].Options) {
			steps := slices.Clone(s.best.Steps)
			steps[i].Options = slices.Concat(steps[i].Options[:k], steps[i].Options[k+1:])
			s.try(steps)
		}
	}
}
