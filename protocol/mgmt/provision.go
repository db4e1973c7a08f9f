package mgmt

// Commands about devices: the disks on which the pool creates bricks by itself.
var (
	// DeviceAdd offers a directory or a raw disk. Code CodeExists: it is a device already.
	DeviceAdd = Method[DeviceAddReq, *Device]{"device add", Root}
	// DeviceFind lists the empty disks of the servers that are online.
	DeviceFind = Method[None, *FoundDisks]{"device find", Root}
	// DeviceList lists the devices by host and path.
	DeviceList = Method[None, []Device]{"device list", Root}
	// DeviceSet enables, disables or tags a device. Code CodeNoDevice: there is none.
	DeviceSet = Method[DeviceSetReq, None]{"device set", Root}
	// DeviceDrain has the pool move all bricks off a device, and replaces those that are offline. It returns when the
	// device is empty, or when the remaining moves are blocked. The pool goes on in any case.
	DeviceDrain = Method[NameReq, None]{"device drain", Root}
	// DeviceRemove forgets a device. Code CodeHasBricks: volumes still use it.
	DeviceRemove = Method[DeviceRemoveReq, None]{"device remove", Root}
	// PeerSet changes a node's zone and tags, and whether it gets new bricks.
	PeerSet = Method[PeerSetReq, None]{"peer label", Root}
)

// Commands about provisioned volumes: those that have a size, and whose bricks the pool has chosen. Each may be given
// again, also at the same time and on another node, and then has the same outcome.
var (
	// VolumeProvision creates a volume, and returns when it serves. A volume of that name, size and number of copies
	// that exists is returned. Codes: CodeExists if it differs, CodeNoSpace, CodeBadRequest.
	VolumeProvision = Method[ProvisionReq, *Volume]{"volume provision", Root}
	// VolumeExpand raises a volume's size; one that is as large already stays as it is. If the volume has to be split
	// for that, the call returns when that job has ended, and the job outlasts it. A volume whose bricks were named by
	// hand gets its first size. Codes: CodeNoVolume, CodeNoSpace, CodeBadRequest.
	VolumeExpand = Method[ExpandReq, *Volume]{"volume expand", Root}
	// VolumeDestroy stops a provisioned volume, forgets it and deletes its files. Codes: CodeNoVolume, CodeInUse,
	// CodeBadRequest if its bricks were named by hand.
	VolumeDestroy = Method[DestroyReq, None]{"volume destroy", Root}
	// VolumeClone creates a volume with the files that another has at one moment, on the same devices. A clone of that
	// name, source and size that exists is returned. Codes: CodeNoVolume, CodeExists, CodeNoSpace, CodeBadRequest.
	VolumeClone = Method[CloneReq, *Volume]{"volume clone", Root}
	// VolumeCapacity tells the size of the largest new volume. One that exists may be able to grow by more.
	VolumeCapacity = Method[Placement, *CapacityReply]{"volume capacity", Root}
)

// Codes of Error for these commands.
const (
	CodeInUse    = 16 // the volume is mounted
	CodeExists   = 17 // the name is taken
	CodeNoDevice = 19
	CodeNoSpace  = 28 // the message begins with "No space" and names the cause
)

// DeviceAddReq offers a device.
type DeviceAddReq struct {
	Device string            `json:"device"`         // host:/path of a directory or a raw disk
	Zone   string            `json:"zone,omitempty"` // of its node; "": as it is
	Tags   map[string]string `json:"tags,omitempty"`
	// Size is how many bytes may be promised to volumes; 0: what the filesystem has. More than that overcommits.
	Size uint64 `json:"size,omitempty"`
	// Force takes a directory that holds files, is on the root filesystem, or shares a filesystem with another device.
	Force bool `json:"force,omitempty"`
	// Wipe takes a raw disk that holds data, and destroys that data.
	Wipe bool `json:"wipe,omitempty"`
	// Thin puts a thin pool of LVM below the filesystem of a raw disk.
	Thin bool `json:"thin,omitempty"`
}

// FoundDisks is the answer to DeviceFind.
type FoundDisks struct {
	Disks []EmptyDisk `json:"disks"` // by host and path
	// Unasked says, for each server that could not look, why.
	Unasked []string `json:"unasked,omitempty"`
}

// An EmptyDisk has no partition, filesystem or other signature, is not in use, and begins and ends with zeros.
type EmptyDisk struct {
	Host  string `json:"host"`
	Path  string `json:"path"`
	Size  uint64 `json:"size"` // bytes
	Model string `json:"model,omitempty"`
}

// States of a device, and of a node as a place for bricks.
const (
	Enabled  = "enabled"
	Disabled = "disabled" // gets no new bricks
	Emptying = "draining" // and the pool moves its bricks away, after DeviceDrain
	Drained  = "drained"  // it has none left
)

// Device describes a device. Sizes are bytes.
type Device struct {
	ID     string            `json:"id"` // UUID
	NodeID string            `json:"node"`
	Host   string            `json:"host"`
	Path   string            `json:"path"` // as it was added
	Zone   string            `json:"zone,omitempty"`
	Tags   map[string]string `json:"tags,omitempty"` // its own and its node's
	State  string            `json:"state"`
	// Problem says why the device cannot be used now: its node is offline, or its disk is not mounted. "": none.
	Problem  string `json:"problem,omitempty"`
	Size     uint64 `json:"size"`
	Promised uint64 `json:"promised"` // to bricks, whether they use it or not
	Free     uint64 `json:"free"`     // what can still be promised
	Bricks   int    `json:"bricks"`
	// Filesystem is as in Room; 0: not known.
	Filesystem uint64 `json:"filesystem,omitempty"`
	// Strays are directories of bricks that the pool does not know. They are never removed without a person.
	Strays []string `json:"strays,omitempty"`
}

// TagChange changes tags, in the order of its fields.
type TagChange struct {
	Clear  bool              `json:"clear,omitempty"`
	Delete []string          `json:"delete,omitempty"`
	Set    map[string]string `json:"set,omitempty"`
}

// DeviceSetReq changes a device.
type DeviceSetReq struct {
	Device string    `json:"device"`          // host:/path, or its ID
	State  string    `json:"state,omitempty"` // "": as it is
	Tags   TagChange `json:"tags,omitzero"`
}

// DeviceRemoveReq names a device to forget.
type DeviceRemoveReq struct {
	Device string `json:"device"` // host:/path, or its ID
	// Force forgets it also if its node cannot clear it: the node or the disk is lost for good.
	Force bool `json:"force,omitempty"`
}

// PeerSetReq changes what placement knows of a node.
type PeerSetReq struct {
	Host  string    `json:"hostname"`        // or its UUID
	Zone  string    `json:"zone,omitempty"`  // "": as it is
	State string    `json:"state,omitempty"` // "": as it is
	Tags  TagChange `json:"tags,omitzero"`
}

// Placement says how many copies a volume has, and where they may be.
type Placement struct {
	Replica int `json:"replica,omitempty"` // bricks per set, the arbiter included; 0: three; 1: no replication
	Arbiter int `json:"arbiter,omitempty"` // 0, or 1 with Replica 3
	// Redundancy, if not 0, makes the sets dispersed: each has Replica bricks, of which so many may be lost.
	Redundancy int `json:"redundancy,omitempty"`
	// Tags are conditions that a device must meet, all of them: KEY=VALUE, KEY!=VALUE, or KEY for any value.
	Tags []string `json:"tags,omitempty"`
	// Zones are those that may be used; none: all.
	Zones []string `json:"zones,omitempty"`
	// StrictZones refuses two copies in one zone. Without it they are in different zones where that is possible.
	StrictZones bool `json:"strictZones,omitempty"`
}

// ProvisionReq asks for a volume by its size.
type ProvisionReq struct {
	Name string `json:"name"`
	ID   string `json:"id,omitempty"` // its UUID; "": a new one. With it, only a volume of this UUID counts as the same
	Size uint64 `json:"size"`         // bytes, 1 MiB at least; 0 with Max
	// Max asks for the largest size that leaves room to rebuild any one disk. If no size does, or only under a quarter
	// of what fits, it takes all the space.
	Max bool `json:"max,omitempty"`
	Placement
	Options []Option `json:"options,omitempty"` // as for volume set; keys that begin with "user." are free for labels
	GID     uint32   `json:"gid,omitempty"`     // the root directory gets this group and mode 2775; 0: root's, 755
}

// ExpandReq asks for a larger size.
type ExpandReq struct {
	Name string `json:"name"`
	Size uint64 `json:"size,omitempty"` // the new size in bytes
	By   uint64 `json:"by,omitempty"`   // instead of Size: bytes to add. Given twice, it adds twice
	Max  bool   `json:"max,omitempty"`  // instead of either, as in ProvisionReq
}

// DestroyReq names a volume to delete with its files.
type DestroyReq struct {
	Name  string `json:"name"`
	ID    string `json:"id,omitempty"`    // only if it has this UUID
	Force bool   `json:"force,omitempty"` // also while it is mounted
}

// CloneReq asks for a copy of a volume, which may be started or not.
type CloneReq struct {
	Name   string `json:"name"`
	ID     string `json:"id,omitempty"` // as in ProvisionReq
	Source string `json:"source"`
	Size   uint64 `json:"size,omitempty"` // bytes, the source's at least; 0: the source's
	// Options are set on top of the source's. The source's labels, keys that begin with "user.", are not copied.
	Options []Option `json:"options,omitempty"`
	// Unstarted leaves the clone in status Created.
	Unstarted bool `json:"unstarted,omitempty"`
}

// CapacityReply is a size in bytes; 0 if no volume can be made.
type CapacityReply struct {
	Size uint64 `json:"size"`
}
