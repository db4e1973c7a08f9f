package xlator

import (
	"math"
	"sync/atomic"
	"time"
)

// An Instant is a time that goroutines share without a lock. Unix nanoseconds in an atomic.Int64 would follow the
// machine's clock when that is set: connections would end, or watches last for hours. An Instant keeps the monotonic
// reading of time.Now. Its zero value is not set.
type Instant struct {
	first atomic.Pointer[time.Time] // what it was set to first
	after atomic.Int64              // how many nanoseconds after first it is; notSet: it is not set
}

const notSet = math.MinInt64

// Set makes it t, which comes from time.Now. Only the first call allocates.
func (i *Instant) Set(t time.Time) {
	if i.first.Load() == nil {
		i.first.CompareAndSwap(nil, new(t))
	}
	i.after.Store(int64(t.Sub(*i.first.Load())))
}

// Clear undoes Set.
func (i *Instant) Clear() { i.after.Store(notSet) }

// Get returns the time; the zero time if it is not set. That is before every other one.
func (i *Instant) Get() time.Time {
	first, after := i.first.Load(), i.after.Load()
	if first == nil || after == notSet {
		return time.Time{}
	}
	return first.Add(time.Duration(after))
}
