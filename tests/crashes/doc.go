// Package crashes tests power failures by enumeration, in the manner of CrashMonkey.
//
// A short workload (workloads_test.go) is sent to a real brick, whose disk records its writes and flushes
// (tests/slowdisk). After each step the test reads all that the brick shows (state_test.go), which gives a history of
// states. Then it rebuilds the disk as it was at each flush, mounts it, starts the brick on it and examines that
// (examine_test.go). The rule is in oracle_test.go: each name, attribute and byte must be as in one of the states since
// it was last acknowledged as durable.
//
// To run a part of it, against any build:
//
//	GOFS_TIER=all GOFS_TESTED=BINARY go test ./tests/crashes -timeout 0 -run TestBtrfs/WORKLOAD/SETTING
//
// The workloads have every fop that changes something, or a test fails. Quotas are always on. Each runs on XFS, ext4
// and btrfs, in the settings of crashes_test.go. These have the kernel write back data or metadata after each step, add
// a snapshot, kill the process, or turn off checksums, whose syncs could hide a missing one.
//
// # What must hold on each image
//
//   - Nothing that was synced is lost, and nothing is made up. A sync counts if it was answered before the next flush.
//   - A synced inode can be found by its GFID before any lookup, and so can the entries of a synced directory. Link
//     counts and recorded names match the tree.
//   - A copy without a dirty mark is as at some time when it had none. Every inode with a mark is in its index, and a
//     directory lists the names for which it blames a brick.
//   - No sound block is called corrupt, and no corrupt one is served.
//   - Each snapshot that was acknowledged, and whose deletion has not begun, is exactly as the brick was. It refuses a
//     file that a healer has disputed since.
//   - Once the brick calls a quota's count exact, it matches the tree.
//   - The brick has a crash number, is in quarantine, and has discarded its journal.
//
// The test cannot see a disk that keeps only some of the writes since its last flush, requests that overlap, a second
// crash while the brick recovers, or whatever clients and healers do with several bricks. On a busy machine, the
// brick's periodic syncs can hide a missing one.
package crashes
