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
// docs/reference/promises.md lists what is checked, and what is not.
package crashes
