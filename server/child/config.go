// Package child starts and runs the daemon's child processes: bricks, workers and front ends.
//
// The daemon describes a process with a Config and starts it with Config.Command. The process finds the Config with
// Inherited and passes it to Run, which provides what every child needs: a log that can be rotated, a locked pid file,
// and a state dump on request. Those that stay running also answer the daemon and follow their volfile (Process.Serve).
//
// The daemon starts its own executable, even if another release has been installed since. So a Config does not pass
// between releases, and may change freely. The pid files and admin sockets do, because children outlive their daemon.
//
// The S3 server is the exception: it is a program of its own, and is started as it is installed. The number of its role
// and the fields of a Config from Role to Path therefore keep their names and meanings.
package child

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gofs/gofs/protocol/mgmt"
)

// A Role is what a process does.
type Role int

// The roles.
const (
	Brick       Role = iota
	Shared           // serves several small bricks of one device
	BrickTask        // carries out the snap.Task on its standard input
	Heald            // the node's heal daemon
	Rebalance        // does a Part of a job, and then stays to report on it
	Outgrown         // moves one file to a set where it can grow
	ListTrash        // prints a mgmt.TrashListing as JSON
	PurgeShards      // deletes the shards of removed files
	Georep           // gets a geo.Task on descriptor 3, and reaches the other site on 4
	Gateway          // serves GlusterFS's clients
	NFS              // the node's NFS server
	S3               // the node's S3 server, which is S3Program
)

// String returns the words that ps shows. dist/gofs.logrotate finds the processes by the first.
func (r Role) String() string {
	return [...]string{Brick: "brick", Shared: "brick --shared", BrickTask: "brick --task", Heald: "heald",
		Rebalance: "rebalance", Outgrown: "rebalance --outgrown", ListTrash: "rebalance --list-trash",
		PurgeShards: "purge-shards", Georep: "georep", Gateway: "gateway", NFS: "nfs", S3: "s3"}[r]
}

// OncePerNode reports whether a single process serves all volumes of a node.
func (r Role) OncePerNode() bool { return r == Heald || r == Gateway || r == NFS || r == S3 }

// The Config.Path of the roles that run once per node. Their files are named after it.
const HealdPath, GatewayPath, NFSPath, S3Path = "heald", "gofs.gateway", "gofs.nfs", "gofs.s3"

// S3Program returns where the S3 server is installed, for a gofs that is installed as exe.
func S3Program(exe string) string { return filepath.Join(filepath.Dir(exe), "gofs-s3") }

// GatewaySocket returns the socket on which the gateway takes over connections.
func GatewaySocket(runDir string) string { return filepath.Join(runDir, "gateway-clients.socket") }

// A Config describes a process. Fields that its role does not use are empty.
type Config struct {
	Role       Role
	Daemon     string // the socket of the node's daemon, in the run directory
	DaemonPort int    // of all daemons of the pool
	Listen     string // the node's address; "" for all
	PidFile    string
	Socket     string // on which the process answers the daemon
	LogFile    string // "-" for standard error, "" for no log

	Volume    string
	VolfileID string
	// Path tells the node's processes apart: a brick's directory, a shared process's device, or just a name.
	Path string

	// Of a Brick.
	VolumeID    string
	Port        int
	ServedFile  string // records until when the brick served; not on the brick's disk
	VolfilePath string // for tests: a volfile to read instead of asking the daemon

	Part             // of a Rebalance. ListTrash uses its Trash
	StateFile string // the checkpoint of a Rebalance
	Limit     int    // how many entries ListTrash prints

	// Outgrown moves the file GFID, which is about to grow by Need bytes, or to become a copy of the file Beside. If
	// Within lists directories, the files have to be below one of them.
	GFID   string
	Need   uint64
	Beside string   `json:",omitempty"`
	Within []string `json:",omitempty"`
}

// A Part is one process's share of a job.
type Part struct {
	Job        string // its UUID
	Number     int    // tells the parts of a job apart
	Kind       string
	Subvolumes []string       // whose files it moves
	Throttle   mgmt.Throttle  // until the daemon sends another
	Directory  string         // the only one that is rebalanced, with all below it; "": the whole volume
	DryRun     bool           // it changes nothing, and counts what would move
	Sized      bool           // the bricks have size limits
	Trash      mgmt.TrashTask // of a Kind that works on the trash
}

// RunDir returns the directory of the node's sockets and state dumps.
func (c *Config) RunDir() string {
	return filepath.Dir(cmp.Or(c.Socket, c.Daemon, "/run/gofs/"+mgmt.SocketName))
}

// serves names what the process is for, in a message.
func (c *Config) serves() string {
	if c.Role == Brick {
		return c.Path
	}
	return fmt.Sprintf("%s (%v)", cmp.Or(c.Volume, "this node"), c.Role)
}

// variable is the environment variable that holds a child's Config as JSON.
const variable = "GOFS_CHILD"

// ownBinary is the file that this process runs, even if that has been replaced or deleted.
const ownBinary = "/proc/self/exe"

// GlusterBrickName is a program for Command under which monitoring scripts for GlusterFS find a brick.
const GlusterBrickName = "glusterfsd"

// Command returns a command that runs the process from this process's executable, and kills it when ctx ends. Its
// arguments only tell people what it serves: ps shows program, the role, and the volume and brick or the run directory.
// The S3 server is run from the S3Program of program instead.
func (c *Config) Command(ctx context.Context, program string) *exec.Cmd {
	serves := []string{c.Volume, c.Path}
	if c.Role.OncePerNode() {
		serves = []string{c.RunDir()}
	}
	binary := ownBinary
	if c.Role == S3 {
		program = S3Program(program)
		binary = program
	}
	cmd := exec.CommandContext(ctx, binary)
	cmd.Args = slices.DeleteFunc(slices.Concat([]string{program}, strings.Fields(c.Role.String()), serves),
		func(arg string) bool { return arg == "" })
	text, err := json.Marshal(c)
	cmd.Dir, cmd.Env, cmd.Err = "/", append(os.Environ(), variable+"="+string(text)), err
	return cmd
}

// SameBinary reports whether process pid runs the same file as this process, and so understands its Config.
func SameBinary(pid int) bool {
	ours, errOurs := os.Stat(ownBinary)
	theirs, errTheirs := os.Stat(fmt.Sprintf("/proc/%d/exe", pid))
	return errOurs == nil && errTheirs == nil && os.SameFile(ours, theirs)
}

// Inherited returns the Config with which a daemon has started this process. ok is false if none has. args is os.Args.
func Inherited(args []string) (c Config, ok bool, err error) {
	text := os.Getenv(variable)
	if text == "" {
		return fromFlags(args[1:])
	}
	os.Unsetenv(variable)
	// Else top, pgrep and the kernel's reports would call it "exe". A later thread has the name of its creator.
	threads, _ := filepath.Glob("/proc/self/task/*/comm")
	program := strings.Replace(filepath.Base(args[0]), GlusterBrickName, "gofs", 1)
	for _, name := range threads {
		os.WriteFile(name, []byte(program), 0)
	}
	err = json.Unmarshal([]byte(text), &c)
	return c, true, err
}
