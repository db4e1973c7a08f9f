package mgmt

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// Calls between daemons about devices. Index in a request is the entry of the log that the node must have first.
var (
	// MemberClaimDevice checks and marks a directory, or formats and mounts a raw disk.
	MemberClaimDevice = Method[ClaimReq, *Claim]{"peer claim device", Members}
	// MemberReleaseDevice takes the mark from a device that the pool has forgotten.
	MemberReleaseDevice = Method[ReleaseReq, None]{"peer release device", Members}
	// MemberDevices tells what the disks of a node's devices say, by the devices' IDs.
	MemberDevices = Method[SurveyReq, map[string]Survey]{"peer devices", Members}
	// MemberBrickDisks describes the filesystems of a node's bricks that are on no device, by the bricks' paths.
	MemberBrickDisks = Method[BrickDisksReq, map[string]BrickDisk]{"peer brick disks", Members}
	// MemberEmptyDisks is DeviceFind for one node. It leaves Host empty.
	MemberEmptyDisks = Method[None, []EmptyDisk]{"peer empty disks", Members}
	// MemberMakeBricks does one step for a node's reserved bricks.
	MemberMakeBricks = Method[MakeReq, None]{"peer make bricks", Members}
	// MemberClone tells how far a node is with the clone whose reservation has this order. No State: it makes none.
	MemberClone = Method[NameReq, JobProgress]{"peer clone", Members}
)

// AskCount has a brick count what it stores, which it otherwise does only if it has a size limit.
var AskCount = Method[None, *Count]{"count", Root}

// A Count is how many bytes a brick has found so far, as a size limit counts them.
type Count struct {
	Used  uint64 `json:"used"`
	Whole bool   `json:"whole,omitempty"` // it has seen all of its files
}

// BrickDisksReq names a volume.
type BrickDisksReq struct {
	Index  uint64 `json:"index"`
	Volume string `json:"volume"`
}

// A BrickDisk is the filesystem of a brick that was named by hand.
type BrickDisk struct {
	Filesystem uint64 `json:"filesystem"`       // as in Room
	Total      uint64 `json:"total"`            // as in Claim
	Available  uint64 `json:"available"`        // as in Claim
	Device     string `json:"device,omitempty"` // the ID of one that is on the same filesystem
	// MayBeDevice is false for the root filesystem, and if the brick is the root of its own.
	MayBeDevice bool `json:"mayBeDevice,omitempty"`
}

// ClaimReq is DeviceAddReq for the device's node.
type ClaimReq struct {
	Index uint64 `json:"index"`
	Path  string `json:"path"`
	Force bool   `json:"force,omitempty"`
	Wipe  bool   `json:"wipe,omitempty"`
	Thin  bool   `json:"thin,omitempty"`
	// Beside says that Path is a brick, and the device a new directory next to it.
	Beside bool `json:"beside,omitempty"`
}

// A Claim is a directory that is ready to be a device.
type Claim struct {
	ID        string `json:"id"`
	Dir       string `json:"dir"`
	Raw       bool   `json:"raw,omitempty"`
	Thin      bool   `json:"thin,omitempty"`
	Total     uint64 `json:"total"`     // bytes of its filesystem
	Available uint64 `json:"available"` // bytes that volumes could store there
}

// ReleaseReq ends a Claim.
type ReleaseReq struct {
	Index uint64 `json:"index"`
	Claim
}

// SurveyReq asks a node to look at its disks.
type SurveyReq struct {
	Index  uint64 `json:"index"`
	Strays bool   `json:"strays,omitempty"` // also for Survey.Strays
}

// A Survey is what the disk of a device says; see Device and Claim.
type Survey struct {
	Problem   string   `json:"problem,omitempty"`
	Available uint64   `json:"available"`
	Strays    []string `json:"strays,omitempty"`
	// Filesystem is as in Room.
	Filesystem uint64 `json:"filesystem,omitempty"`
}

// Steps of MakeReq, in their order. Only clones need more than the first.
const (
	MakeRoot = "root" // the empty directory
	MakeCopy = "copy" // fill it from the source
)

// MakeReq names a reservation, and a step for its bricks.
type MakeReq struct {
	Index  uint64 `json:"index"`
	Volume string `json:"volume"`
	Order  string `json:"order"`
	Step   string `json:"step"`
	GID    uint32 `json:"gid,omitempty"`
	Source string `json:"source,omitempty"` // the volume that is cloned
	// Snapshot is its state that is cloned. All nodes must use the same list of holders, so it is sent along.
	Snapshot json.RawMessage `json:"snapshot,omitempty"`
	Clone    json.RawMessage `json:"clone,omitempty"` // the definition of the new volume
}

// FormatCount writes "1 brick" or "2 bricks".
func FormatCount(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// FormatSize writes bytes for a person: 512B, 10GiB, 1.5TiB.
func FormatSize(bytes uint64) string {
	n, units := float64(bytes), []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	for ; n >= 1024; units = units[1:] {
		n /= 1024
	}
	return strings.TrimSuffix(strconv.FormatFloat(n, 'f', 1, 64), ".0") + units[0]
}
