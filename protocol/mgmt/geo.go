package mgmt

import "time"

// The commands of geo-replication.
var (
	// GeoControl performs the commands that change a session.
	GeoControl = Method[GeoReq, *GeoReply]{"volume geo-replication", Root}
	// GeoStatus lists the sessions that match the Name and Peer of the request, which may be empty.
	GeoStatus = Method[GeoReq, []GeoSession]{"volume geo-replication status", Servers}
	// MemberGeoProgress asks a node what it has done of the current round of a job, given by its ID.
	MemberGeoProgress = Method[NameReq, GeoProgress]{"member geo-progress", Members}
)

// GeoReq is a command about a session.
type GeoReq struct {
	Name string `json:"name"`           // of the volume in this pool
	Peer string `json:"peer,omitempty"` // HOST::VOLUME; may be left out if the volume has one session
	// What is invite, create, start, pause, resume, stop, delete, config, promote, reverse, verify, resync or revoke.
	What     string   `json:"what"`
	Force    bool     `json:"force,omitempty"`
	Token    string   `json:"token,omitempty"`    // for create
	Snapshot string   `json:"snapshot,omitempty"` // for promote, instead of the last round
	Options  []Option `json:"options,omitempty"`  // for config; an empty value resets one
}

// GeoReply answers GeoControl.
type GeoReply struct {
	Peer  string `json:"peer,omitempty"`  // from invite, the HOST::VOLUME to give to create
	Token string `json:"token,omitempty"` // from invite
	Note  string `json:"note,omitempty"`  // whole lines, for people
	// Differences is how many files verify has found to differ, and Examples describes up to 100 of them.
	Differences uint64   `json:"differences,omitempty"`
	Examples    []string `json:"examples,omitempty"`
}

// The states of a session. All but the last two are GlusterFS's, and apply to the primary's end.
const (
	GeoCreated      = "Created"
	GeoInitializing = "Initializing..."
	GeoActive       = "Active"
	GeoPaused       = "Paused"
	GeoStopped      = "Stopped"
	GeoFaulty       = "Faulty"
	GeoInvited      = "Invited"
	GeoSecondary    = "Secondary"
)

// A GeoSession describes this pool's end of a session.
type GeoSession struct {
	Volume       string `json:"volume"`
	Peer         string `json:"peer"` // HOST::VOLUME
	PeerVolumeID string `json:"peerVolumeID,omitempty"`
	Primary      bool   `json:"primary"`
	Status       string `json:"status"`
	Problem      string `json:"problem,omitempty"`
	// Synced is the latest time at which the primary had the state of the last complete round. Lag is how long ago
	// that was, and Late says that this exceeds the option max-lag.
	Synced time.Time     `json:"synced,omitzero"`
	Lag    time.Duration `json:"lag,omitempty"`
	Late   bool          `json:"late,omitempty"`
	// Round is the UUID of the last complete round, and Snapshot the name that it has in this pool.
	Round       string `json:"round,omitempty"`
	Snapshot    string `json:"snapshot,omitempty"`
	Receiving   bool   `json:"receiving,omitempty"`   // the secondary has part of a later round
	Differences uint64 `json:"differences,omitempty"` // found by the last verify
	Sent        uint64 `json:"sent"`                  // bytes on the network, apart from the current round
	// SplitBrain has the paths that the last round has left out for that reason. LeftOut has some others, each with
	// the reason, until the next resync. Both are escaped for display.
	SplitBrain []string `json:"splitBrain,omitempty"`
	LeftOut    []string `json:"leftOut,omitempty"`

	Checkpoint          time.Time `json:"checkpoint,omitzero"`
	CheckpointCompleted time.Time `json:"checkpointCompleted,omitzero"`

	NodeID string `json:"node,omitempty"` // the one that runs the job
	// These come only from GeoStatus.
	Options  []Option    `json:"options,omitempty"`
	Bricks   []Brick     `json:"bricks,omitempty"`
	Progress GeoProgress `json:"progress,omitzero"`
}

// GeoProgress describes the attempt at a round that is under way.
type GeoProgress struct {
	PeerHost string `json:"peerHost,omitempty"`
	Full     bool   `json:"full,omitempty"` // it compares everything
	Files    uint64 `json:"files"`          // examined
	Bytes    uint64 `json:"bytes"`          // examined
	Sent     uint64 `json:"sent"`           // bytes on the network
	Failures int    `json:"failures"`       // attempts since the last complete round
	// LastTook is how long the last complete round took.
	LastTook time.Duration `json:"lastTook,omitempty"`
}
