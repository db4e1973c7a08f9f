package gateways

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
	"github.com/gofs/gofs/tests/tier"
)

// site is a network of its own with a volume in it. The addresses are: bricks 10.78.0.2 to 4, gateways from 10 on,
// clients from 20 on, and the floating address.
type site struct {
	t    *testing.T
	dir  string
	lan  string // the network namespace with the bridge
	page string // docs/manual/ganesha-and-samba.md
	vol  string // a mount that no gateway exports
}

const floating = "10.78.0.100"

func newSite(t *testing.T) *site {
	t.Helper()
	tier.All(t)
	tier.Root(t)
	tier.Needs(t, "ganesha.nfsd", "smbd", "keepalived", "ip", "linux.uml", "modprobe", "exportfs",
		"/usr/libexec/ctdb/ctdb_mutex_fcntl_helper")
	page, err := os.ReadFile("../../docs/manual/ganesha-and-samba.md")
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "gw")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := &site{t: t, dir: dir, lan: filepath.Base(dir), page: string(page), vol: dir + "/demo/mnt"}
	if _, err := gofsd.Build(dir); err != nil {
		t.Fatal(err)
	}
	s.namespace(s.lan)
	// Without an address of its own the bridge changes it with its members, and is silent until its neighbours notice.
	s.sh("ip -n %s link add lan address 02:00:00:00:00:01 type bridge && ip -n %[1]s link set lan up", s.lan)
	for node := 2; node <= 4; node++ {
		s.sh("ip -n %s addr add 10.78.0.%d/24 dev lan", s.lan, node)
	}
	t.Cleanup(func() { s.try(in(s.lan) + "../../dist/demo.sh stop") })
	s.sh(in(s.lan)+"../../dist/demo.sh start >%s/demo.out 2>&1 && mkdir %s/.gateways", dir, s.vol)
	s.sh(in(s.lan)+"%s/gofs --remote-host=10.78.0.2 volume set demo auth.allow 10.78.0.0/24", dir)
	return s
}

// namespace makes a network namespace. At the end of the test, everything that runs in it is killed.
func (s *site) namespace(name string) {
	s.t.Helper()
	s.sh("ip netns add %s && ip -n %[1]s link set lo up", name)
	s.t.Cleanup(func() { s.try("ip netns pids " + name + " | xargs -r kill -9; ip netns del " + name) })
}

// in begins a command that runs in a network namespace, and sees the mounts of this machine.
func in(namespace string) string { return "nsenter --net=/run/netns/" + namespace + " " }

func (s *site) try(line string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", line)
	cmd.WaitDelay = time.Second
	cmd.Env = append(os.Environ(), "GOFS_BIN="+s.dir+"/gofs", "GOFS_DEMO="+s.dir+"/demo",
		"GOFS_DEMO_NETWORK=10.78.0")
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", line, err, out)
	}
	return string(out), err
}

func (s *site) sh(format string, args ...any) string {
	s.t.Helper()
	out, err := s.try(fmt.Sprintf(format, args...))
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

// eventually waits for what to succeed.
func (s *site) eventually(what func() error) {
	s.t.Helper()
	for end := time.Now().Add(3 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		err := what()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			s.t.Fatal(err)
		}
	}
}

// locked says whether some program has a POSIX lock on a file of the volume.
func (s *site) locked(name string) bool {
	s.t.Helper()
	f, err := os.OpenFile(filepath.Join(s.vol, name), os.O_RDWR, 0)
	if err != nil {
		s.t.Fatal(err)
	}
	defer f.Close()
	lock := syscall.Flock_t{Type: syscall.F_WRLCK}
	if err := syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &lock); err != nil {
		s.t.Fatal(err)
	}
	return lock.Type != syscall.F_UNLCK
}

// block returns a configuration from docs/manual/ganesha-and-samba.md, with the changes that replace asks for: old,
// new, old, new.
func (s *site) block(kind string, replace ...string) string {
	s.t.Helper()
	_, text, ok := strings.Cut(s.page, "```"+kind+"\n")
	text, _, end := strings.Cut(text, "```")
	if !ok || !end {
		s.t.Fatalf("docs/manual/ganesha-and-samba.md has no block %q", kind)
	}
	for i := 0; i < len(replace); i += 2 {
		if !strings.Contains(text, replace[i]) {
			s.t.Fatalf("block %q of docs/manual/ganesha-and-samba.md has no %q", kind, replace[i])
		}
	}
	return strings.NewReplacer(replace...).Replace(text)
}
