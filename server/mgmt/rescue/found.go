package rescue

import (
	"github.com/gofs/gofs/protocol/mgmt"
	"github.com/gofs/gofs/server/mgmt/diskcopy"
	"github.com/gofs/gofs/server/mgmt/store"
)

// What daemons ask each other. It is here rather than in package mgmt because it has the store's types.
var (
	memberSearch = mgmt.Method[searchReq, *findings]{Name: "peer search disks", For: mgmt.Members}
	// memberSerials tells a node some entries of diskcopy.Header.Seen.
	memberSerials = mgmt.Method[map[string]uint64, mgmt.None]{Name: "peer disk serials", For: mgmt.Members}
)

type searchReq struct {
	From map[string][]string `json:"from,omitempty"` // further directories, by node
	// Replay has, by node, the raw disks that may be mounted for writing. With Force, they need not show an owner.
	Replay map[string][]string `json:"replay,omitempty"`
	Force  bool                `json:"force,omitempty"`
}

// findings are what a node has on its disks.
type findings struct {
	Disks []*disk `json:"disks,omitempty"`
	// Configurations are the packed states of other pools, by disk.Configuration.
	Configurations map[string][]byte `json:"configurations,omitempty"`
	// Unconfirmed: the node has disks of another pool or node, and is on probation.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// A disk is a device, or the named bricks on a filesystem that have the same copy.
type disk struct {
	Path   string `json:"path"`             // of the raw disk, the device's directory or the first brick
	Device string `json:"device,omitempty"` // its ID
	Dir    string `json:"dir,omitempty"`    // where the device is or would be mounted
	Raw    bool   `json:"raw,omitempty"`
	// Unmounted says that it is a raw disk which only the search has mounted.
	Unmounted bool `json:"unmounted,omitempty"`

	Copy          *diskcopy.Header `json:"copy,omitempty"`
	Configuration string           `json:"configuration,omitempty"` // a hash
	Damage        string           `json:"damage,omitempty"`        // why it has no Copy, if it seems to have one
	Problem       string           `json:"problem,omitempty"`       // why nothing more is known of it
	InUse         string           `json:"inUse,omitempty"`         // by whom
	Bricks        []*brick         `json:"bricks,omitempty"`

	packed     []byte // the state; only at the node that has found it
	node, name string // only at the node that plans, as are the next two
	outdated   bool
	verdict    string
}

// A brick is a directory with a volume's ID.
type brick struct {
	Path      string       `json:"path"`
	Volume    string       `json:"volume"`
	Holder    store.Holder `json:"holder,omitzero"`
	Served    bool         `json:"served,omitempty"`
	SetBack   bool         `json:"setBack,omitempty"` // see brickid.SetBackFile
	Timeline  uint64       `json:"timeline,omitempty"`
	Snapshots []uint64     `json:"snapshots,omitempty"`

	disk *disk // only at the node that plans
}
