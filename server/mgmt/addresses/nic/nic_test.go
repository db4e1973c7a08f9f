package nic

import (
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/tier"
)

// The machine's own address has a lifetime, as from DHCP or SLAAC, and is assigned anew while the floating one is
// there.
func TestOwnNetworkIsLeftAlone(t *testing.T) {
	tier.Root(t)
	runtime.LockOSThread() // for good, so that the thread ends with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	sh := func(script string) string {
		t.Helper()
		out, err := exec.Command("sh", "-ec", script).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
		return string(out)
	}
	sh("ip link add e0 type veth peer name e1; for name in e0 e1 lo; do ip link set $name up; done")
	for _, c := range []struct{ own, floating, neighbour string }{
		{"10.0.0.1/24", "10.0.0.100/25", "10.0.0.7"}, {"10.0.1.1/24", "10.0.1.100/24", "10.0.1.7"},
		{"fd02::1/64 nodad", "fd02::100/64", "fd02::7"}} {
		assign := "ip address replace " + c.own + " dev e0 valid_lft 1000 preferred_lft 1000"
		p := netip.MustParsePrefix(c.floating)
		own, _, _ := strings.Cut(c.own, "/")
		sh(assign + "; until ip link show e0 | grep -q 'state UP'; do sleep 0.1; done")
		d, err := Choose(p, "")
		if sh("ip address del " + c.own + " dev e0"); err != nil {
			t.Fatal(err)
		}
		for _, step := range []func() error{func() error { return d.Add(p, time.Second) },
			func() error { sh(assign); return d.Add(p, time.Second) }} {
			if err := step(); err != nil {
				t.Fatal(err)
			}
		}
		during := sh("ip route get " + c.neighbour)
		sh("until [ -z \"$(ip address show to " + p.Addr().String() + ")\" ]; do sleep 0.1; done") // it expires
		if after := sh("ip route get " + c.neighbour); !strings.Contains(during, "src "+own+" ") ||
			!strings.Contains(after, "src "+own+" ") {
			t.Errorf("%s: the route was %s, and is %s", p, during, after)
		}
	}
	p := netip.MustParsePrefix("10.0.0.100/24")
	if d, err := Choose(p, "lo"); err != nil || d.Add(p, time.Minute) != nil {
		t.Errorf("the loopback interface does not take %s: %v", p, err)
	} else if route := sh("ip route get 10.0.0.7"); strings.Contains(route, "local") {
		t.Errorf("a neighbour has become %s", route)
	}
}
