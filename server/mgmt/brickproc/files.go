package brickproc

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/gofs/gofs/server/child"
)

// A Spec describes a process that should keep running. Those that run once per node have only a Role and their Path.
type Spec struct {
	Role      child.Role
	Volume    string
	VolumeID  string
	Host      string // as the brick was first defined
	Path      string // a brick's directory, or a name; tells the processes of a node apart
	VolfileID string
	Part      child.Part // of a rebalance, whose Path is PartPath
	// PerProcess, unless 0, has a brick start in a process that up to so many bricks in the directory Device share.
	PerProcess int
	Device     string
}

// PartPath stands where a brick's path does for the process of a part of a job.
func PartPath(p *child.Part) string { return fmt.Sprintf("rebalance-%s-%d", p.Job, p.Number) }

// dashed is a brick's path as part of a file name, as GlusterFS makes it.
func dashed(path string) string {
	return strings.ReplaceAll(strings.TrimPrefix(path, "/"), "/", "-")
}

// PidFile returns the path of a process's pid file.
func PidFile(runDir string, s *Spec) string {
	if s.Role.OncePerNode() {
		return filepath.Join(runDir, "vols", s.Path, s.Path+".pid") // where what ends bricks looks
	}
	if s.Role == child.Rebalance || s.Role == child.Shared {
		return filepath.Join(runDir, "vols", s.Volume, s.Path+".pid")
	}
	return filepath.Join(runDir, "vols", s.Volume, s.Host+"-"+dashed(s.Path)+".pid")
}

// Socket returns the path of a brick's admin socket. It is short, since the kernel
// takes at most 107 bytes: the brick is in it as a hash.
func Socket(runDir string, s *Spec) string {
	if s.Role.OncePerNode() {
		return filepath.Join(runDir, s.Path+".socket")
	}
	h := fnv.New64a()
	fmt.Fprintf(h, "%s\x00%s\x00%s", s.Volume, s.Host, s.Path)
	return filepath.Join(runDir, fmt.Sprintf("%016x.socket", h.Sum64()))
}

// LogFile returns the path of a brick's log.
func LogFile(logDir string, s *Spec) string {
	if s.Role.OncePerNode() {
		return filepath.Join(logDir, s.Path+".log")
	}
	if s.Role == child.Rebalance {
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

// reasonOf returns what a brick said last, or how it ended.
func reasonOf(runDir string, s *Spec, ended string) string {
	text, _ := os.ReadFile(lastWords(runDir, s))
	first, _, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	return cmp.Or(first, ended)
}
