package pool

import (
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/guide"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/tests/uml"
)

// A linuxClient has mounted the floating address on /mnt/nfs. It runs under User Mode Linux, since this machine's
// kernel may have no NFS client.
type linuxClient struct {
	*floatingPool
	guest *uml.Machine
}

const guestIP = "10.99.0.101"

func newLinuxClient(t *testing.T, options ...string) *linuxClient {
	t.Parallel()
	tier.All(t)
	tier.Needs(t, "linux.uml", "modprobe", "python3", "showmount", "rpc.statd", "setfacl")
	p := newFloatingPool(t, ipv4, 3)
	p.nodes[0].Do("volume reset vol nfs.ports-insecure")
	p.nodes[0].Do("volume set vol nfs.rpc-auth-allow %s", guestIP)
	p.mount("vol")
	c := &linuxClient{p, uml.Boot(t, uml.Port{Namespace: p.name + "-sw", Bridge: "sw0"}, "guest", guestIP, options...)}
	c.guest.Sh("/run/modprobe -a nfsv3 nfsv4; mount -t tmpfs lib /var/lib/nfs;" +
		"mkdir /var/lib/nfs/sm{,.bak} /run/rpcbind;" +
		"chown statd /var/lib/nfs /var/lib/nfs/*; chown _rpc /run/rpcbind; rpcbind; rpc.statd")
	c.guest.Sh("showmount -e %s | grep '^/vol '; mount %[1]s:/vol /mnt/nfs;"+
		"grep /mnt/nfs /proc/mounts | grep vers=3", p.ip)
	return c
}

// start runs a command in the background, with its output and its exit status in /run/NAME.log.
func (c *linuxClient) start(name, command string) {
	c.guest.Sh("cd /mnt/nfs; setsid bash -c '%s; echo ended with $?' >/run/%s.log 2>&1 &", command, name)
}

// result waits for a command, which must succeed, and returns its output.
func (c *linuxClient) result(name string) string {
	c.T.Helper()
	out := c.guest.Sh("until grep -q 'ended with' /run/%s.log; do sleep 0.2; done; cat /run/%[1]s.log", name)
	if !strings.HasSuffix(out, "ended with 0\n") {
		c.T.Fatalf("%s: %s", name, out)
	}
	return out
}

// Programs go on while their server goes into maintenance, is shut down, has its NFS process killed, and loses power.
func TestLinuxNFSClient(t *testing.T) {
	c := newLinuxClient(t)
	c.neverTwice()
	here, _ := filepath.Abs(".")
	c.start("programs", "python3 "+here+"/testdata/nfs_programs.py "+here+"/../../cluster")
	c.guest.Sh("until [ -e /run/locked ]; do sleep 0.2; done")
	stop := c.neverFree()
	// Each fault is followed by more than the bricks' grace period, after which an unreclaimed lock would be free.
	after := func(fault string) {
		time.Sleep(45 * time.Second)
		t.Logf("up to the %s:\n%s", fault, c.guest.Sh("cat /run/programs.log"))
	}

	n := c.holder()
	n.Do("peer maintenance %s on force", n.Addr)
	n.Do("peer maintenance %s off", n.Addr)
	after("maintenance")

	n = c.holder(n)
	n.Stop()
	c.Sh("../../dist/stop-bricks %s", n.Path("run"))
	time.Sleep(5 * time.Second)
	n.Start()
	after("shutdown")

	n = c.holder(n)
	c.Sh("kill -9 $(cat %s)", n.Path("run/vols/gofs.nfs/gofs.nfs.pid"))
	after("crash")

	n = c.holder()
	c.link(n, "down")
	n.End()
	after("power loss")

	stop()
	c.guest.Sh("touch /run/stop /run/unlock")
	if c.result("programs"); !c.isFree() {
		t.Error("the lock has stayed")
	}
}

func TestLinuxNFSClientsFeatures(t *testing.T) {
	c := newLinuxClient(t)
	c.guest.Sh(`mkdir /run/tree; cd /run/tree; cp -a /usr/share/common-licenses .; mkfifo fifo; mknod null c 1 3;` +
		`date >$'caf\xe9'; ln $'caf\xe9' linked; chown -h 7:8 *; chmod 4750 linked; cp -a /run/tree /mnt/nfs`)
	c.guest.Sh(`describe() { (cd $1; find . -printf '%%p %%y %%m %%U %%G %%l %%T@\n' | sort;` +
		`stat -c '%%t %%T %%h' null linked); }; sync; echo 3 >/proc/sys/vm/drop_caches;` +
		`describe /run/tree >/run/want; describe /mnt/nfs/tree | diff /run/want -`)

	const asAnn = "setpriv --reuid 1000 --regid 1000 --clear-groups"
	c.guest.Sh("cd /mnt/nfs; mkdir -m 700 d; setfacl -m u:1000:rwx,d:u:1001:r d;"+
		"getfacl -n d | grep default:user:1001:r--;"+
		"[ $(stat -c %%a d) = 770 ]; %s touch d/f; getfacl -n d/f | grep user:1001; setfacl -b d;"+
		"if %[1]s ls d; then false; fi; [ $(getfacl -c d | grep -c :) = 3 ]", asAnn)

	f, err := os.Create(c.mnt + "/f")
	c.check(err)
	defer f.Close()
	c.check(syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK}))
	c.guest.Sh("cd /mnt/nfs; if flock -n f true || flock -w 1 f true; then false; fi")
	c.start("waiter", "flock f sh -c \"touch /run/locked; sleep 1000\"")
	time.Sleep(3 * time.Second)
	c.check(syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_UNLCK}))
	c.guest.Sh("until [ -e /run/locked ]; do sleep 0.2; done")
	t.Log(c.holder().Do("volume status vol nfs clients"))
	if c.isFree() {
		t.Error("the granted lock is free")
	}

	// To the server, this is what a reboot looks like.
	c.guest.Sh("pkill statd; while pgrep statd; do sleep 0.1; done; sm-notify -f")
	c.eventually(patience, func() string {
		if !c.isFree() {
			return "the lock has outlived the client's restart"
		}
		return ""
	})
}

// The server runs in the guest too, so that it can have the guest's rpcbind.
func TestNFSOnOneMachine(t *testing.T) {
	t.Parallel()
	tier.All(t)
	tier.Needs(t, "linux.uml", "modprobe", "python3", "showmount")
	runGuest(t, "testdata/nfs.sh")
}

// startDocker starts a daemon whose image busybox has only this machine's sh. If dockerd started containerd itself, it
// would give that 15 s, which is too little for User Mode Linux on a busy machine.
func (c *linuxClient) startDocker() {
	c.guest.Sh("mount -t sysfs sys /sys; mount -t cgroup2 none /sys/fs/cgroup; mount -t tmpfs etc /etc/docker;" +
		`echo 'disabled_plugins = ["cri", "opt"]' >/run/containerd.toml;` +
		"setsid containerd --config /run/containerd.toml --root /run/containerd-data >/run/containerd.log 2>&1 &")
	c.guest.Sh("until ctr version; do pgrep -x containerd; sleep 1; done")
	c.guest.Sh("DOCKER_RAMDISK=1 setsid dockerd --data-root /run/docker-data --storage-driver vfs --iptables=false" +
		" --bridge=none --containerd /run/containerd/containerd.sock >/run/dockerd.log 2>&1 &")
	c.guest.Sh("until docker info; do pgrep dockerd; sleep 1; done;" +
		"tar -ch /bin/sh $(ldd /bin/sh | grep -o '/[^ ]*') | docker import - busybox")
}

func TestNFSGuide(t *testing.T) {
	c := newLinuxClient(t, "mem=768M")
	tier.Needs(t, "dockerd")
	s1 := c.nodes[0]
	c.guest.Sh("umount /mnt/nfs")
	s1.Do("address remove %s", c.ip)
	s1.Do("volume set vol nfs.disable on")
	page := guide.Open(t, "nfs.md", func(machine, script string) (string, error) {
		if machine == "client" {
			return c.guest.Try("echo " + base64.StdEncoding.EncodeToString([]byte(script)) + " | base64 -d | sh -e")
		}
		out, err := exec.Command("sh", "-ec", fmt.Sprintf(`gofs() { %s --gofsd-sock=%s "$@" 2>&1; }; %s`, gofs,
			s1.Path("run/gofsd.socket"), script)).Output()
		return string(out), err
	})
	page.Fill("10.0.0.100", c.ip)
	page.Fill("10.0.0.0", "10.99.0.0")
	page.Fill("maintenance s1", "maintenance "+s1.Addr)
	page.Run("Export a volume")
	page.Run("Mount it")
	c.startDocker()
	page.Run("A Docker volume")
	c.Sh("grep -q 'from a container' %s/app/note", c.mnt)
	page.Run("Work on a server")

	c.start("holder", "flock hello sh -c \"touch /run/locked; sleep 1000\"")
	c.guest.Sh("until [ -e /run/locked ]; do sleep 0.2; done")
	s1.Do("volume clear-locks vol /hello kind granted posix")
	c.Sh("flock -n %s/hello true", c.mnt)
}
