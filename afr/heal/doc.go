// Package heal reconciles the copies of an inode after a brick has missed changes or a client has died during one.
//
// The healer is just another client. For each inode (inode.go) it does the following:
//
//  1. Skip it if its only marks belong to an active client, and yield to applications (cluster/healing).
//  2. Take the healers' lock, which excludes other healers but not clients.
//  3. Take the lock that clients use, and read the marks. afr/changelog divides the copies into good ones (sources) and
//     stale ones (sinks).
//  4. Copy the attributes (attributes.go), and then the data or entries, from a source to the sinks.
//  5. Sync the copies, subtract the marks and unlock (marks.go).
//
// # Invariants
//
//   - A mark is subtracted only once the change behind it is durable on all copies declared equal
//     (TestPowerLostWhileHealed, TestPowerLostBetweenNames). Only the counts that were read are subtracted, so anything
//     missed meanwhile stays marked.
//   - Wherever the healer dies, no stale copy looks good (TestHealerDies).
//   - A new copy never hides the blame of a stale one (TestMakeFromAStaleCopy, TestMakeFromTheArbiter).
//   - Where no mark explains a difference, only a majority may overwrite a copy (verify.go).
//   - A quorum is enough. An offline brick keeps its marks and stays blamed, and healing waits if it may be the only
//     source (TestNobodyLeftToJudge).
//   - An inode with a valid name anywhere is not deleted with its last name on a sink. It is moved into place, or
//     parked as .gofs-heal-<gfid> until it can be (moveAway, TestRenamedWhileLookedFor).
//   - An unblamed sink stays readable. So a wrong entry is exchanged atomically (replace), and a short file is extended
//     with real data (tails).
//   - A brick that reconnects drops out of the heal, since it may have lost power.
//
// docs/design/replication.md lists the known gaps.
//
// # Files
//
// Only blocks that differ are copied (data.go, data_copy.go), and if the bricks know which ranges were missed, only
// those are compared. Files above 1 MiB are healed under range locks, so that applications can keep writing. Bricks
// that store something other than whole copies are healed by their Format (format.go, transfer.go).
//
// # Directories
//
// Entries are healed under the entry lock, in batches between which clients can use the directory (names.go). The names
// come from the bricks' indices, or from comparing listings. Small missing files are created in bulk with their content
// (names_small_files.go). For any other name the good copies vote (name_vote.go), and the healer links, moves, creates
// or removes it where a copy differs (name.go). New inodes start empty and blamed, and are filled by their own heal.
// What a copy misses meanwhile is healed in further rounds, the last of which keeps clients out (names_rounds.go).
//
// The journal decides interrupted links, unlinks, rmdirs and renames before the healer gets its lock (cluster/names).
// So good copies disagree only after an interrupted creation or an operation without a record.
//
// The healer merges such copies name by name, and prefers keeping data (changelog.NameVote, name_used.go):
//
//   - A name goes if a majority of the bricks have good copies without it. Otherwise it stays, so an unrecorded rename
//     may leave a file with both its names.
//   - An inode that a quorum still has is not deleted from a good copy of its directory unless it has another name. If
//     another inode claims the same name, both are kept, and the directory counts as split-brain.
//   - An inode that was written to while a good copy of its directory lacked it is not deleted until all bricks can be
//     asked.
//
// # Entry points
//
// Inode and Compare serve the heal daemon, and Want an application that is waiting. Inspect reports what needs healing,
// Resolve ends a split-brain, and Confirm ends a brick's quarantine after a power failure. MarkLost prepares for the
// replacement of a disk that had the only good copy of some files (lost.go).
//
// # Lock order
//
// The healers' lock comes before the clients' locks. These are tried on all bricks, and on contention taken in brick
// order (xlator.LockOn). Like clients, the healer locks inodes before entries, and each kind by GFID. Out of that order
// it waits only briefly, and then starts again in order (name_locks.go).
package heal
