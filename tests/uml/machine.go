package uml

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
)

// A Machine is a guest on a test's network, which runs commands one at a time. It sees the files of this machine
// read-only, and has its own in /mnt and /run.
type Machine struct {
	t   *testing.T
	in  io.Writer
	out *bufio.Reader
}

const shellInit = `#!/bin/bash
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
	timeout -k 1 300 bash -ec "$line" >/run/out 2>&1 </dev/null
	echo "@$? $(base64 -w0 /run/out)"
done
halt -f
`

// A Port is a bridge in a network namespace.
type Port struct{ Namespace, Bridge string }

// Boot starts a Machine with an address in a /24. options are further ones of its kernel. It lasts until the test ends.
func Boot(t *testing.T, at Port, name, address string, options ...string) *Machine {
	t.Helper()
	dir, err := os.MkdirTemp("", "uml") // the name of t.TempDir is too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	init := filepath.Join(dir, "init")
	if err := os.WriteFile(init, fmt.Appendf(nil, shellInit, name, address), 0o755); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("sh", "-c", fmt.Sprintf("ip -n %s tuntap add %s mode tap && "+
		"ip -n %[1]s link set dev %[2]s master %[3]s up", at.Namespace, name, at.Bridge)).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	cmd := exec.Command("nsenter", "--net=/run/netns/"+at.Namespace, "unshare", "--pid", "--kill-child",
		"setsid", "-fw")
	cmd.Args = append(cmd.Args, Command(t, "mem=256M", "init="+init, "con0=fd:0,fd:1", "eth0=tuntap,"+name,
		"umid="+name, "uml_dir="+dir)...)
	cmd.Args = append(cmd.Args, options...)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	g := &Machine{t: t, in: in, out: bufio.NewReader(out)}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	g.answer()
	t.Cleanup(func() {
		if t.Failed() {
			log, _ := g.Try("dmesg | tail -n 20; cat /proc/locks; tail -n 5 /run/*.log")
			t.Log(log)
		}
	})
	return g
}

// answer returns the next line that begins with @.
func (g *Machine) answer() string {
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

// Try runs a command of one line.
func (g *Machine) Try(line string) (string, error) {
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

// Sh is Try for a command that must succeed.
func (g *Machine) Sh(format string, args ...any) string {
	g.t.Helper()
	out, err := g.Try(fmt.Sprintf(format, args...))
	if err != nil {
		g.t.Fatal(err)
	}
	return out
}
