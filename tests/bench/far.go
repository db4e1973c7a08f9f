package main

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// linkDelay is what the link to a client that is far away takes in each direction: 0.5 ms there and back. Most users
// have about that.
const linkDelay = 250 * time.Microsecond

// farNamespace is the network namespace at the other end, and its address.
const (
	farNamespace = "far"
	farAddress   = "10.99.1.2"
)

// A link joins this network namespace with another one. Kernels without netem cannot delay packets; so they go through
// this program. It is for round trips, not for throughput.
type link struct {
	near, far *os.File // tunnels: what is written to one comes out of the interface
	wg        sync.WaitGroup
}

func newLink() (*link, error) {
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
	l.wg.Go(func() { carry(l.near, l.far, linkDelay) })
	l.wg.Go(func() { carry(l.far, l.near, linkDelay) })
	return l, nil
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

// carry brings each packet from one end to the other, with a delay. It ends when from is closed.
func carry(from io.Reader, to io.Writer, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	way := make(chan packet, 4096)
	var arrival sync.WaitGroup
	arrival.Go(func() {
		runtime.LockOSThread() // Go's own timers are a millisecond late when nothing else runs
		for p := range way {
			if left := time.Until(p.due); left > 0 {
				t := unix.NsecToTimespec(left.Nanoseconds())
				unix.ClockNanosleep(unix.CLOCK_MONOTONIC, 0, &t, nil)
			}
			to.Write(p.data)
		}
	})
	buf := make([]byte, 1<<16)
	for {
		n, err := from.Read(buf)
		if err != nil {
			break
		}
		way <- packet{append([]byte(nil), buf[:n]...), time.Now().Add(delay)}
	}
	close(way)
	arrival.Wait()
}

// moveAway has the system's client mount from behind the link. back brings it home.
func moveAway(s system) (back func(), err error) {
	l, err := newLink()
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
