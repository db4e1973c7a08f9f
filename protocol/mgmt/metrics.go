package mgmt

import "time"

// AskMetrics asks a brick or a mount for its counters.
var AskMetrics = Method[None, *ProcessMetrics]{"metrics", Root}

// ProcessMetrics are the counters of a brick or mount.
type ProcessMetrics struct {
	PID       int         `json:"pid"`
	Volume    string      `json:"volume"`
	Brick     string      `json:"brick,omitempty"` // path
	Mount     string      `json:"mount,omitempty"` // directory
	Serving   bool        `json:"serving"`
	Started   time.Time   `json:"started"`
	Read      uint64      `json:"read"`    // bytes, by programs
	Written   uint64      `json:"written"` // bytes, by programs
	Open      int64       `json:"open"`    // files
	Fops      []FopMetric `json:"fops"`
	Clients   int         `json:"clients"`
	Received  uint64      `json:"received"` // bytes, from the clients connected now
	Sent      uint64      `json:"sent"`     // bytes, to them
	InFlight  int         `json:"inFlight"` // calls
	Locks     int         `json:"locks"`    // granted
	LocksWait int         `json:"locksWait"`
	Relay     RelayCounts `json:"relay,omitzero"`
	Memory    Memory      `json:"memory"`
	CPU       float64     `json:"cpu"` // seconds

	ByClient []ClientCounts `json:"byClient,omitempty"` // of a brick
}

// RelayCounts say how much a brick has taken part in relayed writes since it started.
type RelayCounts struct {
	Received uint64 `json:"received"` // bytes, from other bricks
	Sent     uint64 `json:"sent"`     // bytes, to them
	Missed   uint64 `json:"missed"`   // writes whose data did not arrive, so that the client sent it
	Corrupt  uint64 `json:"corrupt"`  // writes for which wrong data arrived, likewise
}

// FopMetric is a fop's latencies since the process began.
type FopMetric struct {
	Name    string  `json:"name"`
	Count   uint64  `json:"count"`
	Errors  uint64  `json:"errors"`
	Seconds float64 `json:"seconds"` // sum
	// Buckets[i] counts those that took less than 2^i microseconds, and not less than 2^(i-1); the last one all longer
	// ones.
	Buckets []uint64 `json:"buckets"`
}
