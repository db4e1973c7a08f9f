// Package heal makes the copies of an inode in a replica set equal again. They differ after a brick missed changes, or
// a client died in the middle of one. Which copy is right is decided in afr/changelog, by the marks that the bricks
// keep. This package reads marks and copies, and makes the wrong copies (sinks) like the right ones (sources).
//
// # The healing of one file
//
// Healer.inode in inode.go takes these steps. To follow them, read inode.go, attributes.go, data.go and data_copy.go.
//
//  1. inUse: if a client is at work on the file, its dirty marks are its own, and nothing is to be healed.
//  2. turn: wait, if programs are at work on the bricks, so that healing takes its share of the time only
//     (throttle.go).
//  3. Take the healers' lock. It keeps other healers off the file, and no client.
//  4. readMarks: what do the copies say?
//  5. canBegin: is there anything to heal, and can it be done now?
//  6. attributesAndData: lock the whole file, as clients do, and look again. What follows is done under this lock.
//  7. attributes: heal owner, mode and xattrs. Choose the source, and make the other copies like it (copyAttrs).
//  8. data: choose the source and the sinks (plan), and copy what differs (copyRange). Above 1 MiB, copyLarge does so
//     in stretches, each under a lock of its range, while programs write between them. If the bricks know what was
//     missed, nothing else is compared (dirtyRegions).
//  9. recordAndUnlock: make the equal copies durable, subtract the marks that were seen, and unlock (marks.go).
//
// # The healing of one directory
//
// The same, with names in place of step 8, under a lock of their own. job.names in names.go locks the directory's
// names, and finds those that may differ: recordedNames, or compareAll. They are healed in portions, and between them
// clients may have the directory.
//
//   - makeMissingFiles makes small files with all that is in them, many in one message (names_small_files.go).
//   - healName heals any other name (name.go). vote decides what is right (name_vote.go). fix puts the name right: it
//     makes a new inode, empty, with marks that say so (name_make.go), gives a name to an inode that is there, or takes
//     a name away (name_remove.go). What is made empty gets its content when its own turn comes.
//
// # Invariants
//
//   - A mark is subtracted only after what it stands for is on the disks of all copies that are called equal.
//     Subtracted are the counters that were read, no more: what is missed meanwhile stays marked.
//   - Where no mark explains a difference, only a majority may overwrite a copy (verify.go).
//   - A quorum of bricks is enough. A brick that is away keeps its marks, and stays blamed.
//   - An inode that has a right name anywhere is not lost with its last name on a sink. It is moved to its right place
//     there, or waits for it under a name of the healer's, .gofs-heal-<gfid> (moveAway in name_remove.go).
//   - A sink that no copy blames is read by clients meanwhile. So a wrong name is exchanged, not removed and made anew
//     (replace in name.go), and a file that was longer gets its end first (tails in data.go).
//   - A session that ended during the healing ends the healing of that brick: its machine may have lost power.
//
// # Lessons of the simulation
//
// Where a fault was found, the code says so, and a test keeps it:
//
//   - wherever a healer dies, no copy looks right that is not: TestHealerDies
//   - a power failure right after healing: TestPowerLostWhileHealed, TestPowerLostBetweenNames, mustBeDurable in
//     marks.go
//   - a copy made from a stale one: TestMakeFromAStaleCopy, knowAll in name_make.go
//   - the arbiter is the only witness: TestMakeFromTheArbiter, and last in name.go
//   - clients rename what is looked for: TestRenamedWhileLookedFor
//   - the only brick that is right goes away: TestNobodyLeftToJudge
//   - two copies that served in turn: tests/sim, TestAlternate; keepModified in name_vote.go
//   - two names of one directory healed side by side: tests/sim, arbiter, seed 1001338; rename in name.go
//
// docs/replication.md lists the cases that are still open.
//
// # Other ways in
//
// Want heals what a program waits for, with the directories above it (want.go). Inspect says what is to be healed
// (inspect.go), Resolve ends a split-brain as the user wants (splitbrain.go), Confirm ends the quarantine of a brick
// that lost power (confirm.go, blackout.go). Pending lists what bricks know to be unhealed (index.go).
//
// # Locks
//
// The healers' lock comes first, then those that clients take, as afr takes them: tried on all bricks, else in the
// order of the bricks (xlator.LockOn). The lock of a second directory is only tried for, or waited for with a limit.
package heal
