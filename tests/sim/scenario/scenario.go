// Package scenario describes one run of the simulation as a list of operations and faults. It reads and writes the
// text form, generates scenarios from a profile and a seed, and shrinks those that fail.
//
// It imports nothing else of gofs, so a scenario cannot depend on how replication or distribution work. Package
// tests/sim executes scenarios, and docs/design/simulation.md explains the format.
package scenario

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The two workloads.
const (
	Concurrent = "concurrent" // programs, faults, healers and movers each follow a timetable
	Sequential = "sequential" // one client performs one operation at a time, each with its own faults
)

// The caching modes of clients. Each includes the previous one.
const (
	CacheNone      = "none"
	CacheRead      = "read"       // read delegations
	CacheWriteBack = "write-back" // the default of a mount
)

// The numbers of things that all sharers change: /shared0/c0 and up, /shared0/h0 and up, and /s0 and up.
const (
	SharedNames = 3
	SharedLinks = 2
	SharedFiles = 2
)

// A Scenario is everything that decides the course of a run.
type Scenario struct {
	Comment    []string // the comment lines, without "#"
	Reaches    string   // the rule that a saved scenario is about; see assert.Reached
	Workload   string
	Volume     Volume
	Seed       uint64        // decides what the steps leave open, such as GFIDs and the latency of each request
	Latency    time.Duration // of a request, on average
	Cache      string
	SmallBrick bool // brick 0 has space for only a few files
	Witness    bool // sets of two have the pool as their witness
	FarArbiter bool // arbiters are far away, and trail
	Steps      []Step
}

// A Volume is the arrangement of the bricks.
type Volume struct {
	Sets     int
	Replicas int // in each set, including the arbiter
	Arbiter  bool
	// Redundancy is 0 unless the sets are dispersed. One set of 4+2 bricks is written 1x6-2.
	Redundancy int
}

// Bricks returns the number of bricks in the volume.
func (v Volume) Bricks() int { return v.Sets * v.Replicas }

func (v Volume) String() string {
	if v.Redundancy > 0 {
		return fmt.Sprintf("%dx%d-%d", v.Sets, v.Replicas, v.Redundancy)
	}
	if v.Arbiter {
		return fmt.Sprintf("%dx%d+1", v.Sets, v.Replicas-1)
	}
	return fmt.Sprintf("%dx%d", v.Sets, v.Replicas)
}

// A Step is one operation or fault. Sequential steps have no time and no actor.
type Step struct {
	At      time.Duration // the step starts then, or when the program has finished its previous step
	Actor   Word
	Verb    string
	Args    []Word
	Options []string // each is "name" or "name=value"
}

// Option returns the value of an option, or "" if the step does not have it.
func (s Step) Option(name string) Word {
	for _, o := range s.Options {
		if value, ok := strings.CutPrefix(o, name+"="); ok {
			return Word(value)
		}
	}
	return ""
}

// Has reports whether the step has an option that takes no value.
func (s Step) Has(option string) bool { return slices.Contains(s.Options, option) }

// Fault returns the step of a client, a brick or the pool that an app's step stands for, if it does.
func (s Step) Fault() (Step, bool) {
	if s.Actor.Kind() != "app" {
		return s, false
	}
	client := Word(fmt.Sprint("client", s.Actor.Number()))
	switch s.Verb {
	case "cut", "slow-link":
		s.Actor = client
	case "die":
		s.Actor, s.Verb = client, "crash"
	case "offline", "crash":
		s.Actor, s.Args = s.Args[0], s.Args[1:]
	case "blackout":
		s.Actor, s.Verb, s.Options = "pool", "crash", []string{"power-loss"}
	default:
		return s, false
	}
	return s, true
}

func (s Step) String() string {
	words := []string{s.Verb}
	for _, a := range s.Args {
		words = append(words, string(a))
	}
	text := strings.Join(append(words, s.Options...), " ")
	if s.Actor == "" {
		return text
	}
	return fmt.Sprintf("%9.6f %-7s %s", s.At.Seconds(), s.Actor, text)
}

// A Word is an actor or an argument. Parse has checked its syntax, so its methods return no errors.
type Word string

// Kind returns the word without its final number: "brick" for "brick2".
func (w Word) Kind() string { return strings.TrimRight(string(w), "0123456789") }

// Number returns the number at the end of the word: 2 for "brick2".
func (w Word) Number() int {
	n, _ := strconv.Atoi(string(w[len(w.Kind()):]))
	return n
}

// Numbers returns the numbers in a list: 0 and 2 for "brick0,brick2".
func (w Word) Numbers() (all []int) {
	for _, item := range strings.FieldsFunc(string(w), func(r rune) bool { return r == ',' }) {
		all = append(all, Word(item).Number())
	}
	return all
}

// Mode returns the word as octal permission bits.
func (w Word) Mode() uint32 {
	n, _ := strconv.ParseUint(string(w), 8, 32)
	return uint32(n)
}

// Duration returns the word as a duration, or 0 if it is empty.
func (w Word) Duration() time.Duration {
	d, _ := time.ParseDuration(string(w))
	return d
}

// Owners returns the owner of each private component of a path: 3 for "/shared0/o3.f1".
func (w Word) Owners() (all []int) {
	for name := range strings.SplitSeq(string(w), "/") {
		if prefix, _, ok := strings.Cut(name, "."); ok && Word(prefix).Kind() == "o" {
			all = append(all, Word(prefix).Number())
		}
	}
	return all
}

// Clients returns how many clients the steps need. Client n runs sharer n, writer n, app n and owners 2n and 2n+1.
func (sc Scenario) Clients() int {
	last := 0
	for _, s := range sc.Steps {
		switch s.Actor.Kind() {
		case "owner":
			last = max(last, s.Actor.Number()/2)
		case "sharer", "writer", "app", "client":
			last = max(last, s.Actor.Number())
		}
	}
	return last + 1
}

// String returns the text that Parse reads.
func (sc Scenario) String() string {
	var b strings.Builder
	for _, line := range sc.Comment {
		fmt.Fprintln(&b, strings.TrimSpace("# "+line))
	}
	if sc.Reaches != "" {
		fmt.Fprintln(&b, "reaches", sc.Reaches)
	}
	fmt.Fprintf(&b, "workload %s\nvolume %v\nseed %d\nlatency %dus\ncache %s\n",
		sc.Workload, sc.Volume, sc.Seed, sc.Latency.Microseconds(), sc.Cache)
	if sc.Witness {
		fmt.Fprintln(&b, "witness yes")
	}
	if sc.FarArbiter {
		fmt.Fprintln(&b, "far-arbiter yes")
	}
	if sc.SmallBrick {
		fmt.Fprintln(&b, "small-brick yes")
	}
	fmt.Fprintln(&b)
	for _, s := range sc.Steps {
		fmt.Fprintln(&b, s)
	}
	return b.String()
}
