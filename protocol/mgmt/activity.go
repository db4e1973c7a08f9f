package mgmt

import (
	"strconv"
	"time"
)

// What the bricks are doing now, and what they did in the last day (docs/manual/monitoring.md).
var (
	// PoolActivity watches the bricks for ActivityReq.Interval, and then answers with their rates.
	PoolActivity = Method[ActivityReq, *Activity]{"activity", Root}
	// MemberActivity is PoolActivity for one node's bricks.
	MemberActivity = Method[ActivityReq, *Activity]{"member activity", Members}
	// AskActivity is PoolActivity for one brick. Only Interval counts. The answer has no Volumes and no Bricks.
	AskActivity = Method[ActivityReq, *Activity]{"activity", Root}

	// PoolHistory returns the recorded rates of a volume, or of the pool.
	PoolHistory = Method[HistoryReq, *History]{"activity history", Root}
	// MemberHistory returns one node's share of them, for the periods that the request's Until ends.
	MemberHistory = Method[HistoryReq, *History]{"member activity history", Members}
)

// Rates are the work of bricks per second. A write counts once for each brick that stores it.
type Rates struct {
	Operations float64       `json:"operations"`
	Read       float64       `json:"read"`    // bytes of file data
	Written    float64       `json:"written"` // bytes of file data
	Latency    time.Duration `json:"latency"` // the mean for an operation, within the brick
}

// Load is the mean number of operations in progress (Little's law). It weighs large transfers and many small requests
// alike, by the time that they take.
func (r *Rates) Load() float64 { return r.Operations * r.Latency.Seconds() }

// Add adds work that was done at the same time.
func (r *Rates) Add(more Rates) {
	load := r.Load() + more.Load()
	r.Operations, r.Read, r.Written = r.Operations+more.Operations, r.Read+more.Read, r.Written+more.Written
	if r.Operations > 0 {
		r.Latency = time.Duration(load / r.Operations * float64(time.Second))
	}
}

// Counts are work that was done in some time.
type Counts struct {
	Operations uint64        `json:"operations"`
	Read       uint64        `json:"read"`    // bytes of file data
	Written    uint64        `json:"written"` // bytes of file data
	Time       time.Duration `json:"time"`    // the sum of the operations' latencies
}

// Plus returns the sum of two amounts of work.
func (c Counts) Plus(more Counts) Counts {
	return Counts{c.Operations + more.Operations, c.Read + more.Read, c.Written + more.Written, c.Time + more.Time}
}

// Minus returns what was done since an earlier reading of the same counters.
func (c Counts) Minus(earlier Counts) Counts {
	return Counts{c.Operations - earlier.Operations, c.Read - earlier.Read, c.Written - earlier.Written,
		c.Time - earlier.Time}
}

// Over returns the rates of work that was spread over d, which is positive.
func (c Counts) Over(d time.Duration) Rates {
	s := d.Seconds()
	return Rates{float64(c.Operations) / s, float64(c.Read) / s, float64(c.Written) / s,
		c.Time / time.Duration(max(c.Operations, 1))}
}

// ActivityReq says what to watch. The zero value has the defaults.
type ActivityReq struct {
	Volume   string        `json:"volume,omitempty"`   // "": all
	Interval time.Duration `json:"interval,omitempty"` // 0.1 to 60 s; default 2 s
	Sort     string        `json:"sort,omitempty"`     // load (the default), operations, read, written or latency
	Rows     int           `json:"rows,omitempty"`     // of each list, at most; 1 to 1,000; default 100
}

// Activity is who kept the bricks busy during an interval. The lists leave out what was idle, and have the greatest
// first.
type Activity struct {
	Time     time.Time     `json:"time"` // when it ended
	Interval time.Duration `json:"interval"`
	Total    Rates         `json:"total"`
	Volumes  []ActivityRow `json:"volumes"`
	Clients  []ActivityRow `json:"clients"`
	Bricks   []ActivityRow `json:"bricks"`
	// Files have the work on open files and directories. Each brick reports its hundred busiest.
	Files []ActivityRow `json:"files"`
	// Missing are the nodes and the running bricks that did not answer.
	Missing []string `json:"missing,omitempty"`
}

// An ActivityRow is the rates of a volume, or of one of its clients, bricks or files.
type ActivityRow struct {
	Subject
	Rates
}

// A Subject is what rates are about. Names are escaped for display.
type Subject struct {
	Volume string `json:"volume"`
	Client Source `json:"client,omitzero"`
	Brick  string `json:"brick,omitempty"` // host:path
	File   string `json:"file,omitempty"`  // its path in the volume, or <gfid:...> if it has none
}

// Escape makes any bytes safe for a terminal and for JSON, with the escapes of a Go string.
func Escape(s string) string {
	quoted := strconv.Quote(s)
	return quoted[1 : len(quoted)-1]
}

// A Source is a client as people know it.
type Source struct {
	// Name is the one under which its machine was invited. Any other machine goes by the hostname that it reports.
	Name    string `json:"name"`
	Address string `json:"address"`
	// Label is its mount point, or the name of the program. The client reports that too.
	Label string `json:"label"`
	// Key is the fingerprint of its machine's key. A brick gives it, and the daemon turns it into Name.
	Key string `json:"key,omitempty"`
}

// ClientCounts are the work that a brick has done for a client.
type ClientCounts struct {
	Source
	Counts
}

// HistoryReq asks for the recorded rates. The zero value asks for the pool's last day.
type HistoryReq struct {
	Volume string        `json:"volume,omitempty"` // "": the sum of all, including deleted ones
	Span   time.Duration `json:"span,omitempty"`   // how far back; a minute to a day
	// Until is the end of the last period. Only MemberHistory takes it, so that all nodes use the same periods.
	Until time.Time `json:"until,omitzero"`
}

// History is the mean rates of consecutive periods.
type History struct {
	Until   time.Time     `json:"until"`   // the end of the last period
	Period  time.Duration `json:"period"`  // a whole number of minutes
	Samples []*Rates      `json:"samples"` // oldest first; nil where no node has a record
	// Missing are the nodes that did not answer. The samples lack the work of their bricks.
	Missing []string `json:"missing,omitempty"`
}
