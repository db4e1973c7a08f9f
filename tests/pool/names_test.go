package pool

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// TestNameWithSeveralAddresses: a name that stands for several servers leads to one that
// answers: to another one when it is mounted, and when the volume changes.
func TestNameWithSeveralAddresses(t *testing.T) {
	p := newPool(t, 3)
	p.probeAll()
	p.create("vol")
	p.nodes[1].Must("volume", "set", "vol", "auth.allow", "10.99.0.100")
	hosts := filepath.Join(p.Dir, "hosts")
	// The first address is nobody's, the second that of a daemon that will not answer.
	text := fmt.Sprintf("10.99.0.77 servers\n%s servers\n%s servers\n", p.nodes[0].Addr, p.nodes[1].Addr)
	if err := os.WriteFile(hosts, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	p.nodes[0].Freeze()
	p.eventually(20*time.Second, func() string { // the election is not what is tested
		if l := p.nodes[2].leader(); l == nil || l == p.nodes[0] {
			return "no new leader"
		}
		return ""
	})
	helper, mnt := filepath.Join(p.Dir, "mount.gofs"), filepath.Join(p.Dir, "mnt")
	os.Symlink(gofs, helper)
	os.Mkdir(mnt, 0o755)
	// The shell has a mount namespace of its own, for /etc/hosts; what it mounts ends with it. The
	// mounts of other tests must not live on in it.
	script := fmt.Sprintf(`awk '$2 ~ "^/tmp/" { print $2 }' /proc/mounts | while read -r m
do umount -l "$m"; done 2>/dev/null
set -e
mount --bind %s /etc/hosts
%s servers:/vol %s -o log-file=%s/mnt.log
trap 'umount -l %[3]s' EXIT
echo content >%[3]s/f
echo mounted
read -r changed
i=0
while echo content 2>/dev/null >%[3]s/g; do
	i=$((i+1)); [ $i -lt 100 ]; sleep 0.1
done
echo read-only
`, hosts, helper, mnt, p.Dir)
	cmd := gofsd.In(t.Context(), p.name+"-100", "unshare", "--mount", "sh", "-c", script)
	tell, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	said, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var complaints strings.Builder
	cmd.Stderr = &complaints
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	last := ""
	for lines := bufio.NewScanner(said); lines.Scan(); {
		if last = lines.Text(); last == "mounted" {
			p.nodes[2].Must("volume", "set", "vol", "features.read-only", "on")
			fmt.Fprintln(tell)
		}
	}
	if err := cmd.Wait(); err != nil || last != "read-only" {
		t.Errorf("%v after %q: %s", err, last, complaints.String())
	}
	p.nodes[0].Thaw()
}

// TestReadyWithoutPeers: a daemon tells systemd that it is ready although the other nodes of
// its pool are not there, and starts its bricks.
func TestReadyWithoutPeers(t *testing.T) {
	p := newPool(t, 3)
	p.probeAll()
	p.create("vol")
	p.eventually(10*time.Second, func() string { // without the others it goes by what it has saved
		text, _ := os.ReadFile(p.nodes[1].Path("work/state.json"))
		if !strings.Contains(string(text), `"status":"Started"`) {
			return "the node has not saved that the volume is started: " + string(text)
		}
		return ""
	})
	for _, n := range p.nodes {
		n.KillDaemon()
		for _, pid := range n.Children() {
			syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: p.Dir + "/notify", Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	n := p.nodes[1]
	n.Env = []string{"NOTIFY_SOCKET=" + p.Dir + "/notify"}
	n.p.check(n.Launch())
	socket.SetReadDeadline(time.Now().Add(10 * time.Second))
	buf := make([]byte, 100)
	got, err := socket.Read(buf)
	if err != nil || string(buf[:got]) != "READY=1" {
		t.Fatalf("systemd was told %q, %v", buf[:got], err)
	}
	if out, err := n.Try("volume", "list"); err != nil || out != "vol" {
		t.Errorf("after that it answers: %q, %v", out, err)
	}
	p.eventually(10*time.Second, func() string {
		if len(n.Children()) != 2 {
			return "its brick or its heal daemon does not run"
		}
		return ""
	})
}
