package gateways

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gofs/gofs/tests/uml"
)

// guest is a machine with a kernel of its own (User Mode Linux), since not every kernel has an NFS server, or clients
// of NFS and SMB. It sees the files of this machine read-only, and has its own in /mnt and /run.
type guest struct {
	t   *testing.T
	in  io.Writer
	out *bufio.Reader
}

const guestInit = `#!/bin/bash
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
stty -echo
mount -t proc proc /proc
mount -t tmpfs run /run
mount -t tmpfs mnt /mnt
mkdir -p /run/root/lib /mnt/nfs /mnt/smb
ln -s /usr/lib/uml/modules /run/root/lib
printf '#!/bin/sh\nexec /sbin/modprobe -d /run/root "$@"\n' >/run/modprobe # for the kernel
chmod +x /run/modprobe
echo /run/modprobe >/proc/sys/kernel/modprobe
hostname %s
ip link set lo up
ip addr add %s/24 dev eth0
ip link set eth0 up
echo @ready
while read -r line; do
	timeout -k 1 60 bash -ec "$line" >/run/out 2>&1 </dev/null
	echo "@$? $(base64 -w0 /run/out)"
done
halt -f
`

// newGuest boots a guest on the site's network.
func (s *site) newGuest(name, address string) *guest {
	s.t.Helper()
	init := filepath.Join(s.dir, name)
	if err := os.WriteFile(init, fmt.Appendf(nil, guestInit, name, address), 0o755); err != nil {
		s.t.Fatal(err)
	}
	s.sh("ip -n %s tuntap add %s mode tap && ip -n %[1]s link set dev %[2]s master lan up", s.lan, name)
	cmd := exec.Command("nsenter", "--net=/run/netns/"+s.lan)
	cmd.Args = append(cmd.Args, uml.Command(s.t, "mem=256M", "init="+init, "con0=fd:0,fd:1", "eth0=tuntap,"+name,
		"umid="+name, "uml_dir="+s.dir)...)
	in, err := cmd.StdinPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	g := &guest{t: s.t, in: in, out: bufio.NewReader(out)}
	s.t.Cleanup(func() { // its other processes end with the network namespace
		cmd.Process.Kill()
		cmd.Wait()
	})
	g.answer()
	s.t.Cleanup(func() {
		if s.t.Failed() {
			log, _ := g.try("dmesg | tail -n 20; cat /proc/locks; tail -n 5 /run/*.log")
			s.t.Log(log)
		}
	})
	return g
}

// answer returns the next line that begins with @.
func (g *guest) answer() string {
	g.t.Helper()
	var seen string
	for {
		line, err := g.out.ReadString('\n')
		if err != nil {
			g.t.Fatalf("the guest ended: %v\n%s", err, seen)
		}
		if _, answer, ok := strings.Cut(strings.TrimSpace(line), "@"); ok {
			return answer
		}
		seen += line
	}
}

// try runs a command of one line.
func (g *guest) try(line string) (string, error) {
	g.t.Helper()
	fmt.Fprintln(g.in, line)
	code, text, _ := strings.Cut(g.answer(), " ")
	out, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		g.t.Fatal(err)
	}
	if code != "0" {
		return string(out), fmt.Errorf("guest: %s: exit status %s\n%s", line, code, out)
	}
	return string(out), nil
}

func (g *guest) sh(format string, args ...any) string {
	g.t.Helper()
	out, err := g.try(fmt.Sprintf(format, args...))
	if err != nil {
		g.t.Fatal(err)
	}
	return out
}
