package mgmt

import (
	"strings"
	"time"
)

// The commands about snapshots.
var (
	SnapshotCreate     = Method[SnapshotCreateReq, *SnapshotReply]{"snapshot create", Root}
	SnapshotList       = Method[SnapshotsReq, []Snapshot]{"snapshot list", Servers}
	SnapshotStatus     = Method[SnapshotsReq, []Snapshot]{"snapshot status", Servers}
	SnapshotActivate   = Method[VolumeReq, *SnapshotReply]{"snapshot activate", Root}
	SnapshotDeactivate = Method[VolumeReq, *SnapshotReply]{"snapshot deactivate", Root}
	SnapshotDelete     = Method[VolumeReq, *SnapshotReply]{"snapshot delete", Root}
	SnapshotRestore    = Method[VolumeReq, *SnapshotReply]{"snapshot restore", Root}
	// SnapshotCancelRestore takes the name of a volume.
	SnapshotCancelRestore = Method[VolumeReq, *SnapshotReply]{"snapshot cancel-restore", Root}
	// SnapshotClone is VolumeClone with a snapshot as the Source.
	SnapshotClone      = Method[CloneReq, *Volume]{"snapshot clone", Root}
	SnapshotDiff       = Method[DiffReq, *DiffReply]{"snapshot diff", Root}
	SnapshotShowConfig = Method[NameReq, *SnapshotConfig]{"snapshot show-config", Servers}
	// SnapshotSetConfig changes settings of the volume with this name, or of the pool if the name is empty.
	SnapshotSetConfig = Method[SetReq, None]{"snapshot config", Root}
	ScheduleSet       = Method[Schedule, None]{"snapshot schedule set", Root}
	ScheduleDelete    = Method[SnapshotsReq, None]{"snapshot schedule delete", Root}
	ScheduleList      = Method[NameReq, []Schedule]{"snapshot schedule list", Servers}
)

// What daemons ask each other while they restore a snapshot.
var (
	// MemberCheckRestore fails if a brick of the node could not be restored.
	MemberCheckRestore = Method[RestoreReq, None]{"member check-restore", Members}
	// MemberRestore restores those of the node's bricks that the configuration wants restored, and waits for that.
	MemberRestore = Method[RestoreReq, None]{"member restore", Members}
)

// RestoreReq names a snapshot as of an index of the pool's log.
type RestoreReq struct {
	Index  uint64 `json:"index"`
	Volume string `json:"volume"`
	ID     uint64 `json:"id"`
	Force  bool   `json:"force,omitempty"`
}

// SnapshotVolfile returns the ID of the volfile that mounts a snapshot. For AnySnapshot, the daemon answers with a line
// "ID NAME" for each activated snapshot instead.
func SnapshotVolfile(snapshot, volume string) string { return "snaps/" + snapshot + "/" + volume }

// AnySnapshot is not a valid name.
const AnySnapshot = "*"

// ParseSnapshotVolfile is the inverse of SnapshotVolfile. Any other ID is returned as the volume.
func ParseSnapshotVolfile(id string) (snapshot, volume string) {
	if parts := strings.Split(id, "/"); len(parts) == 3 && parts[0] == "snaps" && parts[1] != "" {
		return parts[1], parts[2]
	}
	return "", id
}

// SnapshotCreateReq asks for a snapshot of a started volume.
type SnapshotCreateReq struct {
	Name        string `json:"name"`
	Volume      string `json:"volume"`
	Description string `json:"description,omitempty"`
	NoTimestamp bool   `json:"noTimestamp,omitempty"` // otherwise the time is appended to the name
}

// SnapshotsReq selects snapshots or schedules. An empty field matches all.
type SnapshotsReq struct {
	Name   string `json:"name,omitempty"`
	Volume string `json:"volume,omitempty"`
}

// SnapshotReply describes the snapshot that a command was about.
type SnapshotReply struct {
	Snapshot
	Warning string `json:"warning,omitempty"` // whole lines
}

// A Snapshot is a volume's state at one moment.
type Snapshot struct {
	Name        string    `json:"name"`
	UUID        string    `json:"uuid"`
	Volume      string    `json:"volume"`
	VolumeID    string    `json:"volumeID"`
	Description string    `json:"description,omitempty"`
	Schedule    string    `json:"schedule,omitempty"` // the one that took it, and will delete it
	Created     time.Time `json:"created"`
	Active      bool      `json:"active"`
	Round       string    `json:"round,omitempty"` // of geo-replication; the same UUID on both sites
	// Lacking are the bricks on which it has yet to be rebuilt, as host:path.
	Lacking []string        `json:"lacking,omitempty"`
	Bricks  []SnapshotBrick `json:"bricks,omitempty"` // only from SnapshotStatus
}

// SnapshotBrick is a snapshot on one brick.
type SnapshotBrick struct {
	Brick   string `json:"brick"`             // host:path
	Problem string `json:"problem,omitempty"` // why the brick cannot serve it
	PID     int    `json:"pid,omitempty"`
	// Inodes have changed between this snapshot and the next. Bytes is the size of their old data, which is an upper
	// bound on the space that deleting the snapshot frees.
	Inodes   uint64 `json:"inodes"`
	Bytes    uint64 `json:"bytes"`
	DiskSize uint64 `json:"diskSize"`
}

// SnapshotConfig has the settings of the pool, and their effect on each volume.
type SnapshotConfig struct {
	HardLimit        int              `json:"hardLimit"`
	SoftPercent      int              `json:"softPercent"`
	AutoDelete       bool             `json:"autoDelete"`
	ActivateOnCreate bool             `json:"activateOnCreate"`
	Volumes          []SnapshotLimits `json:"volumes"`
}

// SnapshotLimits are the numbers of snapshots that a volume has, and may have.
type SnapshotLimits struct {
	Volume    string `json:"volume"`
	Count     int    `json:"count"`
	Own       int    `json:"own"` // its own hard limit, which the pool's may undercut
	HardLimit int    `json:"hardLimit"`
	SoftLimit int    `json:"softLimit"`
}

// A Schedule takes snapshots of a volume, and deletes its own older ones.
type Schedule struct {
	Name   string    `json:"name"`
	Volume string    `json:"volume"`
	When   string    `json:"when"` // as in a crontab, in UTC
	Keep   int       `json:"keep"`
	Next   time.Time `json:"next,omitzero"`   // only in replies
	Error  string    `json:"error,omitempty"` // likewise: why the last run failed
}

// SnapshotHealth is what the configuration says about a volume's snapshots.
type SnapshotHealth struct {
	Count     int        `json:"count"`
	HardLimit int        `json:"hardLimit"`
	Oldest    string     `json:"oldest,omitempty"` // its name
	Newest    time.Time  `json:"newest,omitzero"`
	Degraded  int        `json:"degraded"`            // how many are lacking on some brick
	Restoring []string   `json:"restoring,omitempty"` // bricks that have yet to be restored
	MayCancel bool       `json:"mayCancel,omitempty"` // the last restore can still be cancelled
	Schedules []Schedule `json:"schedules,omitempty"`
}

// DiffReq asks for a page of the differences between a snapshot and a later one of the same volume.
type DiffReq struct {
	From  string `json:"from"`
	To    string `json:"to"`
	After string `json:"after,omitempty"` // DiffReply.Next of the previous page
}

// DiffReply is a page of differences, which may be empty. A sharded file can appear once for each changed shard.
type DiffReply struct {
	Changes []Change `json:"changes"`
	Next    string   `json:"next,omitempty"` // empty on the last page
}

// A Change describes an inode that differs. It has no OldPaths if it is new, and no Paths if it was deleted.
type Change struct {
	GFID      string   `json:"gfid"`
	Directory bool     `json:"directory,omitempty"`
	OldPaths  []string `json:"oldPaths,omitempty"`
	Paths     []string `json:"paths,omitempty"`
	Modified  bool     `json:"modified,omitempty"` // its data or attributes differ
	Size      uint64   `json:"size"`
	// Ranges cover the bytes below Size that differ, if the old version is padded with zeros. For a file that has moved
	// to another set they cover everything, even if its times show that it is not Modified.
	Ranges []ByteRange `json:"ranges,omitempty"`
}

// A ByteRange is a part of a file.
type ByteRange struct {
	Offset int64 `json:"offset"`
	Length int64 `json:"length"`
}
