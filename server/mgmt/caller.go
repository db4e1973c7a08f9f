package mgmt

import (
	"bytes"
	"fmt"
	"net"
	"os"

	"kernel.org/pub/linux/libs/security/libcap/cap"

	"github.com/gofs/gofs/protocol/local"
	"github.com/gofs/gofs/protocol/mgmt"
)

// throughSocket says what the process at the other end of the Unix socket may use. Only root's processes can open the
// socket. But bricks have given up most of root's rights, and an attacker in one must not get them back through the
// daemon. So a process counts as root if it may listen on ports below 1024, which bricks may not.
func throughSocket(nc net.Conn) mgmt.Access {
	pid, err := local.ProcessOf(nc)
	if err == nil && pid == 0 {
		return mgmt.Root // in a container of its own, or outside the daemon's; a brick is neither
	}
	if err == nil && holdsPorts(pid) && inOurNamespace(pid) {
		return mgmt.Root
	}
	return mgmt.Processes
}

// holdsPorts tells whether a process may listen on ports below 1024.
func holdsPorts(pid int) bool {
	rights, err := cap.GetPID(pid)
	if err != nil {
		return false
	}
	has, err := rights.GetFlag(cap.Effective, cap.NET_BIND_SERVICE)
	return err == nil && has
}

// inOurNamespace tells whether a process has the daemon's users. In a user namespace that it has made itself, each
// process has all rights. It cannot give that one the users of this one.
func inOurNamespace(pid int) bool {
	theirs, err := os.ReadFile(fmt.Sprintf("/proc/%d/uid_map", pid))
	ours, err2 := os.ReadFile("/proc/self/uid_map")
	return err == nil && err2 == nil && bytes.Equal(theirs, ours)
}
