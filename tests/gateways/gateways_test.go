// Package gateways tries the configurations in docs/manual/ganesha-and-samba.md with the clients of a Linux kernel.
package gateways

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gofs/gofs/tests/uml"
)

const (
	nfsMount = "mount -i -t nfs4 -o vers=4.2,timeo=50,clientaddr=10.78.0.20,addr=" + floating + " " + floating +
		":/vol /mnt/nfs"
	smbMount = "mount -i -t cifs -o vers=3.1.1,hard,echo_interval=5,username=root,password=pw,ip=" + floating + " //" +
		floating + "/vol /mnt/smb"
	dropCaches = "echo 3 >/proc/sys/vm/drop_caches"
)

// TestGateways moves the floating address twice, while programs of a client write to files that they have locked: first
// a gateway is shut down in order, then the other one loses power.
func TestGateways(t *testing.T) {
	s := newSite(t)
	a, b := s.newGateway("a", "10.78.0.10"), s.newGateway("b", "10.78.0.11")
	a.start()
	b.start()
	client := uml.Boot(s.t, uml.Port{Namespace: s.lan, Bridge: "lan"}, "client", "10.78.0.20")
	tryKernelServer(s, client)
	for _, mount := range []string{nfsMount, smbMount} {
		s.eventually(func() error {
			_, err := client.Try(mount)
			return err
		})
	}
	if !a.serves() { // they elect one of them, mostly the first that asks
		a, b = b, a
	}
	tryFiles(s, client)
	for _, by := range []string{"nfs", "smb"} {
		// A server that goes away may cost Linux's SMB client an fsync: it fails with EAGAIN (seen with 6.1).
		client.Sh("(exec 5<>/mnt/%s/count-%[1]s; flock 5; while echo $((++i)) >&5; do"+
			" until sync -d /mnt/%[1]s/count-%[1]s; do sleep 0.1; done; sleep 0.1; done; echo ended)"+
			" >/run/%[1]s.log 2>&1 &", by)
	}
	goesOn(s)

	a.stop()
	goesOn(s)
	a.start()
	if got := s.lock(b.vol); got != "0" {
		t.Errorf("CTDB's helper answers %q to the first node, not 0 for the lock", got)
	}
	if got := s.lock(s.vol); got != "1" {
		t.Errorf("CTDB's helper answers %q to the second node, not 1 for a lock that another one has", got)
	}

	b.kill()
	goesOn(s)
	s.eventually(func() error {
		if got := s.lock(s.vol); got != "0" {
			return fmt.Errorf("CTDB's helper answers %q after the first node's death", got)
		}
		return nil
	})
	if got := client.Sh("cat /mnt/{nfs,smb}/gluster.txt | sort -u"); got != "GlusterFS ist cool\n" {
		t.Errorf("after the failover the servers read %q", got)
	}
}

// tryKernelServer exports the volume with the NFS server of a guest's kernel. Meanwhile the gateways elect one of them.
func tryKernelServer(s *site, client *uml.Machine) {
	s.t.Helper()
	server := uml.Boot(s.t, uml.Port{Namespace: s.lan, Bridge: "lan"}, "server", "10.78.0.21")
	exports := filepath.Join(s.dir, "exports")
	if err := os.WriteFile(exports, []byte(s.block("exports", "/srv/vol", "/run/vol")), 0o644); err != nil {
		s.t.Fatal(err)
	}
	mount := s.dir + "/gofs mount -o acl,log-file=/run/gofs.log 10.78.0.2:/demo /run/vol"
	const start = "rpc.nfsd -N 3 -G 10 -L 10 2"
	server.Sh("/run/modprobe -a fuse nfsd; mkdir /run/vol; %s; mount --bind %s /etc/exports", mount, exports)
	server.Sh("mount -t nfsd nfsd /proc/fs/nfsd; mount -t tmpfs lib /var/lib/nfs; touch /var/lib/nfs/{etab,rmtab};"+
		" exportfs -a; rpc.mountd -N 3; %s", start)
	client.Sh("mkdir /mnt/kernel; mount -i -t nfs4 -o vers=4.2,clientaddr=10.78.0.20,addr=10.78.0.21 10.78.0.21:/" +
		" /mnt/kernel")

	client.Sh("cd /mnt/kernel; echo text >new; mv new kernel; flock -n kernel sleep 3 >/run/lock.log 2>&1 &")
	s.eventually(func() error {
		if !s.locked("kernel") {
			return errors.New("a lock through the kernel's NFS server does not hold on the volume")
		}
		return nil
	})
	server.Sh("rpc.nfsd 0; exportfs -f; until umount /run/vol; do sleep 0.1; done; %s; %s", mount, start)
	if got := client.Sh("cd /mnt/kernel; exec 5<kernel; rm kernel; " + dropCaches + "; cat <&5"); got != "text\n" {
		s.t.Errorf("the kernel's NFS server reads %q after a new mount", got)
	}
}

// tryFiles has the client make, rename, read, remove and lock files through both servers.
func tryFiles(s *site, client *uml.Machine) {
	s.t.Helper()
	for _, by := range [][2]string{{"nfs", "smb"}, {"smb", "nfs"}} {
		client.Sh("cd /mnt/%s; mkdir d; echo text >d/new; mv d/new kept; rmdir d", by[0])
		s.sh(dropCaches)
		if got := client.Sh(dropCaches + "; cat /mnt/{nfs,smb}/kept"); got != "text\ntext\n" {
			s.t.Errorf("what was written through %s is %q through both", by[0], got)
		}
		got := client.Sh("exec 5</mnt/%s/kept; rm /mnt/%s/kept; %s; cat <&5", by[0], by[1], dropCaches)
		if got != "text\n" {
			s.t.Errorf("a file that %s has open is %q after its removal through %s", by[0], got, by[1])
		}

		f, err := os.Create(filepath.Join(s.vol, "locked"))
		if err != nil {
			s.t.Fatal(err)
		}
		if err := syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK}); err != nil {
			s.t.Error(err)
		}
		lock := fmt.Sprintf("flock -n /mnt/%s/locked true", by[0])
		if _, err := client.Try(lock); err == nil {
			s.t.Errorf("%s locks what a program on a gofs mount has locked", by[0])
		}
		f.Close()
		client.Sh("%s", lock)
	}
}

// goesOn waits for the client's programs to write more, and to have their locks.
func goesOn(s *site) {
	s.t.Helper()
	for _, name := range []string{"count-nfs", "count-smb"} {
		before := -1
		s.eventually(func() error {
			text, err := os.ReadFile(filepath.Join(s.vol, name))
			if err != nil {
				return err
			}
			lines := strings.Fields(string(text))
			for i, line := range lines {
				if line != fmt.Sprint(i+1) {
					s.t.Fatalf("%s: line %d is %q", name, i+1, line)
				}
			}
			if before < 0 {
				before = len(lines)
			}
			if len(lines) < before+5 {
				return fmt.Errorf("%s ends at line %d", name, len(lines))
			}
			if !s.locked(name) {
				return fmt.Errorf("the lock on %s is lost", name)
			}
			return nil
		})
	}
}

// lock has CTDB's helper take the lock of a cluster on a mount, and returns its answer. The helper keeps the lock.
func (s *site) lock(mount string) (answer string) {
	s.t.Helper()
	_, helper, _ := strings.Cut(s.block("ctdb", "/srv/vol", mount), "!")
	words := strings.Fields(helper)
	cmd := exec.Command(words[0], words[1:]...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	got := make([]byte, 1)
	if _, err := out.Read(got); err != nil {
		s.t.Fatal(err)
	}
	return string(got)
}
