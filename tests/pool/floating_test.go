package pool

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/protocol/portmap"
	"github.com/gofs/gofs/tests/nfsclient"
)

// A floatingPool exports the volume vol at one floating address.
type floatingPool struct {
	*pool
	ip string
}

func newFloatingPool(t *testing.T, in network, nodes int) *floatingPool {
	p := &floatingPool{newPoolIn(t, in, nodes), fmt.Sprintf(in.addr, 50)}
	p.probeAll()
	first := p.nodes[0]
	if nodes == 1 {
		first.Do("volume create vol %s:%s force", first.Addr, first.Path("bricks/vol"))
		first.Do("volume start vol")
	} else {
		p.create("vol")
	}
	first.Do("volume set vol nfs.disable off nfs.ports-insecure on nfs.rpc-auth-allow "+in.addr, 100)
	first.Do("address add %s%s", p.ip, strings.Fields(in.rest)[0])
	return p
}

// has reports whether the node's kernel has an address.
func (n *node) has(ip string) bool {
	out, _ := exec.Command("ip", "-n", n.Namespace, "-o", "address", "show", "to", ip).Output()
	return len(out) > 0
}

// holder waits until a node has the address that is not one of these.
func (p *floatingPool) holder(not ...*node) (found *node) {
	p.T.Helper()
	p.eventually(patience, func() string {
		for _, found = range p.nodes {
			if !slices.Contains(not, found) && found.has(p.ip) {
				return ""
			}
		}
		out, _ := p.other(not...).Try("address", "list")
		return "the address has not moved:\n" + out
	})
	return found
}

// other returns a node that is not one of these.
func (p *floatingPool) other(not ...*node) *node {
	return p.nodes[slices.IndexFunc(p.nodes, func(n *node) bool { return !slices.Contains(not, n) })]
}

// link takes the link of a machine down or up. While it is down, nobody hears that the machine's processes have ended.
func (p *pool) link(n *node, state string) {
	p.Sh("ip -n %s-sw link set v%d %s", p.name, n.number, state)
}

// neverTwice fails the test if two nodes have the address at once. It looks at the first again after the second.
func (p *floatingPool) neverTwice() {
	ctx, stop := context.WithCancel(p.T.Context())
	var watching sync.WaitGroup
	p.T.Cleanup(func() { stop(); watching.Wait() })
	watching.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			with := slices.DeleteFunc(slices.Clone(p.nodes), func(n *node) bool { return !n.has(p.ip) })
			if len(with) > 1 && with[0].has(p.ip) {
				p.T.Errorf("nodes %d and %d both have the address", with[0].number, with[1].number)
				return
			}
		}
	})
}

// nfsMount mounts the volume on the client's machine, from an address.
func (p *pool) nfsMount(server string) (c *nfsclient.Client) {
	dial := func(ctx context.Context) (conn net.Conn, err error) {
		err = inside(p.name+"-100", func() error {
			conn, err = new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(server, "2049"))
			return err
		})
		return conn, err
	}
	ctx, cancel := context.WithTimeout(p.T.Context(), 5*patience)
	p.T.Cleanup(cancel)
	if err := inside(p.name+"-100", func() (err error) {
		c, err = nfsclient.Mount(ctx, nfsclient.Config{Export: "/vol", Dial: dial,
			Mapper: netip.AddrPortFrom(netip.MustParseAddr(fmt.Sprintf(p.net.addr, 100)), portmap.Port)})
		return err
	}); err != nil {
		p.T.Fatal(err)
	}
	p.T.Cleanup(c.Close)
	return c
}

func (p *pool) check(err error) {
	if p.T.Helper(); err != nil {
		p.T.Fatal(err)
	}
}

// lockedFile creates the file f and locks it.
func (p *floatingPool) lockedFile(c *nfsclient.Client) *nfsclient.File {
	f, err := c.Open("f", os.O_CREATE)
	p.check(err)
	p.check(f.Lock(nfsclient.Lock{}))
	return f
}

// isFree reports whether a mount can lock the file f. It may fail in an outage.
func (p *pool) isFree() bool {
	return withFile(p.mnt+"/f", os.O_RDWR, func(f *os.File) error {
		return syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK})
	}) == nil
}

// neverFree fails the test if a mount gets the lock before stop is called.
func (p *pool) neverFree() (stop func()) {
	ctx, cancel := context.WithCancel(p.T.Context())
	var trying sync.WaitGroup
	trying.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			if p.isFree() {
				p.T.Error("the lock was free")
				return
			}
		}
	})
	stop = func() { cancel(); trying.Wait() }
	p.T.Cleanup(stop)
	return stop
}

func TestFloatingAddress(t *testing.T) { testFloatingAddress(t, ipv4) }

func TestFloatingAddressOnAllInterfacesWithIPv6(t *testing.T) {
	in := ipv6
	in.all = true
	testFloatingAddress(t, in)
}

// A client holds a lock and writes, while its server goes into maintenance, stops, and loses power during a call.
func testFloatingAddress(t *testing.T, in network) {
	p := newFloatingPool(t, in, 3)
	p.neverTwice()
	p.mount("vol")
	c := p.nfsMount(p.ip)
	f, stop := p.lockedFile(c), p.neverFree()
	goesOn := func(after string, began time.Time) {
		t.Helper()
		p.check(errors.Join(writeAt(nfsFile{f}, []byte(after), 0), f.Sync()))
		t.Logf("%s: the client has written after %v", after, time.Since(began))
		p.Sh("grep -q ^%s %s/f", after, p.mnt)
	}

	n := p.holder()
	n.prints("volume status vol nfs clients", "NFS Server : localhost", fmt.Sprintf(in.addr, 100)+" +0 +0 +1 +"+p.ip)
	n.prints("volume status vol nfs clients --xml", "<locks>1</locks>")
	began := time.Now()
	if n.Do("peer maintenance %s on force", n.Addr); n.has(p.ip) {
		t.Error("the node is in maintenance with the address")
	}
	goesOn("maintenance", began)
	n.Do("peer maintenance %s off", n.Addr)
	p.asNFSClient(true, "", "exec 3<>/dev/tcp/%s/24010", p.ip)

	n, began = p.holder(n), time.Now()
	n.Stop()
	goesOn("stop", began)
	p.other(n).prints("events", "is leaving "+n.Addr+", because it is stopping")
	n.Start()

	n = p.holder(n)
	n.holdsEqualCopies("vol")
	for _, pid := range n.Children() { // so that the client is waiting for a reply, and has nothing to send
		syscall.Kill(pid, syscall.SIGSTOP)
	}
	n.Freeze()
	made := make(chan error, 1)
	go func() { made <- c.Mkdir("d") }()
	time.Sleep(500 * time.Millisecond)
	p.link(n, "down")
	began = time.Now()
	n.End()
	if p.check(<-made); c.Timeouts.Load() > 0 {
		t.Error("the client's connection was not reset")
	}
	goesOn("power", began)
	p.other(n).prints("events", "warning.* is leaving "+n.Addr+", because it does not answer", "is now on")

	stop()
	if p.check(f.Close()); !p.isFree() {
		t.Error("the lock has stayed")
	}
}

// The holder's daemon is cut off from the others, then hangs, and then is alone. Its machine stays in the network.
func TestAddressIsNeverServedTwice(t *testing.T) {
	p := newFloatingPool(t, ipv4, 3)
	p.neverTwice()
	n := p.holder()
	n.cut()
	next := p.holder(n)
	n.prints("address list", "unserved")
	n.uncut()
	next.Freeze()
	n = p.holder(next)
	next.Thaw()
	for _, other := range p.nodes {
		if other != n {
			other.KillDaemon()
		}
	}
	p.eventually(patience, func() string {
		if n.has(p.ip) {
			return "a node without a majority keeps the address"
		}
		return ""
	})
	n.prints("doctor", "No node has the floating addresses")
	n.Do("cluster recover")
	p.holder()
}

// A firewall lets only the daemons through.
func TestAddressLeavesNodeThatReachesNoBrick(t *testing.T) {
	p := newFloatingPool(t, ipv4, 3)
	n := p.holder()
	p.Sh("ip -n %s rule add to 10.99.0.0/30 ipproto tcp dport 49152-49300 blackhole", n.Namespace)
	p.check(p.nfsMount(p.ip).Mkdir("d"))
	p.other(n).prints("events", "warning.* is leaving "+n.Addr+", because its NFS server could not reach the bricks")
}

func TestAddressCommands(t *testing.T) {
	p := newFloatingPool(t, ipv4, 3)
	first, last := p.nodes[0], p.nodes[2]
	for address, says := range map[string]string{
		"10.99.0.51": "prefix length", "127.0.0.9/8": "cannot be a server's", "10.99.0.255/24": "whole network",
		"10.99.0.50/25": "already a floating", "10.99.0.2/24": "address of node", "10.99.0.100/24": "is in use",
		"10.98.0.1/24": "none of its interfaces", "10.99.0.51/24 interface eth7": `no interface "eth7"`} {
		first.Refuses(says, "address add "+address)
	}
	first.Refuses("not a floating address", "address remove 10.99.0.51")

	hook := first.Path("work/hooks/1/address/post/S10note")
	p.Sh(`mkdir -p $(dirname %s) && printf '#!/bin/sh\necho "$@" >>%s/noted\n' >%[1]s && chmod +x %[1]s`, hook, p.Dir)
	first.Do("peer maintenance %s on force", first.Addr)
	first.Do("address add 10.99.0.51/24")
	first.Do("address add 10.99.0.52/24 interface eth0")
	first.Do("peer maintenance %s off", first.Addr)
	for _, n := range p.nodes {
		last.prints("address list", "served +"+n.Addr)
	}
	p.logSays(p.Dir+"/noted", "--event=take --address=10.99.0.5")
	p.asNFSClient(true, `gofs_address_here{address="10.99.0.5`, `nsenter --net=/run/netns/%s bash -ec \
		'exec 3<>/dev/tcp/%s/24009; printf "GET /metrics HTTP/1.0\r\n\r\n" >&3; grep "address_here.* 1" <&3'`,
		first.Namespace, first.Addr)

	p.Sh("kill -STOP $(cat %s)", first.Path("run/vols/gofs.nfs/gofs.nfs.pid"))
	last.prints("address list", "kept away from "+first.Addr+": its NFS server does not answer")
	last.prints("doctor", "The NFS server on "+first.Addr+" does not answer")
	p.logSays(p.Dir+"/noted", "--event=release")

	for _, ip := range []string{"10.99.0.50/24", "10.99.0.51", "10.99.0.52"} {
		last.Do("address remove %s", ip)
		if slices.ContainsFunc(p.nodes, func(n *node) bool { return n.has(strings.TrimSuffix(ip, "/24")) }) {
			t.Errorf("%s is still there", ip)
		}
	}
	last.prints("address list", "no floating addresses")
}

// The client uses the node's own address. The bricks stop while they are keeping the lock for the NFS server.
func TestLockOutlastsRestartOfOnlyNode(t *testing.T) {
	p := newFloatingPool(t, ipv4, 1)
	n := p.nodes[0]
	c := p.nfsMount(n.Addr)
	f := p.lockedFile(c)
	n.KillDaemon()
	p.Sh("pid=$(cat %s); kill $pid; while kill -0 $pid && ! grep -q ') Z' /proc/$pid/stat; do sleep 0.1; done",
		n.Path("run/vols/gofs.nfs/gofs.nfs.pid"))
	p.Sh("../../dist/stop-bricks %s", n.Path("run"))
	n.Start()
	p.check(writeAt(nfsFile{f}, []byte("text"), 0))
	n.prints("volume status vol nfs clients", "10.99.0.100 +0 +4 +1 ")
}

// A handle under .snaps holds on another server. Quotas apply, and a restore makes handles stale.
func TestVolumeFeaturesOverNFS(t *testing.T) {
	p := newFloatingPool(t, ipv4, 3)
	c, n := p.nfsMount(p.ip), p.holder()
	p.check(errors.Join(c.Mkdir("d"), nfsFiles{c}.WriteFile("d/f", []byte("old"), 0)))
	n.Do("volume set vol features.uss on")
	n.Do("snapshot create s vol no-timestamp")
	n.Do("snapshot activate s")
	p.check(c.Remove("d/f"))
	var old *nfsclient.File
	p.eventually(patience, func() (wrong string) {
		var err error
		if old, err = c.Open("d/.snaps/s/f", 0); err != nil {
			return err.Error()
		}
		return ""
	})
	n.Do("peer maintenance %s on force", n.Addr)
	text := make([]byte, 3)
	if _, err := old.ReadAt(text, 0); err != nil || string(text) != "old" {
		t.Errorf("under .snaps: %q, %v", text, err)
	}
	n.Do("peer maintenance %s off", n.Addr)

	n.Do("volume quota vol enable")
	n.Do("volume quota vol limit-usage /d 1MB")
	files := 0
	p.eventually(patience, func() string {
		files++
		err := nfsFiles{c}.WriteFile(fmt.Sprint("d/", files), make([]byte, 1<<19), 0)
		if !errors.Is(err, syscall.EDQUOT) {
			return fmt.Sprint("beyond the quota: ", err)
		}
		return ""
	})

	n.Do("volume stop vol")
	n.Do("snapshot restore s")
	n.Do("volume start vol")
	if _, err := c.Lookup("d"); !errors.Is(err, syscall.ESTALE) {
		t.Errorf("after the restore: %v", err)
	}
}
