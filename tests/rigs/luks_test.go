package rigs

import (
	"bufio"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/guide"
	"github.com/gofs/gofs/tests/tier"
	"github.com/gofs/gofs/tests/uml"
)

// luks boots a server with an encrypted brick, first with its key and then without.
func (s *site) luks(t *testing.T) {
	tier.Needs(t, "linux.uml", "mkfs.ext4")
	g := &umlServer{t: t, dir: t.TempDir()}
	onHost(t, fmt.Sprintf("unshare --mount %[1]s/uml-disk.sh %s %s %[1]s; truncate -s 400M %[2]s/brick.img",
		s.shared, g.dir, s.prepared))
	g.boot()
	page := guide.Open(t, "luks.md", g.shell)
	page.Fill("/dev/sdb", "/dev/ubdb")
	page.Run("Encrypt a disk")
	const mount = "mount -t gofs -o retry=200 s1:/vol /mnt; "
	g.sh("gofs volume create vol s1:/brick/vol; gofs volume start vol; " + mount + "echo confidential >/mnt/file")

	g.reboot()
	g.sh(mount + "grep confidential /mnt/file")
	g.sh("journalctl -b -1 _PID=1 >/run/last-boot; ! grep -E 'ordering cycle|Failed unmounting' /run/last-boot")
	onHost(t, "! grep -q confidential "+g.dir+"/brick.img")

	g.sh("mv /etc/brick.key /root")
	g.reboot()
	page.RunBlock("If the disk stays locked")
	// While the daemon is trying to start the brick once more, doctor says only that it does not respond.
	g.sh("for _ in $(seq 30); do gofs doctor | grep 'new or not mounted' && exit; sleep 1; done; false")
	g.sh("! ls -A /brick | grep .")
	g.sh("mv /root/brick.key /etc")
	page.Run("If the disk stays locked")
	g.sh(mount + "grep confidential /mnt/file")
}

// A umlServer is a machine with a kernel of its own (User Mode Linux), since not every kernel has dm-crypt. It has no
// network. testdata/uml-disk.sh makes its root filesystem, with the service that runs our commands.
type umlServer struct {
	t      *testing.T
	dir    string // its disks, root.img and brick.img
	kernel *exec.Cmd
	in     io.Writer
	out    *bufio.Reader
}

// boot returns when systemd has started everything that it can.
func (g *umlServer) boot() {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(g.t.Context(), 3*patience)
	kernel := uml.Guest(ctx, g.t, "mem=512M", "root=/dev/ubda", "rootfstype=ext4", "rootflags=errors=panic", "rw",
		"ubda="+g.dir+"/root.img", "ubdb="+g.dir+"/brick.img", "uml_dir="+g.dir, "con0=null,fd:2", "con1=fd:0,fd:1")
	kernel.Stderr = g.t.Output()
	in, err := kernel.StdinPipe()
	must(g.t, err)
	out, err := kernel.StdoutPipe()
	must(g.t, err)
	must(g.t, kernel.Start())
	g.t.Cleanup(func() { cancel(); kernel.Wait() })
	g.kernel, g.in, g.out = kernel, in, bufio.NewReader(out)
	_, err = g.answer()
	must(g.t, err)
}

func (g *umlServer) reboot() {
	g.t.Helper()
	g.shell("", "systemctl poweroff") // the shutdown may kill this very command
	io.Copy(io.Discard, g.out)
	must(g.t, g.kernel.Wait())
	g.boot()
}

// answer returns the next line of the console that begins with @, without that.
func (g *umlServer) answer() (string, error) {
	for seen := ""; ; {
		line, err := g.out.ReadString('\n')
		if err != nil {
			return "", fmt.Errorf("the guest has ended: %w\n%s", err, seen)
		}
		if answer, ok := strings.CutPrefix(strings.TrimSpace(line), "@"); ok {
			return answer, nil
		}
		seen += line
	}
}

// shell is a guide.Shell.
func (g *umlServer) shell(_, script string) (string, error) {
	fmt.Fprintln(g.in, base64.StdEncoding.EncodeToString([]byte(script)))
	answer, err := g.answer()
	if err != nil {
		return "", err
	}
	status, encoded, _ := strings.Cut(answer, " ")
	out, err := base64.StdEncoding.DecodeString(encoded)
	if err == nil && status != "0" {
		err = fmt.Errorf("%s: exit status %s\n%s", script, status, out)
	}
	return string(out), err
}

func (g *umlServer) sh(script string) {
	g.t.Helper()
	_, err := g.shell("", script)
	must(g.t, err)
}
