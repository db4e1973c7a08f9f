// Package systemd moves running processes to a scope unit, which has its own place in the order of a shutdown.
package systemd

import (
	"context"
	"fmt"
	"math"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/godbus/dbus/v5"
	"golang.org/x/sys/unix"
)

const (
	// socket is systemd's own D-Bus socket. Unlike the system bus, it exists on every machine and early during boot.
	socket = "/run/systemd/private"
	// timeout limits a whole conversation with systemd.
	timeout = 25 * time.Second
)

// Present reports whether systemd is this machine's init and shares the caller's mount namespace. It needs root.
func Present() bool {
	own, _ := os.Readlink("/proc/self/ns/mnt")
	first, _ := os.Readlink("/proc/1/ns/mnt")
	name, _ := os.ReadFile("/proc/1/comm")
	_, err := os.Stat(socket)
	return err == nil && own == first && string(name) == "systemd\n"
}

// MountUnit returns the name of the unit for the mount on dir, a clean absolute path other than "/". It returns false
// if the name would be too long for systemd.
func MountUnit(dir string) (name string, ok bool) {
	for i, c := range []byte(dir[1:]) {
		switch {
		case c == '/':
			name += "-"
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == ':', c == '_', c == '.' && i > 0:
			name += string(c)
		default:
			name += fmt.Sprintf(`\x%02x`, c)
		}
	}
	name += ".mount"
	return name, len(name) < 256
}

// A Scope is a unit that lasts until its processes have exited. systemd stops it at shutdown.
type Scope struct {
	Name        string // ends in ".scope"
	Description string
	PIDs        []uint32 // at least one

	StopsAfter, StopsBefore []string       // names of units
	StopSignal              syscall.Signal // sent to every process
	StopTimeout             time.Duration  // until SIGKILL follows
}

type property struct {
	Name  string
	Value any
}

// Start creates the scope, and returns when the processes are in it. It needs root.
func (s Scope) Start() error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel() // also closes the connection
	conn, err := connect(ctx)
	if err != nil {
		return fmt.Errorf("connecting to %s: %w", socket, err)
	}
	properties := []property{
		{"Description", s.Description},
		{"PIDs", s.PIDs},
		{"Before", s.StopsAfter}, // units stop in the reverse of their starting order
		{"After", s.StopsBefore},
		{"KillSignal", int32(s.StopSignal)},
		{"TimeoutStopUSec", uint64(s.StopTimeout.Microseconds())},
		{"TasksMax", uint64(math.MaxUint64)},
		{"CollectMode", "inactive-or-failed"},
		// If the OOM killer takes one process, the others must stay. Delegate implies OOMPolicy=continue, a setting
		// that older versions of systemd refuse for a scope.
		{"Delegate", true},
	}
	var noOtherUnits []struct {
		Name       string
		Properties []property
	}
	// The start must not wait for StopsBefore: during boot, one of those units may be waiting for the caller.
	err = conn.Object("org.freedesktop.systemd1", "/org/freedesktop/systemd1").CallWithContext(ctx,
		"org.freedesktop.systemd1.Manager.StartTransientUnit", 0,
		s.Name, "ignore-dependencies", properties, noOtherUnits).Err
	if err == nil {
		err = poll(ctx, func() bool {
			cgroups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", s.PIDs[0]))
			return strings.Contains(string(cgroups), "/"+s.Name+"\n")
		})
	}
	if err != nil {
		return fmt.Errorf("starting %s: %w", s.Name, err)
	}
	return nil
}

// connect returns a connection to systemd that is closed when ctx ends.
func connect(ctx context.Context) (*dbus.Conn, error) {
	c, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket})
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { c.Close() })
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	conn, err := dbus.NewConn(c, dbus.WithContext(ctx))
	if err != nil {
		return nil, err
	}
	if err := conn.Auth([]dbus.Auth{dbus.AuthExternal(strconv.Itoa(os.Geteuid()))}); err != nil {
		return nil, err
	}
	// Let systemd read the end of the handshake first, so that our request arrives separately and wakes it up again.
	return conn, poll(ctx, func() bool {
		var unread int
		raw.Control(func(fd uintptr) { unread, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
		return unread == 0
	})
}

// poll waits until done returns true or ctx ends.
func poll(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
	return nil
}
