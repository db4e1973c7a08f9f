package mgmt

import "time"

// Bit rot detection (docs/manual/bitrot.md).
var (
	// VolumeBitrot controls the checksums and scrubs of a volume, and returns their state afterwards.
	VolumeBitrot = Method[BitrotReq, *BitrotStatus]{"volume bitrot", Root}
	// AskRot asks a brick what its checksums have found.
	AskRot = Method[RotAsk, *Rot]{"rot", Root}
)

// BitrotReq is the request of VolumeBitrot.
type BitrotReq struct {
	Name  string `json:"name"`
	What  string `json:"what"`            // OrderStatus, OrderPause, OrderResume or a Bitrot constant
	Value string `json:"value,omitempty"` // of a setting
}

// Values of BitrotReq.What, which are the words of the command line.
const (
	BitrotEnable    = "enable"
	BitrotDisable   = "disable"
	BitrotScrub     = "ondemand"
	BitrotThrottle  = "scrub-throttle"
	BitrotFrequency = "scrub-frequency"
	// These two are accepted for GlusterFS's scripts, and have no effect.
	BitrotSigningTime = "signing-time"
	BitrotSigners     = "signer-threads"
)

// BitrotSettings are the options of a volume that concern bit rot.
type BitrotSettings struct {
	Enabled   bool   `json:"enabled"`
	Paused    bool   `json:"paused"` // no scrub runs or starts
	Throttle  string `json:"throttle"`
	Frequency string `json:"frequency"`
}

// BitrotStatus is the reply of VolumeBitrot.
type BitrotStatus struct {
	BitrotSettings
	Volume string      `json:"volume"`
	Scrub  *Job        `json:"scrub,omitempty"` // the latest, which may be in progress
	Last   *Job        `json:"last,omitempty"`  // the latest that has completed
	Next   time.Time   `json:"next,omitzero"`   // when another is due
	Nodes  []NodeOfRot `json:"nodes,omitempty"` // the daemon's own comes first
}

// NodeOfRot is a node with its bricks of a volume.
type NodeOfRot struct {
	Host   string       `json:"hostname"` // localhost for the daemon's own
	NodeID string       `json:"node"`
	Bricks []BrickOfRot `json:"bricks"`
}

// BrickOfRot is a brick's answer to AskRot, or why there is none.
type BrickOfRot struct {
	Rot
	Path  string `json:"path"`
	Error string `json:"error,omitempty"`
}

// RotAsk is the request of AskRot.
type RotAsk struct {
	Files int `json:"files"` // how many to list at most
}

// Rot is what a brick's checksums have found.
type Rot struct {
	Off     bool          `json:"off,omitempty"`   // the brick keeps none
	Corrupt int           `json:"corrupt"`         // files with blocks that have not been repaired
	Lost    int           `json:"lost"`            // those of them that no other brick can repair
	Files   []CorruptFile `json:"files,omitempty"` // the lost ones first
	// InSnapshots has the paths of some old versions that have turned out to be corrupt since the brick started.
	InSnapshots []string `json:"inSnapshots,omitempty"`
	// FoundBlocks and RepairedBlocks count 4 KiB blocks since the brick started.
	FoundBlocks    uint64 `json:"foundBlocks"`
	RepairedBlocks uint64 `json:"repairedBlocks"`
	// Evidence counts the files in EvidenceDir, up to 1,000. Each has the bytes that one repair has replaced.
	Evidence    int    `json:"evidence"`
	EvidenceDir string `json:"evidenceDir,omitempty"`
	Log         string `json:"log,omitempty"` // the brick's log file
}

// A CorruptFile is a copy with corrupt blocks.
type CorruptFile struct {
	GFID   string `json:"gfid"`
	Path   string `json:"path"` // from the volume's root, escaped like that of a Conflict
	Blocks int64  `json:"blocks"`
	Lost   bool   `json:"lost,omitempty"`
}
