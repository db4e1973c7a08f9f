package main

import (
	"cmp"
	"encoding/binary"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gofs/gofs/tests/delay"
)

// shortDelay is what the link of the rows "0.5 ms away" takes in each direction.
const shortDelay = 250 * time.Microsecond

// farNamespace is the network namespace at the other end, and its address.
const (
	farNamespace = "far"
	farAddress   = "10.99.1.2"
)

// A link joins this network namespace with another one. Kernels without netem cannot delay packets; so they go through
// this program.
type link struct {
	near, far *os.File // tunnels: what is written to one comes out of the interface
	wg        sync.WaitGroup
	oneWay    atomic.Int64 // a time.Duration
	farPort   atomic.Int32 // see detour
	detoured  atomic.Int64 // packets to and from farPort
}

// newLink creates farNamespace, and a link to it that takes oneWay in each direction.
func newLink(oneWay time.Duration) (*link, error) {
	l := &link{}
	l.oneWay.Store(int64(oneWay))
	var err error
	if l.near, err = delay.NewTunnel("near0"); err != nil {
		return nil, err
	}
	if l.far, err = delay.NewTunnel("far0"); err == nil {
		err = sh(`ip netns add %[1]s && ip link set far0 netns %[1]s && ip -n %[1]s link set lo up &&
ip -n %[1]s addr add %[2]s/32 dev far0 && ip -n %[1]s link set far0 mtu 9000 up &&
ip -n %[1]s route add %[3]s dev far0 &&
ip link set near0 mtu 9000 up && ip route add %[2]s dev near0 src %[3]s`, farNamespace, farAddress, address)
	}
	if err != nil {
		l.close()
		return nil, err
	}
	takes := func(packet []byte) time.Duration {
		if l.takesDetour(packet) {
			return arbiterRoundTrip / 2
		}
		return time.Duration(l.oneWay.Load())
	}
	l.wg.Go(func() { delay.Carry(l.near, l.far, takes) })
	l.wg.Go(func() { delay.Carry(l.far, l.near, takes) })
	return l, nil
}

// limit sets the rate of each direction. A fast link has the largest packets, in place of a network card's offloading.
func (l *link) limit(mbit int) error {
	const set = "ip %s link set %s mtu %d && " +
		"tc %[1]s qdisc replace dev %[2]s root tbf rate %[4]dmbit burst %dk latency 50ms"
	mtu, burst := 9000, 256
	if mbit > usualMbit {
		mtu, burst = 65000, 2048
	}
	return cmp.Or(sh(set, "", "near0", mtu, mbit, burst), sh(set, "-n "+farNamespace, "far0", mtu, mbit, burst))
}

// detour puts whatever listens on a TCP port arbiterRoundTrip away from the client; 0 for nothing.
func (l *link) detour(port int) {
	l.farPort.Store(int32(port))
	l.detoured.Store(0)
}

func (l *link) takesDetour(packet []byte) bool {
	port := l.farPort.Load()
	if port == 0 || !usesPort(packet, uint16(port)) {
		return false
	}
	l.detoured.Add(1)
	return true
}

// usesPort reports whether an IP packet is TCP over IPv4, to or from a port.
func usesPort(packet []byte, port uint16) bool {
	if len(packet) < 20 || packet[0]>>4 != 4 || packet[9] != unix.IPPROTO_TCP {
		return false
	}
	tcp := packet[min(len(packet), 4*int(packet[0]&0xf)):]
	return len(tcp) >= 4 && (binary.BigEndian.Uint16(tcp) == port || binary.BigEndian.Uint16(tcp[2:]) == port)
}

func (l *link) close() {
	l.near.Close()
	if l.far != nil {
		l.far.Close()
	}
	l.wg.Wait()
	sh("ip netns del " + farNamespace)
}

// moveAway has the system's client mount from behind the link. back brings it home.
func moveAway(s system) (back func(), err error) {
	l, err := newLink(shortDelay)
	if err != nil {
		return nil, err
	}
	s.mountFrom(farNamespace)
	back = func() {
		s.mountFrom("")
		s.remount()
		l.close()
	}
	if err := s.remount(); err != nil {
		back()
		return nil, err
	}
	return back, nil
}
