// Package tuning holds the work-arounds of the Go runtime and of the kernel. They make gofs faster and change nothing
// else.
//
// GOFS_PLAIN=1 in the environment turns all of them off, GOFS_PLAIN=sysmon,sockets some. That is for finding out
// whether a fault comes from one of them, and for measuring them again with a new version of Go. TestPlain in
// tests/cluster and the conformance suites of protocol/server and client/fuse run without them.
//
// # What they are worth
//
// Microseconds of processor time for one operation, with all work-arounds and without the one named. These are medians
// of 4 to 6 runs with Go 1.26.8 and Linux 6.18, on 2 processors that other programs used too.
//
//	sysmon      24  34   BenchmarkRequests: a process that answers small requests
//	processors  24  29   the same
//	sockets     24  31   the same
//	ballast     40  48   BenchmarkGarbage
//	gather      29  42   BenchmarkLookup/many in protocol/server; time, not processor time
//	device     263 281   BenchmarkStat and BenchmarkSmallFiles in client/fuse, all their processor time
//
// The work-around eager saves programs time, and may cost the mount more processor time. The row of device is without
// it.
//
// Without all of them, small files take 30 % more processor time of all processes, and 27 MiB less memory. That was
// measured with the first line below, in turns with and without GOFS_PLAIN=1. Measure again with a new version of Go. A
// work-around that no longer pays is to be removed.
//
//	go run ./tests/bench -rounds 1 -only small -systems gofs
//	go test ./tuning -run XXX -bench . -count 6
package tuning

import (
	"os"
	"slices"
	"strings"
)

// Workaround is the name of one of them, as GOFS_PLAIN takes it.
type Workaround string

const (
	Sysmon     Workaround = "sysmon"     // the runtime's monitor thread stays awake
	Ballast    Workaround = "ballast"    // the garbage collector runs less often
	Processors Workaround = "processors" // each process uses a part of the machine's processors
	Sockets    Workaround = "sockets"    // connections wake fewer threads than package net's
	Device     Workaround = "device"     // the runtime is not told of a Reader's reads from /dev/fuse
	Eager      Workaround = "eager"      // a mount waits a moment for the next request without sleeping
	Gather     Workaround = "gather"     // messages to a brick that come at the same time go out in one write
	Probe      Workaround = "probe"      // a mount tests its kernel for the fault of client/fuse/lastpage.go
)

// On reports whether a work-around is used.
func (w Workaround) On() bool {
	off := os.Getenv("GOFS_PLAIN")
	return off != "1" && !slices.Contains(strings.Split(off, ","), string(w))
}
