package mgmt

import "net/netip"

// Commands about volumes.
var (
	VolumeCreate = Method[CreateReq, *VolumeReply]{"volume create", Root}
	// VolumeStart returns when the volume's bricks serve.
	VolumeStart = Method[VolumeReq, *VolumeReply]{"volume start", Root}
	// VolumeStop returns when the volume's bricks have ended.
	VolumeStop = Method[VolumeReq, *VolumeReply]{"volume stop", Root}
	// VolumeDelete forgets a stopped volume. Its bricks keep what they hold, but for those on devices.
	VolumeDelete = Method[VolumeReq, *VolumeReply]{"volume delete", Root}
	// VolumeInfo describes one volume, or all sorted by name if the name is "" or "all".
	VolumeInfo   = Method[NameReq, []Volume]{"volume info", Servers}
	VolumeStatus = Method[StatusReq, *StatusReply]{"volume status", Servers}
	// VolumeSet sets options: all of them or, if one is refused, none.
	VolumeSet   = Method[SetReq, *SetReply]{"volume set", Root}
	VolumeGet   = Method[GetReq, []OptionValue]{"volume get", Servers}
	VolumeReset = Method[ResetReq, None]{"volume reset", Root}

	// VolumeReplaceBrick is replace-brick and reset-brick.
	VolumeReplaceBrick = Method[ReplaceReq, *VolumeReply]{"volume replace-brick", Root}
	VolumeAddBrick     = Method[AddReq, *VolumeReply]{"volume add-brick", Root}
	VolumeRemoveBrick  = Method[RemoveReq, *RemoveReply]{"volume remove-brick", Root}

	VolumeHeal    = Method[HealReq, *HealReply]{"volume heal", Root}
	VolumeProfile = Method[ProfileReq, *ProfileReply]{"volume profile", Root}
	VolumeTop     = Method[TopReq, *TopReply]{"volume top", Root}
	// VolumeStatedump makes bricks, or a client, write their state to files.
	VolumeStatedump = Method[StatedumpReq, *FilesReply]{"volume statedump", Root}
	// VolumeClearLocks takes away locks on a file. Code CodeNoFile: no brick has it.
	VolumeClearLocks = Method[ClearReq, *ClearReply]{"volume clear-locks", Root}
	VolumeBarrier    = Method[BarrierReq, None]{"volume barrier", Root}
	VolumeLogRotate  = Method[RotateReq, None]{"volume log rotate", Root}
	VolumeSync       = Method[SyncReq, None]{"volume sync", Root}
	// GetState makes the daemon write what it knows to a file on its machine.
	GetState = Method[StateReq, *StateReply]{"get-state", Root}
)

// What mounts, bricks and heal daemons ask the daemon.
var (
	// Volfile asks for a volume's client volfile, or by its volfile id for a brick's; see Client.Volfile.
	Volfile = Method[VolfileReq, *VolfileReply]{"volfile", Anyone}
	// MoveOutgrown moves a file from a full subvolume to one where it can grow, and returns when it is there. The
	// caller must be allowed to write to the volume.
	MoveOutgrown = Method[OutgrownReq, None]{"move outgrown", Anyone}
	// Subscribe asks to be told when a volfile changes; see Client.Subscribe.
	Subscribe = Method[NameReq, None]{"subscribe", Anyone}
	// Portmap asks where the brick with this path, on the daemon's node, serves. Code CodeOffline: it does not run now;
	// CodeStopped: because its volume is not started.
	Portmap = Method[NameReq, *Place]{"portmap", Anyone}
	// HostAddresses asks for the addresses of a host: bricks cannot ask DNS themselves.
	HostAddresses = Method[NameReq, []netip.Addr]{"host addresses", Processes}
	// ConnectToBrick opens a TCP connection to a brick for a brick of the daemon's node, which cannot do so itself. The
	// connection has been passed when it returns.
	ConnectToBrick = Method[ConnectReq, None]{"connect to brick", Processes}
)

// ConnectReq names two bricks of one volume.
type ConnectReq struct {
	From   string `json:"from"`   // the path of the one that asks
	To     string `json:"to"`     // the brick-id of the other
	Socket string `json:"socket"` // from local.Receive
}

// VolfileReq names a volfile.
type VolfileReq struct {
	Name string `json:"name"`
	// Dir is the directory of the volume that is to be mounted, if that is known. Bricks refuse one that the machine
	// may not use with an errno; the daemon says why.
	Dir string `json:"dir,omitempty"`
	// Current: the daemon answers when it knows all that the pool's leader does. Without a leader it refuses.
	Current bool `json:"current,omitempty"`
}

// VolfileReply is a volfile.
type VolfileReply struct {
	Text string `json:"text"`
	// Index is the log entry that made the configuration which Text is from.
	Index uint64 `json:"index,omitempty"`
}

// TextReply is a text.
type TextReply struct {
	Text string `json:"text"`
}

// CreateReq asks for a new volume.
type CreateReq struct {
	Name    string `json:"name"`
	Replica int    `json:"replica"` // bricks per set that hold data or stand in for it; 0 or 1: no replication
	Arbiter int    `json:"arbiter"` // how many of the Replica are arbiters: 0 or 1
	// Redundancy, if not 0, makes the sets dispersed: each has Replica bricks, of which so many may be lost.
	Redundancy int      `json:"redundancy,omitempty"`
	Transport  string   `json:"transport"`
	Bricks     []string `json:"bricks"` // host:/path
	Force      bool     `json:"force,omitempty"`
	Sharded    bool     `json:"sharded,omitempty"` // turns features.shard on
}

// VolumeReq names a volume for start, stop, delete.
type VolumeReq struct {
	Name  string `json:"name"`
	Force bool   `json:"force,omitempty"`
}

// VolumeReply names the volume that was acted on.
type VolumeReply struct {
	Note string `json:"note,omitempty"` // of a new volume that is open to addresses
	Name string `json:"name"`
	ID   string `json:"id"`
	// Warning says what is not done yet, lines for a person.
	Warning string `json:"warning,omitempty"`
}

// Option is one option of a volume.
type Option struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// Volume describes a volume.
type Volume struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Status  string `json:"status"`  // Created, Started, Stopped
	Replica int    `json:"replica"` // bricks per set, 1 if not replicated
	Arbiter int    `json:"arbiter"` // arbiters among them
	// Redundancy, if not 0, makes the sets dispersed: each has Replica bricks, of which so many may be lost.
	Redundancy int      `json:"redundancy,omitempty"`
	Transport  string   `json:"transport"` // tcp
	Bricks     []Brick  `json:"bricks"`
	Options    []Option `json:"options"` // newest first, then the cluster-wide ones
	// Invited are the machines outside the pool that may mount it: NAME[:/DIR][ (ro)].
	Invited []string `json:"invited,omitempty"`

	// Only provisioned volumes have the rest.
	Size    uint64 `json:"size,omitempty"`    // the limit in bytes
	Created string `json:"created,omitempty"` // RFC 3339
	Source  string `json:"source,omitempty"`  // the name of the volume that it is a clone of
	Named   bool   `json:"named,omitempty"`   // it began with bricks that were named by hand; deleting it keeps its files

	Snapshots int `json:"snapshots,omitempty"` // how many it has
}

// Brick describes one brick of a volume.
type Brick struct {
	Host    string `json:"host"`
	Path    string `json:"path"`
	ID      string `json:"id"` // brick-id, VOL-client-N
	NodeID  string `json:"node"`
	Arbiter bool   `json:"arbiter,omitempty"`
}

// StatusReq asks for the state of the bricks of one volume, or of all.
type StatusReq struct {
	Name   string `json:"name"`            // "" or "all": every volume
	Brick  string `json:"brick,omitempty"` // host:path: only this one
	Detail bool   `json:"detail,omitempty"`
	View   string `json:"view,omitempty"` // one of the View constants
}

// StatusReply holds the started volumes and the names of the others.
type StatusReply struct {
	Volumes    []VolumeProcesses `json:"volumes"`
	NotStarted []string          `json:"notStarted,omitempty"`
	// Away are nodes that did not answer: their bricks are not in Volumes.
	Away []Away `json:"away,omitempty"`
}

// ProcessState is the state of a process of a node.
type ProcessState struct {
	Name   string `json:"name"` // Self-heal Daemon
	Host   string `json:"hostname"`
	NodeID string `json:"node"`
	Online bool   `json:"online"`
	PID    int    `json:"pid,omitempty"`

	Port int        `json:"port,omitempty"` // of an NFS or S3 server
	NFS  *NFSStatus `json:"nfs,omitempty"`  // of an NFS server that answers
}

// Away is a node that did not answer.
type Away struct {
	Host  string `json:"hostname"`
	Since string `json:"since,omitempty"` // RFC 3339; "": it was connected just now
	// Silent says that it may still be connected, but has not answered a hurried request at once.
	Silent bool `json:"silent,omitempty"`
}

// VolumeProcesses are the processes of a started volume.
type VolumeProcesses struct {
	Name   string       `json:"name"`
	Bricks []BrickState `json:"bricks"`
	// Daemons are the node processes that work for the volume.
	Daemons []ProcessState `json:"daemons,omitempty"`
	// Tasks is the volume's rebalance, or the draining of its bricks.
	Tasks []Job `json:"tasks,omitempty"`
}

// BrickState is the state of a brick as its node's daemon sees it.
type BrickState struct {
	Brick
	Online  bool         `json:"online"`
	Port    int          `json:"port,omitempty"` // TCP; 0 if offline
	PID     int          `json:"pid,omitempty"`  // 0 if there is no process
	Reason  string       `json:"reason,omitempty"`
	Clients []ClientInfo `json:"clients,omitempty"`
	Disk    *Disk        `json:"disk,omitempty"` // with StatusReq.Detail
	View    *BrickView   `json:"view,omitempty"` // with StatusReq.View
}

// Disk describes the filesystem below a brick. Sizes are bytes.
type Disk struct {
	FS         string `json:"fs"`
	Device     string `json:"device"`
	Options    string `json:"options"`
	InodeSize  int    `json:"inodeSize"` // 0: not known
	BlockSize  int64  `json:"blockSize"`
	Total      uint64 `json:"total"`
	Free       uint64 `json:"free"`
	Inodes     uint64 `json:"inodes"`
	FreeInodes uint64 `json:"freeInodes"`
}

// SetReq sets options of a volume, or of the cluster with Name "all".
type SetReq struct {
	Name    string   `json:"name"`
	Options []Option `json:"options"`
}

// SetReply tells what a person should know of options that were set.
type SetReply struct {
	Notes []string `json:"notes,omitempty"`
}

// GetReq asks for one option's value, or with Key "all" for every one.
type GetReq struct {
	Name string `json:"name"`
	Key  string `json:"key"`
}

// OptionValue is an option with the value in force.
type OptionValue struct {
	Key     string `json:"key"`
	Value   string `json:"value"`
	Default bool   `json:"default"`
	// NoEffect marks an option of a volume that exists only for GlusterFS's scripts.
	NoEffect bool `json:"noEffect,omitempty"`
}

// ResetReq takes options back to their defaults; Key "" is all of them.
type ResetReq struct {
	Name  string `json:"name"`
	Key   string `json:"key,omitempty"`
	Force bool   `json:"force,omitempty"`
}

// ReplaceReq is volume replace-brick, or reset-brick with What start or commit.
type ReplaceReq struct {
	Name  string `json:"name"`
	What  string `json:"what"` // replace, start or commit
	Brick string `json:"brick"`
	New   string `json:"new,omitempty"`
	Force bool   `json:"force,omitempty"`
	// Strict refuses a place for New that volume create takes only with force, such as the root filesystem. The
	// command line cannot ask for that, because GlusterFS's syntax always has the word force.
	Strict bool `json:"strict,omitempty"`
}

// AddReq is volume add-brick.
type AddReq struct {
	Name    string   `json:"name"`
	Replica int      `json:"replica,omitempty"` // 0: as it is
	Arbiter int      `json:"arbiter,omitempty"`
	Bricks  []string `json:"bricks"`
	Force   bool     `json:"force,omitempty"`
}

// RemoveReq is volume remove-brick.
type RemoveReq struct {
	Name    string   `json:"name"`
	What    string   `json:"what"`              // start, stop, status, commit or force
	Replica int      `json:"replica,omitempty"` // 0: as it is
	Bricks  []string `json:"bricks"`
}

// RemoveReply is the outcome of volume remove-brick. Job is set after start, stop and status.
type RemoveReply struct {
	VolumeReply
	Job *Job `json:"job,omitempty"`
}

// HealReq is volume heal: What is index, full, info, stats or resolve.
type HealReq struct {
	Name    string      `json:"name"`
	What    string      `json:"what"`
	Brick   string      `json:"brick,omitempty"`
	Info    HealInfoAsk `json:"info,omitzero"`
	Resolve ResolveAsk  `json:"resolve,omitzero"`
}

// HealReply holds, by brick in the volume's order, what heal daemons answered.
type HealReply struct {
	Replica int           `json:"replica"`
	Bricks  []HealedBrick `json:"bricks"`
}

// HealedBrick is the answer about one brick.
type HealedBrick struct {
	Brick
	Connected bool       `json:"connected"`
	Error     string     `json:"error,omitempty"`
	Info      *HealInfo  `json:"info,omitempty"`
	Stats     *HealStats `json:"stats,omitempty"`
	Healed    []Healed   `json:"healed,omitempty"`
	// Joining says that the brick is new and has not started, so nothing is pending for it yet.
	Joining bool `json:"joining,omitempty"`
}

// Operations of ProfileReq.
const (
	ProfileStart = "start"
	ProfileStop  = "stop"
	ProfileInfo  = "info"
)

// ProfileReq asks for a volume's profile, or starts or stops that it can be asked for.
type ProfileReq struct {
	Name string `json:"name"`
	Op   string `json:"op"`
	ProfileAsk
}

// ProfileReply has a report per brick, of ProfileInfo.
type ProfileReply struct {
	Name   string          `json:"name"`
	Bricks []BrickProfiles `json:"bricks,omitempty"`
}

// BrickProfiles is one brick's report.
type BrickProfiles struct {
	Brick
	ProfileReport
	Error string `json:"error,omitempty"`
}

// TopReq asks for a volume's busiest files.
type TopReq struct {
	Name  string `json:"name"`
	Brick string `json:"brick,omitempty"` // host:path: only this one
	TopAsk
}

// TopReply has a ranking per brick.
type TopReply struct {
	Name   string     `json:"name"`
	Bricks []BrickTop `json:"bricks"`
}

// BrickTop is one brick's ranking.
type BrickTop struct {
	Brick
	TopReport
	Error string `json:"error,omitempty"`
}

// StatedumpReq asks for dumps of a volume's bricks, or of one of its clients.
type StatedumpReq struct {
	Name   string   `json:"name"`
	Parts  []string `json:"parts,omitempty"`
	Daemon string   `json:"daemon,omitempty"` // nfs or quotad, which gofs does not have
	Client string   `json:"client,omitempty"` // host:pid
}

// FilesReply names files that were written: host:path.
type FilesReply struct {
	Files []string `json:"files"`
}

// ClearReq asks to clear locks.
type ClearReq struct {
	Name string `json:"name"`
	ClearAsk
}

// ClearReply has what was cleared, by brick that has the file.
type ClearReply struct {
	Bricks []BrickCleared `json:"bricks"`
}

// BrickCleared is what one brick cleared.
type BrickCleared struct {
	Brick
	ClearReport
}

// BarrierReq raises or lowers the barrier of all bricks of a volume. Op is enable or
// disable; anything else is refused.
type BarrierReq struct {
	Name string `json:"name"`
	Op   string `json:"op"`
}

// RotateReq asks bricks to begin new log files.
type RotateReq struct {
	Name  string `json:"name"`
	Brick string `json:"brick,omitempty"` // host:path: only this one
}

// SyncReq asks to take the configuration of volumes from a peer.
type SyncReq struct {
	Host string `json:"host"`
	Name string `json:"name,omitempty"` // of a volume; "": all
}

// Kinds of StateReq.
const (
	StateDetail  = "detail"
	StateOptions = "volumeoptions"
)

// StateReq asks a daemon to write what it knows to a file.
type StateReq struct {
	Dir  string `json:"dir,omitempty"`  // "": the run directory
	File string `json:"file,omitempty"` // "": a name with the time in it
	Kind string `json:"kind,omitempty"` // "": the usual
}

// StateReply names the file.
type StateReply struct {
	Path string `json:"path"`
}

// Place is where a brick serves clients.
type Place struct {
	Port   int    `json:"port"`             // TCP
	Socket string `json:"socket,omitempty"` // for clients on its machine, see protocol/local; "": none
}
