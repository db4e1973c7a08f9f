package main

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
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
	farPort   atomic.Int32 // see detour
	detoured  atomic.Int64 // packets to and from farPort
}

// newLink creates farNamespace, and a link to it that takes delay in each direction.
func newLink(delay time.Duration) (*link, error) {
	l := &link{}
	var err error
	if l.near, err = newTunnel("near0"); err != nil {
		return nil, err
	}
	if l.far, err = newTunnel("far0"); err == nil {
		err = sh(`ip netns add %[1]s && ip link set far0 netns %[1]s && ip -n %[1]s link set lo up &&
ip -n %[1]s addr add %[2]s/32 dev far0 && ip -n %[1]s link set far0 mtu 9000 up &&
ip -n %[1]s route add %[3]s dev far0 &&
ip link set near0 mtu 9000 up && ip route add %[2]s dev near0 src %[3]s`, farNamespace, farAddress, address)
	}
	if err != nil {
		l.close()
		return nil, err
	}
	l.wg.Go(func() { carry(l.near, l.far, delay, l.takesDetour) })
	l.wg.Go(func() { carry(l.far, l.near, delay, l.takesDetour) })
	return l, nil
}

// limit sets the rate of each direction.
func (l *link) limit(mbit int) error {
	const tbf = "tc %s qdisc replace dev %s root tbf rate %dmbit burst 256k latency 50ms"
	return cmp.Or(sh(tbf, "", "near0", mbit), sh(tbf, "-n "+farNamespace, "far0", mbit))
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

// newTunnel makes a network interface whose packets this program reads and writes.
func newTunnel(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("/dev/net/tun: %w", err)
	}
	q, err := unix.NewIfreq(name)
	if err == nil {
		q.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, q)
	}
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("network interface %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// A packet is on its way until it is due.
type packet struct {
	data []byte
	due  time.Time
}

// carry brings each packet from one end to the other, with a delay. Those for which the optional takesDetour says so
// take half of arbiterRoundTrip instead, and hold up no others. It ends when from is closed.
func carry(from io.Reader, to io.Writer, delay time.Duration, takesDetour func(packet []byte) bool) {
	direct, detour := make(chan packet, 4096), make(chan packet, 4096)
	var arrival sync.WaitGroup
	arrival.Go(func() { deliver(direct, to) })
	arrival.Go(func() { deliver(detour, to) })
	buf := make([]byte, 1<<16)
	for {
		n, err := from.Read(buf)
		if err != nil {
			break
		}
		way, takes := direct, delay
		if takesDetour != nil && takesDetour(buf[:n]) {
			way, takes = detour, arbiterRoundTrip/2
		}
		way <- packet{append([]byte(nil), buf[:n]...), time.Now().Add(takes)}
	}
	close(direct)
	close(detour)
	arrival.Wait()
}

// deliver writes each packet when it is due.
func deliver(way <-chan packet, to io.Writer) {
	runtime.LockOSThread() // Go's own timers are a millisecond late when nothing else runs
	for p := range way {
		for left := time.Until(p.due); left > 0; left = time.Until(p.due) { // a signal ends the sleep early
			t := unix.NsecToTimespec(left.Nanoseconds())
			unix.ClockNanosleep(unix.CLOCK_MONOTONIC, 0, &t, nil)
		}
		to.Write(p.data)
	}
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
