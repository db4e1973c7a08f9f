package mgmt

import (
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/gofs/gofs/internal/rules/feature"
)

// What the daemon asks on admin sockets. All its children answer AskStatus, and bricks AskRotate.
var (
	AskStatus = Method[None, *BrickStatus]{"brick status", Root}
	AskRotate = Method[None, None]{"log rotate", Root}
)

// BrickStatus is what a brick process says of itself on its admin socket.
type BrickStatus struct {
	PID      int          `json:"pid"`
	Volume   string       `json:"volume"`
	VolumeID string       `json:"volumeID"`
	Path     string       `json:"path"`
	Port     int          `json:"port"`
	Data     string       `json:"data,omitempty"`  // Place.Socket
	Limit    uint64       `json:"limit,omitempty"` // bytes that it may store; 0: what its disk takes
	Used     uint64       `json:"used,omitempty"`  // of Limit
	Serving  bool         `json:"serving"`
	Reason   string       `json:"reason,omitempty"` // why it does not serve, or lets no clients in
	Clients  []ClientInfo `json:"clients,omitempty"`
	Traffic  Traffic      `json:"traffic,omitzero"`
	// Newest is the highest feature level that a brick's process supports.
	Newest feature.Level `json:"newest,omitempty"`
	// Unfit says what its filesystem lacked when it started, and what to do; "": nothing.
	Unfit string `json:"unfit,omitempty"`
	// Hang is the last one of its disk since the process started; nil: there has been none.
	Hang *Hang `json:"hang,omitempty"`
}

// A Hang is a time in which a brick told its clients to eject it, because its disk wrote nothing.
type Hang struct {
	Over   bool          `json:"over,omitempty"`
	Lasted time.Duration `json:"lasted"`
	Ago    time.Duration `json:"ago"` // since it was Over
}

// ClientInfo is one client connected to a brick.
type ClientInfo struct {
	Addr  string `json:"addr"`            // host:port
	Name  string `json:"name"`            // what it calls itself: fuse, ...
	Read  uint64 `json:"read"`            // bytes received from it
	Wrote uint64 `json:"wrote"`           // bytes sent to it
	Mount bool   `json:"mount,omitempty"` // it is a mount, and no healer or rebalance
	Mode  string `json:"mode,omitempty"`  // of a mount: write-back or close-waits
	Key   string `json:"key,omitempty"`   // the fingerprint of its machine's key, if it has shown one
	// Newest is the highest feature level that it supports, and Label its mount point or the name of its program.
	Newest feature.Level `json:"newest,omitempty"`
	Label  string        `json:"label,omitempty"`
}

// SocketName is the name, in the run directory, of the daemon's socket.
const SocketName = "gofsd.socket"

// LogLevelID is the id of a volfile that holds only the value of cluster.daemon-log-level. No volume can have it.
const LogLevelID = "gofs/log-level"

// MountSocket is the name, in the run directory, of the admin socket of a mount.
func MountSocket(pid int) string { return "mount-" + strconv.Itoa(pid) + ".socket" }

// MountSockets lists the admin sockets of mounts in a run directory, with those that dead mounts have left behind.
func MountSockets(runDir string) []string {
	names, _ := fs.Glob(os.DirFS(runDir), "mount-*.socket") // the pattern is a good one
	for i, name := range names {
		names[i] = filepath.Join(runDir, name)
	}
	return names
}
