package main

import (
	"fmt"
	"os"
	"time"
)

// A turn is a part of a round in which one system is set up, measured and taken down.
type turn struct {
	name string
	size int  // roughly how much it does, in any unit
	once bool // it is part of the first round only
	run  func() error
	took time.Duration // the last time; 0 before the first
}

// runRounds runs all turns in each round, and says how long the rest will take.
func runRounds(turns []turn, rounds int) error {
	begin := time.Now()
	for done := range rounds * len(turns) {
		t := &turns[done%len(turns)]
		if t.once && done >= len(turns) {
			continue
		}
		left := ""
		if done > 0 {
			left = fmt.Sprintf(", about %.0f min left", timeLeft(turns, rounds, done).Minutes())
		}
		fmt.Fprintf(os.Stderr, "round %d of %d: %s (%v so far%s)\n", done/len(turns)+1, rounds, t.name,
			time.Since(begin).Round(time.Second), left)
		start := time.Now()
		if err := t.run(); err != nil {
			return fmt.Errorf("%s: %w", t.name, err)
		}
		t.took = time.Since(start)
	}
	fmt.Fprintf(os.Stderr, "The run took %v.\n", time.Since(begin).Round(time.Second))
	return nil
}

// timeLeft estimates the rest of a run after done turns, at least one. A turn will take as long as the last time or, in
// the first round, as long for its size as the others have.
func timeLeft(turns []turn, rounds, done int) (left time.Duration) {
	var took, size time.Duration
	for _, t := range turns[:min(done, len(turns))] {
		took, size = took+t.took, size+time.Duration(t.size)
	}
	for i := done; i < rounds*len(turns); i++ {
		switch t := turns[i%len(turns)]; {
		case t.once && i >= len(turns):
		case t.took > 0:
			left += t.took
		default:
			left += took * time.Duration(t.size) / size
		}
	}
	return left
}
