package mgmt

import (
	"slices"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
	"github.com/gofs/gofs/internal/rules/retention"
)

// How the pool is doing: what gofs doctor, the web page and the metrics show.
var (
	// PoolHealth asks all nodes, and says what is wrong.
	PoolHealth = Method[HealthReq, *Health]{"doctor", Root}
	// MemberHealth asks a node about itself and its bricks.
	MemberHealth = Method[HealthReq, *NodeReport]{"peer health", Members}
	// AskConflicts asks a brick, on its admin socket, for its conflict files.
	AskConflicts = Method[None, *Conflicts]{"conflict files", Root}
)

// HealthReq asks how the pool is doing.
type HealthReq struct {
	// Fresh makes the nodes look now. Without it the answer may be some seconds old, in a pool with many bricks.
	Fresh bool `json:"fresh,omitempty"`
	// Passive is for the leader's constant monitoring; see HealInfoAsk.
	Passive bool `json:"passive,omitempty"`
}

// Health is the pool at one moment, as one node sees it.
type Health struct {
	Time     time.Time      `json:"time"`
	Quorum   bool           `json:"quorum"` // the configuration can be changed
	Handover Handover       `json:"handover,omitempty"`
	Level    feature.Level  `json:"level"`    // the pool's
	Findings []Finding      `json:"findings"` // worst first
	Nodes    []NodeHealth   `json:"nodes"`
	Volumes  []VolumeHealth `json:"volumes"` // by name
	Devices  []Device       `json:"devices"`
	Jobs     []Job          `json:"jobs"` // without the parts of single nodes
	// Provisionable is the size in bytes of the largest volume that the devices still have space for.
	Provisionable Provisionable `json:"provisionable"`
	Plan          []PlanItem    `json:"moves,omitempty"` // the leader's last plan
	Webhooks      []Webhook     `json:"webhooks,omitempty"`
	Addresses     []Address     `json:"addresses,omitempty"` // the floating ones
	Buckets       []S3Bucket    `json:"buckets,omitempty"`
	// Spare is nil unless some volume has redundancy.
	Spare *Spare `json:"spare,omitempty"`
}

// Spare says for whose bricks the devices would have no room, if that disk or server alone failed. A disk is named by
// its device, or by a brick on it.
type Spare struct {
	Disks   []string `json:"disks"`
	Servers []string `json:"servers"`
	// Off are the volumes with redundancy that the pool does not repair, whatever room it has.
	Off []string `json:"off,omitempty"`
}

// Bricks yields all bricks with their volumes.
func (h *Health) Bricks(yield func(*VolumeHealth, *BrickHealth) bool) {
	for i := range h.Volumes {
		for _, set := range h.Volumes[i].Sets {
			for k := range set.Bricks {
				if !yield(&h.Volumes[i], &set.Bricks[k]) {
					return
				}
			}
		}
	}
}

// Provisionable has a size in bytes for each of the usual kinds of volume.
type Provisionable struct {
	Replica3 uint64 `json:"replica3"`
	Arbiter  uint64 `json:"arbiter"` // two copies and an arbiter
	Single   uint64 `json:"single"`  // one copy
}

// Severity says how bad a Finding is.
type Severity string

const (
	Critical Severity = "critical" // programs or commands fail, or are about to
	Warning  Severity = "warning"  // all works, and the next fault may end that
	Notice   Severity = "notice"   // it resolves itself, or may be intended
)

// Exceeds reports whether s is worse than other. Any severity is worse than a word that is none.
func (s Severity) Exceeds(other Severity) bool {
	order := []Severity{Notice, Warning, Critical}
	return slices.Index(order, s) > slices.Index(order, other)
}

// A Finding is one thing that is wrong.
type Finding struct {
	Severity Severity `json:"severity"`
	Check    string   `json:"check"` // its kind, for programs: brick-down, split-brain, ...
	Volume   string   `json:"volume,omitempty"`
	Node     string   `json:"node,omitempty"` // its name
	Problem  string   `json:"problem"`        // sentences for a person
	Remedies []Remedy `json:"remedies"`       // at least one, in the order in which to try them
	// Subject names the brick, device, set or the like, where a volume or node can have several such findings.
	Subject string `json:"subject,omitempty"`
}

// A Remedy is a command that fixes something. Words in capitals in it are to be filled in.
type Remedy struct {
	When    string `json:"when"`
	Command string `json:"command"`
	// Action is the command in a form that a program can offer as a button. It is zero if the command needs a shell,
	// only shows something, or accepts a loss that the pool knows of.
	Action Action `json:"action,omitzero"`
}

// An Action is an operation with its arguments.
type Action struct {
	Kind    ActionKind `json:"kind"`
	Volume  string     `json:"volume,omitempty"`
	Subject string     `json:"subject,omitempty"` // see the kinds
}

// ActionKind names the operation of an Action.
type ActionKind string

// These cannot lose data and need no further input, so one click may run them.
const (
	ActionStartBricks     ActionKind = "start-bricks"
	ActionHeal            ActionKind = "heal"
	ActionEnableHealing   ActionKind = "enable-healing" // Subject is the option to turn on
	ActionEnableChecksums ActionKind = "enable-checksums"
	ActionRecountQuotas   ActionKind = "recount-quotas"
	ActionResumeJob       ActionKind = "resume-job"      // Subject is its ID
	ActionStartSession    ActionKind = "start-session"   // Subject is the secondary, as HOST::VOLUME
	ActionEndMaintenance  ActionKind = "end-maintenance" // Subject is the node
	ActionTestWebhook     ActionKind = "test-webhook"    // Subject is its name
)

// These open a dialog, because a person has to supply something or weigh the consequences.
const (
	ActionReplaceBrick   ActionKind = "replace-brick" // Subject is the old brick, as host:path
	ActionResetBrick     ActionKind = "reset-brick"   // likewise; both start and commit
	ActionDrainDevice    ActionKind = "drain-device"  // Subject is its ID
	ActionRemoveDevice   ActionKind = "remove-device" // likewise
	ActionGrowVolume     ActionKind = "grow-volume"
	ActionSetQuota       ActionKind = "set-quota"
	ActionResetOption    ActionKind = "reset-option"    // Subject is its key
	ActionDeleteSnapshot ActionKind = "delete-snapshot" // Subject is its name
)

// With returns r with an Action.
func (r Remedy) With(kind ActionKind, volume, subject string) Remedy {
	r.Action = Action{kind, volume, subject}
	return r
}

// NodeReport is what a node says of itself.
type NodeReport struct {
	Time        time.Time       `json:"time"`   // by its clock
	Healer      bool            `json:"healer"` // its heal daemon runs
	GatewayDown bool            `json:"gatewayDown,omitempty"`
	NFSDown     bool            `json:"nfsDown,omitempty"`
	NFSCutOff   string          `json:"nfsCutOff,omitempty"`
	S3          *S3Server       `json:"s3,omitempty"`
	Insecure    []GlusterClient `json:"insecure,omitempty"`
	// Withheld says what it leaves undone because root there has not confirmed the pool.
	Withheld    string                 `json:"withheld,omitempty"`
	Certificate *WebCertificate        `json:"certificate,omitempty"`
	Bricks      map[string]BrickHealth `json:"bricks"` // of started volumes, by path
	Mounts      map[string][]Mount     `json:"mounts"` // by volume

	Importable []string `json:"importable,omitempty"` // as in NodeHealth

	Started   time.Time `json:"started"` // when its daemon was
	Index     uint64    `json:"index"`   // the last log entry that it has applied
	StateDisk StateDisk `json:"stateDisk,omitzero"`
}

// StateDisk is where a daemon stores its copy of the configuration.
type StateDisk struct {
	Dir  string `json:"dir"`
	Room Room   `json:"room"`
	// CommitTime is how long it has taken for its fastest change; 0: unknown.
	CommitTime time.Duration `json:"commitTime,omitempty"`
}

// WebCertificate is a certificate that the operator has given a node for its web page.
type WebCertificate struct {
	File string    `json:"file"`
	Ends time.Time `json:"ends"`
}

// NodeHealth is a node. What follows Answers is known only if that is true.
type NodeHealth struct {
	Peer
	// Incompatible says why its daemon and the one that was asked refuse each other, if a release is to blame.
	Incompatible string `json:"incompatible,omitempty"`

	// Importable are the paths of its disks that hold another pool. Only a pool without volumes looks for them.
	Importable []string `json:"importable,omitempty"`

	// Silent says that it has not answered a hurried request at once, although it counts as connected.
	Silent bool `json:"silent,omitempty"`

	Maintenance bool      `json:"maintenance,omitempty"`
	Answers     bool      `json:"answers"`
	Started     time.Time `json:"started,omitzero"` // when its daemon was, by its own clock
	Healer      bool      `json:"healer"`
	GatewayDown bool      `json:"gatewayDown,omitempty"` // it should serve GlusterFS's clients, and does not
	NFSDown     bool      `json:"nfsDown,omitempty"`     // likewise for NFS
	NFSCutOff   string    `json:"nfsCutOff,omitempty"`   // an available volume that NFS cannot reach
	// S3 is nil while the pool has no bucket. It lacks the counters of single buckets.
	S3 *S3Server `json:"s3,omitempty"`
	// Insecure are the clients of its gateway that feature.PrivilegedPorts would cut off.
	Insecure []GlusterClient `json:"insecure,omitempty"`
	// Withheld says what it leaves undone because root there has not confirmed the pool.
	Withheld    string          `json:"withheld,omitempty"`
	Skew        time.Duration   `json:"skew,omitempty"` // by how much its clock is ahead, at least
	Certificate *WebCertificate `json:"certificate,omitempty"`
	Behind      bool            `json:"behind,omitempty"` // it is not applying configuration changes
	StateDisk   StateDisk       `json:"stateDisk,omitzero"`
}

// VolumeHealth is a volume.
type VolumeHealth struct {
	Name    string `json:"name"`
	Status  string `json:"status"` // as in Volume
	Replica int    `json:"replica"`
	Arbiter int    `json:"arbiter"`
	// Redundancy, if not 0, makes the sets dispersed: each has Replica bricks, of which so many may be lost.
	Redundancy int         `json:"redundancy,omitempty"`
	Size       uint64      `json:"size,omitempty"` // of a provisioned volume, in bytes
	Total      uint64      `json:"total"`          // bytes: Size, or what its disks hold
	Used       uint64      `json:"used"`           // bytes of Total
	SelfHeal   bool        `json:"selfHeal"`       // heal daemons work for it
	Pending    int         `json:"pending"`        // entries to heal, not counting Split
	Split      int         `json:"split"`          // entries in split-brain
	Stuck      int         `json:"stuck"`          // of Pending: those that the heal daemons keep failing to heal
	Sets       []SetHealth `json:"sets"`
	Mounts     []Mount     `json:"mounts,omitempty"`
	Claim      string      `json:"claim,omitempty"` // NAMESPACE/NAME of its Kubernetes claim
	// Named is as in Volume.
	Named bool `json:"named,omitempty"`
	// Growth is by how many bytes a day Used has risen, over up to a week. It is 0 in the first hour.
	Growth int64 `json:"growth,omitempty"`
	// GivenUp are the bricks that option LoseChanges names.
	GivenUp []string `json:"givenUp,omitempty"`
	// LostShards says that the volume is sharded, and has at some time lost files of a set without a trace.
	LostShards bool `json:"lostShards,omitempty"`

	Conflicts Conflicts      `json:"conflicts,omitzero"`
	Snapshots SnapshotHealth `json:"snapshots"`
	Sessions  []GeoSession   `json:"sessions,omitempty"` // of geo-replication

	Bitrot   BitrotSettings `json:"bitrot,omitzero"`
	Scrubbed time.Time      `json:"scrubbed,omitzero"` // when the last complete scrub ended
	// WORM is nil unless some files are protected.
	WORM *retention.Policy `json:"worm,omitempty"`
	// Trash is nil unless features.trash has been on since it was last reset.
	Trash *TrashHealth `json:"trash,omitempty"`
	// Quotas is nil unless the volume is started and has quotas enabled.
	Quotas *Quotas `json:"quotas,omitempty"`

	// BitrotUnset says that checksums are off because nobody has chosen, below the level that turns them on.
	BitrotUnset bool `json:"-"`
	// HealOption is the key of the option that decides SelfHeal.
	HealOption string `json:"-"`

	QuorumType  string `json:"-"` // the options of these names
	QuorumCount string `json:"-"`
}

// FullIn returns after how many days the volume is full if it goes on growing as it has. ok is false if it is not
// growing.
func (v *VolumeHealth) FullIn() (days float64, ok bool) {
	if v.Growth <= 0 {
		return 0, false
	}
	return float64(v.Total-min(v.Used, v.Total)) / float64(v.Growth), true
}

// MaxConflicts is how many conflict files are listed for a brick or a volume.
const MaxConflicts = 10

// Conflicts lists conflict files (docs/reference/durability.md).
type Conflicts struct {
	Files []Conflict `json:"files"`
	More  bool       `json:"more,omitempty"` // there are more than MaxConflicts
}

// A Conflict is a conflict file. Its paths start at the volume's root. Quotes, backslashes and unprintable bytes are
// escaped as in a Go string, and "..." stands for the omitted part of a very long path or name.
type Conflict struct {
	Path     string `json:"path"`
	Original string `json:"original,omitempty"` // may no longer exist; empty for a file in lost+found
}

// SetHealth is a replica set, or one brick of a volume without copies.
type SetHealth struct {
	Number  int           `json:"number"`
	Quorum  bool          `json:"quorum"`  // enough bricks serve for its files to be used
	Missing int           `json:"missing"` // bricks that should serve and are not known to
	Bricks  []BrickHealth `json:"bricks"`
	// QuorumUnknown says that the set has a quorum after all if the bricks of silent daemons still serve.
	QuorumUnknown bool `json:"quorumUnknown,omitempty"`
	// Unfilled says that the set has its quorum only thanks to a brick that is Filling. The files which that brick
	// lacks can then be neither used nor healed.
	Unfilled bool `json:"unfilled,omitempty"`
	// Witnessed says that the set has two bricks, and the pool as its witness. BehindSince is since when one of them is
	// Behind, if that is known.
	Witnessed   bool      `json:"witnessed,omitempty"`
	BehindSince time.Time `json:"behindSince,omitzero"`
	// OnlyCopy is nil unless the online bricks may depend on the offline ones.
	OnlyCopy *OnlyCopy `json:"onlyCopy,omitempty"`
}

// Filling counts the online bricks that are Filling.
func (s *SetHealth) Filling() (n int) {
	for _, b := range s.Bricks {
		if b.Filling && b.State == BrickOnline {
			n++
		}
	}
	return n
}

// OnlyCopy is what a set would lose with its offline bricks.
type OnlyCopy struct {
	Bricks    []string    `json:"bricks"`         // the offline ones
	Entries   int         `json:"entries"`        // files and directories that too few of the others have up to date
	More      bool        `json:"more,omitempty"` // not all were counted
	Examples  []HealEntry `json:"examples,omitempty"`
	Snapshots []string    `json:"snapshots,omitempty"`
	// Geo-replication may keep these snapshots from being deleted. Secondaries are the peers of the sessions that must
	// be stopped for that, and Primaries those of the sessions that must be deleted.
	Secondaries []string `json:"secondaries,omitempty"`
	Primaries   []string `json:"primaries,omitempty"`
	// Replaced are the former bricks in whose place others are Filling.
	Replaced []string `json:"replaced,omitempty"`
	// Unknown is set if a disk has failed while too few bricks are online to know whether they are up to date.
	Unknown bool `json:"unknown,omitempty"`
}

// States of a BrickHealth.
const (
	BrickOnline  = "online"
	BrickOffline = "offline"
	BrickUnknown = "unknown" // its node does not answer
	BrickStopped = "stopped" // its volume is not started
	BrickReset   = "reset"   // between volume reset-brick start and commit
	BrickJoining = "joining" // clients do not know it yet, or not any more
)

// BrickHealth is a brick.
type BrickHealth struct {
	Brick
	State   string    `json:"state"`
	Reason  string    `json:"reason,omitempty"`
	Room    Room      `json:"room,omitzero"`  // zero: not known
	Used    uint64    `json:"used,omitempty"` // bytes that count towards a provisioned volume's size
	Heal    *HealInfo `json:"heal,omitempty"` // what the other copies lack; nil: not known
	Rot     *Rot      `json:"rot,omitempty"`  // nil unless bitrot is enabled and the brick has answered
	Traffic Traffic   `json:"traffic,omitzero"`
	Mounts  int       `json:"mounts,omitempty"` // how many are connected to it
	// Newest is the highest feature level that the brick's process supports. It is nil if that has not answered.
	Newest *feature.Level `json:"newest,omitempty"`
	// Outdated are its clients that support less than its daemon does.
	Outdated []OutdatedClient `json:"outdated,omitempty"`
	// Available is set if the volume has a trash and the brick has answered.
	Available *Available `json:"available,omitempty"`
	// Filling is set while the brick is the target of a repair, and may lack files. If a command has replaced the
	// brick, it is set only while another brick of its set is offline.
	Filling bool `json:"filling,omitempty"`
	// Growth is as in VolumeHealth, for Used or else for its filesystem. It is nil if that is not known yet.
	Growth *int64 `json:"growth,omitempty"`
	// Named says that a person has chosen its directory, although its volume has a size.
	Named bool `json:"-"`
	// Held is set if a command or a move has stopped the brick on purpose. Only doctor needs it.
	Held bool `json:"-"`
	// Behind is set if the brick is in a Witnessed set, and may lack changes. It cannot serve without the other.
	Behind bool `json:"behind,omitempty"`
	// Quota is set only in a NodeReport.
	Quota *BrickQuota `json:"quota,omitempty"`
	// Misaddressed is set if the brick is offline because its host name or address no longer leads to its server.
	Misaddressed bool `json:"misaddressed,omitempty"`
	// Exposed is set if the server's local users could run setuid files or open device nodes on the brick.
	Exposed bool `json:"exposed,omitempty"`
	// Unfit is BrickStatus.Unfit.
	Unfit string `json:"unfit,omitempty"`
	// Hang is BrickStatus.Hang.
	Hang *Hang `json:"hang,omitempty"`
	// Device is the ID of the device that holds a brick of a provisioned volume.
	Device string `json:"device,omitempty"`
	// Directory says what keeps an offline brick from starting, if that is the state of its directory.
	Directory DirectoryState `json:"directory,omitempty"`
	// Filesystem is set only if the brick is offline or exposed, or has had corrupt blocks.
	Filesystem Filesystem `json:"filesystem,omitzero"`
	// Conflicts is set only in a NodeReport. A Health has them by volume.
	Conflicts Conflicts `json:"conflicts,omitzero"`
}

// DirectoryState is what a daemon finds at the path of an offline brick.
type DirectoryState string

const (
	DirectoryFailed   DirectoryState = "failed"   // its filesystem has shut down or turned read-only
	DirectoryEmpty    DirectoryState = "empty"    // or missing: the disk is new, or not mounted
	DirectoryOutdated DirectoryState = "outdated" // an old copy of the brick, which must not be served
)

// Parts of the Reason of an offline brick.
const (
	DiskFailed = "its disk has failed"
	RolledBack = "it was restored from a backup or lost acknowledged writes"
	Unstarted  = "A new brick will start "
)

// Filesystem says where the filesystem below a brick is mounted from, and where to.
type Filesystem struct {
	Device     string `json:"device"`
	MountPoint string `json:"mountPoint"`
}

// Traffic counts what a brick has served since it started. Two of them give a rate.
type Traffic struct {
	Uptime time.Duration `json:"uptime"`
	Counts
}

// Room is the size and free space of a brick's filesystem.
type Room struct {
	Filesystem uint64 `json:"filesystem"` // tells those of one node apart
	Total      uint64 `json:"total"`      // bytes
	Free       uint64 `json:"free"`       // bytes
	Inodes     uint64 `json:"inodes"`
	FreeInodes uint64 `json:"freeInodes"`
}

// Mount is a process that is connected with a volume, and is no heal daemon.
type Mount struct {
	Process string `json:"process"` // HOST-PID, as it calls itself
	Address string `json:"address"`
	Machine string `json:"machine,omitempty"` // the name under which its machine was invited
}
