// Package delay makes packets arrive late, for tests and benchmarks on kernels without netem.
package delay

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// NewTunnel makes a network interface whose packets this program reads and writes.
func NewTunnel(name string) (*os.File, error) {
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

// Always says that every packet takes d.
func Always(d time.Duration) func(packet []byte) time.Duration {
	return func([]byte) time.Duration { return d }
}

// Carry brings each packet from one end to the other, in the time that it takes. Packets that take equally long stay in
// order, and hold up no others. Carry returns when from has been closed and all packets have arrived.
func Carry(from io.Reader, to io.Writer, takes func(packet []byte) time.Duration) {
	ways := map[time.Duration]chan packet{}
	var arrival sync.WaitGroup
	buf := make([]byte, 1<<16)
	for {
		n, err := from.Read(buf)
		if err != nil {
			break
		}
		d := takes(buf[:n])
		if ways[d] == nil {
			way := make(chan packet, 4096)
			ways[d] = way
			arrival.Go(func() { deliver(way, to) })
		}
		ways[d] <- packet{append([]byte(nil), buf[:n]...), time.Now().Add(d)}
	}
	for _, way := range ways {
		close(way)
	}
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
