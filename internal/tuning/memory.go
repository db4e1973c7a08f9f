package tuning

import (
	"os"
	"runtime/debug"
)

// Collector sets at how many percent of garbage the collector runs, and the size in MiB that is not exceeded without
// need. The environment's GOGC and GOMEMLIMIT go first.
func Collector(percent int, mib int64) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(percent)
	}
	Limit(mib)
}

// Limit is the second half of Collector.
func Limit(mib int64) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(mib << 20)
	}
}

// ballastSize is so much that small requests run the collector about as seldom as with three times the percentage. With
// more, a brick is above 40 MiB after large requests.
const ballastSize = 12 << 20

// Data is Collector for the daemon and the processes that data goes through. No percentage alone is right for them.
// While requests are small, a few MiB are in use, and a low percentage would collect all the time. While large buffers
// are in flight, a hundred MiB are in use, and a high one would let several hundred MiB of garbage pile up.
//
// So the percentage is low, and is counted from a ballast: memory that is never touched. The collector counts it, and
// the machine does not provide it. The caller keeps it alive. The limit is for many requests in flight.
func Data() (ballast []byte) {
	if !Ballast.On() {
		return nil
	}
	Collector(50, 512)
	return make([]byte, ballastSize)
}
