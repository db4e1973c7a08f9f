package tuning

import (
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// unixConn is a Unix socket that the runtime's epoll does not know. The runtime would ask for EPOLLOUT too, which the
// kernel reports after each read of the other end. It waits for two epoll instances instead, each of which asks for one
// thing. No events are taken from them, so they are readable as long as the socket is as asked for (epoll(7),
// "nesting").
type unixConn struct {
	stream
	fd            int // the socket: open for as long as one of the two is
	readable      *os.File
	writable      *os.File // asks only while a writer waits
	asked         bool     // writable does; guarded by stream.writing
	once          sync.Once
	local, remote net.Addr
}

// adoptUnix closes c. Its socket stays open in the connection that is returned.
func adoptUnix(c *net.UnixConn) (net.Conn, error) {
	defer c.Close()
	fd, err := duplicate(c)
	if err != nil {
		return nil, err
	}
	u := &unixConn{fd: fd, local: c.LocalAddr(), remote: c.RemoteAddr()}
	var in, out syscall.RawConn
	if u.readable, in, err = watch(fd, unix.EPOLLIN|unix.EPOLLRDHUP); err != nil {
		unix.Close(fd)
		return nil, err
	}
	if u.writable, out, err = watch(fd, 0); err != nil {
		u.readable.Close()
		unix.Close(fd)
		return nil, err
	}
	u.in = func(f func(uintptr) bool) error { return closed(in.Read(f)) }
	u.out = func(f func(uintptr) bool) error { return closed(out.Read(f)) }
	u.recv = func(uintptr) bool { return u.receive(uintptr(u.fd)) }
	u.send = u.transmitOrAsk
	return u, nil
}

// duplicate returns another descriptor of c's socket.
func duplicate(c *net.UnixConn) (fd int, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return -1, err
	}
	e := raw.Control(func(s uintptr) { fd, err = unix.FcntlInt(s, unix.F_DUPFD_CLOEXEC, 0) })
	return fd, errors.Join(e, os.NewSyscallError("dup", err))
}

// watch makes an epoll instance that looks for events at the socket fd.
func watch(fd int, events uint32) (*os.File, syscall.RawConn, error) {
	ep, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, nil, os.NewSyscallError("epoll_create", err)
	}
	err = unix.EpollCtl(ep, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: events})
	if err == nil {
		err = unix.SetNonblock(ep, true) // only then does the runtime wait for it
	}
	if err != nil {
		unix.Close(ep)
		return nil, nil, os.NewSyscallError("epoll_ctl", err)
	}
	f := os.NewFile(uintptr(ep), "epoll")
	raw, err := f.SyscallConn()
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, raw, nil
}

// transmitOrAsk is transmit, and has ep, the descriptor of writable, tell when there is room if there is none.
func (u *unixConn) transmitOrAsk(ep uintptr) bool {
	done := u.transmit(uintptr(u.fd))
	if !done && !u.asked {
		if !u.ask(ep, unix.EPOLLOUT) {
			u.failed = syscall.EIO // nothing would wake this writer
			return true
		}
		// The other end may have read between the two, and epoll does not tell of that if it had the socket on its list
		// from the last time. Without this second attempt a brick stopped for ever in the middle of an answer
		// (TestSpace, and TestKilledBrick in tests/cluster).
		done = u.transmit(uintptr(u.fd))
	}
	if done && u.asked {
		u.ask(ep, 0)
	}
	return done
}

// ask changes what writable looks for.
func (u *unixConn) ask(ep uintptr, events uint32) bool {
	u.asked = events != 0
	return unix.EpollCtl(int(ep), unix.EPOLL_CTL_MOD, u.fd, &unix.EpollEvent{Events: events}) == nil
}

func (u *unixConn) LocalAddr() net.Addr                { return u.local }
func (u *unixConn) RemoteAddr() net.Addr               { return u.remote }
func (u *unixConn) SetReadDeadline(t time.Time) error  { return closed(u.readable.SetReadDeadline(t)) }
func (u *unixConn) SetWriteDeadline(t time.Time) error { return closed(u.writable.SetReadDeadline(t)) }
func (u *unixConn) SetDeadline(t time.Time) error {
	return errors.Join(u.SetReadDeadline(t), u.SetWriteDeadline(t))
}

// Close ends the connection for both ends, and ends waiting reads and writes.
func (u *unixConn) Close() error {
	err := net.ErrClosed
	u.once.Do(func() {
		unix.Shutdown(u.fd, unix.SHUT_RDWR)
		// These return when no read or write uses the socket any more.
		u.readable.Close()
		u.writable.Close()
		err = unix.Close(u.fd)
	})
	return err
}

// closed tells in package net's words why an epoll instance cannot be waited for.
func closed(err error) error {
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return net.ErrClosed
}
