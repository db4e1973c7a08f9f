package pool

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"
)

func TestJudgeProbe(t *testing.T) {
	var networks []net.Addr
	for _, cidr := range []string{"198.51.100.7/24", "2001:db8:1::7/64", "fe80::7/64"} {
		_, n, _ := net.ParseCIDR(cidr)
		networks = append(networks, n)
	}
	for _, c := range []struct {
		from string
		age  time.Duration
		want string
	}{
		{"10.1.2.3:1023", 59 * time.Minute, "<nil>"},
		{"[::ffff:192.168.0.1]:700", 0, "<nil>"},
		{"198.51.100.9:700", -time.Second, "<nil>"},
		{"[2001:db8:1::9]:700", 0, "<nil>"},
		{"[fe80::9%eth0]:700", 0, "<nil>"},
		{"198.51.101.9:700", 0, "directly connected"},
		{"[2001:db8:2::9]:700", 0, "directly connected"},
		{"10.1.2.3:1024", 0, "privileged"},
		{"10.1.2.3:700", 61 * time.Minute, "gofs peer accept"},
		{"10.1.2.3:700", -24 * time.Hour, "gofs peer accept"},
		{"10.1.2.3:700", time.Since(time.Time{}), "gofs peer accept"},
	} {
		got := fmt.Sprint(judgeProbe(netip.MustParseAddrPort(c.from), networks, false, c.age))
		if !strings.Contains(got, c.want) {
			t.Errorf("a probe from %s after %v: %s, want %s", c.from, c.age, got, c.want)
		}
	}
}
