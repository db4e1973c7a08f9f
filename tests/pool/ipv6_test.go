package pool

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gofs/gofs/tests/gofsd"
)

// TestIPv6: a pool whose nodes have nothing but IPv6 does what others do, whichever way
// addresses are written.
func TestIPv6(t *testing.T) {
	t.Run("one address", func(t *testing.T) { testIPv6(t, ipv6) })
	all := ipv6
	all.all = true
	t.Run("all addresses", func(t *testing.T) { testIPv6(t, all) })
}

func testIPv6(t *testing.T, net network) {
	p := newPoolIn(t, net, 3)
	p.probeAll()
	a := p.nodes
	a[0].Must("volume", "create", "vol", "replica", "2", "arbiter", "1",
		"["+a[0].Addr+"]:"+a[0].Path("bricks/vol"),
		a[1].Addr+":"+a[1].Path("bricks/vol"), a[2].Addr+":"+a[2].Path("bricks/vol"), "force")
	a[1].Must("volume", "start", "vol")
	a[2].Must("volume", "set", "vol", "auth.allow", "10.*,fd00:99::1*")
	p.open = true
	for i, source := range []string{
		"[" + a[0].Addr + "]:/vol",
		a[1].Addr + ":/vol",
		fmt.Sprintf("[%s],%s:/vol", a[2].Addr, a[0].Addr),
	} {
		p.mountFrom(source)
		name := fmt.Sprintf("f%d", i)
		if err := os.WriteFile(filepath.Join(p.mnt, name), []byte("content"), 0o644); err != nil {
			t.Fatalf("mounted from %s: %v", source, err)
		}
		for _, n := range a[:2] {
			n.getsCopy(name, "content")
		}
		if i < 2 {
			if err := syscall.Unmount(p.mnt, 0); err != nil {
				t.Fatal(err)
			}
		}
	}
	ipv6Answers(p)
	// A node that dies and comes back is found again, and its brick with it.
	a[0].KillDaemon()
	p.eventually(20*time.Second, func() string {
		if out, err := a[1].Try("peer", "status"); err != nil || !strings.Contains(out, "Disconnected") {
			return fmt.Sprintf("with node 1 killed: %v\n%s", err, out)
		}
		return ""
	})
	a[1].Must("volume", "set", "vol", "features.read-only", "on")
	p.eventually(10*time.Second, func() string {
		if err := os.WriteFile(p.mnt+"/ro", nil, 0o644); err == nil {
			return "the option did not reach the mount"
		}
		return ""
	})
	a[0].Start()
	p.connected()
}

// ipv6Answers checks commands that show or take addresses.
func ipv6Answers(p *pool) {
	p.T.Helper()
	a := p.nodes
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"pool", "list"}, a[2].Addr},
		{[]string{"peer", "status"}, "Hostname: " + a[2].Addr},
		{[]string{"peer", "probe", a[2].Addr}, "already in peer list"},
		{[]string{"volume", "info", "vol"}, "Brick1: " + a[0].Addr + ":" + a[0].Path("bricks/vol")},
		{[]string{"volume", "status", "vol", a[1].Addr + ":" + a[1].Path("bricks/vol")}, " Y "},
		{[]string{"volume", "status", "vol", "[" + a[1].Addr + "]:" + a[1].Path("bricks/vol")}, " Y "},
		{[]string{"volume", "status", "vol", "clients"}, "fd00:99::100"},
		{[]string{"volume", "log", "vol", "rotate", "[" + a[2].Addr + "]:" + a[2].Path("bricks/vol")}, "success"},
		{[]string{"volume", "top", "vol", "open", "brick", a[2].Addr + ":" + a[2].Path("bricks/vol")}, "Brick"},
	} {
		p.eventually(10*time.Second, func() string { // see showsBricks
			if out, err := a[0].Try(c.args...); err != nil || !strings.Contains(out, c.want) {
				return fmt.Sprintf("gofs %s: %v\n%s", strings.Join(c.args, " "), err, out)
			}
			return ""
		})
	}
	a[0].showsBricks(3)
	remote, err := gofsd.In(p.T.Context(), a[0].Namespace, gofs, "--gofsd-sock="+a[0].Socket(),
		"--remote-host="+a[1].Addr, "volume", "list").CombinedOutput()
	if err != nil || strings.TrimSpace(string(remote)) != "vol" {
		p.T.Errorf("--remote-host=%s: %v\n%s", a[1].Addr, err, remote)
	}
}
