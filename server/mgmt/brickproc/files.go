package brickproc

import (
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A Spec describes a process that should run: a brick, the node's heal daemon, or a part of a rebalance.
type Spec struct {
	Kind      Kind
	Volume    string
	VolumeID  string
	Host      string // as the brick was first defined
	Path      string // directory; tells the bricks of a node apart
	VolfileID string // for the daemon
	Part      Part   // of a Rebalance
	// PerProcess, unless 0, has a brick start in a process that up to so many bricks in the directory Device share.
	PerProcess int
	Device     string
}

// A Part is what one process does of a rebalance.
type Part struct {
	Job        string // its UUID
	Number     int    // tells the parts of a job apart
	Kind       string // one of mgmt's RebalanceKind
	Subvolumes string // whose files it moves, with commas between them
	Throttle   string // at first: lazy, normal or aggressive
	Limit      uint64 // at first: bytes per second; 0: none
	Directory  string // the only one that is rebalanced, with all below it; "": the whole volume
	DryRun     bool   // it only counts
	Sized      bool   // the volume was created by size
	Trash      string // a mgmt.TrashTask as JSON, or ""
}

// String tells the parts of a node apart; it is part of file names.
func (p *Part) String() string { return fmt.Sprintf("%s-%d", p.Job, p.Number) }

// PartPath stands where a brick's path does.
func PartPath(p *Part) string { return "rebalance-" + p.String() }

// dashed is a brick's path as part of a file name, as GlusterFS makes it.
func dashed(path string) string {
	return strings.ReplaceAll(strings.TrimPrefix(path, "/"), "/", "-")
}

// Kind is what a process is.
type Kind int

const (
	Brick Kind = iota
	// Heald is the heal daemon. It has no port, and of a Spec only the Path HealdPath.
	Heald
	// Rebalance moves files between subvolumes. It has no port, and stays until it is not wanted any more. Of a Spec it
	// has Volume, VolfileID, Part and the Path PartPath.
	Rebalance
	// Gateway serves GlusterFS's clients. It has no port, and of a Spec only the Path GatewayPath.
	Gateway
	// NFS is the NFS server. Its port is fixed, and it has of a Spec only the Path NFSPath.
	NFS
	// shared is a process for several bricks (shared.go).
	shared
)

// HealdPath, GatewayPath and NFSPath stand where a brick's path does, and name the files of these processes.
const HealdPath, GatewayPath, NFSPath = "heald", "gofs.gateway", "gofs.nfs"

// ofNode reports whether a node has only one such process, for all volumes.
func (k Kind) ofNode() bool { return k == Heald || k == Gateway || k == NFS }

// GatewaySocket returns the socket on which the gateway takes over connections.
func GatewaySocket(runDir string) string { return filepath.Join(runDir, "gateway-clients.socket") }

// PidFile returns the path of a process's pid file.
func PidFile(runDir string, s *Spec) string {
	if s.Kind.ofNode() {
		return filepath.Join(runDir, "vols", s.Path, s.Path+".pid") // where what ends bricks looks
	}
	if s.Kind == Rebalance || s.Kind == shared {
		return filepath.Join(runDir, "vols", s.Volume, s.Path+".pid")
	}
	return filepath.Join(runDir, "vols", s.Volume, s.Host+"-"+dashed(s.Path)+".pid")
}

// Socket returns the path of a brick's admin socket. It is short, since the kernel
// takes at most 107 bytes: the brick is in it as a hash.
func Socket(runDir string, s *Spec) string {
	if s.Kind.ofNode() {
		return filepath.Join(runDir, s.Path+".socket")
	}
	h := fnv.New64a()
	fmt.Fprintf(h, "%s\x00%s\x00%s", s.Volume, s.Host, s.Path)
	return filepath.Join(runDir, fmt.Sprintf("%016x.socket", h.Sum64()))
}

// LogFile returns the path of a brick's log.
func LogFile(logDir string, s *Spec) string {
	if s.Kind.ofNode() {
		return filepath.Join(logDir, s.Path+".log")
	}
	if s.Kind == Rebalance {
		return filepath.Join(logDir, s.Volume+"-rebalance.log")
	}
	return filepath.Join(logDir, "bricks", dashed(s.Path)+".log")
}

// lastWords is where a brick's standard error goes: why it could not start.
func lastWords(runDir string, s *Spec) string {
	return strings.TrimSuffix(PidFile(runDir, s), ".pid") + ".err"
}

// ageFile keeps until when a brick served.
func (s *Supervisor) ageFile(spec *Spec) string {
	return filepath.Join(s.cfg.StateDir, dashed(spec.Path)+".age")
}

// RemoveFiles removes what a brick that has ended for good leaves on the node's own disk.
func (s *Supervisor) RemoveFiles(spec Spec) {
	s.removeRunFiles(&spec)
	s.removeEach(filepath.Dir(PidFile(s.cfg.RunDir, &spec)), LogFile(s.cfg.LogDir, &spec), s.ageFile(&spec))
}

// removeRunFiles removes what a process that has ended leaves in the run directory.
func (s *Supervisor) removeRunFiles(spec *Spec) {
	s.removeEach(PidFile(s.cfg.RunDir, spec), lastWords(s.cfg.RunDir, spec), Socket(s.cfg.RunDir, spec))
}

// removeEach removes those of the files that are there. A directory stays unless it is empty.
func (s *Supervisor) removeEach(files ...string) {
	for _, file := range files {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
			s.cfg.Log.Warn("cannot clean up after a process that exited", "error", err)
		}
	}
}

// locking is how long Lock tries. A daemon that only looks which process has the lock has it for less.
const locking = 500 * time.Millisecond

// Lock opens and locks a brick's pid file and writes this process's number into it.
// The file must stay open for as long as the process serves. syscall.EWOULDBLOCK: another
// process serves the brick. Only root may open the file, because anyone who can open it can lock it.
func Lock(pidFile string) (*os.File, error) {
	f, err := os.OpenFile(pidFile, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	for end := time.Now().Add(locking); errors.Is(err, syscall.EWOULDBLOCK) && time.Now().Before(end); {
		time.Sleep(locking / 50) // the daemon may be looking which process has it
		err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("locking %s: %w", pidFile, err)
	}
	if err := f.Truncate(0); err != nil {
		f.Close()
		return nil, err
	}
	if _, err := f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// Holder returns the process that has pidFile locked, 0 if there is none.
func Holder(pidFile string) (int, error) {
	f, err := os.Open(pidFile)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB)
	if err == nil {
		// Closing f would not be enough. A child that is being forked just now has a copy of f until its exec, and
		// would keep the lock from the brick that is started next.
		return 0, syscall.Flock(int(f.Fd()), syscall.LOCK_UN)
	}
	if !errors.Is(err, syscall.EWOULDBLOCK) {
		return 0, fmt.Errorf("locking %s: %w", pidFile, err)
	}
	text := make([]byte, 32)
	n, _ := f.ReadAt(text, 0)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text[:n])))
	if err != nil || pid <= 1 {
		return 0, fmt.Errorf("%s is locked but contains no process ID", pidFile)
	}
	return pid, nil
}

// reasonOf returns what a brick said last, or how it ended.
func reasonOf(runDir string, s *Spec, ended string) string {
	text, err := os.ReadFile(lastWords(runDir, s))
	if err != nil {
		return ended
	}
	first, _, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	if first == "" {
		return ended
	}
	for _, role := range []string{"brick", "heald", "rebalance"} {
		first = strings.TrimPrefix(first, "gofs "+role+": ")
	}
	return first
}
