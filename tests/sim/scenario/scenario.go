// Package scenario describes one run of the simulation as a list of operations and faults. It reads and writes the
// text form, generates scenarios from a profile and a seed, and shrinks those that fail.
//
// It imports nothing else of gofs, so a scenario cannot depend on how replication or distribution work. Package
// tests/sim executes scenarios; see docs/design/simulation.md.
//
// # The format
//
// A file has comments, settings, and then one step on each line. grammar.go lists every verb with its arguments. There
// are no expected results, because the model derives them. An operation whose file does not exist is skipped, so any
// step can be deleted.
//
//	# A brick that lost power must not serve a file whose acknowledged write it has forgotten.
//	workload concurrent
//	volume 1x2+1
//	seed 109
//	latency 20us
//	cache write-back
//
//	 4.095006 owner3  create /shared0/o3.f2 as=fd1
//	 4.095008 owner3  write fd1 13
//	 5.084328 brick1  crash 1.523s power-loss
//	 5.084329 client1 crash
//	 6.123517 owner1  lookup /shared0/o3.f2
//
// The settings are:
//
//   - reaches: the rule that a saved scenario is about.
//   - workload: concurrent (the default) or sequential.
//   - volume: sets times replicas. 2x3 is distributed replica 3, 1x2+1 has an arbiter, 3x1 is only distributed, and
//     1x6-2 is dispersed over six bricks with redundancy 2.
//   - seed: decides what the steps leave open, such as GFIDs, latencies, which requests a flaky disk or link hits, and
//     what a power loss destroys.
//   - latency: the average latency of a request.
//   - cache: none, read (read delegations) or write-back.
//   - far-arbiter: with yes, links to arbiters have 40 times the latency, and arbiters trail.
//   - witness: with yes, sets of two have the pool's real state machine as their witness.
//   - subtrees: with yes, a new directory stays on one set until it is distributed or widens, as at feature level 2.
//   - widen-names, widen-size: with subtrees, a directory widens when it has so many names, or so many bytes in its
//     files. The default is off, which leaves the limits of a mount, and no scenario gets near those.
//   - small-brick: with yes, brick 0 has space for only a few files, and files that outgrow it migrate.
//
// # Concurrent workloads
//
// Each step has a time in seconds, an actor and a verb. Times must increase, and the shared directories and files are
// created at second 1. A program or healer that is still busy starts its next step late; faults start on time and may
// overlap. The actors are:
//
//   - owner0 to owner5: a program with its own files and directories (o3.f2 belongs to owner 3), which it alone changes
//     and all owners read. Client n runs owners 2n and 2n+1. A write has the step's time as its data.
//   - sharer0 to sharer2: one program on each client. All change the same names and files, and append to one log.
//     locked-append takes a POSIX lock, and is skipped if the scenario has client or brick faults.
//   - writer0 to writer2: instead of owners and sharers, programs on files with shards of 16 bytes. They take turns on
//     an image, and concurrently append to a log and fill a third file. purge deletes shards as a server would.
//   - app0 to app2: instead of all these, programs above client/recovery. They append to two logs, write images, save
//     and remove a file, archive one with mkdir -p, draw numbers under locks, take jobs from each other, move
//     directories into each other, and relocate a file with cp && rm. An app also causes faults, right after its
//     previous step: cut, slow-link and die hit its client, offline and crash a brick, and blackout the pool.
//   - pool: all bricks crash, with or without power-loss.
//   - client0 to client2: a cut from all bricks (a lossy one waits for a change and loses its replies), a disconnect
//     from one, a slow-link to it (a lossy one also breaks after requests take effect), or a crash.
//   - brick0 and up: offline for all clients and the healer, an orderly stop, a crash, die (a power loss, perhaps
//     unnoticed for 5 s), or disk-full and disk-error, which fail requests before or after they take effect.
//     lose-shards removes its shards and leaves no mark.
//   - healer0 and up: heal makes one pass over the pending inodes of that set.
//   - mover: rebalance starts a pass unless one is running. With the option subtrees it first gives narrow directories
//     other homes, as a rebalance process does. crash and disconnect hit the running pass.
//
// A power loss destroys what was not durable, as on XFS: metadata changes are lost from some point on, in order, and
// data writes are lost individually, as is the content that a file was created with. While a crashed brick is not yet
// healed, further brick crashes are skipped, unless the first had no-heal.
//
// The generator stays within what gofs promises to survive. Without a witness only one brick of a set of two fails, and
// a brick loses power only if no other brick fails in that run, except under apps, which accept a loss that is
// reported. A handwritten scenario can exceed this, and may then fail without a bug.
//
// # Sequential workloads
//
// One client performs one operation at a time on a set of three bricks, and each step names its own faults. Because
// several faults meet at the same few inodes, these runs find namespace bugs much sooner.
//
//	mkdir /d1
//	create /f4
//	rename /f4 d1/r5 offline=brick1 fails-on=brick0
//	link d1/r5 /l6 offline=brick0
//
// d1/r5 is the name r5 in the directory that was created as d1, wherever that is now. offline disconnects a brick
// during the step, and fails-on keeps the operation, and the client's own recovery of it, from reaching some bricks.
// With no-blame the client also cannot record the failure, as if it had crashed. "heal d1" heals a single inode.
//
// # Profiles
//
// profile.go defines each profile by a few traits, and its consecutive seeds cycle through its kinds of volume. The
// profile default has one to three clients with write-back, and about one fault a second for 12 seconds. The rough ones
// have faults that are five times as frequent and as short, for 4 seconds. The calm ones excuse no I/O error, and in
// the minority ones no call may fail or wait for the dead brick. The dense ones are sequential: ten operations, each
// with a brick offline, one or two of them interrupted. In three of four scenarios with subtrees, a few names or bytes
// widen a directory.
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
	Subtrees   bool // new directories are narrow, and sole where they can be
	WidenNames int  // with which a narrow directory widens; 0: as many as on a mount
	WidenSize  int  // the same for the bytes in its files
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
	if sc.Subtrees {
		fmt.Fprintln(&b, "subtrees yes")
	}
	if sc.WidenNames > 0 {
		fmt.Fprintln(&b, "widen-names", sc.WidenNames)
	}
	if sc.WidenSize > 0 {
		fmt.Fprintln(&b, "widen-size", sc.WidenSize)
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
