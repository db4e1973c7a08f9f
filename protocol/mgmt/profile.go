package mgmt

import "time"

// What a brick is asked about the work that it has done.
var (
	AskProfile = Method[ProfileAsk, *ProfileReport]{"profile", Root}
	AskTop     = Method[TopAsk, *TopReport]{"top", Root}
)

// ProfileAsk asks for a brick's counters, or clears them.
type ProfileAsk struct {
	Clear bool `json:"clear,omitempty"`
	Peek  bool `json:"peek,omitempty"` // the interval goes on
}

// ProfileReport is what a brick has done.
type ProfileReport struct {
	Cumulative *Profile `json:"cumulative,omitempty"`
	Interval   *Profile `json:"interval,omitempty"`
	Number     int      `json:"number"` // of the interval
	Cleared    bool     `json:"cleared,omitempty"`
}

// Profile is what was done in some time.
type Profile struct {
	Seconds float64      `json:"seconds"`
	Read    uint64       `json:"read"`    // bytes
	Written uint64       `json:"written"` // bytes
	Blocks  []BlockCount `json:"blocks"`  // by size: all there are, ascending
	Fops    []FopTimes   `json:"fops"`    // those that were done
}

// BlockCount counts the reads and writes of at least Size and less than 2*Size bytes.
type BlockCount struct {
	Size   uint64 `json:"size"`
	Reads  uint64 `json:"reads"`
	Writes uint64 `json:"writes"`
}

// FopTimes is how often and how long a fop was done. Times are nanoseconds.
type FopTimes struct {
	Name  string  `json:"name"`
	Count uint64  `json:"count"`
	Avg   float64 `json:"avg"`
	Min   float64 `json:"min"`
	Max   float64 `json:"max"`
}

// What files can be ranked by.
const (
	TopOpen      = "open"
	TopRead      = "read"
	TopWrite     = "write"
	TopOpendir   = "opendir"
	TopReaddir   = "readdir"
	TopReadPerf  = "read-perf"
	TopWritePerf = "write-perf"
	TopClear     = "clear"
)

// TopAsk asks for the files that lead in Kind. With BlockSize and Count the disk's
// throughput is measured first.
type TopAsk struct {
	Kind      string `json:"kind"`
	List      int    `json:"list"`                // how many files at most
	BlockSize int64  `json:"blockSize,omitempty"` // bytes
	Count     int64  `json:"count,omitempty"`     // blocks
}

// TopReport is a ranking.
type TopReport struct {
	Files []TopFile `json:"files"`
	// Of open: how many files are open, were at most, and when that was.
	Open     int64      `json:"open,omitempty"`
	MostOpen int64      `json:"mostOpen,omitempty"`
	MostAt   *time.Time `json:"mostAt,omitempty"`
	// Of a measurement.
	Throughput *Throughput `json:"throughput,omitempty"`
	Cleared    bool        `json:"cleared,omitempty"`
}

// Throughput of a brick's disk.
type Throughput struct {
	MBps    float64 `json:"mbps"` // 10^6 bytes per second
	Seconds float64 `json:"seconds"`
}

// TopFile is a file in a ranking.
type TopFile struct {
	Name  string     `json:"name"`         // its path from the volume's root, or <gfid:...>
	Value uint64     `json:"value"`        // how often; of the perf kinds 10^6 bytes per second
	At    *time.Time `json:"at,omitempty"` // of the perf kinds
}
