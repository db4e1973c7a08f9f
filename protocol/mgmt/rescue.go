package mgmt

import "time"

// Bringing a pool back from its data disks, and from a backup of what those do not have.
var (
	// PoolImport searches the disks of all nodes, and plans their import. It changes nothing without ImportReq.Accept.
	PoolImport = Method[ImportReq, *ImportPlan]{"pool import", Root}
	// PeerReplace is PeerProbe for a new server that may have the name of a node that is offline.
	PeerReplace = Method[NameReq, *ProbeReply]{"pool import server", Root}
	// PoolBackup returns the content of a backup file, which has the pool's secrets.
	PoolBackup = Method[None, []byte]{"pool backup", Root}
	// PoolRestore adds what a backup has and the pool lacks.
	PoolRestore = Method[PoolRestoreReq, *Restored]{"pool restore", Root}
)

// ImportReq asks for an ImportPlan.
type ImportReq struct {
	From  []string `json:"from,omitempty"` // HOST:/PATH of further directories to search
	Use   string   `json:"use,omitempty"`  // the ImportDisk whose copy of the configuration counts; "": the newest
	Force bool     `json:"force,omitempty"`
	// Accept is the Digest of a plan, which is carried out unless the disks now give another one.
	Accept string `json:"accept,omitempty"`
}

// An ImportPlan says what was found, and what an import does with it.
type ImportPlan struct {
	// Source is the disk whose configuration is imported; "": the pool takes in disks of its own.
	Source  string         `json:"source,omitempty"`
	Disks   []ImportDisk   `json:"disks"`
	Volumes []ImportVolume `json:"volumes"`
	Notes   []string       `json:"notes,omitempty"`
	// Obstacles say why nothing is imported, and what to do.
	Obstacles []string `json:"obstacles,omitempty"`
	Digest    string   `json:"digest,omitempty"` // "": there is nothing to accept
	Done      bool     `json:"done,omitempty"`
}

// An ImportDisk is a device, or a filesystem with bricks that were named by hand.
type ImportDisk struct {
	Name       string    `json:"name"`                 // HOST:/PATH
	Pool       string    `json:"pool,omitempty"`       // UUID; "": it has no copy of a configuration
	Server     string    `json:"server,omitempty"`     // that it belonged to
	Generation uint64    `json:"generation,omitempty"` // of its copy
	Written    time.Time `json:"written,omitzero"`
	Bricks     int       `json:"bricks"`
	Verdict    string    `json:"verdict"`
}

// An ImportVolume is a volume that comes back, or whose bricks are found in another place.
type ImportVolume struct {
	Name      string `json:"name"`
	Status    string `json:"status"` // as in Volume
	Bricks    int    `json:"bricks"`
	Found     int    `json:"found"` // of Bricks, and fit to serve
	Snapshots int    `json:"snapshots"`
}

// PoolRestoreReq has the content of a backup file.
type PoolRestoreReq struct {
	Backup []byte `json:"backup"`
	DryRun bool   `json:"dryRun,omitempty"`
}

// Restored lists what a restore adds.
type Restored struct {
	Made  time.Time `json:"made"` // when the backup was
	Added []string  `json:"added"`
}
