package glusterd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/protocol/gluster"
	"github.com/gofs/gofs/xlators/fop"
)

// A Role is what one of GlusterFS's server processes does.
type Role int

// The roles.
const (
	Daemon Role = iota + 1
	BrickServer
	Rebalancer
	QuotaDaemon // bricks need it in order to accept writes
	Background  // the self-heal daemon, the scrubber and the like
)

// Processes returns the PIDs of root's processes that have one of the roles. Those in other network namespaces belong
// to other nodes.
func Processes(roles ...Role) (pids []int) {
	own, _ := os.Readlink("/proc/self/ns/net")
	all, _ := procfs.AllProcs()
	for _, p := range all {
		if name, _ := p.Comm(); !strings.HasPrefix(name, "gluster") {
			continue // reading another program's command line can block on a paused mount
		}
		args, _ := p.CmdLine()
		status, err := p.NewStatus()
		network, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", p.PID))
		if err == nil && status.UIDs[0] == 0 && network == own && slices.Contains(roles, roleOf(args)) {
			pids = append(pids, p.PID)
		}
	}
	return pids
}

// CheckUnserved returns an error if one of GlusterFS's brick processes has this directory open.
func CheckUnserved(brick string) error {
	if _, err := os.Lstat(filepath.Join(brick, fop.HiddenDir, "changelogs")); err != nil {
		return nil // GlusterFS has never served it
	}
	brick, _ = filepath.EvalSymlinks(brick)
	for _, pid := range Processes(BrickServer) {
		if p, err := procfs.NewProc(pid); err == nil {
			if open, _ := p.FileDescriptorTargets(); slices.Contains(open, brick) {
				return fmt.Errorf("GlusterFS is still serving it; stop its process %d", pid)
			}
		}
	}
	return nil
}

// roleOf returns 0 for a mount, and for any other process that glusterd has not started.
func roleOf(args []string) Role {
	value := func(flag string) string {
		if i := slices.Index(args, flag); i >= 0 && i+1 < len(args) {
			return args[i+1]
		}
		return ""
	}
	id := value("--volfile-id")
	kind, _, internal := strings.Cut(id, "/")
	switch {
	case len(args) > 0 && filepath.Base(args[0]) == "glusterd":
		return Daemon
	case id == "gluster/quotad":
		return QuotaDaemon
	case internal && kind == "rebalance", value("--process-name") == "rebalance":
		return Rebalancer
	case internal && slices.Contains([]string{"gluster", "shd", "snapd", "gfproxyd"}, kind):
		return Background
	case slices.Contains(args, "--brick-name"):
		return BrickServer
	}
	return 0
}

// Connections returns duplicates of the TCP connections that glusterd has accepted on a port, which keep them open when
// it dies. It returns none before Linux 5.6, or if tracing is forbidden.
func Connections(port string) (conns []*net.TCPConn) {
	for _, pid := range Processes(Daemon) {
		pidfd, err := unix.PidfdOpen(pid, 0)
		if err != nil {
			continue
		}
		defer unix.Close(pidfd)
		entries, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
		for _, e := range entries {
			theirs, _ := strconv.Atoi(e.Name())
			ours, err := unix.PidfdGetfd(pidfd, theirs, 0)
			if err != nil {
				continue
			}
			f := os.NewFile(uintptr(ours), "glusterd")
			nc, err := net.FileConn(f)
			f.Close()
			if c, ok := nc.(*net.TCPConn); ok && c.RemoteAddr() != nil &&
				strings.HasSuffix(c.LocalAddr().String(), ":"+port) {
				conns = append(conns, c)
			} else if err == nil {
				nc.Close()
			}
		}
	}
	return conns
}

// Activity is what this node's brick processes are doing.
type Activity struct {
	Servers []Server
	// Internal has the PIDs of the clients that glusterd has started on this node, and InternalLinks their connections.
	Internal      []int
	InternalLinks []Link
	Rebalancers   []int  // those of Internal that move files
	Locks         []Lock // the first maxLocks POSIX locks, and one of each further holder
	// Transactions counts the locks that clients hold while they change something, and the calls in progress.
	Transactions int
	Received     uint64 // bytes, from all clients
}

// A Server is a process with one or more bricks.
type Server struct {
	Clients map[string][]gluster.Client // by the brick's path
	// A statedump leaves out the client in the first slot of the process's table. FirstSlot is that client's brick, and
	// Links, which has the connections of all clients, shows where it is.
	FirstSlot string
	Links     []Link
}

// A Link is a TCP connection.
type Link struct{ From, To netip.AddrPort }

// linksOf returns the connections that a process has accepted, and those that it has opened.
func linksOf(pid int, sockets procfs.NetTCP) (accepted, opened []Link) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return nil, nil
	}
	targets, _ := p.FileDescriptorTargets()
	slices.Sort(targets)
	listening := map[uint64]bool{}
	for _, s := range sockets {
		listening[s.LocalPort] = listening[s.LocalPort] || s.St == unix.BPF_TCP_LISTEN
	}
	end := func(ip []byte, port uint64) netip.AddrPort {
		addr, _ := netip.AddrFromSlice(ip)
		return netip.AddrPortFrom(addr.Unmap(), uint16(port))
	}
	for _, s := range sockets {
		near, far := end(s.LocalAddr, s.LocalPort), end(s.RemAddr, s.RemPort)
		switch _, own := slices.BinarySearch(targets, fmt.Sprintf("socket:[%d]", s.Inode)); {
		case !own || s.St != unix.BPF_TCP_ESTABLISHED:
		case listening[s.LocalPort]:
			accepted = append(accepted, Link{far, near})
		default:
			opened = append(opened, Link{near, far})
		}
	}
	return accepted, opened
}

// A Lock is an application's lock on a file.
type Lock struct {
	Path   string
	Holder gluster.Client
}

const (
	maxLocks = 100
	dumpDir  = "/var/run/gluster"
	dumpTime = 30 * time.Second
)

// Observe has each brick process write a statedump, which unlike "gluster volume status" needs no glusterd.
func Observe(ctx context.Context) (*Activity, error) {
	if _, err := os.Stat(dumpDir + "/glusterdump.options"); err == nil {
		return nil, fmt.Errorf("%s/glusterdump.options keeps gofs from seeing who uses the bricks; remove it", dumpDir)
	}
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}
	//lint:ignore SA1019 netlink would be faster, which does not matter here
	sockets, err := proc.NetTCP()
	if err != nil {
		return nil, err
	}
	//lint:ignore SA1019 netlink would be faster, which does not matter here
	more, _ := proc.NetTCP6() // IPv6 may be disabled
	sockets = append(sockets, more...)
	a := &Activity{Internal: Processes(QuotaDaemon, Background, Rebalancer), Rebalancers: Processes(Rebalancer)}
	for _, pid := range a.Internal {
		_, opened := linksOf(pid, sockets)
		a.InternalLinks = append(a.InternalLinks, opened...)
	}
	for i, pid := range Processes(BrickServer) {
		if err := a.add(ctx, pid); err != nil {
			return nil, fmt.Errorf("cannot get a statedump from GlusterFS's brick process %d: %w", pid, err)
		}
		a.Servers[i].Links, _ = linksOf(pid, sockets)
	}
	return a, nil
}

func (a *Activity) add(ctx context.Context, pid int) error {
	dir, err := os.MkdirTemp(dumpDir, "gofs")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	options := fmt.Sprintf("%s/glusterdump.%d.options", dumpDir, pid)
	defer os.Remove(options)
	if err := os.WriteFile(options, []byte("path="+dir+"\nall=yes\nmem=no\niobuf=no\n"), 0o600); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, dumpTime)
	defer cancel()
	for signal := syscall.SIGUSR1; ctx.Err() == nil; signal = 0 {
		if err := syscall.Kill(pid, signal); err != nil {
			return err
		}
		time.Sleep(10 * time.Millisecond)
		if done, _ := filepath.Glob(dir + "/*.dump.*"); len(done) > 0 { // it gets this name when it is complete
			f, err := os.Open(done[0])
			if err != nil {
				return err
			}
			defer f.Close()
			return a.parse(f)
		}
	}
	return ctx.Err()
}

// parse adds the statedump of one more Server.
func (a *Activity) parse(dump io.Reader) error {
	s := Server{Clients: map[string][]gluster.Client{}}
	var path, id string
	var complete bool
	lines := bufio.NewScanner(dump)
	for lines.Buffer(nil, 1<<20); lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), "=")
		n, _ := strconv.ParseUint(value, 10, 63)
		switch words := strings.Split(key, "."); {
		case key == "path":
			path = value
		case key == "server.total-bytes-read":
			a.Received, complete = a.Received+n, true
		case key == "callpool.cnt", key == "inodelk-count", key == "entrylk-count":
			a.Transactions += int(n)
		case words[0] == "posixlk":
			_, id, _ := strings.Cut(value, "connection-id=")
			holder := gluster.ParseClient(id)
			isTheirs := func(l Lock) bool { return l.Holder == holder }
			if len(a.Locks) < maxLocks || !slices.ContainsFunc(a.Locks, isTheirs) {
				a.Locks = append(a.Locks, Lock{path, holder})
			}
		case strings.HasPrefix(key, "conn.0.bound_xl.") && strings.HasSuffix(key, ".name"):
			s.FirstSlot = strings.TrimSuffix(value, "/inode")
		case len(words) != 3 || words[0] != "conn":
		case words[2] == "id":
			id = value
		case words[2] == "bound_xl":
			s.Clients[value] = append(s.Clients[value], gluster.ParseClient(id))
		}
	}
	if lines.Err() == nil && !complete { // it leaves out what it cannot lock at once
		return errors.New("the dump is incomplete")
	}
	a.Servers = append(a.Servers, s)
	return lines.Err()
}
