package jobkind

import (
	"maps"
	"slices"
)

// A Kind is a row of the table.
type Kind struct {
	Worker Worker
	// Throttle is the volume option that says how much the job may disturb applications; "": cluster.rebal-throttle.
	Throttle string
	// Trash says that the job works on the trash instead of walking the volume.
	Trash bool
	// RemovesBricks says that the job, once complete, waits for the commit that removes the bricks which it has
	// emptied. A file that it skips is therefore a failure, and a stop undoes even a complete job.
	RemovesBricks bool

	// Awaited says that the job's command reports its failure, and OwnFindings that doctor has checks for its feature.
	// Doctor then leaves out a failed job, or any.
	Awaited, OwnFindings bool
	// The jobs of Movers keep GlusterFS's words: volume status lists a Task, and "volume Command VOL Start" starts one.
	Task, Command, Start string
}

// A Worker says who does the parts of a job. server/mgmt/volumes/workers.go has the code that drives each.
type Worker int

const (
	Bricks   Worker = iota // every brick, in its own process (server/brick/work.go)
	Movers                 // a rebalance process on each node, for its subvolumes; a volume has one such job at a time
	OneMover               // one rebalance process on any node, for all subvolumes
	Source                 // the daemon of the brick that moves
	Splitter               // any daemon, in server/mgmt/provision
	Sender                 // any daemon, in server/mgmt/sessions
)

// Of returns the row of a kind. One without a row, which a later release may have started, has the zero Kind.
func Of(name string) Kind { return kinds[name] }

// DoneBy returns the names of a worker's kinds, sorted.
func DoneBy(w Worker) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(kinds)), func(name string) bool { return Of(name).Worker != w })
}

// MovesFiles reports whether the kind is a fix-layout, a rebalance or a drain.
func MovesFiles(name string) bool { return Of(name).Worker == Movers }
