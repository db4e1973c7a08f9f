// Package jobkind has the table of the kinds of long-running jobs. The code that records, runs and lists jobs asks a
// kind's row instead of knowing its name. CONTRIBUTING.md says how to add one.
package jobkind

// The names of the kinds, which are stored and sent.
const (
	FixLayout    = "fix-layout"      // gives each subvolume its range of each directory, and moves no file
	Rebalance    = "rebalance"       // also moves files to where their names belong
	Drain        = "drain"           // moves everything off the subvolumes that are to be removed
	TreeCheck    = "tree-check"      // repairs the directories that are not in the same place on all subvolumes
	TrashPurge   = "trash-purge"     // keeps the trash within its limits
	TrashRestore = "trash-restore"   // brings deleted files back
	TrashEmpty   = "trash-empty"     // deletes them for good
	Scrub        = "scrub"           // verifies all data; Failed counts the corrupt copies, repaired or not
	Move         = "move"            // copies a running brick to another directory, which then takes its place
	Split        = "split"           // enlarges a volume by giving space of its sets to others
	Geo          = "geo-replication" // sends the rounds of the session whose peer is the job's subject
	Heal, Clone  = "heal", "clone"   // are listed like jobs, but are not recorded as such, and have no row
)

var kinds = map[string]Kind{
	FixLayout:    {Worker: Movers, Task: "Rebalance", Command: "rebalance", Start: "fix-layout start"},
	Rebalance:    {Worker: Movers, Task: "Rebalance", Command: "rebalance", Start: "start"},
	Drain:        {Worker: Movers, Task: "Remove brick", Command: "remove-brick", Start: "start", RemovesBricks: true},
	TreeCheck:    {Worker: OneMover},
	TrashPurge:   {Worker: OneMover, Trash: true},
	TrashRestore: {Worker: OneMover, Trash: true, Awaited: true},
	TrashEmpty:   {Worker: OneMover, Trash: true},
	Scrub:        {Worker: Bricks, Throttle: "features.scrub-throttle"},
	Move:         {Worker: Source},
	Split:        {Worker: Splitter},
	Geo:          {Worker: Sender, OwnFindings: true},
}
