// Package tuning holds the work-arounds of the Go runtime and of the kernel. They make gofs faster and change nothing
// else.
//
// GOFS_PLAIN=1 in the environment turns all of them off, GOFS_PLAIN=sysmon,ballast some. That is for finding out
// whether a fault comes from one of them, and for measuring them again with a new version of Go. TestPlain in
// tests/cluster runs without them. docs/reference/benchmarks.md says what they gain, and when one is to be removed.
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
	Poller     Workaround = "poller"     // a mount reads the bricks' answers although requests keep coming
	Eager      Workaround = "eager"      // a mount waits a moment for the next request without sleeping
	Gather     Workaround = "gather"     // messages to a brick that come at the same time go out in one write
	Handover   Workaround = "handover"   // a system call that will wait gives up its processor at once
	Probe      Workaround = "probe"      // a mount tests its kernel for the fault of client/fuse/lastpage.go
)

// On reports whether a work-around is used.
func (w Workaround) On() bool {
	off := os.Getenv("GOFS_PLAIN")
	return off != "1" && !slices.Contains(strings.Split(off, ","), string(w))
}
