package mgmt

import (
	"math"
	"slices"
	"time"
)

// The commands of the trash (docs/manual/trash.md).
var (
	// TrashList reads the trash of a started volume. It takes time in proportion to the entries below the path.
	TrashList = Method[TrashReq, *TrashListing]{"volume trash list", Root}
	// TrashChange starts a job that restores or deletes entries. Its Files and Bytes count those.
	TrashChange = Method[TrashReq, *Job]{"volume trash", Root}
	// AskAvailable asks a brick what its clients may still use.
	AskAvailable = Method[None, *Available]{"available", Root}
)

// The bounds of TrashReq.Limit.
const DefaultTrashLimit, MaxTrashLimit = 1000, 20000

// TrashReq is the request of TrashList and TrashChange. It selects the entries that were at or below Path, and were
// deleted between Since and Until, both included.
type TrashReq struct {
	Name  string    `json:"name"`
	What  string    `json:"what,omitempty"` // of TrashChange: "restore" or "empty"
	Path  string    `json:"path,omitempty"` // from the volume's root; "" means "/"; see QuotePath
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	To    string    `json:"to,omitempty"`    // the directory that a restore puts Path into; "": where it was
	Limit int       `json:"limit,omitempty"` // of TrashList: how many entries; 0 means DefaultTrashLimit
}

// A TrashListing is the reply of TrashList.
type TrashListing struct {
	Entries []TrashEntry `json:"entries"`       // the newest, and the newest first
	Count   uint64       `json:"count"`         // of all that were selected
	Off     bool         `json:"off,omitempty"` // features.trash is, so deleted files are not being kept
	Bytes   uint64       `json:"bytes"`         // of their files
	// Problems are some of the entries that could not be read, each with the reason.
	Problems []string `json:"problems,omitempty"`
}

// A TrashEntry is a name that was deleted.
type TrashEntry struct {
	Path    string    `json:"path"` // see QuotePath
	Deleted time.Time `json:"deleted"`
	// Type is "file", "directory", "symlink", "special", or "link" for a name whose file had others.
	Type string `json:"type"`
	UID  uint32 `json:"uid"`
	GID  uint32 `json:"gid"`
	Size uint64 `json:"size"` // in bytes; 0 for a directory or a link
	// Location is the file's path in the trash. A directory or a link has none.
	Location string `json:"location,omitempty"`
	// DeletedBy is nil if it is not known, as for most files that gofs 0.10 has kept.
	DeletedBy *Deleter `json:"deletedBy,omitempty"`
}

// A Deleter is who has deleted a name, as their client has told it.
type Deleter struct {
	UID  uint32 `json:"uid"`
	Host string `json:"host,omitempty"` // the machine's name, or for NFS its address; "" if it is not known
}

// A TrashTask tells the process of a job what to do. A purge deletes what is older than Until, if that is set.
type TrashTask struct {
	Path  string    `json:"path,omitempty"`
	To    string    `json:"to,omitempty"`
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// MaxBytes is how much a purge leaves in the trash; 0: no limit.
	MaxBytes uint64 `json:"maxBytes,omitempty"`
	// Resume is set while nothing expires because the clock has jumped, and says until when.
	Resume time.Time `json:"resume,omitzero"`
}

// A TrashCount is what a purge has found.
type TrashCount struct {
	Entries uint64 `json:"entries"` // that it has left
	Bytes   uint64 `json:"bytes"`   // of their files
	// Early is how many it has deleted before they had expired, and ForSpace says that the volume was short of space.
	Early    uint64 `json:"early,omitempty"`
	ForSpace bool   `json:"forSpace,omitempty"`
}

// TrashReserve is the share of a volume's bytes and inodes that the trash has to leave free.
const TrashReserve = 0.1

// setReserve is that share of each set. It is smaller, since new files avoid a full set, and only its own have to grow.
const setReserve = 0.02

// A Supply is how many bytes, or inodes, a set or a brick has.
type Supply struct {
	Total uint64 `json:"total"`
	Free  uint64 `json:"free"`
}

// Available is a brick's space as statfs(2) shows it to clients: within its size limit, and without what its filesystem
// and storage.reserve keep back.
type Available struct {
	Bytes  Supply `json:"bytes"`
	Inodes Supply `json:"inodes"`
	Disk   uint64 `json:"disk,omitempty"` // the same for all bricks that share their free space; 0: it shares none
}

// LargeTrash is more than any trash holds.
const LargeTrash = math.MaxInt64

// TrashShortage returns how much a trash that holds so much has to give up, or 0, given the data bricks of each set. A
// set has what its fullest brick has, and bricks that share a disk each have an equal part of it, as in df.
func TrashShortage(sets [][]Available, heldBytes, heldInodes int64) (bytes, inodes int64) {
	bricksOn := map[uint64]uint64{}
	for _, b := range slices.Concat(sets...) {
		if b.Disk != 0 {
			bricksOn[b.Disk]++
		}
	}
	byteSets, inodeSets := make([]Supply, len(sets)), make([]Supply, len(sets))
	for k, set := range sets {
		for _, b := range set {
			n := max(bricksOn[b.Disk], 1)
			byteSets[k] = lesser(byteSets[k], Supply{b.Bytes.Total / n, b.Bytes.Free / n})
			inodeSets[k] = lesser(inodeSets[k], Supply{b.Inodes.Total / n, b.Inodes.Free / n})
		}
	}
	return shortage(byteSets, heldBytes), shortage(inodeSets, heldInodes)
}

// lesser returns the supply with less free. One without a total is unknown, or unlimited like the inodes of btrfs.
func lesser(a, b Supply) Supply {
	if a.Total == 0 || b.Total > 0 && b.Free < a.Free {
		return b
	}
	return a
}

// shortage returns how much a volume with these sets lacks. It goes a fifth beyond the reserve, so that the next purge
// is not due at once. Only a share of what is deleted is on any one set.
//
// Live files may leave less than the reserve. The trash then gets half of what they leave, or it would keep nothing
// just when people are deleting in a hurry.
func shortage(sets []Supply, held int64) (most int64) {
	lack := func(s Supply, share float64, held int64) int64 {
		reserve := min(float64(s.Total)*share, (float64(s.Free)+float64(held))/2)
		if float64(s.Free) < reserve {
			return int64(math.Ceil(1.2*reserve - float64(s.Free)))
		}
		return 0
	}
	var volume Supply
	for _, s := range sets {
		volume = Supply{volume.Total + s.Total, volume.Free + s.Free}
		most = max(most, lack(s, setReserve, held/int64(len(sets)))*int64(len(sets)))
	}
	return max(most, lack(volume, TrashReserve, held))
}

// TrashHealth is the state of a volume's trash.
type TrashHealth struct {
	Keeps    bool          `json:"keeps"`              // features.trash is on
	MaxAge   time.Duration `json:"maxAge,omitempty"`   // 0: entries do not expire
	MaxBytes uint64        `json:"maxBytes,omitempty"` // 0: no limit
	Purged   time.Time     `json:"purged,omitzero"`    // when the last complete purge ended
	Resume   time.Time     `json:"resume,omitzero"`    // as in TrashTask
	// TrashCount is from that purge.
	TrashCount
}
