package fuse

import (
	"bytes"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// maxGroupEntries bounds groupCache; above it, it starts anew.
const maxGroupEntries = 4096

// groupCache remembers the supplementary groups of processes, which the kernel does not send. A new process may get the
// pid of an old one. So the key holds the ids too, and only a process of the same user can be taken for the old one.
type groupCache struct {
	timeout time.Duration
	mu      sync.Mutex
	known   map[groupKey]groupEntry
}

type groupKey struct{ pid, uid, gid uint32 }

type groupEntry struct {
	groups []uint32 // not changed any more
	until  time.Time
}

func (c *groupCache) init(timeout time.Duration) {
	c.timeout = timeout
	c.known = map[groupKey]groupEntry{}
}

// of returns the groups of a process; nil for root, which needs none.
func (c *groupCache) of(pid, uid, gid uint32) []uint32 {
	if uid == 0 || pid == 0 {
		return nil
	}
	k := groupKey{pid, uid, gid}
	now := time.Now()
	c.mu.Lock()
	e, ok := c.known[k]
	c.mu.Unlock()
	if ok && now.Before(e.until) {
		return e.groups
	}
	status, err := statusOf(pid)
	if err != nil {
		return nil // the process is gone
	}
	e = groupEntry{parseGroups(status), now.Add(c.timeout)}
	c.mu.Lock()
	if len(c.known) >= maxGroupEntries {
		clear(c.known)
	}
	c.known[k] = e
	c.mu.Unlock()
	return e.groups
}

// keepsPrivileges reports whether a process may change a file without taking its set-user-id bit away: it has
// CAP_FSETID. Any user gets all capabilities in a new user namespace, so only those in this process's count.
func keepsPrivileges(pid uint32) bool {
	status, err := statusOf(pid)
	if err != nil || !sharesUserNamespace(pid) {
		return false
	}
	caps, err := strconv.ParseUint(statusLine(status, "CapEff"), 16, 64)
	return err == nil && caps>>unix.CAP_FSETID&1 != 0
}

// sharesUserNamespace reports whether a process is in the user namespace of this one. A kernel without such namespaces
// has no file for them.
func sharesUserNamespace(pid uint32) bool {
	own, err := os.Readlink("/proc/self/ns/user")
	if os.IsNotExist(err) {
		return true
	}
	other, otherErr := os.Readlink("/proc/" + strconv.Itoa(int(pid)) + "/ns/user")
	return err == nil && otherErr == nil && own == other
}

// processOf returns the process of a thread, by which the trash tells one deletion from the next.
func processOf(thread uint32) uint32 {
	if thread == 0 || unix.Tgkill(int(thread), int(thread), 0) == nil { // it is the main thread; no signal is sent
		return thread
	}
	process, _ := parentage(thread)
	return process
}

// statusOf reads /proc/PID/status. It fails if the process is gone.
func statusOf(pid uint32) ([]byte, error) {
	return os.ReadFile("/proc/" + strconv.Itoa(int(pid)) + "/status")
}

// statusLine returns what a line of /proc/PID/status says.
func statusLine(status []byte, key string) string {
	_, rest, _ := bytes.Cut(status, []byte("\n"+key+":"))
	line, _, _ := bytes.Cut(rest, []byte("\n"))
	return string(bytes.TrimSpace(line))
}

// parseGroups reads the "Groups:" line of /proc/PID/status.
func parseGroups(status []byte) []uint32 {
	var out []uint32
	for f := range strings.FieldsSeq(statusLine(status, "Groups")) {
		if g, err := strconv.ParseUint(f, 10, 32); err == nil {
			out = append(out, uint32(g))
		}
	}
	return out
}
