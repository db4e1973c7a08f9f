package iostats

import (
	"sync/atomic"
	"time"
)

// Counts are the work that was done for a client or on a file. Two readings give its rates and its mean latency.
type Counts struct {
	Operations    uint64
	Read, Written uint64        // bytes of file data
	Time          time.Duration // the sum of the operations' latencies
}

// Minus returns what was done since the earlier reading.
func (c Counts) Minus(earlier Counts) Counts {
	return Counts{c.Operations - earlier.Operations, c.Read - earlier.Read, c.Written - earlier.Written,
		c.Time - earlier.Time}
}

// A Counter adds up Counts without a lock. A reading may include only a part of an Add that is in progress.
type Counter struct{ operations, read, written, nanos atomic.Uint64 }

// Add counts more work.
func (c *Counter) Add(more Counts) {
	c.operations.Add(more.Operations)
	c.nanos.Add(uint64(more.Time))
	if more.Read != 0 {
		c.read.Add(more.Read)
	}
	if more.Written != 0 {
		c.written.Add(more.Written)
	}
}

// Load returns the sum so far.
func (c *Counter) Load() Counts {
	return Counts{c.operations.Load(), c.read.Load(), c.written.Load(), time.Duration(c.nanos.Load())}
}
